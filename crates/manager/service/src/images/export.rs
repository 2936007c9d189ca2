//! Reads images from a server that has their content: pushes them to a registry, shows their history, and exports archives.

use super::{Images, egress};
use crate::infrastructure::agents::with_server_name;
use admit::Actor;
use api::{
    ClusterState, Name, Result,
    image::{HistoryEntry, ImageProgress, ImageRecord},
    path,
    project::local_name,
    view::{ArchiveFormat, PushRequest},
};
use futures_util::{Stream, stream};
use wire::client::{Client, Lines};

/// Where an image's archive can be downloaded.
pub struct ExportSource {
    pub server: Name,
    pub agent: Client,
    /// The archive's path and query in the agent's API.
    pub path: String,
}

impl Images {
    /// Starts pushing an image to a registry, and returns the progress. Dropping the stream cancels the push.
    pub async fn push(
        &self,
        actor: &Actor,
        request: PushRequest,
    ) -> Result<impl Stream<Item = Result<ImageProgress>> + Send + use<>> {
        let cached = self.cluster.cached();
        let way = cached.registry.for_image(&request.to);
        let (insecure, connection) = (request.insecure || way.insecure, way.connection(egress::limits_for(&cached, actor)));
        let record = admit::image::find(&cached.state, &request.image)?;
        actor.may_read_image(&cached.state, &record.digest)?;
        let server = self.holder(&cached.state, record);
        let request = PushRequest { image: readable_digest(&cached.state, record).to_owned(), insecure, connection, ..request };
        let lines: Lines<ImageProgress> = self.start_on_agent(&cached.state, &server, "push", &request).await?;
        Ok(stream::unfold(lines, |mut lines| async move { lines.next().await.map(|line| (line, lines)) }))
    }

    /// Returns the steps that created an image.
    pub async fn history(&self, name: &str) -> Result<Vec<HistoryEntry>> {
        let state = self.cluster.state();
        let record = admit::image::find(&state, name)?;
        let server = self.holder(&state, record);
        let target = format!("{}/{}/history", path::IMAGES, path::segment(&record.digest));
        self.agents.of(&state, &server)?.get(&target).await.map_err(|error| with_server_name(&server, error))
    }

    /// Chooses the server that exports an image as an archive.
    pub fn export_source(&self, actor: &Actor, name: &str, format: ArchiveFormat) -> Result<ExportSource> {
        let state = self.cluster.state();
        let record = admit::image::find(&state, name)?;
        actor.may_read_image(&state, &record.digest)?;
        let server = self.holder(&state, record);
        let format = match format {
            ArchiveFormat::Oci => "oci",
            ArchiveFormat::DockerArchive => "docker-archive",
        };
        let (digest, name) = (path::segment(readable_digest(&state, record)), path::segment(local_name(&record.name)));
        let path = format!("{}/{digest}/export?name={name}&format={format}", path::IMAGES);
        Ok(ExportSource { agent: self.agents.of(&state, &server)?, server, path })
    }

    /// Returns a server that has the image's content. Prefers the manager's server, which also stores the manifests pushed to the
    /// built-in registry.
    fn holder(&self, state: &ClusterState, record: &ImageRecord) -> Name {
        let own = self.cluster.server();
        let has = |server: &Name| state.reports.get(server).is_some_and(|report| report.images.contains(&record.digest));
        if record.unusable.is_some() || has(own) {
            return own.clone();
        }
        let alive = |server: &&Name| has(server) && admit::container::check_server_alive(state, server).is_ok();
        // Fall back to the manager's server: it does not report an image that was just pushed until the image is unpacked.
        state.reports.keys().find(alive).unwrap_or(own).clone()
    }
}

/// Returns the digest by which an image is read from its holder. The index of a pulled image is only on the server that pulled it,
/// which may be that of an earlier leader. It may also list the manifests of other projects.
fn readable_digest<'a>(state: &ClusterState, record: &'a ImageRecord) -> &'a str {
    if record.pulled.is_some() && (state.has_had_other_managers() || state.projects.has_others()) {
        record.digest.as_str()
    } else {
        record.target()
    }
}
