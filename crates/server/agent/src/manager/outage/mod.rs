//! Keeps a server's routes and DNS names correct while the manager is unreachable.
//!
//! While the manager is reachable, this module only watches for heartbeats that go unacknowledged. During an outage it asks the
//! other servers about their backends (`peer_polling`), and [`crate::manager::outage::withheld_backends`] decides which backends
//! to remove.

mod contact;
mod peer_polling;
pub mod withheld_backends;

pub use contact::Contact;
pub use peer_polling::{STATUS_PATH, StatusRequest};

use crate::{
    engine::{context::AgentContext, state::State},
    manager::outage::withheld_backends::{Backends, Status, Withheld, scoped_name},
    pod::desired::Desired,
};
use base::supervise::Scope;
use model::{
    report::{Health, Phase},
    spec::NetworkMode,
};
use std::{collections::BTreeSet, fs, io, path::PathBuf, sync::Arc, time::Duration};
use tokio::time::sleep;
use wire::identity::LiveIdentity;

/// How long the manager may be silent before this server checks its backends itself. A single lost heartbeat acknowledgement
/// causes a shorter silence.
pub const SILENCE_THRESHOLD: Duration = Duration::from_millis(1250);
/// How often this server decides which backends to remove from its routes and DNS answers during a manager outage.
const DECISION_PERIOD: Duration = Duration::from_millis(250);
/// How long the backends that were removed during an outage stay removed after the manager is back, unless they recover. A
/// manager that has just started needs up to seven seconds to find that a server is lost.
const HANDOVER_PERIOD: Duration = Duration::from_secs(15);

/// Waits for manager outages and handles them, until shutdown.
pub async fn run(ctx: Arc<AgentContext>, contact: Arc<Contact>, identity: LiveIdentity) -> Result<(), String> {
    loop {
        // An agent that restarts during an outage does not wait to detect it again, but continues with the saved set of removed
        // backends.
        if ctx.lock().withheld.is_empty() {
            contact.wait_for_silence(SILENCE_THRESHOLD).await;
        }
        let assignment = ctx.lock().assignment.clone();
        let Some(assignment) = assignment else {
            sleep(SILENCE_THRESHOLD).await;
            continue;
        };
        ctx.lock().peers.clear();
        tokio::select! {
            () = peer_polling::run(&ctx, &assignment, &identity) => {}
            () = decide(&ctx, &contact, Backends::of(&assignment)) => {}
        }
    }
}

/// Periodically removes and restores backends according to the other servers' responses. Returns once the manager is back and no
/// backend is left out, or when the assignment changes during the outage, so that polling can restart.
async fn decide(ctx: &Arc<AgentContext>, contact: &Contact, mut backends: Backends) {
    let (generation, mut last_silent) = (backends.generation, base::env::timer());
    loop {
        sleep(DECISION_PERIOD).await;
        let (now, is_silent) = (base::env::timer(), contact.silence() >= SILENCE_THRESHOLD);
        if is_silent {
            last_silent = now;
        }
        let (next, is_outdated) = {
            let state = ctx.lock();
            let Some(assignment) = &state.assignment else { return };
            if backends.generation != assignment.generation {
                backends = Backends::of(assignment);
            }
            let own = backends.has_local().then(|| own_status(&state)).flatten().unwrap_or_default();
            let mut next = state.withheld.next(&backends, &own, &state.peers, base::env::timer());
            if !is_silent {
                next.limit_to(&state.withheld);
            }
            (if now < last_silent + HANDOVER_PERIOD { next } else { Withheld::default() }, assignment.generation != generation)
        };
        let is_over = if is_silent { is_outdated } else { next.is_empty() };
        apply(ctx, next).await;
        if is_over {
            return;
        }
    }
}

async fn apply(ctx: &Arc<AgentContext>, next: Withheld) {
    if std::mem::replace(&mut ctx.lock().withheld, next.clone()) == next {
        return;
    }
    crate::sections::names::publish(ctx, &ctx.lock());
    ctx.network.wake();
    if next.is_empty() {
        tracing::info!("all backends of the assignment are in use again");
    } else {
        let [stopped, unreachable] =
            [&next.stopped, &next.unreachable].map(|keys| keys.iter().map(|key| key.0).collect::<BTreeSet<_>>());
        tracing::warn!(?stopped, ?unreachable, isolated = next.isolated, "backends are taken out without the manager");
    }
    let path = withheld_file(ctx);
    if let Ok(Err(error)) = Scope::blocking(move || save(&path, &next)).await {
        tracing::warn!(%error, "cannot save the withheld backends, so the next agent has to find them again");
    }
}

/// Returns which instances on this server are ready, or `None` before the first assignment.
pub fn own_status(state: &State) -> Option<Status> {
    let (now, mut status, mut serving_names) = (base::env::timer(), Status::default(), BTreeSet::new());
    let assignment = state.assignment.as_ref()?;
    for id in assignment.pods.keys() {
        let (Some(told), Some(pod)) = (state.desired(*id), state.pods.get(id)) else { continue };
        let serves = pod.health() == Health::Healthy && state.phase(*id, pod, now) == Phase::Running;
        let addresses = told.pod.leases.iter().map(|lease| lease.address).chain([told.pod.address]);
        if serves {
            status.serving.extend(addresses);
        } else if assignment.names.covered.is_some() {
            status.unready.extend(addresses);
        }
        if told.template.network == NetworkMode::Host {
            let names = if serves { &mut serving_names } else { &mut status.stopped_host_names };
            names.extend(dns_names(&told));
        }
    }
    status.unready.retain(|address| !status.serving.contains(address));
    status.stopped_host_names.retain(|name| !serving_names.contains(name));
    Some(status)
}

/// Returns the DNS names under which the manager lists an instance.
fn dns_names(told: &Desired<'_>) -> Vec<String> {
    let own = match told.pod.display.split_once('/') {
        Some((job, slot)) => vec![job.to_owned(), format!("tasks.{job}"), format!("{job}-{slot}.{job}")],
        None => vec![told.pod.display.clone()],
    };
    let scoped = told.template.stack.iter().flat_map(|scope| scope.names.iter().map(|name| scoped_name(&scope.name, name)));
    own.into_iter().chain(told.template.naming.aliases.iter().map(ToString::to_string)).chain(scoped).collect()
}

/// Returns the path of the file that lists the backends removed during an outage. It is in the run directory, so it survives an
/// agent restart but not a reboot.
fn withheld_file(ctx: &AgentContext) -> PathBuf {
    ctx.projected_dir.with_file_name("withheld.json")
}

/// Loads the set of removed backends that the previous agent saved during an outage. A missing or damaged file counts as an empty
/// set.
pub fn load(ctx: &AgentContext) -> Withheld {
    fs::read(withheld_file(ctx)).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default()
}

fn save(path: &std::path::Path, withheld: &Withheld) -> io::Result<()> {
    if withheld.is_empty() {
        return fs::remove_file(path).or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) });
    }
    let new = path.with_extension("new");
    fs::write(&new, serde_json::to_vec(withheld)?)?;
    fs::rename(new, path)
}
