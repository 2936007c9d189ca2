//! Works out what a backup saves on each server, which hooks it runs, and how a proof (a test restore) checks the result.

use super::job;
use crate::storage::locality::{is_unconfirmed, is_worker};
use crate::{
    storage::volume::{accessible_from, first_server, is_shared},
    workload::template::template_of,
};
use api::{
    ClusterState, Error, Name, Result,
    backup::{
        PROOF_LABEL, Subject,
        contents::{Check, Contents, Workload},
        session::{Capture, Writer},
    },
    cluster::server::Liveness,
    network::request_chain::control_command,
    object::{ObjectKind, ObjectRef},
    plan::{Owner, Placement, Wanted},
    report::Phase,
    resource::{Backup, Db, Kind, Spec, backup::Hooks},
    spec::{ContainerSpec, PodTemplate, Power, Probe},
    volume::Volume,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// The share of a backup run that one server performs: what it saves, and which containers it freezes meanwhile.
pub struct Part {
    /// The contents of the server's snapshot, excluding images.
    pub contents: Contents,
    /// The server's data, split into groups so that no container writes to two of them. Each container is then frozen only while
    /// its own group is captured.
    pub captures: Vec<Capture>,
}

/// Returns the name and value of the assignments' section that lists the objects with a backup, if there are any. Agents keep
/// mirrors only for the volumes of these objects.
pub fn assigned_section(state: &ClusterState) -> Option<(&'static str, serde_json::Value)> {
    let backups = state.records.of_kind(Kind::Backup);
    let subjects: Vec<_> =
        backups.filter_map(|record| if let Spec::Backup(backup) = &record.spec { Some(&backup.subject) } else { None }).collect();
    (!subjects.is_empty()).then(|| (Kind::Backup.as_str(), serde_json::json!(subjects)))
}

/// Returns the servers that have data of `subject`, the object that is backed up.
pub fn servers(state: &ClusterState, subject: &Subject) -> Result<Vec<Name>> {
    let all = state.servers.keys().cloned();
    let found: Vec<_> = match subject {
        // The repository holds the cluster's keys, so no worker may open it.
        Subject::Cluster => all.filter(|server| state.servers.get(server).is_some_and(|spec| !spec.worker)).collect(),
        Subject::Container(name) | Subject::Job(name) if state.owners.contains_key(name) => {
            return Err(Error::usage(format!(
                "{name} is a managed service: back up a database as db/NAME, others with the cluster"
            )));
        }
        Subject::Container(name) => {
            let plan = state.container_plans.get(name).filter(|_| state.containers.contains_key(name));
            plan.iter().flat_map(|plan| &plan.placement).map(|at| at.server.clone()).collect()
        }
        Subject::Job(name) if state.jobs.contains_key(name) => job_servers(state, name),
        Subject::Job(_) | Subject::Config(_) | Subject::Secret(_) => Vec::new(),
        Subject::Db(name) => database(state, name).map(|db| db.server.clone()).into_iter().collect(),
        Subject::Volume(name) => {
            let holders = all.filter(|server| volumes(state, server).contains(name));
            let (unconfirmed, known): (Vec<_>, Vec<_>) = holders.partition(|server| is_unconfirmed(state, server, name));
            if known.is_empty() { unconfirmed } else { known }
        }
    };
    if found.is_empty() { Err(Error::not_found(format!("there is no {subject} on any server"))) } else { Ok(found) }
}

/// Whether `subject` is a stack's volume or container that has no server yet. A stack creates it together with its backup, whose
/// first run waits for that server.
pub fn awaits_server(state: &ClusterState, subject: &Subject) -> bool {
    let object = match subject {
        Subject::Volume(name) => ObjectRef::new(ObjectKind::Volume, name),
        Subject::Container(name) => ObjectRef::new(ObjectKind::Container, name),
        _ => return false,
    };
    let owner = state.metadata.get(&object.path()).and_then(|metadata| metadata.owner.as_ref());
    owner.is_some_and(|owner| owner.kind == ObjectKind::Stack) && servers(state, subject).is_err()
}

/// Returns the servers that have volumes of a job. A job without volumes still gets one server, which saves its settings and
/// image.
fn job_servers(state: &ClusterState, name: &Name) -> Vec<Name> {
    let homes = job::homes(state, name);
    let has_data = |server: &&Name| {
        homes.values().any(|home| home == *server) || !job::volumes(state, name, server, &volumes(state, server)).is_empty()
    };
    let found: Vec<_> = state.servers.keys().filter(has_data).cloned().collect();
    // This server receives the job's secrets and the repository's passphrase.
    let any = state.servers.keys().min_by_key(|server| (is_worker(state, server), state.liveness(server) != Liveness::Alive));
    if found.is_empty() { any.into_iter().cloned().collect() } else { found }
}

/// Whether a backup has exactly this subject.
pub fn has_backup(state: &ClusterState, subject: &Subject) -> bool {
    state.records.of_kind(Kind::Backup).any(|record| matches!(&record.spec, Spec::Backup(backup) if backup.subject == *subject))
}

/// Returns the spec of the managed database with this name.
pub fn database<'a>(state: &'a ClusterState, name: &Name) -> Option<&'a Db> {
    match &state.records.get(Kind::Db, name)?.spec {
        Spec::Db(db) => Some(db),
        _ => None,
    }
}

