//! Reads a `RUN` command's output lines and exit status from its console frames (`model::stream`).

use crate::error::{Error, LAST_LINES, Result};
use model::stream::{FRAME_MAX, FrameKind};
use std::{
    cell::RefCell,
    collections::VecDeque,
    io::{ErrorKind, Read},
};

/// The maximum length of an output line, in bytes. Longer lines are split.
const LINE_MAX: usize = 4096;
/// The size of a frame header, which holds the frame's kind and length.
const FRAME_HEADER_BYTES: usize = 5;

/// The outcome of a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommandExit {
    /// The exit code, if one was reported.
    pub code: Option<i32>,
    /// An error message that explains the exit, if there is one.
    pub message: Option<String>,
    /// Whether the kernel killed one of the command's processes for lack of memory. The console does not say so.
    pub oom_killed: bool,
    /// The last lines of the command's output.
    pub last: Vec<String>,
}

/// Splits a byte stream into lines.
#[derive(Default)]
struct Lines(Vec<u8>);

impl Lines {
    fn feed(&mut self, bytes: &[u8], on_line: &dyn Fn(&str)) {
        for byte in bytes {
            if *byte == b'\n' || self.0.len() >= LINE_MAX {
                self.emit_line(on_line);
            }
            if *byte != b'\n' {
                self.0.push(*byte);
            }
        }
    }

    fn emit_line(&mut self, on_line: &dyn Fn(&str)) {
        let line = std::mem::take(&mut self.0);
        let text = String::from_utf8_lossy(&line);
        // Keep only the text after the last carriage return, as a terminal would show for a progress bar.
        on_line(text.trim_end_matches('\r').rsplit('\r').next().unwrap_or_default());
    }

    fn finish(mut self, on_line: &dyn Fn(&str)) {
        if !self.0.is_empty() {
            self.emit_line(on_line);
        }
    }
}

/// Reads a console until it closes, and calls `on_line` for each output line. `is_cancelled` is checked after every read,
/// including reads that time out.
pub fn follow(mut console: impl Read, on_line: &dyn Fn(&str), is_cancelled: &dyn Fn() -> bool) -> Result<CommandExit> {
    let (mut out, mut err, last) = (Lines::default(), Lines::default(), RefCell::new(VecDeque::new()));
    let record_line = |line: &str| {
        on_line(line);
        let mut last = last.borrow_mut();
        last.push_back(line.to_owned());
        if last.len() > LAST_LINES {
            last.pop_front();
        }
    };
    let (mut bytes, mut buffer) = (Vec::new(), vec![0; FRAME_MAX]);
    let (mut code, mut message) = (None, None);
    loop {
        if is_cancelled() {
            return Err(Error::Cancelled);
        }
        match console.read(&mut buffer) {
            Ok(0) => break,
            Ok(length) => bytes.extend_from_slice(&buffer[..length]),
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut | ErrorKind::Interrupted) => {}
            Err(error) => return Err(Error::io("read the command's output")(error)),
        }
        while let Some((kind, payload)) = next_frame(&mut bytes) {
            match FrameKind::from_byte(kind) {
                Some(FrameKind::Stdout) => out.feed(&payload, &record_line),
                Some(FrameKind::Stderr) => err.feed(&payload, &record_line),
                Some(FrameKind::Exit) => {
                    code = payload.get(..4).and_then(|four| four.try_into().ok()).map(i32::from_be_bytes);
                    message =
                        payload.get(4..).filter(|text| !text.is_empty()).map(|text| String::from_utf8_lossy(text).into_owned());
                }
                _ => {}
            }
        }
    }
    out.finish(&record_line);
    err.finish(&record_line);
    Ok(CommandExit { code, message, oom_killed: false, last: last.into_inner().into() })
}

/// Removes the next complete frame from the buffer, and returns its kind and payload.
fn next_frame(bytes: &mut Vec<u8>) -> Option<(u8, Vec<u8>)> {
    let length = bytes.get(1..FRAME_HEADER_BYTES)?.try_into().ok().map(u32::from_be_bytes)?;
    let end = FRAME_HEADER_BYTES + usize::try_from(length).ok()?;
    if bytes.len() < end {
        return None;
    }
    let rest = bytes.split_off(end);
    let whole = std::mem::replace(bytes, rest);
    Some((whole[0], whole[FRAME_HEADER_BYTES..].to_vec()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn framed(kind: FrameKind, payload: &[u8]) -> Vec<u8> {
        let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
        [&[kind as u8][..], &length, payload].concat()
    }

    /// A reader that returns one byte at a time, like a slow connection.
    struct Slow<'a>(&'a [u8]);

    impl Read for Slow<'_> {
        fn read(&mut self, into: &mut [u8]) -> std::io::Result<usize> {
            let length = self.0.len().min(1);
            into[..length].copy_from_slice(&self.0[..length]);
            self.0 = &self.0[length..];
            Ok(length)
        }
    }

    #[test]
    fn output_lines_and_the_exit_code_are_reported() {
        let bytes = [
            framed(FrameKind::Opened, &[0]),
            framed(FrameKind::Stdout, b"one\ntw"),
            framed(FrameKind::Stderr, b"10%\r100%\rbad\r\n"),
            framed(FrameKind::Stdout, b"o\nthree"),
            framed(FrameKind::Exit, &[0, 0, 0, 7]),
        ]
        .concat();
        let told = RefCell::new(Vec::new());
        let ended = follow(Slow(&bytes), &|line| told.borrow_mut().push(line.to_owned()), &|| false).unwrap();
        assert_eq!(told.into_inner(), ["one", "bad", "two", "three"]);
        assert_eq!((ended.code, ended.message), (Some(7), None));
        assert_eq!(ended.last.len(), 4);
    }

    #[test]
    fn only_the_last_lines_are_kept_and_long_ones_are_broken() {
        let text: String = (0..100).map(|n| format!("{n}\n")).collect();
        let bytes = [framed(FrameKind::Stdout, text.as_bytes()), framed(FrameKind::Stdout, &[b'x'; LINE_MAX + 1])].concat();
        let ended = follow(&bytes[..], &|_| {}, &|| false).unwrap();
        assert_eq!((ended.last.len(), ended.code), (LAST_LINES, None));
        assert_eq!(ended.last.last().map(String::as_str), Some("x"));
        assert!(matches!(follow(&bytes[..], &|_| {}, &|| true), Err(Error::Cancelled)));
    }
}
