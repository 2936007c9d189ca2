//! The type that describes one violation of a `tidy` rule.

use std::fmt;

/// One violation of a rule. It is printed as `path:line: message`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Finding {
    /// The file's path, relative to the workspace root.
    pub path: String,
    /// The line number, starting at 1.
    pub line: usize,
    /// One sentence that states the problem and how to fix it.
    pub message: String,
    /// The rule and its subject, such as `file-lines` or `function-lines/Store::read`. Together with `path`, it identifies the
    /// violation in the list of known violations.
    pub rule: String,
    /// The size of the violation, such as a line or parameter count. It is 1 for rules that measure nothing.
    pub size: usize,
}

impl Finding {
    /// Creates a finding of size 1.
    pub fn new(path: &str, line: usize, rule: impl Into<String>, message: impl Into<String>) -> Self {
        Self { path: path.to_owned(), line, message: message.into(), rule: rule.into(), size: 1 }
    }

    pub const fn with_size(mut self, size: usize) -> Self {
        self.size = size;
        self
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}: {}", self.path, self.line, self.message)
    }
}
