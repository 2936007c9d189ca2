//! Container log files: one JSON object per line, rotated by size.

use super::journal::Journal;
use crate::{Error, Result};
use driver::runtime::LogPosition;
use model::{Timestamp, spec::Logging, stream::LogLine};
use std::{
    fs::{self, File, OpenOptions},
    io::Write as _,
    os::unix::fs::{MetadataExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
};

/// Maximum length of a log entry's text. Longer lines are written in parts.
pub const LINE_BYTES: usize = 16 << 10;
/// The delay in milliseconds after which a partial line, usually a prompt, is written to the log.
const PARTIAL_LINE_DELAY_MS: u64 = 300;

/// The log of one container. Nothing is buffered in memory, so a slow disk eventually blocks the container's writes.
pub struct Log {
    path: PathBuf,
    file: File,
    size: u64,
    config: Logging,
    journal: Option<Journal>,
}

impl Log {
    /// Opens the log for appending. The file is created even if logging is off, because readers use it to track their position.
    pub fn open(path: PathBuf, config: &Logging) -> Result<Self> {
        let file = append(&path)?;
        let size = file.metadata().map_err(|e| Error::io("read", &path, e))?.len();
        Ok(Self { path, file, size, config: config.clone(), journal: None })
    }

    /// Makes the log also send each line to systemd's journal, with these `fields`. Does nothing if `fields` is empty.
    pub fn with_journal(self, fields: &[(String, String)]) -> Result<Self> {
        Ok(Self { journal: (!fields.is_empty()).then(|| Journal::open(fields)).transpose()?, ..self })
    }

    /// Writes encoded lines. Lines that cannot be written are dropped, because a container must survive a full disk.
    pub fn write(&mut self, all: &[u8]) {
        let mut lines = all;
        while !lines.is_empty() && !self.config.off {
            let (some, rest) = lines.split_at(fitting_length(lines, self.config.file_size().0));
            self.write_some(some);
            lines = rest;
        }
        if let Some(journal) = &mut self.journal {
            journal.write(all);
        }
    }

    fn write_some(&mut self, lines: &[u8]) {
        if self.size > 0 && self.size + lines.len() as u64 > self.config.file_size().0 {
            self.rotate();
        }
        match self.file.write_all(lines) {
            Ok(()) => self.size += lines.len() as u64,
            // Remove a partly written line, which would corrupt the next one too.
            Err(_) => drop(self.file.set_len(self.size)),
        }
    }

    /// Returns the position at which the next line will be written.
    pub fn position(&self) -> LogPosition {
        let known = self.file.metadata().map(|meta| LogPosition { inode: meta.ino(), offset: meta.len() });
        known.unwrap_or(LogPosition { inode: 0, offset: self.size })
    }

    fn rotate(&mut self) {
        if self.config.files() == 1 {
            let _ = fs::remove_file(&self.path);
        }
        for number in (1..self.config.files()).rev() {
            let from = if number == 1 { self.path.clone() } else { numbered(&self.path, number - 1) };
            let _ = fs::rename(from, numbered(&self.path, number));
        }
        if let Ok(file) = append(&self.path) {
            (self.file, self.size) = (file, 0);
        }
    }
}

/// Returns the length in bytes of the leading lines that fit whole into `size` bytes. The first line is included even if it is
/// too long.
fn fitting_length(lines: &[u8], size: u64) -> usize {
    let most = usize::try_from(size).unwrap_or(usize::MAX);
    if lines.len() <= most {
        return lines.len();
    }
    let end = lines[..most].iter().rposition(|byte| *byte == b'\n');
    end.or_else(|| lines.iter().position(|byte| *byte == b'\n')).map_or(lines.len(), |end| end + 1)
}

fn append(path: &Path) -> Result<File> {
    OpenOptions::new().create(true).append(true).mode(0o600).open(path).map_err(|e| Error::io("open", path, e))
}

fn numbered(path: &Path, number: u32) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(format!(".{number}"));
    name.into()
}

/// Splits a byte stream into log lines. It buffers at most one partial line, and only the tail of a long one.
pub struct LineSplitter {
    partial: Vec<u8>,
    /// The number of bytes of `partial` that are already in the log.
    logged: usize,
    /// Whether the start of the current line is already in the log, but its end is not.
    open: bool,
    /// The time at which the oldest unlogged byte arrived.
    since: Option<Timestamp>,
    stderr: bool,
}

impl LineSplitter {
    /// Creates a splitter for standard error or standard output.
    pub const fn new(stderr: bool) -> Self {
        Self { partial: Vec::new(), logged: 0, open: false, since: None, stderr }
    }

