//! Reads pg_dump's custom and tar formats as SQL, in one pass.
//!
//! The instance's own pg_restore is not used: it refuses the archives of newer versions, and Roost could not rewrite the SQL that
//! it runs. Both formats have a table of contents with the SQL of each object, followed by the rows of the tables in the same
//! order.

use super::quote_identifier;
use crate::{
    read_error,
    source::{ARCHIVE_MAGIC, Archive},
};
use api::{Error, Result};
use std::{
    collections::BTreeMap,
    io::{self, ErrorKind, Read},
    ops::RangeInclusive,
};

/// The minor versions of the format that pg_dump 9.0 to 18 write.
const VERSIONS: RangeInclusive<u8> = 12..=16;
/// The number of bytes of a large object that one statement writes.
const LARGE_OBJECT_CHUNK_BYTES: u64 = 256 << 10;
/// Maximum size of the table of contents, in bytes. It is held in memory.
const MAX_TOC_BYTES: u64 = 1 << 30;
const CONVERT_HINT: &str = "turn it into SQL with pg_restore --create --file dump.sql, and restore that file";

/// A callback that receives the archive's SQL in pieces. A piece never ends inside a statement.
type Sink<'a> = dyn FnMut(&mut dyn Read) -> Result<()> + 'a;

#[derive(Clone, Copy)]
enum Compression {
    None,
    Zlib,
    Zstd,
}

#[derive(Clone, Copy)]
struct Header {
    version: u8,
    offset_size: u8,
    is_custom: bool,
    compression: Compression,
}

struct Entry {
    id: i64,
    kind: String,
    definition: Vec<u8>,
    copy: Vec<u8>,
    namespace: String,
    access_method: String,
    owner: String,
    has_data: bool,
    /// The name of the file that holds this entry's data in a tar archive.
    file: Vec<u8>,
}

pub fn read(archive: Archive<'_>, sink: &mut Sink<'_>) -> Result<()> {
    sink(&mut b"SET check_function_bodies = false; SET xmloption = content; SET row_security = off;".as_slice())?;
    let mut rest = match archive {
        Archive::Custom(mut input) => read_custom(&mut input, sink).map(|()| input)?,
        Archive::Tar(mut input) => read_tar(&mut input, sink).map(|()| input)?,
    };
    // Read to the end, so that the checksum at the end of a compressed file is verified.
    io::copy(&mut rest, &mut io::sink()).map(drop).map_err(read_error)
}

fn read_custom(input: &mut dyn Read, sink: &mut Sink<'_>) -> Result<()> {
    let (header, entries) = read_toc(input)?;
    if !header.is_custom {
        return Err(Error::failed("the file is only the table of contents of a dump in directory format").hint(CONVERT_HINT));
    }
    let mut definitions = DefinitionWriter::new(&entries);
    for entry in &entries {
        definitions.write(entry, sink)?;
        if !entry.has_data {
            continue;
        }
        let (_kind, id) = (read_byte(input)?, read_int(input)?);
        if id != entry.id {
            return Err(Error::failed("the archive is damaged, or its data is not in the usual order").hint(CONVERT_HINT));
        }
        if entry.kind != "BLOBS" {
            read_block(input, header.compression, &mut |rows: &mut dyn Read| sink(&mut entry.copy.as_slice().chain(rows)))?;
            continue;
        }
        // The large object's id is unsigned, but is stored as a signed 32-bit number.
        while let oid @ 1.. = read_int(input)? as u32 {
            read_block(input, header.compression, &mut |bytes: &mut dyn Read| write_large_object(oid, bytes, sink))?;
        }
    }
    Ok(())
}

fn read_tar(input: &mut dyn Read, sink: &mut Sink<'_>) -> Result<()> {
    let cut_off = || read_error(ErrorKind::UnexpectedEof.into());
    let mut archive = tar::Archive::new(input);
    let mut files = archive.entries().map_err(read_error)?;
    let mut next = || files.next().ok_or_else(cut_off)?.map_err(read_error);
    let (_, entries) = read_toc(&mut next()?)?;
    let mut definitions = DefinitionWriter::new(&entries);
    for entry in &entries {
        definitions.write(entry, sink)?;
        if !entry.has_data {
            continue;
        }
        // The files of large objects are followed by a list of them, which is not needed.
        let mut file = next()?;
        while let Some(oid) = large_object_id(&file) {
            write_large_object(oid, &mut file, sink)?;
            file = next()?;
        }
        if entry.kind == "BLOBS" {
            continue;
        }
        if *file.path_bytes() != *entry.file {
            return Err(Error::failed("the files of the archive are not in the order that pg_dump writes").hint(CONVERT_HINT));
        }
        sink(&mut entry.copy.as_slice().chain(file))?;
    }
    // pg_dump writes a restore script last. Its content is not needed, but reading all of it shows that the archive is complete.
    let mut script = next()?;
    if io::copy(&mut script, &mut io::sink()).map_err(read_error)? == script.size() { Ok(()) } else { Err(cut_off()) }
}

