//! The wire format: a byte for the kind, a 32-bit length, and the payload. A relay has to understand only [`Signal`]s.

use crate::entry::{FileName, Meta};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::io::{self, Read, Write};

/// Bytes of a frame's head.
pub const HEADER_BYTES: usize = 5;
/// Longest payload in bytes. The largest frames hold all extended attributes of a file.
const PAYLOAD_MAX: usize = 16 << 20;

const SIGNAL: u8 = 0;
const MESSAGE: u8 = 1;
const DATA: u8 = 2;

/// Controls a session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Signal {
    /// Asks the sender for a round.
    Round { last: bool },
    /// The sender has compared `done` of about `total` bytes in this round.
    Progress { done: u64, total: u64 },
    /// Ends an inventory or a round. The receiver repeats it when the round is on disk.
    End { last: bool },
    /// Ends the session with an error.
    Failed(String),
}

impl Signal {
    /// Writes it and flushes the stream.
    pub fn write(&self, to: &mut dyn Write) -> io::Result<()> {
        write(to, SIGNAL, &[&serde_json::to_vec(self)?])?;
        to.flush()
    }

    /// Reads the next frame, which must be a signal.
    pub fn read(from: &mut dyn Read) -> io::Result<Self> {
        match read::<()>(from)? {
            Frame::Signal(signal) => Ok(signal),
            _ => Err(unexpected()),
        }
    }

    /// The signal in a frame, if it is one.
    pub fn from_frame(head: [u8; HEADER_BYTES], payload: &[u8]) -> io::Result<Option<Self>> {
        Ok((head[0] == SIGNAL).then(|| serde_json::from_slice(payload)).transpose()?)
    }
}

/// The length of the payload that follows a head.
pub fn payload_length([_, length @ ..]: [u8; HEADER_BYTES]) -> io::Result<usize> {
    Some(u32::from_be_bytes(length) as usize).filter(|length| *length <= PAYLOAD_MAX).ok_or_else(unexpected)
}

/// A change in the receiver's current directory. Outside any directory, names are the labels of trees.
#[derive(Serialize, Deserialize)]
pub(crate) enum Change {
    /// Goes into a directory, which is created if it is missing.
    Enter(FileName),
    /// Sets the metadata of the current directory and goes up.
    Leave(Meta),
    /// Removes an entry and everything in it.
    Remove(FileName),
    /// Opens or creates a file. Its changed blocks follow.
    Open { name: FileName, size: u64 },
    /// A block of the open file is all zeros now.
    Clear(u64),
    /// Sets the metadata of the open file and closes it.
    Close(Meta),
    /// Creates a symbolic link.
    Symlink { name: FileName, to: Vec<u8>, meta: Meta },
    /// Creates a device, a FIFO or a socket.
    Special { name: FileName, device: u64, meta: Meta },
    /// Creates a hard link. The path begins with the tree's label.
    Link { name: FileName, to: Vec<FileName> },
}

pub(crate) enum Frame<T> {
    Signal(Signal),
    Message(T),
    /// The number and content of a block.
    Data(u64, Vec<u8>),
}

pub(crate) fn write_message(to: &mut dyn Write, message: &impl Serialize) -> io::Result<()> {
    write(to, MESSAGE, &[&serde_json::to_vec(message)?])
}

pub(crate) fn write_data(to: &mut dyn Write, number: u64, content: &[u8]) -> io::Result<()> {
    write(to, DATA, &[content, &number.to_be_bytes()])
}

fn write(to: &mut dyn Write, kind: u8, parts: &[&[u8]]) -> io::Result<()> {
    let length = u32::try_from(parts.iter().map(|part| part.len()).sum::<usize>()).map_err(io::Error::other)?;
    to.write_all(&[kind])?;
    to.write_all(&length.to_be_bytes())?;
    parts.iter().try_for_each(|part| to.write_all(part))
}

pub(crate) fn read<T: DeserializeOwned>(from: &mut dyn Read) -> io::Result<Frame<T>> {
    let mut head = [0; HEADER_BYTES];
    from.read_exact(&mut head)?;
    let mut payload = vec![0; payload_length(head)?];
    from.read_exact(&mut payload)?;
    match head[0] {
        SIGNAL => Ok(Frame::Signal(serde_json::from_slice(&payload)?)),
        MESSAGE => Ok(Frame::Message(serde_json::from_slice(&payload)?)),
        DATA => {
            let number = u64::from_be_bytes(*payload.last_chunk().ok_or_else(unexpected)?);
            payload.truncate(payload.len() - size_of::<u64>());
            Ok(Frame::Data(number, payload))
        }
        _ => Err(unexpected()),
    }
}

pub(crate) fn unexpected() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the other side sent an unexpected frame")
}
