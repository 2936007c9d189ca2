//! Hashes and writes file content in fixed-size blocks. Databases and logs change in place or at the end, so no rolling hash is
//! needed.

use nix::{
    errno::Errno,
    fcntl::{FallocateFlags, fallocate},
};
use std::{collections::BTreeMap, fs::File, io, os::unix::fs::FileExt as _, thread};

/// The size of a block, in bytes.
pub const BLOCK: u64 = 64 << 10;
/// The size of the smallest hole in a sparse file, in bytes.
const PAGE: usize = 4 << 10;
/// The number of blocks that a thread reads at a time.
const BATCH: usize = 64;
/// The number of threads that hash one file. Speed matters because a session's final copy reads each changed file in full while
/// the program that writes the file is stopped.
const THREADS: usize = 4;

pub static ZEROS: [u8; BLOCK as usize] = [0; BLOCK as usize];

/// The first half of a block's BLAKE3 hash.
pub type Hash = [u8; 16];
/// The hashes of a file's non-zero blocks, by block number.
pub type Hashes = BTreeMap<u64, Hash>;

pub struct Block {
    pub number: u64,
    pub hash: Hash,
    /// The block's content, if its hash differs from the known one.
    pub changed: Option<Vec<u8>>,
}

/// Visits, in order, the blocks in the first `size` bytes of a file that are not all zeros.
pub fn scan(file: &File, size: u64, known: &Hashes, mut visit: impl FnMut(Block) -> io::Result<()>) -> io::Result<()> {
    let pieces = tarball::sparse::pieces(file, size)?.unwrap_or_else(|| vec![(0, size)]);
    let mut numbers: Vec<u64> = pieces.iter().flat_map(|(at, length)| at / BLOCK..(at + length).div_ceil(BLOCK)).collect();
    numbers.dedup();
    if numbers.len() <= BATCH {
        return read(file, size, known, &numbers)?.into_iter().try_for_each(visit);
    }
    for group in numbers.chunks(BATCH * THREADS) {
        thread::scope(|scope| {
            let readers: Vec<_> = group.chunks(BATCH).map(|batch| scope.spawn(|| read(file, size, known, batch))).collect();
            readers.into_iter().try_for_each(|reader| {
                reader.join().map_err(|_| io::Error::other("a reading thread panicked"))??.into_iter().try_for_each(&mut visit)
            })
        })?;
    }
    Ok(())
}

/// Returns the number and hash of each block that [`scan`] visits.
pub fn hash_all(file: &File, size: u64) -> io::Result<Vec<(u64, Hash)>> {
    let mut all = Vec::new();
    scan(file, size, &Hashes::new(), |block| {
        all.push((block.number, block.hash));
        Ok(())
    })?;
    Ok(all)
}

fn read(file: &File, size: u64, known: &Hashes, numbers: &[u64]) -> io::Result<Vec<Block>> {
    let (mut buffer, mut blocks) = (vec![0; BLOCK.min(size) as usize], Vec::new());
    for &number in numbers {
        let content = &mut buffer[..BLOCK.min(size - number * BLOCK) as usize];
        match file.read_exact_at(content, number * BLOCK) {
            // The file was truncated during the scan. The next pass over the tree detects that.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => break,
            other => other?,
        }
        if !is_zero(content) {
            let mut hash = Hash::default();
            hash.copy_from_slice(&blake3::hash(content).as_bytes()[..size_of::<Hash>()]);
            blocks.push(Block { number, hash, changed: (known.get(&number) != Some(&hash)).then(|| content.to_vec()) });
        }
    }
    Ok(blocks)
}

fn is_zero(content: &[u8]) -> bool {
    ZEROS.starts_with(content)
}

/// Writes a block. Pages of zeros become holes if the file system supports them.
pub fn write(file: &File, offset: u64, content: &[u8]) -> io::Result<()> {
    if !content.chunks(PAGE).any(is_zero) {
        return file.write_all_at(content, offset);
    }
    let punch = FallocateFlags::FALLOC_FL_PUNCH_HOLE | FallocateFlags::FALLOC_FL_KEEP_SIZE;
    match fallocate(file, punch, offset.cast_signed(), BLOCK.cast_signed()) {
        Err(Errno::EOPNOTSUPP) => return file.write_all_at(content, offset),
        other => other?,
    }
    let pages = content.chunks(PAGE).zip((offset..).step_by(PAGE));
    pages.filter(|(page, _)| !is_zero(page)).try_for_each(|(page, at)| file.write_all_at(page, at))
}
