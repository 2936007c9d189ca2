//! Positions in files, and the errors and warnings that cite them.

use api::{Error, error::suggest};
use std::{fmt, sync::Arc};

/// Maximum number of characters of a name that a message repeats.
const QUOTED_MAX: usize = 120;

/// The place of a key or list item in a file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Position {
    /// The file's path, relative to the working directory if the file is inside it.
    pub file: Arc<str>,
    /// The line, from 1.
    pub line: usize,
    /// The column in characters, from 1.
    pub column: usize,
    /// Whether the value here contains the value of a variable, which messages must not repeat.
    pub from_variable: bool,
}

impl Position {
    /// Creates the position of text that is written in the file itself.
    pub fn new(file: &Arc<str>, line: usize, column: usize) -> Self {
        Self { file: file.clone(), line, column, from_variable: false }
    }

    /// Returns an error that starts with this position.
    pub fn error(&self, message: impl fmt::Display) -> Error {
        Error::failed(format!("{self}: {message}"))
    }

    /// Quotes a name that was read at this position, or replaces it if it came from a variable.
    pub fn quote(&self, name: &str) -> String {
        if self.from_variable {
            return "(given by a variable)".to_owned();
        }
        let shown: String = name.chars().take(QUOTED_MAX).collect();
        format!("\"{}{}\"", shown.escape_debug(), if shown.len() < name.len() { "…" } else { "" })
    }

    /// Returns an error about an unknown name, with the similar known names as its hint.
    pub fn unknown<'a>(&self, message: String, name: &str, known: impl IntoIterator<Item = &'a str>) -> Error {
        self.error(message).did_you_mean(&suggest::similar(name, known))
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", api::error::printable(&*self.file), self.line, self.column)
    }
}

/// A problem that does not stop the loading.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Warning {
    pub at: Position,
    pub message: String,
    /// Whether a variable is not set, and has been replaced by nothing.
    pub is_unset_variable: bool,
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.at, self.message)
    }
}
