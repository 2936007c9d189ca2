//! The `roost mount-worker` process, which performs one file system operation that can hang on a storage server.

use super::{
    brick_handles,
    check::check,
    context::{create_private_dir, entries, remove},
    dht_layout::LayoutChange,
    heal_index, mount_table,
    subprocess::{self, DEFAULT_TIMEOUT},
};
use model::{
    Bytes, Error,
    volume::{Driver, Storage, external::ExternalDirectory, shared_health::Space, shared_storage::Check},
};
use nix::{
    errno::Errno,
    fcntl::{OFlag, open},
    mount::{MntFlags, MsFlags, mount, umount2},
    sys::{stat::Mode, statvfs::statvfs},
    unistd::fchdir,
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::{Value, to_value};
use std::{
    fs::{self, File},
    io::{self, Write as _},
    os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, chown},
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

/// The directory inside a share or pool that holds its volumes.
pub const VOLUMES: &str = ".volumes";
/// The directory inside a pool in which its clients test writing, and the name of a test's file in the directory of a part.
const WRITE_TEST: &str = ".roost-write-test";
/// The space that a MooseFS chunk server leaves unused, in bytes.
const MOOSEFS_RESERVE: u64 = 256 << 20;

/// Why a test write has failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WriteFault {
    /// There is no space, or only the space that the pool's daemon keeps free.
    Full,
    /// The write has ended with this error.
    Refused(String),
    /// The write has not ended in time.
    Hangs,
}

#[derive(Serialize, Deserialize)]
pub enum Operation {
    Check(Check),
    /// Mounts an NFS export with these options. If `options` is `None`, it bind-mounts a directory instead.
    Mount {
        from: String,
        options: Option<String>,
        at: PathBuf,
    },
    MountExternal {
        directory: ExternalDirectory,
        at: PathBuf,
    },
    /// Unmounts and removes a mount point. `force` aborts the requests that are waiting for the server.
    Unmount {
        at: PathBuf,
        force: bool,
    },
    /// Returns the file system's size and usage, or nothing if the mount is stale.
    Probe(PathBuf),
    /// Writes and flushes a file in a local directory that `driver` uses, and returns the [`WriteFault`], if there is one.
    TestDisk {
        directory: PathBuf,
        driver: Driver,
    },
    /// Returns the positions in `names` of the bricks that lack changes which the GlusterFS brick in `directory` has.
    FindOutdated {
        directory: PathBuf,
        names: Vec<String>,
    },
    /// Writes and flushes a file through the mount of a pool, and returns the [`WriteFault`], if there is one. The file's name
    /// contains that of the `client`.
    TestPool {
        root: PathBuf,
        client: String,
        has_trash: bool,
        /// Whether this client creates the directory for the tests, if it is missing.
        creates_directory: bool,
    },
    SetAttribute {
        path: PathBuf,
        key: String,
        value: String,
    },
    LayOut(LayoutChange),
    /// Restores the missing handles of a GlusterFS brick, and then removes the file `due`.
    RestoreHandles {
        brick: PathBuf,
        due: PathBuf,
    },
    Create {
        root: PathBuf,
        volume: String,
        storage: Storage,
    },
    /// Bind-mounts a volume at `at`, or the whole share if `volume` is `None`.
    Bind {
        root: PathBuf,
        volume: Option<String>,
        at: PathBuf,
    },
    /// Renames a volume, and returns whether it existed.
    Rename {
        root: PathBuf,
        from: String,
        to: String,
    },
    Destroy {
        root: PathBuf,
        volume: String,
    },
}

pub fn command(operation: &Operation) -> io::Result<Command> {
    let mut command = Command::new("/proc/self/exe");
    command.args(["mount-worker", &serde_json::to_string(operation)?]);
    Ok(command)
}

pub fn call<T: DeserializeOwned>(operation: &Operation) -> io::Result<T> {
    call_with_timeout(operation, DEFAULT_TIMEOUT, ())
}

pub fn call_with_timeout<T: DeserializeOwned>(
    operation: &Operation,
    timeout: Duration,
    token: impl Send + 'static,
) -> io::Result<T> {
    let answer = subprocess::run_with_timeout(&mut command(operation)?, timeout, token)?;
    model::json::from_str::<Result<T, Error>>(&answer)?.map_err(io::Error::other)
}

