//! Tests Docker compatibility: command lines from READMEs run unchanged, and each flag has the same effect inside the container
//! as in Docker.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

mod archives;
mod commands;
mod engine_api;
mod flags;
mod kernel;
mod readme_commands;
mod tutorial;
mod volumes;

use lab::{Lab, TestCommand, Window, binary};
use std::{fs, process::Command};

/// A window size that no program uses as its default.
const SIZE: Window = Window { columns: 91, rows: 27 };

/// Starts one server and tags a small stand-in image with each of `names`.
fn with_images(names: &[&str]) -> Lab {
    add_images(Lab::with_tiny(1), names)
}

fn add_images(lab: Lab, names: &[&str]) -> Lab {
    let folder = lab.files().join("stand-in");
    fs::create_dir_all(&folder).unwrap();
    fs::write(folder.join("stand-in"), include_str!("stand-in.sh")).unwrap();
    fs::write(folder.join("Dockerfile"), include_str!("stand-in.dockerfile")).unwrap();
    lab.ok(&["build", &folder.display().to_string(), "-t", "stand-in"]);
    for name in names {
        lab.ok(&["tag", "stand-in", name]);
    }
    lab
}

/// Builds a shell command in which `docker` runs Roost. Its working directory is the subdirectory `here` of the lab's temporary
/// directory.
fn shell(lab: &Lab, line: &str) -> TestCommand {
    let here = lab.files().join("here");
    fs::create_dir_all(&here).unwrap();
    let mut command = Command::new("/bin/sh");
    command.args(["-c", &format!("docker() {{ \"$ROOST\" \"$@\"; }}\n{line}")]).current_dir(&here).env("ROOST", binary());
    TestCommand::new(command).env("ROOST_SOCKET", &lab.socket("s1").display().to_string())
}

/// Runs `script` in a new container with these flags and returns its trimmed output.
#[track_caller]
fn run_script(lab: &Lab, flags: &str, script: &str) -> String {
    shell(lab, &format!("docker run --rm {flags} stand-in sh -c '{script}'")).run().assert_code(0).stdout.trim().to_owned()
}
