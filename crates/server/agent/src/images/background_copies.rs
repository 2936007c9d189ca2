//! Cancellation of image copies that are fetched only for redundancy, so that they do not delay the removal of content.

use base::sync::IgnorePoison as _;
use driver::{DriverError, Result, image::BlobSource};
use std::{
    io::{self, Read},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
};

/// A flag that is set to cancel the copies that share it.
type CancelFlag = Arc<AtomicBool>;

/// Tracks the images that are being copied to this server for redundancy, so that the copying can be cancelled.
#[derive(Default)]
pub struct ImageCopies(Mutex<CancelFlag>);

impl ImageCopies {
    /// Wraps a blob source so that it fails as soon as the image copies in progress are cancelled.
    pub fn source(&self, from: Arc<dyn BlobSource>) -> CancellableSource {
        CancellableSource { from, cancelled: Arc::clone(&self.0.lock().ignore_poison()) }
    }

    /// Cancels the copies in progress without waiting for them, and returns whether there were any.
    pub fn cancel_all(&self) -> bool {
        let old = std::mem::take(&mut *self.0.lock().ignore_poison());
        old.store(true, Ordering::Relaxed);
        Arc::strong_count(&old) > 1
    }
}

/// A blob source that fails once the image copy that reads from it has been cancelled.
pub struct CancellableSource {
    from: Arc<dyn BlobSource>,
    cancelled: CancelFlag,
}

impl BlobSource for CancellableSource {
    fn open(&self, image: &str, digest: &str) -> Result<Box<dyn Read + Send>> {
        if self.cancelled.load(Ordering::Relaxed) {
            return Err(DriverError::fatal(CANCELLED));
        }
        Ok(Box::new(Reader { from: self.from.open(image, digest)?, cancelled: Arc::clone(&self.cancelled) }))
    }
}

const CANCELLED: &str = "the copy was cancelled because content is being removed";

struct Reader {
    from: Box<dyn Read + Send>,
    cancelled: CancelFlag,
}

impl Read for Reader {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if self.cancelled.load(Ordering::Relaxed) { Err(io::Error::other(CANCELLED)) } else { self.from.read(into) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Endless;

    impl BlobSource for Endless {
        fn open(&self, _image: &str, _digest: &str) -> Result<Box<dyn Read + Send>> {
            Ok(Box::new(io::repeat(7)))
        }
    }

    #[test]
    fn copies_under_way_end_and_later_ones_do_not() {
        let copies = ImageCopies::default();
        assert!(!copies.cancel_all(), "there are none");
        let source = copies.source(Arc::new(Endless));
        let mut reader = source.open("sha256:aa", "sha256:aa").unwrap();
        let mut bytes = [0; 4];
        reader.read_exact(&mut bytes).unwrap();
        assert!(copies.cancel_all());
        assert!(reader.read(&mut bytes).is_err());
        assert!(!source.open("sha256:aa", "sha256:aa").err().unwrap().retryable, "it is not tried again");
        copies.source(Arc::new(Endless)).open("sha256:aa", "sha256:aa").unwrap().read_exact(&mut bytes).unwrap();
    }
}
