//! Decides whether a server is alive, based on its heartbeats and on TCP probes from the control plane.

use api::{Span, Timestamp, cluster::server::Liveness};

/// How long a server may send no heartbeat before it no longer counts as alive. Heartbeats are sent every 250 ms, so at 5 %
/// packet loss, seven in a row are lost once in 10⁹.
pub const HEARTBEAT_TIMEOUT: Span = Span::millis(1_800);
/// The time without a heartbeat after which the control plane tries a TCP connection to the agent's port. Any response, even a
/// refusal, proves that the machine is up. It is half of [`HEARTBEAT_TIMEOUT`], so that the response arrives before liveness is
/// decided.
pub const PROBE_AFTER: Span = Span::millis(900);
/// The interval between TCP probes while heartbeats are missing. Three probes fit into [`HEARTBEAT_TIMEOUT`], so one dropped
/// packet does not mark the server as lost.
pub const PROBE_INTERVAL: Span = Span::millis(500);
/// How long heartbeats may be missing while the machine still answers TCP probes. Containers keep running when the agent is
/// upgraded or crashes.
pub const AWAY_GRACE: Span = Span::seconds(30);
/// How long after its own start the control plane waits before it marks a server without any heartbeat as lost. Agents reconnect
/// within a second, slow ones within five.
pub const START_GRACE: Span = Span::seconds(5);

/// The heartbeat and probe history from which one server's liveness is decided.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Signals {
    /// The current time.
    pub now: Timestamp,
    /// When the control plane started.
    pub started: Timestamp,
    /// When the last heartbeat arrived.
    pub last_beat: Option<Timestamp>,
    /// When the machine was last probed.
    pub last_probe: Option<Timestamp>,
    /// When the machine last answered a probe, by accepting or refusing the connection.
    pub last_answer: Option<Timestamp>,
    /// The result of the previous decision, initially [`Liveness::Unknown`].
    pub current: Liveness,
}

impl Signals {
    /// Returns the time since the last heartbeat, or since the control plane started if there was none.
    fn heartbeat_age(&self) -> Span {
        self.now.since(self.last_beat.unwrap_or(self.started))
    }

    fn machine_answers(&self) -> bool {
        self.last_answer.is_some_and(|at| self.now.since(at) <= HEARTBEAT_TIMEOUT)
    }
}

/// Decides the server's liveness.
pub fn decide(signs: Signals) -> Liveness {
    if signs.last_beat.is_some() && signs.heartbeat_age() <= HEARTBEAT_TIMEOUT {
        return Liveness::Alive;
    }
    if signs.last_beat.is_none() && signs.current == Liveness::Unknown && signs.heartbeat_age() <= START_GRACE {
        return Liveness::Unknown;
    }
    // A lost server recovers only through a heartbeat. Its instances have been replaced, so an answered probe is not enough.
    let away = signs.current != Liveness::Lost && signs.heartbeat_age() <= AWAY_GRACE && signs.machine_answers();
    if away { Liveness::AgentAway } else { Liveness::Lost }
}

/// Whether the machine should be probed over TCP now.
pub fn is_probe_due(signs: Signals) -> bool {
    let tried = signs.last_probe.is_some_and(|at| signs.now.since(at) < PROBE_INTERVAL);
    signs.current != Liveness::Lost && signs.heartbeat_age() >= PROBE_AFTER && !tried
}
