//! Handles `roost get`: obtains an app's images, creates all its containers in one commit with its record, and waits for them.
//!
//! [`super::install`] supervises the wait, which continues if the client disconnects or the manager restarts.

pub mod images;

use super::{
    AppObjects, commit,
    install::Outcome,
    managed::{self, Managed},
};
use crate::{
    Control, admit,
    http::{containers::caller_server, images::stream_task},
};
use api::{
    ClusterState, Error, Name, Result,
    cluster::{
        app::{AppRecord, GetProgress, GetRequest, InstalledApp},
        server::Liveness,
    },
    spec::ContainerSpec,
};
use axum::{
    Extension,
    extract::{Path, State},
    response::Response,
};
use catalogue::{Address, Catalogue, Installation, UrlPart};
use std::{collections::BTreeSet, sync::Arc, time::Duration};
use tokio::{
    sync::{mpsc, watch},
    time::timeout,
};
use wire::{
    identity::Principal,
    server::{ApiError, Body},
};

/// The longest wait for a new web server, whose image may have to be copied.
const WEB_SERVER_TIMEOUT: Duration = Duration::from_secs(60);
/// The longest wait for an installation's outcome after the app's record shows that it has ended.
const OUTCOME_TIMEOUT: Duration = Duration::from_secs(1);

/// The channel for progress updates to the client, which may have disconnected.
type ProgressSender = mpsc::Sender<GetProgress>;

/// `POST /v1/apps/{name}/get`
pub async fn get(
    State(control): State<Control>,
    Extension(who): Extension<Principal>,
    Path(name): Path<Name>,
    Body(request): Body<GetRequest>,
) -> Result<Response, ApiError> {
    let here = caller_server(&control.cache.current().state, &who);
    let catalogue = images::catalogue(&request.files)?;
    let request = GetRequest { url: request.url.as_deref().map(wire::certificates::site::ascii_url), ..request };
    let getting = InstallRequest { control: control.clone(), catalogue, name, request, here };
    // Reject an invalid request before anything is downloaded.
    let summary = if getting.resumed_record().is_some() { Vec::new() } else { getting.check()? };
    Ok(stream_task(&control, GetProgress::Failed, |tell| async move {
        if getting.request.dry_run {
            return Ok(GetProgress::Would(summary));
        }
        getting.run(&tell).await.map(|got| GetProgress::Done(Box::new(got)))
    }))
}

struct InstallRequest {
    control: Control,
    catalogue: Catalogue,
    name: Name,
    request: GetRequest,
    /// The server on which the request was made.
    here: Option<Name>,
}

/// The cluster state and the app's stored record, read at the same moment.
struct AppState {
    state: ClusterState,
    record: Option<Arc<AppRecord>>,
}

impl InstallRequest {
    fn current_state(&self) -> AppState {
        let state = self.control.cache.current().state;
        AppState { record: state.apps.get(&self.name).cloned(), state }
    }

    fn order<'a>(&'a self, seen: &'a AppState) -> Installation<'a> {
        let domain = seen.state.cluster.as_ref().map_or("", |cluster| cluster.domain.as_str());
        Installation {
            catalogue: &self.catalogue,
            name: &self.name,
            request: &self.request,
            record: seen.record.as_deref(),
            domain,
        }
    }

    /// Validates the request, and returns one line for each container that would be created.
    fn check(&self) -> Result<Vec<String>> {
        let seen = self.current_state();
        if let Some(server) = self.request.server.as_ref().filter(|server| !seen.state.servers.contains_key(*server)) {
            return Err(admit::container::no_server(&seen.state, server));
        }
        let order = self.order(&seen);
        order.app()?;
        order.exposure()?;
        let parts = order.parts()?;
        let standing = order.existing_containers(&parts, |name| seen.state.containers.contains_key(name))?;
        parts.iter().try_for_each(|part| order.origin(part).map(drop))?;
        seen.record.iter().try_for_each(|record| check_data_servers_exist(&seen.state, record))?;
        order.resolve_settings(parts.clone(), &mut random_alphanumeric)?;
        let new = parts.iter().filter(|part| !standing.contains(&part.container));
        Ok(new.map(|part| format!("make container {} ({})", part.container, part.app.id)).collect())
    }

