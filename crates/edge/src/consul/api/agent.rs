//! `/v1/agent`: this endpoint, and the services that are registered with it.

use super::{
    Ask, Reply,
    agent_health::{self, MAINTENANCE},
    fields::NoOtherFields,
    given::{GivenCheck, GivenService},
    identity,
    read::{Topic, read},
    reply::selects,
    shown::{CheckView, ServiceView},
};
use api::{Error, Result};
use discovery::{Check, Command, Node, Registration, Report, Service, State, Status, Withdrawal};
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::{collections::BTreeMap, net::IpAddr};

/// Answers what is below `/v1/agent`.
pub async fn answer(ask: &Ask<'_>, path: &[&str]) -> Result<Reply> {
    let put = ask.call.is_put();
    match path {
        ["self"] => identity::agent(ask),
        ["members"] => identity::members(ask).await,
        ["health", "service", by @ ("name" | "id"), ..] => agent_health::answer(ask, by).await,
        ["services"] => read(ask, Topic::Health, |state| services(ask, state)).await,
        ["checks"] => read(ask, Topic::Health, |state| checks(ask, state)).await,
        ["service", "register"] if put => register_service(ask).await,
        ["service", "deregister", ..] if put => {
            withdraw(ask, |id| Withdrawal { service: Some(id), ..Withdrawal::default() }).await
        }
        ["service", "maintenance", ..] if put => maintain(ask, ask.call.rest(4)).await,
        ["maintenance"] if put => maintain(ask, "").await,
        ["service", ..] if !put => {
            let key = format!("{}/{}", ask.node(), ask.call.rest(3));
            read(ask, Topic::Instance(&key), |state| service(ask, state)).await
        }
        ["check", "register"] if put => register_check(ask).await,
        ["check", "deregister", ..] if put => withdraw(ask, |id| Withdrawal { check: Some(id), ..Withdrawal::default() }).await,
        ["check", verb @ ("pass" | "warn" | "fail" | "update"), ..] if put => report(ask, verb).await,
        ["join", ..] | ["leave"] | ["force-leave", ..] | ["reload"] if put => {
            Ok(Reply::text(501, "endpoints follow the manager by themselves: there is nothing to join, leave or reload"))
        }
        _ => Err(ask.call.unknown()),
    }
}

impl Ask<'_> {
    /// The node of this agent.
    fn node(&self) -> &str {
        &self.endpoint.options.node
    }
}

/// Entries by their ids, less those that the query's filter holds back.
fn by_id<T: Serialize>(ask: &Ask<'_>, mut entries: BTreeMap<&str, T>) -> Result<Reply> {
    let filter = ask.call.filter()?;
    entries.retain(|_, entry| selects(filter.as_ref(), entry));
    Reply::json(ask.call, &entries)
}

fn services(ask: &Ask<'_>, state: &State) -> Result<Reply> {
    let below = format!("{}/", ask.node());
    let datacenter = Some(ask.endpoint.options.datacenter.as_str());
    by_id(ask, state.services.below(&below).map(|(_, row)| (row.id.as_str(), ServiceView::of(row, datacenter))).collect())
}

fn checks(ask: &Ask<'_>, state: &State) -> Result<Reply> {
    let below = format!("{}/", ask.node());
    by_id(ask, state.checks.below(&below).map(|(_, row)| (row.id.as_str(), CheckView::found(row, state))).collect())
}

fn service(ask: &Ask<'_>, state: &State) -> Result<Reply> {
    let id = ask.call.rest(3);
    let found = state.services.get(&format!("{}/{id}", ask.node()));
    let found = found.ok_or_else(|| {
        Error::not_found(format!("unknown service ID {id:?}. Ensure that the service ID is passed, not the service name."))
    })?;
    let hash = format!("{:x}", found.stamp.modified);
    let mut view = json!(ServiceView::of(found, Some(&ask.endpoint.options.datacenter)));
    view["ContentHash"] = json!(hash);
    Ok(Reply::json(ask.call, &view)?.with_hash(&hash))
}

impl Ask<'_> {
    /// This agent's node, if it is not known yet.
    fn own_node(&self) -> Option<Node> {
        let unknown = self.endpoint.replica.now().nodes.get(self.node()).is_none();
        let address = self.endpoint.options.address.to_string();
        unknown.then(|| Node { name: self.node().to_owned(), address, ..Node::default() })
    }

    /// What a check of this agent says, if it is there.
    fn status(&self, id: &str) -> Option<Status> {
        self.endpoint.replica.now().checks.get(&format!("{}/{id}", self.node())).map(|check| check.status)
    }

    /// Where a service is that does not say it: at its client, which is no neighbour of this agent but a container of its own.
    fn caller(&self) -> String {
        let (from, own): (IpAddr, IpAddr) = (self.call.from, self.endpoint.options.address);
        if from.is_loopback() || from == own { String::new() } else { from.to_string() }
    }

    async fn change(&self, command: Command) -> Result<Reply> {
        self.endpoint.writer.submit(command).await.map(|_| Reply::done())
    }
}

