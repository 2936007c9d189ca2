//! Runs `roost` commands that are written as one string. Arguments cannot contain spaces.

use crate::{Lab, Output};

/// Splits a command line at white space.
pub fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

/// Runs a `roost` command line and asserts that it exits with 0.
#[track_caller]
pub fn ok(lab: &Lab, line: &str) -> Output {
    lab.ok(&words(line))
}

/// Runs a `roost` command line and asserts that it exits with `code` and that standard error contains `message`.
#[track_caller]
pub fn fails(lab: &Lab, line: &str, code: i32, message: &str) {
    let out = lab.fails(&words(line), code);
    assert!(out.stderr.contains(message), "{out}");
}

/// Runs `line`, a `roost run` or `roost exec` command line, with a shell script as the container's command. Returns the standard
/// output.
#[track_caller]
pub fn script(lab: &Lab, line: &str, script: &str) -> String {
    lab.ok(&[&words(line)[..], &["--", "/bin/sh", "-c", script]].concat()).stdout
}
