//! Unpacks Debian packages that a test needs, but that should not be installed on the host or are too old there.

use crate::{TestCommand, debian::base_cache::cache_dir};
use std::{path::PathBuf, process::Command, time::Duration};

/// Longest time to download and unpack the packages.
const DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(600);

/// Unpacks packages of a Debian release into a cache directory, once, and returns the root of the unpacked tree.
///
/// The release `host` means the host's own release, and also unpacks the dependencies that the host lacks.
#[track_caller]
pub fn unpack_debs(release: &str, packages: &[&str]) -> PathBuf {
    let kept = cache_dir().unwrap_or_else(|| panic!("the test does not run from a target directory"));
    let folder = kept.join(format!("{release}-{}", packages.join("-")));
    let mut command = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../.ci/unpack"));
    command.arg(&folder).arg(release).args(packages);
    TestCommand::new(command).timeout(DOWNLOAD_TIMEOUT).run().assert_code(0);
    folder.join("root")
}
