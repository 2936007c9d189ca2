//! The rule for data: no command gives a container an empty volume in place of one with data, or discards data, without saying so.

mod containers;
mod jobs;
mod random;

use crate::{ok, script};
use lab::Lab;
use std::fs;

/// The flags and the command of a container that does nothing and stops at once.
const IDLE: &str = "--stop-timeout 0 -- /bin/sleep 3000";

/// Builds an image of `tiny` and these lines of a Dockerfile.
fn build(lab: &Lab, name: &str, lines: &str) {
    let folder = lab.files().join("context");
    fs::create_dir_all(&folder).unwrap();
    fs::write(folder.join("Dockerfile"), format!("FROM tiny\n{lines}\n")).unwrap();
    ok(lab, &format!("build {} -q -t {name}", folder.display()));
}

/// Writes a mark into each of these directories of a container.
fn write_marks(lab: &Lab, container: &str, directories: &str, text: &str) {
    script(lab, &format!("exec {container}"), &format!("set -e; for d in {directories}; do echo {text} >$d/mark; done"));
}

/// The marks in these directories of a container, with `-` for each that is missing.
fn read_marks(lab: &Lab, container: &str, directories: &str) -> String {
    let read = format!("for d in {directories}; do cat $d/mark || echo -; done");
    script(lab, &format!("exec {container}"), &read).split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Runs a line that must succeed and say this.
#[track_caller]
fn assert_prints(lab: &Lab, line: &str, text: &str) {
    let out = ok(lab, line);
    assert!(out.stderr.contains(text), "{out}");
}
