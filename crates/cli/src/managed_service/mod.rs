//! Code shared by the commands for managed services: load balancers, web servers, databases and floating IPs.

pub mod http_flags;
pub(crate) mod instance_state;
pub(crate) mod placement;

use crate::{
    command::{get::install_progress, image},
    output::{self, Column, ListArgs, request_chain},
    parser::flags::DryRunArgs,
    progress::{self, WaitOptions, WaitState},
    resource::{self, DeleteArgs, ResourceRef, fetch_all},
};
use api::{
    Error, Kind as ErrorKind, Name, Result,
    cluster::app::{AppImageRequest, Origin},
    image::ImageRecord,
    network::request_chain::Chain,
    path,
    primitives::name::database_volume,
    resource::{Kind, RecordView, ResourceContainer, Secret, Spec},
    spec::{ImageRef, Protocol, PublishedPort, validate},
    view::{ContainerView, InstanceState, PropagationStatus, ServerView, VolumeView},
};
use base64::Engine as _;
use serde::Serialize;
use std::{collections::BTreeSet, time::Duration};
use wire::client::Client;

/// The maximum time to wait for a service's containers. It is long because images and a replica's data may have to be copied.
pub const READY_TIMEOUT: Duration = Duration::from_secs(600);
/// The maximum time to wait for a service's servers to apply a change. An agent gives a container's script 30 s to do so.
const APPLY_TIMEOUT: Duration = Duration::from_secs(90);
/// What a user must know about a change that is stored but not in effect.
const KEPT: &str = "the change is kept, and takes effect as soon as it can";
/// The poll interval for state that cannot be watched.
pub const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The prefix of a placeholder image name that refers to a catalogue app. [`ensure_image`] replaces it with the real name.
const CATALOGUE_PREFIX: &str = "store ";

/// Returns the requested image, or a placeholder for the image of the catalogue app `app`.
pub fn image_or_default(requested: Option<String>, app: &str) -> ImageRef {
    ImageRef { name: requested.unwrap_or_else(|| format!("{CATALOGUE_PREFIX}{app}")), digest: None }
}

/// Builds or pulls an image unless the cluster has it. Replaces a catalogue placeholder with the image's real name.
pub async fn ensure_image(client: &Client, image: &mut ImageRef) -> Result<()> {
    if let Some(app) = image.name.strip_prefix(CATALOGUE_PREFIX) {
        // In `app@release`, the part after `@` is the Debian release to build the image from.
        let (app, release) = app.split_once('@').map_or((app, None), |(app, release)| (app, Some(release.to_owned())));
        let files = crate::command::apps::local_catalogue::load_with_files()?.files;
        let request = AppImageRequest { app: app.to_owned(), files, from: Some(Origin::Packages), release, login: None };
        image.name = install_progress::ensure_app_image(client, &request).await?;
        return Ok(());
    }
    match client.get::<ImageRecord>(&format!("{}/{}", path::IMAGES, path::segment(&image.name))).await {
        Err(missing) if missing.kind == ErrorKind::NotFound => image::fetch_missing(client, &image.name, None, missing).await,
        other => other.map(drop),
    }
}

/// Validates the spec and its servers, and then fetches its images, which may take minutes. A dry run fetches no images.
pub async fn prepare(
    client: &Client,
    spec: &mut impl api::resource::Resource,
    servers: &[Name],
    change: &DryRunArgs,
) -> Result<()> {
    validate::check(spec.validate())?;
    for server in servers {
        client.get::<ServerView>(&format!("{}/{server}", path::SERVERS)).await?;
    }
    for image in spec.images() {
        if change.dry_run {
            // A dry run fetches no image, so substitute Roost's own image, whose name the manager accepts even if the image does
            // not exist.
            image.name = api::resource::ROOST_IMAGE.to_owned();
        } else {
            ensure_image(client, image).await?;
        }
    }
    Ok(())
}

