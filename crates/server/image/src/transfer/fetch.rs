//! Fetches an image into the store from a source of blobs: another server, a registry or an unpacked OCI layout.

use crate::{
    error::{Error, Result, io_error},
    format::{
        digest::{Digest, HashWriter},
        manifest::{self, Configuration, Descriptor, Document, MAX_CONFIG, MAX_MANIFEST},
    },
    import::layer::{self, BlobMode, Expected},
    store::{ContentStore, ImageClaim, Part, Work},
};
use base::{backoff::Backoff, sync::IgnorePoison as _};
use driver::image::{BlobSource, Progress};
use model::{collections::Order as _, image::LocalImage};
use std::{
    collections::BTreeSet,
    fs::File,
    io::{self, Read, Seek as _, SeekFrom},
    path::PathBuf,
    sync::{
        Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

/// The number of layers that are transferred concurrently.
const MAX_PARALLEL_TRANSFERS: usize = 4;
/// The maximum number of retries for an interrupted transfer that makes no progress.
const MAX_TRIES: u32 = 6;
/// The number of bytes by which a transfer must advance to reset its retry count.
const MIN_PROGRESS_BYTES: u64 = 1 << 20;

/// A source from which blobs can be read by digest.
pub trait Source: Sync {
    /// Opens a blob for reading, starting at byte `offset`.
    fn open(&self, digest: &Digest, offset: u64) -> Result<Box<dyn Read + Send>>;

    /// Returns the blob's path if it is already a file on this server.
    fn file(&self, _digest: &Digest) -> Option<PathBuf> {
        None
    }

    /// Whether [`Source::open`] has its own retries, so that its errors are final.
    fn retries(&self) -> bool {
        false
    }
}

/// A blob source backed by another server of the cluster.
struct PeerSource<'a> {
    source: &'a dyn BlobSource,
    image: &'a Digest,
}

impl Source for PeerSource<'_> {
    fn open(&self, digest: &Digest, offset: u64) -> Result<Box<dyn Read + Send>> {
        let mut reader = self.source.open(self.image.as_str(), digest.as_str()).map_err(|e| match e.retryable {
            true => Error::Remote(e.message),
            false => Error::Request(e.message),
        })?;
        let skipped = io::copy(&mut (&mut reader).take(offset), &mut io::sink());
        match skipped.map_err(|e| Error::Remote(format!("reading {digest} again: {e}")))? {
            n if n == offset => Ok(reader),
            _ => Err(Error::Remote(format!("reading {digest} again: it ended sooner than before"))),
        }
    }
}

/// Ensures that the image with this manifest digest is in the store, fetching it from `source` if necessary.
pub fn ensure(store: &ContentStore, digest: &Digest, source: &dyn BlobSource, progress: Progress<'_>) -> Result<LocalImage> {
    let _busy = match store.claim_image(digest) {
        ImageClaim::Stored(image) => return Ok(*image),
        ImageClaim::Acquired(busy) => busy,
    };
    let work = store.start_work(progress)?;
    let source = LocalFirst { work: &work, fallback: &PeerSource { source, image: digest } };
    let manifest = read_verified(&source, digest, MAX_MANIFEST, "the manifest")?;
    fetch_image(&work, &manifest, &source)
}

/// A blob source that tries the local store first. Blobs may already be there from a push or from another image.
pub struct LocalFirst<'a> {
    /// The current store operation. It pins the blobs that are found locally, so that they are not pruned.
    pub work: &'a Work<'a>,
    /// The source for blobs that the store lacks.
    pub fallback: &'a dyn Source,
}

impl Source for LocalFirst<'_> {
    fn open(&self, digest: &Digest, offset: u64) -> Result<Box<dyn Read + Send>> {
        let Some(path) = self.work.pin_blob(digest) else { return self.fallback.open(digest, offset) };
        let mut file = File::open(&path).map_err(io_error("open", &path))?;
        file.seek(SeekFrom::Start(offset)).map_err(io_error("read", &path))?;
        Ok(Box::new(file))
    }

    fn file(&self, digest: &Digest) -> Option<PathBuf> {
        self.work.pin_blob(digest).or_else(|| self.fallback.file(digest))
    }

    fn retries(&self) -> bool {
        self.fallback.retries()
    }
}

