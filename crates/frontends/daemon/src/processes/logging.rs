//! The log writer of the manager and the agent. It writes to standard error, which is a file on a disk that may be full.
//!
//! *Invariant:* a failed log write never makes a process fail.

use std::{
    io::{self, Write},
    sync::atomic::{AtomicU64, Ordering},
};

/// The number of log lines that have been dropped since the last successful write.
static DROPPED_LINES: AtomicU64 = AtomicU64::new(0);

/// A writer for log lines that never fails. It counts the lines that it cannot write.
pub struct LogWriter;

impl Write for LogWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        write_line(&mut io::stderr().lock(), line, &DROPPED_LINES);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn write_line(to: &mut impl Write, line: &[u8], dropped: &AtomicU64) {
    let before = dropped.swap(0, Ordering::Relaxed);
    let mut said = Ok(());
    if before > 0 {
        // Start with a newline, because part of the last failed line may have been written.
        said = writeln!(to, "\n{before} lines are missing here: the log could not be written");
    }
    if said.and_then(|()| to.write_all(line)).is_err() {
        dropped.fetch_add(before + 1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A fake disk with a capacity in bytes.
    struct Disk(Vec<u8>, usize);

    impl Write for Disk {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let room = self.1.saturating_sub(self.0.len()).min(bytes.len());
            if room == 0 {
                return Err(io::ErrorKind::StorageFull.into());
            }
            self.0.extend_from_slice(&bytes[..room]);
            Ok(room)
        }
        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn dropped_lines_are_counted_and_reported_when_space_is_free_again() {
        let (mut disk, missing) = (Disk(Vec::new(), 8), AtomicU64::new(0));
        for line in ["one\n", "two\n", "three\n", "four\n"] {
            write_line(&mut disk, line.as_bytes(), &missing);
        }
        assert_eq!(missing.load(Ordering::Relaxed), 2);
        disk.1 = 1000;
        write_line(&mut disk, b"five\n", &missing);
        assert_eq!(
            String::from_utf8(disk.0).unwrap(),
            "one\ntwo\n\n2 lines are missing here: the log could not be written\nfive\n"
        );
    }
}
