//! Decides whether a server is alive, based on its heartbeats and on TCP probes from the control plane.

use api::{Span, Timestamp, cluster::server::Liveness, failure_detection};

/// How long a server without recent delays may send no heartbeat, and still count as alive. Heartbeats are sent every 250 ms, so
/// at 5 % packet loss, seven in a row are lost once in 10⁹.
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
/// How much each server of the cluster lengthens [`AWAY_GRACE`], in milliseconds. After a restart of the manager, thousands of agents
/// queue for their sessions, and their heartbeats count only once they have one.
const AWAY_GRACE_PER_SERVER_MILLIS: u64 = 20;
/// How much each server of the cluster lengthens the pause between the probes of a queued agent's machine, in milliseconds.
const PROBE_PAUSE_PER_SERVER_MILLIS: u64 = 10;
/// How long after its own start the control plane waits before it marks a server without any heartbeat as lost. Agents reconnect
/// within a second, slow ones within five.
pub const START_GRACE: Span = Span::seconds(5);

/// Returns how long after its start the manager waits for the first reports of this many servers, whose agents all connect at once.
pub const fn report_grace(servers: usize) -> Span {
    Span(START_GRACE.0 + Span::seconds(servers as u64 / 100).0)
}

/// Returns for how long after an agent's first contact further ones are expected. Agents spread their attempts over this time.
pub const fn arrival_gap(servers: usize) -> Span {
    Span::millis(1_000 + 2 * servers as u64)
}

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
    /// The longest recent delay of the server's heartbeats.
    pub delay: Span,
}

impl Signals {
    /// Returns the time since the last heartbeat, or since the control plane started if there was none.
    fn heartbeat_age(&self) -> Span {
        self.now.since(self.last_beat.unwrap_or(self.started))
    }

    fn timeout(&self) -> Span {
        failure_detection::timeout(HEARTBEAT_TIMEOUT, self.delay)
    }

    fn machine_answers(&self) -> bool {
        self.last_answer.is_some_and(|at| self.now.since(at) <= self.timeout())
    }
}

