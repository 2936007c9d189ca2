//! Runs an operation once for each of its commits, and kills the manager just before or just after that commit.
//!
//! The operation is followed and cancelled with plain HTTP requests. The store is read only to see which steps were interrupted.

use api::{
    Error, Kind, Result,
    cluster::store_key,
    operation::{self, OperationKind, OperationState, OperationView, StepState},
};
use http::Method;
use serde::Deserialize;
use serde_json::Value;
use sim::{Cluster, KillPoint, cluster::DurableStore, os};
use std::{cell::RefCell, collections::BTreeSet, rc::Rc, sync::OnceLock, time::Duration};

/// The simulated time within which an operation must end.
const TIME_LIMIT: Duration = Duration::from_secs(900);

/// An operation to interrupt.
#[derive(Clone, Copy)]
pub struct Case {
    kind: OperationKind,
    servers: u8,
    cancelled_in: Option<&'static str>,
    cancel_delay: Duration,
    kills_from_the_start: bool,
    points: &'static [KillPoint],
}

impl Case {
    /// Describes an operation of `kind` on a cluster of `servers` servers.
    pub const fn new(kind: OperationKind, servers: u8) -> Self {
        let points = &[KillPoint::Before, KillPoint::After];
        Self { kind, servers, cancelled_in: None, cancel_delay: Duration::ZERO, kills_from_the_start: false, points }
    }

    /// Cancels the operation as soon as `step` has started. The set-up must make that step last.
    pub const fn cancelled_in(self, step: &'static str) -> Self {
        Self { cancelled_in: Some(step), ..self }
    }

    /// Lets the step work for some time before it is cancelled.
    pub const fn after(self, cancel_delay: Duration) -> Self {
        Self { cancel_delay, ..self }
    }

    /// Also kills the manager at the commits that precede an undo.
    pub const fn with_kills_from_the_start(self) -> Self {
        Self { kills_from_the_start: true, ..self }
    }

    /// Leaves out the kills before a commit, unless `ROOST_LONG=1` is set. That halves the time, and still interrupts every step.
    pub fn shortened(self) -> Self {
        let is_long = std::env::var("ROOST_LONG").is_ok_and(|value| value == "1");
        if is_long { self } else { Self { points: &[KillPoint::After], ..self } }
    }

    /// Runs the operation undisturbed, and then once for each kill, each time in a new cluster. If the undisturbed operation is
    /// undone, the kills begin at the commit that starts the undo.
    ///
    /// `start` sends the request and returns the operation's id. It is called again if the manager dies before it has stored the
    /// operation. `check` gets the ended operation of every run.
    pub fn kill_at_every_commit(
        self,
        set_up: impl AsyncFn(&Cluster) + Sync,
        start: impl AsyncFn(&Cluster) -> Result<String> + Sync,
        check: impl AsyncFn(&Cluster, &OperationView) + Sync,
    ) {
        let run = |kill: Option<(u64, KillPoint)>| {
            base::stdio::note(&format!("{} with the kill {kill:?}", self.kind));
            let outcome = OnceLock::new();
            sim::test(self.servers, async |cluster| {
                set_up(cluster).await;
                let earlier = self.list(cluster).await;
                let commits = self.record_commits(cluster, earlier.clone());
                kill.into_iter().for_each(|(nth, point)| cluster.store.kill_manager_at(nth, point));
                let ended = tokio::time::timeout(TIME_LIMIT, async {
                    let id = self.start_once(cluster, &earlier, &start).await;
                    cluster.wait_until(async || self.follow(cluster, &id).await).await.unwrap()
                });
                let ended = ended.await.unwrap_or_else(|_| panic!("the operation has not ended: {:?}", commits.borrow().last()));
                let was_spared = cluster.store.cancel_kill();
                assert_eq!(self.list(cluster).await.difference(&earlier).collect::<Vec<_>>(), [&ended.id]);
                os::note(format_args!("the operation has ended: {ended:?}"));
                outcome.get_or_init(|| (commits.take(), was_spared));
                check(cluster, &ended).await;
            });
            outcome.into_inner().unwrap()
        };
        let (commits, _) = run(None);
        let undo = commits.iter().position(|commit| commit.step.as_ref().is_some_and(|step| step.is_undoing));
        let first = undo.filter(|_| !self.kills_from_the_start).unwrap_or(0);
        let last = commits.iter().rposition(|commit| commit.step.is_some()).unwrap() + 1;
        let mut spared: BTreeSet<_> = commits[first..].iter().filter_map(|commit| commit.step.clone()).collect();
        for nth in first + 1..=last + 1 {
            for &point in self.points {
                let (made, was_spared) = run(Some((nth as u64, point)));
                assert!(!was_spared, "the operation ended before the kill");
                let takeovers = made.into_iter().filter(|commit| commit.is_takeover);
                spared = &spared - &takeovers.filter_map(|commit| commit.step).collect();
            }
        }
        assert!(spared.is_empty(), "these steps were never interrupted: {spared:?}");
    }

