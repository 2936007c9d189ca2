//! Converts services between Roost's discovery state and an external Consul's format, so that they can be compared. It performs
//! no I/O.

use discovery::{Labels, Node, Origin, Service, State};
use serde::{Deserialize, Deserializer, Serialize};
use std::collections::BTreeMap;

/// The metadata key that marks exported services in the external Consul. `IMPORTED_KEY` marks imported services in this cluster.
const EXPORTED_KEY: &str = "roost";
const IMPORTED_KEY: &str = "from-consul";
/// The prefix for the names of imported nodes, which keeps them from colliding with the cluster's servers.
const NODE_PREFIX: &str = "consul-";

/// A service in Consul's JSON format, with only the fields that are compared.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Offer {
    #[serde(rename = "ID")]
    pub id: String,
    pub service: String,
    pub address: String,
    pub port: u16,
    #[serde(deserialize_with = "null_as_default")]
    tags: Vec<String>,
    #[serde(deserialize_with = "null_as_default")]
    meta: Labels,
}

/// Deserialises `null` as the default value, because Consul writes `null` for empty lists and maps.
fn null_as_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(value: D) -> Result<T, D::Error> {
    Option::deserialize(value).map(Option::unwrap_or_default)
}

/// The request body that registers a service with a Consul agent.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct ServiceRegistration<'a> {
    #[serde(rename = "ID")]
    id: &'a str,
    name: &'a str,
    address: &'a str,
    port: u16,
    tags: &'a [String],
    meta: &'a Labels,
    check: TtlCheck,
}

/// The TTL check of an exported service. Consul removes the service when no discovery endpoint renews this check, which cleans up
/// after the last endpoint is gone for good.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct TtlCheck {
    #[serde(rename = "TTL")]
    ttl: &'static str,
    status: &'static str,
    deregister_critical_service_after: &'static str,
}

const TTL_CHECK: TtlCheck = TtlCheck { ttl: "30s", status: "passing", deregister_critical_service_after: "1m" };

impl Offer {
    /// Whether the cluster with the id `mark` exported this service.
    pub fn is_exported_by(&self, mark: &str) -> bool {
        self.meta.get(EXPORTED_KEY).is_some_and(|own| own == mark)
    }

    /// Builds the request body that registers this service under `id`.
    pub fn registration<'a>(&'a self, id: &'a str) -> ServiceRegistration<'a> {
        ServiceRegistration {
            id,
            name: &self.service,
            address: &self.address,
            port: self.port,
            tags: &self.tags,
            meta: &self.meta,
            check: TTL_CHECK,
        }
    }

    fn from_service(id: String, service: &Service, address: &str) -> Self {
        let Service { name, port, tags, meta, .. } = service.clone();
        Self { id, service: name, address: address.to_owned(), port, tags, meta }
    }
}

/// Returns the healthy services of the cluster's containers, keyed by the id under which they are exported.
pub fn exported(state: &State, mark: &str) -> BTreeMap<String, Offer> {
    let serving = state.groups().flat_map(|(_, group)| group.healthy());
    let own = serving.filter(|one| one.service.origin == Origin::Cluster);
    own.map(|one| {
        let id = format!("{mark}:{}:{}", one.service.node, one.service.id);
        let mut offer = Offer::from_service(id.clone(), &one.service, one.address());
        offer.meta.insert(EXPORTED_KEY.to_owned(), mark.to_owned());
        (id, offer)
    })
    .collect()
}

/// Returns the local name of a node of the external Consul.
pub fn imported_node_name(name: &str) -> String {
    format!("{NODE_PREFIX}{name}")
}

/// Returns the services that were imported from the external Consul, keyed by node and id.
pub fn imported(state: &State) -> BTreeMap<(String, String), Offer> {
    let theirs = state.services.iter().filter(|(_, row)| row.meta.contains_key(IMPORTED_KEY));
    theirs
        .map(|(_, row)| {
            let mut offer = Offer::from_service(row.id.clone(), &row.value, &row.address);
            offer.meta.remove(IMPORTED_KEY);
            ((row.node.clone(), row.id.clone()), offer)
        })
        .collect()
}

/// Converts a service of the external Consul into the node and service to register locally.
pub fn to_local_entries(node: &str, offer: &Offer) -> (Node, Service) {
    let Offer { id, service: name, address, port, tags, meta } = offer.clone();
    let mut meta = meta;
    meta.insert(IMPORTED_KEY.to_owned(), "true".to_owned());
    let machine = Node { name: node.to_owned(), address: address.clone(), ..Node::default() };
    (machine, Service { node: node.to_owned(), id, name, address, port, tags, meta, ..Service::default() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use discovery::{Change, Entry};

    #[test]
    fn imports_round_trip_and_are_not_exported_again() {
        let offer = |text: &str| serde_json::from_str::<Offer>(text).unwrap();
        let theirs =
            offer(r#"{"ID": "db1", "Service": "db", "Address": "192.0.2.7", "Port": 5432, "Tags": null, "Meta": {"a": "b"}}"#);
        let key = (imported_node_name("n1"), "db1".to_owned());
        let (machine, service) = to_local_entries(&key.0, &theirs);
        let own = Service {
            node: "s1".into(),
            id: "web/1".into(),
            name: "web".into(),
            port: 80,
            origin: Origin::Cluster,
            ..Service::default()
        };
        let server = Node { name: "s1".into(), address: "10.0.1.2".into(), ..Node::default() };
        let all = [Entry::Node(machine), Entry::Node(server), Entry::Service(service), Entry::Service(own)];
        let mut state = State::default();
        state.apply(1, &all.map(Change::set));
        assert_eq!(imported(&state), BTreeMap::from([(key, theirs)]));
        let offered = exported(&state, "home-1");
        let web = offer(
            r#"{"ID": "home-1:s1:web/1", "Service": "web", "Address": "10.0.1.2", "Port": 80, "Meta": {"roost": "home-1"}}"#,
        );
        assert!(web.is_exported_by("home-1") && !web.is_exported_by("home-2"));
        assert_eq!(offered, BTreeMap::from([(web.id.clone(), web)]), "imported services are not exported");
    }
}
