//! Converts a dump of MariaDB, MySQL or PostgreSQL into a script that loads one database of an instance (a database server that
//! Roost manages).
//!
//! The conversion streams, and holds one statement in memory at a time. It never changes row data. It is not the security
//! boundary: the instance runs the script as an account that has rights in one database only.
//!
//! The script's last line is a comment with the caller's nonce. That line is written only after the whole dump has been read, and
//! the instance loads nothing without it.

mod facts;
mod locale;
mod mysql;
mod postgresql;
mod scanner;
mod script;
mod selection;
mod source;
mod statement;
#[cfg(test)]
mod tests;

pub use facts::InstanceFacts;
pub use locale::Locale;

use api::{Error, Result, resource::db::Engine};
use source::Source;
use std::io::{self, Read, Write};

/// The database that a dump is converted for.
pub struct Target {
    /// The engine of the managed instance that holds the database.
    pub engine: Engine,
    pub database: String,
    /// The users that have privileges in the database.
    pub users: Vec<String>,
    /// The collations, settings and accounts of the instance.
    pub facts: InstanceFacts,
    /// A random word of letters and digits that marks the end of the script.
    pub nonce: String,
    pub options: Options,
}

/// Choices about how a dump is restored.
#[derive(Clone, Default)]
pub struct Options {
    /// The name of the database to restore, if the dump contains several.
    pub source: Option<String>,
    /// Whether the dump may use the administrator's rights.
    pub trusted: bool,
    /// Whether to accept a dump that lacks the closing lines that its dump tool normally writes.
    pub allow_incomplete: bool,
    /// Whether the target keeps its locale and encoding when the dump names others.
    pub keep_locale: bool,
}

/// Reads a dump and writes the script that loads it. Returns notes for the user about anything that was omitted or replaced.
pub fn convert(input: impl Read, output: &mut dyn Write, target: &Target) -> Result<Vec<String>> {
    let script = script::Script::new(output, target);
    match (target.engine, source::open(input)?) {
        (Engine::Mysql, Source::Text(text)) => mysql::convert(text, script),
        (Engine::Mysql, Source::Archive(_)) => Err(wrong_engine("an archive of pg_dump", "MariaDB")),
        (Engine::Postgresql, source) => postgresql::convert(source, script),
    }
}

fn wrong_engine(found: &str, engine: &str) -> Error {
    Error::failed(format!("the file is {found}, and the instance runs {engine}"))
}

fn read_error(error: io::Error) -> Error {
    match error.kind() {
        io::ErrorKind::UnexpectedEof => Error::failed("the dump is cut off: the file ends in the middle of its data"),
        // Match on the message, because the `tar` crate gives this error no specific `ErrorKind`.
        _ if error.to_string().contains("unexpected EOF") => read_error(io::ErrorKind::UnexpectedEof.into()),
        _ => Error::failed(format!("the dump is damaged or cannot be read: {error}")),
    }
}

const TRUSTED_HINT: &str = "if you trust the file, add --trusted";
