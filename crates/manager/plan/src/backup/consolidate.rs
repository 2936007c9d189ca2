//! Rewrites a restored cluster state so that the manager is the only server, and takes over the workloads and data of all the
//! others.

use api::{
    ClusterState, Error, Name, Result,
    backup::contents::{self, Contents},
    cluster::server::ServerSpec,
    primitives::name::database_volume,
    resource::{Record, Spec},
    spec::{ContainerSpec, JobSpec, PortRange, Power, PublishedPort},
    volume::{Storage, Volume, anonymous::Slot},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::Ipv4Addr,
    sync::Arc,
};

/// The contents that each server saved in a restore point, by server name.
pub type ServerContents = BTreeMap<Name, Contents>;

/// Returns the name that a server's volume gets when all volumes move to the manager. If several servers have a volume of the
/// same name, the first server in name order keeps that name, and the others' volumes get a suffix.
pub fn volume_name(parts: &ServerContents, server: &Name, volume: &str) -> String {
    let is_taken = parts.iter().any(|(other, contents)| other < server && contents.volumes.contains(volume));
    if is_taken { format!("{volume}.{server}") } else { volume.to_owned() }
}

/// Moves everything in the cluster state onto `manager`. Call it before resources such as databases are expanded into containers.
/// Returns notes about changes that the administrator should review.
pub fn consolidate(state: &mut ClusterState, manager: &ServerSpec, parts: &ServerContents) -> Result<Vec<String>> {
    let before = state.clone();
    let asked = before.containers.values().filter_map(|spec| spec.address);
    let taken = before.placements().map(|(_, at)| at.address).chain(asked).chain([manager.gateway()]).collect();
    let mut gathering = Consolidation { manager, parts, taken, ports: BTreeSet::new(), notes: rename_notes(parts) };
    state.servers = [(manager.name.clone(), Arc::new(manager.with_cordon(false)))].into_iter().collect();
    // Managed services store no data in their containers, so their placements are dropped and planned again.
    state.container_plans =
        before.container_plans.clone().into_iter().filter(|(name, _)| before.containers.contains_key(name)).collect();
    before.containers.values().try_for_each(|spec| gathering.move_container(state, ContainerSpec::clone(spec)))?;
    before.jobs.values().for_each(|spec| gathering.move_job(state, JobSpec::clone(spec)));
    for record in before.records.all() {
        state.records.insert(Arc::new(gathering.move_record(&before, Record::clone(record))?));
    }
    for mut app in before.apps.values().map(|app| api::cluster::app::AppRecord::clone(app)) {
        app.parts.iter_mut().flat_map(|part| &mut part.server).for_each(|server| server.clone_from(&manager.name));
        state.apps.insert(app.name.clone(), Arc::new(app));
    }
    state.volumes = before.volumes.values().map(|own| (own.name.clone(), gathering.move_volume(Volume::clone(own)))).collect();
    for (record, _) in crate::storage::shared::sources(&before) {
        state.records.remove(record.spec.kind(), &record.name);
        gathering.notes.push(format!("{} {} is removed, and its volumes are local", record.spec.kind().as_str(), record.name));
    }
    Ok(gathering.notes)
}

fn rename_notes(parts: &ServerContents) -> Vec<String> {
    let all =
        parts.iter().flat_map(|(server, own)| own.volumes.iter().map(move |old| (server, old, volume_name(parts, server, old))));
    all.filter(|(_, old, new)| *old != new).map(|(server, old, new)| format!("volume {old} of {server} is now {new}")).collect()
}

struct Consolidation<'a> {
    manager: &'a ServerSpec,
    parts: &'a ServerContents,
    taken: BTreeSet<Ipv4Addr>,
    ports: BTreeSet<PortRange>,
    notes: Vec<String>,
}

