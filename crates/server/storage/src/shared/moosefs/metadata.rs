//! Reads the version of the metadata that a MooseFS master or metalogger has on its disk, and tells it to other servers.
//!
//! A master goes on when it cannot write its change log, so its metaloggers may have changes that it lacks. It therefore asks
//! them before it starts. Their servers answer on the master's port for metaloggers, which only the master's own server needs for
//! MooseFS. This works without a manager.

use crate::shared::context::{CONNECT_TIMEOUT, entries};
use nix::sys::socket::{Shutdown, shutdown};
use std::{
    fs::File,
    io::{self, Read as _, Seek as _, SeekFrom, Write as _},
    net::{SocketAddrV4, TcpListener, TcpStream},
    os::fd::AsRawFd as _,
    path::{Path, PathBuf},
    thread,
    time::Duration,
};

/// The whole content of the metadata file of an empty file system.
pub const EMPTY: &[u8; 8] = b"MFSM NEW";
/// The last bytes of a complete metadata file.
const END_MARKER: &[u8; 16] = b"[MFS EOF MARKER]";
/// The number of bytes read from the end of a change log to find its last line.
const CHANGELOG_TAIL_BYTES: u64 = 256 << 10;
/// The delay after accepting a connection has failed.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_secs(1);

/// Returns the number of the last change in a directory of metadata. It is 0 if there is no metadata to apply changes to.
pub fn version(directory: &Path) -> u64 {
    let Some(saved) = newest_saved(directory) else { return 0 };
    let logs = entries(directory).filter(|name| name.starts_with("changelog"));
    logs.filter_map(|name| last_logged(&directory.join(name))).fold(saved.max(1), u64::max)
}

/// Returns the last change that the newest complete metadata file in a directory contains.
pub fn newest_saved(directory: &Path) -> Option<u64> {
    entries(directory).filter(|name| name.starts_with("metadata")).filter_map(|name| last_saved(&directory.join(name))).max()
}

/// Returns the last change that a complete metadata file contains. The file's signature is followed by the number of the next one.
pub fn last_saved(path: &Path) -> Option<u64> {
    let (mut file, mut signature, mut next, mut end) = (File::open(path).ok()?, [0_u8; 8], [0_u8; 8], [0_u8; 16]);
    file.read_exact(&mut signature).ok()?;
    if signature == *EMPTY {
        return Some(0);
    }
    file.read_exact(&mut next).ok()?;
    file.seek(SeekFrom::End(-16)).and_then(|_| file.read_exact(&mut end)).ok()?;
    (end == *END_MARKER).then(|| u64::from_be_bytes(next).saturating_sub(1))
}

/// Returns the number of the last complete line of a change log.
pub fn last_logged(path: &Path) -> Option<u64> {
    read_tail(path).ok()?.1.rsplit(|byte| *byte == b'\n').skip(1).find_map(change_number)
}

/// Returns the number with which a line of a change log starts.
pub fn change_number(line: &[u8]) -> Option<u64> {
    std::str::from_utf8(&line[..line.iter().position(|byte| *byte == b':')?]).ok()?.parse().ok()
}

/// Returns the offset and the bytes of the end of a change log.
fn read_tail(path: &Path) -> io::Result<(u64, Vec<u8>)> {
    let (mut log, mut tail) = (File::open(path)?, Vec::new());
    let start = log.metadata()?.len().saturating_sub(CHANGELOG_TAIL_BYTES);
    log.seek(SeekFrom::Start(start))?;
    log.read_to_end(&mut tail)?;
    Ok((start, tail))
}

/// Removes the incomplete last line that a power cut leaves in a change log. MooseFS's recovery would skip that whole log, and
/// report success.
pub fn drop_incomplete_lines(directory: &Path) -> io::Result<()> {
    for path in entries(directory).filter(|name| name.starts_with("changelog")).map(|name| directory.join(name)) {
        let (start, tail) = read_tail(&path)?;
        let complete = tail.iter().rposition(|byte| *byte == b'\n').map_or(0, |last| last + 1);
        if complete < tail.len() {
            File::options().write(true).open(&path)?.set_len(start + complete as u64)?;
        }
    }
    Ok(())
}

/// Returns the version of the newest metadata in these directories.
pub fn newest(directories: &[PathBuf]) -> u64 {
    directories.iter().map(|directory| version(directory)).max().unwrap_or(0)
}

/// Answers each connection with the version of the newest metadata in some directories, until it is dropped.
pub struct VersionServer {
    listener: TcpListener,
    directories: Vec<PathBuf>,
}

