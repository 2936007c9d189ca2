//! Tests of jobs and their rollouts on the sample cluster. No planner runs, so the tests write its decisions themselves.

use super::{DefineMode, Rollout, stage_create, stage_definition};
use crate::Services;
use admit::Actor;
use api::{
    Kind, Name,
    operation::{OperationState, OperationView},
    view::{JobRequest, UpgradeRequest},
};
use base::supervise::Scope;
use operation::Runner;
use serde_json::json;
use std::time::Duration;

fn api() -> Name {
    "api".parse().unwrap()
}

fn request(name: &str, count: u32) -> JobRequest {
    let template = json!({"containers": [{"name": "main", "image": {"name": "web"}, "restart": "always"}]});
    api::json::from_value(json!({"base": "web:latest", "name": name, "count": count, "template": template})).unwrap()
}

/// The sample cluster with the job `api`, which has no instances, and a runner for rollouts.
struct Fixture {
    services: Services,
    runner: Runner,
}

impl Fixture {
    async fn new() -> Self {
        let services = Services::sample().await;
        services.jobs.create(&Actor::ROOT, &request("api", 0)).await.unwrap();
        let runner = Runner::new(&services.operations).with(Rollout::new(&services.cluster));
        runner.start(&Scope::new());
        Self { services, runner }
    }

    /// Sets a variable in a new revision, and returns the id of the rollout.
    async fn upgrade(&self, value: &str) -> String {
        let request = UpgradeRequest { env: [("V".to_owned(), value.to_owned())].into(), ..UpgradeRequest::default() };
        self.services.jobs.upgrade(&Actor::ROOT, &api(), request).await.unwrap().operation.unwrap()
    }

    /// Writes the planner's state of the rollout from revision 1.
    async fn plan(&self, to: u32, state: &str) {
        let rollout = json!({"from": 1, "to": to, "state": state, "started": 0, "last_batch": 0, "message": "it crashed"});
        let plan = api::json::from_value(json!({"placements": [], "rollout": rollout})).unwrap();
        self.services.cluster.transact(&Actor::ROOT, false, |txn| txn.put_job_plan(&api(), &plan)).await.unwrap();
    }

    /// Returns an operation after it has had time to react.
    async fn settled(&self, id: &str) -> OperationView {
        tokio::time::sleep(Duration::from_secs(60)).await;
        self.services.operations.get(id).unwrap()
    }
}

#[tokio::test(start_paused = true)]
async fn a_rollout_succeeds_once_the_planner_has_finished() {
    let fixture = Fixture::new().await;
    let id = fixture.upgrade("2").await;
    fixture.plan(2, "running").await;
    let running = fixture.settled(&id).await;
    assert_eq!((running.state, running.progress.unwrap().message.as_str()), (OperationState::Running, "0/0 healthy"));
    fixture.plan(2, "done").await;
    assert_eq!(fixture.settled(&id).await.outcome().unwrap().unwrap().summary, ["job api runs revision 2, 0/0 healthy"]);
}

#[tokio::test(start_paused = true)]
async fn a_rollout_fails_once_the_planner_has_rolled_it_back() {
    let fixture = Fixture::new().await;
    let id = fixture.upgrade("2").await;
    fixture.plan(2, "rolling_back").await;
    assert_eq!(fixture.settled(&id).await.state, OperationState::Running);
    fixture.plan(2, "rolled_back").await;
    let error = fixture.settled(&id).await.error.unwrap();
    assert_eq!((error.kind, error.message.as_str()), (Kind::RolledBack, "api revision 2: it crashed"));
}

#[tokio::test(start_paused = true)]
async fn cancelling_a_rollout_restores_the_previous_template() {
    let fixture = Fixture::new().await;
    let before = fixture.services.cluster.state().jobs[&api()].template.clone();
    let id = fixture.upgrade("2").await;
    fixture.plan(2, "running").await;
    fixture.runner.cancel(&Actor::ROOT, &id, false).await.unwrap();
    let job = fixture.services.cluster.state().jobs[&api()].clone();
    assert_eq!((job.revision, &job.template), (3, &before));
    assert_eq!(fixture.settled(&id).await.state, OperationState::Undoing);
    fixture.plan(3, "done").await;
    let ended = fixture.settled(&id).await;
    assert_eq!((ended.state, ended.error.unwrap().kind), (OperationState::Cancelled, Kind::RolledBack));
}

#[tokio::test(start_paused = true)]
async fn a_rollout_ends_when_it_is_superseded_or_its_job_is_deleted() {
    let fixture = Fixture::new().await;
    let first = fixture.upgrade("2").await;
    let second = fixture.upgrade("3").await;
    assert_eq!(fixture.settled(&first).await.result.unwrap().value, Some(json!({"revision": 2, "superseded_by": second})));
    assert_eq!(fixture.settled(&second).await.state, OperationState::Running);
    fixture.services.jobs.delete(&Actor::ROOT, &api(), false).await.unwrap();
    assert_eq!(fixture.settled(&second).await.error.unwrap().message, "job api was deleted meanwhile");
}

