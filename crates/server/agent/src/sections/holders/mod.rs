//! The section for holders, which keep a proxy's connections to a sleeping job until an instance accepts them.
//!
//! A holder's sockets are in the proxy's own network namespace. No other container can therefore reach it, and its connections to
//! the job pass the same firewall rules as those of the proxy.

mod queue;

use crate::engine::{
    context::AgentContext,
    section::{Change, Progress, Section, Status, Task},
    state::State,
};
use base::{
    supervise::{Scope, Signal},
    sync::IgnorePoison as _,
};
use futures_util::FutureExt as _;
use model::{
    InstanceId, Name,
    assignment::holders::{Holder, SECTION},
    collections::CollectMap as _,
    problem::ProblemCode,
    report::Report,
};
use nix::sys::resource::{Resource, getrlimit};
use queue::{Dial, Queue};
use serde::Deserialize as _;
use serde_json::Value;
use std::{
    collections::{BTreeMap, btree_map::Entry},
    io,
    net::SocketAddrV4,
    os::fd::OwnedFd,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::{
    sync::{Semaphore, oneshot, watch},
    time::{Instant, sleep},
};
use wire::transport::{self, Listener};

/// The maximum number of connections, waiting or forwarded, in all holders of a server.
const CONNECTIONS_MAX: u64 = 4_096;
/// The shortest time between two passes, so that a burst of connections does not cause a burst of reports.
const PASS_INTERVAL: Duration = Duration::from_millis(50);
/// The delay after a holder has failed to listen or to accept.
const RETRY_DELAY: Duration = Duration::from_secs(1);

#[derive(Default)]
pub struct Holders(Arc<Shared>);

#[derive(Default)]
struct Shared {
    /// Signalled when the desired holders or the number of waiting connections have changed.
    changes: Signal,
    status: Mutex<HolderStatus>,
}

#[derive(Default)]
struct HolderStatus {
    desired: Vec<Holder>,
    /// The desired holders as of the last pass in which nothing failed.
    applied: Vec<Holder>,
    /// The number of connections that wait for each job without a ready instance.
    waiting: BTreeMap<Name, usize>,
}

impl Section for Holders {
    fn name(&self) -> &'static str {
        SECTION
    }

    fn start(&self, ctx: &Arc<AgentContext>) -> Vec<Task> {
        // Each connection takes two descriptors, and half of all descriptors stay free for the agent's other work.
        let allowed = getrlimit(Resource::RLIMIT_NOFILE).map_or(CONNECTIONS_MAX, |(soft, _)| CONNECTIONS_MAX.min(soft / 4));
        let connections = Arc::new(Semaphore::new(usize::try_from(allowed).unwrap_or(0)));
        let reconciler = Reconciler { ctx: Arc::clone(ctx), shared: Arc::clone(&self.0), connections, open: BTreeMap::new() };
        vec![Task::new("holders", reconciler.run())]
    }

    fn changed(&self, _ctx: &AgentContext, _state: &mut State, change: Change<'_>) {
        let desired = change.current.section_value(SECTION).map(Vec::<Holder>::deserialize).transpose();
        let desired = desired.inspect_err(|error| tracing::warn!(%error, "cannot read the assigned holders"));
        self.0.status.lock().ignore_poison().desired = desired.ok().flatten().unwrap_or_default();
        self.0.changes.wake();
    }

    fn report(&self, _state: &State, _now: Instant, _report: &mut Report) -> Status {
        let status = self.0.status.lock().ignore_poison();
        Status {
            progress: if status.applied == status.desired { Progress::Applied } else { Progress::Pending },
            observed: if status.waiting.is_empty() { Value::Null } else { serde_json::json!(status.waiting) },
        }
    }
}

/// A holder that listens.
struct OpenHolder {
    /// What the holder was opened for. It is opened again for each run of its proxy, which may have a new network namespace.
    run: u64,
    job: Name,
    queue: Arc<Queue>,
    /// Passes each new desired state to the queue. Dropping it closes the holder.
    desired: watch::Sender<Holder>,
    /// Fails once the listening socket is closed.
    closed: oneshot::Receiver<()>,
}

struct Reconciler {
    ctx: Arc<AgentContext>,
    shared: Arc<Shared>,
    /// Limits the connections of all holders.
    connections: Arc<Semaphore>,
    open: BTreeMap<(InstanceId, SocketAddrV4), OpenHolder>,
}

