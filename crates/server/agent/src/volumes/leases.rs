//! Renews the write leases of the volumes whose holder (the server with the live data) is this server. If this server has only a
//! copy of a volume, it can extend the holder's lease by promising not to take the volume over.
//!
//! The rules are in [`model::volume::lease`]. Each lease's deadline is written to a file that the shims of the volume's pods read.

use crate::{
    engine::{context::AgentContext, state::State},
    manager::leader::ManagerLocation,
    volumes::{gate, promises},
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
        lease::{self, Grant, Grants, HolderLease},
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

    /// Notes that a request was answered.
    fn answered(&self, sent: &SentAt) {
        let (now, mut timing) = (base::env::boot_millis(), self.timing.lock().ignore_poison());
        // The longer wait may have been an outage, which does not count.
        for since in [Some(sent.boot), timing.waiting_since.take()].into_iter().flatten() {
            timing.delays.record(now, Span(now.saturating_sub(since)));
        }
    }
}

/// One attempt to renew all leases.
struct Renewal<'a> {
    ctx: &'a Arc<AgentContext>,
    shared: &'a Renewals,
    held: LeasedVolumes,
    /// A fifth of the shortest normal lease.
    period: Duration,
    extension: Span,
}

impl Renewal<'_> {
    /// Asks for the leases, and waits for `time_limit` and the wanted extension.
    async fn request(&self, client: &Client, path: &str, time_limit: Duration) -> Option<Grants> {
        let url = format!("{path}?extension={}", self.extension.0);
        request_renewal(client, &url, &epochs_of(&self.held), time_limit + self.extension.duration()).await
    }
}

impl LeaseClient {
    /// Renews this server's leases until shutdown. It is idle while there are none. A renewal starts in each period, which is a
    /// fifth of the shortest lease, even if earlier ones are still waiting for their answers. Extended leases are renewed less
    /// often, which relieves a slow store.
    pub async fn run(self, ctx: Arc<AgentContext>) -> Result<(), String> {
        let shared = Renewals { open_requests: Semaphore::new(MAX_OPEN_REQUESTS), timing: Mutex::default() };
        let (mut wakes, mut renewals) = (ctx.storage.listen(), FuturesUnordered::new());
        loop {
            promises::start_timers(&mut ctx.lock());
            let (held, began) = (leased_volumes(&ctx.lock()), base::env::timer());
            let Some(period) = held.values().filter_map(|volume| volume.lease).min().map(lease::renewal_interval) else {
                renewals.clear();
                shared.timing.lock().ignore_poison().waiting_since = None;
                wakes.changed().await.map_err(|error| error.to_string())?;
                continue;
            };
            let (held, replaced) = (renewable(&ctx, held).await, self.manager.link().replaced);
            let pause = period.max(lease::renewal_interval(shortest_remainder(&ctx.lock(), &held)));
            renewals.push(self.renew(&ctx, &shared, held, period.duration()));
            let next = async {
                while let Some(renewed) = renewals.next().await {
                    ctx.set_failure("leases", ProblemCode::LeaseNotWritten, renewed.err().map(|error| error.to_string()));
                }
                wakes.changed().await
            };
            // A new leader is asked at once. If the former one's server has a copy, nothing else can renew the lease.
            let _ = timeout_at(began + pause.duration(), replaced.run_until_cancelled(next)).await;
            if replaced.is_cancelled() {
                renewals.clear();
            }
        }
    }

    /// Asks the manager for a renewal. After one and a half periods, the servers with copies are asked too. Their promises wait for
    /// no disk.
    async fn renew(&self, ctx: &Arc<AgentContext>, shared: &Renewals, held: LeasedVolumes, period: Duration) -> io::Result<()> {
        let own_delay = ctx.lock().overload.recent_delay();
        let renewal = Renewal { ctx, shared, held, period, extension: shared.begin(own_delay) };
        let mut by_manager = pin!(self.renew_with_manager(&renewal));
        match timeout(period * 3 / 2, &mut by_manager).await {
            Ok(Some(renewed)) => renewed,
            Ok(None) => self.renew_with_promises(&renewal).await,
            Err(_) => {
                let (late, promised) = tokio::join!(by_manager, self.renew_with_promises(&renewal));
                late.unwrap_or(Ok(())).and(promised)
            }
        }
    }

    /// Extends the leases that the manager grants. Its answer counts for three periods and the wanted extension. Returns `None` if
    /// there is none by then, or if too many requests are open.
    async fn renew_with_manager(&self, renewal: &Renewal<'_>) -> Option<io::Result<()>> {
        let (_permit, sent) = (renewal.shared.open_requests.try_acquire().ok()?, SentAt::now());
        let granted = renewal.request(&self.manager.link().client, path::AGENT_LEASES, renewal.period * 3).await?;
        renewal.shared.answered(&sent);
        Some(extend_leases(renewal.ctx, &renewal.held, &granted, &sent))
    }