/// Returns the requested name, or else the first of `<stem>1`, `<stem>2`, … that no service, container or leftover volume uses.
pub async fn choose_name(client: &Client, requested: Option<Name>, kind: Kind, stem: &str) -> Result<Name> {
    if let Some(name) = requested {
        return Ok(name);
    }
    let mut taken: BTreeSet<String> = fetch_all(client, &[kind]).await?.iter().map(|view| view.record.name.to_string()).collect();
    taken.extend(
        client
            .get::<Vec<ContainerView>>(&crate::container_list::standalone())
            .await?
            .into_iter()
            .map(|view| view.job.map_or(view.name, |job| job.to_string())),
    );
    let jobs: Vec<api::view::JobView> = client.get(&format!("{}?brief=true", path::JOBS)).await?;
    taken.extend(jobs.iter().map(|job| job.spec.name.to_string()));
    taken.extend(client.get::<Vec<VolumeView>>(path::VOLUMES).await?.into_iter().map(|view| view.name));
    let mut names = (1..=taken.len() + 1).filter_map(|number| format!("{stem}{number}").parse::<Name>().ok());
    names
        .find(|name| !taken.contains(name.as_str()) && !taken.contains(&database_volume(name)))
        .ok_or_else(|| Error::usage("choose a name with -n"))
}

/// Wraps a plaintext value as a secret, which the manager will encrypt.
pub fn secret(value: impl AsRef<[u8]>) -> Secret {
    Secret { value: Some(base64::engine::general_purpose::STANDARD.encode(value)), sealed: None }
}

/// Generates a password of 24 letters and digits, which never needs quoting.
pub fn generate_password() -> Secret {
    let random = std::iter::repeat_with(base::env::random_bytes::<64>).flatten();
    secret(random.filter(u8::is_ascii_alphanumeric).take(24).collect::<Vec<_>>())
}

/// Returns a TCP port mapping with the same host and container port.
pub const fn same_port(port: u16) -> PublishedPort {
    PublishedPort { host: port, container: port, count: 1, protocol: Protocol::Tcp, address: None }
}

/// Waits until all containers of a service are ready, and returns them.
pub async fn wait_until_ready(client: &Client, ResourceRef { kind, name }: ResourceRef<'_>) -> Result<Vec<ResourceContainer>> {
    let watch = format!("{}?watch=true", resource::resource_path(kind, name));
    let (view, _) =
        progress::wait_until(client, WaitOptions { name: name.as_str(), path: &watch, timeout: READY_TIMEOUT }, readiness)
            .await?;
    progress::wait_for_routes(client).await;
    Ok(view.map(|view| view.runs).unwrap_or_default())
}

/// Reports whether a service's containers are all ready, still starting, or have failed.
pub fn readiness(view: &RecordView) -> WaitState {
    let Some(ResourceContainer { name, state, message, .. }) = view.runs.iter().find(|runs| !runs.serves) else {
        return WaitState::Reached;
    };
    match state {
        InstanceState::Failed | InstanceState::BackOff | InstanceState::Unhealthy => {
            let why = message.clone().unwrap_or_else(|| state.to_string());
            WaitState::Failed(Error::not_placed(format!("{name} does not start: {why}")).hint(format!("see: roost logs {name}")))
        }
        InstanceState::Unknown => WaitState::Unreachable(Error::unreachable(format!("the server of {name} does not answer"))),
        _ => WaitState::Pending { done: 0, total: 1, message: format!("{name} is starting") },
    }
}

/// Waits until the live servers of a service have applied the stored spec, and returns the service as it is then. Before that, its
/// containers' states describe the previous spec.
async fn wait_until_applied(client: &Client, ResourceRef { kind, name }: ResourceRef<'_>) -> Result<RecordView> {
    let begun = base::env::timer();
    loop {
        // The manager responds after a few seconds, even if some servers are behind.
        let PropagationStatus { behind } = client.get(path::APPLIED).await?;
        let view: RecordView = client.get(&resource::resource_path(kind, name)).await?;
        let Some(server) = behind.iter().find(|server| view.runs.iter().any(|runs| runs.server.as_ref() == Some(*server))) else {
            return Ok(view);
        };
        if begun.elapsed() >= APPLY_TIMEOUT {
            let error = Error::not_placed(format!("{server} has not applied the change after {} s", APPLY_TIMEOUT.as_secs()));
            return Err(error.detail(KEPT).hint(format!("see: roost why {name}")));
        }
    }
}

