//! Reconcilers for jobs that are upgraded automatically when their image's tag changes. One pulls tags that have changed in their
//! registry. The other upgrades jobs whose tag has changed in the cluster, for any reason.

use admit::Actor;
use api::{
    ClusterState, Name, OrdMap,
    cluster::event::EventReason,
    image::ImageRecord,
    object::{ObjectKind, ObjectRef},
    primitives::diff::changed_keys,
    spec::JobSpec,
};
use base::{
    reconcile::{Outcome, run},
    supervise::Scope,
};
use cluster::Cluster;
use service::images::updates::ImageUpdates;
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::{sync::Mutex, time::Instant};

/// The longest time between two passes. Changes in the store and the jobs' intervals trigger one earlier.
const PERIOD: Duration = Duration::from_secs(86_400);

const ACTOR: Actor = Actor::system("updates");

pub fn start(scope: &Scope, cluster: &Cluster, updates: &ImageUpdates) {
    let (own, service, errors) = (cluster.clone(), updates.clone(), Mutex::default());
    scope.component("upgrades of followers", async move {
        let followers = Mutex::default();
        run(own.changed(), PERIOD, || async { upgrade(&own, &service, &followers, &mut *errors.lock().await).await }).await
    });
    let (own, service, polls) = (cluster.clone(), updates.clone(), Mutex::default());
    scope.component("followed tags", async move {
        let followers = Mutex::default();
        run(own.changed(), PERIOD, || async { poll(&own, &service, &followers, &mut *polls.lock().await).await }).await
    });
}

/// The jobs that follow a tag. They are kept between passes, so that a pass does not visit the other jobs.
#[derive(Default)]
struct Followers {
    seen: OrdMap<Name, Arc<JobSpec>>,
    jobs: BTreeMap<Name, Arc<JobSpec>>,
}

impl Followers {
    fn update(&mut self, state: &ClusterState) -> Vec<Arc<JobSpec>> {
        for name in changed_keys(&self.seen, &state.jobs) {
            match state.jobs.get(name).filter(|job| job.follow.is_some()) {
                Some(job) => self.jobs.insert(name.clone(), Arc::clone(job)),
                None => self.jobs.remove(name),
            };
        }
        self.seen = state.jobs.clone();
        self.jobs.values().cloned().collect()
    }
}

/// Upgrades the jobs whose tag has changed. `errors` holds the last error of each job, so that a repeated error produces only one
/// event.
async fn upgrade(
    cluster: &Cluster,
    updates: &ImageUpdates,
    followers: &Mutex<Followers>,
    errors: &mut BTreeMap<Name, String>,
) -> Outcome {
    let (state, before) = (cluster.state(), std::mem::take(errors));
    let jobs = followers.lock().await.update(&state);
    let due: Vec<Name> = jobs
        .iter()
        .filter(|job| plan::workload::follow_tag::pending_upgrade(&state, job).is_some())
        .map(|job| job.name.clone())
        .collect();
    for name in due {
        let Err(error) = updates.upgrade_follower(&ACTOR, &name).await else { continue };
        if before.get(&name) != Some(&error.message) {
            let job = ObjectRef::new(ObjectKind::Job, &name);
            cluster.record(&ACTOR, job, EventReason::FollowFailed, format!("cannot follow its image: {error}"));
        }
        errors.insert(name, error.message);
    }
    if errors.is_empty() { Outcome::Done } else { Outcome::Failed }
}

/// The time and result of the last check of a tag in its registry.
struct Poll {
    at: Instant,
    error: Option<String>,
}

/// Returns the pulled images whose tags jobs track for automatic upgrades, each with the shortest polling interval among those
/// jobs.
fn followed_images<'a>(state: &'a ClusterState, jobs: &'a [Arc<JobSpec>]) -> BTreeMap<String, (&'a ImageRecord, Duration)> {
    let mut all = BTreeMap::new();
    for job in jobs {
        let Some(follow) = &job.follow else { continue };
        // A project does not cause pulls of a shared image.
        let is_polled = |image: &&ImageRecord| image.upstream().is_some() && image.project() == job.name.project();
        for image in plan::workload::follow_tag::tagged_images(state, job).filter(is_polled) {
            let (_, every) = all.entry(image.name.clone()).or_insert((image, Duration::MAX));
            *every = follow.every.duration().min(*every);
        }
    }
    all
}

async fn poll(
    cluster: &Cluster,
    updates: &ImageUpdates,
    followers: &Mutex<Followers>,
    polls: &mut BTreeMap<String, Poll>,
) -> Outcome {
    let state = cluster.state();
    // After the manager starts, wait until the agent on its server is alive, because that agent contacts the registries.
    if admit::container::check_server_alive(&state, cluster.server()).is_err() {
        return Outcome::Failed;
    }
    let jobs = followers.lock().await.update(&state);
    let followed = followed_images(&state, &jobs);
    polls.retain(|name, _| followed.contains_key(name));
    let left =
        |name: &String, every: Duration| polls.get(name).map_or(Duration::ZERO, |poll| every.saturating_sub(poll.at.elapsed()));
    let next = followed.iter().map(|(name, (image, every))| (left(name, *every), *image));
    let next = next.min_by_key(|(left, image)| (*left, polls.get(&image.name).map(|poll| poll.at)));
    let Some((left, image)) = next else { return Outcome::Done };
    if left.is_zero() {
        let error = updates.refresh(&ACTOR, image).await.err().map(|error| error.message);
        let before = polls.insert(image.name.clone(), Poll { at: base::env::timer(), error: error.clone() });
        if let Some(error) = error.filter(|error| before.is_none_or(|before| before.error.as_ref() != Some(error))) {
            let object = ObjectRef::new(ObjectKind::Image, &image.name);
            cluster.record(&ACTOR, object, EventReason::FollowFailed, format!("cannot be followed: {error}"));
        }
    }
    Outcome::RequeueAfter(left)
}
