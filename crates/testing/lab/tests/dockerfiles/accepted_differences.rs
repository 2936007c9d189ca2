//! Parses the table of accepted differences between Roost and buildah in `crates/testing/lab/dockerfiles/README.md`.
//!
//! The columns are `| case | where | roost | buildah | why |`. The first is a comma-separated list of cases, or `all`. The
//! `roost` and `buildah` columns hold each builder's value as the test prints it, with `…` as a wildcard. The test fails on a
//! difference without a row, and also on a row that matches no difference.

use crate::compare::Difference;
use std::{collections::BTreeSet, path::Path};

/// One accepted difference and the reason for it.
#[derive(Debug, PartialEq, Eq)]
struct Row {
    cases: Vec<String>,
    location: String,
    roost: String,
    buildah: String,
    reason: String,
}

/// The accepted differences, and the indices of the rows that have matched so far.
pub struct Table {
    rows: Vec<Row>,
    used: BTreeSet<usize>,
}

/// Returns whether `text` matches `pattern`, which may contain one `…` as a wildcard.
pub fn matches(pattern: &str, text: &str) -> bool {
    match pattern.split_once('…') {
        Some((head, tail)) => text.len() >= head.len() + tail.len() && text.starts_with(head) && text.ends_with(tail),
        None => pattern == text,
    }
}

fn parse_cell(text: &str) -> String {
    text.trim().trim_matches('`').replace("\\|", "|")
}

impl Table {
    /// Reads the table from a Markdown file.
    pub fn read(file: &Path) -> Self {
        let text = std::fs::read_to_string(file).unwrap_or_else(|error| panic!("{}: {error}", file.display()));
        Self::parse(&text)
    }

    fn parse(text: &str) -> Self {
        let lines = text.lines().filter(|line| line.starts_with('|')).skip(2);
        let row = |line: &str| {
            let hidden = line.replace("\\|", "\u{1}");
            let cells: Vec<String> =
                hidden.trim_matches('|').split('|').map(|text| parse_cell(&text.replace('\u{1}', "\\|"))).collect();
            let [cases, location, roost, buildah, reason] =
                <[String; 5]>::try_from(cells).unwrap_or_else(|_| panic!("the row does not have five cells: {line}"));
            assert!(!reason.is_empty(), "a difference without a reason: {line}");
            Row { cases: cases.split(',').map(|case| case.trim().to_owned()).collect(), location, roost, buildah, reason }
        };
        Self { rows: lines.map(row).collect(), used: BTreeSet::new() }
    }

    /// Returns the reason why a difference is accepted, if a row matches it, and marks that row as used.
    pub fn find_reason(&mut self, case: &str, found: &Difference) -> Option<&str> {
        let fits = |row: &&Row| {
            row.cases.iter().any(|one| one == "all" || one == case)
                && matches(&row.location, &found.location)
                && matches(&row.roost, &found.roost)
                && matches(&row.buildah, &found.buildah)
        };
        let (number, row) = self.rows.iter().enumerate().find(|(_, row)| fits(row))?;
        self.used.insert(number);
        Some(&row.reason)
    }

    /// Returns an error message for each row that matched no difference.
    pub fn unused_rows(&self) -> Vec<String> {
        let rows = self.rows.iter().enumerate().filter(|(number, _)| !self.used.contains(number));
        rows.map(|(_, row)| {
            format!("{} {}: nothing differs there (any more): remove the row", row.cases.join(", "), row.location)
        })
        .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn difference(at: &str, roost: &str) -> Difference {
        Difference { location: at.to_owned(), roost: roost.to_owned(), buildah: "x|y".to_owned() }
    }

    #[test]
    fn rows_match_differences_and_unused_rows_are_reported() {
        let text = "# T\n\n| case | where | roost | buildah | why |\n|---|---|---|---|---|\n| a, b | `/x mode` | 1 | `x\\|y` | so |\n| all | /…/z | … | … | no |\n";
        let mut table = Table::parse(text);
        assert_eq!(table.find_reason("a", &difference("/x mode", "1")), Some("so"));
        assert_eq!(table.find_reason("c", &difference("/x mode", "1")), None);
        assert_eq!(table.find_reason("a", &difference("/x mode", "2")), None);
        assert_eq!(table.unused_rows(), ["all /…/z: nothing differs there (any more): remove the row"]);
        assert_eq!(table.find_reason("c", &difference("/y/z", "2")), Some("no"));
        assert_eq!(table.unused_rows(), Vec::<String>::new());
    }
}
