//! Replicates images to several servers, so that losing one server loses no image. Makes one copy at a time, in the background.

use crate::{Control, http::remove_unused_content, proxy, state_cache::CachedState};
use api::{ClusterState, Name, Result, cluster::event::ObjectKind, image::ImageProgress, path};
use axum::http::Method;
use base::{reconcile::Outcome, sync::IgnorePoison as _};
use plan::ImageCopy;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Mutex,
    time::Duration,
};
use tokio::time::{Instant, timeout};

/// The longest time between two passes.
const PERIOD: Duration = Duration::from_secs(10);
/// The minimum time between two passes, because the cluster state changes often.
const MIN_INTERVAL: Duration = Duration::from_millis(200);
/// The delay before a failed copy is retried.
const RETRY_DELAY: Duration = Duration::from_secs(30);
/// The longest wait for the next progress line from the server that fetches the image.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(60);
/// The longest wait for a server to report an image that it has fetched. Without that report, the server would be asked to fetch
/// the image again.
const REPORT_TIMEOUT: Duration = Duration::from_secs(10);

/// The times of failed copies, by digest and server.
type FailedCopies = Mutex<BTreeMap<(String, Name), Instant>>;

pub fn start(control: &Control) {
    let (control_task, signal) = (control.clone(), control.wake_planner.clone());
    let failed = FailedCopies::default();
    control.scope.component("copies", async move {
        base::reconcile::run(&signal, PERIOD, || async {
            tokio::time::sleep(MIN_INTERVAL).await;
            copy_missing(&control_task, &failed).await
        })
        .await
    });
}

async fn copy_missing(control: &Control, failed: &FailedCopies) -> Outcome {
    loop {
        let state = control.cache.current().state;
        let Some(copy) = plan::next_copy(&state, &backing_off(failed, base::env::timer())) else { return Outcome::Done };
        match copy_image(control, &state, &copy).await {
            Ok(()) => control.events.record(ObjectKind::Image, &copy.image, format!("copied to {}", copy.server)),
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

/// Asks a server to fetch an image, and waits until the server reports it.
pub async fn copy_image(control: &Control, state: &ClusterState, copy: &ImageCopy) -> Result<()> {
    let silent = |_| api::Error::unreachable(format!("server {} has stopped sending progress", copy.server));
    let agent = proxy::agent(control, state, &copy.server)?;
    let path = format!("{}/{}/fetch", path::IMAGES, path::segment(&copy.digest));
    let mut lines = timeout(PROGRESS_TIMEOUT, agent.lines(Method::POST, &path, None, &[])).await.map_err(silent)??;
    while let Some(line) = timeout(PROGRESS_TIMEOUT, lines.next()).await.map_err(silent)? {
        match line? {
            ImageProgress::Done { .. } => return wait_until_reported(control, copy).await,
            ImageProgress::Failed { error } => return Err(error),
            _ => {}
        }
    }
    Err(api::Error::unreachable(format!("server {} went away", copy.server)))
}

/// Waits until the server's report lists the image.
async fn wait_until_reported(control: &Control, copy: &ImageCopy) -> Result<()> {
    let here = |cached: &CachedState| cached.state.reports.get(&copy.server).is_some_and(|r| r.images.contains(&copy.digest));
    let mut listen = control.cache.subscribe();
    let late = |_| api::Error::unreachable(format!("server {} does not report {}", copy.server, copy.digest));
    let _ = timeout(REPORT_TIMEOUT, listen.wait_for(here)).await.map_err(late)?;
    // If the image was deleted meanwhile, that deletion missed this copy.
    remove_unused_content(control, &copy.digest).await;
    Ok(())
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
