//! Keeps the kernel's network in line with the assignment: immediately after a change, and periodically to repair drift.

use crate::{
    engine::context::AgentContext,
    network::{dataplane, isolation, policies},
};
use base::{
    reconcile::{self, Outcome},
    supervise::Scope,
    sync::IgnorePoison as _,
};
use model::{
    network::{
        dataplane::{Dataplane, RESERVED_PORTS},
        mesh::{OwnKeys, Rotation},
    },
    problem::{Problem, ProblemCode},
    report::HeldPort,
    spec::{FIRST_EPHEMERAL_PORT, Protocol},
};
use std::{
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};
use tokio::time::Instant;

/// How often the dataplane is reapplied. A restarted firewall removes all rules, and a restarted network service removes links
/// that it does not manage. If nothing has changed, this costs only a few kernel queries.
const REAPPLY_INTERVAL: Duration = Duration::from_secs(2);
/// How often the server is scanned for interfering firewalls and for ports used by other programs.
const HOST_SCAN_INTERVAL: Duration = Duration::from_secs(60);

/// Applies the dataplane, and records how far it has come and what it has seen on the server.
#[derive(Default)]
pub struct Reconciler(Mutex<NetworkStatus>);

/// The progress and the observations of the [`Reconciler`].
#[derive(Default)]
pub struct NetworkStatus {
    /// While the kernel is not known to match the assignment, the last generation that it did match.
    pub held_at: Option<u64>,
    /// This server's WireGuard keys during a key rotation.
    pub keys: Option<OwnKeys>,
    /// When the host was last scanned for ports that its own programs use.
    scanned: Option<Instant>,
    /// The number of times that the assigned networks have changed. It shows whether a pass was overtaken by a change.
    changes: u64,
    /// The dataplane of the assignment, once a pass has computed it. It has an entry for every server, so passes share it.
    assigned: Option<Arc<Dataplane>>,
}

impl NetworkStatus {
    /// Records that the assignment after the generation `previous` has changed the networks.
    pub fn record_change(&mut self, previous: u64) {
        self.changes += 1;
        self.assigned = None;
        self.held_at.get_or_insert(previous);
    }
}

/// The input of one pass of the reconciler.
struct Pass {
    /// The generation of the assignment that the pass applies.
    generation: u64,
    /// The value of `NetworkStatus::changes` for that assignment.
    changes: u64,
    /// The kernel network state to apply, or `None` if an identical one was applied recently.
    wanted: Option<Arc<Dataplane>>,
}

impl Reconciler {
    /// Locks the status. Never lock the agent's state while holding this lock, because reports take them in the opposite order.
    pub fn lock(&self) -> MutexGuard<'_, NetworkStatus> {
        self.0.lock().ignore_poison()
    }

    /// Reconciles the dataplane until shutdown.
    pub async fn run(self: Arc<Self>, ctx: Arc<AgentContext>) -> Result<(), String> {
        reconcile::run(&ctx.network, REAPPLY_INTERVAL, || self.reconcile_once(&ctx)).await
    }

    async fn reconcile_once(&self, ctx: &Arc<AgentContext>) -> Outcome {
        let Some(Pass { generation, changes, wanted }) = self.next_pass(ctx) else { return Outcome::Done };
        let done = match wanted {
            Some(wanted) => ensure(ctx, self, wanted).await,
            None => Ok(()),
        };
        if let Err(why) = done {
            tracing::warn!(why, "network");
            self.lock().held_at.get_or_insert(generation);
            ctx.set_failure("network", ProblemCode::NetworkFailed, Some(why));
            return Outcome::Failed;
        }
        let mut status = self.lock();
        let held_at = (status.changes != changes).then_some(generation);
        if std::mem::replace(&mut status.held_at, held_at) != held_at {
            ctx.dirty.wake();
        }
        Outcome::Done
    }

    /// Returns the work for the next pass, or `None` before the first assignment.
    fn next_pass(&self, ctx: &AgentContext) -> Option<Pass> {
        let state = ctx.lock();
        let assignment = state.assignment.as_ref()?;
        let pods = state.project_pods(assignment);
        let policies = policies::filter(assignment, &state.pods, state.applied.as_ref().map(|(applied, _)| &applied.policies));
        self.lock().assigned.take_if(|assigned| !isolation::is_current(assigned, &pods) || assigned.policies != policies);
        if !*ctx.has_accounts.borrow() && assignment.templates.values().any(|template| template.service_account.is_some()) {
            ctx.has_accounts.send_replace(true);
            self.lock().assigned = None;
        }
        let compute = || {
            let mut all =
                Dataplane { projects: isolation::filter(assignment, pods), policies, ..dataplane::dataplane(assignment) };
            let api = ctx.has_accounts.borrow().then(|| dataplane::api_route(&all));
            all.routes.extend(api);
            Arc::new(all)
        };
        let mut wanted = Arc::clone(self.lock().assigned.get_or_insert_with(compute));
        if !state.withheld.is_empty() {
            state.withheld.filter_routes(&mut Arc::make_mut(&mut wanted).routes);
        }
        if let Some(routes) = state.avoided.filter_routes(assignment, &wanted.routes) {
            Arc::make_mut(&mut wanted).routes = routes;
        }
        let fresh = |(made, at): &(Arc<Dataplane>, Instant)| {
            *made == wanted && base::env::timer().saturating_duration_since(*at) < REAPPLY_INTERVAL
        };
        let wanted = (!state.applied.as_ref().is_some_and(fresh)).then_some(wanted);
        Some(Pass { generation: assignment.generation, changes: self.lock().changes, wanted })
    }
}

