//! Reads variables in the format of `docker run --env-file`, for the command line and the console.

use crate::{
    Result,
    primitives::text::{self, Entry},
};
use std::collections::BTreeMap;

/// The content of a file of variables.
#[derive(Default)]
pub struct EnvFile {
    pub variables: BTreeMap<String, String>,
    /// A message for each line that a shell would read differently. None quotes its line.
    pub warnings: Vec<String>,
}

/// Reads the decoded text of the file `name`. `inherit` returns the value for a line that has only a variable's name.
pub fn read(text: &str, name: &str, inherit: &dyn Fn(&Entry) -> Result<Option<String>>) -> Result<EnvFile> {
    let mut file = EnvFile::default();
    for entry in text::entries(text, name)? {
        if let Some(problem) = name_problem(entry.text) {
            return Err(entry.error(problem));
        }
        file.warnings.extend(value_warning(entry.text).map(|warning| entry.error(warning).message));
        file.variables.extend(match entry.text.split_once('=') {
            Some((name, value)) => Some((name.to_owned(), value.to_owned())),
            None => inherit(&entry)?.map(|value| (entry.text.to_owned(), value)),
        });
    }
    Ok(file)
}

/// Returns the problem with the name in `NAME=value`, if any. The text quotes nothing, because a malformed line may be part of a
/// secret.
pub fn name_problem(line: &str) -> Option<&'static str> {
    match line.split('=').next().unwrap_or(line) {
        "" => Some("the variable has no name: write it as KEY=value"),
        name if name.starts_with("export ") => Some("the variable starts with \"export\": write it as KEY=value"),
        name if name.contains(char::is_whitespace) => Some("the variable's name contains white space: write it as KEY=value"),
        _ => None,
    }
}

/// Returns a warning if the value in `NAME=value` is not the one that a shell would read.
fn value_warning(line: &str) -> Option<&'static str> {
    let (_, value) = line.split_once('=')?;
    if ['"', '\''].into_iter().any(|quote| value.len() > 1 && value.starts_with(quote) && value.ends_with(quote)) {
        Some("the quotes are part of the value, as in Docker")
    } else if ['"', '\'']
        .into_iter()
        .any(|quote| value.strip_prefix(quote).is_some_and(|rest| !rest.is_empty() && !rest.contains(quote)))
    {
        Some("the value ends with its line although its quote is not closed, as in Docker")
    } else if value.ends_with(char::is_whitespace) {
        Some("the white space at the end is part of the value, as in Docker")
    } else {
        value.contains(" # ").then_some("the text after # is part of the value, as in Docker")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_that_a_shell_would_read_differently_gets_a_warning() {
        for line in ["A=\"x\"", "A='x'", "A=x ", "A=x # note", "A=\"first line", "A='{"] {
            assert!(value_warning(line).is_some(), "{line}");
        }
        for line in ["A", "A=", "A=\"", "A=x#y", "A={\"a\": 1}", "A=two words"] {
            assert_eq!(value_warning(line), None, "{line}");
        }
    }
}
