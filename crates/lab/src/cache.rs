//! Finds the programs and base systems that tests keep in the user's cache directory. `.ci/cached` manages that directory.

use crate::TestCommand;
use std::{
    path::{Path, PathBuf},
    process::Command,
    sync::OnceLock,
    time::Duration,
};

/// The timeout for filling an entry, which may include building a base system on a loaded machine.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(1800);

/// Returns the directory that a recipe in `.ci/recipes` fills for these arguments. The first call runs the recipe.
#[track_caller]
pub fn cached(recipe: &str, arguments: &[&str]) -> PathBuf {
    let mut command = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../.ci/cached"));
    command.arg(recipe).args(arguments);
    TestCommand::new(command).timeout(INSTALL_TIMEOUT).run().assert_code(0).text().into()
}

/// Unpacks packages of a Debian release without installing them, and returns the root of the unpacked tree.
///
/// The release `host` means the host's own release, and also unpacks the dependencies that the host lacks.
#[track_caller]
pub fn unpack_debs(release: &str, packages: &[&str]) -> PathBuf {
    cached("debs", &[&[release], packages].concat()).join("root")
}

/// Returns the directory of the base systems and app images. Its `bin` has a wrapper for `mmdebstrap` that caches the base systems.
#[track_caller]
pub fn image_cache() -> &'static Path {
    static DIRECTORY: OnceLock<PathBuf> = OnceLock::new();
    DIRECTORY.get_or_init(|| cached("images", &[]))
}
