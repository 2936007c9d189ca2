//! Writes an archive to standard output, or atomically to a file.

use crate::terminal::interrupt::Interrupt;
use api::{Error, Kind, Result};
use base::supervise::Scope;
use std::{
    fs::{self, File},
    io::{self, BufWriter, ErrorKind, IsTerminal as _, Write},
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
};

const BUFFER_BYTES: usize = 256 << 10;

/// The destination of an archive.
enum Destination {
    /// Standard output, a pipe or a device.
    Stream,
    /// A regular file. It is written as `partial`, and renamed to `path` when it is complete.
    File { partial: PathBuf, path: PathBuf },
}

/// Runs `write` on a blocking thread to produce an archive. The output goes to the file `to`, or to standard output if that is
/// `None` or `-`. `what` describes the archive in error messages.
pub async fn write(
    to: Option<&Path>,
    what: &str,
    write: impl FnOnce(&mut dyn Write) -> io::Result<()> + Send + 'static,
) -> Result<()> {
    let mut interrupt = Interrupt::listen()?;
    let (place, file) = open(to)?;
    let work = Scope::blocking(move || {
        let mut out = BufWriter::with_capacity(BUFFER_BYTES, file);
        write(&mut out).and_then(|()| out.flush())
    });
    let written = tokio::select! {
        written = work => written.map_err(Error::failed)?,
        () = interrupt.wait() => {
            place.discard();
            return Err(Error::new(Kind::Interrupted, format!("interrupted: {what} was not written")));
        }
    };
    match (written, place) {
        (Ok(()), place) => place.commit(),
        // A broken pipe is not an error: the reader needs no more data.
        (Err(error), Destination::Stream) if error.kind() == ErrorKind::BrokenPipe => Ok(()),
        (Err(error), place) => {
            place.discard();
            Err(Error::failed(format!("{what} cannot be written: {error}")))
        }
    }
}

fn open(to: Option<&Path>) -> Result<(Destination, File)> {
    let Some(path) = to.filter(|path| path.as_os_str() != "-") else {
        let out = io::stdout();
        if out.is_terminal() {
            return Err(Error::usage("cannot write a tar archive to a terminal").hint("name a file: -o FILE"));
        }
        let own = std::os::fd::AsFd::as_fd(&out).try_clone_to_owned();
        return own
            .map(|out| (Destination::Stream, out.into()))
            .map_err(|error| write_error(Path::new("standard output"), &error));
    };
    match fs::metadata(path) {
        Ok(there) if there.is_dir() => Err(Error::usage(format!("{} is a directory: name a file in it", path.display()))),
        // Write directly to a device or a named pipe, instead of replacing it.
        Ok(there) if !there.is_file() => File::options()
            .write(true)
            .open(path)
            .map(|file| (Destination::Stream, file))
            .map_err(|error| write_error(path, &error)),
        there => {
            // For a symbolic link, replace its target and keep the link.
            let path = &there.ok().and_then(|_| fs::canonicalize(path).ok()).unwrap_or_else(|| path.to_owned());
            let name = path.file_name().ok_or_else(|| Error::usage(format!("{} names no file", path.display())))?;
            let partial = path.with_file_name(format!(".{}.{}", name.display(), std::process::id()));
            // Use `create_new`, because in a world-writable directory another user may have placed a symbolic link at this path.
            let file = File::options().write(true).create_new(true).mode(0o600).open(&partial);
            let file = file.map_err(|error| write_error(path, &error))?;
            Ok((Destination::File { partial, path: path.to_owned() }, file))
        }
    }
}

fn write_error(path: &Path, error: &io::Error) -> Error {
    match error.kind() {
        ErrorKind::NotFound => Error::not_found(format!("the directory of {} does not exist", path.display())),
        _ => Error::failed(format!("cannot write {}: {error}", path.display())),
    }
}

impl Destination {
    fn commit(self) -> Result<()> {
        let Self::File { partial, path } = self else { return Ok(()) };
        fs::rename(&partial, &path).map_err(|error| {
            let _ = fs::remove_file(&partial);
            write_error(&path, &error)
        })
    }

    /// Deletes the partial file, so that no incomplete archive is left behind.
    fn discard(self) {
        if let Self::File { partial, .. } = self {
            let _ = fs::remove_file(partial);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_file_is_replaced_atomically() {
        let here = tempfile::tempdir().unwrap();
        let file = here.path().join("a.tar");
        fs::write(&file, "old").unwrap();
        let failed = write(Some(&file), "it", |out| out.write_all(b"half").and_then(|()| Err(io::Error::other("broken")))).await;
        assert_eq!(failed.unwrap_err().message, "it cannot be written: broken");
        assert_eq!(fs::read(&file).unwrap(), b"old");
        write(Some(&file), "it", |out| out.write_all(b"new")).await.unwrap();
        assert_eq!(fs::read(&file).unwrap(), b"new");
        assert_eq!(fs::read_dir(here.path()).unwrap().count(), 1);
    }

    #[tokio::test]
    async fn devices_are_written_to_and_directories_are_rejected() {
        write(Some(Path::new("/dev/null")), "it", |out| out.write_all(b"x")).await.unwrap();
        assert!(!fs::metadata("/dev/null").unwrap().is_file());
        for bad in ["/dev", "/nowhere/a.tar"] {
            assert!(write(Some(Path::new(bad)), "it", |_| Ok(())).await.is_err(), "{bad}");
        }
    }
}
