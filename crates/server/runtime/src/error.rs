//! The crate's error type and its conversion to the driver's error. Also defines [`StartFailure`], which one process sends to
//! another when a program cannot be started.

use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};

/// An error from a container operation.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// An operation on a file, directory or mount failed.
    #[error("cannot {verb} {}: {cause}", path.display())]
    Io {
        /// The operation, as a verb for the message.
        verb: &'static str,
        path: PathBuf,
        cause: std::io::Error,
    },
    /// A system call that takes no path failed.
    #[error("{what}: {cause}")]
    Call {
        /// The operation that failed.
        what: &'static str,
        cause: std::io::Error,
    },
    /// A temporary failure that may succeed when retried.
    #[error("{0}")]
    Retryable(String),
    /// A container's program could not be started.
    #[error("{}", .0.message)]
    StartFailed(StartFailure),
    /// Any other failure. It is not retried.
    #[error("{0}")]
    Text(String),
}

pub type Result<T, E = Error> = std::result::Result<T, E>;

impl Error {
    pub fn io(verb: &'static str, path: &Path, cause: impl Into<std::io::Error>) -> Self {
        Self::Io { verb, path: path.to_owned(), cause: cause.into() }
    }
    pub fn call(what: &'static str, cause: impl Into<std::io::Error>) -> Self {
        Self::Call { what, cause: cause.into() }
    }
    /// Creates an error for the system call that has just failed, from `errno`.
    pub fn errno(what: &'static str) -> Self {
        Self::Call { what, cause: std::io::Error::last_os_error() }
    }
    /// Creates a non-retryable error with this message.
    pub fn text(message: impl Into<String>) -> Self {
        Self::Text(message.into())
    }
}

impl From<Error> for driver::DriverError {
    /// Kernel errors are retryable, because memory, pids or a busy device may become available. Invalid input is fatal.
    fn from(error: Error) -> Self {
        match error {
            Error::Text(sentence) => Self::fatal(sentence),
            Error::StartFailed(StartFailure { code, message, .. }) => Self { exit_code: Some(code), ..Self::fatal(message) },
            other => Self::retryable(other.to_string()),
        }
    }
}

/// The reason why a container's program could not be started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartFailure {
    /// The exit code, as in the shell and Docker: 127 if the program was not found, 126 if it cannot be executed, 125 if the
    /// setup failed.
    pub code: i32,
    /// Whether the failure is temporary, so that a retry may succeed.
    #[serde(default)]
    pub passes: bool,
    pub message: String,
}

impl StartFailure {
    /// Creates a permanent failure for a program that is missing or cannot be executed.
    pub fn permanent(code: i32, message: impl Into<String>) -> Self {
        Self { code, passes: false, message: truncate_message(message.into()) }
    }

    /// Creates a retryable failure (code 125) for an error in the setup before the program is run.
    pub fn setup(message: impl Into<String>) -> Self {
        Self { code: 125, passes: true, message: truncate_message(message.into()) }
    }
}

/// Maximum length of a failure message in bytes. The message may quote user input and must pass through a pipe in one piece, even
/// if JSON escaping turns every byte into six.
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