    async fn run(&self, tell: &ProgressSender) -> Result<InstalledApp> {
        let mut outcome = self.control.installs.subscribe(&self.name);
        let record = match self.resumed_record() {
            Some(record) => record,
            None => tokio::select! {
                // Until something is created, the installation is cancelled when the client disconnects.
                biased;
                () = tell.closed() => return Err(Error::failed(format!("the client that requested {} has disconnected", self.name))),
                made = self.create(tell) => made?,
            },
        };
        let made = record.making.as_ref().map(|making| making.containers.clone()).unwrap_or_default();
        let _ = tell.send(GetProgress::Made(made)).await;
        self.wait(&mut outcome).await?;
        self.wait_for_site().await;
        Ok(self.describe_installed())
    }

    /// Returns the record of the installation that the request resumes after its progress stream was interrupted.
    fn resumed_record(&self) -> Option<Arc<AppRecord>> {
        self.current_state().record.filter(|record| self.request.resume == Some(record.generation))
    }

    /// Obtains the app's images and creates all its containers in one commit.
    async fn create(&self, progress: &ProgressSender) -> Result<Arc<AppRecord>> {
        let seen = self.current_state();
        let order = self.order(&seen);
        let parts = order.parts()?;
        let standing = order.existing_containers(&parts, |name| seen.state.containers.contains_key(name))?;
        let store = images::ImageProvider { control: &self.control, logins: &self.request.logins, progress };
        let mut furnished =
            order.resolve_settings(store.obtain_for_parts(&order, parts, &standing).await?, &mut random_alphanumeric)?;
        let mut managed = Managed { site: self.site(&store, &order, furnished.last()).await?, ..Managed::default() };
        for one in &mut furnished {
            managed
                .databases
                .extend(managed::database(&seen.state, one, order.record).map(|db| (one.part.container.clone(), db)));
        }
        let containers = order.containers(&furnished, &standing, has_several_servers(&seen.state))?;
        let record = order.record(&furnished, &containers);
        let secrets = furnished.last().map(catalogue::ConfiguredPart::generated_secrets).unwrap_or_default();
        let _ = progress.send(GetProgress::Begun { generation: record.generation, secrets }).await;
        let made =
            commit(&self.control, self.here.as_ref(), AppObjects { record: &record, requested: &containers, managed: &managed })
                .await?;
        for message in colocation_notes(&containers, &made) {
            let _ = progress.send(GetProgress::Note(message)).await;
        }
        Ok(Arc::new(record))
    }

    /// Returns the web site that routes to the app, if it has one. If a new web server is needed, also obtains that server's
    /// image.
    async fn site(
        &self,
        store: &images::ImageProvider<'_>,
        order: &Installation<'_>,
        main: Option<&catalogue::ConfiguredPart>,
    ) -> Result<Option<managed::Site>> {
        let mut reach = order.exposure()?;
        let (Some(host), Some(main), true) = (reach.hosts.pop(), main, reach.site) else { return Ok(None) };
        let packaged = main.part.app.packaged().and_then(|app| app.web);
        let port = packaged.filter(|_| main.part.packages).or(main.part.app.web).or(packaged).unwrap_or(80);
        let mut image = None;
        if managed::webserver(&self.current_state().state, &host).is_none() {
            let _ = store
                .progress
                .send(GetProgress::Note(format!("{host} gets a new web server, which further apps will share")))
                .await;
            image = Some(store.image(self.catalogue.find("nginx")?, Some(api::cluster::app::Origin::Packages)).await?);
        }
        Ok(Some(managed::Site {
            host,
            backend: format!("{}.app:{port}", self.name),
            https: reach.https,
            acme: self.request.acme.clone(),
            image,
        }))
    }

    /// Waits until the app's web server is ready and routes requests to the app.
    async fn wait_for_site(&self) {
        let Some(host) =
            self.order(&self.current_state()).exposure().ok().filter(|reach| reach.site).and_then(|mut reach| reach.hosts.pop())
        else {
            return;
        };
        let serves = |cached: &crate::state_cache::CachedState| {
            let record = managed::webserver(&cached.state, &host).and_then(|(name, _)| cached.state.records.managed(name));
            record.is_none_or(|record| {
                crate::view::record_containers(&cached.state, record)
                    .iter()
                    .all(api::resource::ResourceContainer::is_ready_or_lost)
            })
        };
        let _ = timeout(WEB_SERVER_TIMEOUT, self.control.cache.subscribe().wait_for(serves)).await;
        crate::propagation::wait_until_applied(&self.control).await;
    }

