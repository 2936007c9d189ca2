//! Starts the confined unpack process and streams an archive to it. Also sets the opaque-directory attributes, for which that
//! process lacks the privilege.

use crate::{
    error::{Error, Result, io_error},
    unpack::{Outcome, Summary},
};
use nix::{
    errno::Errno,
    fcntl::{FcntlArg, OFlag, OpenHow, ResolveFlag, fcntl, openat2},
};
use std::{
    ffi::{OsStr, OsString},
    fs::File,
    io::{self, Read as _, Write as _},
    os::{fd::AsRawFd as _, unix::ffi::OsStrExt as _},
    path::Path,
    process::{Child, ChildStdin, Command, Stdio},
};

/// The maximum size of the helper's reply, a JSON line that lists the opaque directories.
const MAX_REPLY_BYTES: u64 = 64 << 20;
/// The capacity of the pipe to the helper, in bytes. It is the most that an unprivileged process may set; the default is 64 KiB.
const PIPE_CAPACITY: i32 = 1 << 20;

/// A running unpack helper process. It is killed if dropped before [`Self::finish`].
pub struct Helper {
    child: Child,
    input: Option<ChildStdin>,
}

impl Helper {
    /// Starts `command` to unpack at most `limit` bytes into the directory `root`.
    pub fn start(command: &[OsString], root: &Path, limit: u64) -> Result<Self> {
        let (program, args) = command.split_first().ok_or_else(|| Error::request("no unpack helper is configured"))?;
        let mut child = Command::new(program)
            .args(args)
            .arg(root)
            .arg(limit.to_string())
            .env_clear()
            .current_dir("/")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .map_err(io_error("start the unpack helper", Path::new(program)))?;
        let input = child.stdin.take();
        if let Some(pipe) = &input
            && let Err(error) = fcntl(pipe, FcntlArg::F_SETPIPE_SZ(PIPE_CAPACITY))
        {
            tracing::debug!(%error, "cannot enlarge the pipe to the unpack helper");
        }
        Ok(Self { child, input })
    }

    /// Writes the next part of the archive. Returns false if the helper has stopped reading; [`Self::finish`] then returns the
    /// reason.
    pub fn feed(&mut self, bytes: &[u8]) -> Result<bool> {
        let Some(input) = &mut self.input else { return Ok(false) };
        match input.write_all(bytes) {
            Ok(()) => Ok(true),
            Err(e) if e.kind() == io::ErrorKind::BrokenPipe => Ok(false),
            Err(source) => Err(Error::Io { what: "cannot write to the unpack helper".to_owned(), source }),
        }
    }

    /// Closes the helper's input, waits for it to exit, and returns its outcome.
    pub fn finish(mut self) -> Result<Outcome> {
        self.input = None;
        let broken = |source| Error::Io { what: "cannot read the unpack helper's answer".to_owned(), source };
        let mut answer = Vec::new();
        if let Some(output) = self.child.stdout.take() {
            output.take(MAX_REPLY_BYTES).read_to_end(&mut answer).map_err(broken)?;
        }
        let status = self.child.wait().map_err(broken)?;
        serde_json::from_slice(&answer)
            .map_err(|_| Error::Io { what: "the unpack helper died".to_owned(), source: io::Error::other(status.to_string()) })
    }
}

impl Drop for Helper {
    fn drop(&mut self) {
        if let Ok(None) = self.child.try_wait() {
            // The process may have exited in the meantime. The kill then fails, but the process must still be reaped.
            let _ended = self.child.kill();
            if let Err(error) = self.child.wait() {
                tracing::warn!(%error, "cannot wait for the unpack helper");
            }
        }
    }
}

/// Marks the directories that the helper listed as opaque (overlayfs documentation, "whiteouts and opaque directories"). The
/// helper is not trusted, so its paths are resolved strictly inside `root` and without following links.
pub fn mark_opaque(root: &Path, summary: &Summary) -> Result<()> {
    let dir = File::open(root).map_err(io_error("open", root))?;
    for name in &summary.opaque {
        let path = hex::decode(name).map_err(|_| Error::content("the unpack helper's answer is malformed"))?;
        let path = if path.is_empty() { b".".to_vec() } else { path };
        let how = OpenHow::new()
            .flags(OFlag::O_DIRECTORY | OFlag::O_RDONLY | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC)
            .resolve(ResolveFlag::RESOLVE_BENEATH | ResolveFlag::RESOLVE_NO_SYMLINKS);
        let opened = match openat2(&dir, OsStr::from_bytes(&path), how) {
            Ok(opened) => opened,
            // A later archive entry replaced the directory.
            Err(Errno::ENOENT | Errno::ENOTDIR | Errno::ELOOP) => continue,
            Err(e) => return Err(io_error("open a directory in", root)(e.into())),
        };
        // SAFETY: the attribute name and value are static C strings, and the length 1 matches the value.
        let done = unsafe { libc::fsetxattr(opened.as_raw_fd(), c"trusted.overlay.opaque".as_ptr(), c"y".as_ptr().cast(), 1, 0) };
        Errno::result(done).map_err(|e| io_error("mark a directory as opaque in", root)(e.into()))?;
    }
    Ok(())
}

/// Whether a directory is marked opaque, so that it hides the contents of lower layers.
pub fn is_opaque(root: &Path) -> bool {
    let Ok(dir) = File::open(root) else { return false };
    let mut value = [0u8; 1];
    // SAFETY: the attribute name is a static C string, and the call writes at most `value.len()` bytes.
    let n =
        unsafe { libc::fgetxattr(dir.as_raw_fd(), c"trusted.overlay.opaque".as_ptr(), value.as_mut_ptr().cast(), value.len()) };
    n == 1 && value == *b"y"
}
