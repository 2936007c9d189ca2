//! Checks whether this server's port and disk allow it to be a member of the store.

use crate::config::cannot;
use api::{Error, Result, Span};
use std::{
    fs::{self, File},
    io::{self, Write as _},
    net::{Ipv4Addr, TcpListener},
    path::Path,
    time::Duration,
};

/// How long a taken port is tried again, because the etcd of a member that has just retired may still have it.
const PORT_TIMEOUT: Duration = Duration::from_millis(2500);
const PORT_RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// The most flushes that are timed.
const MAX_FLUSHES: usize = 100;
/// No further flush is started after this time, once there have been two.
const FLUSH_BUDGET: Duration = Duration::from_millis(800);
/// A measurement above this is repeated and the best one counts, because a download may keep a good disk busy for a while.
const REPEAT_ABOVE: Span = Span::millis(50);
const MAX_ROUNDS: usize = 10;

/// Fails if a program listens on the port, or the agent holds it because it is published.
pub fn require_free_port(port: u16) -> Result<()> {
    let started = base::env::instant();
    while let Err(error) = TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)) {
        if started.elapsed() > PORT_TIMEOUT {
            return Err(Error::conflict(format!("port {port}, which the store needs, is not free: {error}"))
                .hint("stop the program that listens on it, or publish the container or job on another port"));
        }
        std::thread::sleep(PORT_RETRY_INTERVAL);
    }
    Ok(())
}

/// Measures how long the disk of a directory takes to flush a small write.
pub fn flush_time(dir: &Path) -> Result<Span> {
    let measure =
        || time_flushes(&dir.join(format!("flush-{:x}", base::env::seed()))).map(second_longest).map_err(cannot("write to", dir));
    (1..MAX_ROUNDS).try_fold(measure()?, |best, _| if best > REPEAT_ABOVE { Ok(best.min(measure()?)) } else { Ok(best) })
}

fn time_flushes(path: &Path) -> io::Result<Vec<Duration>> {
    let mut file = File::create(path)?;
    fs::remove_file(path)?;
    let (started, mut times) = (base::env::instant(), Vec::new());
    while times.len() < 2 || (times.len() < MAX_FLUSHES && started.elapsed() < FLUSH_BUDGET) {
        file.write_all(&[1; 2048])?;
        let written = base::env::instant();
        file.sync_data()?;
        times.push(written.elapsed());
    }
    Ok(times)
}

/// Returns the 99th percentile of a hundred times. With fewer, it still ignores one outlier.
fn second_longest(mut times: Vec<Duration>) -> Span {
    times.sort_unstable();
    times.pop();
    Span::millis(u64::try_from(times.pop().unwrap_or_default().as_millis()).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_slow_flush_is_ignored_and_two_are_not() {
        let of = |millis: [u64; 3]| second_longest(millis.map(Duration::from_millis).to_vec());
        assert_eq!([of([2, 900, 3]), of([400, 900, 3])], [Span::millis(3), Span::millis(400)]);
    }

    #[test]
    fn the_measurement_leaves_no_file() {
        let dir = tempfile::tempdir().unwrap();
        flush_time(dir.path()).unwrap();
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
    }

    #[test]
    fn a_taken_port_is_refused() {
        let taken = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        assert_eq!(require_free_port(taken.local_addr().unwrap().port()).unwrap_err().kind, api::Kind::Conflict);
    }
}
