//! Watches the leader's heartbeats, and takes over when they stop.
//!
//! The guard on the leader key keeps two managers from writing. The times here only decide how soon the cluster has a leader again.

use super::{
    Replication,
    heartbeat::{Heartbeat, INTERVAL, MIN_SILENCE},
};
use crate::{
    CachedState, OpenError,
    codec::{decode, no_quorum, store_error},
    leader::{self, Leader, Record},
    migrate,
};
use api::{
    Error, Name, Span,
    cluster::{managers::ManagerAddress, store_key},
    failure_detection::{self, Delays},
};
use base::env::steady_millis;
use std::{collections::BTreeSet, io::ErrorKind, net::SocketAddr, time::Duration};
use store::{Commit, Entry, StoreError};
use tokio::time::{Instant, timeout};

/// How long a leader whose process accepts connections may write no heartbeat, while the store has a quorum. It grows with
/// the delays of earlier heartbeats.
const TAKEOVER_AFTER: Span = Span::seconds(3);
/// How much each server of the cluster lengthens [`TAKEOVER_AFTER`].
const TIME_PER_SERVER: Duration = Duration::from_millis(2);
/// How long the leader's port may take to accept a connection.
const PROBE_TIMEOUT: Duration = Duration::from_millis(250);
/// The silence after which a store without a quorum is reported. An election of etcd takes up to 1.4 s.
const NO_QUORUM_AFTER: Duration = Duration::from_millis(2500);
/// How quickly a follower must commit to take over from a slow leader.
const QUICK_COMMIT: Duration = Duration::from_millis(250);
/// The most time that one poll adds to the leader's silence. A longer gap means that this process did not run, and the leader may
/// have been short of the same processors.
const MAX_POLL_GAP: Duration = Duration::from_secs(1);
/// How often the managers' addresses are read.
const DIRECTORY_INTERVAL: Duration = Duration::from_secs(1);

/// What a manager that does not lead should do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    Follow(ManagerAddress),
    /// There may be a leader in a moment.
    Wait,
    /// Call [`Candidate::claim`].
    Claim,
    /// There is no leader, for this reason.
    Unavailable(Error),
}

/// The proof of a won election.
pub struct Elected {
    pub(crate) leader: Leader,
    pub(crate) replication: Replication,
    /// When the claim was sent.
    pub(super) at: Instant,
    /// The servers that did not answer the previous leader, and that leader's own if it does not answer either.
    pub(super) silent: BTreeSet<Name>,
    /// Whether the previous leader was replaced for its slow commits.
    pub(super) was_quicker: bool,
}

/// What the leader's API port does with a connection.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Port {
    Open,
    Closed,
    Silent,
}

/// A manager that does not lead.
pub struct Candidate {
    replication: Replication,
    server: Name,
    port: u16,
    /// The leader key and the heartbeat, as last read.
    seen: Vec<Entry>,
    changed: Instant,
    /// How late the leader's heartbeats have been seen. That includes this manager's own lateness.
    delays: Delays,
    /// Whether this process has seen a leader work.
    has_followed: bool,
    /// Whether this manager's last claim had no answer, for example because its disk is slow.
    has_failed: bool,
    /// The result of this manager's trial commit, if the last heartbeat has caused one.
    is_quicker: Option<bool>,
    /// Since when this member has been in contact with a majority.
    quorum_since: Option<Instant>,
    /// When the leader's silence was last measured.
    measured: Instant,
    leader_port: Port,
    directory: CachedState,
    directory_due: Instant,
}

impl Candidate {
    /// Creates the candidate of a server. `port` is that of every manager's API.
    pub fn new(replication: Replication, server: Name, port: u16) -> Self {
        let now = base::env::timer();
        let (seen, directory, leader_port) = (Vec::new(), CachedState::default(), Port::Open);
        Self {
            replication,
            server,
            port,
            seen,
            changed: now,
            delays: Delays::default(),
            has_followed: false,
            has_failed: false,
            is_quicker: None,
            quorum_since: None,
            measured: now,
            leader_port,
            directory,
            directory_due: now,
        }
    }

