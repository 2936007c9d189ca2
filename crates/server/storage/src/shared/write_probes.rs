//! Tests a share or pool by writing: to each of its directories on this server, and to a pool through its mount. The tests run in
//! the background, so that one that hangs delays no repair.

use super::{
    context::Context,
    subprocess::DEFAULT_TIMEOUT,
    worker::{self, Operation},
};
use base::disk::HANGS;
use model::{
    problem::{Problem, ProblemCode},
    resource::pool::PoolType,
    volume::shared_storage::{MountState, Source, SourceReport},
};
use std::{
    collections::BTreeMap,
    io,
    sync::Arc,
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

/// The time between two tests of one place, and before the first. A place with a fault is tested as often as possible.
const PERIOD: Duration = Duration::from_secs(20);

/// The tests of one share or pool, by the place that they write to.
#[derive(Default)]
pub struct WriteProbes(BTreeMap<String, WriteProbe>);

struct WriteProbe {
    began: Instant,
    running: Option<JoinHandle<Option<String>>>,
    /// A token that is held until the worker process exits, which a stuck one does long after its timeout.
    worker: Arc<()>,
    fault: Option<String>,
}

impl WriteProbes {
    /// Starts the tests that are due, and returns the problems that the earlier ones have found.
    pub fn advance(&mut self, here: Context<'_>, report: &SourceReport) -> Vec<Problem> {
        let (places, mut problems) = (places(here, report), Vec::new());
        self.0.retain(|place, test| places.contains_key(place) || test.is_busy());
        for (place, operation) in places {
            let test = self.0.entry(place.clone()).or_insert_with(WriteProbe::new);
            test.advance(operation);
            let problem = Problem::new(ProblemCode::StorageUnwritable).with_fact("server", here.server).with_fact("place", place);
            problems.extend(test.fault.as_ref().map(|fault| problem.with_fact("fault", fault)));
        }
        problems
    }
}

/// Returns the test of each place that has no other fault. A share is not tested through its mounts, because its directory is the
/// users' own, and NFS has no files without a name.
fn places(here: Context<'_>, report: &SourceReport) -> BTreeMap<String, Operation> {
    let mut all = BTreeMap::new();
    for directory in here.assigned.source.directories().into_iter().filter(|directory| directory.server == here.server) {
        if report.parts.iter().any(|part| part.port == directory.port && part.fault.is_none()) {
            all.insert(directory.path.to_owned(), Operation::TestDisk(directory.path.into()));
        }
    }
    if let (Source::Pool(pool), MountState::Ready(_)) = (&here.assigned.source, &report.mount) {
        let (root, file) = (here.layout.mount_point(here.name), here.server.to_string());
        all.insert("the mount".to_owned(), Operation::TestPool { root, file, has_trash: pool.kind != PoolType::Gluster });
    }
    all
}

impl WriteProbe {
    fn new() -> Self {
        Self { began: base::env::instant(), running: None, worker: Arc::default(), fault: None }
    }

    fn is_busy(&self) -> bool {
        Arc::strong_count(&self.worker) > 1
    }

    fn advance(&mut self, operation: Operation) {
        if let Some(ended) = self.running.take_if(|running| running.is_finished()) {
            self.fault = ended.join().ok().flatten();
        }
        if self.running.is_some() || self.is_busy() || (self.fault.is_none() && self.began.elapsed() < PERIOD) {
            return;
        }
        let token = Arc::clone(&self.worker);
        let test = move || match worker::call_with_timeout::<Option<String>>(&operation, DEFAULT_TIMEOUT, token) {
            Ok(fault) => fault,
            Err(error) => (error.kind() == io::ErrorKind::TimedOut).then(|| HANGS.to_owned()),
        };
        (self.began, self.running) = (base::env::instant(), thread::Builder::new().spawn(test).ok());
    }
}
