//! Serves reads from the replica, either at once or, for a blocking query, when the requested data changes.
//!
//! A read that shows a lock or a session first confirms with the manager that the replica is current. Otherwise a client that is
//! recovering from a network partition could see itself as the holder of a lock that it has lost. Patroni would then wrongly
//! promote its database.

use super::{Context, Reply, request::body};
use crate::consul::replica::Replica;
use discovery::{Command, State};
use model::{Error, Result};
use std::{sync::Arc, time::Duration};
use tokio::time::{timeout, timeout_at};

/// The divisor for the random extra wait of a blocking query: up to 1/16 of the wait time, as in Consul. It spreads out clients
/// that started to wait at the same moment.
const JITTER_DIVISOR: u32 = 16;
/// The time that a read waits for a newly started endpoint to receive its first state from the manager.
const INITIAL_SYNC_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout for the manager to confirm a read. Consul holds a request for the same time while it has no leader.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(7);

/// The part of the state that a read depends on. A blocking query returns only when that part changes.
#[derive(Clone, Copy)]
pub enum Topic<'a> {
    /// All nodes and services.
    Catalog,
    /// All nodes, services and checks.
    Health,
    /// The instances of one service, and their checks.
    Service(&'a str),
    /// One instance of a service, identified by `<node>/<id>`.
    Instance(&'a str),
    /// One key of the key-value store.
    Pair(&'a str),
    /// All keys with this prefix.
    Pairs(&'a str),
    /// All sessions.
    Sessions,
    /// All user events.
    Events,
}

impl Topic<'_> {
    /// Returns the index at which this part of the state last changed. The result is never 0, because a client cannot block on
    /// index 0.
    pub fn index(&self, state: &State) -> u64 {
        let health = || state.nodes.last_modified().max(state.services.last_modified()).max(state.checks.last_modified());
        let index = match self {
            Self::Catalog => state.nodes.last_modified().max(state.services.last_modified()),
            Self::Health => health(),
            Self::Service(name) => state.group(name).map_or_else(health, |group| group.modified()),
            Self::Instance(key) => state.services.get(key).map_or(state.services.last_modified(), |row| row.stamp.modified),
            Self::Pair(key) => state.pairs.get(key).map_or(state.pairs.last_modified(), |row| row.stamp.modified),
            Self::Pairs(_) => state.pairs.last_modified(),
            Self::Sessions => state.sessions.last_modified(),
            Self::Events => state.events.last_modified(),
        };
        index.max(1)
    }

    /// Whether a read of this topic would show a session or a locked key.
    fn shows_lock(&self, state: &State) -> bool {
        match self {
            Self::Pair(key) => state.pairs.get(key).is_some_and(|row| row.session.is_some()),
            Self::Pairs(prefix) => state.pairs.with_prefix(prefix).any(|(_, row)| row.session.is_some()),
            Self::Sessions => true,
            Self::Catalog | Self::Health | Self::Service(_) | Self::Instance(_) | Self::Events => false,
        }
    }
}

/// Serves a read, building the reply with `show`. A blocking query first waits for `topic` to change, and a read that must be
/// consistent is confirmed with the manager.
pub async fn read(ctx: &Context<'_>, topic: Topic<'_>, show: impl Fn(&State) -> Result<Reply>) -> Result<Reply> {
    let wait = ctx.call.wait()?;
    let max_stale = ctx.call.get("max_stale").map(body::parse_duration).transpose()?.filter(|limit| *limit > 0);
    let is_new = |state: &State| state.index() > 0 && wait.is_none_or(|(seen, _)| topic.index(state) > seen);
    let mut state = ctx.endpoint.replica.current();
    if !is_new(&state) {
        let max_wait = wait.map_or(INITIAL_SYNC_TIMEOUT, |(_, wait)| wait + jitter(wait));
        state = wait_for_change(&ctx.endpoint.replica, max_wait, is_new).await;
    }
    let is_too_old = max_stale.is_some_and(|limit| ctx.endpoint.replica.last_contact_ms() > limit);
    if ctx.call.has("consistent") || is_too_old || !ctx.call.has("stale") && max_stale.is_none() && topic.shows_lock(&state) {
        state = confirmed_state(ctx).await?;
    }
    match state.index() {
        0 => Err(Error::unreachable("No cluster leader: this endpoint has not reached the manager yet")),
        _ => Ok(show(&state)?.with_index(topic.index(&state))),
    }
}

/// Returns a state that includes everything the manager had decided before this call. It submits an empty transaction, which
/// returns once the replica has reached the manager's index.
async fn confirmed_state(ctx: &Context<'_>) -> Result<Arc<State>> {
    let barrier = timeout(CONFIRM_TIMEOUT, ctx.endpoint.writer.submit(Command::Transaction(Vec::new())));
    let cause = match barrier.await {
        Ok(Ok(_)) => return Ok(ctx.endpoint.replica.current()),
        Ok(Err(error)) => error.message,
        Err(_) => "the manager does not answer".to_owned(),
    };
    Err(Error::unreachable(format!("No cluster leader: {cause}")).hint("add ?stale to read the last known state"))
}

/// Waits for a state for which `is_new` is true. Returns the latest state if none arrives within `max_wait`.
async fn wait_for_change(replica: &Replica, max_wait: Duration, is_new: impl Fn(&State) -> bool) -> Arc<State> {
    let until = base::env::timer() + max_wait;
    let mut moved = replica.subscribe();
    loop {
        moved.mark_unchanged();
        let state = replica.current();
        let moves = !is_new(&state) && timeout_at(until, moved.changed()).await.is_ok_and(|moved| moved.is_ok());
        if !moves {
            return state;
        }
    }
}

/// Returns a random duration of up to a sixteenth of `wait`.
fn jitter(wait: Duration) -> Duration {
    (wait / JITTER_DIVISOR).mul_f64(f64::from(base::env::random_bytes::<1>()[0]) / 256.0)
}
