//! Copies an image's content to a server that lacks it.

use super::Images;
use api::{ClusterState, Error, Result, image::ImageProgress, path};
use cluster::CachedState;
use plan::ImageCopy;
use std::time::Duration;
use tokio::time::timeout;

/// The longest wait for the next progress line from the server that fetches the image.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(60);
/// The longest wait for a server to report an image that it has fetched. Without that report, the server would be asked to fetch
/// the image again.
const REPORT_TIMEOUT: Duration = Duration::from_secs(10);

impl Images {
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
