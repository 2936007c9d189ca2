//! The manager's store on a simulated disk. A commit takes time to flush, is lost if the manager dies before that, and fails
//! while the disk is full. With several managers, the same store is the log that the members of etcd share.

use crate::os::{self, Process};
use api::{cluster::store_key, plan::JobPlan};
use bytes::Bytes;
use futures_util::FutureExt as _;
use serde::de::DeserializeOwned;
use std::{
    cell::{Cell, RefCell},
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
    sync::Arc,
};
use store::{BoxFuture, Commit, Entry, Guard, Revision, Store, StoreError, Watch, Write, memory::Memory};
use tokio::{
    sync::{mpsc, oneshot},
    time::sleep,
};

/// How far the revisions of a recovered store are above those of the store that it replaces.
const REVISION_GAP: usize = 1_000;

/// More changes than a store keeps for its watches.
const WATCH_OVERFLOW: usize = 5_000;

/// The moment of a commit at which the manager is killed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KillPoint {
    /// The commit is not written.
    Before,
    /// The commit is durable, but the manager never learns that.
    After,
}

/// A function that is called after each commit, with the keys that the commit wrote or deleted.
pub type Observer = Box<dyn Fn(&DurableStore, &[String])>;
type Queued = (Commit, oneshot::Sender<store::Result<Revision>>);

/// The flushed content of the store, which outlives the managers that use it.
#[derive(Default)]
pub struct DurableStore {
    memory: RefCell<Arc<Memory>>,
    /// The writes of each revision, from which the members of etcd update their copies.
    log: RefCell<Vec<Vec<Write>>>,
    /// A copy of the entries that can be read without waiting.
    entries: RefCell<BTreeMap<String, Bytes>>,
    commits: Cell<u64>,
    /// The number that `commits` has when the fatal commit arrives.
    kill: Cell<Option<(u64, KillPoint)>>,
    observers: RefCell<Vec<Observer>>,
}

impl DurableStore {
    /// Returns a key's value as JSON.
    pub fn get<T: DeserializeOwned>(&self, key: &str) -> Option<T> {
        let decoded = serde_json::from_slice(self.entries.borrow().get(key)?);
        decoded.inspect_err(|error| os::fail(format!("the value of {key} cannot be decoded: {error}"))).ok()
    }

    /// Returns a job's plan, assembled from its header and pieces.
    pub fn job_plan(&self, job: &str) -> Option<JobPlan> {
        let header = self.get(&format!("{}{job}", store_key::JOB_PLANS))?;
        let prefix = format!("{}{job}/", store_key::JOB_PLAN_PIECES);
        let pieces = self.keys(&prefix).into_iter().map(|key| key[prefix.len()..].parse().ok().zip(self.get(&key)));
        Some(JobPlan::default().with_pieces(&header, pieces.collect::<Option<_>>()?))
    }

    /// Returns the keys that start with `prefix`, in order.
    pub fn keys(&self, prefix: &str) -> Vec<String> {
        self.entries.borrow().keys().filter(|key| key.starts_with(prefix)).cloned().collect()
    }

    /// Returns all entries.
    pub async fn dump(&self) -> store::Result<Vec<Entry>> {
        Ok(self.memory().read("").await?.1)
    }

    /// Returns the number of commits so far, without the leader's heartbeats and the batches of the audit log.
    pub fn commits(&self) -> u64 {
        self.commits.get()
    }

    /// Kills the manager at its `nth` commit from now, counted from 1.
    pub fn kill_manager_at(&self, nth: u64, point: KillPoint) {
        self.kill.set(Some((self.commits() + nth.saturating_sub(1), point)));
    }

    /// Withdraws [`DurableStore::kill_manager_at`]. Returns whether the kill was still to come.
    pub fn cancel_kill(&self) -> bool {
        self.kill.take().is_some()
    }

    pub fn observe(&self, observer: Observer) {
        self.observers.borrow_mut().push(observer);
    }

