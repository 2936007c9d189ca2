//! Decides when a request is sent again, and when an operation gives up.
//!
//! etcd drops requests during an election, and reports that only after about 7 s. A waiting request therefore polls the member's
//! status, and is sent again as soon as the leader or the term changes.

use super::{
    client::{Answer, Client, Failure, Page, Range, within},
    layout::{BASE, EMPTY, Offset},
    presence::Presence,
};
use crate::StoreError;
use base::{env::instant, sync::IgnorePoison as _};
use futures_util::{StreamExt as _, stream::FuturesUnordered};
use std::{
    path::Path,
    sync::{Mutex, OnceLock},
    time::{Duration, Instant},
};
use tokio::time::sleep;

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long an operation waits for a member that has no leader or does not answer.
const OUTAGE_TIMEOUT: Duration = Duration::from_secs(2);
const TOTAL_TIMEOUT: Duration = Duration::from_secs(10);
/// How much longer than [`TOTAL_TIMEOUT`] an operation waits while a majority of the members runs.
const SLOW_MEMBERS_TIMEOUT: Duration = Duration::from_secs(20);
/// The time until the first resend under the same leader, which covers a message lost between members. It doubles each time.
const RESEND_AFTER: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, PartialEq, Eq)]
struct Leader {
    id: u64,
    term: u64,
}

/// A client with the state that its operations share.
pub(super) struct Connection {
    pub(super) client: Client,
    pub(super) presence: Presence,
    /// The leader that the member last reported, and when.
    leader: Mutex<Option<(Leader, Instant)>>,
    offset: OnceLock<Offset>,
}

impl Connection {
    pub(super) fn new(client: Client, socket: &Path) -> Self {
        Self { client, presence: Presence::new(socket.to_owned()), leader: Mutex::new(None), offset: OnceLock::new() }
    }

    async fn leader(&self) -> Answer<Leader> {
        let known = *self.leader.lock().ignore_poison();
        if let Some((leader, at)) = known
            && instant() < at + POLL_INTERVAL
        {
            return Ok(leader);
        }
        let (status, _) = self.client.status().await?;
        if status.is_learner {
            return Err(StoreError::Unavailable("this server's member of etcd does not vote".to_owned()).into());
        }
        let id = status.leader.ok_or_else(|| Failure::Transient("etcd has no leader".to_owned()))?;
        let leader = Leader { id, term: status.term };
        *self.leader.lock().ignore_poison() = Some((leader, instant()));
        Ok(leader)
    }

    /// Returns once the member fails to report its status.
    async fn unresponsive(&self) -> Failure {
        loop {
            sleep(POLL_INTERVAL).await;
            if let Err(failure) = self.client.status().await {
                return failure;
            }
        }
    }
}

/// Whether a read must include every acknowledged commit, or may come from the member's copy alone.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Consistency {
    Quorum,
    Local,
}

/// One operation, whose requests share a deadline.
pub(super) struct Call<'a> {
    pub(super) connection: &'a Connection,
    /// Whether the last [`Self::send`] sent its request more than once.
    pub(super) was_resent: bool,
    consistency: Consistency,
    deadline: Instant,
}

impl<'a> Call<'a> {
    pub(super) fn new(connection: &'a Connection, consistency: Consistency) -> Self {
        Self { connection, was_resent: false, consistency, deadline: instant() + TOTAL_TIMEOUT }
    }

    /// Whether the operation may outlast its timeouts, because the members are only slow.
    async fn may_wait_longer(&self) -> bool {
        instant() < self.deadline + SLOW_MEMBERS_TIMEOUT && self.connection.presence.majority_runs().await
    }

    /// Returns the leader as soon as it differs from `known`, or else once `wait` has passed.
    async fn next_leader(&self, known: Option<Leader>, wait: Duration) -> Answer<Leader> {
        let started = instant();
        let mut healthy_at = started;
        while instant() < self.deadline || self.may_wait_longer().await {
            match self.connection.leader().await {
                Ok(leader) if Some(leader) != known || instant() >= started + wait => return Ok(leader),
                Ok(_) => healthy_at = instant(),
                Err(Failure::Transient(_)) if instant() < healthy_at + OUTAGE_TIMEOUT || self.may_wait_longer().await => {}
                Err(failure) => return Err(failure),
            }
            sleep(POLL_INTERVAL).await;
        }
        Err(Failure::Transient(format!("etcd did not complete the request within {TOTAL_TIMEOUT:?}")))
    }

    /// Sends a request until one attempt has an answer. Earlier attempts stay open, because the member may only be slow.
    pub(super) async fn send<T, F: Future<Output = Answer<T>>>(&mut self, request: impl Fn() -> F) -> Answer<T> {
        self.was_resent = false;
        let mut attempts = FuturesUnordered::new();
        let mut wait = RESEND_AFTER;
        let mut leader = self.next_leader(None, wait).await?;
        loop {
            attempts.push(request());
            leader = tokio::select! {
                biased;
                Some(answer) = attempts.next() => {
                    let Err(Failure::Transient(why)) = answer else { return answer };
                    tracing::debug!(why, "resending a request to etcd");
                    sleep(POLL_INTERVAL).await;
                    self.next_leader(None, wait).await?
                }
                next = self.next_leader(Some(leader), wait) => {
                    wait = (wait * 2).min(TOTAL_TIMEOUT);
                    next?
                }
            };
            self.was_resent = true;
        }
    }

    /// Sends a request that is not safe to repeat.
    pub(super) async fn send_once<T>(&self, request: impl Future<Output = Answer<T>>) -> Answer<T> {
        let leader = self.next_leader(None, TOTAL_TIMEOUT).await?;
        tokio::select! {
            biased;
            answer = request => answer,
            next = self.next_leader(Some(leader), TOTAL_TIMEOUT) => {
                next?;
                Err(Failure::Transient("etcd's leader changed during the request".to_owned()))
            }
        }
    }

    pub(super) async fn range(&mut self, range: &Range) -> Answer<Page> {
        let connection = self.connection;
        if self.consistency == Consistency::Quorum {
            return self.send(move || connection.client.range(range, false)).await;
        }
        tokio::select! {
            biased;
            page = within(TOTAL_TIMEOUT, connection.client.range(range, true)) => page,
            failure = connection.unresponsive() => Err(failure),
        }
    }

    /// Returns etcd's newest revision.
    pub(super) async fn newest(&mut self) -> Answer<i64> {
        Ok(self.range(&Range::key(BASE)).await?.revision)
    }

    /// Returns the offset of revisions. The first write to etcd fixes it.
    pub(super) async fn offset(&mut self) -> Answer<Offset> {
        if let Some(offset) = self.connection.offset.get() {
            return Ok(*offset);
        }
        let page = self.range(&Range::key(BASE)).await?;
        let offset = Offset::from_base(page.records.first())?;
        Ok(if page.revision > EMPTY { *self.connection.offset.get_or_init(|| offset) } else { offset })
    }
}
