//! Gives a clone its own machine ID and SSH host keys at its first start.
//!
//! A file in the container holds the number of the clone whose identity it has. That file stays with the others through moves,
//! snapshots and backups, so none of these renews the identity.

use super::{etc_files, find_tool};
use crate::{Error, Result, sys};
use nix::fcntl::OFlag;
use std::{
    fs::{self, File},
    io::{self, Read as _, Write as _},
    os::fd::{AsRawFd as _, BorrowedFd, OwnedFd},
    path::{Path, PathBuf},
    process::Command,
};

/// The file in `/etc` that holds the clone's number.
const MARKER: &str = "roost-clone";
/// The files of the machine ID. systemd falls back to D-Bus's (machine-id(5)), so that one is replaced first.
const MACHINE_ID_FILES: [&str; 2] = ["/var/lib/dbus/machine-id", "/etc/machine-id"];
/// The length of a machine ID in hexadecimal digits. A shorter file is one that the first boot fills.
const MACHINE_ID_DIGITS: usize = 32;
/// The types of the host keys that sshd loads by default (sshd_config(5), `HostKey`).
const KEY_TYPES: [&str; 3] = ["ecdsa", "ed25519", "rsa"];
/// The maximum number of bytes that are read from the marker or a machine ID.
const READ_MAX: u64 = 64;

/// Renews the identity of the system below `root`, unless that has been done for the clone `id`. `owner` is the host uid of the
/// container's root user, and `scratch` a directory that only the host's root user can read.
pub fn renew(root: BorrowedFd<'_>, id: u64, owner: u32, scratch: &Path) -> Result<()> {
    let (marker, number) = (format!("/etc/{MARKER}"), format!("{id}\n"));
    if read_start(root, &marker) == number.as_bytes() {
        return Ok(());
    }
    let machine_id = format!("{:032x}\n", u128::from_be_bytes(base::env::random_bytes()));
    for path in MACHINE_ID_FILES.into_iter().filter(|path| read_start(root, path).len() >= MACHINE_ID_DIGITS) {
        overwrite(root, path, machine_id.as_bytes())?;
    }
    for kind in KEY_TYPES {
        let path = format!("/etc/ssh/ssh_host_{kind}_key");
        if find_file(root, &path).is_some() {
            let (private, public) = generate_key(kind, scratch)?;
            overwrite(root, &path, &private)?;
            overwrite(root, &format!("{path}.pub"), &public)?;
        }
    }
    // The marker comes last, so that an interrupted renewal is repeated.
    let etc = sys::open_in_root(root, Path::new("/etc"), OFlag::O_PATH | OFlag::O_DIRECTORY)?;
    etc_files::replace(&fd_path(&etc).join(MARKER), &number, owner).map_err(|e| Error::io("write", Path::new(&marker), e))
}

/// Returns a new private and public key. Debian 12 does not replace missing host keys at boot, so deleting the old ones would leave
/// sshd unable to start.
fn generate_key(kind: &str, scratch: &Path) -> Result<(Vec<u8>, Vec<u8>)> {
    let program = find_tool("ssh-keygen").ok_or_else(|| {
        Error::text(
            "a clone needs its own SSH host keys, and ssh-keygen is not installed: install Debian's package openssh-client",
        )
    })?;
    let file = scratch.join(kind);
    let made = Command::new(&program).args(["-q", "-N", "", "-C", "", "-t", kind, "-f"]).arg(&file).output();
    let made = made.map_err(|e| Error::io("run", &program, e))?;
    if !made.status.success() {
        let why = String::from_utf8_lossy(&made.stderr);
        return Err(Error::Retryable(format!("ssh-keygen cannot make a key of the type {kind}: {}", why.trim())));
    }
    let take =
        |path: &Path| fs::read(path).and_then(|key| fs::remove_file(path).map(|()| key)).map_err(|e| Error::io("read", path, e));
    Ok((take(&file)?, take(&file.with_extension("pub"))?))
}

