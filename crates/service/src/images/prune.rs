//! Prunes unused image content on every server and, on request, unused image names.

use super::{JsonResult, Lines, start_on_agent};
use crate::{
    Control, admit,
    http::write::{Decision, change},
    state_cache::CachedState,
};
use api::{
    Bytes, Error, Result, Timestamp,
    cluster::store_key,
    image::{TRANSFERS_IN_PROGRESS, registry::ManifestRecord},
    primitives::quantity::Span,
    spec::PodTemplate,
    view::Pruned,
};
use axum::{
    Json,
    extract::{Query, State},
};
use futures_util::future::join_all;
use schemars::JsonSchema;
use serde::Deserialize;
use std::{collections::BTreeSet, sync::Arc, time::Duration};
use tokio::{
    sync::{OwnedRwLockWriteGuard, oneshot},
    time::timeout,
};

/// How long an untagged manifest is retained. The client may be about to push the index that refers to it.
const UNTAGGED_RETENTION: Span = Span::seconds(3600);

/// How long pruning waits for a moment when no image is arriving. A client that wants to wait longer retries.
const LOCK_TIMEOUT: Duration = Duration::from_secs(10);
/// The interval between attempts to take the prune lock.
const LOCK_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// How long a server may take to finish incoming copies and to move unused content out of its store.
pub const SWEEP_TIMEOUT: Duration = Duration::from_secs(30);

/// How long the response waits for servers to delete the files: a minute less than the client's timeout
/// ([`wire::client::RESPONSE_TIMEOUT`]).
const DELETE_TIMEOUT: Duration = Duration::from_secs(240);

/// The query parameters for pruning images.
#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "Pruning")]
pub struct PruneQuery {
    /// Also delete the names of images that no container or job uses.
    #[serde(default)]
    all: bool,
    /// Report what would be done, without changing anything.
    #[serde(default)]
    dry_run: bool,
}

/// Returns the digests of all content that must stay: named images, pushed manifests, and the images that containers and jobs use
/// or could be rolled back to.
pub fn needed_digests(cached: &CachedState) -> BTreeSet<String> {
    let state = &cached.state;
    let named = state.images.values().flat_map(|record| record.index.iter().chain([&record.digest]).cloned());
    let pushed = cached.manifests.values().map(|record| record.held.digest.clone());
    let lone = state.containers.values().map(|spec| &spec.template);
    let jobs = state.jobs.values();
    let jobs = jobs.flat_map(|job| std::iter::once(&job.template).chain(job.history.iter().map(|old| &old.template)));
    let used = lone.chain(jobs).flat_map(|template| digests(template));
    let used = used.chain(admit::image::rollback_images(state).map(|(_, digest)| digest.to_owned()));
    named.chain(pushed).chain(used).collect()
}

fn digests(template: &PodTemplate) -> impl Iterator<Item = String> + '_ {
    template.containers.iter().filter_map(|container| container.image.digest.clone())
}

/// `POST /v1/images:prune?all=`
pub async fn prune(State(control): State<Control>, Query(asked): Query<PruneQuery>) -> JsonResult<Pruned> {
    let alone = lock_for_pruning(&control).await?;
    let changed = change(&control, asked.dry_run, |cached| Ok(delete_unused_names(cached, asked.all)));
    let changed = changed.await?;
    let names = if changed.unchanged { 0 } else { changed.summary.len() };
    if asked.dry_run {
        return Ok(Json(Pruned { names, freed: Bytes(0) }));
    }
    // Use a separate task, so that the lock is held until every server has removed its unused content, even if the client
    // disconnects.
    let (sender, receiver) = oneshot::channel();
    let own = control.clone();
    control.scope.job(async move {
        let _ = sender.send(prune_all_servers(&own, alone).await);
    });
    let freed = receiver.await.map_err(|_| Error::unreachable("the manager is being stopped; the servers continue pruning"))?;
    Ok(Json(Pruned { names, freed }))
}

