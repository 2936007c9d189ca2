//! Detects a dump's format from its content, decompresses it, and converts UTF-16 and CR or CRLF line endings.

use crate::read_error;
use api::{Error, Result};
use std::io::{self, BufRead, BufReader, Cursor, Read};

/// The number of bytes that are read at a time, and that are examined to detect the format.
const CHUNK_BYTES: usize = 64 << 10;
/// Maximum layers of compression. Web servers sometimes compress a compressed export again.
const MAX_COMPRESSION_LAYERS: usize = 3;
/// Maximum memory for unpacking xz, in KiB: `xz -9` needs 65 MiB.
const MAX_XZ_MEMORY_KIB: u32 = 256 << 10;
/// The base-2 logarithm of the largest window that `zstd --long` uses.
const ZSTD_WINDOW_LOG: u32 = 31;

pub const BOM: &[u8] = b"\xef\xbb\xbf";
pub const ARCHIVE_MAGIC: &[u8] = b"PGDMP";

pub type Stream<'a> = Box<dyn BufRead + 'a>;

/// An uncompressed dump.
pub enum Source<'a> {
    Text(Text<'a>),
    Archive(Archive<'a>),
}

/// SQL with LF line ends.
pub struct Text<'a> {
    pub stream: Stream<'a>,
    /// Whether the file was UTF-16. The text is then UTF-8, whatever encoding the dump declares.
    pub is_transcoded: bool,
}

/// An archive of pg_dump.
pub enum Archive<'a> {
    Custom(Stream<'a>),
    Tar(Stream<'a>),
}

pub fn open<'a>(input: impl Read + 'a) -> Result<Source<'a>> {
    let (mut head, mut stream) = peek(input)?;
    for _ in 0..MAX_COMPRESSION_LAYERS {
        (head, stream) = match head.as_slice() {
            [0x1f, 0x8b, ..] => peek(flate2::bufread::MultiGzDecoder::new(stream))?,
            [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => {
                peek(zstd_decoder(stream).map_err(read_error)?)?
            }
            [0xfd, b'7', b'z', b'X', b'Z', 0, ..] => peek(lzma_rust2::XzReader::new_mem_limit(stream, true, MAX_XZ_MEMORY_KIB))?,
            [b'B', b'Z', b'h', b'1'..=b'9', ..] => peek(bzip2::bufread::MultiBzDecoder::new(stream))?,
            _ => break,
        };
    }
    let is_tar = head.get(257..262) == Some(b"ustar".as_slice()) && head.get(99) == Some(&0);
    let unsupported = |what: &str, hint: &str| Err(Error::failed(format!("the file is {what}")).hint(hint));
    match head.as_slice() {
        [] => Err(Error::failed("the dump is empty")),
        start if start.starts_with(ARCHIVE_MAGIC) => Ok(Source::Archive(Archive::Custom(stream))),
        start if is_tar && start.starts_with(b"toc.dat\0") => Ok(Source::Archive(Archive::Tar(stream))),
        _ if is_tar => unsupported("a tar archive that pg_dump did not make", "unpack it, and restore the dump that it contains"),
        [b'P', b'K', 3, 4, ..] => unsupported("a zip archive", "unzip it, and restore the dump that it contains"),
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => unsupported("in UTF-32", "save it as UTF-8"),
        [0xff, 0xfe, ..] | [1..=0x7f, 0, 1..=0xff, 0, ..] => open_text(Filter::new(stream, utf16(u16::from_le_bytes)), true),
        [0xfe, 0xff, ..] | [0, 1..=0x7f, 0, 1..=0xff, ..] => open_text(Filter::new(stream, utf16(u16::from_be_bytes)), true),
        _ => open_text(stream, false),
    }
}

fn zstd_decoder<'a>(stream: Stream<'a>) -> io::Result<impl Read + 'a> {
    let mut decoder = zstd::Decoder::with_buffer(stream)?;
    decoder.window_log_max(ZSTD_WINDOW_LOG)?;
    Ok(decoder)
}

/// Returns the first bytes of the input, and a stream that still yields the whole input.
fn peek<'a>(mut input: impl Read + 'a) -> Result<(Vec<u8>, Stream<'a>)> {
    let mut head = Vec::new();
    input.by_ref().take(CHUNK_BYTES as u64).read_to_end(&mut head).map_err(read_error)?;
    Ok((head.clone(), Box::new(BufReader::with_capacity(CHUNK_BYTES, Cursor::new(head).chain(input)))))
}

