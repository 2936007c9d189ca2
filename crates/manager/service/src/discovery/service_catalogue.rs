//! Services and checks: those that running containers and jobs offer, and external ones.

use crate::{
    discovery::{Discovery, publish},
    workloads::containers::{find_standalone, whole_job},
};
use admit::Actor;
use api::{
    Error, Name, Result, Target,
    collections::Order as _,
    project::{ProjectId, ProjectScope},
    report::CheckState,
    spec::{ContainerSpec, JobSpec, OfferChange, Offers},
    view::{ChangeSummary, PublishRequest, ServiceKind, ServiceView},
};
use cluster::{Cluster, Stored, Transaction};
use discovery::{Command, Deregistration, Origin, Probe, Request, Status};

/// Lists, publishes and withdraws services and checks. Cheap to clone.
#[derive(Clone)]
pub struct ServiceCatalogue {
    cluster: Cluster,
    discovery: Discovery,
}

impl ServiceCatalogue {
    pub fn new(cluster: &Cluster, discovery: &Discovery) -> Self {
        Self { cluster: cluster.clone(), discovery: discovery.clone() }
    }

    /// Lists the services and checks in the actor's scope, without the values that the actor may not read.
    pub fn list(&self, actor: &Actor) -> Vec<ServiceView> {
        let mut all = plan::services(&self.cluster.state(), actor.scope);
        let projects = if actor.scope == ProjectScope::All { self.discovery.projects() } else { vec![actor.scope.project()] };
        all.extend(projects.into_iter().flat_map(|project| registered_views(project, &self.discovery.current(project))));
        all.order_by(|a, b| (a.kind, &a.name, &a.container).cmp(&(b.kind, &b.name, &b.container)));
        all
    }

    /// Registers an external service or check.
    pub async fn publish(&self, _actor: &Actor, request: &PublishRequest) -> Result<ChangeSummary> {
        let registration = publish::registration(request)?;
        let (name, at) = (&request.name, format!("{}:{}", request.host, request.port));
        let what = if request.check.is_some() { "check" } else { "service" };
        self.submit(name.project(), vec![Command::Register(registration)], format!("publish {what} {name} at {at}")).await
    }

    /// Deregisters every external service or check of this name.
    pub async fn withdraw(&self, _actor: &Actor, name: &Name, kind: ServiceKind) -> Result<ChangeSummary> {
        let (project, name) = ProjectId::split(name.as_str());
        let state = self.discovery.current(project);
        let (what, found): (_, Vec<Deregistration>) = match kind {
            ServiceKind::Service => {
                let all = state.services.iter().map(|(_, row)| &row.value);
                let own = all.filter(|service| service.origin == Origin::Registered && service.name == name);
                let gone = own.map(|own| Deregistration { node: own.node.clone(), service: Some(own.id.clone()), check: None });
                ("service", gone.collect())
            }
            ServiceKind::Check => {
                let all = state.checks.iter().map(|(_, row)| &row.value);
                let own = all.filter(|check| check.origin == Origin::Registered && check.name == name);
                let gone = own.map(|own| Deregistration { node: own.node.clone(), service: None, check: Some(own.id.clone()) });
                ("check", gone.collect())
            }
        };
        if found.is_empty() {
            return Err(Error::not_found(format!("no {what} {name} was published")).hint("see: roost service list"));
        }
        self.submit(project, found.into_iter().map(Command::Deregister).collect(), format!("withdraw {what} {name}")).await
    }

    async fn submit(&self, project: ProjectId, commands: Vec<Command>, summary: String) -> Result<ChangeSummary> {
        let outcomes = self.discovery.of(project)?.submit(commands).await?;
        outcomes.into_iter().map(Result::from).collect::<Result<Vec<_>, Error>>()?;
        Ok(ChangeSummary { summary: vec![summary], ..ChangeSummary::default() })
    }

