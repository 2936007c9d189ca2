//! Docker's lines: what stands in READMEs runs as it stands, and each flag has the effect that it has there, seen from inside.

#![allow(clippy::unwrap_used, reason = "what helps a test fails the test")]

mod archives;
mod commands;
mod flags;
mod kernel;
mod readme_commands;
mod tutorial;
mod volumes;

use lab::{Lab, TestCommand, Window, binary};
use std::{fs, process::Command};

/// A window that is no program's default.
const SIZE: Window = Window { columns: 91, rows: 27 };

/// One server, whose images all are one small program under many names.
fn with_images(names: &[&str]) -> Lab {
    let lab = Lab::with_tiny(1);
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

/// A line as somebody types it in a shell where `docker` is Roost, in a folder with some files.
fn shell(lab: &Lab, line: &str) -> TestCommand {
    let here = lab.files().join("here");
    fs::create_dir_all(&here).unwrap();
    let mut command = Command::new("/bin/sh");
    command.args(["-c", &format!("docker() {{ \"$ROOST\" \"$@\"; }}\n{line}")]).current_dir(&here).env("ROOST", binary());
    TestCommand::new(command).env("ROOST_SOCKET", &lab.socket("s1").display().to_string())
}

/// What a container says that was made with these flags and this program.
#[track_caller]
fn run_script(lab: &Lab, flags: &str, script: &str) -> String {
    shell(lab, &format!("docker run --rm {flags} stand-in sh -c '{script}'")).run().assert_code(0).stdout.trim().to_owned()
}
