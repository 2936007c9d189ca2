//! Caches base systems built from Debian packages below the target directory, so that tests are fast and do not all depend on a
//! mirror. A wrapper script for `mmdebstrap`, placed first in the servers' `PATH`, does the caching. Nothing else is mocked.

use std::{
    ffi::OsString,
    fs,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

/// The `mmdebstrap` wrapper. The cache key covers every argument except the paths of package source files. Entries expire after
/// two weeks.
const SCRIPT: &str = r#"#!/bin/sh
set -eu
kept=@KEPT@
key=$(printf '%s\n' "$@" | grep -v '^/' | sha256sum | cut -c 1-16)
# Tests that ask for the same at once wait for the first.
exec 9> "$kept/$key.lock"
flock 9
if [ -z "$(find "$kept/$key.tar.zst" -mtime -14 2>/dev/null)" ]; then
    new=$(mktemp "$kept/$key.XXXXXX")
    trap 'rm -f "$new"' EXIT
    /usr/bin/mmdebstrap "$@" > "$new"
    zstd --quiet --fast --force "$new" -o "$new.zst"
    mv "$new.zst" "$kept/$key.tar.zst"
    rm "$new"
fi
flock -u 9
echo "I: from $kept/$key.tar.zst" >&2
exec zstd --quiet --decompress --stdout "$kept/$key.tar.zst"
"#;

/// Returns the cache directory: `lab-images`, next to the directory of the binaries under test.
pub fn cache_dir() -> Option<PathBuf> {
    Some(std::env::current_exe().ok()?.ancestors().nth(3)?.join("lab-images"))
}

/// Returns the `PATH` for a lab's servers, with the wrapper first. Falls back to the test's own `PATH` if the cache is
/// unavailable.
pub fn path() -> OsString {
    let own = std::env::var_os("PATH").unwrap_or_else(|| "/usr/sbin:/usr/bin:/sbin:/bin".into());
    match cache_dir().and_then(|kept| install_wrapper(&kept).ok()) {
        Some(mut path) => {
            path.push(":");
            path.push(own);
            path
        }
        None => own,
    }
}

/// Writes the wrapper script and returns the directory that contains it.
fn install_wrapper(cache: &Path) -> std::io::Result<OsString> {
    let programs = cache.join("bin");
    fs::create_dir_all(&programs)?;
    let new = programs.join(format!("mmdebstrap.{}", std::process::id()));
    fs::write(&new, SCRIPT.replace("@KEPT@", &cache.display().to_string()))?;
    fs::set_permissions(&new, fs::Permissions::from_mode(0o755))?;
    // Replace the script atomically, because other tests may be running it.
    fs::rename(&new, programs.join("mmdebstrap"))?;
    Ok(programs.into_os_string())
}
