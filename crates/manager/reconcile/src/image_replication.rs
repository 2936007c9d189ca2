//! Replicates images to several servers, so that losing one server loses no image. Makes one copy at a time, in the background.

use admit::Actor;
use api::{
    Name,
    cluster::event::EventReason,
    object::{ObjectKind, ObjectRef},
};
use base::{reconcile::Outcome, supervise::Scope, sync::IgnorePoison as _};
use cluster::Cluster;
use service::images::Images;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Mutex,
    time::Duration,
};
use tokio::time::Instant;

/// The longest time between two passes.
const PERIOD: Duration = Duration::from_secs(10);
/// The minimum time between two passes, because the cluster state changes often. A pass examines every server, so it also
/// waits at least a millisecond for each.
const MIN_INTERVAL: Duration = Duration::from_millis(200);
/// The delay before a failed copy is retried.
const RETRY_DELAY: Duration = Duration::from_secs(30);

const ACTOR: Actor = Actor::system("copies");

/// The times of failed copies, by digest and server.
type FailedCopies = Mutex<BTreeMap<(String, Name), Instant>>;

pub fn start(scope: &Scope, cluster: &Cluster, images: &Images) {
    let (cluster, images) = (cluster.clone(), images.clone());
    let failed = FailedCopies::default();
    scope.component("copies", async move {
        base::reconcile::run(cluster.changed(), PERIOD, || async {
            tokio::time::sleep(MIN_INTERVAL.max(Duration::from_millis(cluster.state().servers.len() as u64))).await;
            copy_missing(&cluster, &images, &failed).await
        })
        .await
    });
}

async fn copy_missing(cluster: &Cluster, images: &Images, failed: &FailedCopies) -> Outcome {
    loop {
        let state = cluster.state();
        let Some(copy) = plan::next_copy(&state, &backing_off(failed, base::env::timer())) else { return Outcome::Done };
        match images.copy_image(&state, &copy).await {
            Ok(()) => {
                let image = ObjectRef::new(ObjectKind::Image, &copy.image);
                cluster.record(&ACTOR, image, EventReason::Copied, format!("copied to {}", copy.server));
            }
            Err(error) => {
                tracing::warn!(image = copy.image, server = %copy.server, %error, "image not copied");
                let mut failed = failed.lock().ignore_poison();
                failed.insert((copy.digest, copy.server), base::env::timer());
            }
        }
    }
}

/// Returns the failed copies that must not be retried yet, and removes the older entries.
fn backing_off(failed: &FailedCopies, now: Instant) -> BTreeSet<(String, Name)> {
    let mut failed = failed.lock().ignore_poison();
    failed.retain(|_, since| now.saturating_duration_since(*since) < RETRY_DELAY);
    failed.keys().cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_failed_copy_is_not_retried_before_the_delay() {
        let now = base::env::timer();
        let key = ("sha256:aa".to_owned(), Name::parse("server", "s2").unwrap());
        let failed = FailedCopies::new(BTreeMap::from([(key.clone(), now)]));
        assert_eq!(backing_off(&failed, now + RETRY_DELAY / 2), BTreeSet::from([key]));
        assert_eq!(backing_off(&failed, now + RETRY_DELAY), BTreeSet::new());
        assert!(failed.into_inner().unwrap().is_empty());
    }
}
