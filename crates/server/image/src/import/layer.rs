//! Imports one layer in a single pass. The raw bytes are hashed and stored as a blob, while the decompressed bytes are hashed and
//! streamed to the confined unpack process.

use crate::{
    error::{Error, Result, io_error},
    format::{
        compression::{Compression, Decoder, check_unpacked_size, read_full},
        digest::{Digest, HashWriter, Hasher},
    },
    store::{Layer, Work},
    unpack::{
        Outcome, Reason, Summary,
        spawn::{Helper, mark_opaque},
    },
};
use driver::image::Progress;
use model::image::ImageProgress;
use std::{
    fs::File,
    io::{self, BufRead as _, BufReader, Read, Write as _},
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
};

/// The size of the read buffers, in bytes.
const BUFFER_BYTES: usize = 256 << 10;
/// The number of bytes between two progress reports.
const PROGRESS_STEP: u64 = 4 << 20;
/// The zstd level for archives that arrive uncompressed. It is the fastest level that still halves the size of a base system.
const ZSTD_LEVEL: i32 = 1;

/// The expected properties of a layer, against which the import verifies it.
#[derive(Clone, Copy, Default)]
pub struct Expected<'a> {
    /// The layer's name in errors and progress messages.
    pub what: &'a str,
    /// The digest of the raw input bytes.
    pub digest: Option<&'a Digest>,
    /// The size of the raw input, in bytes.
    pub size: Option<u64>,
    /// The digest of the uncompressed archive.
    pub diff_id: Option<&'a Digest>,
}

/// How the layer's blob is produced from the input.
pub enum BlobMode {
    /// Store a copy of the input unchanged.
    Verbatim,
    /// Use this file, which already contains the input.
    InPlace(PathBuf),
    /// The input is uncompressed. Store it compressed with zstd.
    Compressed,
}

/// Verifies a layer and unpacks it in the staging directory.
pub fn import_layer(work: &Work<'_>, input: impl Read, expected: &Expected<'_>, mode: BlobMode) -> Result<Layer> {
    let (copy, blob) = match &mode {
        BlobMode::Verbatim => work.staging.create().map(|(path, file)| (Some(file), path))?,
        BlobMode::InPlace(path) => (None, path.clone()),
        BlobMode::Compressed => (None, work.staging.path()),
    };
    let most = expected.size.map_or(u64::MAX, |size| size.saturating_add(1));
    let needs_digest = expected.digest.is_some() || !matches!(mode, BlobMode::Compressed);
    let meter = Meter {
        inner: input.take(most),
        copy,
        hash: Hasher::default(),
        needs_digest,
        bytes: 0,
        failed: None,
        work,
        expected,
        reported: 0,
    };
    let mut raw = BufReader::with_capacity(BUFFER_BYTES, meter);
    let head = raw.fill_buf().map(<[u8]>::to_vec);
    let compression = match head {
        Ok(head) => Compression::sniff(&head)?,
        Err(e) => return Err(raw.into_inner().failure(e)),
    };
    let mut pass = UnpackPass::start(work, matches!(mode, BlobMode::Compressed).then_some(blob.as_path()))?;
    let mut decoder = Decoder::new(raw, compression).map_err(io_error("read", Path::new(expected.what)))?;
    let stop = pass.pump(&mut decoder);
    let mut meter = decoder.into_inner().into_inner();
    let judged = pass.finish(stop, &mut meter);
    let (diff_id, recompressed, summary, dir) = judged?;
    let (size, digest) = match recompressed {
        Some((size, digest)) => (size, digest),
        None => (meter.bytes, meter.hash.finish()),
    };
    let compression = if matches!(mode, BlobMode::Compressed) { Compression::Zstd } else { compression };
    mark_opaque(&dir.join("fs"), &summary)?;
    Ok(Layer { digest, size, diff_id, compression, blob, dir, summary })
}

/// Wraps the raw input to hash it, copy it to the blob and report progress. It also records the first error, which the decoder
/// would otherwise obscure.
struct Meter<'a, R> {
    inner: io::Take<R>,
    copy: Option<File>,
    hash: Hasher,
    /// Whether the input is hashed. Its digest is unused if it is neither verified nor stored as it is.
    needs_digest: bool,
    bytes: u64,
    failed: Option<Error>,
    work: &'a Work<'a>,
    expected: &'a Expected<'a>,
    reported: u64,
}