    /// Writes a commit at once, as a program other than the manager would.
    pub async fn write(&self, commit: Commit) -> store::Result<Revision> {
        let (writes, is_background, memory) = (commit.writes.clone(), is_background(&commit), self.memory());
        let revision = memory.commit(commit).await?;
        self.log.borrow_mut().push(writes.clone());
        let (mut keys, mut line) = (Vec::new(), format!("commit {revision}:"));
        for write in writes {
            let (sign, key) = match write {
                Write::Put { key, value } => {
                    self.entries.borrow_mut().insert(key.clone(), value);
                    ("", key)
                }
                Write::Delete { key } => {
                    self.entries.borrow_mut().remove(&key);
                    ("-", key)
                }
            };
            line.extend([" ", sign, &key]);
            keys.push(key);
        }
        if !is_background {
            self.commits.set(self.commits() + 1);
            os::note(line);
            self.observers.borrow().iter().for_each(|observer| observer(self, &keys));
        }
        Ok(revision)
    }

    /// Makes every watch miss changes, by adding many empty commits at once.
    pub fn overflow_watches(&self) {
        let applied = self.log.borrow().len();
        self.log.borrow_mut().resize(applied + WATCH_OVERFLOW, Vec::new());
        self.replay(&self.memory(), applied);
    }

    pub(super) fn memory(&self) -> Arc<Memory> {
        Arc::clone(&self.memory.borrow())
    }

    /// Brings a copy up to date that has the first `applied` commits. Returns the number that it has afterwards.
    pub(super) fn replay(&self, copy: &Memory, applied: usize) -> usize {
        let log = self.log.borrow();
        for writes in log.iter().skip(applied) {
            if !matches!(copy.commit(Commit { guards: Vec::new(), writes: writes.clone() }).now_or_never(), Some(Ok(_))) {
                os::fail("a commit cannot be applied to a copy of the store");
            }
        }
        log.len()
    }

    pub(super) fn log_length(&self) -> usize {
        self.log.borrow().len()
    }

    /// Forgets all commits after the first `length`, as a disk that is reverted does. Their revisions will be used again.
    pub(super) fn revert(&self, length: usize) {
        let mut keys = self.keys("");
        self.log.borrow_mut().truncate(length);
        self.memory.replace(Arc::default());
        self.replay(&self.memory(), 0);
        let entries = self.dump().now_or_never().and_then(Result::ok).unwrap_or_default();
        self.entries.replace(entries.into_iter().map(|entry| (entry.key, entry.value)).collect());
        keys.extend(self.keys(""));
        self.observers.borrow().iter().for_each(|observer| observer(self, &keys));
    }

    /// Replaces the content, as a recovery does. Returns the former content as a separate store without observers.
    pub(super) async fn replace(&self, entries: Vec<Entry>) -> store::Result<Rc<Self>> {
        let former = Self::default();
        former.memory.swap(&self.memory);
        former.log.swap(&self.log);
        former.entries.swap(&self.entries);
        self.log.replace(vec![Vec::new(); former.log.borrow().len() + REVISION_GAP]);
        self.replay(&self.memory(), 0);
        // The deletions tell the observers which keys are gone.
        let kept: BTreeSet<_> = entries.iter().map(|entry| entry.key.clone()).collect();
        let commit = former.keys("").into_iter().filter(|key| !kept.contains(key)).fold(Commit::new(), Commit::delete);
        self.write(entries.into_iter().fold(commit, |commit, entry| commit.put(entry.key, entry.value))).await?;
        Ok(Rc::new(former))
    }

    /// Opens the store for the running process, and starts its writer.
    pub(super) fn open(self: &Rc<Self>) -> Arc<dyn Store> {
        let (queue, queued) = mpsc::unbounded_channel();
        let process = os::current();
        process.spawn(Rc::clone(self).write_queued(Rc::clone(&process), queued));
        Arc::new(Opened { memory: self.memory(), queue })
    }