    /// Waits until the installation has succeeded or has been rolled back.
    async fn wait(&self, outcome: &mut watch::Receiver<Outcome>) -> Result<()> {
        // The installation may have ended before this request subscribed to its outcome.
        let is_open = |record: &AppRecord| record.making.is_some();
        let mut worlds = self.control.cache.subscribe();
        let settled = worlds.wait_for(|cached| !cached.state.apps.get(&self.name).is_some_and(|record| is_open(record)));
        let said = tokio::select! {
            biased;
            over = outcome.wait_for(Option::is_some) => over.ok().and_then(|said| said.clone()),
            _ = settled => None,
        };
        let said = match said {
            // The task that supervises the installation is about to send its outcome.
            None => timeout(OUTCOME_TIMEOUT, outcome.wait_for(Option::is_some)).await.ok().and_then(|said| said.ok()?.clone()),
            said => said,
        };
        match said {
            Some(outcome) => outcome,
            None if self.current_state().record.is_some() => Ok(()),
            None => Err(Error::failed(format!("{} could not be made, and was removed again", self.name))),
        }
    }

    /// Describes the installed app for the response.
    fn describe_installed(&self) -> InstalledApp {
        let seen = self.current_state();
        let parts = seen.record.iter().flat_map(|record| &record.parts);
        let place = |container: &Name| {
            let plan = seen.state.container_plans.get(container);
            let placement = plan.and_then(|plan| plan.placement.as_ref());
            placement.map_or_else(|| container.to_string(), |placement| format!("{}:{container}", placement.server))
        };
        let app = self.catalogue.get(&self.request.app);
        InstalledApp {
            name: self.name.clone(),
            app: self.request.app.clone(),
            url: self.order(&seen).url().and_then(Address::parse).map(|address| address.part(UrlPart::Whole)),
            containers: parts.map(|part| place(&part.container)).collect(),
            secrets: Default::default(),
            notes: app.and_then(|app| app.notes.clone()),
        }
    }
}

/// Rejects an app if one of its containers had its data on a server that has left the cluster. Only the user may decide to start
/// that container without its data.
fn check_data_servers_exist(state: &ClusterState, record: &AppRecord) -> Result<()> {
    let absent = record.parts.iter().filter(|part| !part.volumes.is_empty() && !state.containers.contains_key(&part.container));
    let mut homes = absent.filter_map(|part| Some((&part.container, part.server.as_ref()?)));
    let Some((part, server)) = homes.find(|(_, server)| !state.servers.contains_key(*server)) else { return Ok(()) };
    Err(Error::conflict(format!("the data of {part} was on {server}, which is no longer in the cluster"))
        .hint(format!("to forget the app and keep its other data: roost apps delete {} --keep-volumes", record.name)))
}

/// Whether more than one server can accept new containers.
fn has_several_servers(state: &ClusterState) -> bool {
    let takes = |name: &Name, draining: bool| state.liveness(name) == Liveness::Alive && !draining;
    state.servers.values().filter(|server| takes(&server.name, server.draining)).count() > 1
}

/// Returns a note for each container that had to be placed on the same server as its database.
fn colocation_notes(requested: &[ContainerSpec], made: &[ContainerSpec]) -> Vec<String> {
    let kept: BTreeSet<&Name> = made.iter().filter(|spec| !spec.avoid.is_empty()).map(|spec| &spec.name).collect();
    let together = requested.iter().filter(|spec| !spec.avoid.is_empty() && !kept.contains(&spec.name));
    together.map(|spec| format!("no other server takes {}: it shares one with its database", spec.name)).collect()
}

/// Returns `length` random letters and digits.
fn random_alphanumeric(length: usize) -> String {
    const LETTERS: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789";
    let mut text = String::with_capacity(length);
    while text.len() < length {
        let [byte] = base::env::random_bytes::<1>();
        // Discard bytes above the largest multiple of the alphabet's size, which would make the first letters more likely.
        if usize::from(byte) < 256 / LETTERS.len() * LETTERS.len() {
            text.push(char::from(LETTERS[usize::from(byte) % LETTERS.len()]));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_letters_and_digits_and_never_the_same() {
        let (one, other) = (random_alphanumeric(24), random_alphanumeric(24));
        assert!(one.len() == 24 && one.bytes().all(|b| b.is_ascii_alphanumeric()) && one != other);
    }
}