/// Returns the volumes that a server saves. A database replica's volume is omitted, because it is rebuilt from the primary.
fn volumes(state: &ClusterState, server: &Name) -> BTreeSet<String> {
    let mut all = state.reports.get(server).map(|report| report.usage.volumes.clone()).unwrap_or_default();
    all.retain(|name| !state.volumes.contains_key(name));
    let recorded =
        state.volumes.values().filter(|volume| !volume.deleting && saving_server(state, volume).as_ref() == Some(server));
    all.extend(recorded.map(|volume| volume.name.clone()));
    for record in state.records.of_kind(Kind::Db).filter(|record| matches!(&record.spec, Spec::Db(db) if db.server != *server)) {
        all.remove(&api::primitives::name::database_volume(&record.name));
    }
    all
}

/// Returns the server that saves a volume which is registered in the cluster state. For a shared volume, a server that runs a
/// container using the volume is preferred, because the container can be frozen there.
fn saving_server(state: &ClusterState, volume: &Volume) -> Option<Name> {
    // Like a bind mount, an external directory is not saved.
    if volume.external.is_some() {
        return None;
    }
    let (servers, user) = (accessible_from(state, volume)?, first_server(state, &volume.name));
    let best = servers.iter().min_by_key(|server| (state.liveness(server) != Liveness::Alive, Some(*server) != user));
    // If no server can access the volume, pick any. The run must fail rather than silently omit the volume.
    best.or(state.servers.keys().next_back()).cloned()
}

/// Returns the pod template that an instance runs.
pub fn template<'a>(state: &'a ClusterState, owner: Owner<'_>, at: &Placement) -> Option<&'a Arc<PodTemplate>> {
    match owner {
        Owner::Container(name) => state.containers.get(name).map(|spec| &spec.template),
        Owner::Job(name) => template_of(state.jobs.get(name)?, at.revision),
    }
}

/// The digests of a template's images.
pub fn digests(template: &PodTemplate) -> impl Iterator<Item = String> {
    template.images().filter_map(|used| used.digest.clone())
}

/// Returns the images that are needed to restore `subject`, including in a test restore.
pub fn images(state: &ClusterState, subject: &Subject, parts: &BTreeMap<Name, Part>) -> BTreeSet<String> {
    if *subject != Subject::Cluster {
        let all = parts.values().flat_map(|part| &part.contents.workloads);
        let started = all.filter(|one| one.spec.is_some() || !one.checks.is_empty()).map(|one| &one.template);
        let own = if let Subject::Job(name) = subject { job::template(state, name) } else { None };
        return started.chain(own).flat_map(|template| digests(template)).collect();
    }
    let jobs = state.jobs.values().flat_map(|job| job.history.iter().map(|old| &old.template).chain([&job.template]));
    let used = state.containers.values().map(|spec| &spec.template).chain(jobs).flat_map(|template| digests(template));
    state.images.values().filter(|image| image.unusable.is_none()).map(|image| image.digest.clone()).chain(used).collect()
}