/// Changes the spec of a web server or load balancer. Fails if none of its containers has applied the change; the new spec stays
/// stored even then.
pub async fn edit<S>(
    client: &Client,
    which: ResourceRef<'_>,
    edit: impl Fn(&mut S) -> Result<()>,
    change: impl Into<crate::resource::put::PutOptions>,
) -> Result<u8>
where
    S: Serialize + serde::de::DeserializeOwned + Sync,
{
    let change: crate::resource::put::PutOptions = change.into();
    let code = resource::edit(client, which, edit, change).await?;
    if change.dry_run {
        return Ok(code);
    }
    let view = wait_until_applied(client, which).await?;
    if instance_state::has_several_servers(&view) {
        return instance_state::confirm_change(&view).map(|()| code);
    }
    let is_fine = |runs: &ResourceContainer| runs.serves && runs.message.is_none();
    let Some(first) = view.runs.first().filter(|_| !view.runs.iter().any(is_fine)) else { return Ok(code) };
    let name = &first.name;
    match (first.state, &first.message) {
        (InstanceState::Unknown, _) => Err(Error::unreachable(format!("the server of {name} does not answer: {KEPT}"))),
        (InstanceState::Stopped, _) | (_, None) => Ok(code),
        (_, Some(why)) => Err(Error::failed(format!("{name}: {why}")).detail(KEPT).hint(format!("see: roost why {name}"))),
    }
}

/// Deletes services, and waits until their containers are removed and their addresses are free.
pub async fn delete(client: &Client, kind: Kind, args: &DeleteArgs) -> Result<u8> {
    let meant = fetch_all(client, &[kind]).await?.into_iter().filter(|view| args.names.contains(&view.record.name));
    let own: BTreeSet<String> = meant.flat_map(|view| view.runs).map(|runs| runs.name.to_string()).collect();
    let (code, begun) = (resource::delete(client, kind, args).await?, base::env::timer());
    let is_going = |view: &ContainerView| {
        (view.state == InstanceState::Removing || view.wanted != Some(api::plan::Wanted::Run))
            && !view.is_server_lost()
            && view.name.split('/').next().is_some_and(|name| own.contains(name))
    };
    while code == 0
        && begun.elapsed() < READY_TIMEOUT
        && client.get::<Vec<ContainerView>>(&crate::container_list::of(&own)).await?.iter().any(is_going)
    {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(code)
}

/// A row in a list of managed services, with the result of probing each hop from the service's address to its backends.
#[derive(Serialize, PartialEq, Clone)]
pub struct Row {
    #[serde(flatten)]
    pub view: RecordView,
    pub chain: Chain,
}

impl Row {
    /// Returns the state of the first container that is not ready, or `running` if all are. Returns `degraded` if the service is
    /// ready on only some of its servers.
    pub fn state(&self) -> String {
        if crate::managed_service::instance_state::is_degraded(&self.view) {
            return "degraded".to_owned();
        }
        self.view.runs.iter().find(|runs| !runs.serves).map_or(InstanceState::Running, |runs| runs.state).to_string()
    }
}

/// The definition of a list of managed services: which resources it includes, and its columns.
pub struct Table {
    pub kinds: &'static [Kind],
    pub filter: fn(&Spec) -> bool,
    pub columns: &'static [Column<Row>],
}

/// Prints a list of managed services. With `--watch`, probes them every second and prints the list again when it changes.
pub async fn list(client: &Client, table: &Table, args: &ListArgs) -> Result<u8> {
    crate::resource::filter_names::check_server_filter(client, args).await?;
    let mut shown = None;
    loop {
        let views = fetch_all(client, table.kinds).await?.into_iter().filter(|view| (table.filter)(&view.record.spec));
        let row = |view: RecordView| async {
            request_chain::find(client, view.record.name.as_str())
                .await
                .map(|chain| Row { chain: chain.unwrap_or_default(), view })
        };
        let rows = futures_util::future::try_join_all(views.map(row)).await?;
        if shown.replace(rows.clone()).is_none_or(|before| before != rows) {
            output::list(rows, table.columns, args)?;
        }
        if !args.watch {
            return Ok(0);
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

/// Joins values with commas for a table cell. Returns `-` if there are none.
pub fn join_cell<T: ToString>(all: impl IntoIterator<Item = T>) -> String {
    let all: Vec<String> = all.into_iter().map(|one| one.to_string()).collect();
    if all.is_empty() { "-".to_owned() } else { all.join(",") }
}
