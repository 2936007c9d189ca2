//! Readiness and watchdog messages for systemd (sd_notify(3)).
//!
//! Both depend only on this machine's processes, because a server must finish booting, and must not be restarted, while the
//! cluster's manager is unreachable.

use crate::binaries::selection::Directory;
use api::path;
use nix::sys::signal::{SigSet, SigmaskHow};
use std::{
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
/// The timeout for one probe of the agent or the manager.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
/// The number of probes per watchdog period. There are several, so that a single miss does not cause a restart.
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
        while self.unresponsive_process().is_some() {
            std::thread::sleep(STARTUP_POLL_INTERVAL);
        }
        self.send("READY=1\nSTATUS=running");
        let Some(period) = watchdog else { return };
        loop {
            std::thread::sleep(period / PROBES_PER_PERIOD);
            match self.unresponsive_process() {
                None => self.send("WATCHDOG=1\nSTATUS=running"),
                // The daemon itself ends a trial that does not work.
                Some(_) if Directory::default().selection().is_some_and(|selection| selection.open_trial().is_some()) => {
                    self.send("WATCHDOG=1\nSTATUS=trying another binary");
                }
                Some(part) => self.send(&format!("STATUS=the {part} does not answer")),
            }
        }
    }

    /// Probes this machine's Roost processes, and returns the name of the first that does not respond. The store is
    /// not probed, because it may wait for other servers.
    fn unresponsive_process(&self) -> Option<&'static str> {
        let is_manager = crate::config::load_any_format().is_some_and(|config| config.manager);
        let parts = [Some(("agent", path::AGENT_PORT)), is_manager.then_some(("manager", path::MANAGER_PORT))];
        parts.into_iter().flatten().find(|(_, port)| probe(*port).is_err()).map(|(part, _)| part)
    }

    fn send(&self, message: &str) {
        // Ignore a send error, because systemd's own timeouts handle a lost message.
        let _ = self.socket.send_to_addr(message.as_bytes(), &self.address);
    }
}

/// Checks that the process on a local port is responsive, by waiting for it to close a connection. The kernel accepts connections
/// even for a hung process, but only a running event loop closes them.
fn probe(port: u16) -> io::Result<usize> {
    let mut stream = TcpStream::connect_timeout(&(Ipv4Addr::LOCALHOST, port).into(), PROBE_TIMEOUT)?;
    stream.set_read_timeout(Some(PROBE_TIMEOUT))?;
    stream.shutdown(Shutdown::Write)?;
    stream.read(&mut [0])
}
