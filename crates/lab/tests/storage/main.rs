//! Volumes, snapshots, copies, shares, pools and backups.
#![allow(clippy::unwrap_used, reason = "a test")]

mod commands;
mod copies;
mod drivers;
mod moves;
#[path = "../moving/tree.rs"]
mod tree;

mod backup;
mod shared;

use lab::{Lab, Output};
use std::{path::PathBuf, time::Duration};

/// Longer than anything takes on a loaded machine.
const SOON: Duration = Duration::from_secs(90);

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

#[track_caller]
fn ok(lab: &Lab, line: &str) -> Output {
    lab.ok(&words(line))
}

#[track_caller]
fn refused(lab: &Lab, line: &str, code: i32, says: &str) {
    let out = lab.refused(&words(line), code);
    assert!(out.stderr.contains(says), "{out}");
}

/// Runs a line that ends before a container's command, with a script as that command.
#[track_caller]
fn script(lab: &Lab, line: &str, script: &str) -> String {
    lab.ok(&[&words(line)[..], &["--", "/bin/sh", "-c", script]].concat()).stdout
}

/// The data of a volume on a running server, through that server's mounts.
fn volume(lab: &Lab, server: &str, name: &str) -> PathBuf {
    format!("/proc/{}/root/var/lib/roost/agent/volumes/{name}/", lab.own(server, "daemon").unwrap().pid).into()
}

fn details(lab: &Lab, name: &str) -> api::volume::request::VolumeDetails {
    serde_json::from_str(&ok(lab, &format!("volume show {name} -o json")).stdout).unwrap()
}

/// The snapshots of a volume as `server:name`, oldest first.
fn snapshots(lab: &Lab, name: &str) -> Vec<String> {
    details(lab, name).snapshots.iter().map(|one| format!("{}:{}", one.server, one.snapshot.name)).collect()
}
