//! Deletes the images that were committed for clones and jobs, a while after the last container or job that uses them is gone.

use crate::{
    Control, admit,
    http::{remove_unused_content, write},
};
use api::{ClusterState, cluster::store_key, image::COMMIT_IMAGE_PREFIX};
use base::{reconcile::Outcome, supervise::Signal, sync::IgnorePoison as _};
use std::{collections::BTreeMap, sync::Mutex, time::Duration};

/// The interval between two passes.
const PERIOD: Duration = Duration::from_secs(15);
/// How long an image must be unused before it is deleted. Instances that are being removed still use its files.
const UNUSED_GRACE: Duration = Duration::from_secs(60);

/// The time at which this process first saw each image unused.
type UnusedSince = Mutex<BTreeMap<String, tokio::time::Instant>>;

pub fn start(control: &Control) {
    let (control_task, signal) = (control.clone(), Signal::new());
    let idle = UnusedSince::default();
    control
        .scope
        .component("commits", async move { base::reconcile::run(&signal, PERIOD, || delete_unused(&control_task, &idle)).await });
}

async fn delete_unused(control: &Control, unused_since: &UnusedSince) -> Outcome {
    let state = control.cache.current().state;
    let due = expired_images(&unused_images(&state), &mut unused_since.lock().ignore_poison(), base::env::timer());
    let mut outcome = Outcome::Done;
    for name in due {
        if let Err(error) = remove(control, &name).await {
            tracing::warn!(%name, %error, "cannot remove an unused image");
            outcome = Outcome::Failed;
        }
    }
    outcome
}

/// Returns the names of the committed images that no container or job needs, in any revision that it could roll back to.
fn unused_images(state: &ClusterState) -> Vec<String> {
    let ours = state.images.values().filter(|record| record.is_internal() && record.name.starts_with(COMMIT_IMAGE_PREFIX));
    ours.filter(|record| admit::image::needed_by(state, &record.digest).is_none()).map(|record| record.name.clone()).collect()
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

async fn remove(control: &Control, name: &str) -> api::Result<()> {
    let key = format!("{}{name}", store_key::IMAGES);
    let digest = control.cache.current().state.images.get(name).map(|record| record.digest.clone());
    write::change(control, false, |cached| {
        if unused_images(&cached.state).iter().any(|other| other == name) {
            Ok(write::Decision::with_summary(format!("delete image {name}")).delete(cached, key.clone()))
        } else {
            Ok(write::Decision::unchanged(format!("image {name} is needed")))
        }
    })
    .await?;
    if let Some(digest) = digest {
        remove_unused_content(control, &digest).await;
    }
    Ok(())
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
