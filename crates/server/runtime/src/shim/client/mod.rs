//! One connection to a shim's socket. It carries either line-based requests or, for a console (a client attached to a container's
//! streams), the frames of [`model::stream`].
//!
//! Nothing here blocks. If a console reads too slowly, the shim buffers at most the data of one read from the container. Further
//! output is dropped, and the client is told how many bytes it missed.

use super::control::{LINE_MAX, Request, Response};
use model::stream::{FRAME_MAX, FrameKind};
use nix::sys::socket::{setsockopt, sockopt};
use std::{
    io::{ErrorKind, IoSlice, Read as _, Write as _},
    os::{
        fd::{AsFd, BorrowedFd},
        unix::net::UnixStream,
    },
    time::{Duration, Instant},
};

/// The size of a frame header: one byte for the kind and four for the length.
const HEADER: usize = 5;
/// Maximum payload in bytes of a client's control frame, which is any frame other than input.
const MAX_CONTROL_PAYLOAD: usize = 16;
/// The socket send buffer of a console. It covers a pause of a few tenths of a second at full output speed.
const SEND_BUFFER: usize = 1 << 20;
/// How long the program's output is paused for a stalled foreground client (the one that started the program). That client also
/// gets this long to read the final output.
const FOREGROUND_TIMEOUT: Duration = Duration::from_secs(600);
/// How long attached clients other than the foreground one get to read their remaining output after the exit record has been
/// written.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of output bytes buffered for the client that started the program in the foreground. It is enough for what the
/// container's pipes can hold when the program exits.
const UNSENT_MAX: usize = 2 << 20;

/// A connection to the shim's control socket.
pub struct Client {
    stream: UnixStream,
    /// The received bytes that have not been parsed yet.
    received: Vec<u8>,
    /// The number of bytes of the current input frame that have not arrived yet.
    rest: usize,
    /// The console state, if the client is attached to a container.
    pub console: Option<Console>,
    /// Whether the client has received a response. If it then stays connected, it is watching the pod for changes.
    pub answered: bool,
}

/// A client that is connected to a container's program.
pub struct Console {
    /// The index of the container.
    pub container: usize,
    /// Whether this is the client that started the program in the foreground.
    pub foreground: bool,
    /// The output that the socket has not accepted yet.
    unsent: Vec<u8>,
    /// The number of output bytes dropped since the client was last told about a loss.
    missed: u64,
    /// The time of the last write to the socket.
    last_write: Instant,
}

/// A message from a client.
#[derive(Debug, PartialEq, Eq)]
pub enum Message {
    /// A control request.
    Request(Request),
    /// Bytes for the program's standard input.
    Input(Vec<u8>),
    /// The end of the input.
    End,
    /// The terminal's new columns and rows.
    Resize(u16, u16),
    /// A signal for the program.
    Signal(i32),
}

/// The client sent invalid data and must be disconnected.
#[derive(Debug)]
pub struct ProtocolError;

impl AsFd for Client {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.stream.as_fd()
    }
}

impl Client {
    /// Wraps an accepted connection. Returns `None` if it cannot be made non-blocking.
    pub fn new(stream: UnixStream) -> Option<Self> {
        stream.set_nonblocking(true).ok()?;
        Some(Self { stream, received: Vec::new(), rest: 0, console: None, answered: false })
    }

