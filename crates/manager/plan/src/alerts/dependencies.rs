//! Finds the cause of each problem along the dependencies between objects: site, job, database, volume and server.
//!
//! *Invariant:* a cause is another problem that was detected at the same moment, and never belongs to another project.

use super::{AlertKey, Detection, Inputs, Symptom, disks, shared_storage};
use crate::{diagnosis, resource::proxy::backends::named_workload, storage::shared};
use api::{
    ClusterState, Name,
    alert::Condition,
    object::{ObjectKind, ObjectRef},
    plan::Wanted,
    project::{ProjectId, ProjectScope},
    resource::{DbClient, Kind, Spec},
    spec::PodTemplate,
    view::ProblemKind,
};
use std::collections::{BTreeMap, BTreeSet};

/// The dependencies between objects, and the faults that they have.
struct Graph<'a> {
    inputs: &'a Inputs<'a>,
    /// The most serious fault of each object. It has no lost servers, because each project has its own key for those.
    faults: BTreeMap<ObjectRef, AlertKey>,
    /// The direct dependencies of the objects that were visited.
    edges: BTreeMap<ObjectRef, Vec<ObjectRef>>,
}

/// Gives each problem that can follow from another one the nearest fault among its dependencies as its root. A root that a detector
/// has set stays, unless it is a lost server: a database on that server may explain the problem better.
pub(super) fn link(inputs: &Inputs<'_>, found: &mut Detection) {
    let mut graph = Graph { inputs, faults: BTreeMap::new(), edges: BTreeMap::new() };
    for key in found.symptoms.keys().filter(|key| is_fault(inputs, key)) {
        graph.faults.entry(key.object.clone()).or_insert_with(|| key.clone());
    }
    graph.faults.extend(found.symptoms.keys().filter(|key| is_host_directory(key)).map(|key| (key.object.clone(), key.clone())));
    let mut of_servers = BTreeSet::new();
    for (key, symptom) in found.symptoms.iter_mut().filter(|(key, _)| can_follow(key)) {
        if symptom.root.as_ref().is_some_and(|root| root.condition != Condition::ServerLost) {
            continue;
        }
        let Some(root) = graph.cause_of(key) else { continue };
        if root.object.kind == ObjectKind::Server && root.condition != Condition::ServerLost {
            of_servers.insert(root.clone());
        }
        symptom.root = Some(root);
    }
    // The description of a server's fault can name other projects' objects, so only the project `default` has it.
    for key in of_servers {
        let summary = format!("server {} has a fault", key.object.name);
        let cause = format!("its condition is {}, and the cluster's administrators have the details", key.condition.as_str());
        found.symptoms.entry(key).or_insert_with(|| Symptom::new(summary, cause, "roost ls".to_owned()));
    }
}

/// Whether a problem can break the objects that depend on its own.
fn is_fault(inputs: &Inputs<'_>, key: &AlertKey) -> bool {
    match key.condition {
        Condition::ServerLost => false,
        Condition::DiskFull => disks::is_full(inputs, &key.object) || shared_storage::is_full(inputs, &key.object),
        Condition::Overloaded => true,
        condition => condition.is_critical(),
    }
}

/// Whether a workload cannot write to a host directory. That explains its other problems, and follows from none.
fn is_host_directory(key: &AlertKey) -> bool {
    key.condition == Condition::DiskFailing && matches!(key.object.kind, ObjectKind::Job | ObjectKind::Container)
}

/// Whether the repair of a dependency could end a problem.
fn can_follow(key: &AlertKey) -> bool {
    use Condition::{CertificateExpiring, DiskFull, QuotaNearlyUsed, RunFailed, ServerLost};
    !matches!(key.condition, ServerLost | RunFailed | DiskFull | CertificateExpiring | QuotaNearlyUsed)
        && !matches!(key.condition, Condition::SecurityUpdate | Condition::UpdatesUnknown)
        && !is_host_directory(key)
}

fn server(name: &Name) -> ObjectRef {
    ObjectRef::new(ObjectKind::Server, name)
}

/// Returns the job or container with this name, or the database if the container is its primary.
pub(super) fn workload(state: &ClusterState, name: &Name) -> ObjectRef {
    if state.jobs.contains_key(name) {
        ObjectRef::new(ObjectKind::Job, name)
    } else if state.records.get(Kind::Db, name).is_some() {
        ObjectRef::new(Kind::Db, name)
    } else {
        ObjectRef::new(ObjectKind::Container, name)
    }
}

/// Returns the databases that allow a workload by its name, or whose host name is in one of its variables.
fn databases(state: &ClusterState, name: &Name, template: &PodTemplate) -> Vec<ObjectRef> {
    let domain = state.cluster.as_ref().map_or("internal", |cluster| cluster.domain.as_str());
    let suffix = format!(".{domain}");
    let values = template.containers.iter().flat_map(|container| container.env.values());
    let words = values.flat_map(|text| text.split(|c: char| !c.is_alphanumeric() && !"-_.".contains(c)));
    let hosts: BTreeSet<&str> = words.map(|word| word.strip_suffix(suffix.as_str()).unwrap_or(word)).collect();
    let is_own = |client: &DbClient| matches!(client, DbClient::Job(own) | DbClient::Container(own) if own == name);
    let used = state.records.in_scope(Kind::Db, ProjectScope::One(name.project())).filter(|record| {
        hosts.contains(record.name.local()) || matches!(&record.spec, Spec::Db(db) if db.clients.iter().any(is_own))
    });
    used.map(|record| ObjectRef::new(Kind::Db, &record.name)).collect()
}

