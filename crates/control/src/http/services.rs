//! Services that containers and jobs offer, and checks of them, changed while they run.

use super::{
    Answer, containers,
    publish::whole_job,
    write::{Decision, Trying, change},
};
use crate::{Control, access::Actor};
use api::{
    Error, Name, Target, key, path,
    report::CheckState,
    spec::{ContainerSpec, JobSpec, Offering},
    view::{Changed, PublishRequest, ServiceKind, ServiceView},
};
use axum::{
    Extension, Json, Router,
    extract::{Path, Query, State},
    routing::{delete, get, post},
};
use discovery::{Command, Origin, Probe, Request, Status, Withdrawal};
use schemars::JsonSchema;
use serde::Deserialize;
use std::sync::Arc;
use wire::server::Body;

pub fn routes() -> Router<Control> {
    Router::new()
        .route(path::SERVICES, get(list).post(publish))
        .route(&format!("{}/{{name}}", path::SERVICES), delete(withdraw))
        .route(&format!("{}/{{target}}/offers", path::CONTAINERS), post(offer))
}

async fn list(State(control): State<Control>, Extension(actor): Extension<Actor>) -> Json<Vec<ServiceView>> {
    let mut all = plan::services(&control.world.now().snapshot);
    all.extend(registered(&control.discovery.feed().now()));
    all.sort_by(|a, b| (a.kind, &a.name, &a.container).cmp(&(b.kind, &b.name, &b.container)));
    all.iter_mut().for_each(|row| actor.redact_service(row));
    Json(all)
}

/// What was registered, by people or by programs that know a Consul.
fn registered(state: &discovery::State) -> Vec<ServiceView> {
    let line = |kind, name: &str, status| ServiceView {
        kind,
        name: name.to_owned(),
        container: None,
        server: None,
        address: None,
        tags: Vec::new(),
        probe: None,
        state: Some(seen(status)),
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

const fn seen(status: Status) -> CheckState {
    match status {
        Status::Passing => CheckState::Passing,
        Status::Warning => CheckState::Warning,
        Status::Critical => CheckState::Critical,
    }
}

async fn publish(State(control): State<Control>, Body(request): Body<PublishRequest>) -> Answer<Changed> {
    let registration = crate::discovery::publish::registration(&request)?;
    let (name, at) = (&request.name, format!("{}:{}", request.host, request.port));
    let what = if request.check.is_some() { "check" } else { "service" };
    submit(&control, vec![Command::Register(registration)], format!("publish {what} {name} at {at}")).await
}

/// Which of the two is withdrawn.
#[derive(Deserialize, JsonSchema)]
pub struct Withdrawing {
    /// A service or a check.
    kind: ServiceKind,
}

async fn withdraw(State(control): State<Control>, Path(name): Path<Name>, Query(query): Query<Withdrawing>) -> Answer<Changed> {
    let state = control.discovery.feed().now();
    let name = name.as_str();
    let (what, found): (_, Vec<Withdrawal>) = match query.kind {
        ServiceKind::Service => {
            let all = state.services.iter().map(|(_, row)| &row.value);
            let own = all.filter(|service| service.origin == Origin::Registered && service.name == name);
            let gone = own.map(|own| Withdrawal { node: own.node.clone(), service: Some(own.id.clone()), check: None });
            ("service", gone.collect())
        }
        ServiceKind::Check => {
            let all = state.checks.iter().map(|(_, row)| &row.value);
            let own = all.filter(|check| check.origin == Origin::Registered && check.name == name);
            let gone = own.map(|own| Withdrawal { node: own.node.clone(), service: None, check: Some(own.id.clone()) });
            ("check", gone.collect())
        }
    };
    if found.is_empty() {
        return Err(Error::not_found(format!("no {what} {name} was published")).hint("see: roost service list").into());
    }
    submit(&control, found.into_iter().map(Command::Deregister).collect(), format!("withdraw {what} {name}")).await
}

async fn submit(control: &Control, commands: Vec<Command>, said: String) -> Answer<Changed> {
    let outcomes = control.discovery.submit(commands).await?;
    outcomes.into_iter().map(Result::from).collect::<Result<Vec<_>, Error>>()?;
    Ok(Json(Changed { revision: 0, unchanged: false, summary: vec![said] }))
}

async fn offer(
    State(control): State<Control>,
    Path(target): Path<String>,
    Query(trying): Query<Trying>,
    Body(offering): Body<Offering>,
) -> Answer<Changed> {
    let target: Target = target.parse()?;
    let changed = change(&control, trying.dry_run, |world| {
        if let Some(spec) = whole_job(world, &target) {
            require_services(&offering, &spec.offers, &target, "roost job delete")?;
            let fresh = JobSpec { offers: spec.offers.changed(&offering, &format!("job {target}"))?, ..JobSpec::clone(spec) };
            return said(&offering, &target, fresh == **spec).put(world, key::of(key::JOBS, &spec.name), &Arc::new(fresh));
        }
        let spec = containers::lone(world, &target)?;
        require_services(&offering, &spec.offers, &target, "roost rm")?;
        let offers = spec.offers.changed(&offering, &format!("container {target}"))?;
        let fresh = ContainerSpec { offers, ..ContainerSpec::clone(&spec) };
        said(&offering, &target, fresh == *spec).put(world, key::of(key::CONTAINERS, &spec.name), &Arc::new(fresh))
    });
    Ok(Json(changed.await?))
}

/// Refuses to withdraw all services when there are none. `docker service rm` looks the same, and deletes the workload.
fn require_services(offering: &Offering, offers: &api::spec::Offers, target: &Target, delete: &str) -> api::Result<()> {
    if matches!(offering, Offering::WithdrawService(None)) && offers.services.is_empty() {
        let error = Error::not_found(format!("{target} offers no service, so nothing was removed"));
        return Err(error.hint(format!("to delete {target} itself: {delete} {target}")));
    }
    Ok(())
}

fn said(offering: &Offering, target: &Target, same: bool) -> Decision {
    let what = match offering {
        Offering::Service { name, .. } => format!("offer service {name} of {target}"),
        Offering::WithdrawService(Some(name)) => format!("withdraw service {name} of {target}"),
        Offering::WithdrawService(None) => format!("withdraw all services of {target}"),
        Offering::Check { name, .. } => format!("check {target} by {name}"),
        Offering::WithdrawCheck(name) => format!("remove check {name} of {target}"),
    };
    if same { Decision::unchanged(format!("{target} needs no change")) } else { Decision::saying(what) }
}
