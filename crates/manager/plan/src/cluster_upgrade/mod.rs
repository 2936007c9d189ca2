//! Decides the steps of an upgrade of Roost itself, from the stored record and from what the servers say.

pub mod earlier_release;
pub mod requests;
#[cfg(test)]
mod tests;

use api::{
    ClusterState, Kind, Name, Result, Span, Timestamp,
    cluster::{
        managers::status::MemberState,
        server::Liveness,
        upgrade::{Binary, ClusterUpgrade, HostBinaries, ServerProgress, Trial, TrialState, UpgradeMode},
    },
};
use std::collections::BTreeMap;

/// How long a new agent must have run before its server counts as healthy. The heartbeats of the old one have expired by then.
const SETTLE_TIME: Span = Span::seconds(3);
/// How long a server may take to become healthy. It has gone back by itself before this.
const RETURN_TIMEOUT: Span = Span::seconds(240);
/// The time from the end of an upgrade of all servers to its confirmation.
const CONFIRM_AFTER: Span = Span::seconds(24 * 3600);
/// The most servers that receive the binary or restart together.
const MAX_WAVE: usize = 50;
const CHANGING: &str = "changing its binary";

/// A server's place in the order of an upgrade.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rank {
    Witness,
    Follower,
    Leader,
    Worker,
}

/// What the leader does with one server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    Copy,
    StartTrial(Trial),
    Accept(Trial),
    Record(ServerProgress),
    Wait(String),
}

/// Everything that the decisions depend on.
pub struct Situation {
    /// The record, with the servers that the cluster has now.
    pub upgrade: ClusterUpgrade,
    pub servers: BTreeMap<Name, (Rank, Liveness)>,
    /// The answers of the servers in [`Self::servers_to_ask`].
    pub hosts: BTreeMap<Name, Result<HostBinaries>>,
    pub members: BTreeMap<Name, MemberState>,
    pub now: Timestamp,
}

/// Returns a server's rank.
pub fn rank(state: &ClusterState, leader: &Name, name: &Name) -> Rank {
    match state.servers.get(name) {
        _ if name == leader => Rank::Leader,
        Some(server) if server.manager => Rank::Follower,
        _ if state.membership.members.contains_key(name) => Rank::Witness,
        _ => Rank::Worker,
    }
}

/// Returns why a server cannot be given a binary, with the remedy.
pub fn obstacle(name: &Name, host: &Result<HostBinaries>, binary: &Binary) -> Option<String> {
    match host {
        Ok(host) if host.running.facts.arch != binary.facts.arch => {
            Some(format!("it needs a binary for {}: repeat the command with both files", host.running.facts.arch))
        }
        Err(error) if error.kind == Kind::NotFound => {
            Some(format!("its agent is too old for this: install the package there, or run: roost server add {name}"))
        }
        Err(error) if error.kind == Kind::Conflict => Some(error.message.clone()),
        _ => None,
    }
}

impl Situation {
    /// Creates a situation in which no server has been asked yet.
    pub fn new(stored: &ClusterUpgrade, state: &ClusterState, leader: &Name, now: Timestamp) -> Self {
        let joined = stored.finished.is_none().then_some(&ServerProgress::Waiting);
        let progress = state.servers.keys().filter_map(|name| Some((name.clone(), stored.servers.get(name).or(joined)?.clone())));
        let upgrade = ClusterUpgrade { servers: progress.collect(), ..stored.clone() };
        let servers =
            state.servers.keys().map(|name| (name.clone(), (rank(state, leader, name), state.liveness(name)))).collect();
        Self { upgrade, servers, hosts: BTreeMap::new(), members: BTreeMap::new(), now }
    }

    /// Returns the servers whose answers the next actions depend on.
    pub fn servers_to_ask(&self) -> Vec<Name> {
        let restarting = self.restarting();
        let waiting = || self.next_wave().into_iter().chain(self.waiting_managers()).collect();
        let mut names: Vec<&Name> = if restarting.is_empty() { waiting() } else { restarting };
        names.sort();
        names.dedup();
        names.into_iter().cloned().collect()
    }

    /// Returns the actions to take now, which are independent of each other.
    pub fn next_actions(&self) -> Vec<(Name, Action)> {
        let followed = self.upgrade.servers.iter().filter_map(|(name, progress)| match progress {
            ServerProgress::Restarting { since } => Some((name.clone(), self.follow(name, *since))),
            _ => None,
        });
        let followed: Vec<_> = followed.collect();
        if !followed.is_empty() {
            return followed;
        }
        // Every manager gets the binary before anything restarts, so that any of them can continue.
        let prepared: Vec<_> = self.hosts.keys().filter_map(|name| Some((name.clone(), self.prepare(name)?))).collect();
        if !prepared.is_empty() {
            return prepared;
        }
        let begin = Action::Record(ServerProgress::Restarting { since: self.now });
        self.next_wave().into_iter().map(|name| (name.clone(), self.if_quorum_allows(name, begin.clone()))).collect()
    }

    /// Returns the record as finished or as confirmed, if either is due.
    pub fn conclusion(&self) -> Option<ClusterUpgrade> {
        let (upgrade, mut all) = (&self.upgrade, self.upgrade.servers.values());
        let Some(finished) = upgrade.finished else {
            let has_ended = all.all(|progress| matches!(progress, ServerProgress::Done | ServerProgress::Skipped { .. }));
            return has_ended.then(|| ClusterUpgrade { finished: Some(self.now), ..upgrade.clone() });
        };
        let is_due = upgrade.mode == UpgradeMode::Unconfirmed && self.now.since(finished) >= CONFIRM_AFTER;
        (is_due && all.all(|progress| *progress == ServerProgress::Done))
            .then(|| ClusterUpgrade { mode: UpgradeMode::Confirmed, ..upgrade.clone() })
    }