/// Finds a regular file as the container would, without opening it. Opening a device can have side effects.
fn find_file(root: BorrowedFd<'_>, path: &str) -> Option<OwnedFd> {
    sys::open_in_root(root, Path::new(path), OFlag::O_PATH).ok().filter(|found| fd_path(found).is_file())
}

/// Returns the first bytes of a regular file, or none if it cannot be read.
fn read_start(root: BorrowedFd<'_>, path: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    if let Some(found) = find_file(root, path) {
        let _ = File::open(fd_path(&found)).and_then(|file| file.take(READ_MAX).read_to_end(&mut bytes));
    }
    bytes
}

/// Replaces the content of a regular file, if there is one. The file keeps its owner and mode, which differ between distributions.
fn overwrite(root: BorrowedFd<'_>, path: &str, content: &[u8]) -> Result<()> {
    let Some(found) = find_file(root, path) else { return Ok(()) };
    let write = || -> io::Result<()> {
        let mut file = File::options().write(true).open(fd_path(&found))?;
        file.write_all(content)?;
        file.set_len(content.len() as u64)?;
        file.sync_all()
    };
    write().map_err(|e| Error::io("write", Path::new(path), e))
}

fn fd_path(file: &OwnedFd) -> PathBuf {
    format!("/proc/self/fd/{}", file.as_raw_fd()).into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::{
        fd::AsFd as _,
        unix::fs::{PermissionsExt as _, symlink},
    };

    const ORIGINAL: &str = "0123456789abcdef0123456789abcdef\n";
    const KEY: &str = "etc/ssh/ssh_host_ed25519_key";

    /// Returns a temporary directory with a system in `root`, which has these files.
    fn system(files: &[(&str, &str)]) -> tempfile::TempDir {
        let top = tempfile::tempdir().unwrap();
        for directory in ["root/etc/ssh", "root/var/lib/dbus"] {
            fs::create_dir_all(top.path().join(directory)).unwrap();
        }
        for (path, text) in files {
            fs::write(top.path().join("root").join(path), text).unwrap();
        }
        top
    }

    fn start(top: &Path, id: u64) {
        let root = sys::open_directory(&top.join("root")).unwrap();
        renew(root.as_fd(), id, nix::unistd::getuid().as_raw(), top).unwrap();
    }

    #[test]
    fn the_identity_is_renewed_once_for_each_clone() {
        let public = format!("{KEY}.pub");
        let files = [("etc/machine-id", ORIGINAL), ("var/lib/dbus/machine-id", ORIGINAL), (KEY, "old"), (public.as_str(), "old")];
        let top = system(&files);
        let root = top.path().join("root");
        fs::set_permissions(root.join(KEY), fs::Permissions::from_mode(0o600)).unwrap();
        let identity = |id| {
            start(top.path(), id);
            files.map(|(path, _)| fs::read_to_string(root.join(path)).unwrap())
        };
        let first = identity(1);
        assert!(first[0] != ORIGINAL && first[0].len() == ORIGINAL.len() && first[0] == first[1], "{first:?}");
        let derived = Command::new("ssh-keygen").arg("-yf").arg(root.join(KEY)).output().unwrap();
        assert_eq!(String::from_utf8_lossy(&derived.stdout).trim(), first[3].trim(), "the keys are a pair");
        assert!(!root.join("etc/ssh/ssh_host_rsa_key").exists(), "only existing keys are replaced");
        assert_eq!(identity(1), first);
        assert!(identity(2).iter().zip(&first).all(|(new, old)| new != old));
    }

    #[test]
    fn an_empty_id_stays_empty_and_links_stay_in_the_root() {
        let top = system(&[("etc/machine-id", "")]);
        let (root, outside) = (top.path().join("root"), top.path().join("outside"));
        fs::write(&outside, ORIGINAL).unwrap();
        for path in ["var/lib/dbus/machine-id", KEY] {
            symlink(&outside, root.join(path)).unwrap();
        }
        start(top.path(), 1);
        assert_eq!(fs::read_to_string(root.join("etc/machine-id")).unwrap(), "");
        assert_eq!(fs::read_to_string(outside).unwrap(), ORIGINAL);
    }
}