    /// Adds bytes that were read at time `at`. Appends the encoded complete lines, and parts of long lines, to `out`.
    pub fn feed(&mut self, mut bytes: &[u8], at: Timestamp, out: &mut Vec<u8>) {
        while !bytes.is_empty() {
            let part = &bytes[..bytes.len().min(LINE_BYTES - self.partial.len())];
            let end = part.iter().position(|b| *b == b'\n');
            self.partial.extend_from_slice(&part[..end.unwrap_or(part.len())]);
            bytes = &bytes[end.map_or(part.len(), |end| end + 1)..];
            if end.is_some() {
                self.end(at, out);
            } else if self.partial.len() == LINE_BYTES {
                let whole = self.write_part(at, out);
                self.partial.drain(..whole);
                self.logged = 0;
            } else {
                self.since.get_or_insert(at);
            }
        }
    }

    /// Returns the time at which the buffered partial line must be written.
    pub fn due(&self) -> Option<Timestamp> {
        self.since.map(|since| Timestamp(since.0.saturating_add(PARTIAL_LINE_DELAY_MS)))
    }

    /// Writes the buffered part of the current line.
    pub fn write_unfinished(&mut self, at: Timestamp, out: &mut Vec<u8>) {
        self.logged = self.write_part(at, out);
    }

    /// Returns the current partial line. With `unlogged`, returns only the part that is not in the log yet.
    pub fn unfinished(&self, unlogged: bool) -> &[u8] {
        &self.partial[if unlogged { self.logged } else { 0 }..]
    }

    /// Writes any partial line as a complete line at the end of the stream.
    pub fn finish(&mut self, at: Timestamp, out: &mut Vec<u8>) {
        if self.open || !self.partial.is_empty() {
            self.end(at, out);
        }
    }

    /// Writes the unfinished line to `out`, up to its last complete UTF-8 character. Returns the buffer offset at which that
    /// character ends.
    fn write_part(&mut self, at: Timestamp, out: &mut Vec<u8>) -> usize {
        let whole = whole_characters(&self.partial);
        if whole > self.logged {
            self.write(self.logged..whole, at, out, true);
            self.open = true;
        }
        self.since = None;
        whole
    }

    fn end(&mut self, at: Timestamp, out: &mut Vec<u8>) {
        self.write(self.logged..self.partial.len(), at, out, false);
        (self.logged, self.open, self.since) = (0, false, None);
        self.partial.clear();
        self.partial.shrink_to(LINE_BYTES);
    }

    fn write(&self, range: std::ops::Range<usize>, at: Timestamp, out: &mut Vec<u8>, partial: bool) {
        let text = &self.partial[range];
        // Strip carriage returns. A terminal adds one to each line, and a console that is chained to another terminal adds two.
        let end = if partial { text.len() } else { text.iter().rposition(|b| *b != b'\r').map_or(0, |last| last + 1) };
        let message = String::from_utf8_lossy(&text[..end]).into_owned();
        let line = LogLine { at, stderr: self.stderr, message, partial };
        if serde_json::to_writer(&mut *out, &line).is_ok() {
            out.push(b'\n');
        }
    }
}

