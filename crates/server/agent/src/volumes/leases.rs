//! Renews the write leases of the volumes whose holder (the server with the live data) is this server. If this server has only a
//! copy of a volume, it can extend the holder's lease by promising not to take the volume over.
//!
//! The rules are in [`model::volume::lease`]. Each lease's deadline is written to a file that the shims of the volume's pods read.

use crate::{
    engine::{context::AgentContext, state::State},
    manager::leader::ManagerLocation,
    volumes::gate,
};
use base::{supervise::Scope, sync::IgnorePoison as _};
use futures_util::{StreamExt as _, future::join_all, stream::FuturesUnordered};
use http::Method;
use model::{
    Name, Span,
    collections::CollectMap as _,
    failure_detection::Delays,
    path,
    problem::ProblemCode,
    volume::{
        AssignedVolume, Role,
        agent_request::Epochs,
        lease::{self, Grant, Grants},
    },
};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    net::SocketAddr,
    path::PathBuf,
    pin::pin,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::{
    sync::Semaphore,
    time::{Instant, timeout, timeout_at},
};
use wire::{client::Client, identity::LiveIdentity};

/// The most requests for renewals that a slow manager has open from one server.
const MAX_OPEN_REQUESTS: usize = 4;

/// The volumes whose leases this server holds, by name.
type LeasedVolumes = BTreeMap<String, AssignedVolume>;

/// Returns the directory of the lease files. It is in the run directory, because the deadlines use the boot clock and a reboot
/// resets both.
pub fn directory(ctx: &AgentContext) -> PathBuf {
    ctx.projected_dir.with_file_name("leases")
}

/// Renews volume leases. It has the manager's location, and the TLS identity for calling the servers that have copies of a
/// volume.
#[derive(Clone)]
pub struct LeaseClient {
    pub manager: Arc<ManagerLocation>,
    pub identity: LiveIdentity,
}

/// What overlapping renewals share.
struct Renewals {
    open_requests: Semaphore,
    timing: Mutex<Timing>,
}

/// How long this server has recently waited for renewals. Times are on the boot clock.
#[derive(Default)]
struct Timing {
    /// When the first renewal began that no other has answered since.
    waiting_since: Option<u64>,
    delays: Delays,
}

impl Renewals {
    /// Notes the start of a renewal, and returns the extension that the recent delays call for.
    fn begin(&self, own_delay: Span) -> Span {
        let (now, mut timing) = (base::env::boot_millis(), self.timing.lock().ignore_poison());
        timing.waiting_since.get_or_insert(now);
        lease::wanted_extension(timing.delays.recent(now).max(own_delay))
    }

    /// Notes that the manager has answered a request.
    fn answered(&self, sent: &SentAt) {
        let (now, mut timing) = (base::env::boot_millis(), self.timing.lock().ignore_poison());
        // The longer wait may have been an outage, which does not count.
        for since in [Some(sent.boot), timing.waiting_since.take()].into_iter().flatten() {
            timing.delays.record(now, Span(now.saturating_sub(since)));
        }
    }
}

impl LeaseClient {
    /// Renews this server's leases until shutdown. It is idle while there are none. A renewal starts in each period, which is a
    /// fifth of the shortest lease, even if earlier ones are still waiting for their answers.
    pub async fn run(self, ctx: Arc<AgentContext>) -> Result<(), String> {
        let shared = Renewals { open_requests: Semaphore::new(MAX_OPEN_REQUESTS), timing: Mutex::default() };
        let (mut wakes, mut renewals) = (ctx.storage.listen(), FuturesUnordered::new());
        loop {
            start_promise_timers(&mut ctx.lock());
            let (held, began) = (leased_volumes(&ctx.lock()), base::env::timer());
            let Some(period) = held.values().filter_map(|volume| volume.lease).min().map(lease::renewal_interval) else {
                renewals.clear();
                shared.timing.lock().ignore_poison().waiting_since = None;
                wakes.changed().await.map_err(|error| error.to_string())?;
                continue;
            };
            let (held, replaced) = (renewable(&ctx, held).await, self.manager.link().replaced);
            renewals.push(self.renew(&ctx, &shared, held, period.duration()));
            let next = async {
                while let Some(renewed) = renewals.next().await {
                    ctx.set_failure("leases", ProblemCode::LeaseNotWritten, renewed.err().map(|error| error.to_string()));
                }
                wakes.changed().await
            };
            // A new leader is asked at once. If the former one's server has a copy, nothing else can renew the lease.
            let _ = timeout_at(began + period.duration(), replaced.run_until_cancelled(next)).await;
            if replaced.is_cancelled() {
                renewals.clear();
            }
        }
    }

