//! The paths, lock, cgroup names and addresses of one sandbox.

use crate::error::{Result, SandboxError};
use nix::fcntl::{Flock, FlockArg};
use std::{
    fs,
    net::Ipv4Addr,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    time::Duration,
};

/// The maximum number of servers. They use 10.200.0.1 to 10.200.0.250, and the switch has 10.200.0.254.
pub const MAX_SERVERS: u16 = 250;
/// The timeout for acquiring a sandbox's lock while another command holds it.
const LOCK_TIMEOUT: Duration = Duration::from_secs(60);
/// The directories that each server mounts over, so that a binary in them would be hidden.
const HIDDEN_DIRS: [&str; 5] = ["/run", "/proc", "/sys", "/dev/shm", "/var/lib/roost"];

/// The name, location and binary of a sandbox.
#[derive(Clone, Debug)]
pub struct Options {
    /// The sandbox's name. Several sandboxes can run at once, and they all use the same addresses.
    pub name: String,
    /// The directory that contains all sandboxes. It is created if missing, and removed with the last sandbox.
    pub base_dir: PathBuf,
    /// The `roost` binary, which servers see at the same path.
    pub binary: PathBuf,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            name: "default".to_owned(),
            base_dir: DEFAULT_BASE.into(),
            binary: std::env::current_exe().unwrap_or_else(|_| "roost".into()),
        }
    }
}

/// The default base directory.
const DEFAULT_BASE: &str = "/var/lib/roost-sandbox";

/// The paths and names of one sandbox. Only [`Layout::lock`] accesses the disk.
#[derive(Clone, Debug)]
pub struct Layout {
    pub name: String,
    /// The directory of all sandboxes.
    pub base: PathBuf,
    /// The directory of this sandbox.
    pub dir: PathBuf,
    /// The sandbox's cgroup, relative to the root of each hierarchy.
    pub cgroup: String,
}

impl Layout {
    /// Returns the layout of the sandbox `name` in `base`. Fails if the name is invalid.
    pub fn new(name: &str, base: &Path) -> Result<Self> {
        model::primitives::name::Name::parse("sandbox", name).map_err(SandboxError::Name)?;
        let base = std::path::absolute(base).map_err(SandboxError::io(format!("find {}", base.display())))?;
        let dir = base.join(name);
        Ok(Self { name: name.to_owned(), cgroup: cgroup_name(name, &base), base, dir })
    }

    /// Returns the directory of one server.
    pub fn server(&self, server: &str) -> PathBuf {
        self.dir.join(server)
    }

    /// Returns the path of the sandbox's state file.
    pub fn state(&self) -> PathBuf {
        self.dir.join("state.json")
    }

    /// Returns the cgroup of the server `member`, or of the underlay's own processes if `member` is `switch`. The path is
    /// relative to the root of each hierarchy.
    pub fn group(&self, member: &str) -> String {
        format!("{}/{member}", self.cgroup)
    }

    fn lock_file(&self) -> PathBuf {
        // The lock file is outside the sandbox's directory, so that the directory can be removed while the lock is held.
        self.base.join(format!(".{}.lock", self.name))
    }

