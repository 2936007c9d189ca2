//! Runs the TCP, HTTP and gRPC checks of services that clients have registered, because no agent runs those checks. Only status
//! changes are reported to the manager.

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

/// The interval at which the prober searches for checks that are due.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The minimum interval between two probes of a check, in milliseconds.
const INTERVAL_MIN: u64 = 100;

/// The prober's state for one check.
struct CheckState {
    check: Check,
    due: Instant,
    /// The number of consecutive equal results: positive for successes, negative for failures.
    streak: i64,
}

/// The checks that this endpoint probes.
#[derive(Default)]
struct Schedule {
    /// The modification index of the state's checks table when this schedule was last updated.
    seen: u64,
    checks: HashMap<String, CheckState>,
}

type SharedSchedule = Arc<Mutex<Schedule>>;

impl Schedule {
    /// Updates the schedule from the state's checks. A check whose probe is unchanged keeps its due time and its count of
    /// consecutive results.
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

/// Starts the task that runs checks until `scope` ends.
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

/// Returns the checks that are due, and schedules each one again after its interval.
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

/// Runs a check's probe once, and reports the result to the manager if it changes the check's status.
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
    // A new check is already critical but has no output, so its first failure is reported to record the reason.
    if known.status == status && !known.output.is_empty() {
        return;
    }
    let report = Report { node: check.node.clone(), check: check.id.clone(), status, output };
    if let Err(error) = endpoint.writer.submit(Command::Report(report)).await {
        tracing::debug!(%error, check = check.id, "cannot report a check's status; it will be retried");
    }
}

/// Records a probe result, and returns the check's new status. Returns `None` if too few consecutive results agree to reach a
/// threshold.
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
