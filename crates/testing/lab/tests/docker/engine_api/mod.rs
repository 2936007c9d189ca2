//! Tests the Docker Engine API with the real `docker` program.

mod access;
mod containers;
mod images;
mod networks;
mod swarm;

use lab::{Lab, TestCommand};
use std::{fs, process::Command};

/// Builds a shell command in which `docker` uses the socket of a server. It runs in the subdirectory `here` of the lab's files.
pub fn shell_on(lab: &Lab, server: &str, line: &str) -> TestCommand {
    let (here, socket) = (lab.files().join("here"), lab.socket(server).with_file_name("docker.sock"));
    fs::create_dir_all(&here).unwrap();
    let mut command = Command::new("/bin/sh");
    command.args(["-c", line]).current_dir(&here).env("DOCKER_CONFIG", lab.files().join("docker-config"));
    TestCommand::new(command).env("DOCKER_HOST", &format!("unix://{}", socket.display()))
}

pub fn shell(lab: &Lab, line: &str) -> TestCommand {
    shell_on(lab, "s1", line)
}

/// Runs a shell line that must succeed, and returns its trimmed output.
#[track_caller]
fn ok(lab: &Lab, line: &str) -> String {
    shell(lab, line).run().assert_code(0).stdout.trim().to_owned()
}

/// Runs a shell line that must fail with this exit code, and returns its error output.
#[track_caller]
fn fails(lab: &Lab, line: &str, code: i32) -> String {
    shell(lab, line).run().assert_code(code).stderr
}
