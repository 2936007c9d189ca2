//! Takes the scheduled snapshots of containers, and deletes snapshots that have expired.

use admit::Actor;
use api::{
    Name, Result, Span, Timestamp,
    cluster::event::EventReason,
    image::{EXPIRE_LABEL, ImageRecord},
    object::{ObjectKind, ObjectRef},
    operation::OperationKind,
    view::SnapshotRequest,
    volume::request::timestamped_name,
};
use base::{reconcile::Outcome, supervise::Scope};
use cluster::{CachedState, Cluster, clock};
use service::workloads::commits::Commits;
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::sync::Mutex;

/// The longest time between two passes. Every change in the cluster triggers one earlier.
const PERIOD: Duration = Duration::from_secs(86_400);
/// The delay before a failed action is retried.
const RETRY_DELAY: Span = Span::seconds(300);
/// The prefix of a scheduled snapshot's name, which is followed by its date.
const PREFIX: &str = "auto";

const ACTOR: Actor = Actor::system("snapshots");

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Action {
    /// Delete the expired snapshot with this image name.
    Expire(String),
    Take(Name),
    /// Delete the schedule of a container that no longer exists.
    Unschedule(Name),
}

pub fn start(scope: &Scope, cluster: &Cluster, commits: &Commits) {
    let (cluster, commits, postponed) = (cluster.clone(), commits.clone(), Mutex::default());
    scope.component("snapshots", async move {
        base::reconcile::run(cluster.changed(), PERIOD, || run_due_action(&cluster, &commits, &postponed)).await
    });
}

async fn run_due_action(cluster: &Cluster, commits: &Commits, postponed: &Mutex<BTreeMap<Action, Timestamp>>) -> Outcome {
    let (cached, now, mut postponed) = (cluster.cached(), clock::now(), postponed.lock().await);
    postponed.retain(|_, until| *until > now);
    let next = pending_actions(&cached)
        .into_iter()
        .map(|(due, chore)| (postponed.get(&chore).map_or(due, |until| due.max(*until)), chore))
        .min();
    let Some((due, chore)) = next else { return Outcome::Done };
    if due <= now {
        let pause = perform(commits, &cached, &chore).await.unwrap_or_else(|error| {
            let object = match &chore {
                Action::Expire(image) => ObjectRef::new(ObjectKind::Image, image),
                Action::Take(name) | Action::Unschedule(name) => ObjectRef::new(ObjectKind::Container, name),
            };
            let message = format!("a snapshot was not taken or deleted in time: {error}");
            cluster.record(&ACTOR, object, EventReason::SnapshotFailed, message);
            RETRY_DELAY
        });
        postponed.insert(chore, now.after(pause));
    }
    Outcome::RequeueAfter(due.since(now).duration())
}

/// Whether a snapshot of a container is being taken or restored, possibly since before a takeover.
fn is_busy(cached: &CachedState, container: &str) -> bool {
    let mut running = cached.operations.values().map(|one| &one.view).filter(|one| !one.state.is_finished());
    running
        .any(|one| matches!(one.kind, OperationKind::Snapshot | OperationKind::SnapshotRestore) && one.target.name == container)
}

/// Lists all pending actions with their due times. A schedule's newest snapshot does not expire until there is a newer one.
fn pending_actions(cached: &CachedState) -> Vec<(Timestamp, Action)> {
    let (state, mut all, mut spared) = (&cached.state, Vec::new(), Vec::new());
    for (name, plan) in &cached.schedules {
        let Some(schedule) = plan.schedule.filter(|_| state.containers.contains_key(name)) else {
            all.push((Timestamp(0), Action::Unschedule(name.clone())));
            continue;
        };
        let newest = admit::snapshot::list(state, name)
            .into_iter()
            .rfind(|image| image.snapshot().is_some_and(|own| own.starts_with(PREFIX)));
        spared.extend(newest.map(|image| &image.name));
        if is_busy(cached, name.as_str()) {
            continue;
        }
        all.push((newest.map_or(Timestamp(0), |image| image.created.after(schedule.every)), Action::Take(name.clone())));
    }
    let expiry = |image: &Arc<ImageRecord>| {
        let kept = image.snapshot().and(image.config.labels.get(EXPIRE_LABEL))?.parse().ok()?;
        let is_free = image.source_container().is_none_or(|name| !is_busy(cached, name));
        is_free.then(|| (image.created.after(Span(kept)), Action::Expire(image.name.clone())))
    };
    all.extend(state.images.values().filter(|image| !spared.contains(&&image.name)).filter_map(expiry));
    all
}

/// Performs a snapshot action. Returns the minimum delay before the action may run again, which applies even if the clock of the
/// container's server is behind.
async fn perform(commits: &Commits, cached: &CachedState, action: &Action) -> Result<Span> {
    match action {
        Action::Expire(image) => {
            if let Some(image) = cached.state.images.get(image) {
                commits.delete_snapshot(&ACTOR, image, false).await?;
            }
        }
        Action::Take(name) => {
            let Some((schedule, volumes)) = cached.schedules.get(name).and_then(|plan| Some((plan.schedule?, plan.volumes)))
            else {
                return Ok(Span(0));
            };
            let request = SnapshotRequest {
                name: Some(timestamped_name(PREFIX, clock::now())),
                volumes,
                expire: Some(schedule.expire),
                pause: true,
                dry_run: false,
            };
            return commits.take_snapshot(&ACTOR, &name.as_str().parse()?, &request).await.map(|()| schedule.every);
        }
        Action::Unschedule(name) => commits.delete_stale_schedule(&ACTOR, name).await?,
    }
    Ok(Span(0))
}