impl VersionServer {
    pub fn start(address: SocketAddrV4, directories: Vec<PathBuf>) -> io::Result<Self> {
        let listener = TcpListener::bind(address)?;
        let (own, read) = (listener.try_clone()?, directories.clone());
        thread::Builder::new().spawn(move || {
            for stream in own.incoming() {
                match stream {
                    Ok(mut stream) => drop(stream.write_all(&newest(&read).to_be_bytes())),
                    // The listener was shut down.
                    Err(error) if error.kind() == io::ErrorKind::InvalidInput => return,
                    Err(_) => thread::sleep(ACCEPT_RETRY_DELAY),
                }
            }
        })?;
        Ok(Self { listener, directories })
    }

    pub fn serves(&self, address: SocketAddrV4, directories: &[PathBuf]) -> bool {
        self.directories == directories && self.listener.local_addr().is_ok_and(|own| own == std::net::SocketAddr::V4(address))
    }
}

impl Drop for VersionServer {
    fn drop(&mut self) {
        let _ = shutdown(self.listener.as_raw_fd(), Shutdown::Both);
    }
}

/// Reads the answer of a [`VersionServer`].
pub fn read_version(mut stream: TcpStream) -> io::Result<u64> {
    let mut answer = [0; 8];
    stream.set_read_timeout(Some(CONNECT_TIMEOUT))?;
    stream.read_exact(&mut answer).map(|()| u64::from_be_bytes(answer))
}

/// Returns why a master must not start from metadata of the version `own`. `others` has the version on each server with a
/// metalogger, or `None` if that server does not answer.
///
/// A master that has `saved` all of its metadata when it stopped has lost no change, and does not wait for a silent server.
pub fn obstacle(own: u64, saved: bool, others: &[(&model::Name, Option<u64>)]) -> Option<String> {
    if let Some((server, Some(newer))) = others.iter().max_by_key(|(_, version)| *version).filter(|(_, found)| *found > Some(own))
    {
        return Some(format!("its metadata ends at change {own}, and the metalogger on {server} has change {newer}"));
    }
    let (server, _) = others.iter().find(|(_, version)| version.is_none() && !saved)?;
    Some(format!("the metalogger on {server} does not answer, and may have newer metadata"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn the_version_is_that_of_the_last_complete_change() {
        let top = tempfile::tempdir().unwrap();
        let add = |name: &str, content: &[u8]| {
            fs::write(top.path().join(name), content).unwrap();
            version(top.path())
        };
        let saved = |next: u64, end: &[u8]| [&b"MFSM 2.0"[..], &next.to_be_bytes()[..], &[0_u8; 20][..], end].concat();
        assert_eq!(add("changelog_ml.1.mfs", b"5: 1|SESADD()\n"), 0, "there is nothing to apply it to");
        assert_eq!(add("metadata.mfs.back", EMPTY), 5);
        assert_eq!(add("metadata_ml.mfs.back", &saved(10, END_MARKER)), 9);
        assert_eq!(add("metadata_ml.tmp", &saved(90, b"")), 9);
        assert_eq!(add("changelog.0.mfs", b"10: 1|ACCESS(1)\n11: 1|ACCESS(1)\n12: 1|ACC"), 11);
    }

    #[test]
    fn only_an_incomplete_line_is_dropped() {
        let top = tempfile::tempdir().unwrap();
        let (log, whole) = (top.path().join("changelog.0.mfs"), "10: 1|ACCESS(1)\n");
        for (before, after) in [(whole.to_owned(), whole), (format!("{whole}11: 1|ACC\0\0"), whole), ("10: 1".to_owned(), "")] {
            fs::write(&log, before).unwrap();
            drop_incomplete_lines(top.path()).unwrap();
            assert_eq!(fs::read_to_string(&log).unwrap(), after);
        }
    }

    #[test]
    fn a_master_starts_only_if_no_metalogger_can_be_newer() {
        let (s2, s3): (model::Name, model::Name) = ("s2".parse().unwrap(), "s3".parse().unwrap());
        let starts = |saved, first, second| obstacle(7, saved, &[(&s2, first), (&s3, second)]).is_none();
        assert!(starts(false, Some(7), Some(0)) && starts(true, Some(7), None) && starts(true, None, None));
        assert!(!starts(false, Some(7), Some(8)) && !starts(true, None, Some(8)) && !starts(false, Some(7), None));
    }
}
