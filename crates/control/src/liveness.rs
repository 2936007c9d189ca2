//! Who is there: heartbeats in, liveness out. The rule itself is [`plan::liveness::decide`].

use crate::{Control, ControlError};
use api::{
    Name, Timestamp,
    cluster::{
        event::ObjectKind,
        server::{Liveness, ServerSpec},
    },
    path,
    primitives::quantity::Span,
};
use base::{supervise::Signal, sync::IgnorePoison as _};
use std::{collections::HashMap, io::ErrorKind, net::SocketAddr, sync::Mutex, time::Duration};
use wire::heartbeat::{Key, Listener};

/// How often the rule is applied to a server that is silent or new: a small part of the silence that makes a server lost.
const PERIOD: Duration = Duration::from_millis(50);
/// Longest pause while nobody is silent: a server that is taken into the cluster waits no longer to be looked at.
const IDLE_PERIOD: Duration = Duration::from_secs(1);
/// How long a probe waits for any sign of the machine.
const PROBE_TIMEOUT: Duration = Duration::from_millis(700);

/// Signs of life by server.
#[derive(Default)]
pub struct Heartbeats {
    contacts: Mutex<HashMap<Name, LastContact>>,
    keys: Mutex<HashMap<Name, Key>>,
    /// A session has another key.
    key_changed: Signal,
    /// Somebody gives a sign after a silence.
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

    /// A sign of life that came another way: a session or report over mTLS.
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

    /// A report: a sign of life as well.
    pub fn record_report(&self, server: &Name) {
        self.update_contact(server, |signs| signs.report = Some(now()));
    }

    /// For how long a server has given no sign of life, and no report; nothing before the first.
    pub fn silence(&self, server: &Name) -> (Option<Span>, Option<Span>) {
        let (now, signs) = (now(), self.with_contact(server, |signs| *signs));
        (signs.beat.map(|beat| now.since(beat)), signs.report.map(|report| now.since(report)))
    }

    /// The key of a server's new session, for the listener to pick up.
    pub fn set_key(&self, server: &Name, key: Key) {
        self.keys.lock().ignore_poison().insert(server.clone(), key);
        self.key_changed.wake();
    }

    fn take_keys(&self) -> HashMap<Name, Key> {
        std::mem::take(&mut *self.keys.lock().ignore_poison())
    }
}

/// By a clock that nobody sets: else a server would be lost because the time was put right.
fn now() -> Timestamp {
    Timestamp(base::env::steady_millis())
}

/// Listens for heartbeats and applies the rule.
pub fn start(control: &Control, listener: Listener) {
    let listening = control.clone();
    control.scope.component("heartbeats", async move {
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
    let deciding = control.clone();
    control.scope.component("liveness", async move {
        let started = now();
        let mut back = deciding.heartbeats.server_returned.listen();
        loop {
            back.mark_unchanged();
            update_liveness(&deciding, started);
            let _ = tokio::time::timeout(next_check_delay(&deciding), back.changed()).await;
        }
    });
}

/// Until somebody may have been silent for long enough that it matters. Who is back says so.
fn next_check_delay(control: &Control) -> Duration {
    let (state, now) = (control.cache.current().state, now());
    let due = state.servers.keys().map(|name| match state.liveness(name) {
        Liveness::Alive => {
            let beat = control.heartbeats.with_contact(name, |signs| signs.beat).unwrap_or(now);
            beat.after(plan::planner::liveness::PROBE_AFTER).since(now).duration()
        }
        Liveness::Lost => IDLE_PERIOD,
        Liveness::AgentAway | Liveness::Unknown => PERIOD,
    });
    due.min().unwrap_or(IDLE_PERIOD).clamp(PERIOD, IDLE_PERIOD)
}

fn update_liveness(control: &Control, started: Timestamp) {
    let cached = control.cache.current();
    for (name, server) in &cached.state.servers {
        let now = now();
        let signs = control.heartbeats.with_contact(name, |signs| *signs);
        let current = cached.state.liveness(name);
        let input = plan::planner::liveness::Signals {
            now,
            started,
            last_beat: signs.beat,
            last_probe: signs.probe,
            // The manager's own machine is there, even when it is too busy to answer a probe in time.
            last_answer: if *name == control.server { Some(now) } else { signs.answer },
            current,
        };
        if !signs.probing && plan::planner::liveness::is_probe_due(input) {
            probe(control, server);
        }
        let decided = plan::planner::liveness::decide(input);
        if decided != current && control.cache.set_liveness(name, decided) {
            record_event(control, name, decided, signs.beat.map(|beat| now.since(beat)));
            control.wake_planner.wake();
        }
    }
}

fn record_event(control: &Control, server: &Name, liveness: Liveness, silence: Option<Span>) {
    let silence = silence.map_or_else(|| "since this manager started".to_owned(), |span| format!("for {span}"));
    let message = match liveness {
        Liveness::Alive => "is there".to_owned(),
        Liveness::AgentAway => format!("its agent is silent {silence}, its machine answers: containers are left alone"),
        Liveness::Lost => format!("lost: no sign {silence}"),
        Liveness::Unknown => return,
    };
    control.events.record(ObjectKind::Server, server.as_str(), message);
}

/// Asks the machine for any answer on the agent's port. A refusal is an answer: the kernel is there, the agent is not.
fn probe(control: &Control, server: &ServerSpec) {
    let (control_task, name) = (control.clone(), server.name.clone());
    let address = server.probe_address().map(|ip| SocketAddr::new(ip, path::AGENT_PORT));
    control.heartbeats.with_contact(&name, |signs| {
        signs.probing = true;
        signs.probe = Some(now());
    });
    control.scope.job(async move {
        let asked = async {
            let Some(address) = address else { return control_task.agents.calls.is_machine_up(&name).await };
            let failure = tokio::net::TcpStream::connect(address).await.err();
            failure.is_none_or(|error| matches!(error.kind(), ErrorKind::ConnectionRefused | ErrorKind::ConnectionReset))
        };
        let answered = tokio::time::timeout(PROBE_TIMEOUT, asked).await.unwrap_or(false);
        control_task.heartbeats.with_contact(&name, |signs| {
            signs.probing = false;
            if answered {
                signs.answer = Some(now());
            }
        });
    });
}

/// Waits until nothing is unknown, so that a request that came right after a start is not judged blindly.
pub async fn wait_until_known(control: &Control) -> Result<(), ControlError> {
    let mut listen = control.cache.subscribe();
    let known = listen.wait_for(|cached| {
        let state = &cached.state;
        state.servers.keys().all(|name| state.liveness(name) != Liveness::Unknown)
    });
    let _ = tokio::time::timeout(Duration::from_secs(6), known).await;
    Ok(())
}
