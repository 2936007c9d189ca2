//! The response to a change, and the lines of its summary.

use crate::error::Reason;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The response to a change: what was written, and the store revision from which a client can watch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Changed")]
pub struct ChangeSummary {
    /// The store revision that the change was committed at. It is 0 for a dry run or when nothing changed.
    pub revision: u64,
    /// Whether nothing had to be changed.
    pub unchanged: bool,
    /// One line for each action that was taken, or would be in a dry run, and one for each warning.
    pub summary: Vec<String>,
    /// The warnings among the lines of the summary.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<ChangeWarning>,
    /// The id of the operation that carries the change out, if it started one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<String>,
}

/// An effect of a change that the caller may not expect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ChangeWarning {
    /// One lower-case sentence without a full stop.
    pub message: String,
    /// The cause, if a client may need to tell it from others.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<Reason>,
}

/// One line of a summary that is being written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SummaryLine {
    Action(String),
    Warning(ChangeWarning),
}

impl ChangeSummary {
    /// Adds lines to the summary.
    pub fn extend(&mut self, lines: impl IntoIterator<Item = SummaryLine>) {
        for line in lines {
            self.summary.push(line.to_string());
            if let SummaryLine::Warning(warning) = line {
                self.warnings.push(warning);
            }
        }
    }

    /// Returns the lines of the summary that are not warnings.
    pub fn actions(&self) -> impl Iterator<Item = &String> {
        self.summary.iter().filter(|line| self.warnings.iter().all(|warning| warning.to_string() != **line))
    }
}

impl SummaryLine {
    pub fn warning(message: impl Into<String>) -> Self {
        Self::Warning(ChangeWarning { message: message.into(), reason: None })
    }

    pub const fn is_warning(&self) -> bool {
        matches!(self, Self::Warning(_))
    }

    /// Returns the line's text without the word that marks a warning.
    pub fn message(&self) -> String {
        match self {
            Self::Action(message) | Self::Warning(ChangeWarning { message, .. }) => message.clone(),
        }
    }
}

impl From<String> for SummaryLine {
    fn from(action: String) -> Self {
        Self::Action(action)
    }
}

impl From<&str> for SummaryLine {
    fn from(action: &str) -> Self {
        Self::Action(action.to_owned())
    }
}

impl fmt::Display for ChangeWarning {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "warning: {}", self.message)
    }
}

impl fmt::Display for SummaryLine {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Action(action) => out.write_str(action),
            Self::Warning(warning) => warning.fmt(out),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_warning_is_in_the_summary_and_is_known_by_its_type() {
        let mut changed = ChangeSummary::default();
        changed.extend(["make db".into(), SummaryLine::warning("the disk is slow"), "warning: is a label".into()]);
        assert_eq!(changed.summary, ["make db", "warning: the disk is slow", "warning: is a label"]);
        assert_eq!(changed.warnings, [ChangeWarning { message: "the disk is slow".to_owned(), reason: None }]);
        assert_eq!(changed.actions().collect::<Vec<_>>(), ["make db", "warning: is a label"]);
    }
}
