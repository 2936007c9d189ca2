//! Image builds. The client sends a tar archive whose first entry is the build request. The manager adds the list of the
//! cluster's images to that request, and forwards the archive to an agent.

use super::{PruneBlocker, StreamResult, block_pruning, store_record};
use crate::{Control, agents::with_server_name, image_commit::Progress, proxy};
use api::{
    ClusterState, Error, Kind, Name, Result,
    image::{
        ImageProgress, ImageRecord,
        build::{BLOCK, BuildRequest, REQUEST_MEMBER, encode_request_member, member_size, padding},
        normalise,
    },
    path,
};
use axum::{
    body::Body as HttpBody,
    extract::{Query, State},
    http::Method,
};
use futures_util::TryStreamExt as _;
use schemars::JsonSchema;
use serde::Deserialize;
use std::io::Cursor;
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio_util::io::StreamReader;
use wire::client::Lines;

/// The query parameters of a build.
#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "Building")]
pub struct BuildQuery {
    /// The server that runs the build. Default: the manager's server.
    #[serde(default)]
    server: Option<Name>,
}

/// `POST /v1/images:build?server=`
pub async fn build(State(control): State<Control>, Query(query): Query<BuildQuery>, body: HttpBody) -> StreamResult {
    let mut reader = StreamReader::new(body.into_data_stream().map_err(std::io::Error::other));
    let request = read_request(&mut reader).await?;
    let begun = start(&control, query.server.as_ref(), request, reader).await?;
    Ok(super::stream_image_task(&control.clone(), |progress| async move { begun.finish(&control, &progress).await }))
}

/// A build that is running on an agent.
pub struct RunningBuild {
    _prune_blocker: PruneBlocker,
    name: String,
    server: Name,
    lines: Lines<ImageProgress>,
}

/// Starts a build on an agent. `files` is the archive with the build context.
pub async fn start<R>(control: &Control, server: Option<&Name>, mut request: BuildRequest, files: R) -> Result<RunningBuild>
where
    R: AsyncRead + Send + Unpin + 'static,
{
    let name = normalise(&request.name)?;
    api::spec::validate::check(request.commands.validate())?;
    let coming = block_pruning(control).await;
    let cached = control.cache.current();
    let server = proxy::choose_server(control, &cached.state, server)?.name.clone();
    let agent = proxy::agent(control, &cached.state, &server)?;
    request.images = runnable_images(&cached.state);
    request.registries = cached.registry;
    let archive = Cursor::new(encode_request_member(&crate::store_codec::encode(&request)?)?).chain(files);
    let target = format!("{}:build", path::IMAGES);
    let lines = agent.upload(Method::POST, &target, archive).await.map_err(|error| with_server_name(&server, error))?;
    Ok(RunningBuild { _prune_blocker: coming, name, server, lines })
}

impl RunningBuild {
    /// Forwards the build's progress, then stores the resulting image under its name.
    pub async fn finish(self, control: &Control, progress: &Progress) -> Result<ImageRecord> {
        let image = forward_progress(self.lines, &self.server, progress).await?;
        store_record(control, ImageRecord { name: self.name, ..image }).await
    }
}

/// Reads the build request from the tar archive's first entry.
async fn read_request(reader: &mut (impl AsyncRead + Unpin)) -> Result<BuildRequest> {
    let cut = |error: std::io::Error| Error::usage(format!("what was sent is no build: {error}"));
    let mut header = [0; BLOCK];
    reader.read_exact(&mut header).await.map_err(cut)?;
    let size = member_size(&header)?;
    let whole = usize::try_from(size + padding(size)).map_err(|error| Error::usage(error.to_string()))?;
    let mut content = vec![0; whole];
    reader.read_exact(&mut content).await.map_err(cut)?;
    let json = content.get(..usize::try_from(size).unwrap_or_default()).unwrap_or_default();
    serde_json::from_slice(json).map_err(|error| Error::usage(format!("what was sent is no build: {REQUEST_MEMBER}: {error}")))
}

/// Returns the digest of every runnable image, by name.
fn runnable_images(state: &ClusterState) -> std::collections::BTreeMap<String, String> {
    let usable = state.images.values().filter(|record| record.unusable.is_none());
    usable.map(|record| (record.name.clone(), record.digest.clone())).collect()
}

/// Forwards the agent's progress lines. If the client disconnects, the stream from the agent is dropped, which cancels the build.
async fn forward_progress(mut lines: Lines<ImageProgress>, server: &Name, progress: &Progress) -> Result<ImageRecord> {
    loop {
        let line = tokio::select! {
            line = lines.next() => line,
            () = progress.closed() => return Err(Error::failed("the build was given up")),
        };
        let Some(line) = line else { break };
        match line.map_err(|error| with_server_name(server, error))? {
            ImageProgress::Done { image } => return Ok(*image),
            ImageProgress::Failed { error } => return Err(error),
            line @ (ImageProgress::Step { .. } | ImageProgress::Output { .. }) => drop(progress.send(line).await),
            // A slow client misses some progress lines, but never the final result.
            line => drop(progress.try_send(line)),
        }
    }
    Err(Error::new(Kind::Unreachable, format!("server {server} went away while it was building")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_first_member_is_read_and_the_rest_is_left() {
        let request = BuildRequest { name: "web".to_owned(), ..BuildRequest::default() };
        let bytes = [encode_request_member(&serde_json::to_vec(&request).unwrap()).unwrap(), b"rest".to_vec()].concat();
        let mut reader = &bytes[..];
        assert_eq!(read_request(&mut reader).await.unwrap(), request);
        assert_eq!(reader, b"rest");
        let error = read_request(&mut &bytes[..100]).await.unwrap_err();
        assert!(error.message.starts_with("what was sent is no build"), "{error}");
    }
}