fn large_object_id(file: &tar::Entry<'_, impl Read>) -> Option<u32> {
    let path = file.path_bytes();
    str::from_utf8(&path).ok()?.strip_prefix("blob_")?.strip_suffix(".dat")?.parse().ok()
}

fn write_large_object(oid: u32, bytes: &mut dyn Read, sink: &mut Sink<'_>) -> Result<()> {
    let mut offset = 0;
    loop {
        let mut chunk = Vec::new();
        if Read::take(&mut *bytes, LARGE_OBJECT_CHUNK_BYTES).read_to_end(&mut chunk).map_err(read_error)? == 0 {
            return Ok(());
        }
        let sql = format!("SELECT pg_catalog.lo_put('{oid}', {offset}, pg_catalog.decode('{}', 'hex'));", hex::encode(&chunk));
        sink(&mut sql.as_bytes())?;
        offset += chunk.len();
    }
}

/// Writes the SQL of archive entries, preceded by the settings that pg_restore would write.
struct DefinitionWriter {
    /// Whether `search_path` must be set for each entry. Archives from before PostgreSQL 10.3 have unqualified names.
    needs_search_path: bool,
    /// The value that was last written for each setting.
    settings: BTreeMap<&'static str, String>,
    /// The ids of the large objects in each `BLOB METADATA` entry, keyed by the first id. Since PostgreSQL 17, the grants for
    /// such a group name only its first object.
    groups: BTreeMap<String, Vec<String>>,
}

impl DefinitionWriter {
    fn new(entries: &[Entry]) -> Self {
        let needs_search_path = entries.iter().all(|entry| entry.kind != "SEARCHPATH");
        Self { needs_search_path, settings: BTreeMap::new(), groups: BTreeMap::new() }
    }

    fn write(&mut self, entry: &Entry, sink: &mut Sink<'_>) -> Result<()> {
        let path = if self.needs_search_path { entry.namespace.as_str() } else { "" };
        let settings = [
            ("SESSION AUTHORIZATION", entry.owner.as_str()),
            ("search_path =", path),
            ("default_table_access_method =", entry.access_method.as_str()),
        ];
        for (setting, value) in settings {
            if !value.is_empty() && self.settings.insert(setting, value.to_owned()).is_none_or(|previous| previous != value) {
                sink(&mut format!("SET {setting} {};", quote_identifier(value)).as_bytes())?;
            }
        }
        let text = String::from_utf8_lossy(&entry.definition);
        if entry.kind == "BLOB METADATA" {
            let ids: Vec<String> = text.split_whitespace().map(str::to_owned).collect();
            ids.iter().try_for_each(|id| sink(&mut format!("SELECT pg_catalog.lo_create('{id}');").as_bytes()))?;
            self.groups.insert(ids.first().cloned().unwrap_or_default(), ids);
            return Ok(());
        }
        let first = text.split(" LARGE OBJECT ").nth(1).and_then(|rest| rest.split(' ').next()).filter(|_| entry.kind == "ACL");
        match first.and_then(|first| self.groups.get_key_value(first)) {
            Some((first, ids)) => ids.iter().try_for_each(|id| {
                sink(&mut text.replace(&format!(" LARGE OBJECT {first} "), &format!(" LARGE OBJECT {id} ")).as_bytes())
            }),
            None => sink(&mut entry.definition.as_slice()),
        }
    }
}

fn read_toc(input: &mut dyn Read) -> Result<(Header, Vec<Entry>)> {
    let input: &mut dyn Read = &mut Read::take(input, MAX_TOC_BYTES);
    let header = read_header(input)?;
    let entries = (0..read_int(input)?).map(|_| read_entry(input, header)).collect::<Result<_>>()?;
    Ok((header, entries))
}

fn read_header(input: &mut dyn Read) -> Result<Header> {
    let mut start = [0; 11];
    input.read_exact(&mut start).map_err(read_error)?;
    let [.., major, version, _revision, integer_size, offset_size, format] = start;
    if !start.starts_with(ARCHIVE_MAGIC) || major != 1 || !VERSIONS.contains(&version) || integer_size != 4 {
        return Err(
            Error::failed(format!("version {major}.{version} of pg_dump's archive format is not supported")).hint(CONVERT_HINT)
        );
    }
    let compression = match if version >= 15 { read_byte(input)? } else { u8::from(read_int(input)? != 0) } {
        0 => Compression::None,
        1 => Compression::Zlib,
        3 => Compression::Zstd,
        _ => return Err(Error::failed("the archive is compressed with LZ4, which is not supported").hint(CONVERT_HINT)),
    };
    // Skip the creation time (seven integers), the database's name, and the versions of the server and of pg_dump.
    (0..7).try_for_each(|_| read_int(input).map(drop))?;
    skip_strings(input, 3)?;
    Ok(Header { version, offset_size, is_custom: format == 1, compression })
}

