//! The paths and the assignment of one share or pool on this server, and file helpers.

use model::{
    Name,
    volume::shared_storage::{AssignedSource, MOUNTS_DIR},
};
use std::{
    fs, io,
    net::{Ipv4Addr, TcpStream},
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
    time::Duration,
};

/// The timeout for connecting to a storage daemon. A daemon that does not accept in time counts as down.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The address on which `mfsmount` listens for MooseFS's command-line tools. `mfsmount` trusts the user id that a tool claims, so
/// the firewall admits only root.
pub const TOOLS_ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 0, 74, 1);

/// The base directories under which shares and pools keep their files on this server.
#[derive(Clone)]
pub struct Layout {
    /// The run directory, which is empty after a reboot.
    pub run: PathBuf,
    /// The agent's state directory.
    pub state: PathBuf,
}

impl Layout {
    pub(super) fn sources_dir(&self) -> PathBuf {
        self.run.join("shared")
    }

    /// Returns the directory for a share's or pool's configuration, pid files, logs and bind mounts.
    pub(super) fn source_dir(&self, name: &Name) -> PathBuf {
        self.sources_dir().join(name.as_str())
    }

    pub(super) fn mount_point(&self, name: &Name) -> PathBuf {
        self.run.join(MOUNTS_DIR).join(name.as_str())
    }
}

/// One share or pool with its assignment, as seen from this server.
#[derive(Clone, Copy)]
pub struct Context<'a> {
    pub layout: &'a Layout,
    pub server: &'a Name,
    pub name: &'a Name,
    pub assigned: &'a AssignedSource,
}

impl Context<'_> {
    pub fn file(&self, file: &str) -> PathBuf {
        self.layout.source_dir(self.name).join(file)
    }

    pub fn address(&self, server: &Name) -> io::Result<Ipv4Addr> {
        self.assigned
            .addresses
            .get(server)
            .copied()
            .ok_or_else(|| io::Error::other(format!("server {server} has left the cluster, or is behind NAT")))
    }

    pub fn connect(&self, server: &Name, port: u16) -> io::Result<TcpStream> {
        TcpStream::connect_timeout(&(self.address(server)?, port).into(), CONNECT_TIMEOUT)
    }
}

/// Writes `text` to a file atomically, unless the file already has that content. Returns whether it changed.
pub fn write_if_changed(path: &Path, text: &str) -> io::Result<bool> {
    if fs::read_to_string(path).is_ok_and(|known| known == text) {
        return Ok(false);
    }
    path.parent().map_or(Ok(()), create_private_dir)?;
    let new = path.with_extension("new");
    fs::write(&new, text).and_then(|()| fs::rename(&new, path)).map(|()| true)
}

pub fn create_private_dir(path: &Path) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Removes a file, a link or an empty directory, if it exists.
pub fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) if error.kind() == io::ErrorKind::IsADirectory => fs::remove_dir(path),
        other => other,
    }
}

/// Lists the names in a directory. A missing directory counts as empty.
pub fn entries(path: &Path) -> impl Iterator<Item = String> + use<> {
    fs::read_dir(path).into_iter().flatten().flatten().map(|entry| entry.file_name().to_string_lossy().into_owned())
}

pub fn joined<T: ToString>(items: impl IntoIterator<Item = T>, separator: &str) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(separator)
}
