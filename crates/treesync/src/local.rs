//! A session whose two sides are on one machine. Files become reflinks where the file system has them.

use crate::{Receiver, Sender, Trees};
use std::{
    io,
    path::{Path, PathBuf},
};

/// Makes one tree follow another. After an error the session is over.
pub struct LocalCopy {
    from: PathBuf,
    sender: Sender,
    receiver: Receiver,
}

impl LocalCopy {
    /// Lists what the target has already.
    pub fn new(from: &Path, to: &Path) -> io::Result<Self> {
        let (tree, mut inventory) = (|path: &Path| Trees::from([(".".to_owned(), path.to_owned())]), Vec::new());
        let receiver = Receiver::new(tree(to), &mut inventory)?;
        Ok(Self { from: from.to_owned(), sender: Sender::without_estimate(tree(from), &mut inventory.as_slice())?, receiver })
    }

    /// Copies what has changed. A missing source is an error, and leaves the target as it is.
    pub fn round(&mut self) -> io::Result<()> {
        self.from.metadata()?;
        self.sender.walk(&mut self.receiver, false)
    }

    /// Waits until the rounds so far are on disk.
    pub fn flush(&mut self) -> io::Result<()> {
        self.receiver.flush()
    }
}
