//! Handles `/v1/catalog`: all nodes and services of the cluster, regardless of where they were registered.

use crate::consul::api::{
    Context, Reply,
    blocking_query::{Topic, read},
    reply::matches_filter,
    request::{
        body::{CheckDefinition, ServiceDefinition},
        fields::NoOtherFields,
    },
    views::{CatalogView, NodeView, ServiceView},
};
use discovery::{Command, Deregistration, Instance, Labels, Node, Registration, ServiceGroup, State, has_tag};
use model::{Error, Result};
use serde::Deserialize;
use serde_json::json;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// Handles a request below `/v1/catalog`.
pub async fn handle(ctx: &Context<'_>, path: &[&str]) -> Result<Reply> {
    let put = ctx.call.is_put();
    match path {
        ["register"] if put => register(ctx).await,
        ["deregister"] if put => deregister(ctx).await,
        ["datacenters"] => Reply::json(ctx.call, &[&ctx.endpoint.options.datacenter]),
        ["nodes"] => read(ctx, Topic::Catalog, |state| nodes(ctx, state)).await,
        ["services"] => read(ctx, Topic::Catalog, |state| services(ctx, state)).await,
        ["service", ..] => {
            let name = ctx.call.path_after(3);
            read(ctx, Topic::Service(name), |state| service(ctx, state.group(name))).await
        }
        ["node", ..] => read(ctx, Topic::Catalog, |state| node(ctx, state, false)).await,
        ["node-services", ..] => read(ctx, Topic::Catalog, |state| node(ctx, state, true)).await,
        _ => Err(ctx.call.unknown_route()),
    }
}

impl Context<'_> {
    /// Whether a node's metadata has every pair from the request's `node-meta` parameters.
    pub fn matches_node_meta(&self, meta: &Labels) -> bool {
        let wanted = self.call.all("node-meta").filter(|pair| !pair.is_empty());
        let mut wanted = wanted.map(|pair| pair.split_once(':').unwrap_or((pair, "")));
        wanted.all(|(name, value)| meta.get(name).is_some_and(|own| own == value))
    }

    /// Whether an instance has all the tags and node metadata that the request's parameters require.
    pub fn matches_instance(&self, instance: &Instance) -> bool {
        self.call.all("tag").all(|tag| tag.is_empty() || has_tag(instance, tag)) && self.matches_node_meta(&instance.node.meta)
    }

    /// Moves the entries on the node that the `near` parameter names to the front. The others keep their order, because distances
    /// between nodes are not known.
    pub fn sort_by_near<T>(&self, all: &mut [T], node: impl Fn(&T) -> &str) {
        let Some(near) = self.call.get("near") else { return };
        let near = if near == "_agent" { &self.endpoint.options.node } else { near };
        all.sort_by_key(|one| node(one) != near);
    }
}

fn nodes(ctx: &Context<'_>, state: &State) -> Result<Reply> {
    let mut all: Vec<_> = state.nodes.iter().map(|(_, node)| node).filter(|node| ctx.matches_node_meta(&node.meta)).collect();
    ctx.sort_by_near(&mut all, |node| &node.name);
    Reply::list(ctx.call, all.into_iter().map(|node| NodeView::new(node, &ctx.endpoint.options.datacenter)).collect())
}

/// Replies with the service names and tags of all instances that match the filter. The filter's selectors are those of
/// `catalog/service`.
fn services(ctx: &Context<'_>, state: &State) -> Result<Reply> {
    let mut all: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    let (filter, datacenter) = (ctx.call.filter()?, &ctx.endpoint.options.datacenter);
    let passes = |one: &Instance| filter.is_none() || matches_filter(filter.as_ref(), &CatalogView::new(one, datacenter));
    for instance in
        state.groups().flat_map(|(_, group)| group.instances()).filter(|one| ctx.matches_node_meta(&one.node.meta) && passes(one))
    {
        all.entry(&instance.service.name).or_default().extend(instance.service.tags.iter().map(String::as_str));
    }
    Reply::json(ctx.call, &all)
}

fn service(ctx: &Context<'_>, group: Option<&Arc<ServiceGroup>>) -> Result<Reply> {
    let mut all: Vec<_> = group.into_iter().flat_map(|group| group.instances()).filter(|one| ctx.matches_instance(one)).collect();
    ctx.sort_by_near(&mut all, |one| &one.node.name);
    Reply::list(ctx.call, all.into_iter().map(|one| CatalogView::new(one, &ctx.endpoint.options.datacenter)).collect())
}

