//! Where a sender's changes go: into a stream, or straight to a receiver on the same machine.

use crate::frame::{self, Change, Signal};
use std::{
    fs::File,
    io::{self, Write},
};

pub(crate) trait Sink {
    fn change(&mut self, change: Change) -> io::Result<()>;

    fn data(&mut self, number: u64, content: &[u8]) -> io::Result<()>;

    fn signal(&mut self, _: Signal) -> io::Result<()> {
        Ok(())
    }

    /// Makes the open file a reflink of this one. Returns false if it cannot.
    fn reflink(&mut self, _: &File) -> io::Result<bool> {
        Ok(false)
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
