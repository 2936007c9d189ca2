//! Tests a share or pool by writing: to each of its directories on this server, and to a pool through its mount. The tests run in
//! the background, so that one that hangs delays no repair.

use super::{
    context::Context,
    part::FailedDisks,
    subprocess::DEFAULT_TIMEOUT,
    worker::{self, Operation, WriteFault},
};
use base::disk::HANGS;
use model::{
    Name, Timestamp,
    problem::{Problem, ProblemCode},
    resource::pool::{Pool, PoolType, REPLICA_SET_SIZE},
    volume::shared_storage::{MountState, Source, SourceReport},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::Arc,
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

/// The time between two tests of a share's directory or a pool's mount. A place with a fault is tested as often as possible.
const PERIOD: Duration = Duration::from_secs(20);
/// The time between two tests of a pool's part. It is shorter, because a failed disk stops the part's daemons.
const PART_PERIOD: Duration = Duration::from_secs(4);
/// How long a mount's failed tests are inconclusive after a change. A GlusterFS client needs three seconds to reconnect.
const RECONNECT_TIME: Duration = Duration::from_secs(10);
/// How long a successful test is inconclusive too, if the pool has several replica sets. A test writes to only one of them.
const CONNECT_TIME: Duration = Duration::from_secs(4);

/// The tests of one share or pool.
#[derive(Default)]
pub struct WriteProbes {
    /// The tests of this server's directories, by path.
    disks: BTreeMap<String, WriteProbe>,
    mount: WriteProbe,
    /// The conditions under which the mount is being tested, and when they began. An earlier test says nothing about them.
    conditions: Option<(Conditions, Instant)>,
}

#[derive(PartialEq, Eq)]
struct Conditions {
    changed: Timestamp,
    /// The ports of the parts that this server cannot use.
    absent: BTreeSet<u16>,
}

#[derive(Default)]
struct WriteProbe {
    /// When the latest test began.
    began: Option<Instant>,
    /// When the latest successful test began.
    passed: Option<Instant>,
    running: Option<JoinHandle<Option<WriteFault>>>,
    /// A token that is held until the worker process exits, which a stuck one does long after its timeout.
    worker: Arc<()>,
    fault: Option<WriteFault>,
}

impl WriteProbes {
    /// Starts the tests of this server's directories that are due, and returns the disks that have refused their last test. A disk
    /// that hangs is not among them, because a high load can make all disks of a pool that slow at once.
    pub fn test_disks(&mut self, here: Context<'_>) -> FailedDisks {
        let (source, paths) = (&here.assigned.source, own_paths(here));
        let period = if matches!(source, Source::Pool(_)) { PART_PERIOD } else { PERIOD };
        self.disks.retain(|path, test| paths.contains(&path.as_str()) || test.is_busy());
        let mut failed = FailedDisks::new();
        for path in paths {
            let test = self.disks.entry(path.to_owned()).or_default();
            test.collect();
            if test.is_due(period) {
                test.start(Operation::TestDisk { directory: path.into(), driver: source.driver() });
            }
            if let Some(WriteFault::Refused(fault)) = &test.fault {
                failed.insert(path.to_owned(), fault.clone());
            }
        }
        failed
    }

    /// Starts the test of a pool's mount if it is due, and adds the outcome of all earlier tests to the report. A share is not
    /// tested through its mounts, because its directory is the users' own, and NFS has no files without a name.
    pub fn complete(&mut self, here: Context<'_>, report: &mut SourceReport) {
        for path in own_paths(here) {
            report.problems.extend(self.disks.get(path).and_then(|test| test.problem(here, path)));
        }
        self.mount.collect();
        let (Source::Pool(pool), MountState::Ready(_)) = (&here.assigned.source, &report.mount) else {
            self.conditions = None;
            return;
        };
        let has_several_sets = pool.kind == PoolType::Gluster && pool.parts.len() > REPLICA_SET_SIZE;
        let since = self.unchanged_since(report) + if has_several_sets { CONNECT_TIME } else { Duration::ZERO };
        if self.mount.is_due(PERIOD) || self.mount.began < Some(since) {
            let (root, client) = (here.layout.mount_point(here.name), here.server.to_string());
            let (has_trash, creates_directory) = (pool.kind != PoolType::Gluster, creates_test_directory(pool, here.server));
            self.mount.start(Operation::TestPool { root, client, has_trash, creates_directory });
        }
        report.unconfirmed |= !self.mount.is_conclusive(since);
        report.problems.extend(self.mount.problem(here, "the mount"));
    }

    /// Returns when the pool's version, or the parts that this server can use, last changed.
    fn unchanged_since(&mut self, report: &SourceReport) -> Instant {
        let down = report.parts.iter().filter(|part| part.fault.is_some()).map(|part| part.port);
        let now = Conditions { changed: report.changed, absent: report.unreachable.iter().copied().chain(down).collect() };
        self.conditions.take_if(|(known, _)| *known != now);
        self.conditions.get_or_insert_with(|| (now, base::env::instant())).1
    }
}

/// Whether a server creates the pool's directory for tests. In GlusterFS only one does. The clients of a new pool connect to its
/// bricks one by one, so two that create the same directory can give it different ids, and that split brain never heals.
fn creates_test_directory(pool: &Pool, server: &Name) -> bool {
    pool.kind != PoolType::Gluster || pool.parts.first().is_some_and(|part| part.server == *server)
}

fn own_paths(here: Context<'_>) -> Vec<&str> {
    let all = here.assigned.source.directories().into_iter();
    all.filter(|directory| directory.server == here.server).map(|directory| directory.path).collect()
}

impl WriteProbe {
    fn is_busy(&self) -> bool {
        Arc::strong_count(&self.worker) > 1
    }

    fn is_due(&self, period: Duration) -> bool {
        self.fault.is_some() || self.began.is_none_or(|began| began.elapsed() >= period)
    }

    /// Whether the outcome of the tests holds for the conditions that began at `since`.
    fn is_conclusive(&self, since: Instant) -> bool {
        self.passed >= Some(since) || self.fault.is_some() && since.elapsed() > RECONNECT_TIME
    }

    /// Takes the outcome of a test that has ended.
    fn collect(&mut self) {
        if let Some(ended) = self.running.take_if(|running| running.is_finished()) {
            self.fault = ended.join().ok().flatten();
            self.passed = if self.fault.is_none() { self.began } else { self.passed };
        }
    }

    /// Starts a test, unless the last one still runs. If its worker cannot be run, that is a fault only for a mount, because
    /// a disk's fault stops daemons.
    fn start(&mut self, operation: Operation) {
        if self.running.is_some() || self.is_busy() {
            return;
        }
        let token = Arc::clone(&self.worker);
        let test = move || match worker::call_with_timeout::<Option<WriteFault>>(&operation, DEFAULT_TIMEOUT, token) {
            Ok(fault) => fault,
            Err(error) if error.kind() == io::ErrorKind::TimedOut => Some(WriteFault::Hangs),
            Err(error) => matches!(operation, Operation::TestPool { .. }).then(|| WriteFault::Refused(error.to_string())),
        };
        (self.began, self.running) = (Some(base::env::instant()), thread::Builder::new().spawn(test).ok());
    }

    fn problem(&self, here: Context<'_>, place: &str) -> Option<Problem> {
        let problem = match self.fault.as_ref()? {
            WriteFault::Full => Problem::new(ProblemCode::StorageNoSpace),
            WriteFault::Refused(fault) => Problem::new(ProblemCode::StorageUnwritable).with_fact("fault", fault),
            WriteFault::Hangs => Problem::new(ProblemCode::StorageUnwritable).with_fact("fault", HANGS),
        };
        Some(problem.with_fact("server", here.server).with_fact("place", place))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_server_creates_the_test_directory_of_a_gluster_pool() {
        let creators = |kind: &str| {
            let parts = ["s2", "s3", "s4"].map(|server| serde_json::json!({"server": server, "path": "/data"}));
            let pool: Pool = model::json::from_value(serde_json::json!({"type": kind, "replicas": 3, "parts": parts})).unwrap();
            ["s1", "s2", "s3", "s4"].into_iter().filter(|server| creates_test_directory(&pool, &server.parse().unwrap())).count()
        };
        assert_eq!((creators("gluster"), creators("moosefs")), (1, 4));
    }

    #[test]
    fn a_test_write_is_void_after_a_change_of_the_pool_or_of_the_reachable_parts() {
        let (mut probes, mut report) = (WriteProbes::default(), SourceReport::default());
        let changes: [fn(&mut SourceReport); 2] = [|own| own.changed = Timestamp(1), |own| own.unreachable = [7500].into()];
        for change in changes {
            let since = probes.unchanged_since(&report);
            assert!(!probes.mount.is_conclusive(since));
            // Backdate the conditions and the test, so that the next change is later on any clock.
            let earlier = since - Duration::from_millis(1);
            probes.conditions.as_mut().unwrap().1 = earlier;
            probes.mount.passed = Some(earlier);
            assert_eq!(probes.unchanged_since(&report), earlier);
            assert!(probes.mount.is_conclusive(earlier));
            change(&mut report);
            let since = probes.unchanged_since(&report);
            assert!(!probes.mount.is_conclusive(since));
            probes.mount.passed = None;
        }
    }
}
