//! Checks that an endpoint makes itself: of services that nobody runs a check beside. Only news is reported.

pub mod request;

use super::Endpoint;
use base::{supervise::Scope, sync::IgnorePoison as _};
use discovery::{Check, Command, Probe, Report, State, Status};
use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::{
    net::TcpStream,
    time::{Instant, sleep, timeout},
};

/// Time between two looks at what is due.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Shortest interval of a check, in milliseconds.
const INTERVAL_MIN: u64 = 100;

/// What is remembered of a check.
struct CheckState {
    check: Check,
    due: Instant,
    /// Results in a row, good ones above 0.
    streak: i64,
}

/// The checks that are made here.
#[derive(Default)]
struct Schedule {
    /// With which index they were looked through.
    seen: u64,
    checks: HashMap<String, CheckState>,
}

type SharedSchedule = Arc<Mutex<Schedule>>;

impl Schedule {
    /// Takes in which checks there are. One that asks for the same as before goes on as it was.
    fn update(&mut self, state: &State, now: Instant) {
        let mut before = std::mem::take(&mut self.checks);
        for (key, row) in state.checks.iter().filter(|(_, row)| row.probe.is_some()) {
            let known = before.remove(key).filter(|tried| tried.check.probe == row.probe);
            let (due, in_row) = known.map_or((now, 0), |tried| (tried.due, tried.streak));
            self.checks.insert(key.clone(), CheckState { check: row.value.clone(), due, streak: in_row });
        }
        self.seen = state.checks.last_modified();
    }
}

/// Makes checks until the scope ends.
pub fn start(endpoint: &Arc<Endpoint>, scope: &Scope) {
    let (endpoint, own) = (Arc::clone(endpoint), scope.clone());
    scope.component("checks", async move {
        let memory = SharedSchedule::default();
        loop {
            for check in take_due_checks(&endpoint, &memory) {
                let (endpoint, memory) = (Arc::clone(&endpoint), Arc::clone(&memory));
                own.job(async move { run_check(&endpoint, &memory, check).await });
            }
            sleep(POLL_INTERVAL).await;
        }
    });
}

/// Checks whose time has come. They are due again an interval from now.
fn take_due_checks(endpoint: &Endpoint, memory: &SharedSchedule) -> Vec<Check> {
    let (state, now) = (endpoint.replica.current(), base::env::timer());
    let mut memory = memory.lock().ignore_poison();
    if memory.seen != state.checks.last_modified() {
        memory.update(&state, now);
    }
    let due = memory.checks.values_mut().filter(|tried| tried.due <= now);
    due.map(|tried| {
        tried.due = now + Duration::from_millis(tried.check.interval.max(INTERVAL_MIN));
        tried.check.clone()
    })
    .collect()
}

/// Makes a check, and reports what it comes to if that is news.
async fn run_check(endpoint: &Endpoint, memory: &SharedSchedule, check: Check) {
    let Some(probe) = &check.probe else { return };
    let time_limit = Duration::from_millis(check.timeout.max(1));
    let tried = timeout(time_limit, async {
        match probe {
            Probe::Tcp(address) => connect(address).await.map(|_| (Status::Passing, format!("TCP connect {address}: Success"))),
            Probe::Http(request) => request::run(request).await,
        }
    });
    let late = || format!("no answer within {} ms", check.timeout);
    let (status, output) = tried.await.unwrap_or_else(|_| Err(late())).unwrap_or_else(|why| (Status::Critical, why));
    let state = endpoint.replica.current();
    let Some(known) = state.checks.get(&format!("{}/{}", check.node, check.id)).filter(|known| known.probe == check.probe) else {
        return;
    };
    let Some(status) = count_result(memory, &check, status) else { return };
    // A new check is critical without an output, so its first failure is reported for the sake of the reason.
    if known.status == status && !known.output.is_empty() {
        return;
    }
    let report = Report { node: check.node.clone(), check: check.id.clone(), status, output };
    if let Err(error) = endpoint.writer.submit(Command::Report(report)).await {
        tracing::debug!(%error, check = check.id, "a check's news is not reported; it is tried again");
    }
}

/// Counts a result, and returns the status that the check has from now on. None: too few results in a row agree.
fn count_result(memory: &SharedSchedule, check: &Check, status: Status) -> Option<Status> {
    let mut memory = memory.lock().ignore_poison();
    let tried = memory.checks.get_mut(&format!("{}/{}", check.node, check.id))?;
    let good = status != Status::Critical;
    tried.streak = if good { tried.streak.max(0) + 1 } else { tried.streak.min(0) - 1 };
    let reached = |threshold: u32| tried.streak.unsigned_abs() >= u64::from(threshold);
    if reached(if good { check.successes } else { check.failures }) {
        return Some(status);
    }
    let degrades = !good && check.status == Status::Passing && check.failures_before_warning > 0;
    (degrades && reached(check.failures_before_warning)).then_some(Status::Warning)
}

async fn connect(address: &str) -> Result<TcpStream, String> {
    TcpStream::connect(address).await.map_err(|error| format!("dial tcp {address}: {error}"))
}