impl Reconciler {
    async fn run(mut self) -> Result<(), String> {
        let (mut changes, mut pods) = (self.shared.changes.listen(), self.ctx.dirty.listen());
        loop {
            let desired = self.shared.status.lock().ignore_poison().desired.clone();
            let (is_used, failure) = (!desired.is_empty(), self.reconcile(&desired).await);
            let has_failed = failure.is_some();
            self.ctx.set_failure(SECTION, ProblemCode::WakeUnavailable, failure);
            self.publish((!has_failed).then_some(desired));
            if is_used {
                sleep(PASS_INTERVAL).await;
            }
            // Neither channel can close, because `self` holds their senders.
            tokio::select! {
                _ = changes.changed() => {}
                _ = pods.changed(), if is_used => {}
                () = sleep(RETRY_DELAY), if has_failed => {}
            }
        }
    }

    /// Opens the holders of running proxies and closes all others. Returns the last failure.
    async fn reconcile(&mut self, desired: &[Holder]) -> Option<String> {
        let wanted = self.with_running_proxy(desired);
        for (key, open) in std::mem::take(&mut self.open) {
            if wanted.get(&key).is_some_and(|(holder, run)| *run == open.run && holder.job == open.job) {
                self.open.insert(key, open);
            } else {
                drop(open.desired);
                let _ = open.closed.await;
            }
        }
        let mut failure = None;
        for (key, (holder, run)) in wanted {
            match self.open.entry(key) {
                Entry::Occupied(open) => {
                    open.get().desired.send_if_modified(|known| std::mem::replace(known, holder.clone()) != *holder);
                }
                Entry::Vacant(free) => match listen(&self.ctx, holder).await {
                    Ok(listener) => {
                        let ((desired, watched), (on_close, closed)) = (watch::channel(holder.clone()), oneshot::channel());
                        let dial = dialer(&self.ctx, holder.proxy);
                        let queue = Arc::new(Queue::new(watched, dial, &self.connections, &self.shared.changes));
                        let accepting = accept(listener, Arc::clone(&queue), self.ctx.scope.clone());
                        self.ctx.scope.critical_job("holder", accepting.map(|()| drop(on_close)));
                        free.insert(OpenHolder { run, job: holder.job.clone(), queue, desired, closed });
                    }
                    Err(error) => failure = Some(format!("requests cannot wake job {}: {error}", holder.job)),
                },
            }
        }
        failure
    }

    /// Returns the holders whose proxy runs, each with the number of that run.
    fn with_running_proxy<'a>(&self, desired: &'a [Holder]) -> BTreeMap<(InstanceId, SocketAddrV4), (&'a Holder, u64)> {
        let state = self.ctx.lock();
        let run = |holder: &Holder| state.pods.get(&holder.proxy).filter(|pod| pod.is_up()).map(|pod| pod.run);
        desired.iter().filter_map(|holder| Some(((holder.proxy, holder.listen), (holder, run(holder)?)))).collect_map()
    }

    /// Updates the section's part of the report.
    fn publish(&self, applied: Option<Vec<Holder>>) {
        let mut waiting: BTreeMap<Name, usize> = BTreeMap::new();
        for open in self.open.values() {
            *waiting.entry(open.job.clone()).or_default() += open.queue.waiting();
        }
        waiting.retain(|_, count| *count > 0);
        let mut status = self.shared.status.lock().ignore_poison();
        let applied = applied.unwrap_or_else(|| status.applied.clone());
        if (&status.waiting, &status.applied) != (&waiting, &applied) {
            (status.waiting, status.applied) = (waiting, applied);
            self.ctx.dirty.wake();
        }
    }
}

/// Creates a TCP socket in a pod's network namespace.
async fn pod_socket(ctx: &AgentContext, pod: InstanceId) -> io::Result<Option<OwnedFd>> {
    let reach = Arc::clone(&ctx.drivers.reach);
    Scope::blocking(move || reach.tcp_socket(pod)).await.map_err(io::Error::other)?.map_err(io::Error::other)
}

async fn listen(ctx: &AgentContext, holder: &Holder) -> io::Result<Listener> {
    Listener::bind_with(pod_socket(ctx, holder.proxy).await?, holder.listen.into()).await
}

fn dialer(ctx: &Arc<AgentContext>, proxy: InstanceId) -> Dial {
    let ctx = Arc::clone(ctx);
    Box::new(move |target| {
        let ctx = Arc::clone(&ctx);
        async move { transport::connect_with(pod_socket(&ctx, proxy).await?, target.into()).await }.boxed()
    })
}

/// Passes a holder's connections to its queue until the holder is closed.
async fn accept(listener: Listener, queue: Arc<Queue>, scope: Scope) {
    loop {
        let accepted = tokio::select! {
            () = queue.closed() => return,
            accepted = listener.accept() => accepted,
        };
        match accepted {
            Ok((client, _)) => scope.job(Arc::clone(&queue).serve(client)),
            Err(error) => {
                tracing::warn!(%error, "a holder cannot accept a connection");
                sleep(RETRY_DELAY).await;
            }
        }
    }
}
