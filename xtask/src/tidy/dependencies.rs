//! Checks that `docs/reference/dependencies.md` justifies each external dependency.

use super::{
    Finding,
    imports::{backticked, line_of},
    workspace::Workspace,
};
use std::collections::BTreeSet;
use toml::Value;

const DOCUMENT: &str = "docs/reference/dependencies.md";

/// Reports external dependencies without a row in the document, and rows without a dependency.
pub fn check(workspace: &Workspace) -> Vec<Finding> {
    let Some(document) = &workspace.dependencies else {
        return vec![Finding::new(DOCUMENT, 1, "dependency", "is missing: it must explain why each dependency was chosen")];
    };
    let used = external_dependencies(&workspace.manifest);
    let rows = rows(document);
    let argued: BTreeSet<&str> = rows.iter().map(|(_, name)| name.as_str()).collect();
    let unargued = used.iter().filter(|name| !argued.contains(*name)).map(|name| {
        let says = format!("the dependency `{name}` has no row in {DOCUMENT}: explain why it was chosen, and state its licence");
        Finding::new("Cargo.toml", line_of(&workspace.manifest_text, name), format!("dependency/{name}"), says)
    });
    let stale = rows.iter().filter(|(_, name)| !used.contains(name.as_str())).map(|(line, name)| {
        let says = format!("`{name}` is not a dependency of the workspace: remove the row");
        Finding::new(DOCUMENT, *line, format!("dependency/{name}"), says)
    });
    unargued.chain(stale).collect()
}

/// Returns the names in `[workspace.dependencies]` that are not path dependencies.
fn external_dependencies(manifest: &toml::Table) -> BTreeSet<&str> {
    let dependencies = manifest.get("workspace").and_then(|workspace| workspace.get("dependencies")).and_then(Value::as_table);
    let outside = dependencies.into_iter().flatten().filter(|(_, value)| value.get("path").is_none());
    outside.map(|(name, _)| name.as_str()).collect()
}

/// Returns the crate names in the first cell of each table row, with their line numbers.
fn rows(document: &str) -> Vec<(usize, String)> {
    let rows = document.lines().enumerate().filter(|(_, line)| line.starts_with('|'));
    let first = |line: &str| line.split('|').nth(1).map(backticked).unwrap_or_default();
    rows.flat_map(|(index, line)| first(line).into_iter().map(move |name| (index + 1, name))).collect()
}
