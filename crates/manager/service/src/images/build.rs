//! Image builds. The client sends a tar archive whose first entry is the build request. The manager adds the list of the
//! cluster's images to that request, and forwards the archive to an agent.

use super::{
    Images, Progress, Started,
    creation::{self, Task, Upload, Work},
    egress,
    names::by_local_name,
};
use crate::infrastructure::agents::with_server_name;
use admit::{Actor, Verb, access::BUILT_FOR};
use api::{
    ClusterState, Error, Name, Result,
    collections::CollectMap as _,
    image::{
        ImageProgress, ImageRecord,
        build::{BLOCK, BuildRequest, REQUEST_MEMBER, SERVER_APT_SECRET, encode_request_member, member_size, padding},
        normalise,
    },
    object::{ObjectKind, ObjectRef},
    operation::OperationKind,
    path,
    project::{ObjectNames as _, ProjectId, Reservation},
    spec::{AppArmor, ContainerTemplate, ImageRef, PodTemplate},
};
use base::sync::IgnorePoison as _;
use cluster::Transaction;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, io::Cursor};
use tokio::io::{AsyncRead, AsyncReadExt as _};
use wire::client::Lines;

/// The input of a `build` operation. The request and the context are not stored, so a new leader can only follow the agent.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Build {
    name: String,
    server: Name,
    /// The limits that the client has set.
    requested: Reservation,
}

impl Work for Build {
    const KIND: OperationKind = OperationKind::Build;
    type Service = Images;

    fn describe(&self) -> (ObjectRef, String) {
        (ObjectRef::new(ObjectKind::Image, &self.name), format!("build image {}", self.name))
    }

    fn server(&self) -> &Name {
        &self.server
    }

    fn admit(&self, txn: &mut Transaction, id: &str) -> Result<()> {
        txn.actor().may_build(&txn.state(), &self.name)?;
        let reserved = plan::quota::reserve_build(&txn.state(), self.requested)?;
        reserved.map_or(Ok(()), |reserved| operation::reserve(txn, id, reserved))
    }

    fn stage(&self, txn: &mut Transaction, image: &ImageRecord) -> Result<()> {
        txn.actor().may_build(&txn.state(), &self.name)?;
        super::stage_image(txn, image)?;
        let Some(mark) = txn.actor().build_mark(image) else { return Ok(()) };
        txn.edit_metadata(&self.describe().0, |metadata| drop(metadata.annotations.insert(BUILT_FOR.to_owned(), mark)))
    }

    async fn create(&self, images: &Images, task: &Task<'_, Self>) -> Result<ImageRecord> {
        let upload = task.client.as_ref().and_then(|client| client.upload.lock().ignore_poison().take());
        let built = async {
            match upload {
                Some(upload) => self.send(images, task, upload).await,
                None => self.resume(images, task).await,
            }
        };
        let progress = task.progress();
        tokio::select! {
            biased;
            () = progress.closed(), if task.client.is_some() => Err(Error::failed("the build was given up")),
            image = built => Ok(ImageRecord { name: self.name.clone(), ..image? }),
        }
    }
}

impl Images {
    /// Builds an image on a server with room and stores its name. `files` is the archive with the build context. The build is
    /// cancelled when the future is dropped.
    pub async fn build(
        &self,
        actor: &Actor,
        request: BuildRequest,
        files: impl AsyncRead + Send + Unpin + 'static,
        progress: &Progress,
    ) -> Result<ImageRecord> {
        wait_for_image(self.start_build(actor, None, request.qualified(actor.scope)?, files).await?, progress).await
    }

    /// Starts a build from an archive that begins with the request. It is cancelled when its progress lines are dropped.
    pub async fn stream_build(
        &self,
        actor: &Actor,
        server: Option<&Name>,
        mut archive: impl AsyncRead + Send + Unpin + 'static,
    ) -> Result<Started> {
        let mut request = read_request(&mut archive).await?.qualified(actor.scope)?;
        let rights = &mut request.commands.rights;
        if rights.profile() == AppArmor::Unconfined && actor.unconfined_obstacle(&self.cluster.state()).is_some() {
            rights.apparmor = None;
        }
        check_privileges(actor, &request)?;
        self.start_build(actor, server, request, archive).await
    }

    pub(super) async fn start_build(
        &self,
        actor: &Actor,
        server: Option<&Name>,
        mut request: BuildRequest,
        files: impl AsyncRead + Send + Unpin + 'static,
    ) -> Result<Started> {
        let name = normalise(&request.name)?;
        super::build_variables::fill_in(&self.cluster, actor, &mut request)?;
        api::spec::validate::check(request.commands.validate())?;
        let state = self.cluster.state();
        let server = server.unwrap_or_else(|| plan::builds::choose_server(&state, self.cluster.server(), &request));
        let server = self.server_for(&state, &name, Some(server))?.clone();
        let (project, limits) = (ProjectId::of(&name), &request.commands.limits);
        let build =
            Build { name, server, requested: Reservation { project, cpu: limits.cpu, memory: limits.memory, storage: None } };
        let upload: Upload = (request, Box::new(files));
        self.start_creation(actor, build, Some(upload)).await
    }
}

