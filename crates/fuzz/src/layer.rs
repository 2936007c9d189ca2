//! Layers as they come over the network: whatever the compression, what is handed on stays within the limit.

use image::{
    format::compression::{Compression, Decoder, check_unpacked_size},
    tarball::Walker,
};
use std::io::{self, Read};

/// Most bytes that may come out; small, so that it is reached.
const MAX_OUTPUT_BYTES: u64 = 4 << 20;
/// Bytes that are handed on at once.
const BUFFER_BYTES: usize = 64 << 10;
/// Most that zstd may need beside the pieces: its longest window, which libFuzzer's limit of memory watches.
const MAX_ENTRIES: usize = MAX_OUTPUT_BYTES as usize / 512 + 1;

/// Unpacks as far as is allowed, and walks through what came out.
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

/// What follows the end marker counts too: it is part of the digest.
fn drain(stream: &mut impl Read) {
    let mut piece = vec![0; BUFFER_BYTES];
    while matches!(stream.read(&mut piece), Ok(1..)) {}
}

/// The stream, checked as layers are on their way to the confined process.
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
