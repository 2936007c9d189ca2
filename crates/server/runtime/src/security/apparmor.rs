//! Keeps the host's AppArmor profiles away from programs in containers.
//!
//! A profile attaches to any unconfined process that executes its path, in whichever mount namespace. Ubuntu's profile for
//! `unix_chkpwd` thus breaks `sudo` in images of other distributions. Profiles attach only within their policy namespace, so
//! containers run unconfined in an empty one. That needs neither a profile nor `apparmor_parser`.

use std::{fs, io, path::Path};

/// The directory of Roost's policy namespace. Creating the directory creates the namespace.
const NAMESPACE: &str = "/sys/kernel/security/apparmor/policy/namespaces/roost";
/// The start of the label of a process in that namespace.
const LABEL_PREFIX: &str = ":roost:";

/// Moves the calling process, which must have only one thread, into Roost's policy namespace. The process stays where it is on a
/// host without AppArmor, and if Roost itself is confined.
pub fn enter_namespace() {
    let is_unconfined = || label("self").trim() == "unconfined";
    if is_unconfined() && create_namespace().is_ok() {
        let _ = fs::write("/proc/self/attr/apparmor/current", format!("changeprofile {LABEL_PREFIX}unconfined"));
    }
}

/// Enters Roost's policy namespace if the process `pid` is in it. A container that an older version started is not.
pub fn follow(pid: i32) {
    if label(&pid.to_string()).starts_with(LABEL_PREFIX) {
        enter_namespace();
    }
}

/// Removes Roost's policy namespace, if there is one.
pub fn remove_namespace() {
    let _ = lock_namespaces().and_then(|_lock| fs::remove_dir(NAMESPACE));
}

fn create_namespace() -> io::Result<()> {
    let _lock = lock_namespaces()?;
    if Path::new(NAMESPACE).try_exists()? { Ok(()) } else { fs::create_dir(NAMESPACE) }
}

/// Locks the directory of all policy namespaces. If two processes create the same namespace at once, as containers would after a
/// boot, Linux 6.12 hits a `BUG` in `ns_mkdir_op`, and every later attempt hangs.
fn lock_namespaces() -> io::Result<fs::File> {
    let directory = fs::File::open(Path::new(NAMESPACE).parent().ok_or(io::ErrorKind::NotFound)?)?;
    directory.lock()?;
    Ok(directory)
}

fn label(process: &str) -> String {
    fs::read_to_string(format!("/proc/{process}/attr/apparmor/current")).unwrap_or_default()
}
