//! Keeps the kernel's network in line with the assignment: immediately after a change, and periodically to repair drift.

use crate::{engine::context::AgentContext, network::dataplane};
use api::{
    network::{
        dataplane::{Dataplane, RESERVED_PORTS},
        mesh::{OwnKeys, Rotation},
    },
    report::HeldPort,
    spec::{FIRST_EPHEMERAL_PORT, Protocol},
};
use base::{
    reconcile::{self, Outcome},
    supervise::Scope,
};
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;

/// How often the dataplane is reapplied. A restarted firewall removes all rules, and a restarted network service removes links
/// that it does not manage. If nothing has changed, this costs only a few kernel queries.
const REAPPLY_INTERVAL: Duration = Duration::from_secs(2);
/// How often the server is scanned for interfering firewalls and for ports used by other programs.
const HOST_SCAN_INTERVAL: Duration = Duration::from_secs(60);

/// Reconciles the dataplane until shutdown.
pub async fn run(ctx: Arc<AgentContext>) -> Result<(), String> {
    reconcile::run(&ctx.network, REAPPLY_INTERVAL, || reconcile_once(Arc::clone(&ctx))).await
}

async fn reconcile_once(ctx: Arc<AgentContext>) -> Outcome {
    let Some((generation, wanted)) = pending_dataplane(&ctx) else { return Outcome::Done };
    let done = match wanted {
        Some(wanted) => ensure(&ctx, wanted).await,
        None => Ok(()),
    };
    match done {
        Ok(()) => {
            let before = std::mem::replace(&mut ctx.lock().applied_generation, generation);
            if before != generation {
                ctx.dirty.wake();
            }
            Outcome::Done
        }
        Err(why) => {
            tracing::warn!(why, "network");
            ctx.set_problem("network", Some(format!("network: {why}")));
            Outcome::Failed
        }
    }
}

/// Returns the assignment's generation and the kernel network state to apply. The state is `None` if an identical one was applied
/// recently.
fn pending_dataplane(ctx: &AgentContext) -> Option<(u64, Option<Dataplane>)> {
    let state = ctx.lock();
    let assignment = state.assignment.as_ref()?;
    let mut wanted = dataplane::dataplane(assignment);
    state.withheld.filter_routes(&mut wanted.routes);
    let fresh = |(made, at): &(Dataplane, Instant)| {
        *made == wanted && base::env::timer().saturating_duration_since(*at) < REAPPLY_INTERVAL
    };
    Some((assignment.generation, (!state.applied.as_ref().is_some_and(fresh)).then_some(wanted)))
}

async fn ensure(ctx: &Arc<AgentContext>, wanted: Dataplane) -> Result<(), String> {
    let now = base::env::timer();
    let (network, ports) = (Arc::clone(&ctx.drivers.network), Arc::clone(&ctx.drivers.ports));
    let verify = ctx.lock().verified.is_none_or(|at| now.saturating_duration_since(at) >= HOST_SCAN_INTERVAL);
    let keys = rotate(ctx, wanted.mesh.rotation).await;
    let (made, taken, result) = Scope::blocking(move || {
        let (ranges, singles): (Vec<_>, Vec<_>) = wanted.routes.iter().partition(|route| route.count > 1);
        let mut taken = ports.reserve(&singles.iter().map(|route| (route.port, route.protocol)).collect());
        let mut open = without_taken_ports(&wanted, &taken);
        if !ranges.is_empty() {
            taken.extend(exclude_server_ports(&mut open, &ports.bound_ports()));
        }
        let result = network.ensure(&open);
        let seen = if verify { Some((network.problems(), ports.bound_ports())) } else { None };
        (wanted, taken, result.map(|()| seen))
    })
    .await?;
    let seen = result.map_err(|error| error.message)?;
    let is_news = verify || ctx.lock().applied.as_ref().is_none_or(|(before, _)| *before != made);
    ctx.lock().applied = Some((made, now));
    if std::mem::replace(&mut ctx.lock().keys, keys) != keys {
        ctx.dirty.wake();
    }
    ctx.set_problem("network", None);
    ctx.set_problem("ports", port_conflict_message(&taken));
    if let Some((problems, held)) = seen {
        ctx.set_problem("firewall", Some(problems.join("; ")).filter(|text| !text.is_empty()));
        let mut state = ctx.lock();
        // Ephemeral UDP ports mostly belong to clients that are waiting for a reply, so reports omit them.
        state.ports =
            held.into_iter().filter(|held| held.protocol == Protocol::Tcp || held.port < FIRST_EPHEMERAL_PORT).collect();
        state.verified = Some(now);
        drop(state);
        ctx.dirty.wake();
    }
    if is_news {
        ctx.wake_all_workers();
    }
    Ok(())
}