/// Takes the prune lock at a moment when no image is arriving. It polls, so that images that arrive meanwhile are not blocked.
pub async fn lock_for_pruning(control: &Control) -> Result<OwnedRwLockWriteGuard<()>> {
    let gap = async {
        loop {
            if let Ok(alone) = Arc::clone(&control.prune_lock).try_write_owned() {
                return alone;
            }
            tokio::time::sleep(LOCK_POLL_INTERVAL).await;
        }
    };
    timeout(LOCK_TIMEOUT, gap).await.map_err(|_| Error::conflict(TRANSFERS_IN_PROGRESS))
}

/// Asks all servers concurrently to remove unused content, and returns the bytes freed. Releases the lock once each server has
/// moved that content out of its store.
async fn prune_all_servers(control: &Control, lock: OwnedRwLockWriteGuard<()>) -> Bytes {
    let cached = control.cache.current();
    let keep: Vec<String> = needed_digests(&cached).into_iter().collect();
    let (state, keep) = (&cached.state, &keep);
    let sweeping =
        state.reports.keys().map(|server| {
            let asked = async move { start_on_agent(&crate::proxy::agent(control, state, server)?, server, "prune", keep).await };
            async move {
                (server, timeout(SWEEP_TIMEOUT, asked).await.unwrap_or_else(|_| Err(Error::unreachable("it does not answer"))))
            }
        });
    let swept: Vec<(_, Result<Lines<u64>>)> = join_all(sweeping).await;
    drop(lock);
    // An agent starts its response once the unused content is out of its content store. The response's only line is the number of
    // bytes deleted.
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

/// Returns the store writes that delete unused image names and manifests.
fn delete_unused_names(cached: &CachedState, all: bool) -> Decision {
    let state = &cached.state;
    let (mut decision, mut gone) = (Decision::default(), BTreeSet::new());
    let unused = state.images.values().filter(|record| {
        all && !record.is_internal() && !in_use(cached, &record.digest) && admit::image::deletion_blocker(state, record).is_none()
    });
    for record in unused {
        decision = decision.delete(cached, format!("{}{}", store_key::IMAGES, record.name));
        decision.summary.push(format!("delete image {}", record.name));
        gone.insert(record.name.as_str());
    }
    let now = Timestamp(base::env::now_millis());
    let left = state.images.values().filter(|record| !gone.contains(record.name.as_str()));
    let mut needed: BTreeSet<&str> = left.flat_map(|record| [record.digest.as_str(), record.target()]).collect();
    // Retain the manifests that a retained index lists, and those whose OCI `subject` is retained.
    for _ in 0..3 {
        let stays = |record: &&Arc<ManifestRecord>, needed: &BTreeSet<&str>| {
            let held = &record.held;
            needed.contains(held.digest.as_str()) || held.subject.as_deref().is_some_and(|subject| needed.contains(subject))
        };
        let more: Vec<&Arc<ManifestRecord>> = cached.manifests.values().filter(|record| stays(record, &needed)).collect();
        needed.extend(more.iter().flat_map(|r| r.held.manifests.iter().map(String::as_str).chain([r.held.digest.as_str()])));
    }
    for (name, record) in &cached.manifests {
        let fresh = record.pushed.after(UNTAGGED_RETENTION) > now;
        let digest = record.held.digest.as_str();
        if !needed.contains(digest) && !in_use(cached, digest) && (all || !fresh) {
            decision = decision.delete(cached, format!("{}{name}", store_key::REGISTRY_MANIFESTS));
            decision.summary.push(format!("delete manifest {name}"));
        }
    }
    Decision { unchanged: decision.writes.is_empty(), ..decision }
}

/// Whether a container, job or database uses this digest or could be rolled back to it.
fn in_use(cached: &CachedState, digest: &str) -> bool {
    let state = &cached.state;
    let lone = state.containers.values().any(|spec| digests(&spec.template).any(|used| used == digest));
    let lone = lone || admit::image::rollback_images(state).any(|(_, kept)| kept == digest);
    lone || state.jobs.values().any(|job| {
        let old = job.history.iter().any(|old| digests(&old.template).any(|used| used == digest));
        old || digests(&job.template).any(|used| used == digest)
    })
}