impl Consolidation<'_> {
    /// Whether the backup run could not save this item. What needs it must not start with empty data.
    fn lacks(&self, item: &str) -> bool {
        self.parts.values().any(|part| part.skipped.contains(item))
    }

    fn allocate_address(&mut self) -> Result<Ipv4Addr> {
        let (subnet, hint) = (self.manager.subnet, "restore each server by itself, with --server");
        let free = subnet.hosts().find(|address| self.taken.insert(*address));
        free.ok_or_else(|| Error::conflict(format!("the containers do not fit into the subnet {subnet}")).hint(hint))
    }

    /// Moves a standalone container to the manager. The instance keeps its id, because its files are restored under that id.
    fn move_container(&mut self, state: &mut ClusterState, mut spec: ContainerSpec) -> Result<()> {
        let home = &self.manager.name;
        if let Some(at) = state.container_plans.get_mut(&spec.name).and_then(|plan| Arc::make_mut(plan).placement.as_mut()) {
            self.remap_volumes(&mut spec, &at.server);
            if at.server != *home {
                (at.server, at.address, at.leases) = (home.clone(), self.allocate_address()?, Vec::new());
                self.notes.extend(spec.address.take().map(|old| format!("{} no longer has the address {old}", spec.name)));
            }
        }
        let publish = &mut Arc::make_mut(&mut spec.template).publish;
        for port in publish.extract_if(.., |port| self.ports.iter().any(|other| other.overlap(port.host_ports()).is_some())) {
            self.notes.push(format!(
                "{} no longer publishes {}, which another container has",
                spec.name,
                port.host_ports().describe()
            ));
        }
        self.ports.extend(publish.iter().map(PublishedPort::host_ports));
        spec.server = spec.server.map(|_| home.clone());
        state.containers.insert(spec.name.clone(), Arc::new(spec));
        Ok(())
    }

    fn remap_volumes(&mut self, spec: &mut ContainerSpec, server: &Name) {
        let saved = self.parts.get(server);
        let needed = spec.template.volumes().map(contents::volume).chain([contents::container(spec.name.as_str())]);
        if let Some(item) = Vec::from_iter(needed).into_iter().find(|item| self.lacks(item)) {
            spec.power = Power::Off;
            self.notes.push(format!("{} is stopped, because the restore point lacks {}", spec.name, contents::describe(&item)));
        }
        let mounts = Arc::make_mut(&mut spec.template).containers.iter_mut().flat_map(|member| &mut member.mounts);
        for mount in mounts.filter(|mount| saved.is_some_and(|own| own.volumes.contains(&mount.source))) {
            mount.source = volume_name(self.parts, server, &mount.source);
        }
        if saved.is_none() {
            spec.power = Power::Off;
            self.notes.push(format!("{} is stopped, because the restore point lacks its server {server}", spec.name));
        }
    }

    /// Moves a job to the manager. All instances of a job mount the same volume names, so the job is scaled to 0 if any of its
    /// volumes is missing or was renamed.
    fn move_job(&mut self, state: &mut ClusterState, mut spec: JobSpec) {
        let mut skipped = self.parts.values().flat_map(|part| &part.skipped).filter_map(|item| contents::volume_of(item));
        let lacks_volume = spec.template.volumes().any(|name| self.lacks(&contents::volume(name)))
            || skipped.any(|name| Slot::from_volume_name(name).is_some_and(|slot| slot.job == spec.name.as_str()));
        let is_intact = |server: &Name| {
            self.parts.contains_key(server) && spec.template.volumes().all(|name| volume_name(self.parts, server, name) == name)
        };
        if let Some(plan) = state.job_plans.get_mut(&spec.name).map(Arc::make_mut) {
            if lacks_volume || !plan.homes.iter().all(|home| is_intact(&home.server)) {
                spec.stopped |= spec.placement.global;
                let (name, count) = (&spec.name, std::mem::take(&mut spec.count));
                self.notes
                    .push(format!("job {name} is scaled from {count} to 0, because some of its volumes are renamed or missing"));
            }
            plan.placements.clear();
            plan.homes.iter_mut().for_each(|home| home.server = self.manager.name.clone());
        }
        self.restrict_to_manager(&mut spec.placement.servers);
        state.jobs.insert(spec.name.clone(), Arc::new(spec));
    }

    /// Records the manager as the server that has the volume's data. This is done even if the data is missing, in which case the
    /// volume's containers wait for it.
    fn move_volume(&mut self, mut volume: Volume) -> Volume {
        let is_shared = volume.capabilities().shared;
        volume.holder = (is_shared || volume.holder.is_some()).then(|| self.manager.name.clone());
        if is_shared {
            volume.storage = Storage::default();
        }
        self.notes.extend(volume.replication.take().map(|_| format!("volume {} no longer has copies", volume.name)));
        (volume.copies, volume.former, volume.moving, volume.failed_over) = Default::default();
        volume
    }

    fn restrict_to_manager(&self, servers: &mut Vec<Name>) {
        servers.truncate(1);
        servers.fill(self.manager.name.clone());
    }

    fn move_record(&mut self, before: &ClusterState, mut record: Record) -> Result<Record> {
        let (home, name) = (self.manager.name.clone(), &record.name);
        if matches!(record.spec, Spec::Vip(_)) {
            self.notes.push(format!("the floating IP of {name} still names its old servers"));
            return Ok(record);
        }
        self.notes.extend(record.spec.floating_ip().map(|vip| format!("{name} no longer has the floating IP {}", vip.address)));
        match &mut record.spec {
            Spec::Db(db) if !self.parts.contains_key(&db.server) => {
                db.stopped = true;
                self.notes.push(format!("db {name} is stopped, because the restore point lacks its server {}", db.server));
            }
            Spec::Db(db) => {
                if self.lacks(&contents::volume(&database_volume(name))) {
                    db.stopped = true;
                    self.notes.push(format!("db {name} is stopped, because the restore point lacks its data"));
                }
                let moved = db.allow.iter_mut().filter(|range| before.servers.values().any(|server| server.subnet == **range));
                moved.for_each(|range| *range = self.manager.subnet);
                db.allow = BTreeSet::from_iter(db.allow.drain(..)).into_iter().collect();
                let by_server = db.clients.iter_mut().filter(|client| matches!(client, api::resource::DbClient::Server(_)));
                by_server.for_each(|client| *client = api::resource::DbClient::Server(home.clone()));
                self.notes.extend(db.replica.take().map(|_| format!("db {name} no longer has a replica")));
                (db.server, db.failover) = (home, Default::default());
            }
            Spec::Endpoint(endpoint) if endpoint.server != home => {
                (endpoint.server, endpoint.address) = (home, self.allocate_address()?);
                self.notes.push(format!("endpoint {name} is now at {}", endpoint.address));
            }
            Spec::Webserver(webserver) => (webserver.server, webserver.servers, webserver.vip) = (home, Vec::new(), None),
            Spec::Lb(lb) => {
                lb.vip = None;
                self.restrict_to_manager(&mut lb.servers);
            }
            Spec::Network(network) => self.restrict_to_manager(&mut network.servers),
            _ => {}
        }
        Ok(record)
    }
}