    /// Acquires the sandbox's exclusive lock, and creates the base directory if needed.
    pub fn lock(&self) -> Result<Lock> {
        let deadline = base::env::instant() + LOCK_TIMEOUT;
        loop {
            if let Some(lock) = self.try_lock()? {
                return Ok(lock);
            }
            if base::env::instant() >= deadline {
                return Err(SandboxError::Busy(self.name.clone()));
            }
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    fn try_lock(&self) -> Result<Option<Lock>> {
        let path = self.lock_file();
        fs::create_dir_all(&self.base).map_err(SandboxError::io(format!("make {}", self.base.display())))?;
        let file = match fs::File::options().create(true).truncate(false).write(true).open(&path) {
            Ok(file) => file,
            // The base directory was just removed with the last sandbox. The next attempt creates it again.
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(SandboxError::io(format!("open {}", path.display()))(error)),
        };
        let Ok(file) = Flock::lock(file, FlockArg::LockExclusiveNonblock) else { return Ok(None) };
        // Check that the locked file is still the one at `path`. The previous holder may have deleted it, and a lock on a deleted
        // file excludes no other command.
        let same = match (file.metadata(), fs::metadata(&path)) {
            (Ok(held), Ok(named)) => held.ino() == named.ino() && held.dev() == named.dev(),
            _ => false,
        };
        Ok(same.then_some(Lock { file, path }))
    }
}

/// The exclusive lock on a sandbox, which is released on drop.
pub struct Lock {
    file: Flock<fs::File>,
    path: PathBuf,
}

impl Lock {
    /// Deletes the lock file and releases the lock, after the sandbox has been removed.
    pub fn remove(self) -> Result<()> {
        let removed = fs::remove_file(&self.path);
        drop(self.file);
        removed.map_err(SandboxError::io(format!("remove {}", self.path.display())))
    }
}

/// Returns a sandbox's cgroup. Outside the default base directory the name includes a hash of the directory, so that sandboxes
/// with the same name do not share a cgroup.
fn cgroup_name(name: &str, base: &Path) -> String {
    if base == Path::new(DEFAULT_BASE) {
        return format!("roost-sandbox/{name}");
    }
    // FNV-1a, 32 bits: http://www.isthe.com/chongo/tech/comp/fnv/
    let hash = base
        .as_os_str()
        .as_encoded_bytes()
        .iter()
        .fold(0x811c_9dc5_u32, |hash, byte| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193));
    format!("roost-sandbox/{name}@{hash:08x}")
}

/// Returns the binary's canonical path. Fails if the servers' own mounts would hide it.
pub fn check_binary(binary: &Path) -> Result<PathBuf> {
    let real = fs::canonicalize(binary).map_err(SandboxError::io(format!("find the binary {}", binary.display())))?;
    if HIDDEN_DIRS.iter().any(|hidden| real.starts_with(hidden)) {
        return Err(SandboxError::Hidden(real));
    }
    Ok(real)
}

/// Returns the underlay address of the server with this index, which starts at 1.
pub fn address(index: u16) -> Ipv4Addr {
    Ipv4Addr::from(u32::from(Ipv4Addr::new(10, 200, 0, 0)) + u32::from(index))
}

/// Returns the MAC address of the server with this index. It is the same after every start, so that ARP caches stay valid. The
/// address is locally administered (second bit of the first byte, IEEE 802).
pub fn hardware_address(index: u16) -> String {
    let [high, low] = index.to_be_bytes();
    format!("02:52:53:00:{high:02x}:{low:02x}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn same_name_elsewhere_has_another_control_group() {
        let usual = Layout::new("a", Path::new(DEFAULT_BASE)).unwrap();
        let other = Layout::new("a", Path::new("/tmp/x")).unwrap();
        assert_eq!(usual.cgroup, "roost-sandbox/a");
        assert_ne!(usual.cgroup, other.cgroup);
        assert_eq!(usual.group("s1"), "roost-sandbox/a/s1");
    }

    #[test]
    fn a_name_that_climbs_out_is_refused() {
        for name in ["../x", "a/b", "", "."] {
            assert!(matches!(Layout::new(name, Path::new("/tmp")), Err(SandboxError::Name(_))), "{name}");
        }
    }

    #[test]
    fn addresses_follow_the_index() {
        assert_eq!(address(1).to_string(), "10.200.0.1");
        assert_eq!(hardware_address(250), "02:52:53:00:00:fa");
    }

    #[test]
    fn the_lock_excludes_and_survives_the_removal_of_its_file() {
        let dir = tempfile::tempdir().unwrap();
        let layout = Layout::new("a", &dir.path().join("base")).unwrap();
        let held = layout.lock().unwrap();
        assert!(layout.try_lock().unwrap().is_none());
        held.remove().unwrap();
        drop(layout.lock().unwrap());
        assert!(layout.try_lock().unwrap().is_some());
    }

    #[test]
    fn a_binary_that_servers_cannot_see_is_refused() {
        assert!(matches!(check_binary(Path::new("/proc/self/stat")), Err(SandboxError::Hidden(_))));
        assert!(check_binary(Path::new("/bin/true")).is_ok());
    }
}
