//! Checks whether this server meets the requirements for a new share, or for a new part of a pool (one directory of its storage).
//! The check runs in a worker process, because the path may be on a mount that hangs.

use super::{
    context::{create_private_dir, entries},
    mount_table, part,
    subprocess::{is_installed, run},
};
use model::{
    Bytes, Error,
    resource::share::{Export, validate_path},
    volume::{
        Driver,
        shared_storage::{Check, Membership},
    },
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

/// The minimum free disk space for adding a directory to a storage pool. A MooseFS chunk server leaves 256 MiB unused.
const FREE_MIN: Bytes = Bytes(512 << 20);
/// The file systems that cannot hold the data of a share or pool, because they lack stable file handles or extended attributes,
/// or are not persistent.
const UNSUPPORTED_FILE_SYSTEMS: [&str; 9] = ["overlay", "tmpfs", "ramfs", "nfs", "fuse", "cifs", "9p", "vfat", "exfat"];

fn refuse<T>(error: Error) -> io::Result<T> {
    Err(io::Error::other(error))
}

/// Whether the administrator runs the kernel's NFS server on this machine.
pub fn is_kernel_nfs_running() -> bool {
    fs::read_to_string("/proc/fs/nfsd/threads").is_ok_and(|count| count.trim() != "0")
}

/// Finds a file in the directories where distributions install libraries.
pub fn find_library(file: &str) -> Option<PathBuf> {
    let multiarch = format!("/usr/lib/{}-linux-gnu", std::env::consts::ARCH);
    [&multiarch, "/usr/libexec", "/usr/lib64", "/usr/lib"]
        .into_iter()
        .map(|top| Path::new(top).join(file))
        .find(|path| path.exists())
}

pub fn check(check: &Check) -> io::Result<Export> {
    let Check::Directory { driver, source, path, port, claim, pool } = check else {
        return require_nfs_client().map(|()| Export::default());
    };
    validate_path(path).map_or(Ok(()), |complaint| refuse(Error::usage(complaint)))?;
    require_programs(*driver)?;
    let path = Path::new(path);
    let disk = check_disk(path, *driver)?;
    if *driver == Driver::Nfs {
        claim.then(|| fs::create_dir_all(path)).transpose()?;
    } else if let Some(refusal) = refusal_of_contents(path, pool.as_ref()) {
        return refuse(refusal);
    } else if *claim {
        path.parent().map(fs::create_dir_all).transpose()?;
        create_private_dir(path)?;
        part::claim(path, source, *port)?;
    }
    Ok(Export { kernel: is_kernel_nfs_running(), disk })
}

/// Returns why a directory cannot become a part. It must be empty, or be a former part that may return to the existing `pool`.
fn refusal_of_contents(path: &Path, pool: Option<&Membership>) -> Option<Error> {
    let why = match part::membership(path).zip(pool) {
        Some((own, pool)) if own.may_return_to(pool) => return None,
        Some((own, pool)) if own.is_of(pool) => "it left the pool with a former master, and cannot return",
        _ if entries(path).all(|entry| entry == part::CLAIM_FILE || entry == "lost+found") => return None,
        _ => "a new part needs an empty directory",
    };
    Some(Error::conflict(format!("{} is not empty: {why}", path.display())))
}

/// Checks that the kernel has an NFS client by attempting a mount without a server. The mount always fails, but it loads the
/// kernel module first, so only `ENODEV` means that the client is missing.
fn require_nfs_client() -> io::Result<()> {
    match mount(None::<&str>, "/proc/self", Some("nfs4"), MsFlags::empty(), None::<&str>) {
        Err(Errno::ENODEV) => {
            refuse(Error::not_placed("its kernel has no NFS client").hint("install the kernel's nfs modules, or use a pool"))
        }
        _ => Ok(()),
    }
}

fn require_programs(driver: Driver) -> io::Result<()> {
    let all = |programs: &[&str]| programs.iter().all(|program| is_installed(program));
    let (is_there, packages) = match driver {
        Driver::Gluster => (all(&["glusterfsd", "glusterfs"]), "glusterfs-client"),
        Driver::Moosefs => (
            all(&["mfsmaster", "mfschunkserver", "mfsmetalogger", "mfsmount"]),
            "moosefs-master moosefs-chunkserver moosefs-metalogger moosefs-client",
        ),
        _ if is_kernel_nfs_running() => (run(&mut Command::new("exportfs")).is_ok(), "nfs-kernel-server"),
        _ => (all(&["ganesha.nfsd"]) && find_library("ganesha/libfsalvfs.so").is_some(), "nfs-ganesha nfs-ganesha-vfs"),
    };
    if is_there {
        return Ok(());
    }
    refuse(
        Error::not_placed(format!("the programs for {} are not installed", driver.as_str()))
            .hint(format!("on that server: apt install {packages}")),
    )
}

/// Checks that `path` is, or would be created, on a suitable file system, and returns that file system's mount point.
fn check_disk(path: &Path, driver: Driver) -> io::Result<String> {
    let existing = path.ancestors().find(|above| above.symlink_metadata().is_ok()).unwrap_or(path);
    if !existing.is_dir() {
        return refuse(Error::usage(format!("{} is not a directory", existing.display())));
    }
    let real = existing.canonicalize()?;
    if real != existing {
        return refuse(Error::usage(format!("{} goes through a symbolic link: use {}", existing.display(), real.display())));
    }
    let above = mount_table::all()?.into_iter().filter(|(point, _)| path.starts_with(point));
    let (point, kind) = above.max_by_key(|(point, _)| point.as_os_str().len()).unwrap_or_default();
    let room = statvfs(existing)?;
    let free = Bytes(room.blocks_available() * room.fragment_size());
    // A MooseFS part that is taken back brings its data, and may have the last copies.
    let brings_data = driver == Driver::Moosefs && part::has_been_used(path);
    if driver != Driver::Nfs && !brings_data && free < FREE_MIN {
        return refuse(Error::not_placed(format!("{} has {free} free, and a part needs {FREE_MIN}", path.display())));
    }
    if UNSUPPORTED_FILE_SYSTEMS.iter().any(|unfit| kind.starts_with(unfit)) {
        return refuse(Error::usage(format!("{} is on {kind}: use a local disk with ext4, xfs, btrfs or zfs", path.display())));
    }
    Ok(point.display().to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::Timestamp;

    #[test]
    fn a_directory_with_files_is_accepted_only_as_a_former_part_of_the_same_pool() {
        let top = tempfile::tempdir().unwrap();
        let of =
            |created, master| Membership { server: "s1".parse().unwrap(), created: Timestamp(created), master: Some(master) };
        let pools = [None, Some(of(1, 7500)), Some(of(1, 7501)), Some(of(2, 7500))];
        let accepted = || pools.each_ref().map(|pool| refusal_of_contents(top.path(), pool.as_ref()).is_none());
        assert_eq!(accepted(), [true; 4]);
        fs::create_dir(top.path().join("chunks")).unwrap();
        assert_eq!(accepted(), [false; 4]);
        fs::write(top.path().join(".roost-pool"), r#"{"server":"s1","created":1,"master":7500}"#).unwrap();
        assert_eq!(accepted(), [false, true, false, false]);
    }
}