    /// Changes the services and checks that a job or a standalone container offers.
    pub async fn offer(&self, actor: &Actor, target: &Target, change: &OfferChange, dry_run: bool) -> Result<ChangeSummary> {
        let changed = self.cluster.transact(actor, dry_run, |txn| {
            stage_offer(txn, target, change)?;
            txn.note(if txn.has_writes() { describe(change, target) } else { format!("{target} needs no change") });
            Ok(())
        });
        changed.await
    }
}

fn stage_offer(txn: &mut Transaction, target: &Target, change: &OfferChange) -> Result<()> {
    let cached = txn.cached();
    if let Some(spec) = whole_job(&cached, target) {
        require_services(change, &spec.offers, target, "roost job delete")?;
        let offers = spec.offers.with_change(change, &format!("job {target}"))?;
        admit::references::check_not_owned(&cached.state, spec.name.as_str())?;
        return put_if_changed(txn, &**spec, &JobSpec { offers, ..JobSpec::clone(spec) });
    }
    let spec = find_standalone(&cached, target)?;
    require_services(change, &spec.offers, target, "roost rm")?;
    let offers = spec.offers.with_change(change, &format!("container {target}"))?;
    admit::transfer::check_not_transferring(&cached.state, spec.name.as_str())?;
    put_if_changed(txn, &*spec, &ContainerSpec { offers, ..ContainerSpec::clone(&spec) })
}

fn put_if_changed<T: Stored + PartialEq>(txn: &mut Transaction, before: &T, after: &T) -> Result<()> {
    if before == after { Ok(()) } else { txn.put(after) }
}

/// Rejects a request to withdraw all services of a container or job that offers none. The user may have expected the effect of
/// `docker service rm`, which deletes the workload.
fn require_services(change: &OfferChange, offers: &Offers, target: &Target, delete: &str) -> Result<()> {
    if matches!(change, OfferChange::WithdrawService(None)) && offers.services.is_empty() {
        let error = Error::not_found(format!("{target} offers no service, so nothing was removed"));
        return Err(error.hint(format!("to delete {target} itself: {delete} {target}")));
    }
    Ok(())
}

fn describe(change: &OfferChange, target: &Target) -> String {
    match change {
        OfferChange::Service { name, .. } => format!("offer service {name} of {target}"),
        OfferChange::WithdrawService(Some(name)) => format!("withdraw service {name} of {target}"),
        OfferChange::WithdrawService(None) => format!("withdraw all services of {target}"),
        OfferChange::Check { name, .. } => format!("check {target} by {name}"),
        OfferChange::WithdrawCheck(name) => format!("remove check {name} of {target}"),
    }
}

/// Lists the services and checks that users or Consul clients have registered.
fn registered_views(project: ProjectId, state: &discovery::State) -> Vec<ServiceView> {
    let line = |kind, name: &str, status| ServiceView {
        kind,
        name: project.prefix() + name,
        container: None,
        server: None,
        address: None,
        tags: Vec::new(),
        probe: None,
        state: Some(check_state(status)),
        output: None,
    };
    let instances = state.groups().flat_map(|(_, group)| group.instances());
    let services = instances.filter(|one| one.service.origin == Origin::Registered).map(|one| ServiceView {
        address: Some(format!("{}:{}", one.address(), one.service.port)),
        tags: one.service.tags.clone(),
        ..line(ServiceKind::Service, &one.service.name, one.status)
    });
    let checks = state.checks.iter().map(|(_, row)| &row.value).filter(|check| check.origin == Origin::Registered);
    let checks = checks.map(|check| ServiceView {
        address: check.probe.as_ref().map(|probe| match probe {
            Probe::Tcp(address) => format!("tcp {address}"),
            Probe::Http(Request { url, grpc: Some(service), .. }) => {
                format!("grpc {url}/{service}").trim_end_matches('/').to_owned()
            }
            Probe::Http(request) => format!("http {}", request.url),
        }),
        output: (!check.output.is_empty()).then(|| check.output.clone()),
        ..line(ServiceKind::Check, &check.name, check.status)
    });
    services.chain(checks).collect()
}

const fn check_state(status: Status) -> CheckState {
    match status {
        Status::Passing => CheckState::Passing,
        Status::Warning => CheckState::Warning,
        Status::Critical => CheckState::Critical,
    }
}
