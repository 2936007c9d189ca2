//! Tests the data-safety rule: no command discards data, or gives a container an empty volume in place of one with data, without
//! telling the user.

mod containers;
mod jobs;
mod random;

use crate::{ok, script};
use lab::Lab;
use std::fs;

/// The flags and command for an idle container that stops immediately.
const IDLE: &str = "--stop-timeout 0 -- /bin/sleep 3000";

/// Builds an image from `tiny` with these additional Dockerfile lines.
fn build(lab: &Lab, name: &str, lines: &str) {
    let folder = lab.files().join("context");
    fs::create_dir_all(&folder).unwrap();
    fs::write(folder.join("Dockerfile"), format!("FROM tiny\n{lines}\n")).unwrap();
    ok(lab, &format!("build {} -q -t {name}", folder.display()));
}

/// Writes `text` to a file named `mark` in each of these directories of a container.
fn write_marks(lab: &Lab, container: &str, directories: &str, text: &str) {
    script(lab, &format!("exec {container}"), &format!("set -e; for d in {directories}; do echo {text} >$d/mark; done"));
}

/// Returns the contents of the `mark` files in these directories of a container, with `-` for each missing one.
fn read_marks(lab: &Lab, container: &str, directories: &str) -> String {
    let read = format!("for d in {directories}; do cat $d/mark || echo -; done");
    script(lab, &format!("exec {container}"), &read).split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Runs a command line and asserts that it exits with 0 and prints `text` to standard error.
#[track_caller]
fn assert_prints(lab: &Lab, line: &str, text: &str) {
    let out = ok(lab, line);
    assert!(out.stderr.contains(text), "{out}");
}
