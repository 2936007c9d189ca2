//! `/v1/catalog`: nodes and services, whoever registered them.

use super::{
    Ask, Reply,
    fields::NoOtherFields,
    given::{GivenCheck, GivenService},
    read::{Topic, read},
    reply::selects,
    shown::{CatalogView, NodeView, ServiceView},
};
use api::{Error, Result};
use discovery::{Command, Group, Instance, Labels, Node, Registration, State, Withdrawal, has_tag};
use serde::Deserialize;
use serde_json::json;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// Answers what is below `/v1/catalog`.
pub async fn answer(ask: &Ask<'_>, path: &[&str]) -> Result<Reply> {
    let put = ask.call.is_put();
    match path {
        ["register"] if put => register(ask).await,
        ["deregister"] if put => deregister(ask).await,
        ["datacenters"] => Reply::json(ask.call, &[&ask.endpoint.options.datacenter]),
        ["nodes"] => read(ask, Topic::Catalog, |state| nodes(ask, state)).await,
        ["services"] => read(ask, Topic::Catalog, |state| services(ask, state)).await,
        ["service", ..] => {
            let name = ask.call.rest(3);
            read(ask, Topic::Service(name), |state| service(ask, state.group(name))).await
        }
        ["node", ..] => read(ask, Topic::Catalog, |state| node(ask, state, false)).await,
        ["node-services", ..] => read(ask, Topic::Catalog, |state| node(ask, state, true)).await,
        _ => Err(ask.call.unknown()),
    }
}

impl Ask<'_> {
    /// Whether the words that the query asks for are among these.
    pub fn has_meta(&self, meta: &Labels) -> bool {
        let wanted = self.call.all("node-meta").filter(|pair| !pair.is_empty());
        let mut wanted = wanted.map(|pair| pair.split_once(':').unwrap_or((pair, "")));
        wanted.all(|(name, value)| meta.get(name).is_some_and(|own| own == value))
    }

    /// Whether an instance has all the tags and words that the query asks for.
    pub fn wants(&self, instance: &Instance) -> bool {
        self.call.all("tag").all(|tag| tag.is_empty() || has_tag(instance, tag)) && self.has_meta(&instance.node.meta)
    }

    /// Puts what is on the node that the query names first. Distances between nodes are not known.
    pub fn near<T>(&self, all: &mut [T], node: impl Fn(&T) -> &str) {
        let Some(near) = self.call.get("near") else { return };
        let near = if near == "_agent" { &self.endpoint.options.node } else { near };
        all.sort_by_key(|one| node(one) != near);
    }
}

fn nodes(ask: &Ask<'_>, state: &State) -> Result<Reply> {
    let mut all: Vec<_> = state.nodes.iter().map(|(_, node)| node).filter(|node| ask.has_meta(&node.meta)).collect();
    ask.near(&mut all, |node| &node.name);
    Reply::list(ask.call, all.into_iter().map(|node| NodeView::of(node, &ask.endpoint.options.datacenter)).collect())
}

/// The names and tags of all instances that pass the filter. Its selectors are those of `catalog/service`.
fn services(ask: &Ask<'_>, state: &State) -> Result<Reply> {
    let mut all: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    let (filter, datacenter) = (ask.call.filter()?, &ask.endpoint.options.datacenter);
    let passes = |one: &Instance| filter.is_none() || selects(filter.as_ref(), &CatalogView::of(one, datacenter));
    for instance in
        state.groups().flat_map(|(_, group)| group.instances()).filter(|one| ask.has_meta(&one.node.meta) && passes(one))
    {
        all.entry(&instance.service.name).or_default().extend(instance.service.tags.iter().map(String::as_str));
    }
    Reply::json(ask.call, &all)
}

fn service(ask: &Ask<'_>, group: Option<&Arc<Group>>) -> Result<Reply> {
    let mut all: Vec<_> = group.into_iter().flat_map(|group| group.instances()).filter(|one| ask.wants(one)).collect();
    ask.near(&mut all, |one| &one.node.name);
    Reply::list(ask.call, all.into_iter().map(|one| CatalogView::of(one, &ask.endpoint.options.datacenter)).collect())
}

