//! Interprets a request to install an app against the cluster's state. Does no I/O.

use super::{backups, record};
use crate::{
    deployments::stacks::random_alphanumeric,
    images::{apps::catalogue, existing_data::releases},
    state::app_records::OpenRecord,
};
use api::{
    ClusterState, Error, Name, Result,
    cluster::{
        app::{AppRecord, GetRequest, InstalledApp},
        server::Liveness,
    },
    spec::ContainerSpec,
};
use catalogue::{Address, Catalogue, ConfiguredPart, Installation, Part, UrlPart};
use std::collections::BTreeSet;
use wire::encryption::Keys;

/// A request to install an app under a name, with the catalogue that it refers to.
pub struct InstallRequest {
    pub catalogue: Catalogue,
    pub name: Name,
    pub request: GetRequest,
    /// The record of a deleted installation whose volumes exist.
    kept: Option<AppRecord>,
}

impl InstallRequest {
    pub fn new(state: &ClusterState, name: &Name, request: GetRequest) -> Result<Self> {
        let kept = record::kept(state, name, &request.app);
        Ok(Self { catalogue: catalogue(&request.files)?, name: name.clone(), request, kept })
    }

    pub fn order<'a>(&'a self, state: &'a ClusterState) -> Installation<'a> {
        Installation {
            catalogue: &self.catalogue,
            name: &self.name,
            request: &self.request,
            record: state.apps.get(&self.name).map(AsRef::as_ref).or(self.kept.as_ref()),
            domain: state.cluster.as_ref().map_or("", |cluster| cluster.domain.as_str()),
        }
    }

    /// Returns the record of the earlier installation with its passwords, which that of [`Self::order`] lacks.
    pub fn earlier(&self, state: &ClusterState, keys: &Keys) -> Result<Option<OpenRecord>> {
        self.order(state).record.map(|record| OpenRecord::open(record, keys)).transpose()
    }

    /// Validates the request, and returns one line for each container that would be created.
    pub fn check(&self, state: &ClusterState, keys: &Keys) -> Result<Vec<String>> {
        if let Some(server) = self.request.server.as_ref().filter(|server| !state.servers.contains_key(*server)) {
            return Err(admit::container::no_server(state, server));
        }
        let earlier = self.earlier(state, keys)?;
        let order = Installation { record: earlier.as_ref().map(|earlier| &earlier.record), ..self.order(state) };
        order.check_listed()?;
        backups::check_request(&self.request.backup)?;
        order.exposure()?;
        let parts = order.parts()?;
        let standing = order.existing_containers(&parts, |name| state.containers.contains_key(name))?;
        parts.iter().try_for_each(|part| order.origin(part).map(drop))?;
        order.record.iter().try_for_each(|record| check_data_servers_exist(state, record))?;
        order.record.iter().try_for_each(|record| record::check_one_writer(state, record))?;
        let configured = order.resolve_settings(parts, &mut random_alphanumeric)?;
        let new = configured.iter().flat_map(ConfiguredPart::records).filter(|part| !standing.contains(&part.container));
        Ok(new.map(|part| format!("make container {} ({})", part.container, part.app)).collect())
    }

    /// Describes the installed app for the response.
    pub fn describe_installed(&self, state: &ClusterState) -> InstalledApp {
        let order = self.order(state);
        let parts = order.record.iter().flat_map(|record| &record.parts);
        let place = |container: &Name| {
            let plan = state.container_plans.get(container);
            let placement = plan.and_then(|plan| plan.placement.as_ref());
            placement.map_or_else(|| container.to_string(), |placement| format!("{}:{container}", placement.server))
        };
        let app = self.catalogue.get(&self.request.app);
        InstalledApp {
            name: self.name.clone(),
            app: self.request.app.clone(),
            url: order.url().and_then(Address::parse).map(|address| address.part(UrlPart::Whole)),
            containers: parts.map(|part| place(&part.container)).collect(),
            secrets: Default::default(),
            notes: app.and_then(|app| app.notes.clone()),
        }
    }
}

/// Returns an app's parts. Those with data take their packages from the release that wrote it.
pub fn parts_for_data(state: &ClusterState, order: &Installation<'_>) -> Result<Vec<Part>> {
    let (mut parts, known) = (order.parts()?, releases(state, order.name));
    parts.iter_mut().for_each(|part| part.app.keep_release(part.container.local(), &known));
    Ok(parts)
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
pub fn has_several_servers(state: &ClusterState) -> bool {
    let takes = |name: &Name, is_open: bool| state.liveness(name) == Liveness::Alive && is_open;
    state.servers.values().filter(|server| takes(&server.name, server.takes_workloads())).count() > 1
}

/// Returns a note for each container that had to be placed on the same server as its database.
pub fn colocation_notes(requested: &[ContainerSpec], made: &[ContainerSpec]) -> Vec<String> {
    let kept: BTreeSet<&Name> = made.iter().filter(|spec| !spec.avoid.is_empty()).map(|spec| &spec.name).collect();
    let together = requested.iter().filter(|spec| !spec.avoid.is_empty() && !kept.contains(&spec.name));
    together.map(|spec| format!("no other server takes {}: it shares one with its database", spec.name)).collect()
}
