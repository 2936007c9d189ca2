//! Both sides of a session in one process.

use crate::{Receiver, Sender, Trees};
use std::{
    io::{self, BufReader, BufWriter},
    thread,
};

/// Bytes that are read or written at a time.
const BUFFER: usize = 64 << 10;

/// A copy on the same machine. It is not flushed to disk, because a writer may be frozen until a round ends.
pub struct Mirror {
    sender: Sender,
    receiver: Receiver,
}

impl Mirror {
    /// Compares nothing yet.
    pub fn new(from: Trees, to: Trees) -> io::Result<Self> {
        let mut inventory = Vec::new();
        let mut receiver = Receiver::new(to, &mut inventory)?;
        receiver.is_durable = false;
        Ok(Self { sender: Sender::new(from, &mut inventory.as_slice())?, receiver })
    }

    /// Copies what has changed. See [`Sender::round`].
    pub fn round(&mut self, last: bool) -> io::Result<()> {
        let ((from, to), Self { sender, receiver }) = (io::pipe()?, self);
        thread::scope(|scope| {
            let receiving = scope.spawn(move || receiver.round(&mut BufReader::with_capacity(BUFFER, from)));
            let sent = sender.round(&mut BufWriter::with_capacity(BUFFER, to), last);
            let received = receiving.join().map_err(|_| io::Error::other("the receiving thread panicked"))?;
            match sent {
                Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error),
                _ => received.map(drop),
            }
        })
    }
}
