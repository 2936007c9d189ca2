//! Detects the compression of a stream from its magic bytes, decompresses it, and guards against decompression bombs.

use crate::error::{Error, Result};
use std::io::{self, BufRead, Read};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compression {
    /// No compression.
    Plain,
    /// gzip (RFC 1952).
    Gzip,
    /// Zstandard (RFC 8878).
    Zstd,
}

/// The magic bytes and names of formats that are recognised but not supported.
const UNSUPPORTED_FORMATS: [(&[u8], &str); 4] =
    [(b"\xfd7zXZ\0", "xz"), (b"BZh", "bzip2"), (b"PK\x03\x04", "zip"), (b"hsqs", "squashfs")];

impl Compression {
    /// Detects the compression from the first bytes of a stream. `head` needs at least six bytes, unless the stream is shorter.
    pub fn sniff(head: &[u8]) -> Result<Self> {
        if head.starts_with(&[0x1f, 0x8b]) {
            return Ok(Self::Gzip);
        }
        // Accept a normal frame or a skippable frame (RFC 8878, section 3.1). Some tools store a table of contents in skippable
        // frames.
        if head.starts_with(&[0x28, 0xb5, 0x2f, 0xfd]) || matches!(head, [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..]) {
            return Ok(Self::Zstd);
        }
        match UNSUPPORTED_FORMATS.iter().find(|(magic, _)| head.starts_with(magic)) {
            Some((_, name)) => {
                Err(Error::content(format!("the archive is in {name} form: give it as tar, plain or compressed by gzip or zstd")))
            }
            None => Ok(Self::Plain),
        }
    }

    /// Returns the OCI media type of a layer with this compression.
    pub const fn layer_type(self) -> &'static str {
        match self {
            Self::Plain => "application/vnd.oci.image.layer.v1.tar",
            Self::Gzip => "application/vnd.oci.image.layer.v1.tar+gzip",
            Self::Zstd => "application/vnd.oci.image.layer.v1.tar+zstd",
        }
    }
}

/// A reader that decompresses a stream.
pub enum Decoder<R: BufRead> {
    /// Passes an uncompressed stream through.
    Plain(R),
    /// Decodes gzip, including streams with several members.
    Gzip(Box<flate2::bufread::MultiGzDecoder<R>>),
    /// Decodes any number of zstd frames with windows of up to 128 MiB. The format recommends at most 8 MiB, but `zstd --ultra`
    /// uses more.
    Zstd(zstd::stream::read::Decoder<'static, R>),
}

impl<R: BufRead> Decoder<R> {
    /// Creates a decoder for the format that [`Compression::sniff`] detected.
    pub fn new(reader: R, compression: Compression) -> io::Result<Self> {
        Ok(match compression {
            Compression::Plain => Self::Plain(reader),
            Compression::Gzip => Self::Gzip(Box::new(flate2::bufread::MultiGzDecoder::new(reader))),
            Compression::Zstd => Self::Zstd(zstd::stream::read::Decoder::with_buffer(reader)?),
        })
    }

    pub fn get_ref(&self) -> &R {
        match self {
            Self::Plain(reader) => reader,
            Self::Gzip(decoder) => decoder.get_ref(),
            Self::Zstd(decoder) => decoder.get_ref(),
        }
    }

    /// Returns the underlying compressed reader at its current position.
    pub fn into_inner(self) -> R {
        match self {
            Self::Plain(reader) => reader,
            Self::Gzip(decoder) => decoder.into_inner(),
            Self::Zstd(decoder) => decoder.finish(),
        }
    }
}

impl<R: BufRead> Read for Decoder<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Plain(reader) => reader.read(into),
            Self::Gzip(decoder) => decoder.read(into),
            Self::Zstd(decoder) => decoder.read(into),
        }
    }
}

/// Reads until the buffer is full or the stream ends. A single `read` of a decoder often returns only a few bytes.
pub(crate) fn read_full(from: &mut (impl Read + ?Sized), into: &mut [u8]) -> io::Result<usize> {
    let mut filled = 0;
    while let Some(rest) = into.get_mut(filled..).filter(|rest| !rest.is_empty()) {
        match from.read(rest) {
            Ok(0) => break,
            Ok(n) => filled += n,
            Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
            Err(e) => return Err(e),
        }
    }
    Ok(filled)
}

/// The compression ratio is checked only above this many unpacked bytes.
const RATIO_CHECK_THRESHOLD: u64 = 1 << 30;
/// The maximum ratio of unpacked to compressed bytes. Real file systems compress by a factor of 2 to 10, and gzip cannot exceed
/// 1,032.
const MAX_RATIO: u64 = 200;

/// Rejects an archive that unpacks to more than `limit` bytes, or whose compression ratio suggests a decompression bomb.
pub fn check_unpacked_size(unpacked: u64, compressed: u64, limit: u64) -> Result<()> {
    if unpacked > limit {
        let limit = model::Bytes(limit);
        return Err(Error::content(format!(
            "the archive unpacks to more than {limit}, the most that is allowed or fits on the disk"
        )));
    }
    if unpacked > RATIO_CHECK_THRESHOLD && unpacked / MAX_RATIO > compressed {
        let (from, to) = (model::Bytes(compressed), model::Bytes(unpacked));
        return Err(Error::content(format!("the archive is a decompression bomb: {from} expanded to more than {to}")));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_are_detected_by_magic_bytes() {
        assert_eq!(Compression::sniff(&[0x1f, 0x8b, 8]).unwrap(), Compression::Gzip);
        assert_eq!(Compression::sniff(&[0x28, 0xb5, 0x2f, 0xfd, 0]).unwrap(), Compression::Zstd);
        for skipped in [0x50, 0x5a, 0x5f] {
            assert_eq!(Compression::sniff(&[skipped, 0x2a, 0x4d, 0x18, 4, 0]).unwrap(), Compression::Zstd);
        }
        assert_eq!(Compression::sniff(b"bin/").unwrap(), Compression::Plain);
        assert!(Compression::sniff(b"\xfd7zXZ\0\0").unwrap_err().to_string().contains("xz"));
    }

    #[test]
    fn skippable_frames_are_ignored_at_any_position() {
        let skipped = |size: u8| [&[0x51, 0x2a, 0x4d, 0x18, size, 0, 0, 0][..], &vec![7; size.into()]].concat();
        let frame = |text: &[u8]| zstd::encode_all(text, 1).unwrap();
        let whole = [skipped(9), skipped(0), frame(b"one "), skipped(200), frame(b"two"), skipped(1)].concat();
        let mut text = String::new();
        Decoder::new(&whole[..], Compression::sniff(&whole).unwrap()).unwrap().read_to_string(&mut text).unwrap();
        assert_eq!(text, "one two");
    }

    #[test]
    fn bombs_are_refused_and_base_systems_are_not() {
        assert!(check_unpacked_size(500 << 20, 1000, 64 << 30).is_ok(), "a small file of zeros");
        assert!(check_unpacked_size(2 << 30, 200 << 20, 64 << 30).is_ok(), "a big base system");
        assert!(check_unpacked_size(2 << 30, 2 << 20, 64 << 30).unwrap_err().to_string().contains("bomb"));
        assert!(check_unpacked_size(2 << 30, 1 << 30, 1 << 30).unwrap_err().to_string().contains("more than 1G"));
    }
}