    /// Returns the part of the store that a follower needs: the membership, the members' servers and the records of access.
    pub const fn directory(&self) -> &CachedState {
        &self.directory
    }

    /// Returns the leader that this process has seen working until its heartbeats stopped.
    pub fn predecessor(&self) -> Option<Name> {
        self.leader_name().ok().flatten().filter(|_| self.has_followed)
    }

    /// Reads this member's copy of the store, and decides. Call it about ten times a second.
    pub async fn poll(&mut self) -> Result<Verdict, OpenError> {
        match self.decide().await {
            Err(OpenError::Store(error)) => {
                self.quorum_since = None;
                Ok(self.unavailable(store_error(error)))
            }
            other => other,
        }
    }

    fn unavailable(&self, error: Error) -> Verdict {
        if self.changed.elapsed() < NO_QUORUM_AFTER { Verdict::Wait } else { Verdict::Unavailable(error) }
    }

    async fn decide(&mut self) -> Result<Verdict, OpenError> {
        self.read().await?;
        let (name, silence) = (self.leader_name()?, self.changed.elapsed());
        let is_own = name.as_ref() == Some(&self.server);
        // The port of a leader that has stepped down is open again as soon as it has restarted, but it does not resume.
        let has_stepped_down = name.as_ref().is_some_and(|name| self.is_leaving(name));
        let spec = name.filter(|_| !is_own).and_then(|name| self.directory.state.servers.get(&name));
        let leader =
            spec.map(|spec| ManagerAddress { server: spec.name.clone(), address: SocketAddr::new(spec.address, self.port) });
        if let Some(leader) = &leader {
            if silence < 2 * INTERVAL {
                (self.quorum_since, self.leader_port, self.measured) = (Some(self.changed), Port::Open, base::env::timer());
                return Ok(if self.has_followed { Verdict::Follow(leader.clone()) } else { Verdict::Wait });
            }
            self.leader_port = probe(leader.address).await;
        }
        let status = self.replication.replica.status().await?;
        if status.alarms.iter().any(|alarm| alarm == "NOSPACE") {
            return Err(StoreError::Full.into());
        }
        let now = base::env::timer();
        let stalled = (now - std::mem::replace(&mut self.measured, now)).saturating_sub(MAX_POLL_GAP);
        self.quorum_since = status.leader.map(|_| self.quorum_since.map_or(now, |since| since + stalled));
        let Some(since) = self.quorum_since else { return Ok(self.unavailable(no_quorum())) };
        let (delay, servers) = (self.delays.recent(steady_millis()), Heartbeat::among(&self.seen).map_or(0, |beat| beat.servers));
        let limit = failure_detection::timeout(TAKEOVER_AFTER, delay).duration() + TIME_PER_SERVER * servers;
        let waited = since.max(self.changed).elapsed();
        if status.is_learner {
            return Ok(if waited < limit { Verdict::Wait } else { Verdict::Unavailable(no_quorum()) });
        }
        let is_replaceable = has_stepped_down || self.leader_port != Port::Open || !is_own && self.outpaces_slow_leader().await;
        // A stalled machine is as silent as a dead one. It gets its delay only once, because leases must outlast the election.
        let stall = if self.leader_port == Port::Silent { delay.duration() } else { Duration::ZERO };
        let is_gone = is_own || is_replaceable && self.changed.elapsed() >= MIN_SILENCE + stall;
        // A manager that is leaving, or whose claim has failed, leads only if no other does.
        let is_preferred = !(self.is_leaving(&self.server) || is_own && self.has_failed);
        let is_due = if is_preferred { is_gone || waited >= limit } else { waited >= 2 * limit };
        Ok(if is_due { Verdict::Claim } else { Verdict::Wait })
    }

    /// Whether a manager is being demoted, or has its turn in a reboot round.
    fn is_leaving(&self, server: &Name) -> bool {
        let state = &self.directory.state;
        let reboot = state.cluster.as_ref().and_then(|cluster| cluster.reboot.as_ref());
        !state.membership.may_lead(server) || reboot.is_some_and(|planned| planned.server == *server)
    }

