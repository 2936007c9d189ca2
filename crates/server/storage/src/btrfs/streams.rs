//! Runs `btrfs send` and `btrfs receive`.

use super::{Btrfs, run};
use driver::volume::SnapshotStreams;
use nix::sys::memfd::{MFdFlags, memfd_create};
use std::{
    fs::File,
    io::{self, BufRead as _, BufReader, Read, Seek as _, Write},
    path::Path,
    process::{Child, Command, Stdio},
};

impl SnapshotStreams for Btrfs {
    fn snapshot_read_only(&self, from: &Path, to: &Path) -> io::Result<()> {
        // A stream creates every file in the top directory and then renames it, so all would inherit this ACL.
        if matches!(xattr::get(from, "system.posix_acl_default"), Ok(Some(_))) {
            return Err(io::Error::other("btrfs send cannot copy a volume whose top directory has a default ACL"));
        }
        run("btrfs", &["subvolume", "snapshot", "-r"], &[from, to]).map(drop)
    }

    fn send(
        &self,
        snapshot: &Path,
        parent: Option<&Path>,
        read: &mut dyn FnMut(&mut dyn Read) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut command = Command::new("btrfs");
        command.args(["send", "-q"]).args(parent.into_iter().flat_map(|parent| [Path::new("-p"), parent])).arg(snapshot);
        command.stdin(Stdio::null()).stdout(Stdio::piped());
        run_piped("send", command, |child| read(&mut child.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?))
    }

    fn receive(&self, directory: &Path, write: &mut dyn FnMut(&mut dyn Write) -> io::Result<()>) -> io::Result<()> {
        let mut command = Command::new("btrfs");
        command.args(["receive", "-q"]).arg(directory).stdin(Stdio::piped()).stdout(Stdio::null());
        run_piped("receive", command, |child| write(&mut child.stdin.take().ok_or(io::ErrorKind::BrokenPipe)?))?;
        Ok(nix::unistd::syncfs(File::open(directory)?)?)
    }
}

/// Runs a command while `transfer` uses its pipe. `transfer` must close the pipe, which ends the command.
fn run_piped(verb: &str, mut command: Command, transfer: impl FnOnce(&mut Child) -> io::Result<()>) -> io::Result<()> {
    // Messages go to a file, because a second pipe could fill up and block the command.
    let mut messages = File::from(memfd_create(c"btrfs", MFdFlags::MFD_CLOEXEC)?);
    let mut child = command.stderr(messages.try_clone()?).spawn()?;
    let transferred = transfer(&mut child);
    let status = child.wait()?;
    if status.success() || transferred.as_ref().is_err_and(|error| error.kind() != io::ErrorKind::BrokenPipe) {
        return transferred;
    }
    messages.rewind()?;
    let reason = BufReader::new(messages).lines().map_while(Result::ok).find(|line| line.starts_with("ERROR"));
    Err(io::Error::other(format!("btrfs {verb} failed: {}", reason.unwrap_or_else(|| status.to_string()))))
}
