//! The manager's store on a simulated disk. A commit takes time to flush, is lost if the manager dies before that, and fails
//! while the disk is full.

use crate::os::{self, Process};
use api::{cluster::store_key, plan::JobPlan};
use bytes::Bytes;
use serde::de::DeserializeOwned;
use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    rc::Rc,
    sync::Arc,
};
use store::{BoxFuture, Commit, Entry, Guard, Revision, Store, StoreError, Watch, Write, memory::Memory};
use tokio::{
    sync::{mpsc, oneshot},
    time::sleep,
};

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
    memory: Arc<Memory>,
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

    /// Returns the number of commits so far.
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
        let writes = commit.writes.clone();
        let revision = self.memory.commit(commit).await?;
        self.commits.set(self.commits() + 1);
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
        os::note(line);
        self.observers.borrow().iter().for_each(|observer| observer(self, &keys));
        Ok(revision)
    }

    /// Opens the store for the running process, and starts its writer.
    pub(super) fn open(self: &Rc<Self>) -> Arc<dyn Store> {
        let (queue, queued) = mpsc::unbounded_channel();
        let process = os::current();
        process.spawn(Rc::clone(self).write_queued(Rc::clone(&process), queued));
        Arc::new(Opened { memory: Arc::clone(&self.memory), queue })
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
                self.check_leader_guard(&commit);
                if self.kills(&process, self.commits(), KillPoint::Before) {
                    return;
                }
                let result = self.write(commit).await;
                if result.is_ok() && self.kills(&process, self.commits() - 1, KillPoint::After) {
                    return;
                }
                drop(reply.send(result));
            }
        }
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