/// Returns the length of `bytes` without a truncated UTF-8 character at the end (RFC 3629).
fn whole_characters(bytes: &[u8]) -> usize {
    let lead = bytes.iter().rposition(|byte| byte & 0b1100_0000 != 0b1000_0000).unwrap_or(0);
    let length = match bytes.get(lead) {
        Some(0xc2..=0xdf) => 2,
        Some(0xe0..=0xef) => 3,
        Some(0xf0..=0xf4) => 4,
        _ => 1,
    };
    if lead + length > bytes.len() { lead } else { bytes.len() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn read(bytes: &[u8]) -> Vec<String> {
        bytes
            .split(|b| *b == b'\n')
            .filter(|l| !l.is_empty())
            .map(|l| serde_json::from_slice::<LogLine>(l).unwrap().message)
            .collect()
    }

    proptest! {
        /// The text is logged completely and in order, however the input is split into chunks.
        #[test]
        fn nothing_is_lost_or_doubled(lines in proptest::collection::vec("[a-z ]{0,40}", 0..20), cut in 1usize..50) {
            let text = lines.iter().map(|l| format!("{l}\n")).collect::<String>();
            let (mut splitter, mut out) = (LineSplitter::new(false), Vec::new());
            for chunk in text.as_bytes().chunks(cut) {
                splitter.feed(chunk, Timestamp(1), &mut out);
            }
            splitter.finish(Timestamp(1), &mut out);
            prop_assert_eq!(read(&out), lines);
        }
    }

    fn parsed(bytes: &[u8]) -> Vec<(String, bool)> {
        let lines = bytes.split(|b| *b == b'\n').filter(|l| !l.is_empty());
        lines.map(|l| serde_json::from_slice::<LogLine>(l).unwrap()).map(|line| (line.message, line.partial)).collect()
    }

    #[test]
    fn long_lines_are_written_in_parts_without_a_character_cut_and_memory_is_bounded() {
        for (unit, lead) in [("x", ""), ("é", "a"), ("€", ""), ("😀", "ab")] {
            let line = format!("{lead}{}", unit.repeat(3 * LINE_BYTES / unit.len() + 5));
            let (mut splitter, mut out) = (LineSplitter::new(true), Vec::new());
            for chunk in format!("{line}\nnext\n").as_bytes().chunks(7_001) {
                splitter.feed(chunk, Timestamp(7), &mut out);
            }
            let mut parts = parsed(&out);
            assert_eq!(parts.pop(), Some(("next".to_owned(), false)));
            assert!(parts.len() >= 4 && parts.iter().rev().skip(1).all(|(_, partial)| *partial) && !parts[parts.len() - 1].1);
            assert!(parts.into_iter().map(|(text, _)| text).collect::<String>() == line, "{unit}");
            assert!(splitter.partial.capacity() <= 2 * LINE_BYTES);
        }
    }

    #[test]
    fn an_unfinished_line_is_written_when_it_is_due_and_goes_on_later() {
        let (mut lines, mut out) = (LineSplitter::new(false), Vec::new());
        lines.feed(b"one\nSure? \xc3", Timestamp(100), &mut out);
        assert_eq!(lines.due(), Some(Timestamp(400)));
        lines.write_unfinished(Timestamp(400), &mut out);
        assert_eq!((lines.due(), lines.unfinished(false), lines.unfinished(true)), (None, &b"Sure? \xc3"[..], &b"\xc3"[..]));
        lines.feed(b"\xa9\r\n", Timestamp(900), &mut out);
        lines.feed(b"end", Timestamp(901), &mut out);
        lines.write_unfinished(Timestamp(1300), &mut out);
        lines.finish(Timestamp(1301), &mut out);
        let wanted = [("one", false), ("Sure? ", true), ("é", false), ("end", true), ("", false)];
        assert_eq!(parsed(&out), wanted.map(|(text, partial)| (text.to_owned(), partial)));
    }

    #[test]
    fn invalid_utf8_is_replaced_and_carriage_returns_are_stripped() {
        let (mut splitter, mut out) = (LineSplitter::new(false), Vec::new());
        splitter.feed(b"a\xffb\r\nc\rd\r\r\n\r\nrest", Timestamp(1), &mut out);
        splitter.finish(Timestamp(1), &mut out);
        assert_eq!(read(&out), ["a\u{fffd}b", "c\rd", "", "rest"]);
    }

    #[test]
    fn as_many_files_are_kept_as_asked_for() {
        let write_log = |write_log: Logging| {
            let directory = tempfile::tempdir().unwrap();
            let path = directory.path().join("c.log");
            let mut log = Log::open(path.clone(), &Logging { file_size: Some(model::Bytes(100)), ..write_log }).unwrap();
            for n in 0..50 {
                log.write(format!("line number {n:04}\n").as_bytes());
            }
            let mut names: Vec<_> =
                fs::read_dir(directory.path()).unwrap().map(|e| e.unwrap().file_name().into_string().unwrap()).collect();
            names.sort();
            (names, path, directory)
        };
        let (names, path, _directory) = write_log(Logging::default());
        assert_eq!(names, ["c.log", "c.log.1", "c.log.2"]);
        assert!(fs::metadata(&path).unwrap().len() <= 100);
        let newest = fs::read_to_string(&path).unwrap();
        assert!(newest.ends_with("0049\n"));
        assert!(fs::read_to_string(numbered(&path, 1)).unwrap() > fs::read_to_string(numbered(&path, 2)).unwrap());
        assert_eq!(write_log(Logging { files: Some(5), ..Logging::default() }).0.len(), 5);
        assert_eq!(
            [(b"a\nbb\nc\n", 7), (b"a\nbb\nc\n", 6), (b"a\nbb\nc\n", 1)].map(|(lines, size)| fitting_length(lines, size)),
            [7, 5, 2]
        );
        let (names, path, _directory) = write_log(Logging { files: Some(1), ..Logging::default() });
        assert!(names == ["c.log"] && fs::read_to_string(path).unwrap().ends_with("0049\n"));
        let (names, path, _directory) = write_log(Logging { off: true, ..Logging::default() });
        assert!(names == ["c.log"] && fs::read_to_string(path).unwrap().is_empty());
    }
}
