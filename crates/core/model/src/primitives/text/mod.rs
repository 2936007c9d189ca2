//! The reader for text that users supply: files, standard input and JSON bodies.
//!
//! Input with a byte order mark, with CRLF or CR line ends, or in UTF-16 gives the same text as plain UTF-8. For any other
//! encoding, the error states the input's name, the line and the cause. Errors never quote the content, which may be a secret.

use crate::{Error, Kind, Result};
use std::{borrow::Cow, io::Read};

/// Maximum size of a file that is read into memory, in bytes.
pub const SIZE_MAX: u64 = 2 << 20;

/// The byte order mark.
pub const BOM: char = '\u{feff}';

const MIXED_ENCODING_ERROR: &str = "the file mixes UTF-8 and UTF-16, as after >> in Windows PowerShell";

/// Reads all bytes of `source`, and stops with an error as soon as there are more than [`SIZE_MAX`].
pub fn read_bytes(source: impl Read, name: &str) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let read = source.take(SIZE_MAX + 1).read_to_end(&mut bytes);
    read.map_err(|error| Error::failed(format!("cannot read {name}: {error}")))?;
    if bytes.len() as u64 > SIZE_MAX {
        return Err(Error::usage(format!("{name} is too large: Roost reads at most {} MiB", SIZE_MAX >> 20)));
    }
    Ok(bytes)
}

/// Reads and decodes all of `source`. Errors call it `name`.
pub fn read(source: impl Read, name: &str) -> Result<String> {
    decode(&read_bytes(source, name)?, name)
}

/// Decodes UTF-8 or UTF-16, and [normalises](normalise) the text.
pub fn decode(bytes: &[u8], name: &str) -> Result<String> {
    let decoded = match detect_encoding(bytes) {
        Encoding::Utf8 => decode_utf8(bytes),
        Encoding::Utf16(unit) => decode_utf16(bytes, unit),
        Encoding::Utf32 => Err(Undecodable { before: String::new(), cause: "the file is in UTF-32" }),
    };
    decoded.map(|text| normalise(&text).into_owned()).map_err(|Undecodable { before, cause }| {
        let line = normalise(&before).matches('\n').count() + 1;
        Error::usage(format!("{name}, line {line}: {cause}")).hint("save the file as UTF-8")
    })
}

/// Turns line ends into LF, and removes byte order marks at the start of lines, which `cat` leaves when it joins files.
///
/// A lone CR is a line end only if the text has at least as many lone CRs as LFs. Otherwise it is content, as in the shell
/// command `tr -d '^M'`.
pub fn normalise(text: &str) -> Cow<'_, str> {
    if !text.contains(['\r', BOM]) {
        return text.into();
    }
    let lines = text.split_inclusive('\n').flat_map(|line| match line.strip_suffix('\n') {
        Some(line) => [line.trim_end_matches('\r'), "\n"],
        None => [line, ""],
    });
    let mut text: String = lines.collect();
    if text.matches('\r').count() >= text.matches('\n').count() {
        text = text.replace('\r', "\n");
    } else if text.ends_with('\r') {
        text = format!("{}\n", text.trim_end_matches('\r'));
    }
    text.split_inclusive('\n').map(|line| line.trim_start_matches(BOM)).collect::<String>().into()
}

/// One entry of a file that has one entry per line.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Entry<'a> {
    /// The name of the file.
    pub file: &'a str,
    /// The line number, from 1.
    pub line: usize,
    /// The line without its indentation.
    pub text: &'a str,
}

impl Entry<'_> {
    /// An error that names the file and the line, but not the content.
    pub fn error(&self, cause: &str) -> Error {
        Error::usage(format!("{}, line {}: {cause}", self.file, self.line))
    }
}

/// Splits decoded text into entries, without empty lines and `#` comments.
///
/// A CR or byte order mark inside a line is refused: it shows that two lines were joined, and the second would be lost.
pub fn entries<'a>(text: &'a str, file: &'a str) -> Result<Vec<Entry<'a>>> {
    let mut entries = Vec::new();
    for (text, line) in text.lines().zip(1..) {
        let entry = Entry { file, line, text: text.trim_start() };
        if entry.text.contains('\r') {
            return Err(entry.error("the line contains a carriage return: the file mixes CR and LF line ends"));
        }
        if entry.text.contains(BOM) {
            return Err(entry.error("the line contains a byte order mark, as when files are joined without a line end"));
        }
        if !entry.text.is_empty() && !entry.text.starts_with('#') {
            entries.push(entry);
        }
    }
    Ok(entries)
}

