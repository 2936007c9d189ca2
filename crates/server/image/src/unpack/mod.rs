//! The confined process that unpacks one layer. Archives are untrusted, so their paths are resolved in a process that can reach
//! only the layer's directory.
//!
//! This helper process runs `main`. It reads an uncompressed tar archive from standard input, and prints one line of JSON
//! ([`Outcome`]) to standard output. The rest of the crate only starts the helper and reads its reply.
//!
//! Setting `trusted.*` extended attributes needs CAP_SYS_ADMIN, which the helper must not have. The helper therefore only reports
//! which directories are opaque. The parent marks them, resolving each path strictly inside the layer and without following
//! links.

mod confine;
mod directories;
mod extract;
pub(crate) mod spawn;

use crate::tarball::TarError;
use serde::{Deserialize, Serialize};
use std::{
    ffi::OsString,
    io::{self, BufReader, Write as _},
    path::Path,
    process::ExitCode,
};

/// The result that the unpack helper reports to its parent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// The archive was unpacked.
    Done(Summary),
    /// The archive was rejected, or unpacking failed.
    Failed {
        message: String,
        /// The category of the failure.
        reason: Reason,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reason {
    /// The disk is full.
    Full,
    /// The archive exceeds the size limit.
    Limit,
    /// The archive is invalid.
    Archive,
    /// A system call failed.
    Call,
}

/// The unpack helper's report on an unpacked layer.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Summary {
    /// The opaque directories, which hide the contents of lower layers. Paths are relative to the layer's root and hex-encoded,
    /// because they need not be UTF-8.
    pub opaque: Vec<String>,
    /// Whether the layer contains a usable init system, so that the image runs as a system container.
    pub init: bool,
    /// The number of entries in the archive.
    pub entries: u64,
    /// Whether the archive had an end marker.
    pub marked_end: bool,
}

/// Why unpacking stopped.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// The archive cannot be read.
    #[error(transparent)]
    Archive(#[from] TarError),
    /// The archive contains an entry that is not allowed.
    #[error("{0}")]
    Refused(String),
    /// The archive exceeds the size limit at this entry.
    #[error("the archive unpacks to more than is allowed: {0} is too much")]
    Limit(String),
    /// A system call failed.
    #[error("cannot {what}: {source}")]
    Call {
        /// The operation that failed.
        what: String,
        /// The underlying I/O error.
        source: io::Error,
    },
}

impl Failure {
    fn reason(&self) -> Reason {
        match self {
            Self::Call { source, .. } if crate::error::is_full(source) => Reason::Full,
            Self::Call { .. } | Self::Archive(TarError::Read(_)) => Reason::Call,
            Self::Limit(_) => Reason::Limit,
            Self::Archive(_) | Self::Refused(_) => Reason::Archive,
        }
    }
}

const BUFFER: usize = 256 << 10;

/// The entry point of the helper. `args` are the absolute path of an empty directory to unpack into, and the limit for the total
/// size of all files in bytes. Confinement is irreversible, so this must run in a dedicated process.
pub fn main(args: Vec<OsString>) -> ExitCode {
    let outcome = match run(&args) {
        Ok(summary) => Outcome::Done(summary),
        Err(failure) => Outcome::Failed { message: failure.to_string(), reason: failure.reason() },
    };
    let line = serde_json::to_string(&outcome).unwrap_or_default();
    match writeln!(io::stdout(), "{line}") {
        Ok(()) if matches!(outcome, Outcome::Done(_)) => ExitCode::SUCCESS,
        _ => ExitCode::FAILURE,
    }
}

fn run(args: &[OsString]) -> Result<Summary, Failure> {
    let [dir, limit] = args else {
        return Err(Failure::Refused(format!("unpack takes a directory and a number of bytes, not {} arguments", args.len())));
    };
    let limit = limit.to_str().and_then(|l| l.parse().ok());
    let limit = limit.ok_or_else(|| Failure::Refused("the second argument of unpack is a number of bytes".to_owned()))?;
    confine::enter(Path::new(dir), limit)?;
    let input = BufReader::with_capacity(BUFFER, io::stdin().lock());
    extract::extract(input, limit)
}
