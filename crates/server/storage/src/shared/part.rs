//! Manages a part of a storage pool: one directory that holds some of the pool's data. It is formatted once, after a marker file
//! has been written at the manager's request. If its disk is missing later, the part stays down. It also does while
//! its disk refuses writes.

use super::{
    context::{Context, write_if_changed},
    daemon::{self, Daemon},
    subprocess::error_message,
};
use model::{
    Name,
    resource::{Pool, pool::Part},
    volume::shared_storage::{Membership, PartReport},
};
use std::{
    collections::BTreeMap,
    fs::{self, File},
    io,
    path::Path,
};

/// The marker file that allows a directory to be formatted as a part of a storage pool.
pub const CLAIM_FILE: &str = ".roost-claim";
/// The marker file of a pool directory that has been formatted. `CLAIM_FILE` is renamed to it after formatting.
const FORMATTED_FILE: &str = ".roost-part";
/// The file in a pool's directory that holds its [`Membership`].
const MEMBERSHIP_FILE: &str = ".roost-pool";
/// The free space, in bytes, below which a disk counts as full.
const MIN_FREE_BYTES: u64 = 32 << 20;

/// The fault of each directory whose disk refuses writes, by its path.
pub type FailedDisks = BTreeMap<String, String>;

fn label(pool: &Name, port: u16) -> String {
    format!("{pool} {port}\n")
}

pub fn claim(path: &Path, pool: &Name, port: u16) -> io::Result<()> {
    fs::write(path.join(CLAIM_FILE), label(pool, port))?;
    File::open(path.join(CLAIM_FILE))?.sync_all()?;
    File::open(path)?.sync_all()
}

fn has_marker(here: Context<'_>, part: &Part, file: &str) -> bool {
    fs::read_to_string(Path::new(&part.path).join(file)).is_ok_and(|text| text == label(here.name, part.port))
}

/// Whether a part's directory is there, and has been formatted for it.
pub fn is_formatted(here: Context<'_>, part: &Part) -> bool {
    has_marker(here, part, FORMATTED_FILE)
}

/// Whether a directory has ever been formatted as a part of a pool.
pub fn has_been_used(path: &Path) -> bool {
    path.join(FORMATTED_FILE).exists()
}

/// Whether a part's disk has almost no free bytes, or no free inodes.
pub fn lacks_space(part: &Part) -> bool {
    nix::sys::statvfs::statvfs(part.path.as_str()).is_ok_and(|room| {
        room.blocks_free() * room.fragment_size() < MIN_FREE_BYTES || (room.files() > 0 && room.files_free() == 0)
    })
}

/// Returns the pool that a directory is, or was, a part of.
pub fn membership(path: &Path) -> Option<Membership> {
    model::json::from_str(&fs::read_to_string(path.join(MEMBERSHIP_FILE)).ok()?).ok()
}

fn record_membership(here: Context<'_>, pool: &Pool, part: &Part) -> io::Result<()> {
    let master = pool.master_part().filter(|master| master.server == part.server).map(|master| master.port);
    let text = serde_json::to_string(&Membership { server: part.server.clone(), created: here.assigned.created, master })?;
    let file = Path::new(&part.path).join(MEMBERSHIP_FILE);
    if write_if_changed(&file, &text)? { File::open(file)?.sync_all() } else { Ok(()) }
}

/// Checks the directory of a pool's part, and calls `format` if it has not been formatted yet. Fails if the directory's marker
/// file is missing or names another part.
pub fn open(here: Context<'_>, part: &Part, format: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
    let path = Path::new(&part.path);
    if has_marker(here, part, CLAIM_FILE) {
        format()?;
        fs::rename(path.join(CLAIM_FILE), path.join(FORMATTED_FILE))?;
        File::open(path)?.sync_all()?;
    }
    if has_marker(here, part, FORMATTED_FILE) {
        return Ok(());
    }
    Err(io::Error::other(match [FORMATTED_FILE, CLAIM_FILE].iter().any(|file| path.join(file).exists()) {
        true => "the directory holds another part: each part needs its own, also where servers share a disk",
        false => "its data is missing: check that its disk is mounted",
    }))
}

/// Returns the handle of the daemon that has this role for one part (storage directory) of a pool.
pub fn daemon(here: Context<'_>, role: &str, part: &Part) -> Daemon {
    Daemon(here.file(&format!("{role}-{}", part.port)))
}

/// Calls `serve` with the index of each of the pool's parts (storage directories) on this server, and returns their reports.
/// First stops the daemons of parts that have left the pool or lost their disk.
///
/// The daemons of a part on a failed disk are killed, and `serve` is not called. They would go on accepting changes that they
/// cannot store, and a MooseFS master that is asked to stop would write its metadata to the server's other disks.
pub fn serve_all(
    here: Context<'_>,
    pool: &Pool,
    failed: &FailedDisks,
    mut serve: impl FnMut(usize) -> io::Result<PartReport>,
) -> io::Result<Vec<PartReport>> {
    let home = here.layout.source_dir(here.name);
    let own = || pool.parts.iter().enumerate().filter(|(_, part)| part.server == *here.server);
    let is_present = |part: &Part| is_formatted(here, part) || has_marker(here, part, CLAIM_FILE);
    let is_wanted = |port: &str| {
        own().any(|(_, part)| port == part.port.to_string() && (failed.contains_key(&part.path) || is_present(part)))
    };
    daemon::retain(&home, |name| name.split_once('-').is_none_or(|(_, port)| is_wanted(port)))?;
    let mut reports = Vec::new();
    for (index, part) in own() {
        let served = match failed.get(&part.path) {
            Some(fault) => daemon::kill_all(&home, &format!("-{}", part.port))
                .and_then(|()| Err(io::Error::other(format!("it is stopped, because its disk has failed: {fault}")))),
            None => serve(index),
        };
        if served.is_ok() {
            // A full disk must not stop the part. The next pass tries again.
            let _ = record_membership(here, pool, part);
        }
        let mut own = report(part.port, served);
        own.disk_unusable |= failed.contains_key(&part.path) || !is_present(part) && !has_been_used(Path::new(&part.path));
        reports.push(own);
    }
    Ok(reports)
}

pub fn report(port: u16, served: io::Result<PartReport>) -> PartReport {
    PartReport {
        port,
        ..served.unwrap_or_else(|error| PartReport { fault: Some(error_message(&error)), ..PartReport::default() })
    }
}
