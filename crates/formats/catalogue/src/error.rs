//! The error types for invalid catalogue files and invalid requests.

use crate::{
    app::Engine,
    word_list::{join_and, join_or},
};
use api::{Error, Kind};
use std::fmt;

/// One validation error in a catalogue file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
#[error("{file}{}: {says}", line_suffix(*line))]
pub struct ValidationError {
    /// The path of the file, such as `apps/wordpress.toml`.
    pub file: String,
    /// The line number, counted from 1. It is 0 for an error about the whole file.
    pub line: usize,
    /// The dotted path of the field, such as `settings.WORDPRESS_DB_HOST.value`. It is empty for an error about the whole file.
    pub field: String,
    /// The error message, without the file name and line.
    pub says: String,
}

fn line_suffix(line: usize) -> String {
    if line == 0 { String::new() } else { format!(", line {line}") }
}

/// All validation errors of one or more catalogue files. Never empty.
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
        let first = lines.next().unwrap_or_else(|| "the catalogue is not valid".to_owned());
        Self { details: lines.collect(), ..Self::usage(first) }
    }
}

/// The reason why an app cannot be instantiated as requested.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// The catalogue has no such app.
    #[error("there is no app {id}")]
    UnknownApp {
        /// The app name that the user typed.
        id: String,
        /// Similar app names to suggest, closest first.
        near: Vec<String>,
    },
    /// The app has no such setting.
    #[error("{app} has no setting {setting}")]
    UnknownSetting {
        app: String,
        /// The setting name that the user typed.
        setting: String,
        /// A similar setting name to suggest.
        near: Option<String>,
    },
    /// The request has no values for some required settings.
    #[error("{app} needs values for {}: give each with -s, as in -s {}=…", join_and(settings), first_or_empty(settings))]
    MissingSettings {
        app: String,
        /// The names of the missing settings.
        settings: Vec<String>,
        /// A `NAME: description` line for each missing setting that has a description.
        about: Vec<String>,
    },
    /// A setting's value is too long for an environment variable, or contains a NUL byte.
    #[error("the value of {setting} is invalid: at most {most} bytes, without NUL bytes")]
    BadValue {
        setting: String,
        /// The maximum size of a value in bytes.
        most: usize,
    },
    /// A setting refers to the app's public address, but the request has none.
    #[error("{app} needs its public address: give it with -u, as in -u {app}.example.org")]
    MissingUrl { app: String },
    /// The public address is not a valid host name or URL.
    #[error("{url:?} is not an address: write a name, as in blog.example.org, or a URL, as in https://example.org/blog")]
    BadUrl {
        /// The address that the user typed.
        url: String,
    },
    /// The app requires a database, but the request has none.
    #[error("{app} needs a database: {}", describe_engines(possible))]
    MissingDatabase {
        app: String,
        /// The engines that the app supports, in order of preference.
        possible: Vec<Engine>,
    },
    /// The app does not support the requested database engine.
    #[error("{app} cannot use {engine}: {}", describe_engines(possible))]
    WrongEngine {
        app: String,
        /// The engine that was requested.
        engine: Engine,
        /// The engines that the app supports. Empty if it uses no database.
        possible: Vec<Engine>,
    },
    /// The request gives no host name for one of the apps that this app depends on.
    #[error("{app} needs {need} beside it, but no host was specified for it")]
    MissingNeed {
        app: String,
        /// The name of the app that is required.
        need: String,
    },
}

impl From<RequestError> for Error {
    fn from(problem: RequestError) -> Self {
        let kind = if matches!(problem, RequestError::UnknownApp { .. }) { Kind::NotFound } else { Kind::Usage };
        let error = Self::new(kind, problem.to_string());
        match problem {
            RequestError::UnknownApp { near, .. } if !near.is_empty() => error.did_you_mean(near.as_slice()),
            RequestError::UnknownApp { .. } => error.hint("see: roost apps"),
            RequestError::UnknownSetting { near: Some(near), .. } => error.did_you_mean(&[near.as_str()]),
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

/// Returns the path of an app's catalogue file, as shown in errors.
pub fn file_name(id: &str) -> String {
    format!("apps/{id}.toml")
}
