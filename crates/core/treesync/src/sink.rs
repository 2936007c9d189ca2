//! The destination of a sender's changes: a byte stream, or a receiver in the same process.

use crate::{
    blocks::Hashes,
    entry::FileName,
    frame::{self, Change, Signal},
};
use std::{
    fs::{File, Metadata},
    io::{self, Write},
};

pub(crate) trait Sink {
    fn change(&mut self, change: Change) -> io::Result<()>;

    fn data(&mut self, number: u64, content: &[u8]) -> io::Result<()>;

    fn signal(&mut self, _: Signal) -> io::Result<()> {
        Ok(())
    }

    /// Reads and hashes the receiver's open file. Only a local receiver can do so.
    fn hashes(&mut self) -> io::Result<Hashes> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Turns the receiver's open file into a reflink of the given file. Returns `false` if that is not possible.
    fn reflink(&mut self, _: &File) -> io::Result<bool> {
        Ok(false)
    }

    /// Links the file with this path and source from an earlier snapshot into the receiver's current directory. Returns `false`
    /// if that is not possible.
    fn share(&mut self, _: &[FileName], _: &Metadata) -> bool {
        false
    }
}

impl Sink for &mut dyn Write {
    fn change(&mut self, change: Change) -> io::Result<()> {
        frame::write_message(*self, &change)
    }

    fn data(&mut self, number: u64, content: &[u8]) -> io::Result<()> {
        frame::write_data(*self, number, content)
    }

    fn signal(&mut self, signal: Signal) -> io::Result<()> {
        signal.write(*self)
    }
}
