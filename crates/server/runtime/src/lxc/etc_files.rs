//! Maintains `/etc/hosts`, `/etc/hostname` and `/etc/resolv.conf` in a system container. They are regular files there, which its
//! programs may edit, replace or turn into symlinks.
//!
//! At each start Roost rewrites its own block between two marker lines and keeps the rest of the file. `/etc/hostname` cannot
//! hold markers, so Roost updates it only until the user sets a different name.

use crate::{Error, Result, container::oci_spec, rootfs, sys};
use driver::runtime::PodRun;
use nix::fcntl::OFlag;
use std::{
    fs::{self, File, OpenOptions},
    io::{ErrorKind, Write as _},
    os::{
        fd::{AsFd as _, AsRawFd as _, BorrowedFd},
        unix::fs::{OpenOptionsExt as _, fchown},
    },
    path::{Path, PathBuf},
};

const BEGIN: &str = "# Roost writes this part anew at each start.";
const END: &str = "# Everything else is kept.";
/// Maximum size of a file that Roost edits. A larger file is not read.
const FILE_MAX: u64 = 1 << 20;

/// The current state of `/etc/hosts`, `/etc/hostname` or `/etc/resolv.conf`.
#[derive(Clone, Debug, PartialEq, Eq)]
enum FileState {
    Missing,
    Text(String),
    /// A symlink, or anything else that is not a small text file.
    Other,
}

/// Updates `/etc/hosts`, `/etc/hostname` and `/etc/resolv.conf` below `root`. `name_file` stores the host name that Roost last
/// assigned, across restarts.
pub fn write(root: BorrowedFd<'_>, pod: &PodRun, owner: u32, name_file: &Path) -> Result<()> {
    rootfs::create_dir_in_root(root, Path::new("/etc"), owner)?;
    let etc = sys::open_in_root(root, Path::new("/etc"), OFlag::O_PATH | OFlag::O_DIRECTORY)?;
    let place = |name: &str| PathBuf::from(format!("/proc/self/fd/{}", etc.as_raw_fd())).join(name);
    let last_name = fs::read_to_string(name_file).ok();
    let files = [
        ("hosts", hosts(&read_state(&place("hosts"))?, last_name.is_some(), pod)),
        ("hostname", hostname(&read_state(&place("hostname"))?, last_name.as_deref(), &pod.hostname)),
        ("resolv.conf", resolv_conf(&read_state(&place("resolv.conf"))?, last_name.is_some(), &pod.resolv_conf)),
    ];
    for (name, text) in files {
        if let Some(text) = text {
            replace(&place(name), &text, owner).map_err(|e| Error::io("write", &Path::new("/etc").join(name), e))?;
        }
    }
    if last_name.as_deref() == Some(&pod.hostname) {
        return Ok(());
    }
    let written = name_file.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| fs::write(name_file, &pod.hostname));
    written.map_err(|e| Error::io("write", name_file, e))
}

/// Reads a file's state. Only regular files are opened, because opening a device can have side effects.
fn read_state(path: &Path) -> Result<FileState> {
    let about = match fs::symlink_metadata(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(FileState::Missing),
        about => about.map_err(|e| Error::io("stat", path, e))?,
    };
    if !about.is_file() || about.len() > FILE_MAX {
        return Ok(FileState::Other);
    }
    let bytes = fs::read(path).map_err(|e| Error::io("read", path, e))?;
    Ok(String::from_utf8(bytes).map_or(FileState::Other, FileState::Text))
}