    /// Returns the ids of the operations of this kind.
    async fn list(self, cluster: &Cluster) -> BTreeSet<String> {
        let path = format!("{}?kind={}", operation::PATH, self.kind);
        let all: Vec<OperationView> = cluster.wait_until(async || cluster.root.get(&path).await).await.unwrap();
        all.into_iter().map(|one| one.id).collect()
    }

    /// Starts the operation as a careful client would: after a lost response, it looks for the operation before it asks again.
    async fn start_once(
        self,
        cluster: &Cluster,
        earlier: &BTreeSet<String>,
        start: &impl AsyncFn(&Cluster) -> Result<String>,
    ) -> String {
        let error = match start(cluster).await {
            Ok(id) => return id,
            Err(error) => error,
        };
        if let Some(id) = self.list(cluster).await.difference(earlier).next() {
            return id.clone();
        }
        assert_eq!(error.kind, Kind::Unreachable, "{error}");
        cluster.wait_until(async || cluster.all_alive().await).await.unwrap();
        start(cluster).await.unwrap()
    }

    /// Watches the operation until it ends, and cancels it if the case says so. Fails if the manager dies.
    async fn follow(self, cluster: &Cluster, id: &str) -> Result<OperationView> {
        let path = format!("{}/{id}", operation::PATH);
        let mut lines = cluster.root.get_lines::<OperationView>(&format!("{path}?watch=true")).await?;
        while let Some(view) = lines.next().await.transpose()? {
            if view.state.is_finished() {
                return Ok(view);
            }
            let is_due = view.steps.iter().any(|step| Some(&*step.name) == self.cancelled_in && step.state != StepState::Pending);
            if is_due && view.state == OperationState::Running {
                cluster.advance(self.cancel_delay).await;
                cluster.send(Method::DELETE, &path, Value::Null).await?;
            }
        }
        Err(Error::failed("the watch ended before the operation"))
    }

    /// Returns a list that grows with every commit from now on.
    fn record_commits(self, cluster: &Cluster, earlier: BTreeSet<String>) -> Rc<RefCell<Vec<Commit>>> {
        let commits = Rc::new(RefCell::new(Vec::<Commit>::new()));
        let recorded = Rc::clone(&commits);
        cluster.store.observe(Box::new(move |store, keys| {
            let is_takeover = keys.iter().any(|key| key == store_key::LEADER);
            recorded.borrow_mut().push(Commit { is_takeover, step: self.current_step(store, &earlier) });
        }));
        commits
    }

    fn current_step(self, store: &DurableStore, earlier: &BTreeSet<String>) -> Option<Step> {
        let mut all = store.keys(store_key::OPERATIONS).into_iter().filter_map(|key| store.get::<Stored>(&key));
        let Stored { view, cursor } = all.find(|one| one.view.kind == self.kind && !earlier.contains(&one.view.id))?;
        let step = view.steps.get(cursor).filter(|_| !view.state.is_finished())?;
        Some(Step { is_undoing: view.state == OperationState::Undoing, name: step.name.clone() })
    }
}

/// Sends a request that starts an operation, and returns the `operation` field of the response.
pub async fn request(cluster: &Cluster, method: Method, path: &str, body: Value) -> Result<String> {
    let response = cluster.send(method, path, body).await?;
    Ok(response["operation"].as_str().unwrap_or_else(|| panic!("the response names no operation: {response}")).to_owned())
}

/// The part of an operation's stored record that says where it is.
#[derive(Deserialize)]
struct Stored {
    view: OperationView,
    cursor: usize,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Step {
    is_undoing: bool,
    name: String,
}

#[derive(Debug)]
struct Commit {
    /// Whether a new manager became the leader with this commit.
    is_takeover: bool,
    /// The step that the operation is at after this commit, if it is in progress.
    step: Option<Step>,
}