async fn ensure(ctx: &Arc<AgentContext>, reconciler: &Reconciler, wanted: Arc<Dataplane>) -> Result<(), String> {
    let now = base::env::timer();
    let (network, ports) = (Arc::clone(&ctx.drivers.network), Arc::clone(&ctx.drivers.ports));
    let verify = reconciler.lock().scanned.is_none_or(|at| now.saturating_duration_since(at) >= HOST_SCAN_INTERVAL);
    let keys = rotate(ctx, wanted.mesh.rotation).await;
    let (made, taken, result) = Scope::blocking(move || {
        let (ranges, singles): (Vec<_>, Vec<_>) =
            wanted.routes.iter().filter(|route| route.vip.is_none()).partition(|route| route.count > 1);
        let mut taken = ports.reserve(&singles.iter().map(|route| (route.port, route.protocol)).collect());
        let mut open = if taken.is_empty() { Arc::clone(&wanted) } else { Arc::new(without_taken_ports(&wanted, &taken)) };
        if !ranges.is_empty() {
            taken.extend(exclude_server_ports(Arc::make_mut(&mut open), &ports.bound_ports()));
        }
        let result = network.ensure(&open);
        let seen = if verify { Some((network.problems(), ports.bound_ports())) } else { None };
        (wanted, taken, result.map(|()| seen))
    })
    .await?;
    let seen = result.map_err(|error| error.message)?;
    let is_news = verify || ctx.lock().applied.as_ref().is_none_or(|(before, _)| *before != made);
    ctx.lock().applied = Some((made, now));
    if std::mem::replace(&mut reconciler.lock().keys, keys) != keys {
        ctx.dirty.wake();
    }
    ctx.set_problem("network", None);
    ctx.set_failure("ports", ProblemCode::PortTaken, port_conflict_message(&taken));
    if let Some((problems, held)) = seen {
        ctx.set_problem("firewall", Problem::merge(&problems, ProblemCode::NetworkDegraded));
        reconciler.lock().scanned = Some(now);
        record_host_ports(ctx, &held);
    }
    if is_news {
        ctx.wake_all_workers();
    }
    Ok(())
}

/// Keeps the result of a scan of the host's ports for the next reports.
pub fn record_host_ports(ctx: &AgentContext, held: &[HeldPort]) {
    // Ephemeral UDP ports mostly belong to clients that are waiting for a reply, so reports omit them.
    let lasting = held.iter().filter(|held| held.protocol == Protocol::Tcp || held.port < FIRST_EPHEMERAL_PORT);
    ctx.lock().host_ports = lasting.cloned().collect();
    ctx.dirty.wake();
}

/// Performs this server's part of a key rotation. If that fails, the old key stays in use and the next pass retries.
async fn rotate(ctx: &AgentContext, rotation: Option<Rotation>) -> Option<OwnKeys> {
    let keys = Arc::clone(&ctx.drivers.keys);
    let done = match rotation {
        Some(rotation) => Scope::blocking(move || keys.rotate(&rotation)).await.ok(),
        None => None,
    };
    let done = done.transpose();
    ctx.set_failure("keys", ProblemCode::KeyRotationFailed, done.as_ref().err().map(|error| error.message.clone()));
    done.ok().flatten()
}

/// Returns the dataplane without the published ports that other programs on the server already use. Those programs take
/// precedence.
fn without_taken_ports(wanted: &Dataplane, taken: &[HeldPort]) -> Dataplane {
    let mut open = wanted.clone();
    open.routes.retain(|route| {
        route.count > 1 || route.vip.is_some() || !taken.iter().any(|held| route.ports().contains(held.port, held.protocol))
    });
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
    use model::assignment::Route;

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
            exclusive: false,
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
