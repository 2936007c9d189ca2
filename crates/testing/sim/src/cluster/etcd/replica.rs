//! The requests of a manager to the member on its server.

use super::{Etcd, Node, TICK, VERSION};
use crate::{
    cluster::{handle::Handle, store::is_background},
    os::{self, Process, network},
};
use std::{rc::Rc, sync::Arc, time::Duration};
use store::{
    BoxFuture, Commit, Entry, Member, MemberChange, Replica, ReplicaStatus, Result, Revision, Store, StoreError, Watch, Write,
    etcd::QUOTA,
};
use tokio::{
    sync::oneshot,
    time::{sleep, timeout},
};

/// How long the store's client waits for a member that has no leader or does not answer.
const OUTAGE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long it waits for a member that is merely slow.
const TOTAL_TIMEOUT: Duration = Duration::from_secs(10);
/// The size of a database file that is not full, in bytes.
const SIZE: u64 = 1 << 20;

fn unavailable(why: &str) -> StoreError {
    StoreError::Unavailable(why.to_owned())
}

/// Ends a request that gets no answer.
async fn time_out<T>() -> Result<T> {
    sleep(OUTAGE_TIMEOUT).await;
    Err(unavailable("the request timed out"))
}

impl Etcd {
    /// Returns a client of a member.
    pub(in crate::cluster) fn connect(self: &Rc<Self>, node: &Rc<Node>) -> Arc<dyn Replica> {
        Arc::new(Client { etcd: Handle::new(Rc::downgrade(self)), node: Handle::new(Rc::downgrade(node)) })
    }

    /// Returns the state of a member, if it answers.
    pub(in crate::cluster) fn status(&self, node: &Node) -> Option<ReplicaStatus> {
        node.answers().then(|| ReplicaStatus {
            id: node.id,
            leader: node.known_leader(),
            is_learner: !self.is_voter(node.id),
            version: VERSION.to_owned(),
            term: node.contact.get().term,
            index: node.applied.get() as u64,
            size: if node.is_full.get() { QUOTA } else { self.in_use.get().max(SIZE) },
            in_use: self.in_use.get().max(SIZE),
            quota: QUOTA,
            alarms: Vec::from_iter(self.is_full().then(|| "NOSPACE".to_owned())),
        })
    }
}

/// A request that has reached a member.
struct Request {
    etcd: Rc<Etcd>,
    node: Rc<Node>,
    manager: Rc<Process>,
}

impl Request {
    /// Waits for the end of an election, after which the store's client sends its request again.
    async fn leader(&self) -> Result<Rc<Node>> {
        let deadline = os::elapsed() + OUTAGE_TIMEOUT;
        while os::elapsed() < deadline {
            if let Some(leader) = self.etcd.leader_of(&self.node) {
                return Ok(leader);
            }
            sleep(TICK).await;
        }
        Err(unavailable("the request timed out"))
    }

    /// Waits until the leader and a majority have the request.
    async fn reach_majority(&self) -> Result<()> {
        let Self { etcd, node, .. } = self;
        if !etcd.is_voter(node.id) {
            return Err(unavailable("the member does not vote"));
        }
        node.known_leader().ok_or_else(|| unavailable("the member has no leader"))?;
        let leader = self.leader().await?;
        let round_trip = |other: &Node| network::stream_latency(leader.machine.address, other.machine.address) * 2;
        let mut times: Vec<_> =
            etcd.linked_voters(&leader).iter().map(|one| round_trip(one) + one.machine.flush_time()).collect();
        times.sort();
        sleep(round_trip(node) + times[etcd.voters() / 2]).await;
        Ok(())
    }

    /// Waits until the member has flushed and applied all commits.
    async fn catch_up(&self) -> Result<()> {
        self.etcd.replicate();
        if self.etcd.leader_of(&self.node).is_none() {
            self.leader().await?;
            self.etcd.replicate();
        }
        sleep(self.node.machine.flush_time()).await;
        Ok(())
    }

    /// Waits until a read of the member's copy includes every acknowledged commit.
    async fn synchronise(&self) -> Result<()> {
        self.reach_majority().await?;
        self.catch_up().await
    }