/// Performs the operation in the process's last argument, and prints the result as JSON. Returns the exit code.
pub fn main() -> u8 {
    let operation = model::json::from_str(&std::env::args().next_back().unwrap_or_default());
    let outcome = operation.map_err(io::Error::from).and_then(execute).map_err(subprocess::to_api_error);
    u8::from(
        serde_json::to_writer(io::stdout(), &outcome).and_then(|()| io::stdout().flush().map_err(serde_json::Error::io)).is_err(),
    )
}

fn execute(operation: Operation) -> io::Result<Value> {
    match operation {
        Operation::Check(asked) => return Ok(to_value(check(&asked)?)?),
        Operation::Probe(path) => return Ok(to_value(probe(&path)?)?),
        Operation::TestDisk { directory, driver } => return Ok(to_value(test_disk(&directory, driver))?),
        Operation::FindOutdated { directory, names } => return Ok(to_value(heal_index::outdated(&directory, &names)?)?),
        Operation::TestPool { root, client, has_trash, creates_directory } => {
            return Ok(to_value(test_pool(&root, &client, has_trash, creates_directory)?)?);
        }
        Operation::Rename { root, from, to } => return Ok(rename(&root, &from, &to)?.into()),
        Operation::Mount { from, options, at } => {
            let flags = if options.is_some() { MsFlags::MS_NOSUID | MsFlags::MS_NODEV } else { MsFlags::MS_BIND };
            mount(Some(from.as_str()), &at, Some("nfs4"), flags, options.as_deref())?;
        }
        Operation::MountExternal { directory, at } => super::external::mount_at(&directory, &at)?,
        Operation::Unmount { at, force } => unmount(&at, force)?,
        Operation::SetAttribute { path, key, value } => xattr::set(path, key, value.as_bytes())?,
        Operation::LayOut(change) => change.apply(VOLUMES)?,
        Operation::RestoreHandles { brick, due } => {
            // The files from the time in which the disk was full must be older than the limit.
            std::thread::sleep(Duration::from_secs(3));
            brick_handles::restore(&brick, (base::env::now_millis() / 1000).cast_signed() - 1).and_then(|()| remove(&due))?;
        }
        Operation::Create { root, volume, storage } => create(&root, &volume, &storage)?,
        Operation::Bind { root, volume, at } => bind(&root, volume.as_deref(), &at)?,
        Operation::Destroy { root, volume } => {
            enter_source(&root)?;
            enter(VOLUMES)
                .and_then(|()| fs::remove_dir_all(volume))
                .or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })?;
        }
    }
    Ok(Value::Null)
}

fn probe(path: &Path) -> io::Result<Option<Space>> {
    let room = match statvfs(path) {
        Err(Errno::ESTALE) => return Ok(None),
        other => other?,
    };
    // Count as `df` does: reserved blocks are neither used nor free.
    let usable = room.blocks().saturating_sub(room.blocks_free()) + room.blocks_available();
    let free =
        (room.blocks_available() * 100).checked_div(usable).ok_or_else(|| io::Error::other("no storage server is connected"))?;
    Ok(Some(Space { size: Bytes(room.blocks() * room.fragment_size()), used_percent: 100 - free.min(100) as u8 }))
}

/// Returns the fault that the error of a test write shows, or `None` if a working disk can cause the error too.
fn write_fault(error: &io::Error) -> Option<WriteFault> {
    if matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) {
        return Some(WriteFault::Full);
    }
    base::disk::describe_fault(error).map(WriteFault::Refused)
}

fn test_disk(directory: &Path, driver: Driver) -> Option<WriteFault> {
    base::disk::try_write(directory, WRITE_TEST).err().as_ref().and_then(write_fault).or_else(|| {
        let room = statvfs(directory).ok()?;
        let is_full = match driver {
            // A brick refuses writes in the last percent of its disk.
            Driver::Gluster => room.blocks_free() * 100 <= room.blocks(),
            Driver::Moosefs => room.blocks_available() * room.fragment_size() <= MOOSEFS_RESERVE,
            _ => false,
        };
        is_full.then_some(WriteFault::Full)
    })
}

