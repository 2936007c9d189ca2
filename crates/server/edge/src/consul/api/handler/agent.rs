//! Handles `/v1/agent`: information about this endpoint, and the services and checks that are registered with it.

use super::{
    agent_health::{self, MAINTENANCE},
    identity,
};
use crate::consul::api::{
    Context, Reply,
    blocking_query::{Topic, read},
    reply::matches_filter,
    request::{
        body::{CheckDefinition, ServiceDefinition},
        fields::NoOtherFields,
    },
    views::{CheckView, ServiceView},
};
use discovery::{Check, Command, Deregistration, Node, Registration, Report, Service, State, Status};
use model::{Error, Result};
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::{collections::BTreeMap, net::IpAddr};

/// Handles a request below `/v1/agent`.
pub async fn handle(ctx: &Context<'_>, path: &[&str]) -> Result<Reply> {
    let put = ctx.call.is_put();
    match path {
        ["self"] => identity::agent(ctx),
        ["members"] => identity::members(ctx).await,
        ["health", "service", by @ ("name" | "id"), ..] => agent_health::handle(ctx, by).await,
        ["services"] => read(ctx, Topic::Health, |state| services(ctx, state)).await,
        ["checks"] => read(ctx, Topic::Health, |state| checks(ctx, state)).await,
        ["service", "register"] if put => register_service(ctx).await,
        ["service", "deregister", ..] if put => {
            deregister(ctx, |id| Deregistration { service: Some(id), ..Deregistration::default() }).await
        }
        ["service", "maintenance", ..] if put => set_maintenance(ctx, ctx.call.path_after(4)).await,
        ["maintenance"] if put => set_maintenance(ctx, "").await,
        ["service", ..] if !put => {
            let key = format!("{}/{}", ctx.node(), ctx.call.path_after(3));
            read(ctx, Topic::Instance(&key), |state| service(ctx, state)).await
        }
        ["check", "register"] if put => register_check(ctx).await,
        ["check", "deregister", ..] if put => {
            deregister(ctx, |id| Deregistration { check: Some(id), ..Deregistration::default() }).await
        }
        ["check", verb @ ("pass" | "warn" | "fail" | "update"), ..] if put => report(ctx, verb).await,
        ["join", ..] | ["leave"] | ["force-leave", ..] | ["reload"] if put => {
            Ok(Reply::text(501, "endpoints follow the manager by themselves: there is nothing to join, leave or reload"))
        }
        _ => Err(ctx.call.unknown_route()),
    }
}

impl Context<'_> {
    /// Returns the name of the node that this endpoint acts as the agent for.
    fn node(&self) -> &str {
        &self.endpoint.options.node
    }
}

/// Replies with a JSON object of the entries by id, leaving out those that do not match the request's filter.
fn by_id<T: Serialize>(ctx: &Context<'_>, mut entries: BTreeMap<&str, T>) -> Result<Reply> {
    let filter = ctx.call.filter()?;
    entries.retain(|_, entry| matches_filter(filter.as_ref(), entry));
    Reply::json(ctx.call, &entries)
}

fn services(ctx: &Context<'_>, state: &State) -> Result<Reply> {
    let below = format!("{}/", ctx.node());
    let datacenter = Some(ctx.endpoint.options.datacenter.as_str());
    by_id(ctx, state.services.with_prefix(&below).map(|(_, row)| (row.id.as_str(), ServiceView::new(row, datacenter))).collect())
}

fn checks(ctx: &Context<'_>, state: &State) -> Result<Reply> {
    let below = format!("{}/", ctx.node());
    by_id(ctx, state.checks.with_prefix(&below).map(|(_, row)| (row.id.as_str(), CheckView::from_state(row, state))).collect())
}

fn service(ctx: &Context<'_>, state: &State) -> Result<Reply> {
    let id = ctx.call.path_after(3);
    let found = state.services.get(&format!("{}/{id}", ctx.node()));
    let found = found.ok_or_else(|| {
        Error::not_found(format!("unknown service ID {id:?}. Ensure that the service ID is passed, not the service name."))
    })?;
    let hash = format!("{:x}", found.stamp.modified);
    let mut view = json!(ServiceView::new(found, Some(&ctx.endpoint.options.datacenter)));
    view["ContentHash"] = json!(hash);
    Ok(Reply::json(ctx.call, &view)?.with_hash(&hash))
}

impl Context<'_> {
    /// Returns the node that this endpoint acts as the agent for, or `None` if that node is already registered.
    fn unregistered_node(&self) -> Option<Node> {
        let unknown = self.endpoint.replica.current().nodes.get(self.node()).is_none();
        let address = self.endpoint.options.address.to_string();
        unknown.then(|| Node { name: self.node().to_owned(), address, ..Node::default() })
    }

    /// Returns the current status of one of this agent's checks, or `None` if the check does not exist.
    fn check_status(&self, id: &str) -> Option<Status> {
        self.endpoint.replica.current().checks.get(&format!("{}/{id}", self.node())).map(|check| check.status)
    }

    /// Returns the default address for a service that registers without one. This is the client's address, because the client
    /// runs in its own container rather than on the agent's machine. For a local client the result is empty.
    fn client_address(&self) -> String {
        let (from, own): (IpAddr, IpAddr) = (self.call.from, self.endpoint.options.address);
        if from.is_loopback() || from == own { String::new() } else { from.to_string() }
    }

    async fn submit(&self, command: Command) -> Result<Reply> {
        self.endpoint.writer.submit(command).await.map(|_| Reply::empty())
    }
}

