//! The digest by which a binary is identified when it is sent to another machine.

use ring::digest::{Context, SHA256};
use std::io::{self, Read};

/// The size of each read, in bytes.
const CHUNK: usize = 256 * 1024;

/// Computes a SHA-256 digest. On processors without SHA instructions, `ring` is several times as fast as `sha2`.
pub struct Sha256(Context);

impl Default for Sha256 {
    fn default() -> Self {
        Self(Context::new(&SHA256))
    }
}

impl Sha256 {
    pub fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    /// Returns the digest in hex.
    pub fn finish(self) -> String {
        hex::encode(self.0.finish())
    }
}

/// Reads to the end, and returns the SHA-256 digest in hex.
pub fn sha256(mut from: impl Read) -> io::Result<String> {
    let (mut hash, mut buffer) = (Sha256::default(), vec![0; CHUNK]);
    while let count @ 1.. = from.read(&mut buffer)? {
        hash.update(&buffer[..count]);
    }
    Ok(hash.finish())
}
