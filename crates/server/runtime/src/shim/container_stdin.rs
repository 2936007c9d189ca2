//! A container's standard input: a pipe that stays open while no client is attached, or its terminal. Writes never block.

use crate::{container::launch, sys};
use std::os::fd::{AsFd as _, AsRawFd as _, BorrowedFd, OwnedFd};

/// The shim's end of a container's standard input.
#[derive(Default)]
pub struct Input {
    to: Option<OwnedFd>,
    /// The bytes from a client that the program has not read yet. The shim reads no more client input while this is non-empty,
    /// which bounds its size.
    pending: Vec<u8>,
    terminal: bool,
    /// Whether to close the input once the pending bytes are written.
    closing: bool,
}

impl Input {
    /// Wraps the write end of a pipe, or a pty master.
    pub fn new(to: OwnedFd, terminal: bool) -> Self {
        sys::set_nonblocking(&to);
        Self { to: Some(to), pending: Vec::new(), terminal, closing: false }
    }

    /// Whether input can still reach the program.
    pub const fn is_open(&self) -> bool {
        self.to.is_some() && !self.closing
    }

    /// Returns the descriptor to poll for writability, if input is pending.
    pub fn pending_fd(&self) -> Option<BorrowedFd<'_>> {
        self.to.as_ref().filter(|_| !self.pending.is_empty()).map(|fd| fd.as_fd())
    }

    /// Queues bytes for the program, and writes as many as possible at once.
    pub fn send(&mut self, bytes: &[u8]) {
        if self.is_open() {
            self.pending.extend_from_slice(bytes);
            self.flush();
        }
    }

    /// Closes the input after the pending bytes, because the client's input has ended. A terminal stays open.
    pub fn end(&mut self) {
        if !self.terminal {
            self.closing = true;
            self.flush();
        }
    }

    /// Closes the input and discards the pending bytes, because no reader is left.
    pub fn close(&mut self) {
        (self.to, self.pending) = (None, Vec::new());
    }

    /// Writes as many pending bytes as possible without blocking.
    pub fn flush(&mut self) {
        while let Some(to) = self.to.as_ref().filter(|_| !self.pending.is_empty()) {
            match nix::unistd::write(to, &self.pending) {
                Ok(written) => drop(self.pending.drain(..written)),
                Err(nix::Error::EAGAIN) => return,
                Err(nix::Error::EINTR) => {}
                // The program has closed its input.
                Err(_) => self.close(),
            }
        }
        self.pending = Vec::new();
        if self.closing {
            self.to = None;
        }
    }

    /// Sets the window size if the input is a terminal.
    pub fn resize(&self, columns: u16, rows: u16) {
        if let (Some(terminal), true) = (&self.to, self.terminal) {
            let _ = launch::resize(terminal.as_raw_fd(), columns, rows);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pending_input_keeps_its_order_and_precedes_eof() {
        let (reader, writer) = sys::pipe().unwrap();
        let mut input = Input::new(writer, false);
        let sent: Vec<u8> = (0..200_000_u32).map(|n| (n % 251) as u8).collect();
        input.send(&sent);
        assert!(input.pending_fd().is_some());
        input.end();
        assert!(!input.is_open());
        let (mut got, mut buffer) = (Vec::new(), vec![0; 10_000]);
        loop {
            match sys::read_some(&reader, &mut buffer).unwrap() {
                0 => break,
                length => got.extend_from_slice(&buffer[..length]),
            }
            input.flush();
        }
        assert!(got == sent && input.pending_fd().is_none());
    }

    #[test]
    fn input_without_a_reader_is_discarded() {
        let (reader, writer) = sys::pipe().unwrap();
        let mut input = Input::new(writer, false);
        drop(reader);
        input.send(b"lost");
        assert!(!input.is_open() && input.pending_fd().is_none());
        input.send(b"lost as well");
        Input::default().send(b"lost too");
    }

    #[test]
    fn the_pipe_stays_open_until_the_input_ends() {
        let (reader, writer) = sys::pipe().unwrap();
        let mut input = Input::new(writer, false);
        input.send(b"one");
        assert_eq!(sys::read_some(&reader, &mut [0; 8]).unwrap(), 3);
        assert!(!sys::wait_readable(reader.as_fd(), 20).unwrap());
        input.end();
        assert_eq!(sys::read_some(&reader, &mut [0; 8]).unwrap(), 0);
    }
}
