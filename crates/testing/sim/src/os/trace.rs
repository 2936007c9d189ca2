//! The record of a run: what happened, a digest of every step, and the invariants that were broken.

use super::{CURRENT, DIRECTORY, elapsed};
use std::{cell::RefCell, fmt::Display, time::Duration};

/// The number of lines that are shown when a test fails.
const TAIL_LINES: usize = 150;
/// The multiplier of the FNV-1a hash.
const FNV_PRIME: u64 = 0x100_0000_01b3;

thread_local! {
    static TRACE: RefCell<Trace> = const { RefCell::new(Trace { lines: Vec::new(), failures: Vec::new(), steps: 0, digest: 0 }) };
}

/// What happened in a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Trace {
    /// The requests, faults, commits and log messages, each with its simulated time and its process.
    pub lines: Vec<String>,
    /// The lines that report a broken invariant.
    pub failures: Vec<String>,
    /// How often a task ran.
    pub steps: u64,
    /// A hash of all lines, and of the process and time of every step.
    pub digest: u64,
}

impl Trace {
    /// Returns the last lines as one text.
    pub fn tail(&self) -> String {
        self.lines[self.lines.len().saturating_sub(TAIL_LINES)..].join("\n")
    }

    fn mix(&mut self, value: u64) {
        self.digest = (self.digest ^ value).wrapping_mul(FNV_PRIME);
    }
}

/// Adds a line to the trace.
pub fn note(text: impl Display) {
    let process = CURRENT.with_borrow(|current| current.as_ref().map(|process| process.name.clone())).unwrap_or_default();
    let mut line = format!("{:8.3} {process:<10} {text}", elapsed().as_secs_f64());
    // The run's directory has a different name each time.
    if let Some(directory) = DIRECTORY.with(|cell| cell.get().map(|path| path.display().to_string())) {
        line = line.replace(&directory, "");
    }
    TRACE.with_borrow_mut(|trace| {
        line.bytes().for_each(|byte| trace.mix(byte.into()));
        trace.lines.push(line);
    });
}

/// Records that an invariant is broken, which fails the run.
pub fn fail(why: impl Display) {
    note(format_args!("FAILED: {why}"));
    TRACE.with_borrow_mut(|trace| trace.failures.extend(trace.lines.last().cloned()));
}

/// Counts the lines so far that contain `text`.
pub fn count_lines(text: &str) -> usize {
    TRACE.with_borrow(|trace| trace.lines.iter().filter(|line| line.contains(text)).count())
}

/// Whether an invariant has been broken in this run.
pub fn has_failed() -> bool {
    TRACE.with_borrow(|trace| !trace.failures.is_empty())
}

pub(super) fn count_step(process: u32, at: Duration) {
    TRACE.with_borrow_mut(|trace| {
        trace.steps += 1;
        trace.mix(process.into());
        trace.mix(at.as_millis() as u64);
    });
}

pub(super) fn take() -> Trace {
    TRACE.take()
}

/// Prints the end of the trace if the thread panics, as it does when an assertion of a test fails.
pub(super) struct PrintOnPanic;

impl Drop for PrintOnPanic {
    fn drop(&mut self) {
        if std::thread::panicking() {
            base::stdio::note(&take().tail());
        }
    }
}
