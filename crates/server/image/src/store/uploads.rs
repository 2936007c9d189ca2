//! Chunked blob uploads to the cluster's registry. Each upload is a file in `uploads/` that is hashed as it grows.
//!
//! Received bytes survive a broken connection or a restart. An upload becomes a blob only after its digest is verified.

use crate::{
    error::{Error, Result, io_error},
    format::{
        compression::read_full,
        digest::{Digest, Hasher},
    },
    store::{
        layout::{Layout, now},
        prune::{self, UPLOAD_TTL},
    },
};
use base::sync::IgnorePoison as _;
use model::image::registry::{Code, OciError};
use nix::sys::statvfs::statvfs;
use std::{
    collections::BTreeMap,
    fs::{self, File, OpenOptions},
    io::{self, Read, Write as _},
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

/// The maximum number of unfinished uploads. It is well above what 50 clients need to push six layers each.
const UPLOADS_MAX: usize = 1024;
/// The maximum size of a blob, in bytes.
const BLOB_MAX: u64 = 64 << 30;
/// The maximum age of an upload, even if it still makes progress.
const MAX_UPLOAD_AGE: Duration = Duration::from_secs(24 * 3600);
/// Limits unfinished uploads: together they may use at most the disk's size divided by this number.
const DISK_SHARE_DIVISOR: u64 = 4;
/// The number of bytes that an upload receives between two checks of the disk quota.
const QUOTA_CHECK_BYTES: u64 = 64 << 20;
/// The size of the read buffer, in bytes.
const BUFFER_BYTES: usize = 256 << 10;
/// The number of random bytes in an upload's name, enough to make it unguessable.
const NAME_BYTES: usize = 16;

/// The unfinished uploads that clients have used since this process started, by name.
#[derive(Default)]
pub struct Table(Mutex<BTreeMap<String, Arc<Mutex<Upload>>>>);

/// One unfinished blob upload.
pub struct Upload {
    path: PathBuf,
    hash: Hasher,
    /// Whether the upload was finished or cancelled. A request that was waiting for the lock then treats it as unknown.
    ended: bool,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().ignore_poison()
}

fn unknown() -> OciError {
    OciError::new(Code::BlobUploadUnknown, "there is no such upload: it was finished, cancelled, or left alone for an hour")
}

/// Whether an upload has expired, because it was idle for an hour or is more than a day old.
fn is_expired(idle: Duration, age: Duration) -> bool {
    idle > UPLOAD_TTL || age > MAX_UPLOAD_AGE
}

/// Fails if the upload at `path` is too old, or if all unfinished uploads together exceed their share of the disk.
pub fn check_quota(layout: &Layout, path: &Path) -> Result<(), OciError> {
    if age(path) > MAX_UPLOAD_AGE {
        return Err(OciError::new(Code::BlobUploadInvalid, "the upload has taken more than a day: start it again"));
    }
    let dir = layout.dir.join("uploads");
    let stat = statvfs(&dir).map_err(|e| io_error("ask for the size of", &dir)(e.into()))?;
    let most = stat.blocks().saturating_mul(stat.fragment_size()) / DISK_SHARE_DIVISOR;
    let mut held = 0;
    for entry in fs::read_dir(&dir).map_err(io_error("list", &dir))? {
        held += entry.and_then(|entry| entry.metadata()).map(|meta| meta.len()).unwrap_or_default();
    }
    if held <= most {
        return Ok(());
    }
    let message =
        format!("unfinished uploads have {}, the most they may have together: finish or cancel some", model::Bytes(most));
    Err(OciError::new(Code::Toomanyrequests, message))
}

/// Returns the time since a file was created, or zero if the file system does not record it.
fn age(path: &Path) -> Duration {
    let made = fs::metadata(path).and_then(|meta| meta.created()).ok();
    made.and_then(|made| now().duration_since(made).ok()).unwrap_or_default()
}

impl Table {
    /// Starts an upload and returns its name.
    pub fn begin(&self, layout: &Layout) -> Result<String, OciError> {
        self.expire(layout)?;
        let mut table = lock(&self.0);
        if table.len() >= UPLOADS_MAX {
            let message = format!("{UPLOADS_MAX} uploads are under way: try again when some of them are done");
            return Err(OciError::new(Code::Toomanyrequests, message));
        }
        let name = hex::encode(base::env::random_bytes::<NAME_BYTES>());
        let path = layout.upload(&name);
        let options = OpenOptions::new().create_new(true).write(true).mode(0o600).open(&path);
        options.map_err(io_error("create", &path))?;
        let upload = Upload { path, hash: Hasher::default(), ended: false };
        table.insert(name.clone(), Arc::new(Mutex::new(upload)));
        Ok(name)
    }

    /// Deletes expired uploads.
    pub fn expire(&self, layout: &Layout) -> Result<()> {
        let mut table = lock(&self.0);
        let dir = layout.dir.join("uploads");
        for entry in fs::read_dir(&dir).map_err(io_error("list", &dir))? {
            let entry = entry.map_err(io_error("list", &dir))?;
            let name = entry.file_name().to_string_lossy().into_owned();
            let busy = table.get(&name).is_some_and(|upload| Arc::strong_count(upload) > 1);
            if !busy && prune::age(&entry.path()).is_some_and(|idle| is_expired(idle, age(&entry.path()))) {
                table.remove(&name);
                fs::remove_file(entry.path()).map_err(io_error("remove", &entry.path()))?;
            }
        }
        Ok(())
    }

    /// Returns the upload with this name. One that an earlier process started is loaded from disk.
    fn find(&self, layout: &Layout, name: &str) -> Result<Arc<Mutex<Upload>>, OciError> {
        if name.len() != 2 * NAME_BYTES || !name.bytes().all(|b| b.is_ascii_digit() || (b'a'..=b'f').contains(&b)) {
            return Err(unknown());
        }
        let mut table = lock(&self.0);
        if let Some(upload) = table.get(name) {
            return Ok(Arc::clone(upload));
        }
        let upload = Arc::new(Mutex::new(Upload::resume(layout.upload(name))?.ok_or_else(unknown)?));
        table.insert(name.to_owned(), Arc::clone(&upload));
        Ok(upload)
    }

    /// Locks the upload with this name and calls `work` on it.
    pub fn with<T>(
        &self,
        layout: &Layout,
        name: &str,
        work: impl FnOnce(&mut Upload) -> Result<T, OciError>,
    ) -> Result<T, OciError> {
        let upload = self.find(layout, name)?;
        let mut upload = lock(&upload);
        let done = if upload.ended { Err(unknown()) } else { work(&mut upload) };
        if upload.ended {
            lock(&self.0).remove(name);
        }
        done
    }
}

impl Upload {
    /// Resumes an upload that an earlier process started, by rehashing its file. `None` if the file does not exist.
    fn resume(path: PathBuf) -> Result<Option<Self>> {
        let mut file = match File::open(&path) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
            other => other.map_err(io_error("open", &path))?,
        };
        let (mut hash, mut piece) = (Hasher::default(), vec![0; BUFFER_BYTES]);
        loop {
            match read_full(&mut file, &mut piece).map_err(io_error("read", &path))? {
                0 => break,
                n => hash.update(piece.get(..n).unwrap_or_default()),
            }
        }
        Ok(Some(Self { path, hash, ended: false }))
    }

    pub const fn received(&self) -> u64 {
        self.hash.bytes()
    }

    /// Appends a chunk and returns the total size. `offset`, if given, must equal the current size. `quota_check` is called
    /// periodically and can reject the rest.
    pub fn append(
        &mut self,
        offset: Option<u64>,
        bytes: &mut dyn Read,
        quota_check: impl Fn(&Path) -> Result<(), OciError>,
    ) -> Result<u64, OciError> {
        let here = self.received();
        if let Some(at) = offset.filter(|at| *at != here) {
            let message = format!("the chunk begins at byte {at}, but the upload continues at byte {here}");
            return Err(OciError::new(Code::BlobUploadInvalid, message));
        }
        let mut file = self.open()?;
        let mut piece = vec![0; BUFFER_BYTES];
        let mut next = here;
        loop {
            if self.received() >= next {
                next = self.received() + QUOTA_CHECK_BYTES;
                quota_check(&self.path)?;
            }
            let n = match bytes.read(&mut piece) {
                Ok(0) => return Ok(self.received()),
                Ok(n) => n,
                Err(e) if e.kind() == io::ErrorKind::Interrupted => continue,
                Err(e) => {
                    let here = self.received();
                    return Err(OciError::new(Code::BlobUploadInvalid, format!("the chunk was interrupted at byte {here}: {e}")));
                }
            };
            if self.received() + n as u64 > BLOB_MAX {
                self.cancel()?;
                return Err(OciError::new(Code::SizeInvalid, format!("a blob has at most {} GiB", BLOB_MAX >> 30)));
            }
            self.write(&mut file, piece.get(..n).unwrap_or_default())?;
        }
    }

    fn open(&self) -> Result<File, OciError> {
        Ok(OpenOptions::new().append(true).open(&self.path).map_err(io_error("open", &self.path))?)
    }

    fn write(&mut self, file: &mut File, piece: &[u8]) -> Result<()> {
        if let Err(error) = file.write_all(piece) {
            // Discard the partial write, so that the file matches the hashed bytes.
            file.set_len(self.received()).map_err(io_error("write to", &self.path))?;
            return Err(io_error("write to", &self.path)(error));
        }
        self.hash.update(piece);
        Ok(())
    }

    /// Verifies the digest, flushes the file to disk, and calls `place` to move it into the store. An upload with the wrong
    /// digest is deleted.
    pub fn finish(&mut self, expected: &Digest, place: impl FnOnce(&PathBuf) -> Result<()>) -> Result<(), OciError> {
        let actual = self.hash.peek();
        if actual != *expected {
            let bytes = self.received();
            self.cancel()?;
            let message = format!("the {bytes} bytes that were uploaded have another digest than {expected}: {actual}");
            return Err(OciError::new(Code::DigestInvalid, message));
        }
        self.open()?.sync_all().map_err(io_error("write out", &self.path))?;
        place(&self.path)?;
        self.ended = true;
        Ok(())
    }

    /// Cancels the upload and deletes its file.
    pub fn cancel(&mut self) -> Result<(), OciError> {
        self.ended = true;
        Ok(fs::remove_file(&self.path).map_err(io_error("remove", &self.path))?)
    }
}

