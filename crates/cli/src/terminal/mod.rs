//! Controls the user's terminal: raw mode for interactive sessions, the window size, and the detach key sequence.

pub mod foreground;
pub mod interrupt;
pub mod session;

use api::{Error, Result};
use nix::{
    poll::{PollFd, PollFlags, poll},
    sys::termios,
};
use std::{io::IsTerminal, os::fd::AsFd as _, str::FromStr};

/// The first key of the default detach sequence.
const CTRL_P: u8 = 0x10;
/// The second key of the default detach sequence.
const CTRL_Q: u8 = 0x11;
/// How long the program at the other end of a pipe gets to write its first byte.
const PIPE_WAIT_MS: u8 = 100;

/// A guard that restores the terminal's previous mode when it is dropped.
pub struct ModeGuard(termios::Termios);

impl ModeGuard {
    /// Switches the terminal to raw mode, in which every key is passed on unprocessed. Returns `None` if standard input is not a
    /// terminal.
    pub fn raw() -> Option<Self> {
        let stdin = std::io::stdin();
        let before = termios::tcgetattr(&stdin).ok()?;
        let mut raw = before.clone();
        termios::cfmakeraw(&mut raw);
        termios::tcsetattr(&stdin, termios::SetArg::TCSANOW, &raw).ok()?;
        Some(Self(before))
    }
}

impl ModeGuard {
    /// Turns off echo but keeps line editing, for reading passwords. Returns `None` if standard input is not a terminal.
    pub fn no_echo() -> Option<Self> {
        let stdin = std::io::stdin();
        let before = termios::tcgetattr(&stdin).ok()?;
        let mut unseen = before.clone();
        unseen.local_flags.remove(termios::LocalFlags::ECHO);
        termios::tcsetattr(&stdin, termios::SetArg::TCSAFLUSH, &unseen).ok()?;
        Some(Self(before))
    }
}

impl Drop for ModeGuard {
    fn drop(&mut self) {
        let _ = termios::tcsetattr(std::io::stdin(), termios::SetArg::TCSANOW, &self.0);
    }
}

/// Whether standard input is a terminal.
pub fn is_interactive() -> bool {
    std::io::stdin().is_terminal()
}

/// Fails if standard input is not a terminal, which `-t` requires.
pub fn require_tty() -> Result<()> {
    if is_interactive() {
        return Ok(());
    }
    Err(Error::usage("the input device is not a TTY").hint("leave -t out, or type it at a terminal"))
}

nix::ioctl_read_bad!(unread_bytes, nix::libc::FIONREAD, nix::libc::c_int);

/// Whether standard input is a file or a pipe with data to read. Nothing is consumed.
pub fn has_redirected_input() -> bool {
    if is_interactive() {
        return false;
    }
    let (stdin, mut count) = (std::io::stdin(), 0);
    let _ = poll(&mut [PollFd::new(stdin.as_fd(), PollFlags::POLLIN)], PIPE_WAIT_MS);
    // SAFETY: FIONREAD writes one int through a pointer that is valid for the call.
    unsafe { unread_bytes(0, &raw mut count) }.is_ok() && count != 0
}

nix::ioctl_read_bad!(window_size, nix::libc::TIOCGWINSZ, nix::libc::winsize);

/// Returns the terminal's columns and rows, or 80 by 24 if the size cannot be determined.
pub fn size() -> (u16, u16) {
    let asked = [0, 1, 2].into_iter().find_map(|descriptor| {
        let mut size = nix::libc::winsize { ws_row: 0, ws_col: 0, ws_xpixel: 0, ws_ypixel: 0 };
        // SAFETY: TIOCGWINSZ writes one winsize through a pointer that is valid for the call.
        let asked = unsafe { window_size(descriptor, &raw mut size) };
        (asked.is_ok() && size.ws_col > 0 && size.ws_row > 0).then_some((size.ws_col, size.ws_row))
    });
    asked.unwrap_or((80, 24))
}

/// The key sequence that detaches from a container. The default is Ctrl-P Ctrl-Q.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DetachKeys {
    keys: [u8; MAX_DETACH_KEYS],
    length: usize,
}

/// The maximum length of a detach sequence.
const MAX_DETACH_KEYS: usize = 8;