/// Fetches the configuration and layers of a verified manifest, and adds the image to the store. The caller must hold the
/// exclusive claim from `ContentStore::claim_image`.
pub fn fetch_image(work: &Work<'_>, bytes: &[u8], source: &dyn Source) -> Result<LocalImage> {
    let manifest = Document::parse(bytes, "the manifest")?.manifest("the manifest")?;
    let config = read_verified(source, &manifest.config.digest, MAX_CONFIG, "the configuration")?;
    let configuration = Configuration::parse(&config, manifest.layers.len())?;
    configuration.check_platform("the image")?;
    let diff_ids = configuration.rootfs.diff_ids;
    let _turns = work.store.claim_layers(&diff_ids);
    let jobs: Vec<(&Descriptor, &Digest)> = manifest.layers.iter().zip(&diff_ids).collect();
    let parts = run_parallel(&jobs, work, |(descriptor, diff_id)| fetch_layer(work, descriptor, diff_id, source))?;
    work.commit(bytes, &config, parts)
}

/// Checks that `source` really has those blobs of a manifest that would be taken from the store, except the blobs of the images
/// in `reusable`. Otherwise a manifest that only lists their digests would obtain the layers of another project.
pub fn verify_source(store: &ContentStore, manifest: &[u8], source: &dyn Source, reusable: &[String]) -> Result<()> {
    let blobs = |bytes: &[u8]| -> Result<BTreeSet<Digest>> {
        Ok(Document::parse(bytes, "the manifest")?.descriptors().map(|blob| blob.digest.clone()).collect())
    };
    let known = reusable.iter().filter_map(|image| blobs(&store.read(&image.parse::<Digest>().ok()?, MAX_MANIFEST).ok()?).ok());
    let known: BTreeSet<Digest> = known.flatten().collect();
    for digest in blobs(manifest)?.difference(&known) {
        let Some(size) = store.blob_size(digest) else { continue };
        let (mut reader, mut hashed) = (ResumingReader::open(source, digest, size)?.take(size), HashWriter::new(io::sink()));
        io::copy(&mut reader, &mut hashed).map_err(|e| Error::Remote(format!("reading {digest}: {e}")))?;
        if hashed.hash.finish() != *digest {
            return Err(Error::content(format!("a blob is damaged: its content has another digest than {digest}")));
        }
    }
    Ok(())
}

fn fetch_layer(work: &Work<'_>, descriptor: &Descriptor, diff_id: &Digest, source: &dyn Source) -> Result<Part> {
    let digest = &descriptor.digest;
    if let Some(present) = work.pin_layer(digest, diff_id) {
        return Ok(Part::Present(present));
    }
    let what = format!("layer {digest}");
    let wanted = Expected { what: &what, digest: Some(digest), size: Some(descriptor.size), diff_id: Some(diff_id) };
    let layer = match source.file(digest) {
        Some(path) => {
            let file = File::open(&path).map_err(io_error("open", &path))?;
            layer::import_layer(work, file, &wanted, BlobMode::InPlace(path))
        }
        None => layer::import_layer(work, ResumingReader::open(source, digest, descriptor.size)?, &wanted, BlobMode::Verbatim),
    };
    layer.map(|layer| Part::New(Box::new(layer)))
}

/// Reads a blob of at most `limit` bytes into memory and verifies its digest.
pub fn read_verified(source: &dyn Source, digest: &Digest, limit: u64, what: &str) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let reader = ResumingReader::open(source, digest, 0)?;
    reader.take(limit + 1).read_to_end(&mut bytes).map_err(|e| Error::Remote(format!("reading {what} {digest}: {e}")))?;
    if bytes.len() as u64 > limit {
        return Err(Error::content(format!("{what} {digest} has more than {limit} bytes, which is the limit")));
    }
    if Digest::compute(&bytes) != *digest {
        return Err(Error::content(format!("{what} is damaged: its content has another digest than {digest}")));
    }
    Ok(bytes)
}