    /// Asks the manager for a renewal. After one and a half periods, the servers with copies are asked too.
    async fn renew(&self, ctx: &Arc<AgentContext>, shared: &Renewals, held: LeasedVolumes, period: Duration) -> io::Result<()> {
        let patience = period * 3 / 2;
        let mut by_manager = pin!(self.renew_with_manager(ctx, shared, held.clone(), period));
        match timeout(patience, &mut by_manager).await {
            Ok(Some(renewed)) => renewed,
            Ok(None) => self.renew_with_promises(ctx, held, patience).await,
            Err(_) => {
                let (late, promised) = tokio::join!(by_manager, self.renew_with_promises(ctx, held, patience));
                late.unwrap_or(Ok(())).and(promised)
            }
        }
    }

    /// Extends the leases that the manager grants. Its answer counts for three periods and the wanted extension. Returns `None` if
    /// there is none by then, or if too many requests are open.
    async fn renew_with_manager(
        &self,
        ctx: &Arc<AgentContext>,
        shared: &Renewals,
        held: LeasedVolumes,
        period: Duration,
    ) -> Option<io::Result<()>> {
        let own_delay = ctx.lock().overload.recent_delay();
        let (extension, sent) = (shared.begin(own_delay), SentAt::now());
        let _permit = shared.open_requests.try_acquire().ok()?;
        let (url, time_limit) = (format!("{}?extension={}", path::AGENT_LEASES, extension.0), period * 3 + extension.duration());
        let granted = request_renewal(&self.manager.link().client, &url, &epochs_of(&held), time_limit).await?;
        shared.answered(&sent);
        Some(extend_leases(ctx, &held, &granted, &sent))
    }

    /// Extends the lease of each volume for which all servers with a copy promise not to take over.
    async fn renew_with_promises(
        &self,
        ctx: &Arc<AgentContext>,
        mut held: LeasedVolumes,
        time_limit: Duration,
    ) -> io::Result<()> {
        if self.manager.has_several() {
            // A server that has found a new leader promises nothing, so this one must not take longer to find it.
            self.manager.search_now();
        }
        let servers: BTreeSet<Name> = held.values().flat_map(|volume| volume.copies.clone()).collect();
        let (sent, epochs, mut asked) = (SentAt::now(), epochs_of(&held), Vec::new());
        for server in &servers {
            asked.push(self.ask_peer(ctx, server, &epochs, time_limit));
        }
        let answers = join_all(asked).await;
        held.retain(|name, volume| {
            let promised =
                servers.iter().zip(&answers).filter(|(_, answer)| answer.as_ref().is_some_and(|all| all.contains_key(name)));
            volume.is_promised(&promised.map(|(server, _)| server.clone()).collect())
        });
        let granted = held.iter().map(|(name, volume)| (name.clone(), Grant::Normal(volume.epoch))).collect_map();
        extend_leases(ctx, &held, &granted, &sent)
    }

    async fn ask_peer(&self, ctx: &AgentContext, server: &Name, epochs: &Epochs, time_limit: Duration) -> Option<Grants> {
        let address = ctx.lock().assignment.as_ref()?.network.peers.iter().find(|peer| peer.name == *server)?.underlay;
        let client = Client::tls_to(SocketAddr::new(address, path::AGENT_PORT), &self.identity, server).ok()?;
        request_renewal(&client, &format!("{}:promise", path::VOLUMES), epochs, time_limit).await
    }

    /// Promises the volumes' holder (the server with the live data) not to take them over for one lease period, and returns the
    /// volumes that the promise covers. If this server can reach the manager it promises nothing, because the holder is then the
    /// server that is cut off and should stop.
    pub async fn promise(&self, ctx: &AgentContext, mut asked: Epochs) -> Epochs {
        let shortest = asked.keys().filter_map(|name| ctx.lock().leased_volume(name)?.lease).min().unwrap_or_default();
        let time_limit = lease::renewal_interval(shortest).duration() / 2;
        if request_renewal(&self.manager.link().client, path::AGENT_LEASES, &Epochs::new(), time_limit).await.is_some() {
            return Epochs::new();
        }
        let mut state = ctx.lock();
        asked.retain(|name, epoch| {
            state.leased_volume(name).is_some_and(|told| told.may_promise(*epoch)) && extend_promise(&mut state, name)
        });
        asked
    }
}

