//! The index of a local copy: a file that says which source entry each entry of the copy equals, so that a later process need
//! not read either.
//!
//! Records are found by the fingerprint of the copy's entry. An entry that has changed since therefore has no record, and the
//! loss of a record or of the whole index costs only time.

use crate::inventory::{Stamp, Summary};
use std::{collections::HashMap, fs, io, os::unix::fs::MetadataExt as _, path::Path};

/// The version of the file's layout. A file of another version is ignored.
const VERSION: u32 = 1;
/// For how many milliseconds records are passed from one index to the next. All content is then compared again, which repairs
/// damage that left no trace in a fingerprint.
pub const MAX_AGE_MILLIS: u64 = 30 * 86_400_000;

/// What is known about an entry of the copy.
pub struct Record {
    /// The fingerprint of the source entry that it equals.
    pub source: Stamp,
    pub summary: Summary,
}

/// Records by the fingerprint of the copy's entry.
pub type Records = HashMap<Stamp, Record>;

/// The key of an index's checksum. An index cannot be read with another key.
pub type Key = [u8; blake3::KEY_LEN];

/// Returns a key that changes when the source directory is replaced, and at each boot. After a power cut, a file may have other
/// content than before under the same fingerprint.
pub fn key(source: &Path) -> io::Result<Key> {
    let (top, boot) = (source.metadata()?, fs::read_to_string("/proc/sys/kernel/random/boot_id")?);
    Ok(blake3::hash(format!("{:?}", (VERSION, boot, top.dev(), top.ino(), top.created().ok())).as_bytes()).into())
}

/// Builds the content of an index file.
pub struct Encoder(Vec<u8>);

impl Encoder {
    /// Starts an index. `compared` is when all content was last compared, in milliseconds since the Unix epoch.
    pub fn new(compared: u64) -> Self {
        Self(compared.to_le_bytes().to_vec())
    }

    pub fn add(&mut self, copy: Stamp, source: Stamp, summary: &Summary) {
        self.numbers([copy.numbers(), source.numbers()].as_flattened());
        self.numbers(&[summary.has_attributes.into(), summary.blocks.len() as u64]);
        for (number, hash) in &summary.blocks {
            self.numbers(&[*number]);
            self.0.extend_from_slice(hash);
        }
    }

    fn numbers(&mut self, numbers: &[u64]) {
        numbers.iter().for_each(|number| self.0.extend_from_slice(&number.to_le_bytes()));
    }

    pub fn finish(mut self, key: &Key) -> Vec<u8> {
        let checksum = blake3::keyed_hash(key, &self.0);
        self.0.extend_from_slice(checksum.as_bytes());
        self.0
    }
}

/// Returns the time of the last full comparison and the records, or `None` if the index is damaged, too old or has another key.
pub fn decode(bytes: &[u8], key: &Key, now: u64) -> Option<(u64, Records)> {
    let (body, checksum) = bytes.split_last_chunk()?;
    let mut rest = (blake3::keyed_hash(key, body).as_bytes() == checksum).then_some(Decoder(body))?;
    let compared = rest.number().filter(|compared| now.checked_sub(*compared).is_some_and(|age| age < MAX_AGE_MILLIS))?;
    // A map is built faster if its size is known.
    let mut records = Vec::new();
    while !rest.0.is_empty() {
        let (copy, source, has_attributes) = (rest.stamp()?, rest.stamp()?, rest.number()? != 0);
        let blocks = (0..rest.number()?).map(|_| Some((rest.number()?, rest.bytes()?))).collect::<Option<_>>()?;
        records.push((copy, Record { source, summary: Summary { has_attributes, blocks, plain: None } }));
    }
    Some((compared, records.into_iter().collect()))
}

struct Decoder<'a>(&'a [u8]);

impl Decoder<'_> {
    fn bytes<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (first, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*first)
    }

    fn number(&mut self) -> Option<u64> {
        self.bytes().map(u64::from_le_bytes)
    }

    fn stamp(&mut self) -> Option<Stamp> {
        let (inode, size) = (self.number()?, self.number()?);
        Some(Stamp { inode, size, changed: (self.number()?.cast_signed(), self.number()?.cast_signed()) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_damaged_old_or_foreign_index_is_ignored() {
        let (mut encoder, stamp) = (Encoder::new(5), |inode| Stamp { inode, size: 3, changed: (-4, 5) });
        encoder.add(stamp(1), stamp(2), &Summary { has_attributes: true, blocks: [(7, [8; 16])].into(), plain: None });
        let bytes = encoder.finish(&[1; 32]);
        let (compared, records) = decode(&bytes, &[1; 32], 6).unwrap();
        let Record { source, summary } = &records[&stamp(1)];
        assert!(compared == 5 && *source == stamp(2) && summary.has_attributes && *summary.blocks == [(7, [8; 16])]);
        for (key, now) in [(2, 6), (1, 4), (1, 5 + MAX_AGE_MILLIS)] {
            assert!(decode(&bytes, &[key; 32], now).is_none());
        }
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1;
            assert!(decode(&damaged, &[1; 32], 6).or(decode(&bytes[..at], &[1; 32], 6)).is_none());
        }
    }
}
