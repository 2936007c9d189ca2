//! Watches. The response body drives its watch, so a slow client queues no changes, and gets status 410 if it falls behind the log.

use api::collections::{CollectMap as _, Order as _};
use api::project::ProjectId;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::{convert::Infallible, sync::Arc, time::Duration};

use axum::{body::Body, http::StatusCode, response::Response};
use kubeobject::{Failure, Kind, Result};
use serde_json::{Value, json};
use service::state::scoped::{ScopedCluster, ScopedUpdates};
use service::state::updates::Interest;
use tokio::time::{Instant, sleep_until};

use crate::cache::{Cache, Change, Collection, Found, Source, expired};
use crate::present::Presenter;
use crate::reply;
use crate::selection::{Selection, number, visible_names};

/// The longest duration of a watch without `timeoutSeconds`, as in Kubernetes.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(3600);
/// The greatest `timeoutSeconds` that is honoured. It keeps the deadline from overflowing.
const MAX_TIMEOUT: Duration = Duration::from_secs(7 * 24 * 3600);
const BOOKMARK_INTERVAL: Duration = Duration::from_secs(60);
/// How often a watch looks for changes that the cluster state does not announce: events, and the effects of time.
const TICK: Duration = Duration::from_secs(2);
/// The shortest time between two refreshes.
const MIN_PAUSE: Duration = Duration::from_millis(20);
/// The same for events, all of which are rendered in every refresh.
const MIN_EVENTS_PAUSE: Duration = Duration::from_millis(500);

struct Event {
    verb: &'static str,
    version: u64,
    found: Found,
}

type Sources = BTreeMap<ProjectId, Arc<Source>>;

struct Watch {
    cache: Cache,
    presenter: Presenter,
    selection: Selection,
    updates: ScopedUpdates,
    /// The projects whose objects the client knows.
    sources: Sources,
    /// The Namespaces that the caller has been allowed to see. It still learns of their deletion, which ends that right.
    namespaces: BTreeSet<String>,
    /// The version up to which changes have been queued.
    version: u64,
    queue: VecDeque<Event>,
    /// A bookmark or an error that follows the queue.
    trailer: Option<Value>,
    next_bookmark: Instant,
    deadline: Instant,
    has_ended: bool,
}

pub async fn serve(cache: &Cache, presenter: Presenter) -> Result<Response> {
    let (call, now) = (&presenter.call, base::env::timer());
    let (since, marks_end) = (number(call, "resourceVersion")?, call.flag("sendInitialEvents"));
    let sends_all = marks_end || (since.is_none() && call.parameter("sendInitialEvents").is_none());
    let mut watch = Watch {
        cache: cache.clone(),
        selection: Selection::of(call)?,
        updates: ScopedCluster::new(&call.services.cluster, call.actor.clone()).updates(),
        sources: Sources::new(),
        namespaces: BTreeSet::new(),
        version: 0,
        queue: VecDeque::new(),
        trailer: None,
        next_bookmark: now + BOOKMARK_INTERVAL,
        deadline: now + number(call, "timeoutSeconds")?.map_or(DEFAULT_TIMEOUT, Duration::from_secs).min(MAX_TIMEOUT),
        has_ended: false,
        presenter,
    };
    let started = if sends_all { watch.refresh().await } else { watch.resume(since).await };
    match started {
        Err(failure) => watch.fail(&failure),
        Ok(()) if marks_end => watch.add_bookmark(json!({"annotations": {"k8s.io/initial-events-end": "true"}})),
        Ok(()) => {}
    }
    let chunks = futures_util::stream::unfold(watch, |mut watch| async move {
        let chunk = watch.next_chunk().await?;
        Some((Ok::<_, Infallible>(chunk), watch))
    });
    Ok(reply::text(StatusCode::OK, Body::from_stream(chunks)))
}

impl Watch {
    /// Starts after a version, or after the latest one.
    async fn resume(&mut self, since: Option<u64>) -> Result<()> {
        let call = &self.presenter.call;
        let sources = Source::all(call);
        let collection = self.cache.current(call, &sources).await?;
        self.version = since.unwrap_or(collection.version);
        // The client may know objects of a deleted project, and its right to read that project can no longer be checked.
        let spans_projects = call.target.resource.is_namespaced && call.target.namespace.is_none();
        if self.version < collection.project_deleted && (spans_projects || sources.is_empty() || visible_names(call).is_some()) {
            return Err(expired(self.version));
        }
        self.sources = by_project(&sources);
        self.enqueue(&collection, &sources)
    }

    async fn refresh(&mut self) -> Result<()> {
        let call = &self.presenter.call;
        self.updates.read();
        let mut sources = Source::all(call);
        let readable = by_project(&sources);
        // A deleted project is refreshed once more, which reports the deletion of its objects.
        for lost in self.sources.values().filter(|source| !readable.contains_key(&source.project)) {
            if call.namespaces().view(&lost.actor, call.target.resource.kind).exists() {
                return Err(expired(self.version));
            }
            sources.push(Arc::clone(lost));
        }
        let collection = self.cache.current(call, &sources).await?;
        self.enqueue(&collection, &sources)?;
        self.sources = readable;
        Ok(())
    }

