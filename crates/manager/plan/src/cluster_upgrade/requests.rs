//! Decides whether an upgrade may be started, rolled back or confirmed, and returns the new record.

use super::{Rank, Situation};
use api::{
    Error, Result, Timestamp,
    cluster::upgrade::{Binary, ClusterUpgrade, ServerProgress, UpgradeMode},
};
use std::collections::BTreeMap;

/// Checks that a binary can use a store of this format.
pub fn check_format(binary: &Binary, format: u32) -> Result<()> {
    let (oldest, newest) = (binary.facts.oldest_format, binary.facts.newest_format);
    if (oldest..=newest).contains(&format) {
        return Ok(());
    }
    let error = Error::conflict(format!("the store has format {format}, and {binary} uses the formats {oldest} to {newest}"));
    Err(if format < oldest { error.hint("install it by hand, or upgrade to a version in between first") } else { error })
}

/// Starts an upgrade from the leader's binary, `running`. With the binary of the last upgrade, it examines all servers again.
pub fn start(last: Option<&Situation>, new: &Binary, running: &Binary, now: Timestamp) -> Result<ClusterUpgrade> {
    let (mut previous, mut mode) = (running.clone(), UpgradeMode::Unconfirmed);
    if let Some(situation) = last {
        let last = &situation.upgrade;
        let (is_same, has_stopped) = (last.new == *new && last.mode != UpgradeMode::Rollback, last.failure().is_some());
        if is_same && !has_stopped && last.finished.is_none() {
            return Ok(last.clone());
        }
        if !is_same && !has_stopped && last.mode == UpgradeMode::Unconfirmed {
            return Err(Error::conflict(format!("the upgrade to {} is not confirmed", last.new))
                .hint("roost cluster upgrade --confirm, or --rollback"));
        }
        if let Some(name) = situation.restarting().first() {
            return Err(Error::conflict(format!("server {name} is changing its binary")).hint("see: roost cluster upgrade"));
        }
        if is_same || last.mode == UpgradeMode::Unconfirmed {
            (previous, mode) = (last.previous.clone(), last.mode);
        }
    }
    Ok(ClusterUpgrade { new: new.clone(), previous, mode, started: now, finished: None, servers: BTreeMap::new() })
}

/// Starts a rollback, or continues one that has stopped.
pub fn roll_back(last: &ClusterUpgrade, format: u32) -> Result<ClusterUpgrade> {
    match last.mode {
        UpgradeMode::Confirmed => {
            Err(Error::conflict(format!("the upgrade to {} is confirmed, and cannot be rolled back", last.new)))
        }
        UpgradeMode::Rollback if last.failure().is_none() => Ok(last.clone()),
        _ => {
            check_format(&last.previous, format)?;
            Ok(ClusterUpgrade { mode: UpgradeMode::Rollback, finished: None, servers: BTreeMap::new(), ..last.clone() })
        }
    }
}

/// Confirms an upgrade. Only offline servers without a copy of the store may still wait.
pub fn confirm(situation: &Situation) -> Result<ClusterUpgrade> {
    let last = &situation.upgrade;
    let unfinished = last.servers.iter().find(|(name, progress)| match progress {
        ServerProgress::Done | ServerProgress::Skipped { .. } => false,
        ServerProgress::Waiting => !matches!(situation.servers.get(*name), Some((Rank::Worker, _))),
        ServerProgress::Restarting { .. } | ServerProgress::Failed { .. } => true,
    });
    match (last.mode, unfinished.map(|(name, _)| name).or(situation.next_wave().pop())) {
        (UpgradeMode::Rollback, _) => Err(Error::conflict(format!("the upgrade to {} was rolled back", last.new))),
        (UpgradeMode::Unconfirmed, Some(name)) => {
            Err(Error::conflict(format!("server {name} is not upgraded")).hint("see: roost cluster upgrade"))
        }
        _ => Ok(ClusterUpgrade { mode: UpgradeMode::Confirmed, ..last.clone() }),
    }
}
