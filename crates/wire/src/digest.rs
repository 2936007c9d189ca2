//! The digest by which a binary is identified when it is sent to another machine.

use sha2::{Digest as _, Sha256};
use std::io::{self, Read};

/// The size of each read, in bytes.
const CHUNK: usize = 256 * 1024;

/// Reads to the end, and returns the SHA-256 digest in hex.
pub fn sha256(mut from: impl Read) -> io::Result<String> {
    let (mut hash, mut buffer) = (Sha256::new(), vec![0; CHUNK]);
    while let count @ 1.. = from.read(&mut buffer)? {
        hash.update(&buffer[..count]);
    }
    Ok(hex::encode(hash.finalize()))
}
