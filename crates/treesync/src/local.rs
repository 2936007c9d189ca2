//! A sync session whose source and target are on the same machine. Files are copied as reflinks if the file system supports them.

use crate::{Receiver, Sender, Trees};
use std::{
    io,
    path::{Path, PathBuf},
};

/// An incremental copy of one local tree to another. It cannot be used again after an error.
pub struct LocalCopy {
    from: PathBuf,
    sender: Sender,
    receiver: Receiver,
}

impl LocalCopy {
    /// Starts a session by listing the files that the target already has.
    pub fn new(from: &Path, to: &Path) -> io::Result<Self> {
        let (tree, mut inventory) = (|path: &Path| Trees::from([(".".to_owned(), path.to_owned())]), Vec::new());
        let receiver = Receiver::new(tree(to), &mut inventory)?;
        Ok(Self { from: from.to_owned(), sender: Sender::without_estimate(tree(from), &mut inventory.as_slice())?, receiver })
    }

    /// Copies everything that has changed since the previous call. A missing source is an error, and leaves the target unchanged.
    pub fn round(&mut self) -> io::Result<()> {
        self.from.metadata()?;
        self.sender.walk(&mut self.receiver, false)
    }

    /// Waits until everything that [`Self::round`] has copied is on disk.
    pub fn flush(&mut self) -> io::Result<()> {
        self.receiver.flush()
    }
}