#[tokio::test(start_paused = true)]
async fn an_upgrade_without_an_operation_is_adopted_once() {
    let fixture = Fixture::new().await;
    let cluster = &fixture.services.cluster;
    let spec = api::spec::JobSpec { revision: 2, ..cluster.state().jobs[&api()].as_ref().clone() };
    cluster.transact(&Actor::ROOT, false, |txn| txn.put(&spec)).await.unwrap();
    fixture.plan(2, "running").await;
    Rollout::adopt(cluster).await.unwrap();
    Rollout::adopt(cluster).await.unwrap();
    let all: Vec<_> = fixture.services.operations.list().into_iter().map(|view| view.description).collect();
    assert_eq!(all, ["roll out revision 2 of job api"]);
}

#[tokio::test(start_paused = true)]
async fn staged_jobs_are_admitted_against_each_other_and_fail_together() {
    let cluster = cluster::sample::cluster().await;
    for (second, kind) in [(request("one", 1), Kind::Conflict), (request("two", 600), Kind::NotPlaced)] {
        let stage = |txn: &mut cluster::Transaction| {
            [&request("one", 1), &second].into_iter().try_for_each(|job| stage_create(txn, job).map(drop))
        };
        assert_eq!(cluster.transact(&Actor::ROOT, false, stage).await.unwrap_err().kind, kind);
        assert!(!cluster.state().jobs.contains_key("one"));
    }
}

/// Stages the definition of a job with an automatic host port and virtual address, changed by `more`. Returns the job, and whether
/// the store was left as it was.
async fn define(fixture: &Fixture, mode: DefineMode, version: &str, more: serde_json::Value) -> (api::spec::JobSpec, bool) {
    let main = json!({"name": "main", "image": {"name": "web"}, "env": {"V": version}, "volumes": ["/data"]});
    let mut definition = json!({"template": {"containers": [main], "publish": [{"host": 0, "container": 7443}]}, "vip": {}});
    definition.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    let definition = api::json::from_value(definition).unwrap();
    let stage = |txn: &mut cluster::Transaction| stage_definition(txn, &api(), &definition, mode);
    let (spec, changed) = fixture.services.cluster.transact_with(&Actor::ROOT, false, stage).await.unwrap();
    (spec, changed.unchanged)
}

#[tokio::test(start_paused = true)]
async fn a_definition_makes_a_revision_only_if_the_template_changes() {
    let fixture = Fixture::new().await;
    let (first, _) = define(&fixture, DefineMode::Apply, "2", json!({})).await;
    assert!(first.revision == 2 && first.count == 0 && first.template.publish[0].host > 7443);
    assert_eq!(define(&fixture, DefineMode::Apply, "2", json!({})).await, (first.clone(), true));
    let more = json!({"count": 3, "stopped": true, "update": {"parallel": 2}});
    let (changed, is_unchanged) = define(&fixture, DefineMode::Apply, "2", more).await;
    assert_eq!((changed.revision, changed.count, changed.update.parallel, is_unchanged), (2, 3, Some(2), false));
    let (task, _) = define(&fixture, DefineMode::Apply, "2", json!({"task": {}, "count": 0})).await;
    assert_eq!((task.revision, &task.template, &task.vip), (3, &first.template, &first.vip));
    assert!(fixture.services.operations.list().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_restored_definition_gets_its_revision_number_back() {
    let fixture = Fixture::new().await;
    let (second, _) = define(&fixture, DefineMode::Apply, "2", json!({})).await;
    define(&fixture, DefineMode::Apply, "3", json!({})).await;
    let (restored, _) = define(&fixture, DefineMode::Restore, "2", json!({})).await;
    assert_eq!((restored.revision, &restored.template, restored.monitor_time().0), (2, &second.template, 0));
    assert_eq!(define(&fixture, DefineMode::Apply, "3", json!({})).await.0.revision, 4);
    // After a rollback by the planner, a definition is compared with the revision in force.
    let rollout = json!({"from": 2, "to": 4, "state": "rolled_back", "started": 0, "last_batch": 0});
    let plan = api::json::from_value(json!({"placements": [], "rollout": rollout})).unwrap();
    fixture.services.cluster.transact(&Actor::ROOT, false, |txn| txn.put_job_plan(&api(), &plan)).await.unwrap();
    assert!(define(&fixture, DefineMode::Apply, "2", json!({})).await.1);
    assert_eq!(define(&fixture, DefineMode::Restore, "2", json!({})).await.0.revision, 2);
    assert_eq!(define(&fixture, DefineMode::Apply, "3", json!({})).await.0.revision, 5);
}
