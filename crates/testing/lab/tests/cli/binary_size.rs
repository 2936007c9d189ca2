//! Keeps the binary from growing unnoticed. Each limit is about 3 % above the size that the compiler in use gave when it was set.
//! Before you raise one, look for new copies of generic code, as docs/design/testing.md#the-size-of-the-binary describes.

use std::{fs::File, os::unix::fs::FileExt as _};

const MIB: u64 = 1 << 20;
const DEBUG_LIMIT: u64 = 241 * MIB;
const RELEASE_LIMIT: u64 = 90 * MIB;
/// The types of ELF program headers for a loaded segment, and for the path of the dynamic linker.
const LOAD: u64 = 1;
const INTERPRETER: u64 = 3;

/// Returns the type and the size in the file of each segment of the binary under test.
fn segments() -> Vec<(u64, u64)> {
    let file = File::open(lab::binary()).unwrap();
    let read = |offset: u64, length: usize| {
        let mut bytes = [0; 8];
        file.read_exact_at(&mut bytes[..length], offset).unwrap();
        u64::from_le_bytes(bytes)
    };
    let (table, entry_size, count) = (read(32, 8), read(54, 2), read(56, 2));
    (0..count).map(|index| table + index * entry_size).map(|entry| (read(entry, 4), read(entry + 32, 8))).collect()
}

/// Only the release is linked statically.
fn is_release() -> bool {
    segments().iter().all(|(kind, _)| *kind != INTERPRETER)
}

/// Counts code and data, but not symbols.
#[test]
fn the_binary_is_within_its_limit() {
    let size: u64 = segments().iter().filter(|(kind, _)| *kind == LOAD).map(|(_, size)| size).sum();
    let limit = if is_release() { RELEASE_LIMIT } else { DEBUG_LIMIT };
    assert!(size <= limit, "the binary has {} MiB of code and data, and its limit is {} MiB", size.div_ceil(MIB), limit / MIB);
}

#[test]
#[ignore = "long: needs the release build"]
fn the_release_is_within_its_limit() {
    assert!(is_release(), "ROOST_BIN is not the binary of `make build`");
    the_binary_is_within_its_limit();
}
