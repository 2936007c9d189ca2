//! Reads a tar stream entry by entry, in bounded memory. Supports POSIX ustar and pax, GNU long names and GNU sparse files.
//!
//! The reader runs both inside and outside confined processes, so it treats archives as untrusted: the lengths of names and pax
//! records, and the number of sparse pieces, are limited. Errors give the byte offset in the archive.

use crate::Time;
use std::io::{self, Read};
use tar::{EntryType, Header};

mod extension;

/// Size of a tar block (POSIX.1-2017, pax, "ustar Interchange Format").
pub const BLOCK: usize = 512;
/// The maximum length of a name or link target, in bytes. Linux itself allows 4,096 (`PATH_MAX`).
const MAX_NAME: u64 = 64 << 10;
/// The maximum size of a pax header, in bytes. This is enough for a name and some extended attributes.
const MAX_PAX: u64 = 1 << 20;
/// The maximum number of extension blocks in the map of one sparse file. Each block describes 21 pieces.
const MAX_SPARSE_BLOCKS: usize = 4096;

/// An error from reading a tar archive.
#[derive(Debug, thiserror::Error)]
pub enum TarError {
    /// The archive ends prematurely, at this byte offset.
    #[error("archive is truncated: it ends at byte {0}")]
    Truncated(u64),
    /// The input is not a tar archive, or is corrupt.
    #[error("archive is damaged at byte {at}: {why}")]
    Damaged {
        /// The byte offset at which the problem was found.
        at: u64,
        /// A description of the problem.
        why: String,
    },
    /// The underlying reader failed.
    #[error("cannot read the archive: {0}")]
    Read(io::Error),
}

/// The file type of an archive entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Regular file.
    File,
    Directory,
    /// Symbolic link to [`Entry::link`].
    Symlink,
    /// Hard link to [`Entry::link`], which is a path in the archive.
    Hardlink,
    /// Named pipe.
    Fifo,
    /// Character device.
    Character,
    /// Block device.
    Block,
}

/// The metadata of one archive entry. The entry's data is read from the [`Walker`].
#[derive(Clone, Debug)]
pub struct Entry {
    /// Path as written in the archive.
    pub path: Vec<u8>,
    /// The target of a symbolic or hard link.
    pub link: Vec<u8>,
    pub kind: Kind,
    /// The number of data bytes stored in the archive.
    pub stored: u64,
    /// The file's size in bytes, which exceeds `stored` for a sparse file.
    pub size: u64,
    /// The offset and length of each data region of a sparse file. Empty for other entries.
    pub pieces: Vec<(u64, u64)>,
    /// The permission bits, including the set-user-ID and sticky bits.
    pub mode: u32,
    pub uid: u64,
    pub gid: u64,
    /// Modification time.
    pub mtime: Time,
    /// The major and minor numbers of a device.
    pub device: (u32, u32),
    /// The supported extended attributes: file capabilities, access control lists and `user.*` attributes.
    pub xattrs: Vec<(Vec<u8>, Vec<u8>)>,
}

/// A streaming reader of tar archives. [`Self::advance`] moves to the next entry, and the `Read` implementation yields that
/// entry's data.
pub struct Walker<R> {
    reader: R,
    position: u64,
    /// The number of unread data bytes in the current entry.
    data: u64,
    /// The number of padding bytes after the current entry's data.
    padding: u64,
    /// The raw header blocks of the current entry, including extension headers.
    blocks: Vec<u8>,
    marked_end: bool,
}

impl<R: Read> Walker<R> {
    /// Creates a walker positioned before the first entry.
    pub const fn new(reader: R) -> Self {
        Self { reader, position: 0, data: 0, padding: 0, blocks: Vec::new(), marked_end: false }
    }

    /// Returns the raw header blocks of the current entry, including extension headers.
    pub fn blocks(&self) -> &[u8] {
        &self.blocks
    }

    /// Returns the number of padding bytes after the current entry's data.
    pub const fn padding(&self) -> u64 {
        self.padding
    }

    /// Whether the end-of-archive marker (a block of zeros) has been read. Without it, the archive may have been truncated
    /// between entries.
    pub const fn has_end_marker(&self) -> bool {
        self.marked_end
    }

    /// Returns the underlying reader, for reading any bytes after the end marker.
    pub const fn rest(&mut self) -> &mut R {
        &mut self.reader
    }

    pub fn into_inner(self) -> R {
        self.reader
    }

    /// Skips the rest of the current entry and returns the next one, or `None` at the end of the archive.
    pub fn advance(&mut self) -> Result<Option<Entry>, TarError> {
        self.skip_rest()?;
        self.blocks.clear();
        let mut extension = extension::Extension::default();
        loop {
            let Some(header) = self.read_header(&extension)? else { return Ok(None) };
            let (limit, kind) = match header.entry_type() {
                EntryType::GNULongName | EntryType::GNULongLink => (MAX_NAME, header.entry_type()),
                EntryType::XHeader | EntryType::XGlobalHeader => (MAX_PAX, header.entry_type()),
                _ => return self.begin_entry(&header, extension).map(Some),
            };
            let text = self.extension_data(&header, limit)?;
            extension.parse_header(kind, text).map_err(|why| self.damaged(why))?;
        }
    }

