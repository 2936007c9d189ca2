//! Properties of the tar reader: it takes a bounded number of steps, its result does not depend on read sizes, and no accepted
//! name escapes the archive.

use image::{
    format::name::{self, Role},
    tarball::{BLOCK, Entry, Kind, TarError, Walker},
};
use std::{
    io::{Cursor, Read, Write as _},
    path::{Component, Path},
};

/// Checks the input as a tar archive, both unchanged and with its header checksums corrected. Random input would otherwise rarely
/// pass the checksum test.
pub fn check(bytes: &[u8]) {
    check_archive(bytes);
    let repaired = with_check_sums(bytes);
    if repaired != bytes {
        check_archive(&repaired);
    }
}

/// The offset and length of the checksum in a ustar header. `MAGIC` gives the offset and value of the header's magic field
/// (POSIX.1-2017, pax, "ustar Interchange Format").
const CHECK_SUM: (usize, usize) = (148, 8);
const MAGIC: (usize, &[u8]) = (257, b"ustar");

fn with_check_sums(bytes: &[u8]) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    for block in bytes.chunks_exact_mut(BLOCK).filter(|block| block[MAGIC.0..].starts_with(MAGIC.1)) {
        let field = CHECK_SUM.0..CHECK_SUM.0 + CHECK_SUM.1;
        block[field.clone()].fill(b' ');
        let sum: u32 = block.iter().map(|byte| u32::from(*byte)).sum();
        // Six octal digits hold any sum of 512 bytes. Writing to memory that is long enough cannot fail.
        let _ = write!(Cursor::new(&mut block[field]), "{sum:06o}\0 ");
    }
    bytes
}

/// An entry, its data, its header blocks and its padding.
type ReadEntry = (Entry, Vec<u8>, Vec<u8>, u64);

fn check_archive(bytes: &[u8]) {
    let whole = walk(bytes, bytes.len());
    let in_bits = walk(OneByteReader(bytes), bytes.len());
    match (&whole, &in_bits) {
        (Ok(whole), Ok(in_bits)) => assert_same_entries(whole, in_bits),
        (Err(_), Err(_)) => {}
        _ => panic!("reading at once and reading byte by byte disagree on whether the archive is valid"),
    }
    match whole {
        Ok(entries) => {
            entries.iter().for_each(check_entry);
            check_skipping_data(bytes, &entries);
            check_reassembly(&entries);
        }
        Err(error) => crate::check_message(&error),
    }
}

fn walk(archive: impl Read, size: usize) -> Result<Vec<ReadEntry>, TarError> {
    let mut walker = Walker::new(archive);
    let mut entries = Vec::new();
    while let Some(entry) = walker.advance()? {
        let blocks = walker.blocks().to_vec();
        let padding = walker.padding();
        let mut data = Vec::new();
        walker.read_to_end(&mut data).map_err(TarError::Read)?;
        assert_eq!(data.len() as u64, entry.stored, "the data's length differs from the header's");
        entries.push((entry, data, blocks, padding));
        assert!(entries.len() <= size / BLOCK, "more entries than blocks");
    }
    Ok(entries)
}

/// Asserts that two lists of entries and their data are equal. `Entry` has no `PartialEq`, so its debug text is compared.
fn assert_same_entries(left: &[ReadEntry], right: &[ReadEntry]) {
    assert_eq!(left.len(), right.len());
    for ((left, left_data, ..), (right, right_data, ..)) in left.iter().zip(right) {
        assert_eq!(format!("{left:?}"), format!("{right:?}"));
        assert_eq!(left_data, right_data);
    }
}

fn check_entry((entry, ..): &ReadEntry) {
    assert_eq!(entry.mode & !0o7777, 0, "mode {:o}", entry.mode);
    assert!(entry.mtime.nanos < 1_000_000_000, "{} nanoseconds", entry.mtime.nanos);
    assert!(entry.kind == Kind::File || entry.stored == 0, "{:?} with data", entry.kind);
    check_sparse_pieces(entry);
    let clean = match name::clean(&entry.path) {
        Ok(clean) => clean,
        Err(why) => return crate::check_message(&why),
    };
    let path = String::from_utf8_lossy(&clean);
    assert!(Path::new(&*path).components().all(|part| matches!(part, Component::Normal(_))), "{path:?} escapes the archive");
    assert_eq!(name::clean(&clean).as_ref(), Ok(&clean), "cleaning is not idempotent");
    let (_, last) = name::split(&clean);
    match name::role(last) {
        Ok(Role::Whiteout(hidden)) => assert!(!matches!(hidden, b"" | b"." | b"..") && !hidden.contains(&b'/')),
        Ok(_) => {}
        Err(why) => crate::check_message(&why),
    }
}

fn check_sparse_pieces(entry: &Entry) {
    let mut end = 0;
    for (offset, length) in &entry.pieces {
        assert!(*offset >= end, "pieces overlap");
        end = offset + length;
    }
    assert!(end <= entry.size, "pieces reach beyond the file");
    if !entry.pieces.is_empty() {
        assert_eq!(entry.pieces.iter().map(|(_, length)| length).sum::<u64>(), entry.stored);
    }
}

fn check_skipping_data(bytes: &[u8], entries: &[ReadEntry]) {
    let mut walker = Walker::new(bytes);
    for (entry, ..) in entries {
        match walker.advance() {
            Ok(Some(found)) => assert_eq!(format!("{found:?}"), format!("{entry:?}")),
            other => panic!("without reading data, an entry is missing: {other:?}"),
        }
    }
    assert!(matches!(walker.advance(), Ok(None)), "without reading data, there is more");
}

/// Checks that concatenating each entry's header blocks, data and padding gives an equivalent archive. The `image` crate relies
/// on this when it filters the archive of a base image.
fn check_reassembly(entries: &[ReadEntry]) {
    let mut again = Vec::new();
    for (_, data, blocks, padding) in entries {
        again.extend_from_slice(blocks);
        again.extend_from_slice(data);
        again.resize(again.len() + usize::try_from(*padding).unwrap_or_default(), 0);
    }
    match walk(&again[..], again.len()) {
        Ok(found) => assert_same_entries(&found, entries),
        Err(error) => panic!("an archive put together from its own blocks is refused: {error}"),
    }
}

/// A reader that returns at most one byte per call.
struct OneByteReader<'a>(&'a [u8]);

impl Read for OneByteReader<'_> {
    fn read(&mut self, into: &mut [u8]) -> std::io::Result<usize> {
        let most = into.len().min(1);
        self.0.read(&mut into[..most])
    }
}