/// Parses a digest from a client. An invalid one becomes the registry error `DIGEST_INVALID`.
pub fn parse_digest(text: &str) -> Result<Digest, OciError> {
    text.parse().map_err(|error: Error| OciError::new(Code::DigestInvalid, error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_upload_expires_when_idle_or_too_old() {
        let minutes = |n: u64| Duration::from_secs(n * 60);
        for (idle, age, over) in [(59, 59, false), (61, 61, true), (1, 23 * 60, false), (0, 24 * 60 + 1, true)] {
            assert_eq!(is_expired(minutes(idle), minutes(age)), over, "{idle} {age}");
        }
    }

    #[test]
    fn an_upload_over_quota_keeps_its_received_bytes() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let mut upload = Upload { path: file.path().to_owned(), hash: Hasher::default(), ended: false };
        let full = |_: &Path| Err(OciError::new(Code::Toomanyrequests, "full"));
        upload.append(None, &mut &b"first"[..], |_| Ok(())).unwrap();
        assert_eq!(upload.append(None, &mut &b"second"[..], full).unwrap_err().code, Code::Toomanyrequests);
        assert_eq!((upload.received(), fs::read(file.path()).unwrap()), (5, b"first".to_vec()));
        assert_eq!(upload.append(Some(5), &mut &b"second"[..], |_| Ok(())).unwrap(), 11);
    }
}
