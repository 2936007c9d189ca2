//! Readiness and watchdog messages for systemd (sd_notify(3)).
//!
//! Both depend only on this machine's processes, because a server must finish booting, and must not be restarted, while the
//! cluster's manager is unreachable.

use crate::binaries::selection::Directory;
use api::path;
use nix::sys::signal::{SigSet, SigmaskHow};
use std::{
    collections::BTreeMap,
    io::{self, Read as _},
    net::{Ipv4Addr, Shutdown, TcpStream},
    os::{
        linux::net::SocketAddrExt as _,
        unix::net::{SocketAddr, UnixDatagram},
    },
    time::Duration,
};

/// The variables that systemd sets for notifications. Child processes must not inherit them, or they could send notifications for
/// the service.
pub const VARIABLES: [&str; 3] = ["NOTIFY_SOCKET", "WATCHDOG_USEC", "WATCHDOG_PID"];
/// The delay between probes during start-up.
const STARTUP_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How long a check waits for the agent or the manager. A later response counts at the next check.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
/// The number of checks per watchdog period. There are several, so that a single miss does not cause a restart.
const PROBES_PER_PERIOD: u32 = 4;

/// Starts the thread that sends readiness and watchdog messages, if systemd has asked for them.
pub fn start() -> io::Result<()> {
    let [Some(name), period, _] = VARIABLES.map(|name| std::env::var(name).ok()) else { return Ok(()) };
    let period = period.and_then(|micros| micros.parse().ok()).filter(|micros| *micros > 0).map(Duration::from_micros);
    let reporter = Reporter::new(&name)?;
    // The thread inherits this mask, which leaves all signals to the supervisor.
    let before = SigSet::all().thread_swap_mask(SigmaskHow::SIG_BLOCK)?;
    let spawned = std::thread::Builder::new().name("notify".to_owned()).spawn(move || reporter.run(period));
    before.thread_set_mask()?;
    spawned.map(drop)
}

/// Asks systemd to wait this much longer for the service to stop, whatever the unit's `TimeoutStopSec` is.
pub fn extend_timeout(extension: Duration, status: &str) {
    if let Some(reporter) = std::env::var(VARIABLES[0]).ok().and_then(|name| Reporter::new(&name).ok()) {
        reporter.send(&format!("EXTEND_TIMEOUT_USEC={}\nSTATUS={status}", extension.as_micros()));
    }
}

struct Reporter {
    socket: UnixDatagram,
    address: SocketAddr,
}

impl Reporter {
    fn new(name: &str) -> io::Result<Self> {
        let address = name.strip_prefix('@').map_or_else(|| SocketAddr::from_pathname(name), SocketAddr::from_abstract_name)?;
        Ok(Self { socket: UnixDatagram::unbound()?, address })
    }

    fn run(&self, watchdog: Option<Duration>) {
        let mut round = Round::default();
        while round.unresponsive(&local_processes(), PROBE_TIMEOUT).is_some() {
            std::thread::sleep(STARTUP_POLL_INTERVAL);
        }
        self.send("READY=1\nSTATUS=running");
        let Some(period) = watchdog else { return };
        loop {
            std::thread::sleep(period / PROBES_PER_PERIOD);
            match round.unresponsive(&local_processes(), PROBE_TIMEOUT) {
                None => self.send("WATCHDOG=1\nSTATUS=running"),
                // The daemon itself ends a trial that does not work.
                Some(_) if Directory::default().selection().is_some_and(|selection| selection.open_trial().is_some()) => {
                    self.send("WATCHDOG=1\nSTATUS=trying another binary");
                }
                Some(part) => self.send(&format!("STATUS=the {part} does not answer")),
            }
        }
    }

    fn send(&self, message: &str) {
        // Ignore a send error, because systemd's own timeouts handle a lost message.
        let _ = self.socket.send_to_addr(message.as_bytes(), &self.address);
    }
}

/// Returns the name and the port of each Roost process of this machine. The store is left out, because it may wait for other servers.
fn local_processes() -> Vec<(&'static str, u16)> {
    let is_manager = crate::config::load_any_format().is_some_and(|config| config.manager);
    [Some(("agent", path::AGENT_PORT)), is_manager.then_some(("manager", path::MANAGER_PORT))].into_iter().flatten().collect()
}

/// One probe of each process, by its port. A round lasts until all processes have responded, so one that is only slow does not
/// count as hung.
#[derive(Default)]
struct Round(BTreeMap<u16, Probe>);

impl Round {
    /// Waits for the processes that have not responded in this round, and returns the name of the first that still has not.
    fn unresponsive(&mut self, processes: &[(&'static str, u16)], timeout: Duration) -> Option<&'static str> {
        let mut first = None;
        for (name, port) in processes {
            if self.0.entry(*port).or_default().wait(*port, timeout).is_err() {
                first = first.or(Some(*name));
            }
        }
        if first.is_none() {
            self.0.clear();
        }
        first
    }
}

/// A connection that a process has to close. The kernel accepts connections even for a hung process, but only a running event loop
/// closes them.
#[derive(Default)]
enum Probe {
    #[default]
    Unsent,
    Sent(TcpStream),
    Answered,
}

impl Probe {
    /// Waits for the response. The connection stays open after a timeout, so that the next call finds a late response.
    fn wait(&mut self, port: u16, timeout: Duration) -> io::Result<()> {
        if let Self::Unsent = self {
            let stream = TcpStream::connect_timeout(&(Ipv4Addr::LOCALHOST, port).into(), timeout)?;
            stream.set_read_timeout(Some(timeout))?;
            stream.shutdown(Shutdown::Write)?;
            *self = Self::Sent(stream);
        }
        let Self::Sent(stream) = self else { return Ok(()) };
        let read = stream.read(&mut [0]);
        match &read {
            Ok(_) => *self = Self::Answered,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Err(_) => *self = Self::Unsent,
        }
        read.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;

    const TIMEOUT: Duration = Duration::from_millis(50);

    fn listen() -> (TcpListener, u16) {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let port = listener.local_addr().unwrap().port();
        (listener, port)
    }

    #[test]
    fn a_late_response_counts_once() {
        let ((agent, agent_port), (manager, manager_port)) = (listen(), listen());
        let (processes, mut round) = ([("agent", agent_port), ("manager", manager_port)], Round::default());
        assert_eq!(round.unresponsive(&processes, TIMEOUT), Some("agent"));
        drop(agent.accept().unwrap());
        assert_eq!(round.unresponsive(&processes, TIMEOUT), Some("manager"));
        drop(manager.accept().unwrap());
        assert_eq!(round.unresponsive(&processes, TIMEOUT), None);
        assert_eq!(round.unresponsive(&processes, TIMEOUT), Some("agent"));
    }

    #[test]
    fn a_round_does_not_wait_for_a_manager_that_was_demoted() {
        let ((agent, agent_port), (_manager, manager_port)) = (listen(), listen());
        let (processes, mut round) = ([("agent", agent_port), ("manager", manager_port)], Round::default());
        assert_eq!(round.unresponsive(&processes, TIMEOUT), Some("agent"));
        drop(agent.accept().unwrap());
        assert_eq!(round.unresponsive(&processes[..1], TIMEOUT), None);
    }
}