/// Opens a plain SQL dump. CR or CRLF line endings are converted to LF only if every line at the start of the file has them. In
/// any other file, a CR is treated as part of a value.
fn open_text<'a>(input: impl Read + 'a, is_transcoded: bool) -> Result<Source<'a>> {
    let (head, mut stream) = peek(input)?;
    if head.strip_prefix(BOM).unwrap_or(&head).starts_with(ARCHIVE_MAGIC) {
        return Err(Error::failed("the file is an archive of pg_dump that was saved as text, as > in PowerShell does")
            .hint("make the dump again, and let pg_dump write the file with --file"));
    }
    let mut line_ends = memchr::memchr_iter(b'\n', &head).peekable();
    let has_lf = line_ends.peek().is_some();
    if has_lf && line_ends.all(|at| head[..at].ends_with(b"\r")) {
        stream = Box::new(Filter::new(stream, from_crlf));
    } else if !has_lf && (head.starts_with(b"--") && head.contains(&b'\r') || memchr::memmem::find(&head, b";\r").is_some()) {
        stream = Box::new(Filter::new(stream, from_cr));
    }
    Ok(Source::Text(Text { stream, is_transcoded }))
}

fn from_crlf(input: &[u8], is_last: bool, output: &mut Vec<u8>) -> io::Result<usize> {
    let length = input.len() - usize::from(!is_last && input.ends_with(b"\r"));
    let mut start = 0;
    for at in memchr::memmem::find_iter(&input[..length], b"\r\n") {
        output.extend_from_slice(&input[start..at]);
        start = at + 1;
    }
    output.extend_from_slice(&input[start..length]);
    Ok(length)
}

fn from_cr(input: &[u8], _: bool, output: &mut Vec<u8>) -> io::Result<usize> {
    output.extend(input.iter().map(|&byte| if byte == b'\r' { b'\n' } else { byte }));
    Ok(input.len())
}

fn utf16(unit: fn([u8; 2]) -> u16) -> impl Fn(&[u8], bool, &mut Vec<u8>) -> io::Result<usize> {
    move |input, _, output| {
        let mut units: Vec<u16> = input.as_chunks::<2>().0.iter().map(|pair| unit(*pair)).collect();
        units.pop_if(|last| (0xd800..0xdc00).contains(&*last));
        let text = String::from_utf16(&units).map_err(|_| io::Error::other("it is not valid UTF-16"))?;
        output.extend_from_slice(text.as_bytes());
        Ok(units.len() * 2)
    }
}

/// A reader that converts a stream in chunks. `convert` receives the pending input and whether the stream has ended, and returns
/// the number of bytes that it consumed.
struct Filter<'a, F> {
    input: Stream<'a>,
    convert: F,
    pending: Vec<u8>,
    output: Vec<u8>,
    position: usize,
}

impl<'a, F: Fn(&[u8], bool, &mut Vec<u8>) -> io::Result<usize>> Filter<'a, F> {
    fn new(input: Stream<'a>, convert: F) -> Self {
        Self { input, convert, pending: Vec::new(), output: Vec::new(), position: 0 }
    }
}

impl<F: Fn(&[u8], bool, &mut Vec<u8>) -> io::Result<usize>> BufRead for Filter<'_, F> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        while self.position == self.output.len() {
            self.output.clear();
            self.position = 0;
            let is_last = self.input.by_ref().take(CHUNK_BYTES as u64).read_to_end(&mut self.pending)? == 0;
            let used = (self.convert)(&self.pending, is_last, &mut self.output)?;
            self.pending.drain(..used);
            match (is_last, self.pending.is_empty()) {
                (true, true) => break,
                (true, false) => return Err(io::ErrorKind::UnexpectedEof.into()),
                (false, _) => {}
            }
        }
        Ok(&self.output[self.position..])
    }

    fn consume(&mut self, length: usize) {
        self.position += length;
    }
}

impl<F: Fn(&[u8], bool, &mut Vec<u8>) -> io::Result<usize>> Read for Filter<'_, F> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.fill_buf()?.read(buffer)?;
        self.consume(length);
        Ok(length)
    }
}