    fn skip_rest(&mut self) -> Result<(), TarError> {
        let rest = self.data + self.padding;
        let skipped = io::copy(&mut (&mut self.reader).take(rest), &mut io::sink()).map_err(read_error(self.position))?;
        self.position += skipped;
        let whole = skipped >= self.data;
        (self.data, self.padding) = (0, 0);
        // Some tools omit the padding after the last entry, and the end marker. Go's archive/tar accepts that too.
        if whole { Ok(()) } else { Err(TarError::Truncated(self.position)) }
    }

    fn read_header(&mut self, extension: &extension::Extension) -> Result<Option<Header>, TarError> {
        let mut header = Header::new_old();
        if !self.read_block(header.as_mut_bytes())? {
            return if extension.is_empty() { Ok(None) } else { Err(TarError::Truncated(self.position)) };
        }
        if header.as_bytes().iter().all(|b| *b == 0) {
            self.marked_end = true;
            return Ok(None);
        }
        let sum: u32 = header.as_bytes().iter().map(|b| u32::from(*b)).sum();
        let field: u32 = header.as_bytes().iter().skip(148).take(8).map(|b| u32::from(*b)).sum();
        if header.cksum().ok() != Some(sum - field + 8 * u32::from(b' ')) {
            return Err(self.damaged("this is not a tar header (its check sum is wrong)"));
        }
        self.blocks.extend_from_slice(header.as_bytes());
        Ok(Some(header))
    }

    /// Reads one whole block. Returns `false` if the input ends before the block's first byte.
    fn read_block(&mut self, block: &mut [u8; BLOCK]) -> Result<bool, TarError> {
        let mut filled = 0;
        while let Some(rest) = block.get_mut(filled..).filter(|rest| !rest.is_empty()) {
            match self.reader.read(rest) {
                Ok(0) if filled == 0 => return Ok(false),
                Ok(0) => return Err(TarError::Truncated(self.position)),
                Ok(n) => {
                    filled += n;
                    self.position += n as u64;
                }
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) => return Err(read_error(self.position)(e)),
            }
        }
        Ok(true)
    }

    fn extension_data(&mut self, header: &Header, limit: u64) -> Result<Vec<u8>, TarError> {
        let size = header.entry_size().map_err(|e| self.damaged(e.to_string()))?;
        if size > limit {
            return Err(self.damaged(format!("a name or record of {size} bytes is too long (at most {limit})")));
        }
        (self.data, self.padding) = (size, padding(size));
        let mut text = Vec::new();
        self.read_to_end(&mut text).map_err(read_error(self.position))?;
        self.blocks.extend_from_slice(&text);
        let pad = usize::try_from(self.padding).unwrap_or_default();
        self.blocks.resize(self.blocks.len() + pad, 0);
        self.skip_rest()?;
        Ok(text)
    }

    fn begin_entry(&mut self, header: &Header, extension: extension::Extension) -> Result<Entry, TarError> {
        let mut entry = extension::entry(header, extension).map_err(|why| self.damaged(why))?;
        if header.entry_type().is_gnu_sparse() {
            self.read_sparse_map(header, &mut entry)?;
        }
        (self.data, self.padding) = (entry.stored, padding(entry.stored));
        Ok(entry)
    }

    fn read_sparse_map(&mut self, header: &Header, entry: &mut Entry) -> Result<(), TarError> {
        let Some(gnu) = header.as_gnu() else { return Err(self.damaged("a sparse file without GNU header")) };
        let mut map = extension::SparseMap::default();
        map.add(&gnu.sparse).map_err(|why| self.damaged(why))?;
        let mut more = gnu.is_extended();
        for _ in 0..MAX_SPARSE_BLOCKS {
            if !more {
                break;
            }
            let mut next = tar::GnuExtSparseHeader::new();
            if !self.read_block(next.as_mut_bytes())? {
                return Err(TarError::Truncated(self.position));
            }
            self.blocks.extend_from_slice(next.as_bytes());
            map.add(next.sparse()).map_err(|why| self.damaged(why))?;
            more = next.is_extended();
        }
        let real = gnu.real_size().map_err(|e| self.damaged(e.to_string()))?;
        if more || map.end > real || map.stored != entry.stored {
            return Err(self.damaged("the pieces of a sparse file do not add up"));
        }
        (entry.size, entry.pieces) = (real, map.pieces);
        Ok(())
    }

    fn damaged(&self, why: impl Into<String>) -> TarError {
        TarError::Damaged { at: self.position, why: model::error::sanitise_message(why) }
    }
}

/// Reads the data of the current entry.
impl<R: Read> Read for Walker<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let most = usize::try_from(self.data).unwrap_or(usize::MAX).min(into.len());
        if most == 0 {
            return Ok(0);
        }
        let n = self.reader.read(into.get_mut(..most).unwrap_or_default())?;
        if n == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        self.data -= n as u64;
        self.position += n as u64;
        Ok(n)
    }
}

fn read_error(at: u64) -> impl Fn(io::Error) -> TarError {
    move |e| if e.kind() == io::ErrorKind::UnexpectedEof { TarError::Truncated(at) } else { TarError::Read(e) }
}

/// Returns the number of bytes needed to pad `size` bytes of data to a whole number of blocks.
pub const fn padding(size: u64) -> u64 {
    size.wrapping_neg() % BLOCK as u64
}

#[cfg(test)]
mod tests;
