//! The routes for services and checks: those that running containers and jobs offer, and external ones.

use super::{
    JsonResult, containers,
    published_ports::whole_job,
    write::{Decision, DryRun, change},
};
use crate::{Control, access::Actor};
use api::{
    Error, Name, Target,
    cluster::store_key,
    path,
    report::CheckState,
    spec::{ContainerSpec, JobSpec, OfferChange},
    view::{ChangeSummary, PublishRequest, ServiceKind, ServiceView},
};
use axum::{
    Extension, Json, Router,
    extract::{Path, Query, State},
    routing::{delete, get, post},
};
use discovery::{Command, Deregistration, Origin, Probe, Request, Status};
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
    let mut all = plan::services(&control.cache.current().state);
    all.extend(registered_views(&control.discovery.feed().current()));
    all.sort_by(|a, b| (a.kind, &a.name, &a.container).cmp(&(b.kind, &b.name, &b.container)));
    all.iter_mut().for_each(|row| actor.redact_service(row));
    Json(all)
}

/// Lists the services and checks that users or Consul clients have registered.
fn registered_views(state: &discovery::State) -> Vec<ServiceView> {
    let line = |kind, name: &str, status| ServiceView {
        kind,
        name: name.to_owned(),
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

async fn publish(State(control): State<Control>, Body(request): Body<PublishRequest>) -> JsonResult<ChangeSummary> {
    let registration = crate::discovery::publish::registration(&request)?;
    let (name, at) = (&request.name, format!("{}:{}", request.host, request.port));
    let what = if request.check.is_some() { "check" } else { "service" };
    submit(&control, vec![Command::Register(registration)], format!("publish {what} {name} at {at}")).await
}

/// The query parameters for deregistering a service or check.
#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "Withdrawing")]
pub struct WithdrawQuery {
    /// Whether the name refers to a service or a check.
    kind: ServiceKind,
}

async fn withdraw(
    State(control): State<Control>,
    Path(name): Path<Name>,
    Query(query): Query<WithdrawQuery>,
) -> JsonResult<ChangeSummary> {
    let state = control.discovery.feed().current();
    let name = name.as_str();
    let (what, found): (_, Vec<Deregistration>) = match query.kind {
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
        return Err(Error::not_found(format!("no {what} {name} was published")).hint("see: roost service list").into());
    }
    submit(&control, found.into_iter().map(Command::Deregister).collect(), format!("withdraw {what} {name}")).await
}

async fn submit(control: &Control, commands: Vec<Command>, summary: String) -> JsonResult<ChangeSummary> {
    let outcomes = control.discovery.submit(commands).await?;
    outcomes.into_iter().map(Result::from).collect::<Result<Vec<_>, Error>>()?;
    Ok(Json(ChangeSummary { revision: 0, unchanged: false, summary: vec![summary] }))
}

async fn offer(
    State(control): State<Control>,
    Path(target): Path<String>,
    Query(query): Query<DryRun>,
    Body(offering): Body<OfferChange>,
) -> JsonResult<ChangeSummary> {
    let target: Target = target.parse()?;
    let changed = change(&control, query.dry_run, |cached| {
        if let Some(spec) = whole_job(cached, &target) {
            require_services(&offering, &spec.offers, &target, "roost job delete")?;
            let fresh = JobSpec { offers: spec.offers.with_change(&offering, &format!("job {target}"))?, ..JobSpec::clone(spec) };
            return offering_decision(&offering, &target, fresh == **spec).put(
                cached,
                store_key::for_name(store_key::JOBS, &spec.name),
                &Arc::new(fresh),
            );
        }
        let spec = containers::find_standalone(cached, &target)?;
        require_services(&offering, &spec.offers, &target, "roost rm")?;
        let offers = spec.offers.with_change(&offering, &format!("container {target}"))?;
        let fresh = ContainerSpec { offers, ..ContainerSpec::clone(&spec) };
        offering_decision(&offering, &target, fresh == *spec).put(
            cached,
            store_key::for_name(store_key::CONTAINERS, &spec.name),
            &Arc::new(fresh),
        )
    });
    Ok(Json(changed.await?))
}

/// Rejects a request to withdraw all services of a container or job that offers none. The user may have expected the effect of
/// `docker service rm`, which deletes the workload.
fn require_services(offering: &OfferChange, offers: &api::spec::Offers, target: &Target, delete: &str) -> api::Result<()> {
    if matches!(offering, OfferChange::WithdrawService(None)) && offers.services.is_empty() {
        let error = Error::not_found(format!("{target} offers no service, so nothing was removed"));
        return Err(error.hint(format!("to delete {target} itself: {delete} {target}")));
    }
    Ok(())
}

fn offering_decision(offering: &OfferChange, target: &Target, is_unchanged: bool) -> Decision {
    let what = match offering {
        OfferChange::Service { name, .. } => format!("offer service {name} of {target}"),
        OfferChange::WithdrawService(Some(name)) => format!("withdraw service {name} of {target}"),
        OfferChange::WithdrawService(None) => format!("withdraw all services of {target}"),
        OfferChange::Check { name, .. } => format!("check {target} by {name}"),
        OfferChange::WithdrawCheck(name) => format!("remove check {name} of {target}"),
    };
    if is_unchanged { Decision::unchanged(format!("{target} needs no change")) } else { Decision::with_summary(what) }
}