    /// Describes the first of the next actions.
    pub fn pending(&self) -> Option<String> {
        self.next_actions().first().map(|(name, action)| match action {
            Action::Copy => format!("{name}: copying the binary"),
            Action::Wait(why) => format!("{name}: {why}"),
            _ => format!("{name}: {CHANGING}"),
        })
    }

    fn restarting(&self) -> Vec<&Name> {
        let all = self.upgrade.servers.iter();
        all.filter(|(_, progress)| matches!(progress, ServerProgress::Restarting { .. })).map(|(name, _)| name).collect()
    }

    /// Returns the servers that wait and are online, in order. None waits after a failure.
    fn waiting(&self) -> Vec<(Rank, &Name)> {
        if self.upgrade.failure().is_some() {
            return Vec::new();
        }
        let online = self.servers.iter().filter(|(_, (_, liveness))| matches!(liveness, Liveness::Alive | Liveness::Unknown));
        let waiting = online.filter(|(name, _)| self.upgrade.servers.get(*name) == Some(&ServerProgress::Waiting));
        let mut waiting: Vec<_> = waiting.map(|(name, (rank, _))| (*rank, name)).collect();
        waiting.sort();
        waiting
    }

    fn waiting_managers(&self) -> impl Iterator<Item = &Name> {
        self.waiting().into_iter().filter(|(rank, _)| matches!(rank, Rank::Follower | Rank::Leader)).map(|(_, name)| name)
    }

    fn next_wave(&self) -> Vec<&Name> {
        let workers = self.servers.iter().filter(|(_, (rank, _))| *rank == Rank::Worker);
        let tenth = workers.clone().count().div_ceil(10);
        let done = workers.filter(|(name, _)| self.upgrade.servers.get(*name) == Some(&ServerProgress::Done)).count();
        let waiting = self.waiting();
        let size = match waiting.first() {
            Some((Rank::Worker, _)) if done > tenth => MAX_WAVE,
            Some((Rank::Worker, _)) if done > 0 => (tenth + 1 - done).min(MAX_WAVE),
            _ => 1,
        };
        waiting.into_iter().take(size).map(|(_, name)| name).collect()
    }

    /// Returns the action for a waiting server, or `None` if it is ready to restart.
    fn prepare(&self, name: &Name) -> Option<Action> {
        let (upgrade, answer) = (&self.upgrade, self.hosts.get(name)?);
        if let Some(reason) = obstacle(name, answer, upgrade.target()) {
            return Some(Action::Record(ServerProgress::Skipped { reason }));
        }
        let host = match answer {
            Ok(host) => host,
            Err(error) => return Some(Action::Wait(format!("waiting for its agent: {}", error.message))),
        };
        if host.running == *upgrade.target() && !matches!(host.trial, Some((_, TrialState::Open))) {
            return Some(Action::Record(ServerProgress::Done));
        }
        let is_foreign = host.running != upgrade.new && host.running != upgrade.previous;
        if is_foreign && host.installed_age < self.now.since(upgrade.started) {
            let reason = format!("{} was installed there meanwhile: to replace it, upgrade again", host.running);
            return Some(Action::Record(ServerProgress::Skipped { reason }));
        }
        (!host.stored.contains(upgrade.target())).then_some(Action::Copy)
    }

    /// Returns the action for a server that is restarting.
    fn follow(&self, name: &Name, since: Timestamp) -> Action {
        let trial = Trial { digest: self.upgrade.target().digest.clone(), since };
        let host = self.hosts.get(name).and_then(|answer| answer.as_ref().ok());
        let state = host.and_then(|host| host.trial.as_ref()).filter(|(known, _)| *known == trial).map(|(_, state)| state);
        let failed = |reason: String| Action::Record(ServerProgress::Failed { reason });
        match (host, state) {
            (_, Some(TrialState::Accepted)) => Action::Record(ServerProgress::Done),
            (_, Some(TrialState::Failed(why))) => failed(format!("it has gone back to the binary that it had, because {why}")),
            (Some(host), Some(TrialState::Open)) if self.is_healthy(name, host) => Action::Accept(trial),
            _ if self.now.since(since) > RETURN_TIMEOUT => {
                failed(format!("it did not come back healthy within {RETURN_TIMEOUT}"))
            }
            (Some(_), None) => self.if_quorum_allows(name, Action::StartTrial(trial)),
            _ => Action::Wait(CHANGING.to_owned()),
        }
    }

    fn is_healthy(&self, name: &Name, host: &HostBinaries) -> bool {
        host.running == *self.upgrade.target()
            && host.uptime >= SETTLE_TIME
            && matches!(self.servers.get(name), Some((_, Liveness::Alive)))
            && self.members.get(name).is_none_or(|state| votes(*state) || *state == MemberState::Standby)
    }

    /// One or two members have a single voter, whose restart always pauses the cluster. A rollback may restart a member that does
    /// not work, because the new binary may be the cause.
    fn if_quorum_allows(&self, name: &Name, action: Action) -> Action {
        let others = self.members.iter().filter(|(other, state)| *other != name && votes(**state)).count();
        let is_exempt = self.members.get(name).is_none_or(|state| self.upgrade.mode == UpgradeMode::Rollback && !votes(*state));
        if is_exempt || self.members.len() <= 2 || others > self.members.len() / 2 {
            return action;
        }
        Action::Wait("waiting until the other members have a quorum without it: roost cluster status".to_owned())
    }
}

const fn votes(state: MemberState) -> bool {
    matches!(state, MemberState::Leader | MemberState::Follower)
}
