//! The output of programs as Docker sends it.

use api::{Timestamp, stream::LogLine};

/// Returns the bytes behind the header that tells standard output from standard error.
pub fn frame(is_stderr: bool, bytes: &[u8]) -> Vec<u8> {
    let length = u32::try_from(bytes.len()).unwrap_or(u32::MAX).to_be_bytes();
    [&[if is_stderr { 2 } else { 1 }, 0, 0, 0], &length[..], bytes].concat()
}

/// Which output a client has asked for, and in which form.
#[derive(Clone, Copy, Debug, Default)]
pub struct LogFormat {
    pub stdout: bool,
    pub stderr: bool,
    /// Whether the output is that of a terminal, which has no frames.
    pub terminal: bool,
    pub timestamps: bool,
    /// The time after which log lines are left out.
    pub until: Option<Timestamp>,
}

impl LogFormat {
    /// Returns the response's content type in a minor version of the API.
    pub const fn content_type(&self, version: u32) -> &'static str {
        if self.terminal || version < 42 {
            "application/vnd.docker.raw-stream"
        } else {
            "application/vnd.docker.multiplexed-stream"
        }
    }

    /// Encodes some output, unless the client has not asked for its stream.
    pub fn bytes(&self, is_stderr: bool, bytes: &[u8]) -> Option<Vec<u8>> {
        let is_wanted = if is_stderr { self.stderr } else { self.stdout };
        (is_wanted && !bytes.is_empty()).then(|| if self.terminal { bytes.to_vec() } else { frame(is_stderr, bytes) })
    }

    /// Encodes a line of a log. `details` comes between the time and the text.
    pub fn line(&self, line: &LogLine, details: &str) -> Option<Vec<u8>> {
        if self.until.is_some_and(|until| line.at > until) {
            return None;
        }
        let time = if self.timestamps { crate::time::format(line.at) + " " } else { String::new() };
        let end = match line.partial {
            true => "",
            false if self.terminal && !line.message.ends_with('\r') => "\r\n",
            false => "\n",
        };
        self.bytes(line.stderr, format!("{time}{details}{}{end}", line.message).as_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_terminal_has_no_frames() {
        let line = LogLine { at: Timestamp(5), stderr: true, message: "hi".to_owned(), partial: false };
        let format = LogFormat { stderr: true, ..LogFormat::default() };
        assert_eq!(format.line(&line, "").unwrap(), b"\x02\0\0\0\0\0\0\x03hi\n");
        assert_eq!(LogFormat { terminal: true, ..format }.line(&line, "").unwrap(), b"hi\r\n");
        assert_eq!(LogFormat { until: Some(Timestamp(4)), ..format }.line(&line, ""), None);
        assert_eq!(format.bytes(false, b"hi"), None);
    }
}
