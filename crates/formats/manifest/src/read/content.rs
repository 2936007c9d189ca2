//! Loads the content of the files and variables that a stack file names.

use crate::{
    host::{Host, join},
    shape::{Encoding, Origin},
};
use api::{Error, Kind, Result, error::sanitise_message, primitives::text};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use compose::{
    Position,
    limits::{Budget, FILE_BYTES_MAX},
};
use std::io;

/// The prefix of a webhook's signing secret.
const SIGNING_PREFIX: &str = "whsec_";

/// The files and variables that one stack file can refer to.
pub struct Sources<'a> {
    pub host: &'a dyn Host,
    /// The directory that relative paths start at.
    pub directory: &'a str,
    /// What the whole stack has used of its limits.
    pub budget: &'a mut Budget,
}

/// Returns the error for a path that cannot be read.
pub fn read_error(path: &str, error: &io::Error, at: &Position) -> Error {
    match error.kind() {
        io::ErrorKind::NotFound => {
            Error { kind: Kind::NotFound, ..at.error(format!("the file {} does not exist", at.quote(path))) }
        }
        _ => at.error(format!("cannot read {}: {error}", at.quote(path))),
    }
}

impl Sources<'_> {
    /// Reads a file whose path is already resolved. `at` is the place that names it.
    pub fn read(&mut self, path: &str, at: &Position) -> Result<Vec<u8>> {
        let bytes = self.host.read(path).map_err(|error| read_error(path, &error, at))?;
        if bytes.len() > FILE_BYTES_MAX {
            return Err(at.error(format!("the file {} is larger than {} MiB", at.quote(path), FILE_BYTES_MAX >> 20)));
        }
        self.budget.add_text(bytes.len(), at)?;
        Ok(bytes)
    }

    fn variable(&mut self, name: &str, at: &Position) -> Result<Vec<u8>> {
        // Text that does not look like a variable's name may be the secret itself.
        let is_usual = name.bytes().all(|byte| byte.is_ascii_uppercase() || byte.is_ascii_digit() || byte == b'_');
        let shown = if is_usual { at.quote(name) } else { "that is named here".to_owned() };
        let bytes = self.host.variable(name).filter(|bytes| !bytes.is_empty());
        let bytes = bytes.ok_or_else(|| at.error(format!("the environment variable {shown} is not set, or is empty")))?;
        self.budget.add_text(bytes.len(), at)?;
        Ok(bytes)
    }

    /// Returns the content of a file or variable as a string of the API.
    pub fn load(&mut self, name: &str, origin: Origin, encoding: Encoding, at: &Position) -> Result<String> {
        let bytes = match origin {
            Origin::File => self.read(&join(self.directory, name), at)?,
            Origin::Variable => self.variable(name, at)?,
        };
        let decode = || text::decode(&bytes, "its content").map_err(|error| at.error(sanitise_message(error.message)));
        Ok(match encoding {
            Encoding::Exact => match std::str::from_utf8(&bytes) {
                Ok(text) => text.to_owned(),
                Err(_) => return Err(at.error("a config is text in UTF-8: give other files as a secret")),
            },
            Encoding::Text => decode()?,
            Encoding::Trimmed => decode()?.trim().to_owned(),
            Encoding::Bytes => STANDARD.encode(&bytes),
            Encoding::Password => STANDARD.encode(decode()?.trim_end_matches('\n')),
            Encoding::SigningKey => decode()?.trim().trim_start_matches(SIGNING_PREFIX).to_owned(),
        })
    }
}
