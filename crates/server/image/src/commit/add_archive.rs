//! Unpacks the archives of a Dockerfile's `ADD`. They are decompressed here (gzip, zstd, bzip2, xz), and the confined process
//! receives plain tar.

use crate::{
    error::{Error, Result, io_error},
    format::compression::{Compression, Decoder, check_unpacked_size, read_full},
    store::ContentStore,
    tarball::Walker,
    unpack::{Outcome, Reason, spawn::Helper},
};
use std::{
    cell::Cell,
    io::{self, BufRead as _, BufReader, Read},
    path::Path,
};

/// The size of the read buffer, in bytes.
const BUFFER_BYTES: usize = 256 << 10;
/// The memory limit of the xz decoder, in KiB. Output of `xz -9` needs 65 MiB.
const MAX_XZ_MEMORY_KIB: u32 = 128 << 10;

/// Whether the file, after decompression, starts with a valid tar header.
pub fn is_archive(file: &mut dyn Read) -> bool {
    let read = Cell::new(0);
    let Ok(plain) = decompress(file, &read, "the file") else { return false };
    matches!(Walker::new(plain).advance(), Ok(Some(_)))
}

/// Returns a reader that decompresses the archive. `count` is updated with the number of compressed bytes read so far.
fn decompress<'a>(archive: &'a mut dyn Read, count: &'a Cell<u64>, what: &str) -> Result<Box<dyn Read + 'a>> {
    let mut raw = BufReader::with_capacity(BUFFER_BYTES, CountingReader { inner: archive, count });
    let head = raw.fill_buf().map_err(|error| Error::Remote(format!("reading {what}: {error}")))?;
    if head.starts_with(b"\xfd7zXZ\0") {
        return Ok(Box::new(lzma_rust2::XzReader::new_mem_limit(raw, true, MAX_XZ_MEMORY_KIB)));
    }
    if head.starts_with(b"BZh") {
        return Ok(Box::new(bzip2::bufread::MultiBzDecoder::new(raw)));
    }
    let compression = Compression::sniff(head)?;
    Ok(Box::new(Decoder::new(raw, compression).map_err(io_error("read", Path::new(what)))?))
}

/// Unpacks an archive into a directory.
pub fn unpack(store: &ContentStore, archive: &mut dyn Read, into: &Path, what: &str) -> Result<()> {
    let silent = |_| {};
    let work = store.start_work(&silent)?;
    let (limit, by_disk) = work.unpack_limit()?;
    let count = Cell::new(0);
    let mut plain = decompress(archive, &count, what)?;
    let mut helper = Helper::start(work.unpack_command(), into, limit)?;
    let (mut piece, mut unpacked) = (vec![0; BUFFER_BYTES], 0u64);
    loop {
        let n = match read_full(&mut plain, &mut piece) {
            Ok(0) => break,
            Ok(n) => n,
            Err(error) => return Err(Error::content(format!("{what} cannot be read to its end: {error}"))),
        };
        unpacked += n as u64;
        check_unpacked_size(unpacked, count.get(), u64::MAX)?;
        if !helper.feed(piece.get(..n).unwrap_or_default())? {
            break;
        }
    }
    match helper.finish()? {
        Outcome::Done(_) => Ok(()),
        Outcome::Failed { reason: Reason::Full, .. } => Err(work.no_space()),
        Outcome::Failed { reason: Reason::Limit, .. } if by_disk => Err(work.no_space()),
        Outcome::Failed { message, reason: Reason::Call } => {
            Err(Error::Io { what: format!("unpacking {what}"), source: io::Error::other(message) })
        }
        Outcome::Failed { message, .. } => Err(Error::content(format!("{what}: {message}"))),
    }
}

struct CountingReader<'a> {
    inner: &'a mut dyn Read,
    count: &'a Cell<u64>,
}

impl Read for CountingReader<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let n = self.inner.read(into)?;
        self.count.set(self.count.get() + n as u64);
        Ok(n)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write as _;

    fn archive() -> Vec<u8> {
        let mut tar = tar::Builder::new(Vec::new());
        let mut header = tar::Header::new_gnu();
        header.set_size(5);
        tar.append_data(&mut header, "file", &b"bytes"[..]).unwrap();
        tar.into_inner().unwrap()
    }

    fn is_tar(mut bytes: &[u8]) -> bool {
        is_archive(&mut bytes)
    }

    #[test]
    fn archives_are_detected_in_every_compression_format() {
        let plain = archive();
        let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        gzip.write_all(&plain).unwrap();
        let mut bzip2 = bzip2::write::BzEncoder::new(Vec::new(), bzip2::Compression::fast());
        bzip2.write_all(&plain).unwrap();
        let forms = [plain.clone(), gzip.finish().unwrap(), bzip2.finish().unwrap(), zstd::encode_all(&plain[..], 1).unwrap()];
        for (index, form) in forms.iter().enumerate() {
            assert!(is_tar(form), "form {index}");
        }
        let mut text = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        text.write_all(b"no archive").unwrap();
        for other in [&b""[..], b"text", b"BZh9 and more", b"\xfd7zXZ\0", b"PK\x03\x04", &text.finish().unwrap(), &[0; 2048]] {
            assert!(!is_tar(other), "{}", other.escape_ascii());
        }
    }
}
