//! Volumes, snapshots, copies, shares, pools and backups.
#![allow(clippy::unwrap_used, reason = "a test")]

mod commands;
mod copies;
mod data;
mod drivers;
mod moves;
mod placement;
#[path = "../moving/tree.rs"]
mod tree;

mod backup;
mod shared;

use lab::{
    Lab,
    command_line::{fails, ok, script, words},
};
use std::{path::PathBuf, time::Duration};

/// Longer than anything takes on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(90);

/// The data of a volume on a running server, through that server's mounts.
fn volume_dir(lab: &Lab, server: &str, name: &str) -> PathBuf {
    format!("/proc/{}/root/var/lib/roost/agent/volumes/{name}/", lab.roost_process(server, "daemon").unwrap().pid).into()
}

fn details(lab: &Lab, name: &str) -> api::volume::request::VolumeDetails {
    serde_json::from_str(&ok(lab, &format!("volume show {name} -o json")).stdout).unwrap()
}

/// The snapshots of a volume as `server:name`, oldest first.
fn snapshots(lab: &Lab, name: &str) -> Vec<String> {
    details(lab, name).snapshots.iter().map(|one| format!("{}:{}", one.server, one.snapshot.name)).collect()
}

/// One round, or with `ROOST_LONG` all that are promised.
fn rounds(long_rounds: u64) -> std::ops::Range<u64> {
    let percent = std::env::var("ROOST_STORAGE_PERCENT").map_or(100, |text| text.parse().unwrap());
    0..if lab::is_long() { (long_rounds * percent).div_ceil(100) } else { 1 }
}
