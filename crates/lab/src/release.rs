//! The binaries of earlier releases, which tests upgrade from.

use crate::{Lab, command_line::words, eventually};
use nix::sys::signal::Signal;
use std::{fs, path::Path, time::Duration};

/// A release that `.ci/release` builds from its commit.
pub struct Release {
    commit: &'static str,
    /// The format of its stored data.
    pub format: u32,
}

pub const FIRST: Release = Release { commit: "befae8b", format: 1 };
pub const PREVIOUS: Release = Release { commit: "972971a0", format: 4 };

impl Release {
    pub fn binary(&self) -> String {
        // The test's own program is in `target/debug/deps`.
        let test = std::env::current_exe().unwrap_or_else(|error| panic!("cannot find the test program: {error}"));
        let file = format!("{}/tmp/releases/{}/roost", test.ancestors().nth(3).unwrap_or(&test).display(), self.commit);
        assert!(Path::new(&file).exists(), "{file} is missing: run `make releases`");
        file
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