    /// Queues the changes of the known projects, and all objects of the others.
    fn enqueue(&mut self, collection: &Collection, sources: &[Arc<Source>]) -> Result<()> {
        let mut events = Vec::new();
        for source in sources {
            if let Some(known) = self.sources.get_mut(&source.project) {
                *known = Arc::clone(source);
                collection.check_version(source.project, self.version)?;
            } else {
                let entries =
                    collection.entries_at(source.project, collection.version, "").filter(|entry| self.selection.matches(entry));
                events.extend(entries.map(|entry| Event {
                    verb: "ADDED",
                    version: entry.version,
                    found: Found::new(source, entry),
                }));
            }
        }
        events.extend(collection.changes_after(self.version).filter_map(|change| self.event(change)));
        // Clients resume from the last version that they received.
        events.order_by_key(|event| event.version);
        if let Some(visible) = visible_names(&self.presenter.call) {
            events.retain(|event| {
                let name = &*event.found.entry.name;
                (event.verb == "DELETED" && self.namespaces.remove(name)) || visible.contains(name)
            });
            self.namespaces.extend(visible);
        }
        self.queue = events.into();
        self.version = collection.version;
        Ok(())
    }

    /// Returns what a change means to this watch. An object that enters or leaves the selection is added or deleted.
    fn event(&self, change: &Change) -> Option<Event> {
        let source = self.sources.get(&change.project)?;
        let (verb, entry) = match [&change.old, &change.new].map(|one| one.as_ref().filter(|entry| self.selection.matches(entry)))
        {
            [None, None] => return None,
            [None, Some(new)] => ("ADDED", new),
            [Some(_), Some(new)] => ("MODIFIED", new),
            [Some(old), None] => ("DELETED", old),
        };
        Some(Event { verb, version: change.version, found: Found::new(source, entry) })
    }

    fn add_bookmark(&mut self, mut metadata: Value) {
        let (version, kind) = self.presenter.version_and_kind();
        metadata["resourceVersion"] = self.version.to_string().into();
        self.trailer = Some(json!({"type": "BOOKMARK", "object": {"apiVersion": version, "kind": kind, "metadata": metadata}}));
        self.next_bookmark = base::env::timer() + BOOKMARK_INTERVAL;
    }

    fn fail(&mut self, failure: &Failure) {
        self.queue.clear();
        self.trailer = Some(json!({"type": "ERROR", "object": failure.to_status()}));
        self.has_ended = true;
    }

    async fn next_chunk(&mut self) -> Option<Vec<u8>> {
        loop {
            if !self.queue.is_empty() {
                match self.encode_queue() {
                    Ok(chunk) => return Some(chunk),
                    Err(failure) => self.fail(&failure),
                }
            }
            if let Some(trailer) = self.trailer.take() {
                return Some(format!("{trailer}\n").into_bytes());
            }
            if self.has_ended {
                return None;
            }
            self.wait().await?;
            let now = base::env::timer();
            self.has_ended = now >= self.deadline || self.has_outdated_definition();
            if let Err(failure) = self.refresh().await {
                self.fail(&failure);
            } else if self.presenter.call.flag("allowWatchBookmarks") && (self.has_ended || now >= self.next_bookmark) {
                self.add_bookmark(json!({}));
            }
        }
    }

    /// Whether the definition of a custom kind has been changed or deleted. The client then starts a new watch.
    fn has_outdated_definition(&self) -> bool {
        let call = &self.presenter.call;
        call.target.definition.as_ref().is_some_and(|old| {
            let differs = |new: &Value| new["metadata"]["generation"] != old.document["metadata"]["generation"];
            call.namespaces().definition(old.name()).is_none_or(|new| new.kind() != old.kind() || differs(&new.document))
        })
    }

    fn encode_queue(&mut self) -> Result<Vec<u8>> {
        let mut chunk = Vec::new();
        while chunk.len() < reply::CHUNK_BYTES
            && let Some(Event { verb, version, found }) = self.queue.pop_front()
        {
            chunk.extend_from_slice(format!(r#"{{"type":"{verb}","object":"#).as_bytes());
            self.presenter.write_single(&found, version, &mut chunk)?;
            chunk.extend_from_slice(b"}\n");
        }
        Ok(chunk)
    }

    /// Waits until a refresh is due. Returns `None` if the manager is stopping.
    async fn wait(&mut self) -> Option<()> {
        let (call, updates) = (&self.presenter.call, &mut self.updates);
        let due = async {
            updates.pause(if call.target.resource.kind == Kind::Event { MIN_EVENTS_PAUSE } else { MIN_PAUSE }).await;
            tokio::time::timeout_at(base::env::next_tick(TICK), updates.changed(&Interest::Everything)).await.unwrap_or(Some(()))
        };
        tokio::select! {
            biased;
            () = call.services.scope.stopping() => None,
            () = sleep_until(self.deadline) => Some(()),
            open = due => open,
        }
    }
}

fn by_project(sources: &[Arc<Source>]) -> Sources {
    sources.iter().map(|source| (source.project, Arc::clone(source))).collect_map()
}