fn test_pool(root: &Path, client: &str, has_trash: bool, creates_directory: bool) -> io::Result<Option<WriteFault>> {
    enter_source(root)?;
    if creates_directory {
        let _ = create_private_dir(Path::new(WRITE_TEST));
    }
    // Without the directory, the test runs in the pool's root, and finds the reason if the pool refuses writes.
    if enter(WRITE_TEST).is_ok() && has_trash {
        // MooseFS would keep each deleted file for a day. A pool that refuses this fails the test too.
        let _ = subprocess::run(Command::new("mfssettrashtime").args(["0", "."]));
    }
    // Each test has a new name. A creation that reaches only one brick leaves its file there, and GlusterFS takes two such files of
    // one name for a split brain, which fails every later access.
    let prefix = format!("{WRITE_TEST}.{client}.");
    for left in entries(Path::new(".")).filter(|name| name.starts_with(&prefix)) {
        let _ = remove_test_file(&left);
    }
    let name = format!("{prefix}{:x}", base::env::seed());
    let flush = |mut file: File| file.write_all(b"test\n").and_then(|()| file.sync_data());
    // Any error counts, because a client's write would get it too.
    let failed = File::create_new(&name).and_then(flush).and(remove_test_file(&name)).err();
    Ok(failed.map(|error| write_fault(&error).unwrap_or_else(|| WriteFault::Refused(error.to_string()))))
}

/// Empties and removes a file. MooseFS's client may hold a file on after a failed write, and its chunk would then count as lost.
fn remove_test_file(name: &str) -> io::Result<()> {
    let _ = File::options().write(true).truncate(true).custom_flags(OFlag::O_NOFOLLOW.bits()).open(name);
    fs::remove_file(name)
}

fn unmount(at: &Path, force: bool) -> io::Result<()> {
    let flags = MntFlags::MNT_DETACH | if force { MntFlags::MNT_FORCE } else { MntFlags::empty() };
    mount_table::all()?.iter().filter(|(point, _)| point == at).try_for_each(|_| umount2(at, flags))?;
    remove(at)
}

/// Changes the working directory without following a symlink, which a container that mounts the whole share could have planted.
fn enter(directory: &str) -> io::Result<()> {
    Ok(fchdir(open(directory, OFlag::O_DIRECTORY | OFlag::O_NOFOLLOW, Mode::empty())?)?)
}

/// Changes the working directory to a share's or pool's mount point. Fails if nothing is mounted there, so that the empty
/// directory is never used in its place.
fn enter_source(root: &Path) -> io::Result<()> {
    let absent = || io::Error::other(Error::not_placed("it is not mounted"));
    mount_table::is_mounted(root)?.then_some(()).ok_or_else(absent)?;
    std::env::set_current_dir(root)
}

fn create(root: &Path, volume: &str, storage: &Storage) -> io::Result<()> {
    enter_source(root)?;
    create_private_dir(Path::new(VOLUMES)).and_then(|()| enter(VOLUMES))?;
    match fs::create_dir(volume) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => return Ok(()),
        made => made.and_then(|()| enter(volume))?,
    }
    chown(".", storage.uid, storage.gid)?;
    fs::set_permissions(".", fs::Permissions::from_mode(storage.mode.unwrap_or(0o755)))
}

/// Network file systems lack `RENAME_NOREPLACE`, but a plain rename replaces no directory that has files.
fn rename(root: &Path, from: &str, to: &str) -> io::Result<bool> {
    enter_source(root)?;
    match enter(VOLUMES).and_then(|()| fs::rename(from, to)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        renamed => renamed.map(|()| true),
    }
}

/// Tests whether `source` can still be bind-mounted, by mounting it at `probe`. After a GlusterFS pool has changed, the kernel
/// drops the cached entries of the directories above a bind-mounted one. The existing mount still works, but cannot be
/// bind-mounted into a container again.
fn can_be_bound(source: &Path, probe: &Path) -> io::Result<bool> {
    fs::create_dir_all(probe)?;
    let bound = mount(Some(source), probe, None::<&str>, MsFlags::MS_BIND, None::<&str>);
    unmount(probe, false).map(|()| bound.is_ok())
}

fn bind(root: &Path, volume: Option<&str>, at: &Path) -> io::Result<()> {
    enter_source(root)?;
    if let Some(volume) = volume {
        enter(VOLUMES)
            .and_then(|()| enter(volume))
            .map_err(|error| io::Error::other(format!("cannot open {VOLUMES}/{volume}: {error}")))?;
    }
    // Take a lock, because pods that start together may bind the same volume.
    let binds = at.parent().unwrap_or(at);
    let turn = create_private_dir(binds).and_then(|()| File::open(binds))?;
    turn.lock()?;
    let identity = |path: &Path| path.metadata().map(|stat| (stat.dev(), stat.ino()));
    if identity(at).ok() != Some(identity(Path::new("."))?) || !can_be_bound(at, &binds.join(".probe"))? {
        unmount(at, false).and_then(|()| fs::create_dir(at))?;
        mount(Some("."), at, None::<&str>, MsFlags::MS_BIND, None::<&str>)?;
    }
    Ok(())
}