impl<R: Read> Meter<'_, R> {
    fn fill(&mut self, into: &mut [u8]) -> Result<usize> {
        let what = self.expected.what;
        let n = read_full(&mut self.inner, into).map_err(|e| Error::Remote(format!("reading {what}: {e}")))?;
        if self.work.cancelled() {
            return Err(Error::Remote(format!("reading {what} was given up because another layer failed")));
        }
        let piece = into.get(..n).unwrap_or_default();
        self.bytes += piece.len() as u64;
        if self.needs_digest {
            self.hash.update(piece);
        }
        if let Some(copy) = &mut self.copy {
            copy.write_all(piece).map_err(io_error("write to", &self.work.staging.dir))?;
        }
        if self.bytes >= self.reported + PROGRESS_STEP || n == 0 && self.bytes > self.reported {
            self.reported = self.bytes;
            report_progress(self.work.progress, self.expected, self.reported);
        }
        Ok(n)
    }

    /// Reads the rest of the input, so that the digest covers all of it.
    fn drain(&mut self) -> Result<()> {
        let mut piece = vec![0; BUFFER_BYTES];
        while self.fill(&mut piece)? > 0 {}
        Ok(())
    }

    fn failure(self, error: io::Error) -> Error {
        self.failed.unwrap_or_else(|| Error::Remote(error.to_string()))
    }

    /// Checks the input against the expected size and digest.
    fn verify(&self) -> Result<()> {
        let (what, came) = (self.expected.what, self.bytes);
        match self.expected.size {
            Some(size) if came < size => {
                return Err(Error::content(format!("{what} is truncated: only {came} of {size} bytes arrived")));
            }
            Some(size) if came > size => {
                return Err(Error::content(format!("{what} is damaged: it has more than its {size} bytes")));
            }
            _ => {}
        }
        match self.expected.digest {
            Some(wanted) if self.hash.peek() != *wanted => {
                Err(Error::content(format!("{what} is damaged: its content has another digest than {wanted}")))
            }
            _ => Ok(()),
        }
    }
}

impl<R: Read> Read for Meter<'_, R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.fill(into).map_err(|e| {
            let text = e.to_string();
            self.failed.get_or_insert(e);
            io::Error::other(text)
        })
    }
}

/// Reports the progress of a transfer. The total is 0 if no size is expected.
pub fn report_progress(progress: Progress<'_>, data: &Expected<'_>, done: u64) {
    let layer = data.digest.map(|digest| digest.as_str().to_owned());
    progress(ImageProgress::Fetching { what: data.what.to_owned(), layer, done, total: data.size.unwrap_or_default() });
}

type Encoder = zstd::stream::write::Encoder<'static, HashWriter<File>>;

/// The consumer of the decompressed bytes. It hashes them, feeds the unpack helper, and optionally recompresses them.
struct UnpackPass<'a> {
    work: &'a Work<'a>,
    helper: Helper,
    encoder: Option<Encoder>,
    hash: Hasher,
    dir: PathBuf,
    limit: u64,
    by_disk: bool,
}

/// The reason why `UnpackPass::pump` stopped.
enum Stop {
    /// The archive ended.
    End,
    /// The input cannot be decompressed.
    Undecodable(io::Error),
    /// The helper stopped reading.
    Helper,
    /// A size limit was exceeded, or the data could not be written.
    Refused(Error),
}

type PassOutput = (Digest, Option<(u64, Digest)>, Summary, PathBuf);

impl<'a> UnpackPass<'a> {
    fn start(work: &'a Work<'a>, compress_to: Option<&Path>) -> Result<Self> {
        let dir = work.staging.create_layer_dir()?;
        let encoder = compress_to.map(encoder).transpose()?;
        let (limit, by_disk) = work.unpack_limit()?;
        let helper = Helper::start(work.unpack_command(), &dir.join("fs"), limit)?;
        Ok(Self { work, helper, encoder, hash: Hasher::default(), dir, limit, by_disk })
    }