    /// Extends the lease of each volume for which all servers with a copy promise not to take over, by the shortest promise.
    async fn renew_with_promises(&self, renewal: &Renewal<'_>) -> io::Result<()> {
        if self.manager.has_several() {
            // A server that has found a new leader promises nothing, so this one must not take longer to find it.
            self.manager.search_now();
        }
        let servers: BTreeSet<Name> = renewal.held.values().flat_map(|volume| volume.copies.clone()).collect();
        let (sent, asked) = (SentAt::now(), Vec::from_iter(servers.iter().map(|server| self.ask_peer(renewal, server))));
        let (answers, mut granted) = (join_all(asked).await, Grants::new());
        for (name, volume) in &renewal.held {
            let promised =
                servers.iter().zip(&answers).filter_map(|(server, all)| Some((server.clone(), *all.as_ref()?.get(name)?)));
            let (by, grants): (BTreeSet<Name>, Vec<Grant>) = promised.unzip();
            if volume.is_promised(&by) {
                let shortest = grants.into_iter().min_by_key(|grant| grant.length(Span(0)));
                granted.insert(name.clone(), shortest.unwrap_or(Grant::Normal(volume.epoch)));
            }
        }
        if answers.iter().flatten().any(|all| !all.is_empty()) {
            renewal.shared.answered(&sent);
        }
        extend_leases(renewal.ctx, &renewal.held, &granted, &sent)
    }

    async fn ask_peer(&self, renewal: &Renewal<'_>, server: &Name) -> Option<Grants> {
        let address = renewal.ctx.lock().assignment.as_ref()?.network.peers.iter().find(|peer| peer.name == *server)?.underlay;
        let client = Client::tls_to(SocketAddr::new(address, path::AGENT_PORT), &self.identity, server).ok()?;
        renewal.request(&client, &format!("{}:promise", path::VOLUMES), renewal.period * 3 / 2).await
    }

    /// Promises the volumes' holder (the server with the live data) not to take them over for the length of a lease, and returns
    /// the promises. If this server can reach the manager it promises nothing, because the holder is then the server that is cut
    /// off and should stop.
    pub async fn promise(&self, ctx: &AgentContext, asked: Epochs, extension: Span) -> Grants {
        let shortest = asked.keys().filter_map(|name| ctx.lock().leased_volume(name)?.lease).min().unwrap_or_default();
        let time_limit = lease::renewal_interval(shortest).duration() / 2;
        if request_renewal(&self.manager.link().client, path::AGENT_LEASES, &Epochs::new(), time_limit).await.is_some() {
            return Grants::new();
        }
        let promise = |(name, epoch): (String, u64)| {
            let grant = promises::make(ctx, &promises::Asked { name: &name, epoch, extension }, &directory(ctx))?;
            Some((name, grant))
        };
        asked.into_iter().filter_map(promise).collect_map()
    }
}

/// Returns the least time that one of these leases has left.
fn shortest_remainder(state: &State, held: &LeasedVolumes) -> Span {
    let deadline = |(name, volume): (&String, _)| Some(state.gate.tenures.get(&gate::lease_name(name, volume)?)?.0.deadline);
    Span(held.iter().map(deadline).min().flatten().unwrap_or(0).saturating_sub(base::env::boot_millis()))
}

/// Returns the deadline in a lease's file, which an earlier agent may have written.
pub(super) fn stored_deadline(ctx: &AgentContext, lease: &str) -> u64 {
    fs::read_to_string(directory(ctx).join(lease)).ok().and_then(|text| text.parse().ok()).unwrap_or(0)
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
        // A later renewal may have been answered first, or an earlier one was longer.
        let mut tenure = HolderLease { deadline: stored_deadline(ctx, &key) };
        tenure.renew(sent.boot, lease);
        fs::write(directory.join(".new"), tenure.deadline.to_string())?;
        fs::rename(directory.join(".new"), directory.join(&key))?;
        // A pod may start only during the first half of the lease.
        let (mut state, start_by) = (ctx.lock(), sent.timer + Span(lease.0 / 2).duration());
        let start_by = state.gate.tenures.get(&key).map_or(start_by, |(_, earlier)| start_by.max(*earlier));
        state.gate.tenures.insert(key, (tenure, start_by));
    }
    ctx.wake_all_workers();
    Ok(())
}