/// Replaces a file atomically, by writing a temporary file in the same directory and renaming it. Symlinks are not followed.
pub fn replace(path: &Path, text: &str, owner: u32) -> std::io::Result<()> {
    let new = path.with_extension("roost-new");
    match fs::remove_file(&new) {
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let mut file: File = OpenOptions::new().write(true).create_new(true).mode(0o644).open(&new)?;
    file.write_all(text.as_bytes())?;
    fchown(file.as_fd(), Some(owner), Some(owner))?;
    fs::rename(&new, path)
}

/// Returns the new contents of `/etc/hosts`, or `None` if it is up to date or the user has taken it over. `restarted` is true if
/// the container has been started before.
fn hosts(found: &FileState, restarted: bool, pod: &PodRun) -> Option<String> {
    let names = oci_spec::host_entries(pod);
    let text = match found {
        FileState::Other if restarted => return None,
        FileState::Missing | FileState::Other => "",
        FileState::Text(text) => text,
    };
    let mut new = replace_block(text, &names).unwrap_or_else(|| format!("{}{}", with_final_newline(text), managed_block(&names)));
    let named =
        |line: &str| line.split('#').next().is_some_and(|line| line.split_whitespace().skip(1).any(|name| name == "localhost"));
    if !new.lines().any(named) {
        new.insert_str(0, oci_spec::LOCALHOST);
    }
    (new != text).then_some(new)
}

/// Returns the new contents of `/etc/hostname`, or `None` to leave it. The name that Roost last assigned is replaced by the
/// current one, and a name set by the user is kept.
fn hostname(found: &FileState, last_name: Option<&str>, name: &str) -> Option<String> {
    match (found, last_name) {
        (FileState::Other, Some(_)) => None,
        (FileState::Text(text), Some(given)) if !text.trim().is_empty() => {
            let line = |line: &str| if line.trim() == given { name.to_owned() } else { line.to_owned() };
            let new: String = text.lines().map(|old| line(old) + "\n").collect();
            (given != name && new != *text).then_some(new)
        }
        _ => Some(format!("{name}\n")),
    }
}

/// Returns the new contents of `/etc/resolv.conf`, or `None` to leave it. The image's file is replaced at the first start,
/// because it describes another network. Later, a file without Roost's block is the user's choice and is kept.
fn resolv_conf(found: &FileState, restarted: bool, ours: &str) -> Option<String> {
    match found {
        FileState::Text(text) if !text.trim().is_empty() => match replace_block(text, ours) {
            Some(new) => (new != *text).then_some(new),
            None if restarted => None,
            None => Some(managed_block(ours)),
        },
        FileState::Other if restarted => None,
        _ => Some(managed_block(ours)),
    }
}

/// Wraps Roost's lines in the begin and end markers by which Roost later finds them in the file.
fn managed_block(ours: &str) -> String {
    format!("{BEGIN}\n{}{END}\n", with_final_newline(ours))
}

/// Replaces the lines between Roost's markers in `text` with `ours`. Returns `None` if the markers are missing.
fn replace_block(text: &str, ours: &str) -> Option<String> {
    let (before, rest) = text.split_once(BEGIN)?;
    let (_, after) = rest.split_once(END)?;
    Some(format!("{before}{}{}", managed_block(ours), after.strip_prefix('\n').unwrap_or(after)))
}

fn with_final_newline(text: &str) -> String {
    if text.is_empty() || text.ends_with('\n') { text.to_owned() } else { format!("{text}\n") }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::{MetadataExt as _, symlink};

    fn pod(hostname: &str, address: [u8; 4]) -> PodRun {
        PodRun {
            id: model::InstanceId(7),
            leases: Vec::new(),
            hostname: hostname.to_owned(),
            netns: "/run/netns/x".into(),
            address: address.into(),
            resolv_conf: format!("nameserver 10.1.{}.1\n", address[2]),
            hosts: Vec::new(),
            shared: model::spec::HostNamespaces::default(),
            containers: Vec::new(),
        }
    }

    /// A temporary root file system, with the file that stores the last assigned host name.
    struct System(tempfile::TempDir);

    impl System {
        fn new() -> Self {
            let top = tempfile::tempdir().unwrap();
            fs::create_dir_all(top.path().join("root/etc")).unwrap();
            Self(top)
        }

        fn path(&self, file: &str) -> PathBuf {
            self.0.path().join("root/etc").join(file)
        }

        fn start(&self, pod: &PodRun) {
            let root = sys::open_directory(&self.0.path().join("root")).unwrap();
            write(root.as_fd(), pod, nix::unistd::getuid().as_raw(), &self.0.path().join("state/given")).unwrap();
        }

        fn read(&self, file: &str) -> String {
            fs::read_to_string(self.path(file)).unwrap()
        }
    }

    #[test]
    fn user_lines_are_kept_and_the_managed_block_is_updated() {
        let system = System::new();
        fs::write(system.path("hosts"), "127.0.0.1 localhost\n192.0.2.1 of-the-image").unwrap();
        fs::write(system.path("hostname"), "builder\n").unwrap();
        symlink("../run/systemd/resolve/stub-resolv.conf", system.path("resolv.conf")).unwrap();
        system.start(&pod("c1", [10, 1, 2, 3]));
        assert_eq!(system.read("hosts"), format!("127.0.0.1 localhost\n192.0.2.1 of-the-image\n{BEGIN}\n10.1.2.3\tc1\n{END}\n"));
        assert_eq!(system.read("hostname"), "c1\n");
        assert_eq!(system.read("resolv.conf"), format!("{BEGIN}\nnameserver 10.1.2.1\n{END}\n"));
        for file in ["hosts", "resolv.conf"] {
            fs::write(system.path(file), format!("# mine\n{}192.0.2.7 added\n", system.read(file))).unwrap();
        }
        // Restart with a different address and host name.
        system.start(&pod("c2.example", [10, 1, 9, 4]));
        assert_eq!(system.read("hostname"), "c2.example\n");
        let hosts = system.read("hosts");
        assert!(hosts.starts_with("# mine\n127.0.0.1 localhost\n") && hosts.ends_with("192.0.2.7 added\n"), "{hosts}");
        assert!(hosts.contains("\n10.1.9.4\tc2.example c2\n") && !hosts.contains("10.1.2.3"), "{hosts}");
        let resolv = system.read("resolv.conf");
        assert_eq!(resolv, format!("# mine\n{BEGIN}\nnameserver 10.1.9.1\n{END}\n192.0.2.7 added\n"));
    }

    #[test]
    fn files_replaced_by_the_user_are_kept() {
        let system = System::new();
        let pod = pod("c1", [10, 1, 2, 3]);
        system.start(&pod);
        fs::write(system.path("hostname"), "# by hand\nother\n").unwrap();
        fs::write(system.path("resolv.conf"), "nameserver 192.0.2.53\n").unwrap();
        fs::write(system.path("hosts"), "127.0.0.1\tlocalhost\n").unwrap();
        system.start(&pod);
        assert_eq!(
            (system.read("hostname"), system.read("resolv.conf")),
            ("# by hand\nother\n".into(), "nameserver 192.0.2.53\n".into())
        );
        assert!(system.read("hosts").contains("10.1.2.3\tc1"), "its own name resolves whatever was done");
        fs::remove_file(system.path("resolv.conf")).unwrap();
        symlink("/run/resolvconf/resolv.conf", system.path("resolv.conf")).unwrap();
        system.start(&pod);
        assert!(system.path("resolv.conf").is_symlink());
        // An up-to-date file is not rewritten.
        let before = fs::metadata(system.path("hosts")).unwrap().ino();
        system.start(&pod);
        assert_eq!(fs::metadata(system.path("hosts")).unwrap().ino(), before);
    }

    #[test]
    fn an_empty_file_or_none_is_written_whole() {
        let system = System::new();
        fs::write(system.path("hosts"), "").unwrap();
        fs::write(system.path("hostname"), "").unwrap();
        let pod = pod("c1", [10, 1, 2, 3]);
        for _ in 0..2 {
            system.start(&pod);
            assert!(system.read("hosts").starts_with("127.0.0.1\tlocalhost\n::1\tlocalhost"));
            assert_eq!(system.read("hostname"), "c1\n");
            fs::remove_file(system.path("hosts")).unwrap();
            fs::write(system.path("hostname"), "\n").unwrap();
        }
    }

    #[test]
    fn symlinks_cannot_escape_the_root() {
        let system = System::new();
        let outside = system.0.path().join("outside");
        fs::create_dir(&outside).unwrap();
        fs::create_dir(system.0.path().join("root/outside")).unwrap();
        fs::write(outside.join("hosts"), "the server's\n").unwrap();
        fs::remove_dir(system.path("")).unwrap();
        symlink("../../outside", system.0.path().join("root/etc")).unwrap();
        system.start(&pod("c1", [10, 1, 2, 3]));
        assert_eq!(fs::read_to_string(outside.join("hosts")).unwrap(), "the server's\n");
        assert!(system.0.path().join("root/outside/hosts").exists());
    }
}
