//! The crate's error: a sentence with its cause, turned into the driver's error at the border; and what a process of ours tells another when
//! a program could not be started.

use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};

/// Why something about a container failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file, directory or mount.
    #[error("cannot {verb} {}: {cause}", path.display())]
    Io {
        /// What was tried.
        verb: &'static str,
        /// On what.
        path: PathBuf,
        /// What the kernel said.
        cause: std::io::Error,
    },
    /// A system call without a path.
    #[error("{what}: {cause}")]
    Call {
        /// What was tried.
        what: &'static str,
        /// What the kernel said.
        cause: std::io::Error,
    },
    /// A sentence about something that may be otherwise later.
    #[error("{0}")]
    Retryable(String),
    /// A program that could not be started.
    #[error("{}", .0.message)]
    StartFailed(StartFailure),
    /// Anything else, a sentence.
    #[error("{0}")]
    Text(String),
}

/// Shorthand.
pub type Result<T, E = Error> = std::result::Result<T, E>;

impl Error {
    /// An operation on a path failed.
    pub fn io(verb: &'static str, path: &Path, cause: impl Into<std::io::Error>) -> Self {
        Self::Io { verb, path: path.to_owned(), cause: cause.into() }
    }
    /// A system call failed.
    pub fn call(what: &'static str, cause: impl Into<std::io::Error>) -> Self {
        Self::Call { what, cause: cause.into() }
    }
    /// A system call has just failed with `errno`.
    pub fn errno(what: &'static str) -> Self {
        Self::Call { what, cause: std::io::Error::last_os_error() }
    }
    /// A sentence.
    pub fn text(message: impl Into<String>) -> Self {
        Self::Text(message.into())
    }
}

impl From<Error> for driver::DriverError {
    /// Whatever the kernel refused may be granted later (memory, processes, a device that is busy); a malformed thing will not heal.
    fn from(error: Error) -> Self {
        match error {
            Error::Text(sentence) => Self::fatal(sentence),
            Error::StartFailed(StartFailure { code, message, .. }) => Self { exit_code: Some(code), ..Self::fatal(message) },
            other => Self::retryable(other.to_string()),
        }
    }
}

/// Why a program could not be started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartFailure {
    /// 127: no such program; 126: it cannot be executed; 125: something before that (the shell's and docker's numbers).
    pub code: i32,
    /// It may go well another time.
    #[serde(default)]
    pub passes: bool,
    /// A sentence.
    pub message: String,
}

impl StartFailure {
    /// The program itself cannot be run.
    pub fn permanent(code: i32, message: impl Into<String>) -> Self {
        Self { code, passes: false, message: truncate_message(message.into()) }
    }

    /// Something went wrong before the program came into play.
    pub fn setup(message: impl Into<String>) -> Self {
        Self { code: 125, passes: true, message: truncate_message(message.into()) }
    }
}

/// Bytes of a refusal's sentence. It may quote what people gave, and has to go through a pipe whole, each byte as six at worst.
const MAX_MESSAGE_BYTES: usize = 600;

fn truncate_message(mut message: String) -> String {
    if message.len() > MAX_MESSAGE_BYTES {
        let end = (0..=MAX_MESSAGE_BYTES).rev().find(|end| message.is_char_boundary(*end)).unwrap_or_default();
        message.truncate(end);
        message.push('…');
    }
    message
}

impl From<Error> for StartFailure {
    fn from(error: Error) -> Self {
        Self { passes: !matches!(error, Error::Text(_)), ..Self::setup(error.to_string()) }
    }
}
