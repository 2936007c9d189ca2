//! The binaries of earlier releases, which tests upgrade from.

use crate::{Lab, cached, command_line::words, eventually};
use nix::sys::signal::Signal;
use std::{fs, path::Path, time::Duration};

/// An earlier release, which is built from its commit.
pub struct Release {
    commit: &'static str,
    /// The format of its stored data.
    pub format: u32,
}

pub const FIRST: Release = Release { commit: "befae8b", format: 1 };
/// The last release that calls itself 0.1.0. It lacks channels and PersistentVolumes, and stores Compose directories in another way.
pub const LAST_OF_0_1: Release = Release { commit: "972971a0", format: 4 };
/// The latest release.
pub const PREVIOUS: Release = Release { commit: "c8154d7e", format: 4 };
/// The version that [`PREVIOUS`] reports.
pub const PREVIOUS_VERSION: &str = "0.2.0";

impl Release {
    /// Returns the path of the release's binary. `make test-long` builds it beforehand, because that takes longer than a test may.
    pub fn binary(&self) -> String {
        cached("release", &[self.commit]).join("roost").display().to_string()
    }
}

/// Replaces a binary that may be running, as a package does.
pub fn install(from: impl AsRef<Path>, to: &Path) {
    fs::copy(from, to.with_extension("new")).unwrap_or_else(|error| panic!("cannot copy the binary: {error}"));
    fs::rename(to.with_extension("new"), to).unwrap_or_else(|error| panic!("cannot replace the binary: {error}"));
}

/// Starts the daemon of `s1` with another binary, and leaves the containers running.
pub fn switch_to(lab: &Lab, binary: impl AsRef<Path>, flags: &str) {
    let installed = lab.files().join("roost");
    install(binary, &installed);
    if let Some(daemon) = lab.roost_process("s1", "daemon") {
        daemon.signal(Signal::SIGTERM);
        eventually(Duration::from_secs(60), "the daemon ends", || !daemon.is_alive());
    }
    lab.exec_on("s1", &words(&format!("{} up -d {flags}", installed.display()))).run().assert_code(0);
}
