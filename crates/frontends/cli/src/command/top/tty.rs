//! The console's keyboard and screen. Keys are read here, because crossterm's reader never returns once the terminal hangs up.

use super::state::Key;
use crate::terminal::ModeGuard;
use nix::{
    poll::{PollFd, PollFlags, poll},
    sys::{
        signal::{SaFlags, SigAction, SigHandler, SigSet, Signal, killpg, raise, sigaction},
        termios::{FlushArg, tcflush},
    },
};
use ratatui::{
    backend::{Backend, CrosstermBackend},
    buffer::Buffer,
};
use std::{
    io::{self, Stdin},
    os::fd::AsFd as _,
};
use tokio::io::{Interest, unix::AsyncFd};

/// Switches to the alternate screen, hides the cursor, and asks the terminal to mark pasted text.
const ENTER: &[u8] = b"\x1b[?1049h\x1b[?25l\x1b[?2004h";
/// Resets the colours, and undoes [`ENTER`].
const LEAVE: &[u8] = b"\x1b[0m\x1b[?2004l\x1b[?25h\x1b[?1049l";
/// Erases the screen.
const CLEAR: &[u8] = b"\x1b[0m\x1b[2J";
/// The most bytes of an unfinished escape sequence that are kept. No known key has more.
const MAX_SEQUENCE: usize = 16;

/// The terminal in raw mode. Dropping it restores the screen and the mode.
pub struct Tty {
    input: AsyncFd<Stdin>,
    shown: Buffer,
    decoder: Decoder,
    mode: Option<ModeGuard>,
}

impl Tty {
    pub fn open() -> io::Result<Self> {
        // SAFETY: standard input is never closed or replaced.
        let input = unsafe { AsyncFd::register_with_interest(io::stdin(), Interest::READABLE) }?;
        let mode = Some(ModeGuard::raw().ok_or_else(io::Error::last_os_error)?);
        let mut tty = Self { input, shown: Buffer::default(), decoder: Decoder::default(), mode };
        // The message of a panic would disappear with the alternate screen.
        let report = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            let _ = send(LEAVE);
            report(panic);
        }));
        tty.enter()?;
        Ok(tty)
    }

    /// Takes the terminal back from another program. Unread input was meant for that program, and is discarded.
    pub fn resume(&mut self) -> io::Result<()> {
        tcflush(io::stdin(), FlushArg::TCIFLUSH)?;
        self.decoder = Decoder::default();
        self.enter()
    }

    /// Restores the terminal, and stops the process group until it is continued. Unlike SIGSTOP, SIGTSTP has no effect if there
    /// is no shell that could continue the group.
    pub fn suspend(&mut self) -> io::Result<()> {
        send(LEAVE)?;
        drop(self.mode.take());
        let action = |handler| SigAction::new(handler, SaFlags::empty(), SigSet::empty());
        // SAFETY: the only handler that this installs is the one that was installed before.
        let set = |action: SigAction| unsafe { sigaction(Signal::SIGTSTP, &action) };
        let before = set(action(SigHandler::SigIgn))?;
        killpg(nix::unistd::getpgrp(), Signal::SIGTSTP)?;
        set(action(SigHandler::SigDfl))?;
        // Only a signal to this thread is certain to stop it before the next line.
        raise(Signal::SIGTSTP)?;
        set(before)?;
        self.mode = Some(ModeGuard::raw().ok_or_else(io::Error::last_os_error)?);
        self.resume()
    }

    fn enter(&mut self) -> io::Result<()> {
        self.shown = Buffer::default();
        send(ENTER)
    }

    /// Returns to the normal screen, and prints a line there. The mode stays raw.
    pub fn leave(&self, line: &str) -> io::Result<()> {
        send(LEAVE)?;
        send(format!("{line}\r\n").as_bytes())
    }

    /// Sends the cells that have changed.
    pub fn show(&mut self, next: Buffer) -> io::Result<()> {
        let mut bytes: Vec<u8> = Vec::new();
        if self.shown.area != next.area {
            self.shown = Buffer::empty(next.area);
            bytes.extend_from_slice(CLEAR);
        }
        CrosstermBackend::new(&mut bytes).draw(self.shown.diff(&next).into_iter())?;
        self.shown = next;
        send(&bytes)
    }

    /// Waits for keys. No read is left pending when this is cancelled, so a shell gets all later input.
    pub async fn keys(&mut self) -> io::Result<Vec<Key>> {
        let (stdin, mut bytes) = (self.input.get_ref(), [0; 4096]);
        loop {
            let mut ready = self.input.readable().await?;
            // Other processes share the descriptor, so it must stay in blocking mode.
            if poll(&mut [PollFd::new(stdin.as_fd(), PollFlags::POLLIN)], 0_u8).is_ok_and(|count| count > 0) {
                return Ok(match nix::unistd::read(stdin, &mut bytes) {
                    Ok(count @ 1..) => self.decoder.decode(&String::from_utf8_lossy(&bytes[..count])),
                    _ => vec![Key::Interrupt],
                });
            }
            ready.clear_ready();
        }
    }
}

impl Drop for Tty {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            let _ = send(LEAVE);
        }
    }
}

fn send(bytes: &[u8]) -> io::Result<()> {
    use io::Write as _;
    io::stdout().write_all(bytes)?;
    io::stdout().flush()
}

/// Turns input into keys. Pasted text and escape sequences may span several reads.
#[derive(Default)]
pub struct Decoder {
    is_pasting: bool,
    unfinished: String,
}

impl Decoder {
    /// Decodes the next input. An unknown escape sequence is skipped as a whole.
    pub fn decode(&mut self, text: &str) -> Vec<Key> {
        let text = std::mem::take(&mut self.unfinished) + text;
        let (mut keys, mut rest) = (Vec::new(), text.chars().peekable());
        while let Some(first) = rest.next() {
            keys.push(match first {
                '\x1b' if rest.next_if(|c| matches!(c, '[' | 'O')).is_some() => {
                    let number: String = std::iter::from_fn(|| rest.next_if(|c| (' '..='?').contains(c))).collect();
                    match (number.as_str(), rest.next().unwrap_or_default()) {
                        (_, '\0') if number.len() < MAX_SEQUENCE => {
                            self.unfinished = format!("\x1b[{number}");
                            continue;
                        }
                        ("200" | "201", '~') => {
                            self.is_pasting = number == "200";
                            continue;
                        }
                        _ if self.is_pasting => continue,
                        (_, 'A') => Key::Up,
                        (_, 'B') => Key::Down,
                        (_, 'C') => Key::Right,
                        (_, 'D') => Key::Left,
                        (_, 'H') | ("1" | "7", '~') => Key::Home,
                        (_, 'F') | ("4" | "8", '~') => Key::End,
                        ("5", '~') => Key::PageUp,
                        ("6", '~') => Key::PageDown,
                        _ => continue,
                    }
                }
                // Ctrl-C must work even if the end of a paste never arrives.
                '\x03' => Key::Interrupt,
                '\x1b' if self.is_pasting && rest.peek().is_none() => {
                    self.unfinished.push(first);
                    continue;
                }
                other if self.is_pasting => Key::Pasted(if other.is_control() { ' ' } else { other }),
                '\x1b' => Key::Escape,
                '\r' | '\n' => Key::Enter,
                '\t' => Key::Tab,
                '\x7f' | '\x08' => Key::Backspace,
                '\x1a' => Key::Suspend,
                other if other.is_control() => continue,
                other => Key::Char(other),
            });
        }
        keys
    }
}