/// Runs the jobs, [`MAX_PARALLEL_TRANSFERS`] at a time, and returns their results in order. The first error cancels the other
/// jobs and is returned.
pub fn run_parallel<J: Sync, T: Send>(jobs: &[J], work: &Work<'_>, run: impl Fn(&J) -> Result<T> + Sync) -> Result<Vec<T>> {
    let next = AtomicUsize::new(0);
    let done = Mutex::new(Vec::with_capacity(jobs.len()));
    let failed = Mutex::new(None);
    let worker = || {
        while let Some((index, job)) = {
            let i = next.fetch_add(1, Ordering::Relaxed);
            jobs.get(i).map(|j| (i, j))
        } {
            if work.cancelled() {
                return;
            }
            match run(job) {
                Ok(value) => done.lock().ignore_poison().push((index, value)),
                Err(error) => {
                    failed.lock().ignore_poison().get_or_insert(error);
                    work.cancel();
                }
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 1..MAX_PARALLEL_TRANSFERS.min(jobs.len()) {
            scope.spawn(worker);
        }
        worker();
    });
    if let Some(error) = failed.into_inner().ignore_poison() {
        return Err(error);
    }
    let mut done = done.into_inner().ignore_poison();
    done.order_by_key(|(index, _)| *index);
    Ok(done.into_iter().map(|(_, value)| value).collect())
}

/// A blob reader that resumes an interrupted transfer at the same offset, with a limited number of retries.
struct ResumingReader<'a> {
    source: &'a dyn Source,
    digest: &'a Digest,
    /// The blob's size in bytes, or 0 if unknown.
    size: u64,
    done: u64,
    /// The offset at which the retry count was last reset.
    last_reset_offset: u64,
    reader: Box<dyn Read + Send>,
    backoff: Backoff,
}

impl<'a> ResumingReader<'a> {
    fn open(source: &'a dyn Source, digest: &'a Digest, size: u64) -> Result<Self> {
        let mut backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(2));
        loop {
            match source.open(digest, 0) {
                Ok(reader) => return Ok(Self { source, digest, size, done: 0, last_reset_offset: 0, reader, backoff }),
                Err(Error::Remote(_)) if !source.retries() && backoff.tries() < MAX_TRIES => {
                    std::thread::sleep(backoff.next_delay())
                }
                Err(error) => return Err(error),
            }
        }
    }

    fn resume(&mut self, why: &io::Error) -> io::Result<()> {
        if self.done >= self.last_reset_offset + MIN_PROGRESS_BYTES {
            self.backoff.reset();
            self.last_reset_offset = self.done;
        }
        loop {
            if self.backoff.tries() >= MAX_TRIES {
                return Err(io::Error::new(why.kind(), why.to_string()));
            }
            tracing::debug!(digest = %self.digest, done = self.done, %why, "transfer was interrupted, resuming");
            std::thread::sleep(self.backoff.next_delay());
            match self.source.open(self.digest, self.done) {
                Ok(reader) => {
                    self.reader = reader;
                    return Ok(());
                }
                Err(Error::Remote(_)) if !self.source.retries() => {}
                Err(error) => return Err(io::Error::other(error.to_string())),
            }
        }
    }
}

impl Read for ResumingReader<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        loop {
            let error = match self.reader.read(into) {
                Ok(0) if self.done < self.size && !into.is_empty() => io::Error::from(io::ErrorKind::UnexpectedEof),
                Ok(n) => {
                    self.done += n as u64;
                    return Ok(n);
                }
                Err(e) if e.kind() == io::ErrorKind::Interrupted => continue,
                Err(e) => e,
            };
            match self.resume(&error) {
                Ok(()) => {}
                // The stream repeatedly ended early. Report end of file: the caller knows the expected size and reports the
                // truncation.
                Err(e) if e.kind() == io::ErrorKind::UnexpectedEof => return Ok(0),
                Err(e) => return Err(e),
            }
        }
    }
}

/// Follows indexes from `start` to the manifest for this server's platform. Returns its digest and bytes.
pub fn resolve(start: Descriptor, open: &dyn Fn(&Digest) -> Result<Vec<u8>>, what: &str) -> Result<(Digest, Vec<u8>)> {
    /// The maximum nesting depth of indexes that is followed.
    const MAX_NESTING: usize = 4;
    let mut digest = start.digest;
    for _ in 0..MAX_NESTING {
        let bytes = open(&digest)?;
        let document = Document::parse(&bytes, what)?;
        if document.manifests.is_empty() {
            return Ok((digest, bytes));
        }
        digest = manifest::choose(&document.manifests, what)?.digest.clone();
    }
    Err(Error::content(format!("{what} has indexes within indexes more than {MAX_NESTING} deep")))
}
