//! The file in which a program can say why it exits. It lies beside the container's logs, and so counts against its disk limit.

use crate::{Error, Result, paths::PodPaths};
use driver::runtime::{ContainerRun, MountRun, StartState};
use model::Name;
use std::{
    collections::BTreeMap,
    fs::{File, Permissions},
    io::Read as _,
    os::unix::fs::PermissionsExt as _,
    path::Path,
};

/// The number of bytes that are read for a whole pod. Its containers get equal parts. The texts travel in the server's reports.
const POD_BYTES_MAX: u64 = 4096;

/// Empties the container's file, and returns its mount. A path inside a read-only mount gets none, because the mount point could
/// not be created there.
pub fn prepare(paths: &PodPaths, container: &ContainerRun) -> Result<Option<MountRun>> {
    let is_covered =
        |target: &str| container.mounts.iter().any(|mount| mount.read_only && Path::new(target).starts_with(&mount.target));
    let Some(target) = container.lifecycle.termination_log.clone().filter(|target| !is_covered(target)) else { return Ok(None) };
    let source = paths.termination_log(&container.name);
    let created = File::create(&source).and_then(|file| file.set_permissions(Permissions::from_mode(0o666)));
    created.map_err(|error| Error::io("create", &source, error))?;
    Ok(Some(MountRun { source, subpath: None, target, read_only: false }))
}

/// Adds its text to each container that has exited.
pub fn add_messages(paths: &PodPaths, mut turns: BTreeMap<Name, StartState>) -> BTreeMap<Name, StartState> {
    let limit = POD_BYTES_MAX / turns.len().max(1) as u64;
    for (name, turn) in &mut turns {
        if let StartState::Ended { message, .. } = turn {
            *message = read(&paths.termination_log(name), limit);
        }
    }
    turns
}

/// Reads the start of a file. Other control characters than line feeds and tabs become spaces.
fn read(path: &Path, limit: u64) -> Option<String> {
    let mut bytes = Vec::new();
    File::open(path).ok()?.take(limit).read_to_end(&mut bytes).ok()?;
    let is_hidden = |letter: char| letter.is_control() && !matches!(letter, '\n' | '\t');
    Some(String::from_utf8_lossy(&bytes).replace(is_hidden, " ")).filter(|text| !text.is_empty())
}
