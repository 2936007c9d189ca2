//! Controls the user's terminal: raw mode for interactive sessions, and the window size.

pub mod foreground;
pub mod interrupt;
pub mod session;

use api::{Error, Result};
pub use dockermap::detach::{DetachKeys, DetachScanner};
use nix::{
    poll::{PollFd, PollFlags, poll},
    sys::termios,
};
use std::{io::IsTerminal, os::fd::AsFd as _};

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
