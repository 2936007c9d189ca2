//! Properties of compressed layers: with any compression, the decompressed output stays within the size limit.

use image::{
    format::compression::{Compression, Decoder, check_unpacked_size},
    tarball::Walker,
};
use std::io::{self, Read};

/// The limit on decompressed bytes. It is small, so that fuzzed inputs can reach it.
const MAX_OUTPUT_BYTES: u64 = 4 << 20;
/// The maximum number of bytes that one read returns.
const BUFFER_BYTES: usize = 64 << 10;
/// The maximum number of tar entries that fit in the decompressed output, at one 512-byte block each.
const MAX_ENTRIES: usize = MAX_OUTPUT_BYTES as usize / 512 + 1;

/// Decompresses the input up to the size limit, and reads the result as a tar archive.
pub fn check(bytes: &[u8]) {
    let compression = match Compression::sniff(bytes) {
        Ok(compression) => compression,
        Err(error) => return crate::check_message(&error),
    };
    let Ok(decoder) = Decoder::new(bytes, compression) else { return };
    let mut stream = BoundedReader { decoder, compressed: bytes.len() as u64, output_bytes: 0 };
    let mut walker = Walker::new(&mut stream);
    let mut entries = 0;
    while let Ok(Some(_)) = walker.advance() {
        entries += 1;
        assert!(entries <= MAX_ENTRIES, "more entries than blocks");
    }
    drain(&mut stream);
    assert!(stream.output_bytes <= MAX_OUTPUT_BYTES + BUFFER_BYTES as u64, "{} bytes came out", stream.output_bytes);
}

/// Reads the rest of the stream. Bytes after the archive's end marker count against the limit too, because they are part of the
/// digest.
fn drain(stream: &mut impl Read) {
    let mut piece = vec![0; BUFFER_BYTES];
    while matches!(stream.read(&mut piece), Ok(1..)) {}
}

/// A decompressing reader that applies the same size check as the image store does when it unpacks a layer.
struct BoundedReader<R: io::BufRead> {
    decoder: Decoder<R>,
    compressed: u64,
    output_bytes: u64,
}

impl<R: io::BufRead> Read for BoundedReader<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        check_unpacked_size(self.output_bytes, self.compressed, MAX_OUTPUT_BYTES).map_err(io::Error::other)?;
        let most = into.len().min(BUFFER_BYTES);
        let n = self.decoder.read(&mut into[..most])?;
        self.output_bytes += n as u64;
        Ok(n)
    }
}
