//! Pool files: loop-mounted image files that each hold the btrfs file system of one volume. They are fully allocated and never
//! trimmed, because a file system in a sparse file is corrupted when the disk below it fills up.

use super::run;
use driver::volume::VolumeLocation;
use model::Bytes;
use nix::{
    fcntl::{FallocateFlags, fallocate},
    mount::{MntFlags, umount2},
    sys::statvfs::fstatvfs,
};
use std::{
    fs::{self, File},
    io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

/// The size below which a volume's btrfs file system mixes data and metadata in the same block groups. Separate groups would
/// waste much of its space.
const MIXED_MODE_THRESHOLD: Bytes = Bytes(1 << 30);
/// Allocating a pool file must leave the disk's size divided by this number free, or [`RESERVE_MAX`] bytes if that is less.
const RESERVE_DIVISOR: u64 = 20;
const RESERVE_MAX: u64 = 2 << 30;

fn path(site: &VolumeLocation) -> PathBuf {
    site.store_dir().join("pool.img")
}

/// Creates or grows the file that holds a volume's btrfs file system, and mounts it.
pub fn ensure(site: &VolumeLocation, size: Bytes) -> io::Result<()> {
    let pool = path(site);
    if !pool.try_exists()? {
        let new = pool.with_extension("new");
        format(&new, size).inspect_err(|_| drop(fs::remove_file(&new)))?;
        fs::rename(new, pool)?;
        File::open(site.store_dir())?.sync_all()?;
        return mount(site);
    }
    mount(site)?;
    allocate(&File::options().write(true).open(&pool)?, size)?;
    let device = run("losetup", &["--noheadings", "--output", "NAME", "--associated"], &[&pool])?;
    run("losetup", &["--set-capacity", &device], &[])?;
    run("btrfs", &["filesystem", "resize", "max"], &[&site.trees()]).map(drop)
}

fn format(pool: &Path, size: Bytes) -> io::Result<()> {
    let file = File::create(pool)?;
    // Disable copy-on-write, because overwriting the pool file would otherwise need new blocks. File systems without
    // copy-on-write reject the attribute, which is harmless.
    let _ = run("chattr", &["+C"], &[pool]);
    allocate(&file, size)?;
    let layout = if size < MIXED_MODE_THRESHOLD { "--mixed" } else { "--metadata=dup" };
    run("mkfs.btrfs", &["--quiet", "--nodiscard", layout], &[pool])?;
    file.sync_all()
}

fn allocate(file: &File, size: Bytes) -> io::Result<()> {
    let (disk, needed) = (fstatvfs(file)?, Bytes(size.0.saturating_sub(file.metadata()?.len())));
    let reserve = (disk.blocks() * disk.fragment_size() / RESERVE_DIVISOR).min(RESERVE_MAX);
    let free = Bytes((disk.blocks_available() * disk.fragment_size()).saturating_sub(reserve));
    if needed > free {
        return Err(io::Error::new(io::ErrorKind::StorageFull, format!("it needs {needed}, and the disk has {free} to spare")));
    }
    fallocate(file, FallocateFlags::empty(), 0, size.0.cast_signed())?;
    file.sync_all()
}

fn is_mounted(site: &VolumeLocation) -> bool {
    matches!((site.store_dir().metadata(), site.trees().metadata()), (Ok(home), Ok(trees)) if home.dev() != trees.dev())
}

/// Mounts a volume's pool file if it is not mounted. If a container still has the file mounted, the `mount` program reuses that
/// loop device. The device is freed after the last unmount.
pub fn mount(site: &VolumeLocation) -> io::Result<()> {
    if is_mounted(site) {
        return Ok(());
    }
    let missing = |error: io::Error| io::Error::new(error.kind(), format!("cannot open {}: {error}", path(site).display()));
    let pool = File::open(path(site)).map_err(missing)?;
    // Lock the pool file, because attaching it to two loop devices would corrupt it.
    pool.lock()?;
    if !is_mounted(site) {
        run("mount", &["-t", "btrfs", "-o", "loop,nodiscard,noatime"], &[&path(site), &site.trees()])?;
    }
    Ok(())
}

/// Unmounts a volume's pool file, if it has one. Returns a lock that makes [`mount`] wait.
pub fn unmount(site: &VolumeLocation) -> io::Result<Option<File>> {
    let pool = File::open(path(site)).ok();
    pool.iter().try_for_each(File::lock)?;
    if is_mounted(site) {
        umount2(&site.trees(), MntFlags::MNT_DETACH)?;
    }
    Ok(pool)
}
