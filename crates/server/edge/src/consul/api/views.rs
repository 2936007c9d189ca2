//! The JSON representations of nodes, services, checks, keys, sessions and events in Consul's responses.

use discovery::{
    Behavior, Check, Instance, KeyResult, Labels, Node, Pair, Probe, Row, Service, Session, Stamp, State, UserEvent,
};
use serde::Serialize;
use std::{collections::BTreeMap, net::IpAddr};

/// The number of nanoseconds in a millisecond.
const NANOS_PER_MILLI: u64 = 1_000_000;

/// The indexes at which an entry was created and last modified, as Consul returns them.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Indexes {
    create_index: u64,
    modify_index: u64,
}

impl From<Stamp> for Indexes {
    fn from(stamp: Stamp) -> Self {
        Self { create_index: stamp.created, modify_index: stamp.modified }
    }
}

/// A node in Consul's JSON format.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct NodeView<'a> {
    #[serde(rename = "ID")]
    id: &'a str,
    node: &'a str,
    address: &'a str,
    datacenter: &'a str,
    tagged_addresses: BTreeMap<&'a str, &'a str>,
    meta: &'a Labels,
    #[serde(flatten)]
    indexes: Indexes,
}

impl<'a> NodeView<'a> {
    pub fn new(node: &'a Row<Node>, datacenter: &'a str) -> Self {
        let Node { name, id, address, meta, .. } = &node.value;
        let given = node.tagged_addresses.iter().map(|(kind, address)| (kind.as_str(), address.as_str()));
        let tagged_addresses =
            default_address_tags(address).into_iter().map(|kind| (kind, address.as_str())).chain(given).collect();
        Self { id, node: name, address, datacenter, tagged_addresses, meta, indexes: node.stamp.into() }
    }
}

/// Returns the tags under which Consul repeats an IP address in `TaggedAddresses`.
fn default_address_tags(address: &str) -> Vec<&'static str> {
    match address.parse() {
        Ok(IpAddr::V4(_)) => vec!["lan", "lan_ipv4", "wan", "wan_ipv4"],
        Ok(IpAddr::V6(_)) => vec!["lan", "lan_ipv6", "wan", "wan_ipv6"],
        Err(_) => Vec::new(),
    }
}

/// An address and port in a service's `TaggedAddresses`.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct AddressView<'a> {
    address: &'a str,
    port: u16,
}

fn service_addresses(service: &Service) -> BTreeMap<&str, AddressView<'_>> {
    let kinds = default_address_tags(&service.address).into_iter().filter(|kind| kind.contains('_'));
    let given =
        service.tagged_addresses.iter().map(|(kind, at)| (kind.as_str(), AddressView { address: &at.address, port: at.port }));
    kinds.map(|kind| (kind, AddressView { address: &service.address, port: service.port })).chain(given).collect()
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct WeightsView {
    passing: u16,
    warning: u16,
}

impl WeightsView {
    const fn new(service: &Service) -> Self {
        Self { passing: service.weights.passing, warning: service.weights.warning }
    }
}

/// A service instance in the JSON format of Consul's agent and health APIs.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct ServiceView<'a> {
    #[serde(rename = "ID")]
    id: &'a str,
    kind: &'static str,
    service: &'a str,
    tags: &'a [String],
    meta: &'a Labels,
    port: u16,
    address: &'a str,
    tagged_addresses: BTreeMap<&'a str, AddressView<'a>>,
    weights: WeightsView,
    enable_tag_override: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    datacenter: Option<&'a str>,
    #[serde(flatten)]
    indexes: Indexes,
}

impl<'a> ServiceView<'a> {
    pub fn new(row: &'a Row<Service>, datacenter: Option<&'a str>) -> Self {
        let Service { id, name, address, port, tags, meta, .. } = &row.value;
        Self {
            id,
            kind: "",
            service: name,
            tags,
            meta,
            port: *port,
            address,
            tagged_addresses: service_addresses(row),
            weights: WeightsView::new(row),
            enable_tag_override: row.tag_override,
            datacenter,
            indexes: row.stamp.into(),
        }
    }
}

/// A service instance in the JSON format of Consul's catalog API, which includes its node.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct CatalogView<'a> {
    #[serde(rename = "ID")]
    id: &'a str,
    node: &'a str,
    address: &'a str,
    datacenter: &'a str,
    tagged_addresses: BTreeMap<&'a str, &'a str>,
    node_meta: &'a Labels,
    service_kind: &'static str,
    #[serde(rename = "ServiceID")]
    service_id: &'a str,
    service_name: &'a str,
    service_tags: &'a [String],
    service_address: &'a str,
    service_tagged_addresses: BTreeMap<&'a str, AddressView<'a>>,
    service_weights: WeightsView,
    service_meta: &'a Labels,
    service_port: u16,
    service_enable_tag_override: bool,
    #[serde(flatten)]
    indexes: Indexes,
}

impl<'a> CatalogView<'a> {
    pub fn new(instance: &'a Instance, datacenter: &'a str) -> Self {
        let (node, service) = (NodeView::new(&instance.node, datacenter), &instance.service);
        Self {
            id: node.id,
            node: node.node,
            address: node.address,
            datacenter,
            tagged_addresses: node.tagged_addresses,
            node_meta: node.meta,
            service_kind: "",
            service_id: &service.id,
            service_name: &service.name,
            service_tags: &service.tags,
            service_address: &service.address,
            service_tagged_addresses: service_addresses(service),
            service_weights: WeightsView::new(service),
            service_meta: &service.meta,
            service_port: service.port,
            service_enable_tag_override: service.tag_override,
            indexes: service.stamp.into(),
        }
    }
}

