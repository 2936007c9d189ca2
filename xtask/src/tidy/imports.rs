//! Checks the crates' dependencies on each other against the import table in `ARCHITECTURE.md`.
//!
//! The table is below the heading `## The import table` and has rows of the form `| crate | purpose | may import |`. The first
//! cell is the crate's name in backticks. The last cell lists the crates that it may import in backticks, or `–` for none.
//! The entry `HTTP` stands for the libraries in [`http`]. Dev-dependencies are not restricted.

use super::{
    Finding, http,
    workspace::{Package, Workspace},
};
use std::collections::{BTreeMap, BTreeSet};
use toml::{Table, Value};

const DOCUMENT: &str = "ARCHITECTURE.md";
const HEADING: &str = "## The import table";

/// One row of the import table: its line number and the crates that it allows.
#[derive(Debug, PartialEq, Eq)]
struct Row {
    line: usize,
    allowed: BTreeSet<String>,
}

/// Reports imports that the table does not allow, and table entries for crates that do not exist.
pub fn check(workspace: &Workspace) -> Vec<Finding> {
    let Some(document) = &workspace.architecture else {
        let says = format!("is missing: it has the import table, below `{HEADING}`");
        return vec![Finding::new(DOCUMENT, 1, "import-table", says)];
    };
    let (rows, mut findings) = parse_table(document);
    let names: BTreeSet<&str> = workspace.packages.iter().map(|package| package.name.as_str()).collect();
    for (name, row) in &rows {
        for unknown in
            std::iter::once(name).chain(&row.allowed).filter(|name| *name != http::ENTRY && !names.contains(name.as_str()))
        {
            let says = format!("the import table names `{unknown}`, but there is no such crate");
            findings.push(Finding::new(DOCUMENT, row.line, format!("import-table/{unknown}"), says));
        }
    }
    findings.extend(workspace.packages.iter().flat_map(|package| check_package(package, rows.get(&package.name), &names)));
    for package in &workspace.packages {
        if rows.get(&package.name).is_some_and(|row| !row.allowed.contains(http::ENTRY)) {
            findings.extend(check_no_http(workspace, package));
        }
    }
    findings
}

/// Returns a finding for each use of an HTTP library, or of the HTTP server in `wire`, by a crate that may not import HTTP.
fn check_no_http(workspace: &Workspace, package: &Package) -> Vec<Finding> {
    let says =
        |what: &str| format!("`{}` may not import `{what}`: its row of the import table has no `{}`", package.name, http::ENTRY);
    let libraries = imports(&package.manifest).into_iter().filter(|(_, name)| http::LIBRARIES.contains(&name.as_str()));
    let mut findings: Vec<_> = libraries
        .map(|(key, name)| {
            Finding::new(&package.manifest_path, line_of(&package.manifest_text, &key), "import/http", says(&name))
        })
        .collect();
    for (path, source) in workspace.sources_of(package).filter(|(_, source)| !source.test) {
        let lines = http::uses_of_server(&source.syntax).into_iter();
        findings.extend(lines.map(|line| Finding::new(path, line, "import/http", says("wire::server"))));
    }
    findings
}

/// Returns a finding for each import of `package` that the table does not allow, or for its missing row.
fn check_package(package: &Package, row: Option<&Row>, names: &BTreeSet<&str>) -> Vec<Finding> {
    let imports: Vec<_> = imports(&package.manifest).into_iter().filter(|(_, name)| names.contains(name.as_str())).collect();
    let Some(row) = row else {
        // `xtask` needs no row as long as it imports no workspace crate.
        let is_exempt = package.directory == "xtask" && imports.is_empty();
        let says = format!("the crate `{}` is not in the import table of {DOCUMENT}: add a row", package.name);
        let missing = Finding::new(&package.manifest_path, 1, "import-table", says);
        return if is_exempt { Vec::new() } else { vec![missing] };
    };
    let forbidden = imports.into_iter().filter(|(_, name)| !row.allowed.contains(name));
    let finding = |(key, name): (String, String)| {
        let says = format!("`{}` may not import `{name}`: the import table of {DOCUMENT} has no such edge", package.name);
        Finding::new(&package.manifest_path, line_of(&package.manifest_text, &key), format!("import/{name}"), says)
    };
    forbidden.map(finding).collect()
}

/// Returns the dependencies that are compiled into the package or its build script, each as its manifest key and its package
/// name.
fn imports(manifest: &Table) -> Vec<(String, String)> {
    let platforms =
        manifest.get("target").and_then(Value::as_table).into_iter().flat_map(Table::values).filter_map(Value::as_table);
    let tables = std::iter::once(manifest).chain(platforms);
    let dependencies = tables.flat_map(|table| [table.get("dependencies"), table.get("build-dependencies")]);
    let entries = dependencies.flatten().filter_map(Value::as_table).flatten();
    entries.map(|(key, value)| (key.clone(), value.get("package").and_then(Value::as_str).unwrap_or(key).to_owned())).collect()
}