    async fn commit(self, commit: Commit) -> Result<Revision> {
        self.reach_majority().await?;
        // A commit that is in flight when the leader fails is either lost, or written by the next leader.
        if self.etcd.leader().is_none() && os::choose(|random| random.chance(50)) {
            return time_out().await;
        }
        while self.etcd.leader().is_none() {
            sleep(TICK).await;
        }
        if self.etcd.is_full() && commit.writes.iter().any(|write| matches!(write, Write::Put { .. })) {
            return Err(StoreError::Full);
        }
        let loses_answer = !is_background(&commit) && self.etcd.loses_answer.take();
        let written = self.etcd.store().write_for(&self.manager, commit).await;
        self.catch_up().await?;
        match written.filter(|_| !loses_answer) {
            Some(result) => result,
            None => time_out().await,
        }
    }
}

struct Client {
    etcd: Handle<Etcd>,
    node: Handle<Node>,
}

impl Client {
    /// Starts a request in etcd's process. Returns `None` if the member does not run.
    fn send<T: 'static, F>(&self, work: impl FnOnce(Request) -> F) -> Option<oneshot::Receiver<Result<T>>>
    where
        F: Future<Output = Result<T>> + 'static,
    {
        let (etcd, node) = (self.etcd.get()?, self.node.get().filter(|node| node.is_running())?);
        let ((reply, answer), answers) = (oneshot::channel(), node.answers());
        let work = work(Request { etcd: Rc::clone(&etcd), node, manager: os::current() });
        etcd.process.spawn(async move {
            let result = if answers { work.await } else { time_out().await };
            reply.send(result).ok();
        });
        Some(answer)
    }

    fn has_leader(&self) -> bool {
        self.etcd.get().zip(self.node.get()).is_some_and(|(etcd, node)| etcd.leader_of(&node).is_some())
    }

    fn ask<T: Send + 'static, F>(&self, work: impl FnOnce(Request) -> F + Send + 'static) -> BoxFuture<'_, Result<T>>
    where
        F: Future<Output = Result<T>> + 'static,
    {
        Box::pin(async move {
            let mut answer = self.send(work).ok_or_else(|| unavailable("the member does not run"))?;
            let deadline = os::elapsed() + TOTAL_TIMEOUT;
            loop {
                match timeout(OUTAGE_TIMEOUT, &mut answer).await {
                    Ok(Ok(result)) => return result,
                    Err(_) if os::elapsed() < deadline && self.has_leader() => {}
                    _ => return Err(unavailable("the request timed out")),
                }
            }
        })
    }
}

impl Store for Client {
    fn read(&self, prefix: &str) -> BoxFuture<'_, Result<(Revision, Vec<Entry>)>> {
        let prefix = prefix.to_owned();
        self.ask(move |request| async move {
            request.synchronise().await?;
            request.node.copy.read(&prefix).await
        })
    }

    fn get(&self, key: &str) -> BoxFuture<'_, Result<Option<Entry>>> {
        let key = key.to_owned();
        self.ask(move |request| async move {
            request.synchronise().await?;
            request.node.copy.get(&key).await
        })
    }

    fn commit(&self, commit: Commit) -> BoxFuture<'_, Result<Revision>> {
        self.ask(move |request| request.commit(commit))
    }

    fn watch(&self, prefix: &str, from: Revision) -> BoxFuture<'_, Result<Watch>> {
        let prefix = prefix.to_owned();
        self.ask(move |request| async move {
            request.synchronise().await?;
            request.node.copy.watch(&prefix, from).await
        })
    }
}

impl Replica for Client {
    fn read_local(&self, prefix: &str) -> BoxFuture<'_, Result<(Revision, Vec<Entry>)>> {
        let prefix = prefix.to_owned();
        self.ask(move |request| async move { request.node.copy.read(&prefix).await })
    }

    fn status(&self) -> BoxFuture<'_, Result<ReplicaStatus>> {
        self.ask(|request| async move { request.etcd.status(&request.node).ok_or_else(|| unavailable("the member has stopped")) })
    }

    fn members(&self) -> BoxFuture<'_, Result<Vec<Member>>> {
        self.ask(|request| async move { request.synchronise().await.map(|()| request.etcd.members()) })
    }

    fn change_members(&self, change: MemberChange) -> BoxFuture<'_, Result<()>> {
        self.ask(move |request| async move {
            request.synchronise().await?;
            request.etcd.change_members(&request.node, change).map_err(unavailable)
        })
    }
}