    /// Whether the leader's commits are slow and this manager's are not. If most disks are slow, so is every manager's commit.
    async fn outpaces_slow_leader(&mut self) -> bool {
        if self.is_quicker.is_none() && Heartbeat::among(&self.seen).is_some_and(|beat| beat.is_slow) {
            let revision = self.entry(store_key::LEADER).map_or(0, |entry| entry.revision);
            let trial = Commit::new().if_unchanged(store_key::LEADER, revision);
            let outcome = timeout(QUICK_COMMIT, self.replication.replica.commit(trial)).await;
            self.is_quicker = Some(matches!(outcome, Ok(Ok(_))));
        }
        self.is_quicker == Some(true)
    }

    async fn read(&mut self) -> Result<(), OpenError> {
        // The heartbeat's key starts with the leader's.
        let (_, seen) = self.replication.replica.read_local(store_key::LEADER).await?;
        if seen != self.seen {
            // The gap of an election is no delay of a leader.
            if self.has_followed && seen.first() == self.seen.first() {
                self.delays.record(steady_millis(), Span::of(self.changed.elapsed().saturating_sub(2 * INTERVAL)));
            }
            self.has_followed |= !self.seen.is_empty();
            (self.seen, self.changed, self.is_quicker) = (seen, base::env::timer(), None);
        }
        if base::env::timer() >= self.directory_due {
            let mut directory = CachedState::default();
            self.load(&mut directory, store_key::MEMBERSHIP).await?;
            self.load(&mut directory, store_key::ACCESS).await?;
            self.load(&mut directory, store_key::CLUSTER).await?;
            let membership = std::sync::Arc::clone(&directory.state.membership);
            for name in membership.members.keys().chain(&membership.retiring) {
                self.load(&mut directory, &store_key::for_name(store_key::SERVERS, name)).await?;
            }
            (self.directory, self.directory_due) = (directory, base::env::timer() + DIRECTORY_INTERVAL);
        }
        Ok(())
    }

    /// Loads one key, or all below a prefix that ends in a slash.
    async fn load(&self, directory: &mut CachedState, key: &str) -> Result<(), OpenError> {
        let (_, mut entries) = self.replication.replica.read_local(key).await?;
        entries.retain(|entry| key.ends_with('/') || entry.key == key);
        Ok(directory.apply_changes(entries.iter().map(|entry| (entry.key.as_str(), Some((&entry.value[..], entry.revision)))))?)
    }

    fn entry(&self, key: &str) -> Option<&Entry> {
        self.seen.iter().find(|entry| entry.key == key)
    }

    fn leader_name(&self) -> Result<Option<Name>, OpenError> {
        let record = self.entry(store_key::LEADER).map(|entry| decode::<Record>(&entry.key, &entry.value)).transpose()?;
        Ok(record.map(|record| record.server))
    }

    /// Tries to become the leader. It fails if the leader has written a heartbeat that this manager has not seen.
    pub async fn claim(&mut self) -> Result<Option<Elected>, OpenError> {
        let (store, at) = (&*self.replication.replica, base::env::timer());
        migrate::stored_format(store).await?;
        let heartbeat = self.entry(store_key::LEADER_HEARTBEAT).map_or(0, |entry| entry.revision);
        let commit = Commit::new().if_unchanged(store_key::LEADER_HEARTBEAT, heartbeat);
        let claimed = leader::replace(store, &self.server, self.entry(store_key::LEADER), commit).await;
        self.has_failed = claimed.is_err();
        let mut silent = Heartbeat::among(&self.seen).unwrap_or_default().lost;
        silent.extend(self.leader_name()?.filter(|_| self.leader_port == Port::Silent));
        // After a power cut, every server gets the full time to return.
        silent.retain(|name| self.has_followed && *name != self.server);
        let was_quicker = self.is_quicker == Some(true);
        Ok(claimed?.map(|leader| Elected { leader, replication: self.replication.clone(), at, silent, was_quicker }))
    }
}

async fn probe(address: SocketAddr) -> Port {
    match timeout(PROBE_TIMEOUT, wire::transport::connect(address)).await {
        Ok(Ok(_)) => Port::Open,
        Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => Port::Closed,
        _ => Port::Silent,
    }
}
