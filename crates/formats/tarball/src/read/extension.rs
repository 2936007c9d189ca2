//! Parses the extensions of a tar header: GNU long names, pax records and the maps of sparse files.

use super::{Entry, Kind};
use crate::Time;
use tar::{EntryType, GnuSparseHeader, Header};

/// The prefix of pax keys that hold extended attributes. GNU tar, star and Go's archive/tar all use it.
const XATTR_PREFIX: &[u8] = b"SCHILY.xattr.";
/// The extended attributes accepted from an archive, besides `user.*`: file capabilities and access control lists (acl(5)).
const ALLOWED_XATTRS: [&[u8]; 3] = [b"security.capability", b"system.posix_acl_access", b"system.posix_acl_default"];
/// The prefix of overlayfs's own attributes in user namespaces. An archive must not be able to set them.
const OVERLAY_PREFIX: &[u8] = b"user.overlay.";

/// The values that extension headers have set for the next entry.
#[derive(Default)]
pub struct Extension {
    seen: bool,
    path: Option<Vec<u8>>,
    link: Option<Vec<u8>>,
    size: Option<u64>,
    uid: Option<u64>,
    gid: Option<u64>,
    mtime: Option<Time>,
    xattrs: Vec<(Vec<u8>, Vec<u8>)>,
}

impl Extension {
    /// Whether no extension header has been read for the next entry.
    pub const fn is_empty(&self) -> bool {
        !self.seen
    }

    /// Parses the data of one extension header and stores its values.
    pub fn parse_header(&mut self, kind: EntryType, mut text: Vec<u8>) -> Result<(), String> {
        match kind {
            // Global headers hold comments and archive-wide defaults. None that is used in practice matters here.
            EntryType::XGlobalHeader => return Ok(()),
            EntryType::XHeader => for_each_record(&text, |key, value| self.apply_record(key, value))?,
            long => {
                while text.last() == Some(&0) {
                    text.pop();
                }
                if long == EntryType::GNULongName { self.path = Some(text) } else { self.link = Some(text) }
            }
        }
        self.seen = true;
        Ok(())
    }

    fn apply_record(&mut self, key: &[u8], value: &[u8]) -> Result<(), String> {
        let bad = || format!("pax record {} has the value {}", key.escape_ascii(), value.escape_ascii());
        match key {
            b"path" => self.path = Some(value.to_vec()),
            b"linkpath" => self.link = Some(value.to_vec()),
            b"size" => self.size = Some(parse_number(value).ok_or_else(bad)?),
            b"uid" => self.uid = Some(parse_number(value).ok_or_else(bad)?),
            b"gid" => self.gid = Some(parse_number(value).ok_or_else(bad)?),
            b"mtime" => self.mtime = Some(Time::parse(value).ok_or_else(bad)?),
            sparse if sparse.starts_with(b"GNU.sparse.") => {
                return Err("sparse files in pax form are not supported: create the archive without --sparse".to_owned());
            }
            _ => {
                let name = key.strip_prefix(XATTR_PREFIX).filter(|name| is_allowed_xattr(name));
                self.xattrs.extend(name.map(|name| (name.to_vec(), value.to_vec())));
            }
        }
        Ok(())
    }
}

fn is_allowed_xattr(name: &[u8]) -> bool {
    ALLOWED_XATTRS.contains(&name) || name.starts_with(b"user.") && !name.starts_with(OVERLAY_PREFIX) && !name.contains(&0)
}

/// Calls `each` with the key and value of every pax record. A record is its total length in decimal, a space, `key=value` and a
/// newline.
fn for_each_record(mut text: &[u8], mut each: impl FnMut(&[u8], &[u8]) -> Result<(), String>) -> Result<(), String> {
    let bad = || "a pax record is malformed".to_owned();
    while !text.is_empty() {
        let space = text.iter().position(|b| *b == b' ').ok_or_else(bad)?;
        let length = parse_number(text.get(..space).unwrap_or_default()).and_then(|n| usize::try_from(n).ok()).ok_or_else(bad)?;
        let record = text.get(space + 1..length).and_then(|r| r.strip_suffix(b"\n")).ok_or_else(bad)?;
        let equals = record.iter().position(|b| *b == b'=').ok_or_else(bad)?;
        let (key, value) = record.split_at(equals);
        each(key, value.get(1..).unwrap_or_default())?;
        text = text.get(length..).unwrap_or_default();
    }
    Ok(())
}