impl Default for DetachKeys {
    fn default() -> Self {
        Self { keys: [CTRL_P, CTRL_Q, 0, 0, 0, 0, 0, 0], length: 2 }
    }
}

impl DetachKeys {
    fn keys(&self) -> &[u8] {
        self.keys.get(..self.length).unwrap_or_default()
    }
}

impl FromStr for DetachKeys {
    type Err = Error;
    /// Parses a comma-separated key sequence, such as `ctrl-p,ctrl-q`, `ctrl-\\` or `a,b`.
    fn from_str(text: &str) -> Result<Self> {
        let wrong = || {
            Error::usage(format!("{text:?} is not a valid detach sequence: write letters or ctrl-letters, as in ctrl-p,ctrl-q"))
        };
        let mut all = Self { keys: [0; MAX_DETACH_KEYS], length: 0 };
        for key in text.split(',') {
            let byte = match (key.strip_prefix("ctrl-").map(str::as_bytes), key.as_bytes()) {
                (Some([byte @ (b'a'..=b'z' | b'@' | b'[' | b']' | b'\\' | b'^' | b'_')]), _) => byte.to_ascii_uppercase() & 0x1f,
                (None, [byte]) if byte.is_ascii_graphic() => *byte,
                _ => return Err(wrong()),
            };
            *all.keys.get_mut(all.length).ok_or_else(wrong)? = byte;
            all.length += 1;
        }
        Ok(all)
    }
}

/// Scans the user's input for the detach sequence. Bytes that may start the sequence are held back until later input completes it
/// or rules it out.
#[derive(Default)]
pub struct DetachScanner {
    detach: DetachKeys,
    held: Vec<u8>,
}

impl DetachScanner {
    pub const fn new(detach: DetachKeys) -> Self {
        Self { detach, held: Vec::new() }
    }

    /// Processes input. Returns the bytes to forward to the process, and whether the detach sequence was completed. Any input
    /// after the sequence is discarded.
    pub fn feed(&mut self, bytes: &[u8]) -> (Vec<u8>, bool) {
        let mut passed = Vec::with_capacity(bytes.len() + MAX_DETACH_KEYS);
        for byte in bytes {
            self.held.push(*byte);
            while !self.detach.keys().starts_with(&self.held) {
                passed.push(self.held.remove(0));
            }
            if self.held == self.detach.keys() {
                return (passed, true);
            }
        }
        (passed, false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_detach_sequence_is_found_across_reads_and_other_input_is_forwarded() {
        /// The input chunks, the bytes expected to be forwarded, and whether a detach is expected.
        type Row = (&'static [&'static [u8]], &'static [u8], bool);
        let table: [Row; 7] = [
            (&[b"ls\n"], b"ls\n", false),
            (&[b"a\x10\x11b"], b"a", true),
            (&[b"\x10", b"\x11"], b"", true),
            (&[b"\x10", b"x"], b"\x10x", false),
            (&[b"\x10\x10\x11"], b"\x10", true),
            (&[b"\x11\x10"], b"\x11", false),
            (&[b"\x10\x03\x11"], b"\x10\x03\x11", false),
        ];
        for (typed, passed, detached) in table {
            let mut keys = DetachScanner::default();
            let all: Vec<_> = typed.iter().map(|bytes| keys.feed(bytes)).collect();
            let through: Vec<u8> = all.iter().flat_map(|(bytes, _)| bytes.clone()).collect();
            assert_eq!((through.as_slice(), all.last().is_some_and(|(_, end)| *end)), (passed, detached), "{typed:?}");
        }
    }

    #[test]
    fn the_detach_sequence_is_configurable() {
        let typed = |keys: &str, bytes: &[u8]| DetachScanner::new(keys.parse().unwrap()).feed(bytes);
        assert_eq!(typed("ctrl-a,d", b"x\x01d"), (b"x".to_vec(), true));
        assert_eq!(typed("a,a,b", b"aaab"), (b"a".to_vec(), true));
        assert!(typed("ctrl-\\", b"\x1c").1);
        for bad in ["", "ctrl-", "ctrl-1", "ab", "a,,b", "a,b,c,d,e,f,g,h,i", "\u{e9}"] {
            assert!(bad.parse::<DetachKeys>().is_err(), "{bad}");
        }
    }
}