    fn pump<R: Read>(&mut self, decoder: &mut Decoder<BufReader<Meter<'_, R>>>) -> Stop {
        let mut piece = vec![0; BUFFER_BYTES];
        loop {
            let n = match read_full(decoder, &mut piece) {
                Ok(0) => return Stop::End,
                Ok(n) => n,
                Err(e) => return Stop::Undecodable(e),
            };
            match self.write_chunk(piece.get(..n).unwrap_or_default(), decoder.compressed()) {
                Ok(true) => {}
                Ok(false) => return Stop::Helper,
                Err(e) => return Stop::Refused(e),
            }
        }
    }

    fn write_chunk(&mut self, piece: &[u8], compressed: u64) -> Result<bool> {
        self.hash.update(piece);
        if let Err(error) = check_unpacked_size(self.hash.bytes(), compressed, self.limit.saturating_add(ARCHIVE_OVERHEAD)) {
            let full = self.by_disk && self.hash.bytes() > self.limit;
            return Err(if full { self.work.no_space() } else { error });
        }
        if let Some(encoder) = &mut self.encoder {
            encoder.write_all(piece).map_err(io_error("write to", &self.work.staging.dir))?;
        }
        (self.work.store.options().pace)();
        self.helper.feed(piece)
    }

    /// Completes the pass and verifies the digests. If there are several errors, the root cause is returned.
    fn finish<R: Read>(self, stop: Stop, meter: &mut Meter<'_, R>) -> Result<PassOutput> {
        if let Some(error) = meter.failed.take() {
            return Err(error);
        }
        let what = meter.expected.what;
        if let Stop::Refused(error) = stop {
            return Err(error);
        }
        let outcome = match &stop {
            Stop::Undecodable(e) if e.kind() == io::ErrorKind::UnexpectedEof => {
                Err(Error::content(format!("{what}: archive is truncated: its compressed data ends too soon")))
            }
            Stop::Undecodable(e) => Err(Error::content(format!("{what} is damaged: it cannot be decompressed: {e}"))),
            _ => self.helper.finish().and_then(|outcome| outcome_to_result(outcome, what, self.by_disk, self.work)),
        };
        // A wrong size or digest is the root cause of any other content error, so check the size and digest first.
        if outcome.is_ok() || matches!(&outcome, Err(Error::Content(_))) && meter.expected.digest.is_some() {
            meter.drain()?;
            meter.verify()?;
        }
        let summary = outcome?;
        let diff_id = self.hash.finish();
        if let Some(wanted) = meter.expected.diff_id.filter(|wanted| **wanted != diff_id) {
            return Err(Error::content(format!(
                "{what} does not match the image's configuration: it unpacks to {diff_id}, not to {wanted}"
            )));
        }
        let blob = self.encoder.map(|e| finish_encoder(e, self.work)).transpose()?;
        Ok((diff_id, blob, summary, self.dir))
    }
}

/// The allowance for tar headers and padding, in bytes, on top of the limit for file contents.
const ARCHIVE_OVERHEAD: u64 = 256 << 20;

fn encoder(path: &Path) -> Result<Encoder> {
    let file = File::options().write(true).create_new(true).mode(0o600).open(path).map_err(io_error("create", path))?;
    let mut encoder = Encoder::new(HashWriter::new(file), ZSTD_LEVEL).map_err(io_error("compress to", path))?;
    encoder.include_checksum(true).map_err(io_error("compress to", path))?;
    Ok(encoder)
}

fn finish_encoder(encoder: Encoder, work: &Work<'_>) -> Result<(u64, Digest)> {
    let writer = encoder.finish().map_err(io_error("write to", &work.staging.dir))?;
    Ok((writer.hash.bytes(), writer.hash.finish()))
}

fn outcome_to_result(outcome: Outcome, what: &str, by_disk: bool, work: &Work<'_>) -> Result<Summary> {
    match outcome {
        Outcome::Done(summary) => Ok(summary),
        Outcome::Failed { reason: Reason::Full, .. } => Err(work.no_space()),
        Outcome::Failed { reason: Reason::Limit, .. } if by_disk => Err(work.no_space()),
        Outcome::Failed { message, reason: Reason::Call } => {
            Err(Error::Io { what: format!("unpacking {what}"), source: io::Error::other(message) })
        }
        Outcome::Failed { message, .. } => Err(Error::content(format!("{what}: {message}"))),
    }
}

impl<R: Read> Decoder<BufReader<Meter<'_, R>>> {
    /// Compressed bytes read so far.
    fn compressed(&self) -> u64 {
        self.get_ref().get_ref().bytes
    }
}