async fn register_service(ctx: &Context<'_>) -> Result<Reply> {
    let given: ServiceDefinition = ctx.call.json()?;
    let mut service = given.to_service(ctx.node())?;
    if service.address.is_empty() {
        service.address = ctx.client_address();
    }
    let checks = service_checks(ctx, &given, &service)?;
    let replace_checks = ctx.call.has("replace-existing-checks");
    ctx.submit(Command::Register(Registration { node: ctx.unregistered_node(), service: Some(service), checks, replace_checks }))
        .await
}

/// Converts the checks in a service registration. A check without an id or name gets one based on the service's id or name.
fn service_checks(ctx: &Context<'_>, given: &ServiceDefinition, service: &Service) -> Result<Vec<Check>> {
    let all: Vec<&CheckDefinition> = given.check.iter().chain(&given.checks).filter(|check| !check.is_empty()).collect();
    let named = |(number, given): (usize, &&CheckDefinition)| {
        let mut given = CheckDefinition { serviceid: service.id.clone(), ..(*given).clone() };
        if given.checkid.is_empty() && given.id.is_empty() {
            let number = if all.len() > 1 { format!(":{}", number + 1) } else { String::new() };
            given.checkid = format!("service:{}{number}", service.id);
        }
        if given.name.is_empty() {
            given.name = format!("Service '{}' check", service.name);
        }
        given.to_agent_check(ctx.node(), |id| ctx.check_status(id))
    };
    all.iter().enumerate().map(named).collect()
}

async fn register_check(ctx: &Context<'_>) -> Result<Reply> {
    let given: CheckDefinition = ctx.call.json()?;
    let check = given.to_agent_check(ctx.node(), |id| ctx.check_status(id))?;
    ctx.submit(Command::Register(Registration { node: ctx.unregistered_node(), checks: vec![check], ..Registration::default() }))
        .await
}

async fn deregister(ctx: &Context<'_>, request: impl FnOnce(String) -> Deregistration) -> Result<Reply> {
    let id = ctx.call.path_after(4);
    if id.is_empty() {
        return Err(Error::usage("the path has no id at its end"));
    }
    let what = request(id.to_owned());
    let state = ctx.endpoint.replica.current();
    let key = format!("{}/{id}", ctx.node());
    if state.services.get(&key).is_none() && state.checks.get(&key).is_none() {
        return Err(Error::not_found(format!("unknown ID {id:?}: nothing of this id is registered here")));
    }
    ctx.submit(Command::Deregister(Deregistration { node: ctx.node().to_owned(), ..what })).await
}

/// Enables or disables maintenance mode for a service, or for the whole node if `service` is empty. As in Consul, maintenance
/// mode is a check that is always critical.
async fn set_maintenance(ctx: &Context<'_>, service: &str) -> Result<Reply> {
    let enable = match ctx.call.get("enable") {
        Some("true" | "True" | "1") => true,
        Some("false" | "False" | "0") => false,
        _ => return Err(Error::usage("say enable=true or enable=false")),
    };
    if !service.is_empty() && ctx.endpoint.replica.current().services.get(&format!("{}/{service}", ctx.node())).is_none() {
        return Err(Error::not_found(format!("unknown service ID {service:?}")));
    }
    let node = ctx.node().to_owned();
    let id = if service.is_empty() { MAINTENANCE.0.to_owned() } else { format!("{}{service}", MAINTENANCE.1) };
    if !enable {
        return ctx.submit(Command::Deregister(Deregistration { node, check: Some(id), service: None })).await;
    }
    let kind = if service.is_empty() { "Node" } else { "Service" };
    let check = Check {
        node,
        id,
        name: format!("{kind} Maintenance Mode"),
        status: Status::Critical,
        notes: ctx.call.get("reason").filter(|reason| !reason.is_empty()).unwrap_or("Maintenance mode is enabled").to_owned(),
        service: service.to_owned(),
        ..Check::default()
    };
    ctx.submit(Command::Register(Registration { node: ctx.unregistered_node(), checks: vec![check], ..Registration::default() }))
        .await
}

/// The request body of `/v1/agent/check/update`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct CheckUpdateBody {
    status: String,
    output: String,
    #[serde(flatten)]
    _other: NoOtherFields,
}

async fn report(ctx: &Context<'_>, verb: &str) -> Result<Reply> {
    let note = || ctx.call.get("note").unwrap_or_default().to_owned();
    let (status, output) = match verb {
        "pass" => (Status::Passing, note()),
        "warn" => (Status::Warning, note()),
        "fail" => (Status::Critical, note()),
        _ => {
            let given: CheckUpdateBody = ctx.call.json()?;
            let status = Status::parse(&given.status);
            let wrong = || Error::usage(format!("{:?} is not a status: use passing, warning or critical", given.status));
            (status.ok_or_else(wrong)?, given.output)
        }
    };
    ctx.submit(Command::Report(Report { node: ctx.node().to_owned(), check: ctx.call.path_after(4).to_owned(), status, output }))
        .await
}