/// Performs this server's part of a key rotation. If that fails, the old key stays in use and the next pass retries.
async fn rotate(ctx: &AgentContext, rotation: Option<Rotation>) -> Option<OwnKeys> {
    let keys = Arc::clone(&ctx.drivers.keys);
    let done = match rotation {
        Some(rotation) => Scope::blocking(move || keys.rotate(&rotation)).await.ok(),
        None => None,
    };
    let done = done.transpose();
    ctx.set_problem("keys", done.as_ref().err().map(|error| format!("key rotation: {}", error.message)));
    done.ok().flatten()
}

/// Returns the dataplane without the published ports that other programs on the server already use. Those programs take
/// precedence.
fn without_taken_ports(wanted: &Dataplane, taken: &[HeldPort]) -> Dataplane {
    let mut open = wanted.clone();
    open.routes.retain(|route| route.count > 1 || !taken.iter().any(|held| route.ports().contains(held.port, held.protocol)));
    open
}

/// Excludes from the published port ranges any port that Roost or another program on the server uses. Ranges are not reserved
/// with sockets, so a program can bind a port in one at any time. Returns the conflicts to report, without ephemeral UDP ports.
fn exclude_server_ports(dataplane: &mut Dataplane, held: &[HeldPort]) -> Vec<HeldPort> {
    let mut lost = Vec::new();
    for route in dataplane.routes.iter_mut().filter(|route| route.count > 1 && route.vip.is_none()) {
        let range = route.ports();
        let own = RESERVED_PORTS.iter().map(|(port, protocol, _)| (*port, *protocol));
        let used = own.chain(held.iter().map(|held| (held.port, held.protocol)));
        route.except = used.filter(|(port, protocol)| range.contains(*port, *protocol)).map(|(port, _)| port).collect();
        route.except.sort_unstable();
        route.except.dedup();
        lost.extend(held.iter().filter(|held| range.is_blocked_by(held.port, held.protocol)).cloned());
    }
    lost
}

fn port_conflict_message(taken: &[HeldPort]) -> Option<String> {
    let one = |held: &HeldPort| {
        format!("port {} is not published here, because {} is using it", held.protocol.format_port(held.port), held.program)
    };
    (!taken.is_empty()).then(|| taken.iter().map(one).collect::<Vec<_>>().join("; "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing;
    use api::assignment::Route;

    #[test]
    fn a_port_that_a_program_uses_is_not_published() {
        let mut assignment = testing::assignment(1);
        let route = |port, protocol| Route {
            port,
            protocol,
            address: None,
            vip: None,
            count: 1,
            except: Vec::new(),
            spread: Default::default(),
            targets: vec!["10.70.1.2:80".parse().unwrap()],
        };
        assignment.routes = Arc::new(vec![route(22, Protocol::Tcp), route(22, Protocol::Udp), route(80, Protocol::Tcp)]);
        let wanted = dataplane::dataplane(&assignment);
        let held = |port, protocol| HeldPort { port, protocol, program: "sshd".to_owned() };
        let taken = [held(22, Protocol::Tcp), held(53, Protocol::Udp)];
        assert_eq!(without_taken_ports(&wanted, &taken).routes, [route(22, Protocol::Udp), route(80, Protocol::Tcp)]);
        assert_eq!(without_taken_ports(&wanted, &[]), wanted);
        assert_eq!(
            port_conflict_message(&taken[..1]).as_deref(),
            Some("port 22 is not published here, because sshd is using it")
        );
        assert_eq!(port_conflict_message(&[]), None);

        assignment.routes = Arc::new(vec![Route { count: 45_536, ..route(20_000, Protocol::Udp) }]);
        let taken = [held(20_000, Protocol::Udp), held(20_001, Protocol::Tcp), held(41_641, Protocol::Udp)];
        let mut open = without_taken_ports(&dataplane::dataplane(&assignment), &taken);
        assert_eq!(exclude_server_ports(&mut open, &taken), taken[..1]);
        assert_eq!(open.routes[0].except, [20_000, 41_641, 51_820]);
    }
}
