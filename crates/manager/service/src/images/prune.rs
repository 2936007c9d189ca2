//! Prunes unused image content on every server and, on request, unused image names.

use super::{
    Images,
    content::{SWEEP_TIMEOUT, needed_digests},
};
use api::{
    Bytes, Error, Result,
    cluster::store_key,
    image::{TRANSFERS_IN_PROGRESS, registry::ManifestRecord},
    primitives::quantity::Span,
    project::{ProjectId, ProjectScope},
};
use cluster::Transaction;
use futures_util::future::join_all;
use std::{collections::BTreeSet, sync::Arc, time::Duration};
use tokio::{
    sync::{OwnedRwLockWriteGuard, oneshot},
    time::timeout,
};
use wire::client::Lines;

/// How long an untagged manifest is retained. The client may be about to push the index that refers to it.
const UNTAGGED_RETENTION: Span = Span::seconds(3600);

/// How long pruning waits for a moment when no image is arriving. A client that wants to wait longer retries.
const LOCK_TIMEOUT: Duration = Duration::from_secs(10);
/// The interval between attempts to take the prune lock.
const LOCK_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// How long the response waits for servers to delete the files: a minute less than the client's timeout
/// ([`wire::client::RESPONSE_TIMEOUT`]).
const DELETE_TIMEOUT: Duration = Duration::from_secs(240);

/// Proof that no image is arriving. No image can arrive until it is dropped.
pub type PruneLock = OwnedRwLockWriteGuard<()>;

impl Images {
    /// Takes the prune lock if no image is arriving.
    pub fn try_lock_for_pruning(&self) -> Option<PruneLock> {
        use api::operation::OperationKind as Kind;
        // After a change of leader, these operations have content without a name before they hold the lock again.
        let (cached, kinds) = (self.cluster.cached(), [Kind::Build, Kind::Commit, Kind::Clone, Kind::Snapshot]);
        let is_creating = kinds.into_iter().any(|kind| operation::in_progress(&cached, kind).next().is_some());
        Arc::clone(&self.prune_lock).try_write_owned().ok().filter(|_| !is_creating)
    }

    /// Takes the prune lock at a moment when no image is arriving. It polls, so that images that arrive meanwhile are not
    /// blocked.
    pub async fn lock_for_pruning(&self) -> Result<PruneLock> {
        let gap = async {
            loop {
                if let Some(alone) = self.try_lock_for_pruning() {
                    return alone;
                }
                tokio::time::sleep(LOCK_POLL_INTERVAL).await;
            }
        };
        timeout(LOCK_TIMEOUT, gap).await.map_err(|_| Error::conflict(TRANSFERS_IN_PROGRESS))
    }

    /// Removes unused content from all servers, and returns the bytes freed.
    pub async fn prune_content(&self, lock: PruneLock) -> Result<Bytes> {
        // Use a separate task, so that the lock is held until every server has removed its unused content, even if the caller
        // stops waiting.
        let (images, (sender, receiver)) = (self.clone(), oneshot::channel());
        self.scope.job(async move {
            let _ = sender.send(images.prune_all_servers(lock).await);
        });
        receiver.await.map_err(|_| Error::unreachable("the manager is being stopped; the servers continue pruning"))
    }

    /// Asks all servers concurrently to remove unused content, and returns the bytes freed. Releases the lock once each server
    /// has moved that content out of its store.
    async fn prune_all_servers(&self, lock: PruneLock) -> Bytes {
        let cached = self.cluster.cached();
        let keep: Vec<String> = needed_digests(&cached).into_iter().collect();
        let (state, keep) = (&cached.state, &keep);
        let sweeping = state.reports.keys().map(|server| {
            let asked = self.start_on_agent(state, server, "prune", keep);
            async move {
                (server, timeout(SWEEP_TIMEOUT, asked).await.unwrap_or_else(|_| Err(Error::unreachable("it does not answer"))))
            }
        });
        let swept: Vec<(_, Result<Lines<u64>>)> = join_all(sweeping).await;
        drop(lock);
        // An agent starts its response once the unused content is out of its content store. The response's only line is the
        // number of bytes deleted.
        let leaving = swept.into_iter().map(|(server, left)| async move {
            let freed = match left {
                Ok(mut left) => {
                    let late = |_| Some(Err(Error::unreachable("it is still deleting content")));
                    let line = timeout(DELETE_TIMEOUT, left.next()).await.unwrap_or_else(late);
                    line.unwrap_or_else(|| Err(Error::unreachable("it went away")))
                }
                Err(error) => Err(error),
            };
            freed.unwrap_or_else(|error| {
                tracing::warn!(%server, %error, "cannot confirm that unused content was deleted");
                0
            })
        });
        Bytes(join_all(leaving).await.into_iter().sum())
    }
}

/// Stages the deletion of unused manifests and, with `all`, of unused image names, in the actor's scope. Returns the number
/// of deletions.
pub fn stage_unused_names(txn: &mut Transaction, all: bool) -> Result<usize> {
    let cached = &txn.cached();
    let state = &cached.state;
    let (mut manifests, mut gone) = (0, BTreeSet::new());
    let scope = txn.actor().scope;
    let in_use =
        |name: &str, digest: &str| admit::image::needed_in(state, ProjectScope::One(ProjectId::of(name)), digest).is_some();
    let images = || scope.entries(&state.images).map(|(_, record)| record);
    let unused = images().filter(|record| {
        all && !record.is_internal()
            && !in_use(&record.name, &record.digest)
            && admit::image::deletion_blocker(state, record).is_none()
    });
    for record in unused {
        txn.remove(record)?;
        gone.insert(record.name.as_str());
    }
    let now = txn.now();
    let left = images().filter(|record| !gone.contains(record.name.as_str()));
    let mut needed: BTreeSet<&str> = left.flat_map(|record| [record.digest.as_str(), record.target()]).collect();
    // Retain the manifests that a retained index lists, and those whose OCI `subject` is retained.
    for _ in 0..3 {
        let stays = |record: &&Arc<ManifestRecord>, needed: &BTreeSet<&str>| {
            let held = &record.held;
            needed.contains(held.digest.as_str()) || held.subject.as_deref().is_some_and(|subject| needed.contains(subject))
        };
        let more: Vec<&Arc<ManifestRecord>> =
            scope.entries(&cached.manifests).map(|(_, record)| record).filter(|record| stays(record, &needed)).collect();
        needed.extend(more.iter().flat_map(|r| r.held.manifests.iter().map(String::as_str).chain([r.held.digest.as_str()])));
    }
    for (name, record) in scope.entries(&cached.manifests) {
        let fresh = record.pushed.after(UNTAGGED_RETENTION) > now;
        let digest = record.held.digest.as_str();
        if !needed.contains(digest) && !in_use(name, digest) && (all || !fresh) {
            txn.delete(format!("{}{name}", store_key::REGISTRY_MANIFESTS))?;
            manifests += 1;
        }
    }
    Ok(gone.len() + manifests)
}