fn parse_number(text: &[u8]) -> Option<u64> {
    std::str::from_utf8(text).ok()?.parse().ok()
}

/// Combines a tar header and the extension headers before it into an entry.
pub fn entry(header: &Header, extension: Extension) -> Result<Entry, String> {
    let to_message = |e: std::io::Error| e.to_string();
    let path = extension.path.unwrap_or_else(|| header.path_bytes().into_owned());
    let link = extension.link.or_else(|| header.link_name_bytes().map(|l| l.into_owned())).unwrap_or_default();
    let kind = kind(header, &path)?;
    let old = header.as_old();
    let claimed = extension.size.map_or_else(|| numeric_field(&old.size, header.entry_size()), Ok)?;
    // Only regular files have data, whatever the size field contains. This matches Go's archive/tar, which wrote most images.
    let stored = if kind == Kind::File { claimed } else { 0 };
    let device = match kind {
        Kind::Character | Kind::Block => (
            header.device_major().map_err(to_message)?.unwrap_or_default(),
            header.device_minor().map_err(to_message)?.unwrap_or_default(),
        ),
        _ => (0, 0),
    };
    Ok(Entry {
        path,
        link,
        kind,
        stored,
        size: stored,
        pieces: Vec::new(),
        mode: numeric_field(&old.mode, header.mode())? & 0o7777,
        uid: extension.uid.map_or_else(|| numeric_field(&old.uid, header.uid()), Ok)?,
        gid: extension.gid.map_or_else(|| numeric_field(&old.gid, header.gid()), Ok)?,
        mtime: extension.mtime.map_or_else(|| numeric_field(&old.mtime, header.mtime()).map(time_from_seconds), Ok)?,
        device,
        xattrs: extension.xattrs,
    })
}

/// Converts a header's timestamp, which has whole seconds only.
const fn time_from_seconds(seconds: u64) -> Time {
    Time { seconds: seconds.cast_signed(), nanos: 0 }
}

/// Returns the parsed value of a numeric header field, treating a blank field as zero.
fn numeric_field<T: Default>(raw: &[u8], read: std::io::Result<T>) -> Result<T, String> {
    if raw.iter().all(|b| matches!(b, 0 | b' ')) { Ok(T::default()) } else { read.map_err(|e| e.to_string()) }
}

fn kind(header: &Header, path: &[u8]) -> Result<Kind, String> {
    Ok(match header.entry_type() {
        // Before ustar, a directory was stored as a regular file whose name ends in a slash.
        EntryType::Regular if path.ends_with(b"/") => Kind::Directory,
        EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => Kind::File,
        EntryType::Directory => Kind::Directory,
        EntryType::Symlink => Kind::Symlink,
        EntryType::Link => Kind::Hardlink,
        EntryType::Fifo => Kind::Fifo,
        EntryType::Char => Kind::Character,
        EntryType::Block => Kind::Block,
        other => return Err(format!("entry {} has the unknown type {:?}", path.escape_ascii(), char::from(other.as_byte()))),
    })
}

/// The data regions (pieces) of a sparse file, in order and without overlap.
#[derive(Default)]
pub struct SparseMap {
    /// The offset and length of each piece.
    pub pieces: Vec<(u64, u64)>,
    /// The offset at which the last piece ends.
    pub end: u64,
    /// The total length of all pieces, in bytes.
    pub stored: u64,
}

impl SparseMap {
    /// Appends the pieces from a GNU sparse header. Fails if they overlap or are out of order.
    pub fn add(&mut self, pieces: &[GnuSparseHeader]) -> Result<(), String> {
        for piece in pieces.iter().filter(|p| !p.is_empty()) {
            let (offset, length) = (piece.offset().map_err(|e| e.to_string())?, piece.length().map_err(|e| e.to_string())?);
            let end = offset.checked_add(length).filter(|_| offset >= self.end).ok_or("pieces of a sparse file overlap")?;
            self.end = end;
            self.stored += length;
            self.pieces.push((offset, length));
        }
        Ok(())
    }
}
