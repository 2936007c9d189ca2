//! What is wrong, in sentences: with a file of the catalogue, or with a request.

use crate::{
    app::Engine,
    word_list::{join_and, join_or},
};
use api::{Error, Kind};
use std::fmt;

/// One thing that is wrong with a file, and what would be right.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
#[error("{file}{}: {says}", line_suffix(*line))]
pub struct ValidationError {
    /// `apps/wordpress.toml`.
    pub file: String,
    /// Where in it, from 1; 0 when it is the whole file.
    pub line: usize,
    /// `ports`, `settings.WORDPRESS_DB_HOST.value`; empty when it is the whole file.
    pub field: String,
    /// The sentence, without the file.
    pub says: String,
}

fn line_suffix(line: usize) -> String {
    if line == 0 { String::new() } else { format!(", line {line}") }
}

/// Everything that is wrong with one file or several. Never empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ValidationErrors(pub Vec<ValidationError>);

impl fmt::Display for ValidationErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, error) in self.0.iter().enumerate() {
            let separator = if index == 0 { "" } else { "\n" };
            write!(f, "{separator}{error}")?;
        }
        Ok(())
    }
}

impl std::error::Error for ValidationErrors {}

impl From<ValidationErrors> for Error {
    fn from(problems: ValidationErrors) -> Self {
        let mut lines = problems.0.iter().map(ToString::to_string);
        let first = lines.next().unwrap_or_else(|| "the catalogue is wrong".to_owned());
        Self { details: lines.collect(), ..Self::usage(first) }
    }
}

/// Why an app cannot be made as asked for.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// The catalogue has no such app.
    #[error("there is no app {id}")]
    UnknownApp {
        /// As typed.
        id: String,
        /// Apps that may have been meant, the nearest first.
        near: Vec<String>,
    },
    /// The app has no such setting.
    #[error("{app} has no setting {setting}")]
    UnknownSetting {
        /// The app.
        app: String,
        /// As typed.
        setting: String,
        /// The one that was probably meant.
        near: Option<String>,
    },
    /// Settings that must be given are not.
    #[error("{app} must be told {}: give each with -s, as in -s {}=…", join_and(settings), first_or_empty(settings))]
    MissingSettings {
        /// The app.
        app: String,
        /// All that are missing, with what they are.
        settings: Vec<String>,
        /// What they are, in the same order, where the catalogue says it.
        about: Vec<String>,
    },
    /// A value no environment variable can have.
    #[error("the value of {setting} cannot be one: at most {most} bytes, none of them 0")]
    BadValue {
        /// Which setting.
        setting: String,
        /// Most bytes a value has.
        most: usize,
    },
    /// A setting needs the address, and there is none.
    #[error("{app} must know the address people reach it at: give it with -u, as in -u {app}.example.org")]
    MissingUrl {
        /// The app.
        app: String,
    },
    /// The address is none.
    #[error("{url:?} is not an address: write a name, as in blog.example.org, or a URL, as in https://example.org/blog")]
    BadUrl {
        /// As typed.
        url: String,
    },
    /// It needs a database, and there is none.
    #[error("{app} needs a database: {}", describe_engines(possible))]
    MissingDatabase {
        /// The app.
        app: String,
        /// What it can use, the preferred first.
        possible: Vec<Engine>,
    },
    /// It cannot use this kind of database.
    #[error("{app} cannot use {engine}: {}", describe_engines(possible))]
    WrongEngine {
        /// The app.
        app: String,
        /// What it was given.
        engine: Engine,
        /// What it can use; nothing when it uses no database.
        possible: Vec<Engine>,
    },
    /// Another app that must run beside it was not named.
    #[error("{app} needs {need} beside it, and was not told where that is")]
    MissingNeed {
        /// The app.
        app: String,
        /// What it needs.
        need: String,
    },
}

impl From<RequestError> for Error {
    fn from(problem: RequestError) -> Self {
        let kind = if matches!(problem, RequestError::UnknownApp { .. }) { Kind::NotFound } else { Kind::Usage };
        let error = Self::new(kind, problem.to_string());
        match problem {
            RequestError::UnknownApp { near, .. } if !near.is_empty() => error.hint(format!("did you mean {}?", near.join(", "))),
            RequestError::UnknownApp { .. } => error.hint("see: roost apps"),
            RequestError::UnknownSetting { near: Some(near), .. } => error.hint(format!("did you mean {near}?")),
            RequestError::MissingSettings { about, .. } => Self { details: about, ..error },
            _ => error,
        }
    }
}

fn first_or_empty(words: &[String]) -> &str {
    words.first().map_or("", String::as_str)
}

fn describe_engines(possible: &[Engine]) -> String {
    let words: Vec<&str> = possible.iter().map(|engine| engine.as_str()).collect();
    if words.is_empty() { "it uses no database".to_owned() } else { join_or(&words) }
}

/// What the file of an app is called.
pub fn file_name(id: &str) -> String {
    format!("apps/{id}.toml")
}