/// A health check in Consul's JSON format.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct CheckView<'a> {
    node: &'a str,
    #[serde(rename = "CheckID")]
    id: &'a str,
    name: &'a str,
    status: &'static str,
    notes: &'a str,
    output: &'a str,
    #[serde(rename = "ServiceID")]
    service_id: &'a str,
    service_name: &'a str,
    service_tags: &'a [String],
    r#type: &'static str,
    interval: String,
    timeout: String,
    exposed_port: u16,
    definition: Labels,
    #[serde(flatten)]
    indexes: Indexes,
}

impl<'a> CheckView<'a> {
    /// Builds the view of a check, with the name and tags of its service if it has one.
    pub fn new(row: &'a Row<Check>, service: Option<&'a Service>) -> Self {
        let Check { node, id, name, notes, output, service: service_id, .. } = &row.value;
        Self {
            node,
            id,
            name,
            status: row.status.as_str(),
            notes,
            output,
            service_id,
            service_name: service.map_or("", |service| &service.name),
            service_tags: service.map_or(&[], |service| &service.tags),
            r#type: kind(row),
            interval: format_duration(row.interval),
            timeout: format_duration(row.timeout),
            exposed_port: 0,
            definition: Labels::new(),
            indexes: row.stamp.into(),
        }
    }

    /// Builds the views of all checks of an instance, including those of its node.
    pub fn for_instance(instance: &'a Instance) -> Vec<Self> {
        let service = |check: &Check| (!check.service.is_empty()).then_some(&instance.service.value);
        instance.checks.iter().map(|check| Self::new(check, service(&check.value))).collect()
    }

    /// Builds the view of a check, looking up its service in `state`.
    pub fn from_state(row: &'a Row<Check>, state: &'a State) -> Self {
        let service = state.services.get(&format!("{}/{}", row.node, row.service));
        Self::new(row, service.map(|service| &service.value))
    }
}

fn kind(check: &Check) -> &'static str {
    match &check.probe {
        Some(Probe::Tcp(_)) => "tcp",
        Some(Probe::Http(request)) if request.grpc.is_some() => "grpc",
        Some(Probe::Http(_)) => "http",
        None if check.ttl > 0 => "ttl",
        None => "",
    }
}

/// Formats milliseconds as a Go duration such as `10s`. Zero becomes an empty string.
fn format_duration(millis: u64) -> String {
    match millis {
        0 => String::new(),
        millis if millis % 1000 == 0 => format!("{}s", millis / 1000),
        millis => format!("{millis}ms"),
    }
}

/// A service instance with its node and checks, in the JSON format of `/v1/health/service`.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct HealthView<'a> {
    node: NodeView<'a>,
    service: ServiceView<'a>,
    checks: Vec<CheckView<'a>>,
}

impl<'a> HealthView<'a> {
    pub fn new(instance: &'a Instance, datacenter: &'a str) -> Self {
        Self {
            node: NodeView::new(&instance.node, datacenter),
            service: ServiceView::new(&instance.service, None),
            checks: CheckView::for_instance(instance),
        }
    }
}

/// An entry of the key-value store in Consul's JSON format.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct PairView<'a> {
    lock_index: u64,
    key: &'a str,
    flags: u64,
    value: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    session: Option<&'a str>,
    #[serde(flatten)]
    indexes: Indexes,
}

impl<'a> PairView<'a> {
    pub fn new(key: &'a str, pair: &'a Pair, stamp: Stamp) -> Self {
        let value = Some(pair.value.as_str()).filter(|value| !value.is_empty());
        Self { lock_index: pair.locks, key, flags: pair.flags, value, session: pair.session.as_deref(), indexes: stamp.into() }
    }
}

impl<'a> From<&'a KeyResult> for PairView<'a> {
    fn from(found: &'a KeyResult) -> Self {
        Self::new(&found.key, &found.pair, found.stamp)
    }
}

/// A session in Consul's JSON format.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct SessionView<'a> {
    #[serde(rename = "ID")]
    id: &'a str,
    name: &'a str,
    node: &'a str,
    lock_delay: u64,
    behavior: &'static str,
    #[serde(rename = "TTL")]
    ttl: String,
    checks: &'a [String],
    node_checks: &'a [String],
    service_checks: Option<()>,
    #[serde(flatten)]
    indexes: Indexes,
}

impl<'a> From<&'a Row<Session>> for SessionView<'a> {
    fn from(row: &'a Row<Session>) -> Self {
        Self {
            id: &row.id,
            name: &row.name,
            node: &row.node,
            lock_delay: row.lock_delay * NANOS_PER_MILLI,
            behavior: if row.behavior == Behavior::Delete { "delete" } else { "release" },
            ttl: format_duration(row.ttl),
            checks: &row.checks,
            node_checks: &row.checks,
            service_checks: None,
            indexes: row.stamp.into(),
        }
    }
}

/// A user event in Consul's JSON format.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct EventView<'a> {
    #[serde(rename = "ID")]
    id: &'a str,
    name: &'a str,
    payload: Option<&'a str>,
    node_filter: &'a str,
    service_filter: &'a str,
    tag_filter: &'a str,
    version: u64,
    #[serde(rename = "LTime")]
    number: u64,
}

impl<'a> EventView<'a> {
    pub fn new(fired: &'a UserEvent, number: u64) -> Self {
        Self {
            id: &fired.id,
            name: &fired.name,
            payload: Some(fired.payload.as_str()).filter(|payload| !payload.is_empty()),
            node_filter: &fired.nodes,
            service_filter: &fired.services,
            tag_filter: &fired.tags,
            version: 1,
            number,
        }
    }
}