/// Returns what `server` saves in a run of this backup.
pub fn part(state: &ClusterState, backup: &Backup, server: &Name) -> Part {
    let mut volumes = volumes(state, server);
    match &backup.subject {
        Subject::Cluster => {}
        Subject::Container(name) => {
            let mounted = state.containers.get(name).into_iter().flat_map(|spec| spec.template.volumes());
            volumes = mounted.filter(|own| volumes.contains(*own) || is_shared(state, own)).map(str::to_owned).collect();
        }
        Subject::Job(name) => volumes = job::volumes(state, name, server, &volumes),
        other => volumes = other.volume().into_iter().collect(),
    }
    let survey = Survey { state, backup, volumes: &volumes };
    let here = state.placements().filter(|(_, at)| at.server == *server && at.wanted == Wanted::Run);
    let found: Vec<_> = here.filter_map(|(owner, at)| survey.instance(owner, at)).collect();
    let captures = survey.captures(&found);
    let workloads = found.into_iter().map(|(workload, _)| workload).collect();
    let records = volumes.iter().filter_map(|name| Some((name.clone(), state.volumes.get(name)?.created))).collect();
    let image_of = |name: &String| Some((name.clone(), crate::storage::data_images::last_image(state, name)?.to_owned()));
    let built_images = volumes.iter().filter_map(image_of).collect();
    Part { contents: Contents { volumes, workloads, records, built_images, ..Contents::default() }, captures }
}

struct Survey<'a> {
    state: &'a ClusterState,
    backup: &'a Backup,
    volumes: &'a BTreeSet<String>,
}

