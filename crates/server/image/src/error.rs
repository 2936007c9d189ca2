//! The crate's error type, and its conversion to driver errors (retryable or fatal) and registry errors.

use driver::DriverError;
use model::{
    Reason,
    error::{DeniedAccess, RequestPart, printable, sanitise_message},
    image::registry::{Code, OciError},
};
use std::{io, path::Path};

/// An error from an image store operation.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The file system that holds the store is full.
    #[error("no space left on the file system of {0}")]
    NoSpace(String),
    /// The content is invalid. Retrying with the same content will not help.
    #[error("{0}")]
    Content(String),
    /// The request is invalid.
    #[error("{0}")]
    Request(String),
    /// Like [`Error::Request`], for a cause that clients tell from others.
    #[error("{1}")]
    Rejected(Reason, String),
    /// A registry denies access to an image.
    #[error("{}", .0.describe("roost"))]
    Denied(Box<DeniedAccess>),
    /// A remote peer did not respond or broke the connection. Retrying may help.
    #[error("{0}")]
    Remote(String),
    /// A registry is unreachable from this server: its name does not resolve, or there is no route to it.
    #[error("{0}")]
    Unreachable(String),
    /// A system call failed.
    #[error("{what}: {source}")]
    Io {
        /// The operation that failed, including the path.
        what: String,
        /// The underlying I/O error.
        source: io::Error,
    },
}

/// A result with this crate's [`Error`].
pub type Result<T, E = Error> = std::result::Result<T, E>;

impl Error {
    /// Creates an [`Error::Content`]. The message is sanitised, so it may quote untrusted content.
    pub fn content(message: impl Into<String>) -> Self {
        Self::Content(sanitise_message(message))
    }

    /// Creates an [`Error::Request`] with a sanitised message.
    pub fn request(message: impl Into<String>) -> Self {
        Self::Request(sanitise_message(message))
    }

    /// Creates an [`Error::Rejected`] with a sanitised message.
    pub fn rejected(reason: Reason, message: impl Into<String>) -> Self {
        Self::Rejected(reason, sanitise_message(message))
    }

    /// Creates an [`Error::Denied`]. `said` is the registry's own message, which is sanitised.
    pub fn denied(registry: &str, image: Option<String>, said: Option<String>) -> Self {
        Self::Denied(Box::new(DeniedAccess { registry: registry.to_owned(), image, said: said.map(sanitise_message) }))
    }
}

/// Whether the error means that a file system is full or a disk quota is exceeded.
pub fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Returns a `map_err` function that reports "cannot `doing` `path`" with the cause. A full disk becomes [`Error::NoSpace`].
pub fn io_error<'a>(doing: &'a str, path: &'a Path) -> impl Fn(io::Error) -> Error + 'a {
    move |source| match is_full(&source) {
        true => Error::NoSpace(path.display().to_string()),
        false => Error::Io { what: format!("cannot {doing} {}", path.display()), source },
    }
}

impl From<Error> for DriverError {
    fn from(error: Error) -> Self {
        let retryable = matches!(error, Error::NoSpace(_) | Error::Remote(_) | Error::Io { .. });
        let reason = match &error {
            Error::Rejected(reason, _) => Some(*reason),
            _ => None,
        };
        let part = match &error {
            Error::Denied(denied) => {
                Some(Box::new(RequestPart { denied: Some(DeniedAccess::clone(denied)), ..RequestPart::default() }))
            }
            _ => None,
        };
        Self { retryable, reason, part, ..Self::fatal(printable(error.to_string())) }
    }
}

/// Converts the error to the registry API's error for clients.
impl From<Error> for OciError {
    fn from(error: Error) -> Self {
        let code = match &error {
            Error::NoSpace(_) => Code::SizeInvalid,
            _ => Code::Unknown,
        };
        Self::new(code, error.to_string())
    }
}
