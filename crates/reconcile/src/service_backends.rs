//! Copies into the state cache the addresses of those registered services that are used as backends. Other registrations do not
//! wake the reconcilers.

use api::{Name, resource::Records};
use base::supervise::Scope;
use cluster::Cluster;
use discovery::{Origin, State};
use imbl::OrdMap;
use service::discovery::{Discovery, Feed};
use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddrV4},
    time::Duration,
};

/// The minimum interval between two updates for load balancers. Registrations may arrive thousands of times a second.
const MIN_INTERVAL: Duration = Duration::from_millis(50);

pub fn start(scope: &Scope, cluster: &Cluster, discovery: &Discovery) {
    let (cluster, feed) = (cluster.clone(), discovery.feed());
    scope.component("registered backends", async move { run(&cluster, &feed).await });
}

async fn run(cluster: &Cluster, feed: &Feed) -> Result<(), String> {
    let (mut worlds, mut states) = (cluster.subscribe(), feed.subscribe());
    let (mut records, mut names) = (Records::default(), BTreeSet::new());
    loop {
        let state = worlds.borrow_and_update().state.clone();
        if !records.is_same(&state.records) {
            (records, names) = (state.records.clone(), plan::backend_services(&state));
        }
        states.mark_unchanged();
        let found = instances(&feed.current(), &names);
        if found != state.registered {
            cluster.cache().update(|cached| cached.state.registered = found);
            tokio::time::sleep(MIN_INTERVAL).await;
        }
        let changed = tokio::select! {
            changed = worlds.changed() => changed,
            changed = states.changed(), if !names.is_empty() => changed,
        };
        changed.map_err(|error| error.to_string())?;
    }
}

/// Returns the addresses of the registered instances of these services. Skips loopback addresses, because any client may register
/// one, and a load balancer would then forward traffic to its own administration port.
fn instances(state: &State, names: &BTreeSet<Name>) -> OrdMap<Name, Vec<SocketAddrV4>> {
    let of = |name: &Name| {
        let registered = state.group(name.as_str())?.healthy().iter().filter(|one| one.service.origin != Origin::Cluster);
        let addresses = registered.filter_map(|one| match one.ip? {
            IpAddr::V4(ip) if !ip.is_loopback() && !ip.is_unspecified() => Some(SocketAddrV4::new(ip, one.service.port)),
            _ => None,
        });
        Some((name.clone(), addresses.collect::<Vec<_>>()))
    };
    names.iter().filter_map(of).collect()
}