async fn register_service(ask: &Ask<'_>) -> Result<Reply> {
    let given: GivenService = ask.call.json()?;
    let mut service = given.service(ask.node())?;
    if service.address.is_empty() {
        service.address = ask.caller();
    }
    let checks = service_checks(ask, &given, &service)?;
    let replace_checks = ask.call.has("replace-existing-checks");
    ask.change(Command::Register(Registration { node: ask.own_node(), service: Some(service), checks, replace_checks })).await
}

/// Checks that come with a service. Those without a name get one of the service's.
fn service_checks(ask: &Ask<'_>, given: &GivenService, service: &Service) -> Result<Vec<Check>> {
    let all: Vec<&GivenCheck> = given.check.iter().chain(&given.checks).filter(|check| !check.is_empty()).collect();
    let named = |(number, given): (usize, &&GivenCheck)| {
        let mut given = GivenCheck { serviceid: service.id.clone(), ..(*given).clone() };
        if given.checkid.is_empty() && given.id.is_empty() {
            let number = if all.len() > 1 { format!(":{}", number + 1) } else { String::new() };
            given.checkid = format!("service:{}{number}", service.id);
        }
        if given.name.is_empty() {
            given.name = format!("Service '{}' check", service.name);
        }
        given.agent_check(ask.node(), |id| ask.status(id))
    };
    all.iter().enumerate().map(named).collect()
}

async fn register_check(ask: &Ask<'_>) -> Result<Reply> {
    let given: GivenCheck = ask.call.json()?;
    let check = given.agent_check(ask.node(), |id| ask.status(id))?;
    ask.change(Command::Register(Registration { node: ask.own_node(), checks: vec![check], ..Registration::default() })).await
}

async fn withdraw(ask: &Ask<'_>, what: impl FnOnce(String) -> Withdrawal) -> Result<Reply> {
    let id = ask.call.rest(4);
    if id.is_empty() {
        return Err(Error::usage("the path has no id at its end"));
    }
    let what = what(id.to_owned());
    let state = ask.endpoint.replica.now();
    let key = format!("{}/{id}", ask.node());
    if state.services.get(&key).is_none() && state.checks.get(&key).is_none() {
        return Err(Error::not_found(format!("unknown ID {id:?}: nothing of this id is registered here")));
    }
    ask.change(Command::Deregister(Withdrawal { node: ask.node().to_owned(), ..what })).await
}

/// A check that is critical for as long as somebody works on a service, or on all that is here.
async fn maintain(ask: &Ask<'_>, service: &str) -> Result<Reply> {
    let enable = match ask.call.get("enable") {
        Some("true" | "True" | "1") => true,
        Some("false" | "False" | "0") => false,
        _ => return Err(Error::usage("say enable=true or enable=false")),
    };
    if !service.is_empty() && ask.endpoint.replica.now().services.get(&format!("{}/{service}", ask.node())).is_none() {
        return Err(Error::not_found(format!("unknown service ID {service:?}")));
    }
    let node = ask.node().to_owned();
    let id = if service.is_empty() { MAINTENANCE.0.to_owned() } else { format!("{}{service}", MAINTENANCE.1) };
    if !enable {
        return ask.change(Command::Deregister(Withdrawal { node, check: Some(id), service: None })).await;
    }
    let kind = if service.is_empty() { "Node" } else { "Service" };
    let check = Check {
        node,
        id,
        name: format!("{kind} Maintenance Mode"),
        status: Status::Critical,
        notes: ask.call.get("reason").filter(|reason| !reason.is_empty()).unwrap_or("Maintenance mode is enabled").to_owned(),
        service: service.to_owned(),
        ..Check::default()
    };
    ask.change(Command::Register(Registration { node: ask.own_node(), checks: vec![check], ..Registration::default() })).await
}

/// A body of `check/update`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct GivenReport {
    status: String,
    output: String,
    #[serde(flatten)]
    _other: NoOtherFields,
}

async fn report(ask: &Ask<'_>, verb: &str) -> Result<Reply> {
    let note = || ask.call.get("note").unwrap_or_default().to_owned();
    let (status, output) = match verb {
        "pass" => (Status::Passing, note()),
        "warn" => (Status::Warning, note()),
        "fail" => (Status::Critical, note()),
        _ => {
            let given: GivenReport = ask.call.json()?;
            let status = Status::of(&given.status);
            let wrong = || Error::usage(format!("{:?} is no status: use passing, warning or critical", given.status));
            (status.ok_or_else(wrong)?, given.output)
        }
    };
    ask.change(Command::Report(Report { node: ask.node().to_owned(), check: ask.call.rest(4).to_owned(), status, output })).await
}
