//! Writes tar archives: ustar headers, pax records for values that do not fit in them, and the GNU format for sparse files. Every
//! reader of image layers accepts GNU sparse files, and this crate's reader preserves their holes.

use crate::Time;
use std::io::{self, Read, Write};
use tar::{EntryType, GnuExtSparseHeader, GnuSparseHeader, Header};

/// The maximum length of a name that fits in a ustar header, in bytes.
const NAME_FIELD_BYTES: usize = 100;
/// A block of zeros, for padding and for files that shrank while they were read.
const ZEROS: [u8; 512] = [0; 512];

/// The metadata of an entry to write.
#[derive(Clone, Debug, Default)]
pub struct Meta {
    /// The entry's path in the archive. A directory's path ends in a slash.
    pub path: Vec<u8>,
    /// The target of a symbolic or hard link.
    pub link: Vec<u8>,
    /// Permission bits.
    pub mode: u32,
    pub uid: u32,
    pub gid: u32,
    /// Modification time.
    pub mtime: Time,
    /// The names and values of the extended attributes, in the order in which they are written.
    pub xattrs: Vec<(Vec<u8>, Vec<u8>)>,
}

/// A streaming writer of a tar archive.
pub struct Archive<W> {
    out: W,
}

impl<W: Write> Archive<W> {
    pub const fn new(out: W) -> Self {
        Self { out }
    }

    /// Writes an entry that has no data, such as a directory or a link.
    pub fn write_entry(&mut self, kind: EntryType, meta: &Meta) -> io::Result<()> {
        self.write_pax_header(meta)?;
        self.write_header(Header::new_ustar(), kind, meta, 0)
    }

    /// Writes a regular file of `size` bytes. If `data` is shorter, the rest is filled with zeros.
    pub fn write_file(&mut self, meta: &Meta, size: u64, data: impl Read) -> io::Result<()> {
        self.write_pax_header(meta)?;
        self.write_header(Header::new_ustar(), EntryType::Regular, meta, size)?;
        self.write_data(data, size)?;
        self.pad(size)
    }

    /// Writes a sparse file of `size` bytes. `pieces` has the offset and length of each data region, in order, and `data` yields
    /// their concatenated content.
    pub fn write_sparse(&mut self, meta: &Meta, size: u64, pieces: &[(u64, u64)], data: impl Read) -> io::Result<()> {
        let stored = pieces.iter().map(|(_, length)| length).sum();
        self.write_pax_header(meta)?;
        let mut header = Header::new_gnu();
        // If the file ends in a hole, an empty last piece marks the end of the file.
        let end = pieces.last().map_or(0, |(offset, length)| offset + length);
        let all: Vec<(u64, u64)> = pieces.iter().copied().chain((end < size).then_some((size, 0))).collect();
        let gnu = header.as_gnu_mut().ok_or_else(|| io::Error::other("a header without GNU form"))?;
        let (first, rest) = all.split_at(all.len().min(gnu.sparse.len()));
        fill_sparse_map(&mut gnu.sparse, first);
        gnu.set_real_size(size);
        gnu.set_is_extended(!rest.is_empty());
        self.write_header(header, EntryType::GNUSparse, meta, stored)?;
        let mut rest = rest;
        while !rest.is_empty() {
            let mut block = GnuExtSparseHeader::new();
            let (now, later) = rest.split_at(rest.len().min(block.sparse.len()));
            fill_sparse_map(&mut block.sparse, now);
            block.set_is_extended(!later.is_empty());
            self.out.write_all(block.as_bytes())?;
            rest = later;
        }
        self.write_data(data, stored)?;
        self.pad(stored)
    }

    /// Writes the end-of-archive marker and flushes the output.
    pub fn finish(mut self) -> io::Result<()> {
        self.out.write_all(&ZEROS)?;
        self.out.write_all(&ZEROS)?;
        self.out.flush()
    }

    fn write_header(&mut self, mut header: Header, kind: EntryType, meta: &Meta, size: u64) -> io::Result<()> {
        header.set_entry_type(kind);
        header.set_size(size);
        header.set_mode(meta.mode);
        header.set_uid(meta.uid.into());
        header.set_gid(meta.gid.into());
        header.set_mtime(u64::try_from(meta.mtime.seconds).unwrap_or_default());
        let old = header.as_old_mut();
        fill_name_field(&mut old.name, &meta.path);
        fill_name_field(&mut old.linkname, &meta.link);
        header.set_cksum();
        self.out.write_all(header.as_bytes())
    }

    /// Writes a pax header for the values that do not fit in a ustar header, if there are any.
    fn write_pax_header(&mut self, meta: &Meta) -> io::Result<()> {
        let mut text = Vec::new();
        if meta.path.len() > NAME_FIELD_BYTES {
            append_record(&mut text, b"path", &meta.path);
        }
        if meta.link.len() > NAME_FIELD_BYTES {
            append_record(&mut text, b"linkpath", &meta.link);
        }
        if meta.mtime.seconds < 0 || meta.mtime.nanos > 0 {
            append_record(&mut text, b"mtime", meta.mtime.to_string().as_bytes());
        }
        for (name, value) in &meta.xattrs {
            append_record(&mut text, &[b"SCHILY.xattr.", &name[..]].concat(), value);
        }
        if text.is_empty() {
            return Ok(());
        }
        let own = Meta { path: b"PaxHeaders/x".to_vec(), mode: 0o644, ..Meta::default() };
        let size = text.len() as u64;
        self.write_header(Header::new_ustar(), EntryType::XHeader, &own, size)?;
        self.out.write_all(&text)?;
        self.pad(size)
    }

