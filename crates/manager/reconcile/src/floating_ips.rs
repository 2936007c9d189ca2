//! Runs one task for each floating IP that has a provider, so that a slow provider delays no other address.

use api::{Name, resource::Kind};
use base::supervise::Scope;
use cluster::Cluster;
use service::managed::managed_services::ManagedServices;
use std::collections::{BTreeMap, BTreeSet};
use tokio::sync::oneshot;

pub fn start(scope: &Scope, cluster: &Cluster, managed: ManagedServices) {
    let (tasks, cluster) = (scope.clone(), cluster.clone());
    scope.component("floating IPs", async move {
        let mut running: BTreeMap<(Kind, Name), oneshot::Sender<()>> = BTreeMap::new();
        loop {
            let records = cluster.state().records;
            let wanted: BTreeSet<(Kind, Name)> = Kind::MANAGED
                .into_iter()
                .flat_map(|kind| records.of_kind(kind))
                .filter(|record| record.spec.floating_ip().is_some_and(|vip| vip.provider.is_some()))
                .map(|record| (record.spec.kind(), record.name.clone()))
                .collect();
            running.retain(|id, _| wanted.contains(id));
            for id in wanted {
                running.entry(id).or_insert_with_key(|(kind, name)| spawn(&tasks, managed.clone(), *kind, name.clone()));
            }
            cluster.wait_for(|cached| (!cached.state.records.is_same(&records)).then_some(())).await;
        }
    });
}

/// Starts the task of one floating IP. It ends when the returned value is dropped.
fn spawn(scope: &Scope, managed: ManagedServices, kind: Kind, name: Name) -> oneshot::Sender<()> {
    let (handle, dropped) = oneshot::channel();
    scope.critical_job("floating IP", async move {
        tokio::select! {
            biased;
            _ = dropped => {}
            () = managed.route_address(kind, &name) => {}
        }
        managed.forget_address(&name);
    });
    handle
}