/// Decides the server's liveness.
pub fn decide(signs: Signals) -> Liveness {
    // A lost server stays lost when its timeout grows.
    let timeout = if signs.current == Liveness::Lost { HEARTBEAT_TIMEOUT } else { signs.timeout() };
    if signs.last_beat.is_some() && signs.heartbeat_age() <= timeout {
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

/// Whether the probe of a machine that has answered can wait while the manager admits agents. Thousands of probes would slow that.
pub fn can_probe_wait(signs: Signals, settled_for: Span, servers: usize) -> bool {
    let pause = Span::millis(PROBE_PAUSE_PER_SERVER_MILLIS * servers as u64);
    signs.last_beat.is_none()
        && settled_for <= arrival_gap(servers)
        && signs.last_answer.is_some_and(|at| signs.now.since(at) < pause)
}

/// What the manager knows about its own ability to observe a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Observer {
    /// For how long the manager has been receiving heartbeats without a pause.
    pub listening_for: Span,
    /// Whether a probe has gone unanswered since the server's last heartbeat or answer.
    pub probe_missed: bool,
    /// The number of servers in the cluster.
    pub servers: usize,
    /// Whether the manager [seems cut off](seems_cut_off), or did so in the last [`START_GRACE`].
    pub is_cut_off: bool,
    /// The time since an agent last made its first contact, or since the manager was last behind with its work. Until then, agents
    /// may have been queued for a session.
    pub settled_for: Span,
}

/// Whether so many of the servers that are not lost have fallen silent together that the fault is probably the manager's own.
pub const fn seems_cut_off(silent: usize, not_lost: usize) -> bool {
    silent >= 3 && silent * 2 > not_lost
}

/// Like [`decide`], but does not hold a silence against the server if the manager may have caused it, because the manager was paused,
/// is cut off, or has not had the time to probe or to admit the agent.
pub fn decide_as(observer: Observer, signs: Signals) -> Liveness {
    let grace = AWAY_GRACE.duration() + Span::millis(AWAY_GRACE_PER_SERVER_MILLIS * observer.servers as u64).duration();
    let is_awaited = signs.current == Liveness::Unknown
        && signs.last_beat.is_none()
        && signs.heartbeat_age() <= report_grace(observer.servers);
    let is_admitting = observer.settled_for <= arrival_gap(observer.servers);
    let observed_for =
        if signs.last_beat.is_some() { observer.listening_for } else { observer.listening_for.min(observer.settled_for) };
    match decide(signs) {
        decided if decided == Liveness::Alive || decided == signs.current => decided,
        _ if observer.listening_for < PROBE_AFTER => signs.current,
        _ if is_admitting && signs.last_beat.is_none() && !observer.probe_missed => signs.current,
        _ if signs.heartbeat_age().min(observed_for).duration() > grace => Liveness::Lost,
        _ if signs.machine_answers() && is_awaited => Liveness::Unknown,
        _ if signs.machine_answers() || observer.is_cut_off => Liveness::AgentAway,
        _ if observer.probe_missed => Liveness::Lost,
        _ => signs.current,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ATTENTIVE: Observer = Observer {
        listening_for: Span::seconds(600),
        probe_missed: true,
        servers: 3,
        is_cut_off: false,
        settled_for: Span::seconds(600),
    };

    fn silent_for(seconds: u64) -> Signals {
        let (started, now) = (Timestamp(0), Timestamp(seconds * 1_000));
        Signals {
            now,
            started,
            last_beat: Some(started),
            last_probe: None,
            last_answer: None,
            current: Liveness::Alive,
            delay: Span(0),
        }
    }

    #[test]
    fn a_server_with_late_heartbeats_gets_more_time() {
        let after = |seconds| decide_as(ATTENTIVE, Signals { delay: Span::seconds(2), ..silent_for(seconds) });
        assert_eq!([7, 8].map(after), [Liveness::Alive, Liveness::Lost]);
    }

    #[test]
    fn a_manager_that_was_paused_or_has_not_probed_declares_no_server_lost() {
        assert_eq!(decide_as(ATTENTIVE, silent_for(2)), Liveness::Lost);
        assert_eq!(decide_as(Observer { probe_missed: false, ..ATTENTIVE }, silent_for(10)), Liveness::Alive);
        assert_eq!(decide_as(Observer { listening_for: Span::millis(100), ..ATTENTIVE }, silent_for(600)), Liveness::Alive);
    }

    #[test]
    fn a_restarted_manager_waits_longer_for_the_agents_of_a_large_cluster() {
        let queued = |seconds| Signals {
            last_beat: None,
            current: Liveness::Unknown,
            last_answer: Some(Timestamp(seconds * 1_000)),
            ..silent_for(seconds)
        };
        let large = Observer { servers: 5_000, ..ATTENTIVE };
        assert_eq!(decide_as(ATTENTIVE, queued(6)), Liveness::AgentAway);
        assert_eq!([54, 56].map(|seconds| decide_as(large, queued(seconds))), [Liveness::Unknown, Liveness::AgentAway]);
        assert_eq!(decide_as(large, Signals { last_answer: None, ..queued(6) }), Liveness::Lost);
    }

    #[test]
    fn an_agent_that_waits_for_a_slow_manager_is_not_lost_but_a_dead_machine_is() {
        let queued = Signals { last_beat: None, current: Liveness::Unknown, ..silent_for(500) };
        for slow in
            [Observer { settled_for: Span::seconds(1), ..ATTENTIVE }, Observer { listening_for: Span::seconds(2), ..ATTENTIVE }]
        {
            assert_eq!(decide_as(Observer { probe_missed: false, ..slow }, queued), Liveness::Unknown);
            assert_eq!(decide_as(slow, queued), Liveness::Lost);
        }
    }

    #[test]
    fn the_time_of_an_agent_without_a_session_starts_when_the_manager_has_caught_up() {
        let queued =
            Signals { last_beat: None, last_answer: Some(Timestamp(500_000)), current: Liveness::Unknown, ..silent_for(500) };
        let after = |seconds| {
            decide_as(Observer { settled_for: Span::seconds(seconds), probe_missed: false, servers: 5_000, ..ATTENTIVE }, queued)
        };
        assert_eq!([10, 12, 129, 131].map(after), [Liveness::Unknown, Liveness::AgentAway, Liveness::AgentAway, Liveness::Lost]);
    }

    #[test]
    fn only_the_probes_of_queued_agents_in_a_large_cluster_wait() {
        let queued = Signals { last_beat: None, last_answer: Some(Timestamp(10_000)), ..silent_for(20) };
        let waits = |signs, settled, servers| can_probe_wait(signs, Span::seconds(settled), servers);
        assert!(waits(queued, 0, 5_000) && !waits(queued, 0, 500) && !waits(queued, 12, 5_000));
        assert!(!waits(Signals { last_answer: None, ..queued }, 0, 5_000));
        assert!(!waits(Signals { last_beat: Some(Timestamp(0)), ..queued }, 0, 5_000));
    }

    #[test]
    fn agents_of_a_large_cluster_may_be_away_for_longer() {
        let answering = |seconds| Signals { last_answer: Some(Timestamp(seconds * 1_000)), ..silent_for(seconds) };
        assert_eq!(decide_as(ATTENTIVE, answering(31)), Liveness::Lost);
        assert_eq!(decide_as(Observer { servers: 5_000, ..ATTENTIVE }, answering(129)), Liveness::AgentAway);
        assert_eq!(decide_as(Observer { servers: 5_000, ..ATTENTIVE }, answering(131)), Liveness::Lost);
    }
}
