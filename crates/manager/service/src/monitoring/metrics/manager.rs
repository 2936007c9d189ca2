//! The metrics that the manager records while it runs: API requests, store commits and planner runs.

use prometheus_client::metrics::{counter::Counter, family::Family, histogram::Histogram};
use std::{path::PathBuf, time::Duration};
use wire::metrics::{Page, seconds};

type Label = [(&'static str, &'static str); 1];
type Code = [(&'static str, u16); 1];

/// Counters and histograms since the manager started.
pub struct Meters {
    started: api::Timestamp,
    store_file: PathBuf,
    requests: Family<(Label, Code), Counter>,
    request_duration: Family<Label, Histogram>,
    commits: Family<Label, Counter>,
    commit_duration: Histogram,
    plans: Counter,
    plan_duration: Histogram,
}

fn durations() -> Histogram {
    Histogram::new([0.001, 0.005, 0.025, 0.1, 0.25, 1.0, 2.5, 10.0])
}

impl Meters {
    pub fn new(store_file: PathBuf) -> Self {
        let commits = Family::<Label, Counter>::default();
        // Create each series at 0, because Prometheus sees no increase in a series that starts at 1.
        for result in ["ok", "conflict", "error"] {
            commits.get_or_create(&[("result", result)]).inc_by(0);
        }
        Self {
            started: api::Timestamp(base::env::now_millis()),
            store_file,
            requests: Family::default(),
            request_duration: Family::new_with_constructor(durations),
            commits,
            commit_duration: durations(),
            plans: Counter::default(),
            plan_duration: durations(),
        }
    }

    /// Records an API request. `took` is the time until its response headers were ready.
    pub fn record_request(&self, operation: &'static str, status: u16, took: Duration) {
        let label = [("operation", operation)];
        self.requests.get_or_create(&(label, [("code", status)])).inc();
        self.request_duration.get_or_create(&label).observe(took.as_secs_f64());
    }

    /// Records one run of the planner.
    pub fn record_plan(&self, took: Duration) {
        self.plans.inc();
        self.plan_duration.observe(took.as_secs_f64());
    }

    /// Records one commit to the store. `result` is `ok`, `conflict` or `error`.
    pub fn record_commit(&self, result: &'static str, took: Duration) {
        self.commits.get_or_create(&[("result", result)]).inc();
        self.commit_duration.observe(took.as_secs_f64());
    }

    pub(super) fn write_metrics(&self, page: &mut Page) {
        page.add_persistent("roost_api_requests_total", "Requests to the manager's API", self.requests.clone());
        page.add_persistent(
            "roost_api_request_duration_seconds",
            "Time until the head of the answer",
            self.request_duration.clone(),
        );
        page.add_persistent("roost_store_commits_total", "Commits by result: ok, conflict or error", self.commits.clone());
        page.add_persistent(
            "roost_store_commit_duration_seconds",
            "Time until a commit is on the disk",
            self.commit_duration.clone(),
        );
        page.add_persistent("roost_plan_duration_seconds", "Time of one run of the planner", self.plan_duration.clone());
        let mut own = page.with_labels(&[]);
        own.counter("roost_plans_total", "Runs of the planner", self.plans.get() as f64);
        own.gauge("roost_manager_start_time_seconds", "When the manager started", seconds(self.started));
        if let Ok(file) = self.store_file.metadata() {
            own.gauge("roost_store_size_bytes", "Size of the store's file", file.len() as f64);
        }
    }
}
