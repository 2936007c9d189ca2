//! Keeps the kernel's network as the assignment says: at once when that changes, and verified now and then.

use crate::{dataplane, inner::Inner};
use api::{
    dataplane::{Dataplane, OWN_PORTS},
    mesh::{OwnKeys, Rotation},
    report::HeldPort,
    spec::{FIRST_EPHEMERAL_PORT, Protocol},
};
use base::{
    reconcile::{self, Outcome},
    supervise::Scope,
};
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;

/// The network is made true again this often: a firewall that is restarted removes all rules, and a network service all links that it does not
/// know. Where nothing was changed that is a few questions to the kernel.
const LOOK: Duration = Duration::from_secs(2);
/// What else there is on the server is looked at this often: firewalls that are in the way, ports of programs.
const VERIFY: Duration = Duration::from_secs(60);

/// Looks for ever.
pub async fn run(inner: Arc<Inner>) -> Result<(), String> {
    reconcile::run(&inner.network, LOOK, || look(Arc::clone(&inner))).await
}

async fn look(inner: Arc<Inner>) -> Outcome {
    let Some((generation, wanted)) = wanted(&inner) else { return Outcome::Settled };
    let done = match wanted {
        Some(wanted) => ensure(&inner, wanted).await,
        None => Ok(()),
    };
    match done {
        Ok(()) => {
            let before = std::mem::replace(&mut inner.lock().current, generation);
            if before != generation {
                inner.dirty.wake();
            }
            Outcome::Settled
        }
        Err(why) => {
            tracing::warn!(why, "network");
            inner.problem("network", Some(format!("network: {why}")));
            Outcome::Failed
        }
    }
}

/// The generation this server is told of, and what has to be made for it: nothing when it is what was made lately.
fn wanted(inner: &Inner) -> Option<(u64, Option<Dataplane>)> {
    let state = inner.lock();
    let told = state.told.as_ref()?;
    let mut wanted = dataplane::dataplane(told);
    state.withheld.filter_routes(&mut wanted.routes);
    let fresh = |(made, at): &(Dataplane, Instant)| *made == wanted && base::env::timer().saturating_duration_since(*at) < LOOK;
    Some((told.generation, (!state.applied.as_ref().is_some_and(fresh)).then_some(wanted)))
}

async fn ensure(inner: &Arc<Inner>, wanted: Dataplane) -> Result<(), String> {
    let now = base::env::timer();
    let (network, ports) = (Arc::clone(&inner.drivers.network), Arc::clone(&inner.drivers.ports));
    let verify = inner.lock().verified.is_none_or(|at| now.saturating_duration_since(at) >= VERIFY);
    let keys = rotate(inner, wanted.mesh.rotation).await;
    let (made, taken, result) = Scope::blocking(move || {
        let (ranges, singles): (Vec<_>, Vec<_>) = wanted.routes.iter().partition(|route| route.count > 1);
        let mut taken = ports.keep(&singles.iter().map(|route| (route.port, route.protocol)).collect());
        let mut open = without(&wanted, &taken);
        if !ranges.is_empty() {
            taken.extend(spare_server_ports(&mut open, &ports.held()));
        }
        let result = network.ensure(&open);
        let seen = if verify { Some((network.problems(), ports.held())) } else { None };
        (wanted, taken, result.map(|()| seen))
    })
    .await?;
    let seen = result.map_err(|error| error.message)?;
    let is_news = verify || inner.lock().applied.as_ref().is_none_or(|(before, _)| *before != made);
    inner.lock().applied = Some((made, now));
    if std::mem::replace(&mut inner.lock().keys, keys) != keys {
        inner.dirty.wake();
    }
    inner.problem("network", None);
    inner.problem("ports", complaint(&taken));
    if let Some((problems, held)) = seen {
        inner.problem("firewall", Some(problems.join("; ")).filter(|text| !text.is_empty()));
        let mut state = inner.lock();
        // Ephemeral UDP ports mostly belong to clients that wait for an answer, so reports leave them out.
        state.ports =
            held.into_iter().filter(|held| held.protocol == Protocol::Tcp || held.port < FIRST_EPHEMERAL_PORT).collect();
        state.verified = Some(now);
        drop(state);
        inner.dirty.wake();
    }
    if is_news {
        inner.kick_all();
    }
    Ok(())
}

