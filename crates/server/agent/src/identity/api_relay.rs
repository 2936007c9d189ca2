//! Relays the connections of this server's pods to the Kubernetes API. TLS ends at a manager, so the agent sees no request.
//!
//! *Invariant:* every connection starts with [`Relayed::PREFIX`], for which the manager serves nothing else.

use crate::{engine::context::AgentContext, manager::leader::ManagerLocation, network::dataplane::gateway};
use base::backoff::Backoff;
use ipnet::Ipv4Net;
use model::{
    problem::{Problem, ProblemCode},
    spec::service_account::RELAY_PORT,
};
use std::{collections::BTreeMap, io, net::IpAddr, sync::Arc, time::Duration};
use tokio::{
    io::{AsyncWriteExt as _, copy_bidirectional},
    time::{sleep, timeout},
};
use wire::{
    client::Route,
    server::Relayed,
    transport::{self, Connection, Listener},
};

/// The open connections of one address. Each watch has its own.
const CLIENT_CONNECTIONS_MAX: usize = 1024;
/// The open connections of all pods of a server.
const CONNECTIONS_MAX: usize = 4096;
/// How long one manager may take to accept a connection before the next is tried.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The first pause after the socket has failed.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// The longest time until a new subnet or a free port is noticed.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Listens on the server's bridge, once a pod has a service account.
pub async fn run(ctx: Arc<AgentContext>, manager: Arc<ManagerLocation>) {
    drop(ctx.has_accounts.subscribe().wait_for(|has| *has).await);
    let mut backoff = Backoff::new(RETRY_PAUSE, CHECK_INTERVAL);
    loop {
        // The bridge does not have its address until the network has been applied.
        if let Err(error) = serve(&ctx, &manager).await
            && error.kind() != io::ErrorKind::AddrNotAvailable
        {
            let problem = Problem::new(ProblemCode::RelayUnavailable).with_fact("port", RELAY_PORT).with_fact("error", error);
            ctx.set_problem("relay", Some(problem));
        }
        sleep(backoff.next_delay()).await;
    }
}

fn subnet(ctx: &AgentContext) -> Option<Ipv4Net> {
    ctx.lock().assignment.as_ref().map(|assignment| assignment.network.subnet)
}

/// Accepts connections until the server's subnet changes.
async fn serve(ctx: &AgentContext, manager: &ManagerLocation) -> io::Result<()> {
    let Some(own) = subnet(ctx) else { return Ok(()) };
    let listener = Listener::bind_with(None, (gateway(own), RELAY_PORT).into()).await?;
    ctx.set_problem("relay", None);
    // Each connection holds a reference to both counters.
    let (all, mut by_client) = (Arc::new(()), BTreeMap::<IpAddr, Arc<()>>::new());
    while subnet(ctx) == Some(own) {
        let Ok(Ok((connection, client))) = timeout(CHECK_INTERVAL, listener.accept()).await else {
            sleep(RETRY_PAUSE).await;
            continue;
        };
        if !ipnet::IpNet::V4(own).contains(&client.ip()) && !transport::is_local_address(client.ip()) {
            continue;
        }
        let of_client = by_client.entry(client.ip()).or_default();
        if Arc::strong_count(of_client) <= CLIENT_CONNECTIONS_MAX && Arc::strong_count(&all) <= CONNECTIONS_MAX {
            ctx.scope.job(relay(connection, manager.route(), [Arc::clone(of_client), Arc::clone(&all)]));
        }
    }
    Ok(())
}

async fn relay(mut client: Connection, mut route: Route, _counters: [Arc<()>; 2]) {
    for address in route.addresses {
        // A follower passes requests on to the next leader, so only a connection to the leader ends with its term.
        let replaced = route.replaced.take().unwrap_or_default();
        if let Ok(Ok(mut onward)) = timeout(CONNECT_TIMEOUT, transport::connect_with(None, address)).await
            && onward.write_all(&[Relayed::PREFIX]).await.is_ok()
        {
            replaced.run_until_cancelled(copy_bidirectional(&mut client, &mut onward)).await;
            return;
        }
    }
}
