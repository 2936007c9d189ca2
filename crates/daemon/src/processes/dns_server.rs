//! Runs the DNS server on the gateway address of this server's containers. The agent supplies its records, and it is rebound when
//! the subnet changes.

use api::assignment::{Assignment, NameTable};
use base::supervise::Scope;
use edge::dns::{DnsServer, Options, Upstreams};
use ipnet::Ipv4Net;
use std::{
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
};
use tokio::sync::watch;

/// The DNS port (RFC 1035, section 4.2).
const PORT: u16 = 53;

type DnsSettings = Option<(Binding, Arc<NameTable>)>;

/// The address on which the DNS server listens, and the cluster's range of container addresses.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Binding {
    gateway: Ipv4Addr,
    range: Ipv4Net,
}

/// Starts the DNS task. Returns the callback with which the agent passes it each assignment's names.
pub fn start(domain: String, scope: &Scope) -> Arc<dyn Fn(&Assignment) + Send + Sync> {
    let (tell, told) = watch::channel::<DnsSettings>(None);
    scope.component("names", serve(domain, told, scope.clone()));
    Arc::new(move |assignment| {
        let gateway = assignment.network.subnet.hosts().next().unwrap_or(Ipv4Addr::UNSPECIFIED);
        let place = Binding { gateway, range: assignment.network.range };
        tell.send_replace(Some((place, Arc::clone(&assignment.names))));
    })
}

async fn serve(domain: String, mut told: watch::Receiver<DnsSettings>, scope: Scope) -> Result<(), String> {
    let mut server: Option<(Binding, DnsServer, Scope)> = None;
    loop {
        let now = told.borrow_and_update().clone();
        if let Some((place, names)) = now {
            if server.as_ref().is_none_or(|(at, ..)| *at != place) {
                if let Some((.., old)) = server.take() {
                    old.stop();
                }
                let own = Scope::new();
                let options = Options {
                    addresses: vec![SocketAddr::from((place.gateway, PORT))],
                    domain: domain.clone(),
                    range: place.range,
                    upstreams: Upstreams::File("/etc/resolv.conf".into()),
                };
                let bound = DnsServer::bind(options, &own).await;
                server = Some((place, bound.map_err(|error| error.to_string())?, own));
            }
            if let Some((_, dns, _)) = &server {
                dns.set_names(names);
            }
        }
        tokio::select! {
            changed = told.changed() => if changed.is_err() { return Ok(()) },
            () = scope.stopping() => return Ok(()),
        }
    }
}
