//! One connection to a shim's socket: asking, a line at a time, or a console, which speaks frames of [`api::stream`].
//!
//! Nothing here waits. Of what a console's client is too slow to take, at most one read is kept; the rest is counted, and the client is
//! told how much it missed.

use super::control::{LINE_MAX, Request, Response};
use api::stream::{FRAME_MAX, FrameKind};
use nix::sys::socket::{setsockopt, sockopt};
use std::{
    io::{ErrorKind, IoSlice, Read as _, Write as _},
    os::{
        fd::{AsFd, BorrowedFd},
        unix::net::UnixStream,
    },
    time::{Duration, Instant},
};

/// Kind and length in front of each frame's payload.
const HEADER: usize = 5;
/// Longest payload of a frame that is no input.
const MAX_CONTROL_PAYLOAD: usize = 16;
/// What the kernel keeps of output for a console: a pause of some tenths of a second at full speed.
const SEND_BUFFER: usize = 1 << 20;
/// Who is awaited may pause for so long until its program goes on without it, and may take as long for what comes last.
const FOREGROUND_TIMEOUT: Duration = Duration::from_secs(600);
/// When all has ended and is written down, other consoles have so long to take the rest.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// So much is kept for who is awaited: what pipes held when their program had ended.
const UNSENT_MAX: usize = 2 << 20;

/// A connection.
pub struct Client {
    stream: UnixStream,
    /// What came and is not understood yet.
    received: Vec<u8>,
    /// Bytes of an input frame that are yet to come.
    rest: usize,
    /// What it is connected to.
    pub console: Option<Console>,
    /// It has asked and was answered: if it stays, it is to hear that something has changed.
    pub answered: bool,
}

/// A client that is connected to a container's program.
pub struct Console {
    /// By index.
    pub container: usize,
    /// It is the one that started the program in the foreground.
    pub foreground: bool,
    /// Rest of the frame that was last begun.
    unsent: Vec<u8>,
    /// Bytes of output left out since.
    missed: u64,
    /// When it last took something.
    last_write: Instant,
}

/// What came from a client.
#[derive(Debug, PartialEq, Eq)]
pub enum Message {
    /// A request.
    Request(Request),
    /// Bytes for the program.
    Input(Vec<u8>),
    /// No more of those.
    End,
    /// Columns and rows of its terminal.
    Resize(u16, u16),
    /// A signal for the program.
    Signal(i32),
}

/// It talks what nobody understands: let it go.
#[derive(Debug)]
pub struct ProtocolError;

impl AsFd for Client {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.stream.as_fd()
    }
}

impl Client {
    /// A new connection.
    pub fn new(stream: UnixStream) -> Option<Self> {
        stream.set_nonblocking(true).ok()?;
        Some(Self { stream, received: Vec::new(), rest: 0, console: None, answered: false })
    }

    /// Reads what is there. False: it is gone.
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

    /// The next thing it said; none until more has come.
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

    /// Input is passed on as it comes, not frame by frame, so that little has to be kept.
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

    /// Answers a request. An answer fits in a socket's buffer; a client that does not read is gone.
    pub fn send_response(&mut self, response: &Response) -> bool {
        let mut text = serde_json::to_vec(response).unwrap_or_default();
        text.push(b'\n');
        self.answered = true;
        self.stream.write(&text).is_ok_and(|written| written == text.len())
    }

    /// From the answer on it is a console.
    pub fn open(&mut self, container: usize, foreground: bool, now: Instant) {
        // Root may; where it may not, what the kernel gives everybody is enough.
        let _ = setsockopt(&self.stream, sockopt::SndBufForce, &SEND_BUFFER);
        self.console = Some(Console { container, foreground, unsent: Vec::new(), missed: 0, last_write: now });
    }

    /// Whether this is a console of that container.
    pub fn watches(&self, container: usize) -> bool {
        self.console.as_ref().is_some_and(|console| console.container == container)
    }

    /// Something waits for room.
    pub fn has_unsent(&self) -> bool {
        self.console.as_ref().is_some_and(|console| !console.unsent.is_empty())
    }

    /// Until when output of its container waits for it, if it does.
    pub fn pauses_output_until(&self, now: Instant) -> Option<Instant> {
        let console = self.console.as_ref().filter(|console| console.foreground && !console.unsent.is_empty())?;
        Some(console.last_write + FOREGROUND_TIMEOUT).filter(|until| now < *until)
    }

    /// How long it is waited for when its program has ended.
    pub fn drain_timeout(&self) -> Duration {
        if self.console.as_ref().is_some_and(|console| console.foreground) { FOREGROUND_TIMEOUT } else { DRAIN_TIMEOUT }
    }

    /// Sends output, or leaves it out. False: the client is gone.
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

    /// The last frame, behind everything that is still to be sent.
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

    /// Sends what is left of the last frame, as far as there is room, and then what was left out meanwhile. False: the client is gone.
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

    /// Sends a frame, of which what finds no room is kept.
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
