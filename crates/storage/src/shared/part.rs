//! The directory that holds one part of a storage pool. It is formatted once, after the manager has claimed it. If its disk is
//! missing later, the part stays down.

use super::{
    context::Context,
    daemon::{self, Daemon},
    subprocess::error_message,
};
use api::{
    Name,
    resource::{Pool, pool::Part},
    volume::shared_storage::PartReport,
};
use std::{
    fs::{self, File},
    io,
    path::Path,
};

/// The marker file that allows a part's directory to be formatted.
pub const CLAIM_FILE: &str = ".roost-claim";
/// The marker file of a formatted part. The claim file is renamed to it after formatting.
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

/// Calls `format` if the part is new. Fails if the directory does not belong to this part.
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

/// Returns the handle of the daemon that has this role for a part.
pub fn daemon(here: Context<'_>, role: &str, part: &Part) -> Daemon {
    Daemon(here.file(&format!("{role}-{}", part.port)))
}

/// Calls `serve` with the index of each part on this server, and returns their reports. First stops the daemons of parts that
/// have left the pool or lost their disk.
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
