//! Derives the liveness of servers from their heartbeats. The rule itself is [`plan::planner::liveness::decide`].

use crate::agents::Agents;
use admit::Actor;
use api::{
    Name, Timestamp,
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
use std::{
    collections::HashMap,
    net::SocketAddr,
    sync::{Arc, Mutex},
    time::Duration,
};
use wire::heartbeat::{Key, Listener};

/// How often the liveness of a silent or new server is evaluated: a small fraction of the silence after which a server is lost.
const PERIOD: Duration = Duration::from_millis(50);
/// The longest time between two liveness evaluations while no server is silent. This bounds how long a new server waits for its
/// first evaluation.
const IDLE_PERIOD: Duration = Duration::from_secs(1);
/// How long a probe waits for any response from the machine.
const PROBE_TIMEOUT: Duration = Duration::from_millis(700);

/// The latest heartbeats, reports and probe results of each server. Cheap to clone.
#[derive(Clone, Default)]
pub struct Heartbeats {
    contacts: Arc<Mutex<HashMap<Name, LastContact>>>,
    keys: Arc<Mutex<HashMap<Name, Key>>>,
    /// Signalled when an agent's session has a new heartbeat key.
    key_changed: Signal,
    /// Signalled when a server is heard from after a silence.
    server_returned: Signal,
}

#[derive(Clone, Copy, Default)]
struct LastContact {
    beat: Option<Timestamp>,
    report: Option<Timestamp>,
    probe: Option<Timestamp>,
    answer: Option<Timestamp>,
    probing: bool,
}

impl Heartbeats {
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
            signs.beat.replace(now)
        });
        if before.is_none_or(|before| now.since(before) >= plan::planner::liveness::PROBE_AFTER) {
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

    /// Queues the heartbeat key of an agent's new session, for the task that receives heartbeats.
    pub fn set_key(&self, server: &Name, key: Key) {
        self.keys.lock().ignore_poison().insert(server.clone(), key);
        self.key_changed.wake();
    }

    fn take_keys(&self) -> HashMap<Name, Key> {
        std::mem::take(&mut *self.keys.lock().ignore_poison())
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

impl Monitor {
    /// Starts the tasks that receive heartbeats and update the liveness of servers.
    pub fn start(&self, listener: Listener) {
        let listening = self.clone();
        self.scope.component("heartbeats", async move {
            let mut keyed = listening.heartbeats.key_changed.listen();
            loop {
                keyed.mark_unchanged();
                for (server, key) in listening.heartbeats.take_keys() {
                    listener.set_key(&server, key);
                }
                tokio::select! {
                    _ = keyed.changed() => {}
                    heard = listener.next() => listening.heartbeats.record_contact(&heard.map_err(|error| error.to_string())?),
                }
            }
        });
        let deciding = self.clone();
        self.scope.component("liveness", async move {
            let started = now();
            let mut back = deciding.heartbeats.server_returned.listen();
            loop {
                back.mark_unchanged();
                deciding.update_liveness(started);
                let _ = tokio::time::timeout(deciding.next_check_delay(), back.changed()).await;
            }
        });
    }

    /// Returns the time until a server may have been silent long enough to need a probe. A lost server that makes contact again wakes
    /// the liveness task earlier.
    fn next_check_delay(&self) -> Duration {
        let (state, now) = (self.cluster.state(), now());
        let due = state.servers.keys().map(|name| match state.liveness(name) {
            Liveness::Alive => {
                let beat = self.heartbeats.with_contact(name, |signs| signs.beat).unwrap_or(now);
                beat.after(plan::planner::liveness::PROBE_AFTER).since(now).duration()
            }
            Liveness::Lost => IDLE_PERIOD,
            Liveness::AgentAway | Liveness::Unknown => PERIOD,
        });
        due.min().unwrap_or(IDLE_PERIOD).clamp(PERIOD, IDLE_PERIOD)
    }

    fn update_liveness(&self, started: Timestamp) {
        let cached = self.cluster.cached();
        for (name, server) in &cached.state.servers {
            let now = now();
            let signs = self.heartbeats.with_contact(name, |signs| *signs);
            let current = cached.state.liveness(name);
            let input = plan::planner::liveness::Signals {
                now,
                started,
                last_beat: signs.beat,
                last_probe: signs.probe,
                // The manager's own machine is up, even when it is too busy to answer a probe in time.
                last_answer: if name == self.cluster.server() { Some(now) } else { signs.answer },
                current,
            };
            if !signs.probing && plan::planner::liveness::is_probe_due(input) {
                self.probe(server);
            }
            let decided = plan::planner::liveness::decide(input);
            if decided != current && self.cluster.cache().set_liveness(name, decided) {
                self.record_event(name, decided, signs.beat.map(|beat| now.since(beat)));
                self.cluster.changed().wake();
            }
        }
    }

    fn record_event(&self, server: &Name, liveness: Liveness, silence: Option<Span>) {
        let silence = silence.map_or_else(|| "since this manager started".to_owned(), |span| format!("for {span}"));
        let (reason, message) = match liveness {
            Liveness::Alive => (EventReason::Alive, "is there".to_owned()),
            Liveness::AgentAway => {
                (EventReason::AgentAway, format!("its agent is silent {silence}, its machine answers: containers are left alone"))
            }
            Liveness::Lost => (EventReason::Lost, format!("lost: no sign {silence}")),
            Liveness::Unknown => return,
        };
        self.cluster.record(&Actor::system("liveness"), ObjectRef::new(ObjectKind::Server, server), reason, message);
    }

    /// Probes a machine by connecting to the agent's port. A refused connection counts as a response: the kernel is up, but the agent
    /// is not.
    fn probe(&self, server: &ServerSpec) {
        let (own, name) = (self.clone(), server.name.clone());
        let address = server.probe_address().map(|ip| SocketAddr::new(ip, path::AGENT_PORT));
        self.heartbeats.with_contact(&name, |signs| {
            signs.probing = true;
            signs.probe = Some(now());
        });
        self.scope.job(async move {
            let asked = async {
                let Some(address) = address else { return own.agents.calls.is_machine_up(&name).await };
                wire::transport::probe(address).await
            };
            let answered = tokio::time::timeout(PROBE_TIMEOUT, asked).await.unwrap_or(false);
            own.heartbeats.with_contact(&name, |signs| {
                signs.probing = false;
                if answered {
                    signs.answer = Some(now());
                }
            });
        });
    }
}
