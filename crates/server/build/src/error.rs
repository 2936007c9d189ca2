//! Build errors, with the source line of the step that failed.

use driver::DriverError;
use model::error::{FailedCommand, RequestPart};
use nix::errno::Errno;
use std::{io, path::Path};

/// The number of trailing output lines that are shown when a command fails.
pub const LAST_LINES: usize = 20;

/// Why a build failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The Dockerfile or recipe is invalid.
    #[error("{0}")]
    Recipe(#[from] recipe::Error),
    /// A base image does not exist and cannot be pulled.
    #[error("{place}: no image {name}, and it cannot be pulled: {why}")]
    NoImage {
        /// The file and line that refer to the image.
        place: String,
        /// The image's name.
        name: String,
        /// The reason why the pull failed.
        why: String,
    },
    /// A step failed, for example because a file that it names is missing.
    #[error("{place}: {message}")]
    Step {
        /// The file and line of the step.
        place: String,
        message: String,
        /// Whether the user's Dockerfile or recipe is at fault, rather than the system.
        usage: bool,
    },
    /// A `RUN` command exited with a non-zero code or could not run.
    #[error("{place}: {command} {how}")]
    Command {
        /// The file and line of the step.
        place: String,
        line: u32,
        /// The instruction's source text, on one line.
        command: String,
        /// A description of the failure, such as the exit code.
        how: String,
        /// The exit code, if the command exited by itself.
        exit_code: Option<i32>,
        /// The last lines of the command's output.
        last: Vec<String>,
    },
    /// The kernel killed a process of a `RUN` command for lack of memory.
    #[error("{command}")]
    OutOfMemory {
        /// The [`Error::Command`] that names the step and the limit.
        command: Box<Self>,
        /// What the user can do about it.
        hint: &'static str,
        /// Whether other builds held much of the memory, so that the command may succeed after them.
        was_crowded: bool,
    },
    /// A driver call failed.
    #[error("{}", .0.message)]
    Driver(#[from] DriverError),
    /// The build request is invalid.
    #[error("{}", .0.message)]
    Request(#[from] model::Error),
    /// An I/O operation failed.
    #[error("{what}: {source}")]
    Io {
        /// The operation that failed.
        what: String,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// A user error that has no file and line yet. [`Error::with_place`] turns it into [`Error::Step`].
    #[error("{0}")]
    Invalid(String),
    /// The build was cancelled, because the client disconnected or another stage failed.
    #[error("the build was cancelled")]
    Cancelled,
}

/// A result with this crate's [`Error`].
pub type Result<T, E = Error> = std::result::Result<T, E>;

impl Error {
    /// Returns a `map_err` function that wraps an I/O error with the operation `what`.
    pub fn io(what: impl Into<String>) -> impl FnOnce(io::Error) -> Self {
        let what = what.into();
        move |source| Self::Io { what, source }
    }

    /// Like [`Self::io`], for an `Errno` from a system call.
    pub fn errno(what: impl Into<String>) -> impl FnOnce(Errno) -> Self {
        let what = what.into();
        move |error| Self::Io { what, source: error.into() }
    }

    /// Adds the source file and line to an error that does not have them yet.
    pub fn with_place(self, place: &str) -> Self {
        let step = |message: String, usage| Self::Step { place: place.to_owned(), message, usage };
        match self {
            Self::Invalid(sentence) => step(sentence, true),
            Self::Driver(error) => step(error.message, false),
            Self::Io { .. } => step(self.to_string(), false),
            other => other,
        }
    }
}

/// Formats "cannot `doing` `path`", the context for an I/O error.
pub fn io_context(doing: &str, path: &Path) -> String {
    format!("cannot {doing} {}", path.display())
}

impl From<Error> for model::Error {
    fn from(error: Error) -> Self {
        let sentence = error.to_string();
        match error {
            Error::Recipe(error) => error.into(),
            Error::Request(error) => error,
            Error::OutOfMemory { command, hint, .. } => Self::from(*command).hint(hint),
            Error::NoImage { .. } => Self::not_found(sentence),
            Error::Step { usage: true, .. } | Error::Invalid(_) => Self::usage(sentence),
            Error::Command { place, line, command, exit_code, last, .. } => {
                let command = exit_code.map(|exit_code| FailedCommand { place, instruction: command, exit_code });
                Self { details: last, ..Self::failed(sentence) }.with_part(RequestPart {
                    kind: None,
                    line: Some(line),
                    command,
                    denied: None,
                })
            }
            Error::Step { .. } | Error::Driver(_) | Error::Io { .. } | Error::Cancelled => Self::failed(sentence),
        }
    }
}

impl From<Error> for DriverError {
    fn from(error: Error) -> Self {
        match error {
            Error::Driver(error) => error,
            other => Self::retryable(other.to_string()),
        }
    }
}
