//! Reconcilers for jobs that are upgraded automatically when their image's tag changes. One pulls tags that have changed in their
//! registry. The other upgrades jobs whose tag has changed in the cluster, for any reason.

use crate::{
    Control, admit, clock,
    http::{
        image_updates,
        write::{Decision, change},
    },
    state_cache::CachedState,
};
use api::{
    ClusterState, Name, Result,
    cluster::{event::ObjectKind, store_key},
    image::ImageRecord,
    view::UpgradeRequest,
};
use base::reconcile::{Outcome, run};
use std::{collections::BTreeMap, time::Duration};
use tokio::{sync::Mutex, time::Instant};

/// The longest time between two passes. Changes in the store and the jobs' intervals trigger one earlier.
const PERIOD: Duration = Duration::from_secs(86_400);

pub fn start(control: &Control) {
    let (own, errors) = (control.clone(), Mutex::default());
    control.scope.component("upgrades of followers", async move {
        run(&own.wake_planner, PERIOD, || async { upgrade(&own, &mut *errors.lock().await).await }).await
    });
    let (own, polls) = (control.clone(), Mutex::default());
    control.scope.component("followed tags", async move {
        run(&own.wake_planner, PERIOD, || async { poll(&own, &mut *polls.lock().await).await }).await
    });
}

/// Upgrades the jobs whose tag has changed. `errors` holds the last error of each job, so that a repeated error produces only one
/// event.
async fn upgrade(control: &Control, errors: &mut BTreeMap<Name, String>) -> Outcome {
    let (state, before) = (control.cache.current().state, std::mem::take(errors));
    let due: Vec<Name> = state
        .jobs
        .values()
        .filter(|job| plan::workload::follow_tag::pending_upgrade(&state, job).is_some())
        .map(|job| job.name.clone())
        .collect();
    for name in due {
        let note = |message: String| control.events.record(ObjectKind::Job, name.as_str(), message);
        match change(control, false, |cached| decide(control, cached, &name)).await {
            Ok(changed) => changed.summary.into_iter().for_each(note),
            Err(error) => {
                if before.get(&name) != Some(&error.message) {
                    note(format!("cannot follow its image: {error}"));
                }
                errors.insert(name, error.message);
            }
        }
    }
    if errors.is_empty() { Outcome::Done } else { Outcome::Failed }
}

fn decide(control: &Control, cached: &CachedState, name: &Name) -> Result<Decision> {
    let state = &cached.state;
    let Some((job, image)) =
        state.jobs.get(name).and_then(|job| Some((job, plan::workload::follow_tag::pending_upgrade(state, job)?)))
    else {
        return Ok(Decision { unchanged: true, ..Decision::default() });
    };
    let request = UpgradeRequest { monitor: job.follow.as_ref().and_then(|follow| follow.monitor), ..UpgradeRequest::default() };
    let fresh = admit::job::upgrade(state, job, &request, clock::now())?;
    let decision = Decision::with_summary(format!("follows {} to {} as revision {}", image.name, image.digest, fresh.revision));
    Decision { guards: vec![control.leader.guard()], ..decision }.put(cached, store_key::for_name(store_key::JOBS, name), &fresh)
}

/// The time and result of the last check of a tag in its registry.
struct Poll {
    at: Instant,
    error: Option<String>,
}

/// Returns the pulled images whose tags jobs track for automatic upgrades, each with the shortest polling interval among those
/// jobs.
fn followed_images(state: &ClusterState) -> BTreeMap<String, (&ImageRecord, Duration)> {
    let mut all = BTreeMap::new();
    for job in state.jobs.values() {
        let Some(follow) = &job.follow else { continue };
        for image in plan::workload::follow_tag::tagged_images(state, job).filter(|image| image.upstream().is_some()) {
            let (_, every) = all.entry(image.name.clone()).or_insert((image, Duration::MAX));
            *every = follow.every.duration().min(*every);
        }
    }
    all
}

async fn poll(control: &Control, polls: &mut BTreeMap<String, Poll>) -> Outcome {
    let state = control.cache.current().state;
    // After the manager starts, wait until the agent on its server is alive, because that agent contacts the registries.
    if admit::container::check_server_alive(&state, &control.server).is_err() {
        return Outcome::Failed;
    }
    let followed = followed_images(&state);
    polls.retain(|name, _| followed.contains_key(name));
    let left =
        |name: &String, every: Duration| polls.get(name).map_or(Duration::ZERO, |poll| every.saturating_sub(poll.at.elapsed()));
    let next = followed.iter().map(|(name, (image, every))| (left(name, *every), *image));
    let next = next.min_by_key(|(left, image)| (*left, polls.get(&image.name).map(|poll| poll.at)));
    let Some((left, image)) = next else { return Outcome::Done };
    if left.is_zero() {
        let error = image_updates::refresh(control, image).await.err().map(|error| error.message);
        let before = polls.insert(image.name.clone(), Poll { at: base::env::timer(), error: error.clone() });
        if let Some(error) = error.filter(|error| before.is_none_or(|before| before.error.as_ref() != Some(error))) {
            control.events.record(ObjectKind::Image, &image.name, format!("cannot be followed: {error}"));
        }
    }
    Outcome::RequeueAfter(left)
}
