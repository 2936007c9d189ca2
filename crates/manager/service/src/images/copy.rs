//! Copies an image's content to a server that lacks it.

use super::Images;
use api::{
    ClusterState, Error, Result,
    cluster::server::Liveness,
    image::{ImageProgress, ImageRecord},
    path,
};
use cluster::CachedState;
use plan::ImageCopy;
use std::time::Duration;
use tokio::time::timeout;

/// The longest wait for the next progress line from the server that fetches the image.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(60);
/// The longest wait for a server to report an image that it has fetched. Without that report, the server would be asked to fetch
/// the image again.
const REPORT_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest time for which the response to a request waits for the second copy of a new image.
pub const SECOND_COPY_TIMEOUT: Duration = Duration::from_secs(20);

impl Images {
    /// With several managers, waits until newly named images would survive the loss of one server. A timeout is not an error,
    /// because the images exist and the copying continues.
    pub async fn wait_for_second_copies(&self, images: &[ImageRecord]) {
        let copied = |cached: &CachedState| images.iter().all(|image| !awaits_second_copy(&cached.state, image)).then_some(());
        if timeout(SECOND_COPY_TIMEOUT, self.cluster.wait_for(copied)).await.is_err() {
            tracing::warn!("a new image is still on one server only");
        }
    }

    /// Asks a server to fetch an image, and waits until the server reports it.
    pub async fn copy_image(&self, state: &ClusterState, copy: &ImageCopy) -> Result<()> {
        let silent = |_| Error::unreachable(format!("server {} has stopped sending progress", copy.server));
        let agent = self.agents.of(state, &copy.server)?;
        let path = format!("{}/{}/fetch", path::IMAGES, path::segment(&copy.digest));
        let mut lines = timeout(PROGRESS_TIMEOUT, agent.post_lines(&path, &())).await.map_err(silent)??;
        while let Some(line) = timeout(PROGRESS_TIMEOUT, lines.next()).await.map_err(silent)? {
            match line? {
                ImageProgress::Done { .. } => return self.wait_until_reported(copy).await,
                ImageProgress::Failed { error } => return Err(error),
                _ => {}
            }
        }
        Err(Error::unreachable(format!("server {} went away", copy.server)))
    }

    /// Waits until the server's report lists the image.
    async fn wait_until_reported(&self, copy: &ImageCopy) -> Result<()> {
        let here = |cached: &CachedState| cached.state.reports.get(&copy.server)?.images.contains(&copy.digest).then_some(());
        let late = |_| Error::unreachable(format!("server {} does not report {}", copy.server, copy.digest));
        timeout(REPORT_TIMEOUT, self.cluster.wait_for(here)).await.map_err(late)?;
        // If the image was deleted meanwhile, that deletion missed this copy.
        self.remove_unused_content(&copy.digest).await;
        Ok(())
    }
}

/// Whether an image that cannot be pulled again is on fewer than two servers, and is going to be copied.
fn awaits_second_copy(state: &ClusterState, image: &ImageRecord) -> bool {
    let is_named = state.images.get(&image.name).is_some_and(|stored| stored.digest == image.digest);
    if state.membership.members.len() < 2 || image.pulled.is_some() || !is_named {
        return false;
    }
    let holders = state.reports.values().filter(|report| report.images.contains(&image.digest));
    holders.filter(|report| state.liveness(&report.server) != Liveness::Lost).count() < 2 && !plan::is_replicated(state, image)
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::{Bytes, cluster::managers::MemberRole};
    use std::sync::Arc;

    #[tokio::test]
    async fn only_a_cluster_with_several_managers_waits_for_a_second_copy() {
        let mut state = cluster::sample::cluster().await.state();
        let (image, copied) = (Arc::clone(&state.images["web:latest"]), state.reports.clone());
        let report = Arc::make_mut(state.reports.get_mut("s2").unwrap());
        report.images = Default::default();
        report.usage.disk_free = Bytes(100 << 30);
        assert!(!awaits_second_copy(&state, &image));
        Arc::make_mut(&mut state.membership).members =
            state.servers.keys().map(|name| (name.clone(), MemberRole::Manager)).collect();
        assert!(awaits_second_copy(&state, &image));
        state.reports = copied;
        assert!(!awaits_second_copy(&state, &image));
    }
}
