//! The root-only Unix socket. It has mode 0600, checks each client's user id, and never replaces the socket of a live process.

use super::cannot_listen;
use crate::transport::{
    Connection,
    simulation::{self, Acceptor, Address},
};
use model::{Error, Kind, Result};
use std::{
    fs,
    future::poll_fn,
    io,
    net::{Ipv4Addr, SocketAddr},
    os::unix::fs::{FileTypeExt as _, MetadataExt as _, PermissionsExt as _},
    path::{Path, PathBuf},
    task::{Context, Poll, ready},
    time::Duration,
};
use tokio::net::{UnixListener, UnixStream};

/// The pause between two attempts to bind a socket that another process holds.
const BIND_RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// A listening Unix socket that only root can use.
pub struct UnixSocket(Box<dyn Acceptor>);

impl UnixSocket {
    /// Accepts the next connection. Cancel safe.
    pub(crate) async fn accept(&self) -> io::Result<Connection> {
        Ok(poll_fn(|cx| self.0.poll_accept(cx)).await?.0)
    }
}

/// A socket in the file system, which removes its file when dropped.
struct SocketFile {
    listener: UnixListener,
    path: PathBuf,
    /// The device and inode of the socket file. If another process has replaced the file, it is not removed.
    file: (u64, u64),
}

impl Acceptor for SocketFile {
    /// Accepts the next connection from root, and closes connections from other users. The client's address is unspecified.
    fn poll_accept(&self, cx: &mut Context<'_>) -> Poll<io::Result<(Connection, SocketAddr)>> {
        loop {
            let (stream, _) = ready!(self.listener.poll_accept(cx))?;
            if stream.peer_cred()?.uid() == 0 {
                return Poll::Ready(Ok((Box::new(stream), (Ipv4Addr::UNSPECIFIED, 0).into())));
            }
            tracing::debug!(path = %self.path.display(), "rejected a client that is not root");
        }
    }
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        if inode(&self.path).is_ok_and(|file| file == self.file) {
            fs::remove_file(&self.path).ok();
        }
    }
}

/// Binds a root-only socket at this path, and creates its directory if necessary.
pub async fn bind_unix(path: &Path) -> Result<UnixSocket> {
    let cannot = |e: io::Error| cannot_listen(&path.display().to_string(), &e);
    if let Some(simulated) = simulation::with(|network| network.listen(Address::Unix(path.to_owned()))) {
        return simulated.map(UnixSocket).map_err(cannot);
    }
    ensure_not_in_use(path).await?;
    if let Some(dir) = path.parent() {
        fs::create_dir_all(dir).map_err(cannot)?;
    }
    // Bind under a temporary name, so that the socket appears with its final mode and replaces a stale one atomically. The name
    // is fixed, so each start removes any leftover of a killed process.
    let new = path.with_extension("new");
    fs::remove_file(&new).ok();
    let bound = UnixListener::bind(&new).and_then(|listener| {
        fs::set_permissions(&new, fs::Permissions::from_mode(0o600))?;
        let file = inode(&new)?;
        fs::rename(&new, path)?;
        Ok(UnixSocket(Box::new(SocketFile { listener, path: path.to_owned(), file })))
    });
    bound.map_err(|e| {
        fs::remove_file(&new).ok();
        cannot(e)
    })
}

/// Like [`bind_unix`], but waits up to `limit` for another process to release the path.
pub async fn bind_unix_when_released(path: &Path, limit: Duration) -> Result<UnixSocket> {
    let began = base::env::timer();
    loop {
        match bind_unix(path).await {
            Err(error) if error.kind == Kind::Conflict && began.elapsed() < limit => {}
            bound => return bound,
        }
        tokio::time::sleep(BIND_RETRY_INTERVAL).await;
    }
}

async fn ensure_not_in_use(path: &Path) -> Result<()> {
    match fs::symlink_metadata(path) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(()),
        Ok(found) if !found.file_type().is_socket() => {
            return Err(Error::conflict(format!("cannot listen at {}: it exists and is not a socket", path.display())));
        }
        _ => {}
    }
    match UnixStream::connect(path).await {
        Err(e) if matches!(e.kind(), io::ErrorKind::ConnectionRefused | io::ErrorKind::NotFound) => Ok(()),
        // Any other failure, such as a full queue, means that a process is listening.
        _ => Err(Error::conflict(format!("another roost is running here: it listens at {}", path.display()))
            .hint("stop it: roost down")),
    }
}

fn inode(path: &Path) -> io::Result<(u64, u64)> {
    let found = fs::symlink_metadata(path)?;
    Ok((found.dev(), found.ino()))
}
