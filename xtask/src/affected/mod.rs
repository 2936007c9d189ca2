//! `cargo xtask affected`: tells `make check` what to build and run for the changes in the working tree.

mod select;
#[cfg(test)]
mod tests;

use select::{Dependency, FileUse, Package, Target};
use serde_json::Value;
use std::{path::Path, process::Command};

/// Returns two lines of arguments for Cargo: those that select the tests to run, and those of further targets to lint.
///
/// The changes are the differences from the commit `since`, or by default from where the branch has left the main branch of its
/// remote. If there are none, or they cannot be determined, everything is selected.
pub fn run(root: &Path, since: Option<&str>) -> Result<String, String> {
    let metadata = output(root, "cargo", &["metadata", "--no-deps", "--format-version=1"])?;
    let metadata: Value = serde_json::from_str(&metadata).map_err(|error| format!("cannot read Cargo's metadata: {error}"))?;
    let packages = packages(&metadata);
    let default_base = || ["origin/HEAD", "origin/main"].iter().find_map(|main| git(root, &["merge-base", "HEAD", main]).ok());
    let selection = match since.map(str::to_owned).or_else(default_base) {
        Some(base) => select::select(&packages, &file_uses(root)?, &changed_files(root, base.trim())?),
        None => select::select(&packages, &[], &[]),
    };
    Ok(format!("{}\n{}\n", selection.tests.join(" "), selection.linted.join(" ")))
}

fn changed_files(root: &Path, base: &str) -> Result<Vec<String>, String> {
    let tracked = git(root, &["diff", "--name-only", "--no-renames", "-z", base, "--"])?;
    let new = git(root, &["ls-files", "--others", "--exclude-standard", "-z"])?;
    Ok(tracked.split('\0').chain(new.split('\0')).filter(|path| !path.is_empty()).map(str::to_owned).collect())
}

/// Finds the lines of Rust that compile in or read a file by a relative path.
fn file_uses(root: &Path) -> Result<Vec<FileUse>, String> {
    let pattern = "include_(str|bytes)!|CARGO_MANIFEST_DIR";
    let found = git(root, &["grep", "--untracked", "--null", "--no-line-number", "--no-color", "-E", pattern, "--", "*.rs"])?;
    let lines = found.lines().filter_map(|line| line.split_once('\0'));
    Ok(lines.filter_map(|(source, line)| FileUse::parse(source, line)).collect())
}

fn packages(metadata: &Value) -> Vec<Package> {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let items = |value: &Value| value.as_array().cloned().unwrap_or_default();
    let root = format!("{}/", text(&metadata["workspace_root"]));
    let relative = |path: &Value| text(path).trim_start_matches(&root).to_owned();
    let target = |target: &Value| Target {
        kind: text(&target["kind"][0]),
        name: text(&target["name"]),
        path: relative(&target["src_path"]),
    };
    let dependency =
        |dependency: &Value| Dependency { name: text(&dependency["name"]), is_for_tests: dependency["kind"] == "dev" };
    let package = |package: &Value| Package {
        name: text(&package["name"]),
        directory: relative(&package["manifest_path"]).trim_end_matches("Cargo.toml").to_owned(),
        // A target with required features is built only by a command of its own, such as `make fuzz`.
        targets: items(&package["targets"]).iter().filter(|target| target["required-features"].is_null()).map(target).collect(),
        dependencies: items(&package["dependencies"]).iter().map(dependency).collect(),
    };
    items(&metadata["packages"]).iter().map(package).collect()
}

fn git(root: &Path, arguments: &[&str]) -> Result<String, String> {
    output(root, "git", arguments)
}

fn output(root: &Path, program: &str, arguments: &[&str]) -> Result<String, String> {
    let failed = |reason: &str| format!("{program} {} failed: {}", arguments.join(" "), reason.trim());
    let output = Command::new(program).args(arguments).current_dir(root).output().map_err(|error| failed(&error.to_string()))?;
    if !output.status.success() {
        return Err(failed(&String::from_utf8_lossy(&output.stderr)));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
