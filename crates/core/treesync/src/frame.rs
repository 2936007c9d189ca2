//! The wire format. A frame is one byte for its kind, a 32-bit length, and the payload. A relay needs to parse only [`Signal`]
//! frames.

use crate::entry::{FileName, Meta};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::io::{self, Read, Write};

/// The size of a frame's header, in bytes.
pub const HEADER_BYTES: usize = 5;
/// The maximum size of a payload, in bytes. The largest frames hold all extended attributes of a file.
const PAYLOAD_MAX: usize = 16 << 20;

const SIGNAL: u8 = 0;
const MESSAGE: u8 = 1;
pub(crate) const DATA: u8 = 2;

/// A control message of a sync session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Signal {
    /// Asks the sender for a round: one pass that sends everything that has changed.
    Round { last: bool },
    /// The sender has compared `done` of about `total` bytes in its current pass over the trees.
    Progress { done: u64, total: u64 },
    /// Ends the receiver's list of files, or a round of changes. The receiver echoes this signal once the round is on disk.
    End { last: bool },
    /// Ends the session with an error.
    Failed(String),
}

impl Signal {
    /// Writes the signal as a frame and flushes the stream.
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

    /// Parses a frame as a signal. Returns `None` for other kinds of frame.
    pub fn from_frame(head: [u8; HEADER_BYTES], payload: &[u8]) -> io::Result<Option<Self>> {
        Ok((head[0] == SIGNAL).then(|| serde_json::from_slice(payload)).transpose()?)
    }
}

/// Returns the payload length in a frame's header. Fails if it exceeds the maximum.
pub fn payload_length([_, length @ ..]: [u8; HEADER_BYTES]) -> io::Result<usize> {
    Some(u32::from_be_bytes(length) as usize).filter(|length| *length <= PAYLOAD_MAX).ok_or_else(unexpected)
}

/// A change that the receiver applies in its current directory. At the top level, names are the labels of trees.
#[derive(Serialize, Deserialize)]
pub(crate) enum Change {
    /// Enters a directory, which is created if it is missing.
    Enter(FileName),
    /// Sets the metadata of the current directory and returns to its parent.
    Leave(Meta),
    /// Removes an entry and everything in it.
    Remove(FileName),
    /// Opens or creates a file. Its changed blocks follow.
    Open { name: FileName, size: u64 },
    /// Zeroes the block with this number in the open file.
    Clear(u64),
    /// Sets the metadata of the open file and closes it.
    Close(Meta),
    /// Creates a symbolic link.
    Symlink { name: FileName, to: Vec<u8>, meta: Meta },
    /// Creates a device, a FIFO or a socket.
    Special { name: FileName, device: u64, meta: Meta },
    /// Creates a hard link to `to`, a path whose first component is the tree's label.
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