impl Build {
    /// Completes the request, sends it to the agent with the context, and follows the build.
    async fn send(&self, images: &Images, task: &Task<'_, Self>, (mut request, files): Upload) -> Result<ImageRecord> {
        let (cached, actor, server) = (images.cluster.cached(), task.ctx.actor(), &self.server);
        let agent = images.agents.of(&cached.state, server)?;
        if server != images.cluster.server() {
            drop(task.progress().try_send(ImageProgress::Working { message: format!("building on server {server}") }));
        }
        if let Some(reserved) = cached.state.reservations.get(task.ctx.id()) {
            (request.commands.limits.cpu, request.commands.limits.memory) = (reserved.cpu, reserved.memory);
            request.sequential = true;
        }
        let project = ProjectId::of(&self.name);
        request.stack = actor.stack().map(|stack| stack.local().to_owned());
        request.project = (cached.state.projects.has_others() || request.stack.is_some()).then_some(project);
        // Other servers take a build for the server that it runs on, which may connect to every project.
        request.confined = request.project.is_some() && egress::is_confined(actor, project);
        request.egress = egress::limits(&cached, request.confined);
        // A build with the server's settings may pin its images, whose names a deployer could move meanwhile. It needs root.
        let pinned = std::mem::replace(&mut request.images, usable_images(&cached.state, actor, &self.name));
        if request.secrets.keys().any(|id| id.starts_with(SERVER_APT_SECRET)) {
            request.images.extend(pinned);
        }
        let pulled = by_local_name(&cached.state, project).into_iter().filter(|(_, record)| record.upstream().is_some());
        request.pulled_images = pulled.map(|(name, _)| name.to_owned()).collect();
        let _grant = images.agents.images.grant(server, request.images.values().cloned().collect());
        request.registries = cached.registry;
        let archive = Cursor::new(encode_request_member(&cluster::codec::encode(&request)?)?).chain(files);
        let target = format!("{}:build?operation={}", path::IMAGES, task.ctx.id());
        let lines = agent.post_upload(&target, archive).await.map_err(|error| with_server_name(server, error))?;
        self.follow(images, task, lines).await
    }

    /// Follows a build that an earlier attempt has sent.
    async fn resume(&self, images: &Images, task: &Task<'_, Self>) -> Result<ImageRecord> {
        let (state, server) = (images.cluster.state(), &self.server);
        let _grant =
            images.agents.images.grant(server, usable_images(&state, task.ctx.actor(), &self.name).into_values().collect());
        let lost = |error: Error| {
            Error::unreachable(format!("the build was interrupted, and cannot be resumed: {error}")).hint("repeat the command")
        };
        let lines = images.agents.of(&state, server)?.get_lines(&creation::task_path(task.ctx.id())).await.map_err(lost)?;
        self.follow(images, task, lines).await
    }

    /// Forwards the agent's progress to the client, and keeps it as the build's log.
    async fn follow(&self, images: &Images, task: &Task<'_, Self>, lines: Lines<ImageProgress>) -> Result<ImageRecord> {
        images.build_logs.start(&self.name, api::Timestamp(base::env::now_millis()));
        let record = |line: &ImageProgress| images.build_logs.add(&self.name, line);
        creation::forward_and_record(lines, &self.server, &task.progress(), &record).await
    }
}

/// Forwards the progress of a build, and returns its result.
pub(super) async fn wait_for_image(started: Started, progress: &Progress) -> Result<ImageRecord> {
    let mut lines = started.lines;
    loop {
        match lines.recv().await.ok_or_else(|| Error::unreachable("the manager is being stopped"))? {
            ImageProgress::Done { image } => return Ok(*image),
            ImageProgress::Failed { error } => return Err(error),
            line => drop(progress.send(line).await),
        }
    }
}

/// Checks that the caller could run a container with the settings of the build's commands.
fn check_privileges(actor: &Actor, request: &BuildRequest) -> Result<()> {
    if request.secrets.keys().any(|id| id.starts_with(SERVER_APT_SECRET)) {
        actor.may(Verb::Root).map_err(|error| error.detail("the build asks for the server's network and apt settings"))?;
    }
    let commands = request.commands.clone();
    let plain = ContainerTemplate::new("build".parse()?, ImageRef { name: request.name.clone(), digest: None });
    let container = ContainerTemplate { rights: commands.rights, tuning: commands.tuning, ..plain };
    actor.may_control(&PodTemplate { network: commands.network, ..PodTemplate::new(container) })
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

/// Returns the digest of every image that the actor's build of `image` may use, by local name.
fn usable_images(state: &ClusterState, actor: &Actor, image: &str) -> BTreeMap<String, String> {
    let project = ProjectId::of(image);
    let (all, snapshots) = (by_local_name(state, project), actor.protected_snapshots(state, project));
    let usable =
        all.into_iter().filter(|(_, record)| record.unusable.is_none() && !snapshots.contains_key(record.digest.as_str()));
    let is_permitted = actor.image_filter(state);
    usable.filter(|(_, record)| is_permitted(record)).map(|(name, record)| (name.to_owned(), record.digest.clone())).collect_map()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_build_with_access_to_the_server_needs_root() {
        let mut deployer = Actor::ROOT;
        deployer.role = api::cluster::access::Role::Project(api::user::ProjectRole::Deployer);
        let (mut privileged, mut apt) = (BuildRequest::default(), BuildRequest::default());
        check_privileges(&deployer, &apt).unwrap();
        privileged.commands.rights.privileged = true;
        apt.secrets.insert(SERVER_APT_SECRET.to_owned(), api::image::build::Secret(String::new()));
        for request in [privileged, apt] {
            assert!(check_privileges(&deployer, &request).is_err() && check_privileges(&Actor::ROOT, &request).is_ok());
        }
    }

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
