//! Where the files of a source are on this server, and what it was told about that source.

use api::{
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

/// A daemon that accepts no connection within this time is down.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Where mfsmount listens for MooseFS's tools. It believes the user id they claim, so the fence admits only root.
pub const TOOLS_ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 0, 74, 1);

/// The server's directories.
#[derive(Clone)]
pub struct Layout {
    /// Empty after a reboot.
    pub run: PathBuf,
    /// The agent's state.
    pub state: PathBuf,
}

impl Layout {
    pub(super) fn sources_dir(&self) -> PathBuf {
        self.run.join("shared")
    }

    /// Holds a source's configuration, process ids, logs and bind mounts.
    pub(super) fn source_dir(&self, name: &Name) -> PathBuf {
        self.sources_dir().join(name.as_str())
    }

    pub(super) fn mount_point(&self, name: &Name) -> PathBuf {
        self.run.join(MOUNTS_DIR).join(name.as_str())
    }
}

/// One source on this server.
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

/// Makes a file have this text, atomically. Returns whether that changed it.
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

/// The names in a directory; none if it is missing.
pub fn entries(path: &Path) -> impl Iterator<Item = String> + use<> {
    fs::read_dir(path).into_iter().flatten().flatten().map(|entry| entry.file_name().to_string_lossy().into_owned())
}

pub fn joined<T: ToString>(items: impl IntoIterator<Item = T>, separator: &str) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(separator)
}
