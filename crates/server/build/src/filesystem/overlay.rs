//! Mounts image layers as an overlay file system, either in a private mount namespace or in a build's own directory.

use crate::error::{Error, Result, io_context};
use nix::{
    mount::{MsFlags, mount},
    sched::{CloneFlags, unshare},
};
use std::{
    fs, io,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
};

/// The writable directories of an overlay mount.
pub struct Writable<'a> {
    /// The overlay's `upperdir`, which receives new and changed files.
    pub upper: &'a Path,
    /// The overlay's `workdir`, which must be on the same file system as `upper`.
    pub work: &'a Path,
}

/// Runs `work` on a thread with a private mount namespace. Its mounts disappear when the thread ends, even after a failure.
pub fn with_private_mounts<T: Send>(work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
    run_on_thread(|| {
        unshare(CloneFlags::CLONE_FS | CloneFlags::CLONE_NEWNS).map_err(Error::errno("make a mount namespace"))?;
        let flags = MsFlags::MS_REC | MsFlags::MS_PRIVATE;
        mount(None::<&str>, "/", None::<&str>, flags, None::<&str>).map_err(Error::errno("make mounts private"))?;
        work()
    })
}

/// Runs `work` on a thread that can change its working directory without affecting other threads.
pub fn with_private_cwd<T: Send>(work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
    run_on_thread(|| {
        unshare(CloneFlags::CLONE_FS).map_err(Error::errno("leave the working directory"))?;
        work()
    })
}

fn run_on_thread<T: Send>(work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().name("build".to_owned()).spawn_scoped(scope, work);
        let ended = thread.map_err(Error::io("start a thread"))?.join();
        ended.unwrap_or_else(|_| Err(Error::io("build")(io::Error::other("the thread panicked"))))
    })
}

/// Mounts `layers` (lowest first) as an overlay on `target`. The mount is read-only if `writable` is `None`.
///
/// `scratch` must be an empty directory. It receives a short symbolic link to each layer, and the thread's working directory is
/// changed, so that the mount options stay short with many layers.
pub fn mount_overlay(layers: &[PathBuf], writable: Option<&Writable<'_>>, target: &Path, scratch: &Path) -> Result<()> {
    let failed = |path: &Path| Error::io(io_context("make", path));
    // A read-only overlay needs at least two layers. Adding two empty ones at the bottom does not change the content.
    let empty = [scratch.join("empty"), scratch.join("nothing")];
    for directory in &empty {
        fs::create_dir(directory).map_err(failed(directory))?;
    }
    let mut names = Vec::new();
    for (number, layer) in empty.iter().chain(layers).enumerate() {
        let name = number.to_string();
        symlink(layer, scratch.join(&name)).map_err(failed(&scratch.join(&name)))?;
        names.push(name);
    }
    names.reverse();
    let lower = names.join(":");
    nix::unistd::chdir(scratch).map_err(Error::errno(io_context("enter", scratch)))?;
    // The upper directory becomes an image layer, so it must be self-contained: disable redirects and metadata-only copies.
    let options = match writable {
        Some(Writable { upper, work }) => {
            format!("lowerdir={lower},upperdir={},workdir={},redirect_dir=off,metacopy=off", upper.display(), work.display())
        }
        None => format!("lowerdir={lower}"),
    };
    let mounted = mount(Some("overlay"), target, Some("overlay"), MsFlags::MS_NODEV | MsFlags::MS_NOSUID, Some(options.as_str()));
    let back = nix::unistd::chdir("/");
    mounted.map_err(Error::errno(io_context("mount layers on", target)))?;
    back.map_err(Error::errno("enter /"))
}
