//! Reads: answered from the replica at once, or when there is news of what they are about.
//!
//! A read that shows a lock or a session first confirms with the manager that the replica is current. Otherwise a client behind a
//! healing partition would see itself as the holder of a lock that it has lost, and Patroni promotes its database on that evidence.

use super::{Ask, Reply, given};
use crate::consul::replica::Replica;
use api::{Error, Result};
use discovery::{Command, State};
use std::{sync::Arc, time::Duration};
use tokio::time::{timeout, timeout_at};

/// A part of the wait by which clients are spread that began to wait at the same moment, as in Consul.
const JITTER: u32 = 16;
/// An endpoint that has just started hears of the manager within this time.
const FIRST: Duration = Duration::from_secs(5);
/// Longest wait for the manager to confirm a read. Consul holds a request for as long while it has no leader.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(7);

/// What a read is about: whoever waits for news of it is told of nothing else.
#[derive(Clone, Copy)]
pub enum Topic<'a> {
    /// Nodes and services.
    Catalog,
    /// Nodes, services and checks.
    Health,
    /// Instances of one service and their checks.
    Service(&'a str),
    /// One instance of a service, by `<node>/<id>`.
    Instance(&'a str),
    /// A key.
    Pair(&'a str),
    /// The keys with a prefix.
    Pairs(&'a str),
    /// All sessions.
    Sessions,
    /// What was called out.
    Events,
}

impl Topic<'_> {
    /// The index with which it changed last. Never 0, with which nobody could wait.
    pub fn index(&self, state: &State) -> u64 {
        let health = || state.nodes.touched().max(state.services.touched()).max(state.checks.touched());
        let index = match self {
            Self::Catalog => state.nodes.touched().max(state.services.touched()),
            Self::Health => health(),
            Self::Service(name) => state.group(name).map_or_else(health, |group| group.modified()),
            Self::Instance(key) => state.services.get(key).map_or(state.services.touched(), |row| row.stamp.modified),
            Self::Pair(key) => state.pairs.get(key).map_or(state.pairs.touched(), |row| row.stamp.modified),
            Self::Pairs(_) => state.pairs.touched(),
            Self::Sessions => state.sessions.touched(),
            Self::Events => state.events.touched(),
        };
        index.max(1)
    }

    /// Whether the answer shows sessions or a locked key.
    fn shows_lock(&self, state: &State) -> bool {
        match self {
            Self::Pair(key) => state.pairs.get(key).is_some_and(|row| row.session.is_some()),
            Self::Pairs(prefix) => state.pairs.below(prefix).any(|(_, row)| row.session.is_some()),
            Self::Sessions => true,
            Self::Catalog | Self::Health | Self::Service(_) | Self::Instance(_) | Self::Events => false,
        }
    }
}

/// Answers a read.
pub async fn read(ask: &Ask<'_>, topic: Topic<'_>, show: impl Fn(&State) -> Result<Reply>) -> Result<Reply> {
    let wait = ask.call.wait()?;
    let max_stale = ask.call.get("max_stale").map(given::duration).transpose()?.filter(|limit| *limit > 0);
    let is_new = |state: &State| state.index() > 0 && wait.is_none_or(|(seen, _)| topic.index(state) > seen);
    let mut state = ask.endpoint.replica.now();
    if !is_new(&state) {
        let patience = wait.map_or(FIRST, |(_, wait)| wait + jitter(wait));
        state = news(&ask.endpoint.replica, patience, is_new).await;
    }
    let is_too_old = max_stale.is_some_and(|limit| ask.endpoint.replica.silence() > limit);
    if ask.call.has("consistent") || is_too_old || !ask.call.has("stale") && max_stale.is_none() && topic.shows_lock(&state) {
        state = confirmed(ask).await?;
    }
    match state.index() {
        0 => Err(Error::unreachable("No cluster leader: this endpoint has not heard of the manager yet")),
        _ => Ok(show(&state)?.at(topic.index(&state))),
    }
}

/// A state with everything that the manager had decided before this call. An empty transaction returns the manager's index.
async fn confirmed(ask: &Ask<'_>) -> Result<Arc<State>> {
    let barrier = timeout(CONFIRM_TIMEOUT, ask.endpoint.writer.submit(Command::Transaction(Vec::new())));
    let cause = match barrier.await {
        Ok(Ok(_)) => return Ok(ask.endpoint.replica.now()),
        Ok(Err(error)) => error.message,
        Err(_) => "the manager does not answer".to_owned(),
    };
    Err(Error::unreachable(format!("No cluster leader: {cause}")).hint("add ?stale to read the last known state"))
}

/// The first state that is new to somebody, or the last one when there was none in time.
async fn news(replica: &Replica, patience: Duration, is_new: impl Fn(&State) -> bool) -> Arc<State> {
    let until = base::env::timer() + patience;
    let mut moved = replica.listen();
    loop {
        moved.mark_unchanged();
        let state = replica.now();
        let moves = !is_new(&state) && timeout_at(until, moved.changed()).await.is_ok_and(|moved| moved.is_ok());
        if !moves {
            return state;
        }
    }
}

/// Up to a sixteenth of the wait.
fn jitter(wait: Duration) -> Duration {
    (wait / JITTER).mul_f64(f64::from(base::env::random_bytes::<1>()[0]) / 256.0)
}