impl Survey<'_> {
    fn instance(&self, owner: Owner<'_>, at: &Placement) -> Option<(Workload, Writer)> {
        let template = template(self.state, owner, at).filter(|template| !template.labels.contains_key(PROOF_LABEL))?;
        let (template, spec) =
            (&self.with_anonymous_volumes(template, &owner.instance_name(at), &at.server), self.saved_spec(owner, at));
        let mut mounts = template.containers.iter().flat_map(|member| &member.mounts);
        if spec.is_none() && !mounts.any(|mount| !mount.read_only && self.volumes.contains(&mount.source)) {
            return None;
        }
        // A container that only shares a volume with the backed-up workload is frozen with its own hooks, but is not checked in a
        // test restore.
        let is_subject = match &self.backup.subject {
            Subject::Container(_) => spec.is_some(),
            Subject::Job(name) => owner == Owner::Job(name),
            _ => true,
        };
        let Hooks { before, after, check } = self.hooks(template, is_subject);
        let checks = if is_subject { self.checks(owner, template, check.as_deref()) } else { Vec::new() };
        let (name, [before, after]) = (owner.instance_name(at), [before, after].map(|hook| Hooks::arguments(&hook?)));
        let writer = Writer { id: at.id, name: name.clone(), files: spec.is_some(), before, after };
        Some((Workload { name, id: at.id, template: Arc::clone(template), spec, checks }, writer))
    }

    /// Returns the template with the anonymous volumes of a job's instance added as mounts, so that they are frozen and checked
    /// like named volumes.
    fn with_anonymous_volumes(&self, template: &PodTemplate, instance: &str, server: &Name) -> Arc<PodTemplate> {
        let slot = api::volume::anonymous::Slot::from_instance_name(instance);
        let of_slot = slot.and_then(|slot| self.state.jobs.get(slot.job)?.claimed.apply(template, slot.number));
        let mut template = of_slot.unwrap_or_else(|| template.clone());
        for member in &mut template.containers {
            let anonymous = crate::storage::locality::instance_volumes(self.state, instance, server, member);
            member.mounts.extend(anonymous);
            member.slot_mounts.clear();
        }
        Arc::new(template)
    }

    /// Returns the spec of a standalone container whose writable layer is saved. A container that has exited is saved as stopped,
    /// so that it does not run again after a restore.
    fn saved_spec(&self, owner: Owner<'_>, at: &Placement) -> Option<ContainerSpec> {
        let Owner::Container(name) = owner else { return None };
        let spec = self.state.containers.get(name).filter(|spec| match &self.backup.subject {
            Subject::Cluster => !spec.remove_on_exit && !self.state.owners.contains_key(name),
            subject => *subject == Subject::Container(name.clone()),
        })?;
        let has_ended = self.state.report_of(at).is_some_and(|report| report.phase == Phase::Exited);
        Some(ContainerSpec { power: if has_ended { Power::Off } else { spec.power }, ..ContainerSpec::clone(spec) })
    }

    /// Returns the backup hooks for an instance. Hooks in the backup's spec override those in the container's labels, which
    /// override those in the image's labels.
    fn hooks(&self, template: &PodTemplate, is_subject: bool) -> Hooks {
        let image = digests(template).next().and_then(|digest| self.state.images.values().find(|image| image.digest == digest));
        let hook = |given: &Option<String>, label: &str| {
            given
                .as_ref()
                .filter(|_| is_subject)
                .or(template.labels.get(label))
                .or_else(|| image?.config.labels.get(label))
                .cloned()
        };
        let Hooks { before, after, check } = &self.backup.hooks;
        Hooks {
            before: hook(before, "roost.backup.before"),
            after: hook(after, "roost.backup.after"),
            check: hook(check, "roost.backup.check"),
        }
    }

    fn checks(&self, owner: Owner<'_>, template: &PodTemplate, check_hook: Option<&str>) -> Vec<Check> {
        let Some(given) = check_hook.map(Hooks::arguments) else {
            return self.database_checks(owner).unwrap_or_else(|| self.health_check(template).into_iter().collect());
        };
        let with = |command| self.database_checks(owner).into_iter().flatten().chain([Check::Command(command)]).collect();
        given.map(with).unwrap_or_default()
    }

    /// Returns the checks for a test restore of a managed database: the engine must start, and every database must be dumped in
    /// full.
    fn database_checks(&self, owner: Owner<'_>) -> Option<Vec<Check>> {
        let dumps = database(self.state, owner.name())?.databases.iter().map(|name| control_command(&["dump", name]));
        Some([control_command(&["ready"])].into_iter().chain(dumps).map(Check::Command).collect())
    }

    /// Returns the container's health check as a check for a test restore. Cluster backups get none: many programs cannot become
    /// healthy without a network, and would make every test restore of the cluster fail.
    fn health_check(&self, template: &PodTemplate) -> Option<Check> {
        let is_whole = template.dangerous_flags().is_empty() && template.volumes().all(|volume| self.volumes.contains(volume));
        let main = template.containers.first().filter(|_| is_whole && self.backup.subject != Subject::Cluster)?;
        match &main.checks().next()?.probe {
            Probe::Command(command) => Some(Check::Command(command.clone())),
            Probe::Tcp(port) | Probe::Http { port, .. } | Probe::Grpc { port, .. } => Some(Check::Port(*port)),
            Probe::Off => None,
        }
    }

    fn captures(&self, found: &[(Workload, Writer)]) -> Vec<Capture> {
        let empty = || Capture { limit: self.backup.hook_timeout, ..Capture::default() };
        let mut all: Vec<_> = self.volumes.iter().map(|name| Capture { volumes: [name.clone()].into(), ..empty() }).collect();
        for (workload, writer) in found {
            let mut joined = Capture { writers: vec![writer.clone()], ..empty() };
            for other in all.extract_if(.., |other| workload.template.volumes().any(|name| other.volumes.contains(name))) {
                joined.volumes.extend(other.volumes);
                joined.writers.extend(other.writers);
            }
            all.push(joined);
        }
        let recorded = |name: &String| Some((name.clone(), self.state.volumes.get(name)?.storage.clone()));
        all.iter_mut().for_each(|capture| capture.storage = capture.volumes.iter().filter_map(recorded).collect());
        all
    }
}