/// Replies with a node and its services. The services are an array if `list` is set, and otherwise an object keyed by id.
fn node(ctx: &Context<'_>, state: &State, list: bool) -> Result<Reply> {
    let datacenter = &ctx.endpoint.options.datacenter;
    let Some(node) = state.nodes.get(ctx.call.path_after(3)) else { return Reply::json(ctx.call, &()) };
    let below = format!("{}/", node.name);
    let services = state.services.with_prefix(&below).map(|(_, row)| (row.id.as_str(), ServiceView::new(row, None)));
    let filter = ctx.call.filter()?;
    let services = services.filter(|(_, service)| matches_filter(filter.as_ref(), service));
    let node = NodeView::new(node, datacenter);
    match list {
        true => Reply::json(ctx.call, &json!({"Node": node, "Services": services.map(|(_, one)| one).collect::<Vec<_>>()})),
        false => Reply::json(ctx.call, &json!({"Node": node, "Services": services.collect::<BTreeMap<_, _>>()})),
    }
}

/// The request body of `/v1/catalog/register`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct RegisterBody {
    node: String,
    id: String,
    address: String,
    datacenter: String,
    nodemeta: Labels,
    service: Option<ServiceDefinition>,
    check: Option<CheckDefinition>,
    checks: Vec<CheckDefinition>,
    taggedaddresses: Labels,
    skipnodeupdate: bool,
    #[serde(flatten)]
    _other: NoOtherFields,
}

impl Context<'_> {
    /// Rejects a request that names a datacenter other than this endpoint's.
    pub fn check_datacenter(&self, datacenter: &str) -> Result<()> {
        let own = &self.endpoint.options.datacenter;
        let here = datacenter.is_empty() || datacenter == own;
        if here { Ok(()) } else { Err(Error::usage(format!("there is no datacenter {datacenter} but only {own}"))) }
    }
}

async fn register(ctx: &Context<'_>) -> Result<Reply> {
    let given: RegisterBody = ctx.call.json()?;
    ctx.check_datacenter(&given.datacenter)?;
    if given.node.is_empty() || given.address.is_empty() && !given.skipnodeupdate {
        return Err(Error::usage("a registration names Node and Address"));
    }
    if given.service.iter().flat_map(|service| service.check.iter().chain(&service.checks)).any(|check| !check.is_empty()) {
        return Err(Error::usage("the catalog takes Check and Checks beside Service, not inside of it"));
    }
    let state = ctx.endpoint.replica.current();
    let before = |id: &str| state.checks.get(&format!("{}/{id}", given.node)).map(|check| check.status);
    let checks =
        given.check.iter().chain(&given.checks).map(|check| check.to_check(&given.node, before)).collect::<Result<_>>()?;
    let service = given.service.as_ref().map(|service| service.to_service(&given.node)).transpose()?;
    let node = Node {
        name: given.node.clone(),
        id: given.id,
        address: given.address,
        meta: given.nodemeta,
        tagged_addresses: given.taggedaddresses,
        ..Node::default()
    };
    let keeps_node = given.skipnodeupdate && state.nodes.get(&node.name).is_some();
    let registration = Registration { node: (!keeps_node).then_some(node), service, checks, replace_checks: false };
    ctx.endpoint.writer.submit(Command::Register(registration)).await?;
    Reply::json(ctx.call, &true)
}

/// The request body of `/v1/catalog/deregister`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct DeregisterBody {
    node: String,
    datacenter: String,
    serviceid: Option<String>,
    checkid: Option<String>,
    /// The node's address, which is accepted and ignored, as in Consul.
    #[serde(rename = "address")]
    _address: String,
    #[serde(flatten)]
    _other: NoOtherFields,
}

async fn deregister(ctx: &Context<'_>) -> Result<Reply> {
    let given: DeregisterBody = ctx.call.json()?;
    ctx.check_datacenter(&given.datacenter)?;
    if given.node.is_empty() {
        return Err(Error::usage("a deregistration names Node"));
    }
    let non_empty = |id: Option<String>| id.filter(|id| !id.is_empty());
    let request = Deregistration { node: given.node, service: non_empty(given.serviceid), check: non_empty(given.checkid) };
    ctx.endpoint.writer.submit(Command::Deregister(request)).await?;
    Reply::json(ctx.call, &true)
}
