//! Deletes the images that were committed for clones and jobs, a while after the last container or job that uses them is gone.

use admit::Actor;
use base::{
    reconcile::Outcome,
    supervise::{Scope, Signal},
    sync::IgnorePoison as _,
};
use cluster::Cluster;
use service::images::{Images, commit::unused_images};
use std::{collections::BTreeMap, sync::Mutex, time::Duration};

/// The interval between two passes.
const PERIOD: Duration = Duration::from_secs(15);
/// How long an image must be unused before it is deleted. Instances that are being removed still use its files.
const UNUSED_GRACE: Duration = Duration::from_secs(60);

const ACTOR: Actor = Actor::system("commits");

/// The time at which this process first saw each image unused.
type UnusedSince = Mutex<BTreeMap<String, tokio::time::Instant>>;

pub fn start(scope: &Scope, cluster: &Cluster, images: &Images) {
    let (cluster, images, signal) = (cluster.clone(), images.clone(), Signal::new());
    let idle = UnusedSince::default();
    scope.component(
        "commits",
        async move { base::reconcile::run(&signal, PERIOD, || delete_unused(&cluster, &images, &idle)).await },
    );
}

async fn delete_unused(cluster: &Cluster, images: &Images, unused_since: &UnusedSince) -> Outcome {
    let state = cluster.state();
    let due = expired_images(&unused_images(&state), &mut unused_since.lock().ignore_poison(), base::env::timer());
    let mut outcome = Outcome::Done;
    for name in due {
        if let Err(error) = images.delete_unused_commit(&ACTOR, &name).await {
            tracing::warn!(%name, %error, "cannot remove an unused image");
            outcome = Outcome::Failed;
        }
    }
    outcome
}

/// Updates `unused_since`, and returns the images that have been unused for at least [`UNUSED_GRACE`].
fn expired_images(
    unneeded: &[String],
    unused_since: &mut BTreeMap<String, tokio::time::Instant>,
    now: tokio::time::Instant,
) -> Vec<String> {
    unused_since.retain(|name, _| unneeded.contains(name));
    let since = unneeded.iter().map(|name| (name, *unused_since.entry(name.clone()).or_insert(now)));
    since.filter(|(_, since)| now.saturating_duration_since(*since) >= UNUSED_GRACE).map(|(name, _)| name.clone()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_image_is_deleted_only_after_the_grace_period() {
        let now = base::env::timer();
        let (mut idle, image) = (BTreeMap::new(), vec!["commit/c1:aa".to_owned()]);
        assert_eq!(expired_images(&image, &mut idle, now), [""; 0]);
        assert_eq!(expired_images(&image, &mut idle, now + UNUSED_GRACE / 2), [""; 0]);
        assert_eq!(expired_images(&[], &mut idle, now + UNUSED_GRACE), [""; 0], "needed again");
        assert_eq!(expired_images(&image, &mut idle, now + UNUSED_GRACE * 2), [""; 0]);
        assert_eq!(expired_images(&image, &mut idle, now + UNUSED_GRACE * 3), image);
    }
}