    fn write_data(&mut self, data: impl Read, size: u64) -> io::Result<()> {
        let mut left = size - io::copy(&mut data.take(size), &mut self.out)?;
        while left > 0 {
            let now = left.min(ZEROS.len() as u64);
            io::copy(&mut (&ZEROS[..]).take(now), &mut self.out)?;
            left -= now;
        }
        Ok(())
    }

    fn pad(&mut self, size: u64) -> io::Result<()> {
        io::copy(&mut (&ZEROS[..]).take(crate::padding(size)), &mut self.out).map(drop)
    }
}

fn fill_sparse_map(fields: &mut [GnuSparseHeader], pieces: &[(u64, u64)]) {
    for (field, (offset, length)) in fields.iter_mut().zip(pieces) {
        field.set_offset(*offset);
        field.set_length(*length);
    }
}

/// Copies as much of `text` as fits into a header field. A pax record holds the full value if it is longer.
fn fill_name_field(field: &mut [u8; NAME_FIELD_BYTES], text: &[u8]) {
    for (to, from) in field.iter_mut().zip(text) {
        *to = *from;
    }
}

/// Appends a pax record. The record starts with its total length, which includes the digits of the length itself.
fn append_record(text: &mut Vec<u8>, key: &[u8], value: &[u8]) {
    let rest = key.len() + value.len() + 3;
    let mut length = rest + 1;
    while length != rest + length.to_string().len() {
        length = rest + length.to_string().len();
    }
    text.extend_from_slice(format!("{length} ").as_bytes());
    text.extend_from_slice(key);
    text.push(b'=');
    text.extend_from_slice(value);
    text.push(b'\n');
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Entry, Kind, Walker};
    use proptest::prelude::*;

    fn build_archive(write: impl FnOnce(&mut Archive<&mut Vec<u8>>) -> io::Result<()>) -> Vec<u8> {
        let mut bytes = Vec::new();
        let mut archive = Archive::new(&mut bytes);
        write(&mut archive).unwrap();
        archive.finish().unwrap();
        bytes
    }

    fn read_single_entry(bytes: &[u8]) -> (Entry, Vec<u8>) {
        let mut walker = Walker::new(bytes);
        let entry = walker.advance().unwrap().unwrap();
        let mut data = Vec::new();
        walker.read_to_end(&mut data).unwrap();
        assert!(walker.advance().unwrap().is_none());
        assert!(walker.has_end_marker());
        (entry, data)
    }

    #[test]
    fn a_file_that_shrank_keeps_its_size() {
        let meta = Meta { path: b"log".to_vec(), mode: 0o640, uid: 7, ..Meta::default() };
        let (entry, data) = read_single_entry(&build_archive(|archive| archive.write_file(&meta, 600, &b"short"[..])));
        assert_eq!((entry.kind, entry.size, entry.mode, entry.uid), (Kind::File, 600, 0o640, 7));
        assert_eq!((&data[..5], data.len()), (&b"short"[..], 600));
    }

    #[test]
    fn sparse_files_of_many_pieces_are_read_back() {
        for count in [0u64, 1, 3, 4, 5, 24, 25, 26, 100] {
            let pieces: Vec<(u64, u64)> = (0..count).map(|n| (n * 1_000_000, 10)).collect();
            let data = vec![b'x'; usize::try_from(count * 10).unwrap()];
            let meta = Meta { path: b"disk".to_vec(), ..Meta::default() };
            let size = 20_000_000_000;
            let (mut entry, read) =
                read_single_entry(&build_archive(|archive| archive.write_sparse(&meta, size, &pieces, &data[..])));
            entry.pieces.retain(|(_, length)| *length > 0);
            assert_eq!((entry.size, entry.pieces, read), (size, pieces, data), "{count} pieces");
        }
    }

    proptest! {
        #[test]
        fn entry_metadata_survives_a_round_trip(
            path in proptest::collection::vec(1u8..255, 1..300),
            link in proptest::collection::vec(1u8..255, 1..300),
            seconds in -5_000_000_000i64..5_000_000_000, nanos in 0u32..1_000_000_000,
            ids in (0u32..u32::MAX, 0u32..u32::MAX),
            value in proptest::collection::vec(0u8..255, 0..200),
        ) {
            let path: Vec<u8> = path.into_iter().filter(|b| *b != b'/').chain([b'p']).collect();
            let meta = Meta {
                path, link, mode: 0o4711, uid: ids.0, gid: ids.1, mtime: Time { seconds, nanos },
                xattrs: vec![(b"security.capability".to_vec(), value)],
            };
            let (entry, _) = read_single_entry(&build_archive(|archive| archive.write_entry(EntryType::Symlink, &meta)));
            prop_assert_eq!((entry.path, entry.link, entry.mode), (meta.path, meta.link, meta.mode));
            prop_assert_eq!((entry.uid, entry.gid), (u64::from(meta.uid), u64::from(meta.gid)));
            prop_assert_eq!(entry.mtime, meta.mtime);
            prop_assert_eq!(entry.xattrs, meta.xattrs);
        }
    }
}