/// Does this server's part of a key rotation. When that fails the old key stays in use, and the next look tries again.
async fn rotate(inner: &Inner, rotation: Option<Rotation>) -> Option<OwnKeys> {
    let keys = Arc::clone(&inner.drivers.keys);
    let done = match rotation {
        Some(rotation) => Scope::blocking(move || keys.rotate(&rotation)).await.ok(),
        None => None,
    };
    let done = done.transpose();
    inner.problem("keys", done.as_ref().err().map(|error| format!("key rotation: {}", error.message)));
    done.ok().flatten()
}

/// The network without the published ports that programs of the server have: those were there first.
fn without(wanted: &Dataplane, taken: &[HeldPort]) -> Dataplane {
    let mut open = wanted.clone();
    open.routes.retain(|route| route.count > 1 || !taken.iter().any(|held| route.ports().contains(held.port, held.protocol)));
    open
}

/// Leaves Roost's own ports and those of the server's programs out of the published ranges. No sockets reserve a range, so a program can
/// take one of its ports at any time. Returns the ports to report, which excludes ephemeral UDP ports.
fn spare_server_ports(dataplane: &mut Dataplane, held: &[HeldPort]) -> Vec<HeldPort> {
    let mut lost = Vec::new();
    for route in dataplane.routes.iter_mut().filter(|route| route.count > 1 && route.vip.is_none()) {
        let range = route.ports();
        let own = OWN_PORTS.iter().map(|(port, protocol, _)| (*port, *protocol));
        let used = own.chain(held.iter().map(|held| (held.port, held.protocol)));
        route.except = used.filter(|(port, protocol)| range.contains(*port, *protocol)).map(|(port, _)| port).collect();
        route.except.sort_unstable();
        route.except.dedup();
        lost.extend(held.iter().filter(|held| range.is_blocked_by(held.port, held.protocol)).cloned());
    }
    lost
}

fn complaint(taken: &[HeldPort]) -> Option<String> {
    let one =
        |held: &HeldPort| format!("port {} is not published here, for {} has it", held.protocol.port(held.port), held.program);
    (!taken.is_empty()).then(|| taken.iter().map(one).collect::<Vec<_>>().join("; "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing;
    use api::assignment::Route;

    #[test]
    fn a_port_that_a_program_has_leads_to_nobody_else() {
        let mut told = testing::assignment(1);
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
        told.routes = Arc::new(vec![route(22, Protocol::Tcp), route(22, Protocol::Udp), route(80, Protocol::Tcp)]);
        let wanted = dataplane::dataplane(&told);
        let held = |port, protocol| HeldPort { port, protocol, program: "sshd".to_owned() };
        let taken = [held(22, Protocol::Tcp), held(53, Protocol::Udp)];
        assert_eq!(without(&wanted, &taken).routes, [route(22, Protocol::Udp), route(80, Protocol::Tcp)]);
        assert_eq!(without(&wanted, &[]), wanted);
        assert_eq!(complaint(&taken[..1]).as_deref(), Some("port 22 is not published here, for sshd has it"));
        assert_eq!(complaint(&[]), None);

        told.routes = Arc::new(vec![Route { count: 45_536, ..route(20_000, Protocol::Udp) }]);
        let taken = [held(20_000, Protocol::Udp), held(20_001, Protocol::Tcp), held(41_641, Protocol::Udp)];
        let mut open = without(&dataplane::dataplane(&told), &taken);
        assert_eq!(spare_server_ports(&mut open, &taken), taken[..1]);
        assert_eq!(open.routes[0].except, [20_000, 41_641, 51_820]);
    }
}