fn read_entry(input: &mut dyn Read, header: Header) -> Result<Entry> {
    let (id, has_dumper) = (read_int(input)?, read_int(input)? != 0);
    // Skip the object's catalog, id and name.
    skip_strings(input, 3)?;
    let (kind, _section) = (read_name(input)?, read_int(input)?);
    let (definition, _drop) = (read_string(input)?.unwrap_or_default(), read_string(input)?);
    let (copy, namespace, _tablespace) = (read_string(input)?.unwrap_or_default(), read_name(input)?, read_string(input)?);
    let access_method = if header.version >= 14 { read_name(input)? } else { String::new() };
    if header.version >= 16 {
        let _relation_kind = read_int(input)?;
    }
    let (owner, _with_oids) = (read_name(input)?, read_string(input)?);
    // Skip the ids of the entries that this one depends on.
    while read_string(input)?.is_some() {}
    let (has_data, file) = if header.is_custom {
        const NO_DATA: u8 = 3;
        let state = read_byte(input)?;
        (0..header.offset_size).try_for_each(|_| read_byte(input).map(drop))?;
        (state != NO_DATA, Vec::new())
    } else {
        let file = read_string(input)?.unwrap_or_default();
        (!file.is_empty(), file)
    };
    Ok(Entry { id, kind, definition, copy, namespace, access_method, owner, has_data: has_data && has_dumper, file })
}

fn read_byte(input: &mut dyn Read) -> Result<u8> {
    let mut byte = [0];
    input.read_exact(&mut byte).map_err(read_error)?;
    Ok(byte[0])
}

fn read_int(input: &mut dyn Read) -> Result<i64> {
    read_raw_int(input).map_err(read_error)
}

/// Reads an integer, which is stored as a sign byte followed by its magnitude in little-endian order.
fn read_raw_int(input: &mut dyn Read) -> io::Result<i64> {
    let mut bytes = [0; 5];
    input.read_exact(&mut bytes)?;
    let [sign, magnitude @ ..] = bytes;
    Ok(i64::from(u32::from_le_bytes(magnitude)) * if sign == 0 { 1 } else { -1 })
}

/// Reads a string, which is stored as its length followed by its bytes. A negative length gives `None`.
fn read_string(input: &mut dyn Read) -> Result<Option<Vec<u8>>> {
    let Ok(length) = u64::try_from(read_int(input)?) else { return Ok(None) };
    let mut bytes = Vec::new();
    let read = Read::take(input, length).read_to_end(&mut bytes).map_err(read_error)?;
    if read as u64 == length { Ok(Some(bytes)) } else { Err(read_error(ErrorKind::UnexpectedEof.into())) }
}

fn read_name(input: &mut dyn Read) -> Result<String> {
    Ok(String::from_utf8_lossy(&read_string(input)?.unwrap_or_default()).into_owned())
}

fn skip_strings(input: &mut dyn Read, count: usize) -> Result<()> {
    (0..count).try_for_each(|_| read_string(input).map(drop))
}

/// Decompresses one data block and passes its content to `sink`. Afterwards, `input` is positioned at the end of the block.
fn read_block(input: &mut dyn Read, compression: Compression, sink: &mut Sink<'_>) -> Result<()> {
    let mut chunks = ChunkReader { input, left: 0, has_ended: false };
    match compression {
        Compression::None => sink(&mut chunks)?,
        Compression::Zlib => sink(&mut flate2::read::ZlibDecoder::new(&mut chunks))?,
        Compression::Zstd => sink(&mut zstd::Decoder::new(&mut chunks).map_err(read_error)?)?,
    }
    io::copy(&mut chunks, &mut io::sink()).map(drop).map_err(read_error)
}

/// Reads the bytes of a data block, which is stored as length-prefixed chunks. An empty chunk ends the block.
struct ChunkReader<'a> {
    input: &'a mut dyn Read,
    left: u64,
    has_ended: bool,
}

impl Read for ChunkReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.left == 0 && !self.has_ended {
            self.left = read_raw_int(self.input)?.unsigned_abs();
            self.has_ended = self.left == 0;
        }
        if self.has_ended || buffer.is_empty() {
            return Ok(0);
        }
        let length = Read::take(&mut *self.input, self.left).read(buffer)?;
        self.left -= length as u64;
        if length == 0 { Err(ErrorKind::UnexpectedEof.into()) } else { Ok(length) }
    }
}
