//! Derives the liveness of servers from their heartbeats. The rule itself is [`plan::planner::liveness::decide_as`].

use super::followers::Followers;
use crate::infrastructure::agents::{Agents, ServerDelays};
use admit::Actor;
use api::{
    ClusterState, Name, Timestamp,
    cluster::{
        event::EventReason,
        server::{Liveness, ServerSpec},
    },
    object::{ObjectKind, ObjectRef},
    path,
    primitives::quantity::Span,
};
use base::{
    supervise::{Scope, Signal},
    sync::IgnorePoison as _,
};
use cluster::Cluster;
use plan::planner::liveness::{self, Observer, PROBE_AFTER, PROBE_INTERVAL, START_GRACE, Signals};
use std::{
    collections::HashMap,
    net::SocketAddr,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::sync::Semaphore;
use wire::heartbeat::{Key, Listener, SessionKeys};

/// How often the liveness of a silent or new server is evaluated: a small fraction of the silence after which a server is lost.
const PERIOD: Duration = Duration::from_millis(50);
/// The longest time between two liveness evaluations while no server is silent. This bounds how long a new server waits for its
/// first evaluation.
const IDLE_PERIOD: Duration = Duration::from_secs(1);
/// How long a probe waits for any response from the machine.
const PROBE_TIMEOUT: Duration = Duration::from_millis(700);
/// A probe that takes longer than this was delayed by the manager itself, which may have missed the response.
const PROBE_OVERDUE: Duration = Duration::from_secs(1);
/// The maximum number of probes that are open, or that start within one [`PROBE_INTERVAL`]. Each needs two file descriptors.
const PROBES_MAX: usize = 512;
/// A longer gap between two batches of heartbeats means that the manager was not running. Even empty batches come twice as often.
const LISTENING_GAP_MAX: Span = Span::millis(700);
/// The longest normal gap between two heartbeats. An agent of a large cluster leaves out every second one.
const NORMAL_GAP: Span = Span::millis(550);
/// An evaluation that is later than this shows that the manager is behind with its work.
const LATENESS_MAX: Duration = Duration::from_millis(500);
/// The rest after an evaluation, in whole milliseconds, is the number of servers divided by this. It bounds the share of a core that
/// evaluations take in a large cluster.
const SERVERS_PER_REST_MILLI: usize = 50;

/// The latest heartbeats, reports and probe results of each server. Cheap to clone.
#[derive(Clone, Default)]
pub struct Heartbeats {
    contacts: Arc<Mutex<HashMap<Name, LastContact>>>,
    keys: SessionKeys,
    listening: Arc<Mutex<Listening>>,
    /// Signalled when a server is heard from after a silence.
    server_returned: Signal,
    delays: ServerDelays,
}

#[derive(Clone, Copy, Default)]
struct LastContact {
    beat: Option<Timestamp>,
    report: Option<Timestamp>,
    probe: Option<Timestamp>,
    answer: Option<Timestamp>,
    probing: bool,
    /// When the last heartbeat datagram of the agent's present process arrived.
    datagram: Option<Timestamp>,
    /// The unanswered probes since the last heartbeat or answer.
    misses: Misses,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Misses {
    #[default]
    None,
    /// One probe was unanswered, but overdue. A second overdue one counts only if heartbeats have stopped too.
    Doubtful,
    Certain,
}

/// The latest period in which the manager has received heartbeats without a pause.
#[derive(Clone, Copy, Default)]
struct Listening {
    since: Timestamp,
    until: Timestamp,
    /// When a server last made its first contact, or the manager was last behind.
    last_busy: Timestamp,
}

impl Heartbeats {
    pub(crate) fn new(agents: &Agents) -> Self {
        Self { delays: agents.delays.clone(), ..Self::default() }
    }

    fn with_contact<T>(&self, server: &Name, change: impl FnOnce(&mut LastContact) -> T) -> T {
        let mut signs = self.contacts.lock().ignore_poison();
        change(signs.entry(server.clone()).or_default())
    }

    /// Records contact with a server: a heartbeat, or a session or report over mTLS.
    pub fn record_contact(&self, server: &Name) {
        self.update_contact(server, |_| {});
    }

    fn update_contact(&self, server: &Name, note: impl FnOnce(&mut LastContact)) {
        let now = now();
        let before = self.with_contact(server, |signs| {
            note(signs);
            signs.misses = Misses::None;
            signs.beat.replace(now)
        });
        if before.is_none() {
            self.listening.lock().ignore_poison().last_busy = now;
        }
        if before.is_none_or(|before| now.since(before) >= PROBE_AFTER) {
            self.server_returned.wake();
        }
    }

    /// Records the arrival of a report, which also counts as a heartbeat.
    pub fn record_report(&self, server: &Name) {
        self.update_contact(server, |signs| signs.report = Some(now()));
    }

    /// Returns the time since a server's last contact and since its last report. Each is `None` before the first.
    pub fn silence(&self, server: &Name) -> (Option<Span>, Option<Span>) {
        let (now, signs) = (now(), self.with_contact(server, |signs| *signs));
        (signs.beat.map(|beat| now.since(beat)), signs.report.map(|report| now.since(report)))
    }

    /// Registers the heartbeat key of an agent's new session.
    pub fn set_key(&self, server: &Name, key: Key) {
        // The gap of an agent's restart is no delay.
        self.with_contact(server, |signs| signs.datagram = None);
        self.keys.set(server, key);
    }

    fn record_batch(&self, servers: &[Name]) {
        let now = now();
        let listening_for = self.listening_for(now);
        for server in servers {
            let mut gap = Span(0);
            self.update_contact(server, |signs| gap = signs.datagram.replace(now).map_or(gap, |before| now.since(before)));
            // A gap in which the manager did not run says nothing about the server.
            if gap > NORMAL_GAP && gap <= listening_for {
                self.delays.record(server, Span(gap.0 - NORMAL_GAP.0));
            }
        }
        let mut listening = self.listening.lock().ignore_poison();
        if now.since(listening.until) > LISTENING_GAP_MAX {
            listening.since = now;
        }
        listening.until = now;
    }

    fn listening_for(&self, now: Timestamp) -> Span {
        let listening = *self.listening.lock().ignore_poison();
        if now.since(listening.until) > LISTENING_GAP_MAX { Span::millis(0) } else { now.since(listening.since) }
    }

    fn are_most_silent(&self, state: &ClusterState, now: Timestamp) -> bool {
        let contacts = self.contacts.lock().ignore_poison();
        let is_expected = |name: &Name| state.servers.contains_key(name) && state.liveness(name) != Liveness::Lost;
        let silent = contacts
            .iter()
            .filter(|(name, signs)| signs.beat.is_some_and(|at| now.since(at) >= PROBE_AFTER) && is_expected(name));
        liveness::seems_cut_off(silent.count(), state.liveness.values().filter(|liveness| **liveness != Liveness::Lost).count())
    }

    fn record_probe(&self, server: &Name, answered: bool, took: Duration) {
        self.with_contact(server, |signs| {
            signs.probing = false;
            if answered {
                (signs.answer, signs.misses) = (Some(now()), Misses::None);
            } else if signs.beat < signs.probe {
                let is_only_evidence = signs.misses == Misses::None || signs.beat.is_none() && signs.misses == Misses::Doubtful;
                signs.misses = if took > PROBE_OVERDUE && is_only_evidence { Misses::Doubtful } else { Misses::Certain };
            }
        });
    }
}

/// Returns the time on a monotonic clock. Otherwise a correction of the system time could make a server appear lost.
fn now() -> Timestamp {
    Timestamp(base::env::steady_millis())
}

/// Decides whether each server is alive.
#[derive(Clone)]
pub struct Monitor {
    pub(crate) cluster: Cluster,
    pub(crate) agents: Agents,
    pub(crate) heartbeats: Heartbeats,
    pub(crate) scope: Scope,
}

/// What the evaluations of all servers share.
struct Watch {
    started: Timestamp,
    probes: Arc<Semaphore>,
    /// When the manager last seemed cut off.
    cut_off: Option<Timestamp>,
    followers: Followers,
}

impl Monitor {
    /// Starts the tasks that receive heartbeats and update the liveness of servers.
    pub fn start(&self, listener: Listener) {
        let (heartbeats, listener) = (self.heartbeats.clone(), listener.with_keys(self.heartbeats.keys.clone()));
        self.scope.component("heartbeats", async move {
            listener.serve(move |servers| heartbeats.record_batch(servers)).await.map_err(|error| error.to_string())
        });
        let followers = Followers::default();
        if self.cluster.replication().is_some() {
            self.scope.component("contacts of followers", followers.clone().run(self.cluster.clone(), self.agents.clone()));
        }
        self.scope.component("liveness", self.clone().run(followers));
    }

    async fn run(self, followers: Followers) -> Result<(), String> {
        let mut watch = Watch { started: now(), probes: Arc::new(Semaphore::new(PROBES_MAX)), cut_off: None, followers };
        let mut back = self.heartbeats.server_returned.listen();
        loop {
            back.mark_unchanged();
            let state = self.cluster.state();
            watch.cut_off = self.heartbeats.are_most_silent(&state, now()).then(now).or(watch.cut_off);
            let due = state.servers.values().map(|server| self.evaluate(&state, server, &watch)).min();
            let next = base::env::timer() + due.unwrap_or(IDLE_PERIOD).clamp(PERIOD, IDLE_PERIOD);
            let rest = Duration::from_millis((state.servers.len() / SERVERS_PER_REST_MILLI) as u64);
            drop(state);
            if !rest.is_zero() {
                tokio::time::sleep(rest).await;
            }
            let _ = tokio::time::timeout_at(next, back.changed()).await;
            if base::env::timer() > next + rest + LATENESS_MAX {
                self.heartbeats.listening.lock().ignore_poison().last_busy = now();
            }
        }
    }

    /// Updates a server's liveness, and returns the time until it has to be evaluated again. A lost server that makes contact again
    /// wakes the liveness task earlier.
    fn evaluate(&self, state: &ClusterState, server: &ServerSpec, watch: &Watch) -> Duration {
        let (name, now) = (&server.name, now());
        let (signs, current) = (self.heartbeats.with_contact(name, |signs| *signs), state.liveness(name));
        if let Some(due) = signs.beat.map(|beat| beat.after(PROBE_AFTER)).filter(|due| now < *due && current == Liveness::Alive) {
            return due.since(now).duration();
        }
        // The manager's own machine is up, even when it is too busy to answer a probe in time.
        let last_answer = if name == self.cluster.server() { Some(now) } else { signs.answer };
        // A server that was silent before a takeover has no more time than after any missed heartbeat.
        let used_grace = if self.cluster.was_silent(name) { START_GRACE.0 - liveness::HEARTBEAT_TIMEOUT.0 } else { 0 };
        let started = Timestamp(watch.started.0.saturating_sub(used_grace));
        let delay = self.heartbeats.delays.recent(name);
        let input = Signals { now, started, last_beat: signs.beat, last_probe: signs.probe, last_answer, current, delay };
        let (listening_for, servers) = (self.heartbeats.listening_for(now), state.servers.len());
        let settled_for = now.since(self.heartbeats.listening.lock().ignore_poison().last_busy);
        if !signs.probing && liveness::is_probe_due(input) && !liveness::can_probe_wait(input, settled_for, servers) {
            self.probe(server, Arc::clone(&watch.probes));
        }
        // A probe by callback needs a session, for which the agent may still be queued.
        let is_queued =
            signs.beat.is_none() && server.probe_address().is_none() && now.since(started) <= liveness::report_grace(servers);
        let probe_missed = signs.misses == Misses::Certain && !is_queued;
        let is_cut_off = watch.cut_off.is_some_and(|at| now.since(at) <= START_GRACE);
        let mut decided = liveness::decide_as(Observer { listening_for, probe_missed, servers, is_cut_off, settled_for }, input);
        let mut doubt = if is_cut_off { "as are most others" } else { "its machine answers" };
        if let Some(beat) = signs.beat.filter(|beat| current != Liveness::Lost && now.since(*beat) >= PROBE_AFTER) {
            watch.followers.wanted.wake();
            if decided == Liveness::Lost && watch.followers.vouch_for(state, server, beat) {
                (decided, doubt) = (Liveness::AgentAway, "another manager hears it");
            }
        }
        if decided != current && self.cluster.cache().set_liveness(name, decided) {
            self.record_event(name, decided, signs.beat.map(|beat| now.since(beat)), doubt);
            self.cluster.changed().wake();
        }
        match decided {
            Liveness::Alive => signs.beat.unwrap_or(now).after(PROBE_AFTER).since(now).duration(),
            Liveness::Lost => IDLE_PERIOD,
            Liveness::AgentAway | Liveness::Unknown => PERIOD,
        }
    }

    fn record_event(&self, server: &Name, liveness: Liveness, silence: Option<Span>, doubt: &str) {
        let silence = silence.map_or_else(|| "since this manager started".to_owned(), |span| format!("for {span}"));
        let (reason, message) = match liveness {
            Liveness::Alive => (EventReason::Alive, "is there".to_owned()),
            Liveness::AgentAway => {
                (EventReason::AgentAway, format!("its agent is silent {silence}, {doubt}: containers are left alone"))
            }
            Liveness::Lost => (EventReason::Lost, format!("lost: no sign {silence}")),
            Liveness::Unknown => return,
        };
        if liveness == Liveness::Lost {
            tracing::warn!(%server, silence, "a server is lost");
        }
        self.cluster.record(&Actor::system("liveness"), ObjectRef::new(ObjectKind::Server, server), reason, message);
    }

    /// Probes a machine by connecting to the agent's port. A refused connection counts as a response: the kernel is up, but the agent
    /// is not.
    fn probe(&self, server: &ServerSpec, probes: Arc<Semaphore>) {
        let (own, name) = (self.clone(), server.name.clone());
        let address = server.probe_address().map(|ip| SocketAddr::new(ip, path::AGENT_PORT));
        self.heartbeats.with_contact(&name, |signs| {
            signs.probing = true;
            signs.probe = Some(now());
        });
        self.scope.job(async move {
            let _permit = probes.acquire().await;
            // A server that was heard in the meantime must not hold up the probes of those that are still silent.
            if own.heartbeats.with_contact(&name, |signs| signs.beat > signs.probe && std::mem::take(&mut signs.probing)) {
                return;
            }
            let began = base::env::timer();
            let answered = match address {
                Some(address) => wire::transport::probe(address, PROBE_TIMEOUT).await,
                None => tokio::time::timeout(PROBE_TIMEOUT, own.agents.calls.is_machine_up(&name)).await.unwrap_or(false),
            };
            own.heartbeats.record_probe(&name, answered, began.elapsed());
            tokio::time::sleep_until(began + PROBE_INTERVAL.duration()).await;
        });
    }
}