/// Returns the number of the manifest line that sets `key`, or 1 if no line starts with that key.
pub fn line_of(text: &str, key: &str) -> usize {
    let sets = |line: &str| line.strip_prefix(key).is_some_and(|rest| rest.starts_with(['.', ' ', '=']));
    text.lines().position(sets).map_or(1, |index| index + 1)
}

/// Parses the import table. Returns its rows by crate name, and findings for errors in the table itself.
fn parse_table(document: &str) -> (BTreeMap<String, Row>, Vec<Finding>) {
    let (mut rows, mut findings) = (BTreeMap::new(), Vec::new());
    let mut report = |line, says: String| findings.push(Finding::new(DOCUMENT, line, "import-table", says));
    let lines = document.lines().enumerate().map(|(index, line)| (index + 1, line.trim()));
    let section = lines.skip_while(|(_, line)| *line != HEADING).skip(1).take_while(|(_, line)| !line.starts_with("## "));
    // Skip the header row and the separator row.
    for (line, text) in section.filter(|(_, line)| line.starts_with('|')).skip(2) {
        match parse_row(line, text) {
            Ok((name, row)) => {
                if rows.insert(name.clone(), row).is_some() {
                    report(line, format!("the import table has two rows for `{name}`"));
                }
            }
            Err(says) => report(line, says),
        }
    }
    if rows.is_empty() {
        report(1, format!("has no table below `{HEADING}`"));
    }
    (rows, findings)
}

fn parse_row(line: usize, text: &str) -> Result<(String, Row), String> {
    let cells: Vec<_> = text.trim_matches('|').split('|').map(str::trim).collect();
    let [first, _, last] = cells.as_slice() else {
        return Err(format!("a row of the import table has {} cells instead of 3: crate, purpose, may import", cells.len()));
    };
    let names = backticked(first);
    let [name] = names.as_slice() else {
        return Err("the first cell of a row of the import table is not one name in backticks".to_owned());
    };
    let allowed: BTreeSet<_> = backticked(last).into_iter().collect();
    if allowed.is_empty() && *last != "–" {
        return Err(format!("the last cell of the row of `{name}` is neither names in backticks nor –"));
    }
    Ok((name.clone(), Row { line, allowed }))
}

/// Returns the parts of `text` that are enclosed in backticks.
pub fn backticked(text: &str) -> Vec<String> {
    text.split('`').skip(1).step_by(2).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_read_from_their_section_only() {
        let document = "# A\n\n| `x` | no | – |\n\n## The import table\nWords.\n\n| crate | purpose | may import |\n|---|---|---|\n\
            | `api` | values | – |\n| `store` | keys, `x` | `api`, `base` |\n\n## Next\n| `y` | no | – |\n| `z` | no | – |\n| `w` | no | – |\n";
        let (rows, findings) = parse_table(document);
        assert_eq!(findings, []);
        let may = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        let expected =
            [("api", Row { line: 10, allowed: may(&[]) }), ("store", Row { line: 11, allowed: may(&["api", "base"]) })];
        assert_eq!(rows, expected.map(|(name, row)| (name.to_owned(), row)).into());
    }

    #[test]
    fn a_malformed_row_is_reported() {
        let says = |text| parse_row(1, text).unwrap_err();
        assert_eq!(says("| `a` | b |"), "a row of the import table has 2 cells instead of 3: crate, purpose, may import");
        assert_eq!(says("| a | b | – |"), "the first cell of a row of the import table is not one name in backticks");
        assert_eq!(says("| `a` | b | all but cli |"), "the last cell of the row of `a` is neither names in backticks nor –");
        assert_eq!(parse_table("# A\n").1[0].message, "has no table below `## The import table`");
    }

    #[test]
    fn imports_are_found_wherever_they_are_written() {
        let manifest = "[dependencies]\na.workspace = true\nb = { package = \"c\", path = \"../c\" }\n[dev-dependencies]\nd = \"1\"\n\
            [build-dependencies]\ne = \"1\"\n[target.'cfg(unix)'.dependencies]\nf = \"1\"\n";
        let found: BTreeSet<_> = imports(&manifest.parse().unwrap()).into_iter().map(|(_, name)| name).collect();
        assert_eq!(found, ["a", "c", "e", "f"].map(str::to_owned).into());
        assert_eq!((line_of(manifest, "b"), line_of(manifest, "f"), line_of(manifest, "none")), (3, 9, 1));
    }
}
