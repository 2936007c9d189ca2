//! The stand-in's transaction log. It records only added rows, and dates each by its export. A cursor is a number of rows.

use super::{Instance, TABLE_FILE, read_json, write_json};
use api::{
    Bytes, Timestamp,
    backup::log::{LogExport, REPLAY_DIRECTORY},
};
use serde::{Deserialize, Serialize};
use std::{
    fs, io,
    path::{Path, PathBuf},
};

/// The file of an export.
const SHIPMENT_FILE: &str = "shipment.json";

#[derive(Serialize, Deserialize)]
struct Shipment {
    /// The Unix time of the export.
    until: u64,
    /// The number of rows before these.
    after: usize,
    rows: Vec<String>,
}

fn entries(directory: &Path) -> Vec<PathBuf> {
    let mut all: Vec<_> = fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path()).collect();
    all.sort();
    all
}

fn name_of(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

impl Instance {
    /// Does what `control export_log` does, and returns its output.
    pub(super) fn export_log(&self, nonce: &str, cursor: &str) -> io::Result<Vec<u8>> {
        entries(&self.volume).iter().filter(|path| name_of(path).starts_with("log-export-")).try_for_each(fs::remove_dir_all)?;
        let (rows, until) = (self.data()?.rows, base::env::now_millis() / 1000);
        let start = cursor.parse::<usize>().ok().filter(|start| *start <= rows.len());
        let after = start.unwrap_or(rows.len());
        let shipment = Shipment { until, after, rows: rows[after..].to_vec() };
        write_json(&self.volume.join(format!("log-export-{nonce}")).join(SHIPMENT_FILE), &shipment)?;
        let cursor = rows.len().to_string();
        Ok(serde_json::to_vec(&LogExport { cursor, until: Timestamp(until * 1000), continues: start.is_some(), size: Bytes(1) })?)
    }

    /// Replays the log that a restore has left in the volume. Fails if a shipment is missing.
    pub(super) fn replay_pending(&self) -> io::Result<()> {
        for pending in entries(&self.volume.join(REPLAY_DIRECTORY)) {
            let (mut data, at) = (self.data()?, name_of(&pending).parse::<u64>().map_err(io::Error::other)?);
            for directory in entries(&pending) {
                let Shipment { until, after, rows } = read_json(&directory.join(SHIPMENT_FILE))?;
                let known = data.rows.len().checked_sub(after).ok_or_else(|| io::Error::other("the log has a gap"))?;
                if until > at {
                    break;
                }
                data.rows.extend(rows.into_iter().skip(known));
            }
            write_json(&self.file(TABLE_FILE), &data)?;
            fs::remove_dir_all(pending)?;
        }
        Ok(())
    }
}
