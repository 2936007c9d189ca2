//! The binaries of an upgrade for each architecture.
//!
//! The record of an upgrade names the binaries of one architecture, and [`plan::cluster_upgrade`] decides in their terms.
//! This module translates between them and their counterparts.

use api::{
    Error, Result, Timestamp,
    cluster::upgrade::{Binary, BinaryFacts, ClusterUpgrade, HostBinaries, ServerProgress, UpgradeMode},
};
use plan::cluster_upgrade::{Situation, requests};
use serde::{Deserialize, Serialize};

/// The key of the list of [`Pair`]s. It is not part of the record, because an older leader would drop it when it writes that.
pub const KEY: &str = "upgrade-binaries";

/// The new and the previous binary of one architecture.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pair {
    pub new: Binary,
    pub previous: Binary,
}

impl Pair {
    fn of(upgrade: &ClusterUpgrade) -> Self {
        Self { new: upgrade.new.clone(), previous: upgrade.previous.clone() }
    }

    /// Returns the binary that the servers are to run, and the one that they leave.
    const fn target_and_origin(&self, mode: UpgradeMode) -> (&Binary, &Binary) {
        if matches!(mode, UpgradeMode::Rollback) { (&self.previous, &self.new) } else { (&self.new, &self.previous) }
    }
}

/// Returns the pair for an architecture.
pub fn find<'a>(pairs: &'a [Pair], arch: &str) -> Option<&'a Pair> {
    pairs.iter().find(|pair| pair.new.facts.arch == arch)
}

/// Returns the pairs of an upgrade, the record's own first. A stored list that starts otherwise is left from an earlier upgrade.
pub fn pairs_of(upgrade: &ClusterUpgrade, stored: &[Pair]) -> Vec<Pair> {
    let own = Pair::of(upgrade);
    if stored.first() == Some(&own) { stored.to_vec() } else { vec![own] }
}

/// Starts an upgrade to the `given` binaries, or adds them to the last upgrade. `known` has the pairs of that one.
pub fn start(last: Option<&Situation>, known: &[Pair], given: &[Pair], now: Timestamp) -> Result<(ClusterUpgrade, Vec<Pair>)> {
    let replacement = given.iter().find(|pair| find(known, &pair.new.facts.arch).is_some_and(|old| old.new != pair.new));
    let continues = last.is_some_and(|last| match last.upgrade.mode {
        UpgradeMode::Unconfirmed => true,
        UpgradeMode::Confirmed => replacement.is_none() && given.iter().any(|pair| find(known, &pair.new.facts.arch).is_some()),
        UpgradeMode::Rollback => false,
    });
    let mut pairs = if continues { known.to_vec() } else { Vec::new() };
    for pair in given {
        match pairs.iter_mut().find(|old| old.new.facts.arch == pair.new.facts.arch) {
            Some(old) => old.new.clone_from(&pair.new),
            None => pairs.push(pair.clone()),
        }
    }
    let first = pairs.first().cloned().ok_or_else(|| Error::usage("an upgrade needs a binary"))?;
    // Another binary for any architecture makes this another upgrade.
    let started = requests::start(last, &replacement.unwrap_or(&first).new, &first.previous, now)?;
    pairs.iter().try_for_each(|pair| require_same_version(&first.new, &pair.new))?;
    let mut fresh = ClusterUpgrade { new: first.new, previous: first.previous, ..started };
    if pairs != known {
        // The new time changes the record, so that a pass which has read the old pairs records nothing.
        fresh.started = now;
        fresh.servers.retain(|_, progress| !matches!(progress, ServerProgress::Skipped { .. }));
    }
    Ok((fresh, pairs))
}

fn require_same_version(one: &Binary, other: &Binary) -> Result<()> {
    if one.facts == (BinaryFacts { arch: one.facts.arch.clone(), ..other.facts.clone() }) {
        return Ok(());
    }
    Err(Error::usage(format!("{one} for {} and {other} for {} are not the same version", one.facts.arch, other.facts.arch))
        .hint("give the binaries of one release, one for each architecture"))
}

/// Rewrites a server's answer in terms of the record's binaries, and returns the binary that the server is really to run.
/// If there is none for its architecture, the answer stays as it is, so that the server is skipped.
pub fn translate(upgrade: &ClusterUpgrade, pairs: &[Pair], host: &mut HostBinaries) -> Option<Binary> {
    let (target, origin) = find(pairs, &host.running.facts.arch)?.target_and_origin(upgrade.mode);
    let recorded = Pair::of(upgrade);
    let (recorded_target, recorded_origin) = recorded.target_and_origin(upgrade.mode);
    for binary in host.stored.iter_mut().chain([&mut host.running]) {
        if *binary == *target {
            binary.clone_from(recorded_target);
        } else if *binary == *origin && recorded_origin != recorded_target {
            binary.clone_from(recorded_origin);
        } else {
            binary.facts.arch.clone_from(&recorded_target.facts.arch);
        }
    }
    if let Some((trial, _)) = host.trial.as_mut().filter(|(trial, _)| trial.digest == target.digest) {
        trial.digest.clone_from(&recorded_target.digest);
    }
    Some(target.clone())
}
