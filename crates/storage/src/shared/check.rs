//! Whether this server can do what a new share or part needs. Runs in a worker, since the path may be on a mount that hangs.

use super::{
    child::{is_installed, run},
    context::{entries, private_directory},
    mounts, part,
};
use api::{
    Bytes, Error,
    noun::share::{Export, path_complaint},
    shared::Check,
    volume::Driver,
};
use nix::{
    errno::Errno,
    mount::{MsFlags, mount},
    sys::statvfs::statvfs,
};
use std::{
    fs, io,
    path::{Path, PathBuf},
    process::Command,
};

/// Least free space for a new part. A chunk server leaves 256M unused.
const FREE_MIN: Bytes = Bytes(512 << 20);
/// File systems that lack stable file handles or extended attributes, or lose their files.
const UNFIT: [&str; 9] = ["overlay", "tmpfs", "ramfs", "nfs", "fuse", "cifs", "9p", "vfat", "exfat"];

fn refuse<T>(error: Error) -> io::Result<T> {
    Err(io::Error::other(error))
}

/// Whether the administrator runs the kernel's NFS server here.
pub fn kernel_serves() -> bool {
    fs::read_to_string("/proc/fs/nfsd/threads").is_ok_and(|count| count.trim() != "0")
}

/// A file of a package in the directories where distributions put libraries.
pub fn library(file: &str) -> Option<PathBuf> {
    let multiarch = format!("/usr/lib/{}-linux-gnu", std::env::consts::ARCH);
    [&multiarch, "/usr/libexec", "/usr/lib64", "/usr/lib"]
        .into_iter()
        .map(|top| Path::new(top).join(file))
        .find(|path| path.exists())
}

pub fn check(check: &Check) -> io::Result<Export> {
    let Check::Directory { driver, source, path, port, claim } = check else { return nfs_client().map(|()| Export::default()) };
    path_complaint(path).map_or(Ok(()), |complaint| refuse(Error::usage(complaint)))?;
    programs(*driver)?;
    let path = Path::new(path);
    let disk = disk(path, *driver)?;
    if *driver == Driver::Nfs {
        claim.then(|| fs::create_dir_all(path)).transpose()?;
    } else if entries(path).any(|entry| entry != part::CLAIM && entry != "lost+found") {
        return refuse(Error::conflict(format!("{} is not empty: a new part needs an empty directory", path.display())));
    } else if *claim {
        path.parent().map(fs::create_dir_all).transpose()?;
        private_directory(path)?;
        part::claim(path, source, *port)?;
    }
    Ok(Export { kernel: kernel_serves(), disk })
}

/// A mount without a server always fails, but first makes the kernel load its module.
fn nfs_client() -> io::Result<()> {
    match mount(None::<&str>, "/proc/self", Some("nfs4"), MsFlags::empty(), None::<&str>) {
        Err(Errno::ENODEV) => {
            refuse(Error::not_placed("its kernel has no NFS client").hint("install the kernel's nfs modules, or use a pool"))
        }
        _ => Ok(()),
    }
}

fn programs(driver: Driver) -> io::Result<()> {
    let all = |programs: &[&str]| programs.iter().all(|program| is_installed(program));
    let (is_there, packages) = match driver {
        Driver::Gluster => (all(&["glusterfsd", "glusterfs"]), "glusterfs-client"),
        Driver::Moosefs => (
            all(&["mfsmaster", "mfschunkserver", "mfsmetalogger", "mfsmount"]),
            "moosefs-master moosefs-chunkserver moosefs-metalogger moosefs-client",
        ),
        _ if kernel_serves() => (run(&mut Command::new("exportfs")).is_ok(), "nfs-kernel-server"),
        _ => (all(&["ganesha.nfsd"]) && library("ganesha/libfsalvfs.so").is_some(), "nfs-ganesha nfs-ganesha-vfs"),
    };
    if is_there {
        return Ok(());
    }
    refuse(
        Error::not_placed(format!("the programs for {} are not installed", driver.word()))
            .hint(format!("on that server: apt install {packages}")),
    )
}

/// The mount point of the file system that the directory is on, or will be.
fn disk(path: &Path, driver: Driver) -> io::Result<String> {
    let existing = path.ancestors().find(|above| above.symlink_metadata().is_ok()).unwrap_or(path);
    if !existing.is_dir() {
        return refuse(Error::usage(format!("{} is not a directory", existing.display())));
    }
    let real = existing.canonicalize()?;
    if real != existing {
        return refuse(Error::usage(format!("{} goes through a symbolic link: use {}", existing.display(), real.display())));
    }
    let above = mounts::all()?.into_iter().filter(|(point, _)| path.starts_with(point));
    let (point, kind) = above.max_by_key(|(point, _)| point.as_os_str().len()).unwrap_or_default();
    let room = statvfs(existing)?;
    let free = Bytes(room.blocks_available() * room.fragment_size());
    if driver != Driver::Nfs && free < FREE_MIN {
        return refuse(Error::not_placed(format!("{} has {free} free, and a part needs {FREE_MIN}", path.display())));
    }
    if UNFIT.iter().any(|unfit| kind.starts_with(unfit)) {
        return refuse(Error::usage(format!("{} is on {kind}: use a local disk with ext4, xfs, btrfs or zfs", path.display())));
    }
    Ok(point.display().to_string())
}
