//! A local copy that outlives its process. With its index, the next process reads and writes only what has changed, and all other
//! entries of the copy keep their inode and ctime.

#[cfg(test)]
mod tests;

use crate::{
    LocalCopy, Manifest,
    entry::unless_gone,
    index::{self, Encoder, Key, Records},
    local::LABEL,
};
use std::{
    fs, io,
    path::{Path, PathBuf},
    thread,
};

/// An update of a copy that is kept. It cannot be used again after an error, but a new one can continue its work.
pub struct Mirror {
    pub(crate) copy: LocalCopy,
    index: PathBuf,
    key: Key,
    /// When all content was last compared, in milliseconds since the Unix epoch.
    compared: u64,
}

impl Mirror {
    /// Starts to update `to`, which may be missing or hold anything. The file `index` is removed until [`Self::finish`], so an
    /// interrupted update leaves none.
    pub fn open(from: &Path, to: &Path, index: &Path) -> io::Result<Self> {
        let (key, now) = (index::key(from)?, base::env::now_millis());
        let saved = fs::read(index).ok().and_then(|bytes| index::decode(&bytes, &key, now));
        unless_gone(fs::remove_file(index))?;
        let (compared, records) = saved.unwrap_or((now, Records::new()));
        let mut copy = LocalCopy::with_records(from, to, records)?;
        // An entry with a record was flushed before that record was written, and the first round changes all other entries.
        copy.receiver.assume_flushed();
        Ok(Self { copy, index: index.to_owned(), key, compared })
    }

    /// Copies everything that has changed. A missing source is an error.
    pub fn round(&mut self) -> io::Result<()> {
        self.copy.round()
    }

    /// Flushes the copy to disk, writes its index and returns its manifest.
    pub fn finish(mut self) -> io::Result<Manifest> {
        let mut encoder = Encoder::new(self.compared);
        let LocalCopy { to, sender, receiver, .. } = &mut self.copy;
        let manifest = thread::scope(|scope| {
            let flush = thread::Builder::new().spawn_scoped(scope, || receiver.flush())?;
            let manifest = Manifest::with_index(to, sender.known(LABEL), Some(&mut encoder));
            flush.join().map_err(|_| io::Error::other("the flushing thread panicked"))?.and(manifest)
        })?;
        if fs::write(&self.index, encoder.finish(&self.key)).is_err() {
            // The copy is usable without an index, for which the disk may have no room.
            unless_gone(fs::remove_file(&self.index))?;
        }
        // Freeing the inventory of a large tree takes long, and the caller need not wait for it.
        let _ = thread::Builder::new().spawn(move || drop(self));
        Ok(manifest)
    }
}
