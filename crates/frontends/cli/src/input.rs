//! Opens the files that users name, and reads them through [`api::primitives::text`].

use api::{Error, Result, primitives::text};
use std::{fs::File, io, path::Path};

const STDIN: &str = "standard input";

/// Returns the name to show for a file in messages: its path, or "standard input" for `-`.
pub fn name(file: impl AsRef<Path>) -> String {
    if is_stdin(file.as_ref()) { STDIN.to_owned() } else { file.as_ref().display().to_string() }
}

fn is_stdin(file: &Path) -> bool {
    file.as_os_str() == "-"
}

/// The error for a file that cannot be opened or read.
pub fn read_error(file: &str, error: &io::Error) -> Error {
    match error.kind() {
        io::ErrorKind::NotFound => Error::not_found(format!("there is no {file} on this machine")),
        _ => Error::failed(format!("cannot read {file}: {error}")),
    }
}

/// Reads the raw bytes of a file, or of standard input for `-`.
pub fn bytes(file: impl AsRef<Path>) -> Result<Vec<u8>> {
    let (file, name) = (file.as_ref(), name(&file));
    if is_stdin(file) {
        return text::read_bytes(io::stdin(), &name);
    }
    text::read_bytes(File::open(file).map_err(|error| read_error(&name, &error))?, &name)
}

/// Reads and decodes the text of a file, or of standard input for `-`.
pub fn text(file: impl AsRef<Path>) -> Result<String> {
    text::decode(&bytes(&file)?, &name(&file))
}

/// Reads a passphrase from a file, without its trailing line breaks.
///
/// Valid UTF-8 is not normalised, because data may already be encrypted with exactly these bytes. The manager and restic each
/// remove a byte order mark and trailing spaces themselves.
pub fn passphrase(file: &str) -> Result<String> {
    let passphrase = String::from_utf8(bytes(file)?).or_else(|other| text::decode(other.as_bytes(), &name(file)))?;
    if passphrase.contains('\0') {
        crate::output::message::note(&format!(
            "warning: {} contains NUL bytes, like UTF-16 without a byte order mark, so this passphrase cannot be typed",
            name(file)
        ));
    }
    Ok(passphrase.trim_end_matches(['\r', '\n']).to_owned())
}
