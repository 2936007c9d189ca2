//! The listening sockets that are mounted as files. A mounted file cannot be bound again, so the shim keeps each socket open, and
//! gives a copy to every agent that asks.

use crate::{Error, Result};
use driver::runtime::PodRun;
use std::{
    collections::BTreeSet,
    fs, io,
    os::unix::{fs::PermissionsExt as _, net::UnixListener},
    path::Path,
};

/// Binds the sources of the pod's mounts that stand for sockets.
pub fn bind_all(pod: &PodRun) -> Result<Vec<UnixListener>> {
    let mounts = pod.containers.iter().flat_map(|container| &container.mounts);
    let paths: BTreeSet<&Path> = mounts.filter(|mount| mount.is_listener()).map(|mount| mount.source.as_path()).collect();
    paths.into_iter().map(|path| bind(path).map_err(|e| Error::io("listen on", path, e))).collect()
}

fn bind(path: &Path) -> io::Result<UnixListener> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    let _ = fs::remove_file(path);
    let listener = UnixListener::bind(path)?;
    // Every user of the container may connect. On the server, a directory above the socket admits only root.
    fs::set_permissions(path, fs::Permissions::from_mode(0o666))?;
    Ok(listener)
}