    /// Reads the available bytes into the buffer. Returns false if the client has disconnected.
    pub fn receive(&mut self) -> bool {
        let mut buffer = [0; LINE_MAX];
        match self.stream.read(&mut buffer) {
            Ok(0) => false,
            Ok(length) => {
                self.received.extend_from_slice(&buffer[..length]);
                true
            }
            Err(error) => matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted),
        }
    }

    /// Parses the next message from the buffer. Returns `None` until more bytes arrive.
    pub fn next_message(&mut self) -> Result<Option<Message>, ProtocolError> {
        if self.console.is_some() { self.parse_frame() } else { self.parse_line() }
    }

    fn parse_line(&mut self) -> Result<Option<Message>, ProtocolError> {
        let Some(end) = self.received.iter().position(|b| *b == b'\n') else {
            return if self.received.len() > LINE_MAX { Err(ProtocolError) } else { Ok(None) };
        };
        let line: Vec<u8> = self.received.drain(..=end).collect();
        serde_json::from_slice(&line).map(|request| Some(Message::Request(request))).map_err(|_| ProtocolError)
    }

    /// Parses a console frame. Input is returned as it arrives, without waiting for the whole frame, so that little is buffered.
    fn parse_frame(&mut self) -> Result<Option<Message>, ProtocolError> {
        if self.rest == 0 {
            let Some([kind, length @ ..]) = self.received.first_chunk::<HEADER>().copied() else { return Ok(None) };
            let length = usize::try_from(u32::from_be_bytes(length)).map_err(|_| ProtocolError)?;
            if FrameKind::from_byte(kind) != Some(FrameKind::Stdin) {
                return self.parse_control_frame(kind, length);
            }
            if length > FRAME_MAX {
                return Err(ProtocolError);
            }
            self.received.drain(..HEADER);
            self.rest = length;
            if length == 0 {
                return Ok(Some(Message::End));
            }
        }
        let here = self.received.len().min(self.rest);
        self.rest -= here;
        let bytes: Vec<u8> = self.received.drain(..here).collect();
        Ok(Some(Message::Input(bytes)).filter(|_| here > 0))
    }

    fn parse_control_frame(&mut self, kind: u8, length: usize) -> Result<Option<Message>, ProtocolError> {
        if length > MAX_CONTROL_PAYLOAD {
            return Err(ProtocolError);
        }
        if self.received.len() < HEADER + length {
            return Ok(None);
        }
        let frame: Vec<u8> = self.received.drain(..HEADER + length).collect();
        match (FrameKind::from_byte(kind), &frame[HEADER..]) {
            (Some(FrameKind::Resize), [a, b, c, d]) => {
                Ok(Some(Message::Resize(u16::from_be_bytes([*a, *b]), u16::from_be_bytes([*c, *d]))))
            }
            (Some(FrameKind::Signal), [signal]) => Ok(Some(Message::Signal((*signal).into()))),
            _ => Err(ProtocolError),
        }
    }

    /// Sends a response and returns whether that worked. A response always fits in the socket buffer, so a failed write means
    /// that the client is gone.
    pub fn send_response(&mut self, response: &Response) -> bool {
        let mut text = serde_json::to_vec(response).unwrap_or_default();
        text.push(b'\n');
        self.answered = true;
        self.stream.write(&text).is_ok_and(|written| written == text.len())
    }

    /// Attaches the client to a container's streams. After the response, the connection carries frames instead of lines.
    pub fn open(&mut self, container: usize, foreground: bool, now: Instant) {
        // Only root may force the buffer size. If that fails, the kernel's default is sufficient.
        let _ = setsockopt(&self.stream, sockopt::SndBufForce, &SEND_BUFFER);
        self.console = Some(Console { container, foreground, unsent: Vec::new(), missed: 0, last_write: now });
    }

    /// Whether this client is attached to the container with this index.
    pub fn watches(&self, container: usize) -> bool {
        self.console.as_ref().is_some_and(|console| console.container == container)
    }

    /// Whether output is waiting for the socket to become writable.
    pub fn has_unsent(&self) -> bool {
        self.console.as_ref().is_some_and(|console| !console.unsent.is_empty())
    }

    /// If this is a foreground client with unsent output, returns the time until which the shim stops reading the container's
    /// output to wait for it.
    pub fn pauses_output_until(&self, now: Instant) -> Option<Instant> {
        let console = self.console.as_ref().filter(|console| console.foreground && !console.unsent.is_empty())?;
        Some(console.last_write + FOREGROUND_TIMEOUT).filter(|until| now < *until)
    }

    /// Returns how long this client gets to read its remaining output after the program has exited.
    pub fn drain_timeout(&self) -> Duration {
        if self.console.as_ref().is_some_and(|console| console.foreground) { FOREGROUND_TIMEOUT } else { DRAIN_TIMEOUT }
    }

    /// Sends output, or drops it if the client is too slow. Returns false if the client has disconnected.
    pub fn send_output(&mut self, kind: FrameKind, bytes: &[u8], now: Instant) -> bool {
        if !self.flush(now) {
            return false;
        }
        match &mut self.console {
            Some(console) if !console.unsent.is_empty() && console.foreground && console.unsent.len() < UNSENT_MAX => {
                console.unsent.extend(frame(kind, bytes));
                true
            }
            Some(console) if !console.unsent.is_empty() => {
                console.missed += bytes.len() as u64;
                true
            }
            _ => self.send_frame(kind, bytes, now),
        }
    }

    /// Queues the final frame after all pending output, and flushes. Returns false if the client has disconnected.
    pub fn send_final(&mut self, kind: FrameKind, bytes: &[u8], now: Instant) -> bool {
        if let Some(console) = &mut self.console {
            let missed = std::mem::take(&mut console.missed);
            if missed > 0 {
                console.unsent.extend(frame(FrameKind::Missed, &missed.to_be_bytes()));
            }
            console.unsent.extend(frame(kind, bytes));
        }
        self.flush(now)
    }

    /// Ends the connection, so that the next read of either side finds its end.
    pub fn hang_up(&self) {
        let _ = self.stream.shutdown(std::net::Shutdown::Both);
    }

    /// Writes as much pending output as the socket accepts, followed by the count of missed bytes. Returns false if the client
    /// has disconnected.
    pub fn flush(&mut self, now: Instant) -> bool {
        let Some(console) = &mut self.console else { return true };
        while !console.unsent.is_empty() {
            match self.stream.write(&console.unsent) {
                Ok(written) => {
                    console.unsent.drain(..written);
                    console.last_write = now;
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => return true,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(_) => return false,
            }
        }
        console.unsent = Vec::new();
        match std::mem::take(&mut console.missed) {
            0 => true,
            missed => self.send_frame(FrameKind::Missed, &missed.to_be_bytes(), now),
        }
    }

    /// Sends a frame, and buffers the part that the socket does not accept.
    fn send_frame(&mut self, kind: FrameKind, bytes: &[u8], now: Instant) -> bool {
        let header = header(kind, bytes);
        let written = loop {
            match self.stream.write_vectored(&[IoSlice::new(&header), IoSlice::new(bytes)]) {
                Ok(written) => break written,
                Err(error) if error.kind() == ErrorKind::WouldBlock => break 0,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(_) => return false,
            }
        };
        if let Some(console) = &mut self.console {
            console.last_write = now;
            console.unsent = header.iter().chain(bytes).skip(written).copied().collect();
        }
        true
    }
}

fn header(kind: FrameKind, bytes: &[u8]) -> [u8; HEADER] {
    let [a, b, c, d] = u32::try_from(bytes.len()).unwrap_or(u32::MAX).to_be_bytes();
    [kind as u8, a, b, c, d]
}

fn frame(kind: FrameKind, bytes: &[u8]) -> impl Iterator<Item = u8> {
    header(kind, bytes).into_iter().chain(bytes.iter().copied())
}

#[cfg(test)]
mod tests;