    /// Flushes the queued commits in batches, as the embedded store's writer does.
    async fn write_queued(self: Rc<Self>, process: Rc<Process>, mut queued: mpsc::UnboundedReceiver<Queued>) {
        let mut batch = Vec::new();
        while queued.recv_many(&mut batch, usize::MAX).await > 0 {
            sleep(os::choose(|random| random.millis(1..=if random.chance(3) { 100 } else { 4 }))).await;
            if process.machine.is_disk_full() {
                let error = StoreError::Io { path: "store".to_owned(), cause: "no space left on device".to_owned() };
                batch.drain(..).for_each(|(_, reply)| drop(reply.send(Err(error.clone()))));
                // The embedded store closes after a failed write, which ends the manager.
                drop(queued);
                sleep(os::choose(|random| random.millis(1..=10))).await;
                os::note("exits, because its store is closed");
                return process.kill();
            }
            for (commit, reply) in batch.drain(..) {
                let Some(result) = self.write_for(&process, commit).await else { return };
                drop(reply.send(result));
            }
        }
    }

    /// Checks and writes a manager's commit. Returns `None` if the manager is killed at this commit.
    pub(super) async fn write_for(&self, manager: &Process, commit: Commit) -> Option<store::Result<Revision>> {
        self.check_leader_guard(&commit);
        let is_counted = !is_background(&commit);
        if is_counted && self.kills(manager, self.commits(), KillPoint::Before) {
            return None;
        }
        let result = self.write(commit).await;
        let is_killed = is_counted && result.is_ok() && self.kills(manager, self.commits() - 1, KillPoint::After);
        (!is_killed).then_some(result)
    }

    fn kills(&self, process: &Process, commit: u64, point: KillPoint) -> bool {
        let is_due = self.kill.get().is_some_and(|(due, at)| commit >= due && at == point);
        if is_due {
            os::note(format_args!("killed at a commit: {point:?}"));
            self.kill.set(None);
            process.kill();
        }
        is_due
    }

    /// Checks that a manager's commit would be refused if another manager had become the leader.
    fn check_leader_guard(&self, commit: &Commit) {
        let is_guarded =
            commit.guards.iter().any(|guard| matches!(guard, Guard::Unchanged { key, .. } if key == store_key::LEADER));
        if !is_guarded && self.entries.borrow().contains_key(store_key::LEADER) {
            let keys: Vec<_> = commit.writes.iter().map(|(Write::Put { key, .. } | Write::Delete { key })| key).collect();
            os::fail(format!("the commit of {keys:?} has no leader guard"));
        }
    }
}

/// Whether a commit is a heartbeat, or touches nothing but the audit log. A change counts even though it carries its audit record.
pub(super) fn is_background(commit: &Commit) -> bool {
    let is_audit = commit.writes.iter().all(|(Write::Put { key, .. } | Write::Delete { key })| key.starts_with(store_key::AUDIT));
    (is_audit && !commit.writes.is_empty())
        || matches!(commit.writes.as_slice(), [Write::Put { key, .. }] if key == store_key::LEADER_HEARTBEAT)
}

/// One process's handle to the store.
struct Opened {
    memory: Arc<Memory>,
    queue: mpsc::UnboundedSender<Queued>,
}

impl Store for Opened {
    fn read(&self, prefix: &str) -> BoxFuture<'_, store::Result<(Revision, Vec<Entry>)>> {
        self.memory.read(prefix)
    }

    fn get(&self, key: &str) -> BoxFuture<'_, store::Result<Option<Entry>>> {
        self.memory.get(key)
    }

    fn commit(&self, commit: Commit) -> BoxFuture<'_, store::Result<Revision>> {
        Box::pin(async move {
            let (reply, result) = oneshot::channel();
            self.queue.send((commit, reply)).map_err(|_| StoreError::Closed)?;
            result.await.map_err(|_| StoreError::Closed)?
        })
    }

    fn watch(&self, prefix: &str, from: Revision) -> BoxFuture<'_, store::Result<Watch>> {
        self.memory.watch(prefix, from)
    }
}