/// Returns a site's backends, and then the containers of its web servers. The site is served without those on lost servers.
fn of_site(state: &ClusterState, stored: &str) -> Vec<ObjectRef> {
    let (mut backends, mut proxies) = (Vec::new(), Vec::new());
    for (webserver, site) in state.site_entries(stored) {
        backends.extend(site.backends().filter_map(|backend| named_workload(state, &backend)));
        let owned = state.owners.iter().filter(|(_, (kind, of))| *kind == Kind::Webserver && of == webserver);
        let is_up = |name: &&Name| state.placements_named(name).all(|(_, one)| state.outage(&one.server).is_none());
        proxies.extend(owned.map(|(name, _)| name).filter(is_up));
    }
    backends.into_iter().chain(proxies).map(|name| workload(state, name)).collect()
}

/// Returns a volume's share or pool, and the server that has its data.
fn of_volume(state: &ClusterState, name: &str) -> Vec<ObjectRef> {
    let Some(volume) = state.volumes.get(name) else { return Vec::new() };
    let source = volume.storage.source.as_ref().and_then(|source| shared::find(state, source));
    let source = source.map(|record| ObjectRef::new(record.spec.kind(), &record.name));
    source.into_iter().chain(volume.holder.as_ref().map(server)).collect()
}

impl Graph<'_> {
    /// Searches depth first, and so tries a workload's data with its servers before the servers of the workload itself. The search
    /// passes objects without a problem, because a job's own checks often pass while its database is down.
    fn cause_of(&mut self, key: &AlertKey) -> Option<AlertKey> {
        // Two faults of a server that responds are independent.
        if key.object.kind == ObjectKind::Server {
            return self.inputs.lost(&key.object.parsed_name()?, key.project);
        }
        let (mut pending, mut seen) = (Vec::from_iter(self.replica_server(key)), BTreeSet::new());
        pending.push(key.object.clone());
        while let Some(object) = pending.pop() {
            if !seen.insert(object.clone()) {
                continue;
            }
            if let Some(fault) = self.fault_of(&object, key.project).filter(|fault| fault != key) {
                return Some(fault);
            }
            let next = self.edges.remove(&object).unwrap_or_else(|| self.dependencies(&object));
            pending.extend(next.iter().rev().cloned());
            self.edges.insert(object, next);
        }
        None
    }

    /// Returns the server of a database's replica, if the problem is about that replica.
    fn replica_server(&self, key: &AlertKey) -> Option<ObjectRef> {
        if key.condition != Condition::ReplicaBehind || key.object.kind != ObjectKind::Other(Kind::Db) {
            return None;
        }
        let record = self.inputs.state.records.get(Kind::Db, &key.object.parsed_name()?)?;
        if let Spec::Db(db) = &record.spec { db.replica.as_ref().map(server) } else { None }
    }

    /// Returns the alert of an object's fault, as this project sees it. Each project has its own alert for a server's fault.
    fn fault_of(&self, object: &ObjectRef, project: ProjectId) -> Option<AlertKey> {
        let fault = self.faults.get(object).cloned();
        if object.kind != ObjectKind::Server {
            return fault.filter(|fault| fault.project == project);
        }
        self.inputs.lost(&object.parsed_name()?, project).or_else(|| fault.map(|fault| AlertKey { project, ..fault }))
    }

    /// Returns an object's direct dependencies, in the order in which they are suspected.
    fn dependencies(&self, object: &ObjectRef) -> Vec<ObjectRef> {
        let state = self.inputs.state;
        match object.kind {
            ObjectKind::Site => of_site(state, &object.name),
            ObjectKind::Job | ObjectKind::Container => {
                object.parsed_name().map(|name| self.of_workload(&name)).unwrap_or_default()
            }
            ObjectKind::Other(Kind::Db) => vec![ObjectRef::new(ObjectKind::Container, &object.name)],
            ObjectKind::Volume => of_volume(state, &object.name),
            _ => Vec::new(),
        }
    }

    fn of_workload(&self, name: &Name) -> Vec<ObjectRef> {
        let state = self.inputs.state;
        let of_job = state.jobs.get(name).map(|spec| &spec.template);
        let Some(template) = of_job.or_else(|| state.containers.get(name).map(|spec| &spec.template)) else { return Vec::new() };
        // The variables of a managed service's container are Roost's own, and name no database that it needs.
        let mut all = if state.owners.contains_key(name) { Vec::new() } else { databases(state, name, template) };
        let services = template.after.iter().filter(|after| !after.awaits_completion_of(&after.name));
        all.extend(services.map(|after| workload(state, &after.name)));
        all.extend(template.volumes().map(|volume| ObjectRef::new(ObjectKind::Volume, volume)));
        all.extend(self.suspected_servers(name));
        all
    }

    /// Returns the servers that could explain a workload's problem. None can if an instance also fails on a server without a fault.
    fn suspected_servers(&self, name: &Name) -> BTreeSet<ObjectRef> {
        let (state, now) = (self.inputs.state, self.inputs.now);
        let findings = state.job_plans.get(name).into_iter().flat_map(|plan| diagnosis::of_instances(state, plan, now));
        let failing = findings.filter(|(_, found)| found.diagnosis.problem == Some(ProblemKind::Failing));
        let failing: BTreeSet<&Name> = failing.map(|(one, _)| &one.server).collect();
        if failing.iter().any(|name| self.fault_of(&server(name), ProjectId::DEFAULT).is_none()) {
            return BTreeSet::new();
        }
        let running = state.placements_named(name).filter(|(_, one)| one.wanted == Wanted::Run);
        let suspected: BTreeSet<&Name> = if failing.is_empty() { running.map(|(_, one)| &one.server).collect() } else { failing };
        suspected.into_iter().map(server).collect()
    }
}
