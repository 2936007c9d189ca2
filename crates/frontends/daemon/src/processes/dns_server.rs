//! Runs the DNS server on the gateway address of this server's containers. The agent supplies its records, and it is rebound when
//! the subnet changes.

use api::{
    assignment::{Assignment, NameTable, PodAssignment},
    spec::NetworkMode,
};
use base::{supervise::Scope, sync::IgnorePoison as _};
use driver::NameDemand;
use edge::dns::{DnsServer, Options, Upstreams};
use ipnet::Ipv4Net;
use std::{
    net::{Ipv4Addr, SocketAddr},
    sync::{Arc, Mutex},
};
use tokio::sync::watch;

/// The DNS port (RFC 1035, section 4.2).
const PORT: u16 = 53;

/// The latest names and the server that is listening, once they exist.
#[derive(Default)]
struct Served {
    names: Option<Arc<NameTable>>,
    pods: Vec<Vec<Ipv4Addr>>,
    demand: Arc<NameDemand>,
    server: Option<DnsServer>,
}

impl Served {
    fn publish(&self) {
        if let (Some(server), Some(names)) = (&self.server, &self.names) {
            server.set_pods(&self.pods);
            server.set_names(Arc::clone(names));
        }
    }
}

/// The address on which the DNS server listens, and the cluster's range of container addresses.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Binding {
    gateway: Ipv4Addr,
    range: Ipv4Net,
}

/// Starts the DNS task. Returns the callback with which the agent passes it each assignment's names. A listening server answers
/// from those names before the callback returns, so a pod's first query never meets an older table.
pub fn start(domain: String, demand: Arc<NameDemand>, scope: &Scope) -> Arc<dyn Fn(&Assignment) + Send + Sync> {
    let (sender, bindings) = watch::channel::<Option<Binding>>(None);
    let served = Arc::new(Mutex::new(Served { demand, ..Served::default() }));
    scope.component("names", serve(domain, bindings, Arc::clone(&served), scope.clone()));
    Arc::new(move |assignment| {
        let mut served = served.lock().ignore_poison();
        served.names = Some(Arc::clone(&assignment.names));
        served.pods = attached_pods(assignment);
        served.publish();
        let gateway = assignment.network.subnet.hosts().next().unwrap_or(Ipv4Addr::UNSPECIFIED);
        let binding = Some(Binding { gateway, range: assignment.network.range });
        sender.send_if_modified(|known| std::mem::replace(known, binding) != binding);
    })
}

/// Returns the addresses of each pod that is in an additional network. A complete name table makes them unnecessary.
fn attached_pods(assignment: &Assignment) -> Vec<Vec<Ipv4Addr>> {
    let addresses = |pod: &PodAssignment| -> Vec<Ipv4Addr> {
        let is_in_default = assignment.templates.get(&pod.template).is_some_and(|own| own.network == NetworkMode::Cluster);
        pod.leases.iter().map(|lease| lease.address).chain(is_in_default.then_some(pod.address)).collect()
    };
    assignment
        .names
        .covered
        .iter()
        .flat_map(|_| assignment.pods.values())
        .filter(|pod| !pod.leases.is_empty())
        .map(addresses)
        .collect()
}

async fn serve(
    domain: String,
    mut bindings: watch::Receiver<Option<Binding>>,
    served: Arc<Mutex<Served>>,
    scope: Scope,
) -> Result<(), String> {
    let mut listening: Option<(Binding, Scope)> = None;
    loop {
        let wanted = *bindings.borrow_and_update();
        if let Some(binding) = wanted.filter(|wanted| listening.as_ref().is_none_or(|(bound, _)| bound != wanted)) {
            if let Some((_, old)) = listening.take() {
                old.stop();
                // The new server may need the same address. A failure of the old one has already been logged.
                let _ = old.join().await;
            }
            let own = Scope::new();
            let options = Options {
                addresses: vec![SocketAddr::from((binding.gateway, PORT))],
                domain: domain.clone(),
                range: binding.range,
                upstreams: Upstreams::File("/etc/resolv.conf".into()),
            };
            let demand = Arc::clone(&served.lock().ignore_poison().demand);
            let server = DnsServer::bind(options, demand, &own).await.map_err(|error| error.to_string())?;
            listening = Some((binding, own));
            let mut served = served.lock().ignore_poison();
            served.server = Some(server);
            served.publish();
        }
        tokio::select! {
            changed = bindings.changed() => if changed.is_err() { return Ok(()) },
            () = scope.stopping() => return Ok(()),
        }
    }
}