/// A node with its services: as a list, or by their ids.
fn node(ask: &Ask<'_>, state: &State, list: bool) -> Result<Reply> {
    let datacenter = &ask.endpoint.options.datacenter;
    let Some(node) = state.nodes.get(ask.call.rest(3)) else { return Reply::json(ask.call, &()) };
    let below = format!("{}/", node.name);
    let services = state.services.below(&below).map(|(_, row)| (row.id.as_str(), ServiceView::of(row, None)));
    let filter = ask.call.filter()?;
    let services = services.filter(|(_, service)| selects(filter.as_ref(), service));
    let node = NodeView::of(node, datacenter);
    match list {
        true => Reply::json(ask.call, &json!({"Node": node, "Services": services.map(|(_, one)| one).collect::<Vec<_>>()})),
        false => Reply::json(ask.call, &json!({"Node": node, "Services": services.collect::<BTreeMap<_, _>>()})),
    }
}

/// A body of `catalog/register`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Given {
    node: String,
    id: String,
    address: String,
    datacenter: String,
    nodemeta: Labels,
    service: Option<GivenService>,
    check: Option<GivenCheck>,
    checks: Vec<GivenCheck>,
    taggedaddresses: Labels,
    skipnodeupdate: bool,
    #[serde(flatten)]
    _other: NoOtherFields,
}

impl Ask<'_> {
    /// Refuses what is meant for another datacenter.
    pub fn is_here(&self, datacenter: &str) -> Result<()> {
        let own = &self.endpoint.options.datacenter;
        let here = datacenter.is_empty() || datacenter == own;
        if here { Ok(()) } else { Err(Error::usage(format!("there is no datacenter {datacenter} but only {own}"))) }
    }
}

async fn register(ask: &Ask<'_>) -> Result<Reply> {
    let given: Given = ask.call.json()?;
    ask.is_here(&given.datacenter)?;
    if given.node.is_empty() || given.address.is_empty() && !given.skipnodeupdate {
        return Err(Error::usage("a registration names Node and Address"));
    }
    if given.service.iter().flat_map(|service| service.check.iter().chain(&service.checks)).any(|check| !check.is_empty()) {
        return Err(Error::usage("the catalog takes Check and Checks beside Service, not inside of it"));
    }
    let state = ask.endpoint.replica.now();
    let before = |id: &str| state.checks.get(&format!("{}/{id}", given.node)).map(|check| check.status);
    let checks = given.check.iter().chain(&given.checks).map(|check| check.check(&given.node, before)).collect::<Result<_>>()?;
    let service = given.service.as_ref().map(|service| service.service(&given.node)).transpose()?;
    let node = Node {
        name: given.node.clone(),
        id: given.id,
        address: given.address,
        meta: given.nodemeta,
        tagged_addresses: given.taggedaddresses,
        ..Node::default()
    };
    let keeps_node = given.skipnodeupdate && state.nodes.get(&node.name).is_some();
    let wish = Registration { node: (!keeps_node).then_some(node), service, checks, replace_checks: false };
    ask.endpoint.writer.submit(Command::Register(wish)).await?;
    Reply::json(ask.call, &true)
}

/// A body of `catalog/deregister`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Gone {
    node: String,
    datacenter: String,
    serviceid: Option<String>,
    checkid: Option<String>,
    /// Consul does not use it either.
    #[serde(rename = "address")]
    _address: String,
    #[serde(flatten)]
    _other: NoOtherFields,
}

async fn deregister(ask: &Ask<'_>) -> Result<Reply> {
    let given: Gone = ask.call.json()?;
    ask.is_here(&given.datacenter)?;
    if given.node.is_empty() {
        return Err(Error::usage("a deregistration names Node"));
    }
    let said = |id: Option<String>| id.filter(|id| !id.is_empty());
    let wish = Withdrawal { node: given.node, service: said(given.serviceid), check: said(given.checkid) };
    ask.endpoint.writer.submit(Command::Deregister(wish)).await?;
    Reply::json(ask.call, &true)
}
