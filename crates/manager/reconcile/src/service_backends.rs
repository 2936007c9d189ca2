//! Copies into the state cache the addresses of those registered services that are used as backends. Other registrations do not
//! wake the reconcilers.

use api::{Name, resource::Records};
use base::supervise::Scope;
use cluster::Cluster;
use discovery::Origin;
use imbl::OrdMap;
use service::discovery::Discovery;
use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddrV4},
    time::Duration,
};

/// The minimum interval between two updates for load balancers. Registrations may arrive thousands of times a second.
const MIN_INTERVAL: Duration = Duration::from_millis(50);

pub fn start(scope: &Scope, cluster: &Cluster, discovery: &Discovery) {
    let (cluster, discovery) = (cluster.clone(), discovery.clone());
    scope.component("registered backends", async move { run(&cluster, &discovery).await });
}

async fn run(cluster: &Cluster, discovery: &Discovery) -> Result<(), String> {
    let (mut worlds, mut states) = (cluster.subscribe(), discovery.subscribe());
    let (mut records, mut names) = (Records::default(), BTreeSet::new());
    loop {
        let state = worlds.borrow_and_update().state.clone();
        if !records.is_same(&state.records) {
            (records, names) = (state.records.clone(), plan::backend_services(&state));
        }
        states.mark_unchanged();
        let found = instances(discovery, &names);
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
fn instances(discovery: &Discovery, names: &BTreeSet<Name>) -> OrdMap<Name, Vec<SocketAddrV4>> {
    let of = |name: &Name| {
        let state = discovery.current(name.project());
        let registered = state.group(name.local())?.healthy().iter().filter(|one| one.service.origin != Origin::Cluster);
        let addresses = registered.filter_map(|one| match one.ip? {
            IpAddr::V4(ip) if !ip.is_loopback() && !ip.is_unspecified() => Some(SocketAddrV4::new(ip, one.service.port)),
            _ => None,
        });
        Some((name.clone(), addresses.collect::<Vec<_>>()))
    };
    names.iter().filter_map(of).collect()
}

#[cfg(test)]
mod tests {
    use api::{
        Timestamp,
        project::{Project, ProjectId},
        resource::Record,
    };
    use serde_json::json;
    use std::sync::Arc;

    #[tokio::test]
    async fn a_kernel_balancer_skips_registered_addresses_that_are_not_its_projects() {
        let mut state = cluster::sample::cluster().await.state();
        let (name, id) = ("shop".parse().unwrap(), ProjectId::from_random([0, 0, 1]));
        state.projects.insert(Arc::new(Project {
            name,
            id,
            created: Timestamp(1),
            settings: Default::default(),
            deleting: false,
        }));
        // The first address is that of a container of the default project, and the second is vacant.
        let addresses = ["10.0.1.4:80", "10.0.1.99:80"].map(|at| at.parse().unwrap());
        for (project, count) in [(ProjectId::DEFAULT, 1), (id, 0)] {
            let name = project.prefix() + "db";
            state.registered.insert(name.parse().unwrap(), addresses.to_vec());
            let spec = json!({"engine": "l4", "port": 80, "servers": ["s1"], "backends": [format!("service:{name}")]});
            let record = json!({"name": name, "generation": 1, "created": 1, "changed": 1, "kind": "lb", "spec": spec});
            let forward = plan::expand_record(&state, &api::json::from_value::<Record>(record).unwrap()).forward;
            assert_eq!(forward.unwrap().route.targets.len(), count);
        }
    }
}
