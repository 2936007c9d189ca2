//! The key sequence with which a user leaves a terminal and keeps its program running.

use api::{Error, Result};
use std::str::FromStr;

/// The first key of the default detach sequence.
const CTRL_P: u8 = 0x10;
/// The second key of the default detach sequence.
const CTRL_Q: u8 = 0x11;

/// The key sequence that detaches from a container. The default is Ctrl-P Ctrl-Q.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DetachKeys {
    keys: [u8; MAX_DETACH_KEYS],
    length: usize,
}

/// The maximum length of a detach sequence.
const MAX_DETACH_KEYS: usize = 8;

impl Default for DetachKeys {
    fn default() -> Self {
        Self { keys: [CTRL_P, CTRL_Q, 0, 0, 0, 0, 0, 0], length: 2 }
    }
}

impl DetachKeys {
    fn keys(&self) -> &[u8] {
        self.keys.get(..self.length).unwrap_or_default()
    }
}

impl FromStr for DetachKeys {
    type Err = Error;
    /// Parses a comma-separated key sequence, such as `ctrl-p,ctrl-q`, `ctrl-\\` or `a,b`.
    fn from_str(text: &str) -> Result<Self> {
        let wrong = || {
            Error::usage(format!("{text:?} is not a valid detach sequence: write letters or ctrl-letters, as in ctrl-p,ctrl-q"))
        };
        let mut all = Self { keys: [0; MAX_DETACH_KEYS], length: 0 };
        for key in text.split(',') {
            let byte = match (key.strip_prefix("ctrl-").map(str::as_bytes), key.as_bytes()) {
                (Some([byte @ (b'a'..=b'z' | b'@' | b'[' | b']' | b'\\' | b'^' | b'_')]), _) => byte.to_ascii_uppercase() & 0x1f,
                (None, [byte]) if byte.is_ascii_graphic() => *byte,
                _ => return Err(wrong()),
            };
            *all.keys.get_mut(all.length).ok_or_else(wrong)? = byte;
            all.length += 1;
        }
        Ok(all)
    }
}

/// Scans the user's input for the detach sequence. Bytes that may start the sequence are held back until later input completes it
/// or rules it out.
#[derive(Default)]
pub struct DetachScanner {
    detach: DetachKeys,
    held: Vec<u8>,
}

impl DetachScanner {
    pub const fn new(detach: DetachKeys) -> Self {
        Self { detach, held: Vec::new() }
    }

    /// Processes input. Returns the bytes to forward to the process, and whether the detach sequence was completed. Any input
    /// after the sequence is discarded.
    pub fn feed(&mut self, bytes: &[u8]) -> (Vec<u8>, bool) {
        let mut passed = Vec::with_capacity(bytes.len() + MAX_DETACH_KEYS);
        for byte in bytes {
            self.held.push(*byte);
            while !self.detach.keys().starts_with(&self.held) {
                passed.push(self.held.remove(0));
            }
            if self.held == self.detach.keys() {
                return (passed, true);
            }
        }
        (passed, false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_detach_sequence_is_found_across_reads_and_other_input_is_forwarded() {
        /// The input chunks, the bytes expected to be forwarded, and whether a detach is expected.
        type Row = (&'static [&'static [u8]], &'static [u8], bool);
        let table: [Row; 7] = [
            (&[b"ls\n"], b"ls\n", false),
            (&[b"a\x10\x11b"], b"a", true),
            (&[b"\x10", b"\x11"], b"", true),
            (&[b"\x10", b"x"], b"\x10x", false),
            (&[b"\x10\x10\x11"], b"\x10", true),
            (&[b"\x11\x10"], b"\x11", false),
            (&[b"\x10\x03\x11"], b"\x10\x03\x11", false),
        ];
        for (typed, passed, detached) in table {
            let mut keys = DetachScanner::default();
            let all: Vec<_> = typed.iter().map(|bytes| keys.feed(bytes)).collect();
            let through: Vec<u8> = all.iter().flat_map(|(bytes, _)| bytes.clone()).collect();
            assert_eq!((through.as_slice(), all.last().is_some_and(|(_, end)| *end)), (passed, detached), "{typed:?}");
        }
    }

    #[test]
    fn the_detach_sequence_is_configurable() {
        let typed = |keys: &str, bytes: &[u8]| DetachScanner::new(keys.parse().unwrap()).feed(bytes);
        assert_eq!(typed("ctrl-a,d", b"x\x01d"), (b"x".to_vec(), true));
        assert_eq!(typed("a,a,b", b"aaab"), (b"a".to_vec(), true));
        assert!(typed("ctrl-\\", b"\x1c").1);
        for bad in ["", "ctrl-", "ctrl-1", "ab", "a,,b", "a,b,c,d,e,f,g,h,i", "\u{e9}"] {
            assert!(bad.parse::<DetachKeys>().is_err(), "{bad}");
        }
    }
}
