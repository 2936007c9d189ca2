//! Manages a part of a storage pool: one directory that holds some of the pool's data. It is formatted once, after a marker file
//! has been written at the manager's request. If its disk is missing later, the part stays down.

use super::{
    context::Context,
    daemon::{self, Daemon},
    subprocess::error_message,
};
use model::{
    Name,
    resource::{Pool, pool::Part},
    volume::shared_storage::PartReport,
};
use std::{
    fs::{self, File},
    io,
    path::Path,
};

/// The marker file that allows a directory to be formatted as a part of a storage pool.
pub const CLAIM_FILE: &str = ".roost-claim";
/// The marker file of a pool directory that has been formatted. `CLAIM_FILE` is renamed to it after formatting.
const FORMATTED_FILE: &str = ".roost-part";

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
pub fn serve_all(
    here: Context<'_>,
    pool: &Pool,
    mut serve: impl FnMut(usize) -> io::Result<PartReport>,
) -> io::Result<Vec<PartReport>> {
    let own = || pool.parts.iter().enumerate().filter(|(_, part)| part.server == *here.server);
    let is_wanted = |port: &str| {
        own().any(|(_, part)| {
            port == part.port.to_string() && (has_marker(here, part, FORMATTED_FILE) || has_marker(here, part, CLAIM_FILE))
        })
    };
    daemon::retain(&here.layout.source_dir(here.name), |name| name.split_once('-').is_none_or(|(_, port)| is_wanted(port)))?;
    Ok(own().map(|(index, part)| report(part.port, serve(index))).collect())
}

pub fn report(port: u16, served: io::Result<PartReport>) -> PartReport {
    PartReport {
        port,
        ..served.unwrap_or_else(|error| PartReport { fault: Some(error_message(&error)), ..PartReport::default() })
    }
}