/// Parses JSON in any encoding that [`decode`] accepts.
pub fn json<T: serde::de::DeserializeOwned>(bytes: &[u8], name: &str) -> Result<T> {
    let is_plain = !bytes.iter().take(2).any(|byte| *byte == 0 || !byte.is_ascii());
    let parsed = if is_plain { serde_json::from_slice(bytes) } else { crate::json::from_str(&decode(bytes, name)?) };
    parsed.map_err(|error| {
        let verdict = if error.is_data() { "does not fit" } else { "is not JSON" };
        Error::new(Kind::Usage, format!("{name} {verdict}: {}", without_value(&error.to_string())))
    })
}

/// Removes the value from serde's message `invalid type: string "value", expected …`.
fn without_value(message: &str) -> String {
    let shortened = message.rsplit_once(", expected ").filter(|_| message.starts_with("invalid type: "));
    let shortened = shortened.map(|(found, expected)| (found.split(['"', '`']).next().unwrap_or(found).trim_end(), expected));
    shortened.map_or_else(|| message.to_owned(), |(found, expected)| format!("{found}, expected {expected}"))
}

/// Converts two bytes to a UTF-16 code unit, in the file's byte order.
type ReadUnit = fn([u8; 2]) -> u16;

enum Encoding {
    Utf8,
    Utf16(ReadUnit),
    Utf32,
}

/// Without a byte order mark, UTF-16 is recognised by the zero byte in each of its first two characters.
fn detect_encoding(bytes: &[u8]) -> Encoding {
    match bytes {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => Encoding::Utf32,
        [0xff, 0xfe, ..] | [1..=0x7f, 0, 1..=0xff, 0, ..] => Encoding::Utf16(u16::from_le_bytes),
        [0xfe, 0xff, ..] | [0, 1..=0x7f, 0, 1..=0xff, ..] => Encoding::Utf16(u16::from_be_bytes),
        _ => Encoding::Utf8,
    }
}

/// Why decoding stopped, with the text up to that place.
struct Undecodable {
    before: String,
    cause: &'static str,
}

fn decode_utf8(bytes: &[u8]) -> Result<String, Undecodable> {
    let valid = bytes.utf8_chunks().next().map_or("", |chunk| chunk.valid());
    let text = valid.split('\0').next().unwrap_or(valid);
    let cause = match &bytes[text.len()..] {
        [] => return Ok(text.to_owned()),
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [0, 1..=0xff, 0, ..] => MIXED_ENCODING_ERROR,
        [0, ..] => "the line contains a NUL byte, so the file is not text",
        _ => "the line is not valid UTF-8",
    };
    Err(Undecodable { before: text.to_owned(), cause })
}

fn decode_utf16(bytes: &[u8], unit: ReadUnit) -> Result<String, Undecodable> {
    let (pairs, odd) = bytes.as_chunks::<2>();
    let (mut text, mut offset) = (String::new(), 0);
    for decoded in char::decode_utf16(pairs.iter().copied().map(unit)) {
        let cause = match decoded {
            _ if text.ends_with('\n') && starts_with_ascii_line(&bytes[offset..]) => MIXED_ENCODING_ERROR,
            Ok('\0') => "the line contains a NUL character, so the file is not text",
            Ok('\u{fffe}') | Err(_) => "the line is not valid UTF-16",
            Ok(character) => {
                text.push(character);
                offset += 2 * character.len_utf16();
                continue;
            }
        };
        return Err(Undecodable { before: text, cause });
    }
    // A tool that knows only UTF-8 may have appended a one-byte line feed to the UTF-16 text.
    match odd {
        [] | [b'\n'] => Ok(text),
        _ => Err(Undecodable { before: text, cause: "the file ends in the middle of a UTF-16 character" }),
    }
}

/// Whether the bytes start with a line of at least two ASCII characters, or consist of at least four. Decoded as UTF-16, these
/// would read as CJK characters.
fn starts_with_ascii_line(bytes: &[u8]) -> bool {
    let length = bytes.iter().take_while(|byte| matches!(byte, b' '..=b'~' | b'\t')).count();
    match bytes.get(length) {
        Some(b'\n' | b'\r') => length >= 2,
        None => length >= 4,
        Some(_) => false,
    }
}

#[cfg(test)]
mod tests;