/// Extends this server's promise not to take over a volume by one lease period. Returns false if the volume has no lease.
pub(super) fn extend_promise(state: &mut State, name: &str) -> bool {
    let Some(lease) = state.leased_volume(name).and_then(|told| told.lease) else { return false };
    let now = base::env::boot_millis();
    state.gate.volume_mut(name).promise(now, lease).extend(now, lease);
    true
}

/// Starts the first wait of each database's lease, so that it has ended when the replica has to take over.
fn start_promise_timers(state: &mut State) {
    let Some(assignment) = state.assignment.clone() else { return };
    for name in assignment.database_volumes() {
        if let Some(lease) = assignment.leased_volume(name).and_then(|told| told.lease) {
            state.gate.volume_mut(name).promise(base::env::boot_millis(), lease);
        }
    }
}

/// Returns the volumes in `held` whose leases this server may ask to renew now.
async fn renewable(ctx: &Arc<AgentContext>, mut held: LeasedVolumes) -> LeasedVolumes {
    // If this server has lost a volume's data, let the lease expire, so that a server with a copy takes over.
    held.retain(|name, _| ctx.lock().gate.volume_mut(name).failure.is_none());
    // A clone must not keep the original's lease alive.
    held.retain(|_, _| ctx.lock().gate.refusal.is_none());
    drop_unflushed(ctx, &mut held).await;
    held
}

fn epochs_of(held: &LeasedVolumes) -> Epochs {
    held.iter().map(|(name, volume)| (name.clone(), volume.epoch)).collect_map()
}

/// Flushes the assignment before a database's first lease, and leaves those leases out if that fails. After a power cut, an older
/// assignment would start a promoted primary as the replica.
async fn drop_unflushed(ctx: &Arc<AgentContext>, held: &mut LeasedVolumes) {
    let Some(assignment) = ctx.lock().assignment.clone() else { return };
    let is_first = |name: &str| gate::primary_lease(&assignment, name).is_some_and(|lease| !directory(ctx).join(lease).exists());
    let own = Arc::clone(ctx);
    if held.keys().any(|name| is_first(name)) && Scope::blocking(move || super::flush_assignment(&own).is_ok()).await != Ok(true)
    {
        held.retain(|name, _| !is_first(name));
    }
}

async fn request_renewal(client: &Client, path: &str, epochs: &Epochs, time_limit: Duration) -> Option<Grants> {
    timeout(time_limit, client.send(Method::POST, path, epochs)).await.ok()?.ok()
}

fn leased_volumes(state: &State) -> LeasedVolumes {
    let all = state.assignment.iter().flat_map(|assignment| assignment.volumes.clone());
    let names = state.assignment.iter().flat_map(|assignment| assignment.database_volumes());
    let all = all.chain(names.filter_map(|name| Some((name.clone(), state.leased_volume(name)?))));
    all.filter(|(_, volume)| volume.role == Role::Holder && volume.lease.is_some()).collect_map()
}

/// The time at which a renewal request was sent, on the boot clock and on the timer clock.
struct SentAt {
    boot: u64,
    timer: Instant,
}

impl SentAt {
    fn now() -> Self {
        Self { boot: base::env::boot_millis(), timer: base::env::timer() }
    }
}

fn extend_leases(ctx: &Arc<AgentContext>, volumes: &LeasedVolumes, granted: &Grants, sent: &SentAt) -> io::Result<()> {
    let directory = directory(ctx);
    fs::create_dir_all(&directory)?;
    for (name, volume) in volumes {
        // Skip a volume whose lease or list of copies changed meanwhile, because a newly added server has not promised to delay
        // its takeover.
        let is_same =
            ctx.lock().leased_volume(name).is_some_and(|told| (&told.copies, told.lease) == (&volume.copies, volume.lease));
        let length = volume.lease.zip(granted.get(name)).map(|(lease, grant)| grant.length(lease));
        let Some((key, lease)) = gate::lease_name(name, volume).zip(length).filter(|_| is_same) else { continue };
        let mut tenure = ctx.lock().gate.tenures.get(&key).map(|(tenure, _)| *tenure).unwrap_or_default();
        // A later renewal may have been answered first, or an earlier one was longer.
        if tenure.deadline > sent.boot + lease.0 {
            continue;
        }
        tenure.renew(sent.boot, lease);
        fs::write(directory.join(".new"), tenure.deadline.to_string())?;
        fs::rename(directory.join(".new"), directory.join(&key))?;
        // A pod may start only during the first half of the lease.
        ctx.lock().gate.tenures.insert(key, (tenure, sent.timer + Span(lease.0 / 2).duration()));
    }
    ctx.wake_all_workers();
    Ok(())
}
