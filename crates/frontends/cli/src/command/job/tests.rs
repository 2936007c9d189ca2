//! Tests how a job's instances are listed, and when waiting for a job ends.

use super::{active_image, wait::placement_lines};
use crate::progress::{WaitState, job_state};
use api::view::{ContainerView, JobChange, JobView};
use serde_json::json;

/// Returns the API view of a running, healthy instance.
fn instance(slot: usize, server: usize, revision: u32) -> ContainerView {
    api::json::from_value(json!({
        "name": format!("web/{slot}"), "job": "web", "slot": slot, "kind": "app", "image": "web", "state": "running",
        "server": format!("s{server}"), "address": format!("10.0.{server}.{slot}"), "phase": "running", "health": "healthy",
        "wanted": "run", "revision": revision, "restarts": 0, "publish": [], "labels": {}, "limits": {}, "last_lines": [],
    }))
    .unwrap()
}

/// Returns a job with `count` instances on `servers` servers. With `rollout`, the job has an upgrade from revision 1 to 2 in that
/// state.
fn web_job(count: usize, servers: usize, rollout: Option<&str>) -> JobView {
    let revision = if rollout.is_some() { 2 } else { 1 };
    let runs = if rollout.is_some_and(|state| state != "done") { 1 } else { revision };
    let rollout = rollout.map(|state| json!({"from": 1, "to": 2, "state": state, "started": 0, "last_batch": 0}));
    let template =
        |revision: u32| json!({"containers": [{"name": "main", "image": {"name": format!("web:{revision}"), "digest": ""}}]});
    let history: Vec<_> = (1..revision).map(|past| json!({"revision": past, "template": template(past), "until": 0})).collect();
    let instances: Vec<_> = (1..=count).map(|slot| instance(slot, 1 + slot % servers, runs)).collect();
    api::json::from_value(json!({
        "name": "web", "count": count, "template": template(revision), "revision": revision, "history": history, "created": 0,
        "healthy": count, "running": count, "instances": instances, "waiting": [], "rollout": rollout, "deleting": false,
    }))
    .unwrap()
}

#[test]
fn few_instances_are_named_and_many_are_counted() {
    assert_eq!(placement_lines(&web_job(3, 2, None), false), ["s1  web/2 10.0.1.2", "s2  web/1 10.0.2.1   web/3 10.0.2.3"]);
    assert_eq!(placement_lines(&web_job(100, 3, None), false), ["s1  33 instances", "s2  34 instances", "s3  33 instances"]);
    let wide = placement_lines(&web_job(100, 3, None), true);
    assert!(wide.len() == 3 && wide[0].contains("web/99 10.0.1.99"), "{wide:?}");
    let many = placement_lines(&web_job(60, 50, None), false);
    assert_eq!((many.len(), many.last().map(String::as_str)), (21, Some("and 30 more servers")));
    assert!(placement_lines(&web_job(21, 21, None), false).iter().any(|line| line.ends_with("  1 instance")));
}

#[test]
fn a_rollback_is_an_error_only_when_waiting_for_the_upgrade() {
    let (back, done) = (web_job(3, 2, Some("rolled_back")), web_job(3, 2, Some("done")));
    assert_eq!((back.active_revision(), done.active_revision()), (1, 2));
    assert_eq!((active_image(&back).as_str(), active_image(&done).as_str()), ("web:1", "web:2"));
    assert!(matches!(job_state(&back, JobChange::Revision), WaitState::Failed(_)));
    for view in [&back, &done, &web_job(3, 2, None)] {
        assert!(matches!(job_state(view, JobChange::Count), WaitState::Reached));
    }
    for state in ["running", "rolling_back"] {
        assert!(matches!(job_state(&web_job(3, 2, Some(state)), JobChange::Count), WaitState::Pending { .. }), "{state}");
    }
    // Scale up by one instance, which then cannot be placed.
    let mut more = back.clone();
    more.spec.count = 4;
    assert!(matches!(job_state(&more, JobChange::Count), WaitState::Pending { .. }));
    more.waiting = api::json::from_value(json!([{"slot": 4, "reasons": ["no room"]}])).unwrap();
    assert!(matches!(job_state(&more, JobChange::Count), WaitState::Failed(_)));
}

#[test]
fn a_pause_after_a_failure_is_not_reported_as_a_placement_failure() {
    let told = |waiting, last_failure: Option<&str>| {
        let mut view = web_job(0, 1, None);
        (view.spec.count, view.last_failure) = (2, last_failure.map(str::to_owned));
        view.waiting = api::json::from_value(waiting).unwrap();
        let WaitState::Failed(error) = job_state(&view, JobChange::Count) else {
            panic!("expected a failure, but the job is still awaited")
        };
        [vec![error.message], error.details].concat()
    };
    let (paused, full) =
        (json!({"slot": 1, "reasons": ["failed once"], "paused": true}), json!({"slot": 2, "reasons": ["no room"]}));
    let ended = told(json!([paused]), Some("web/1 on s1: exit code 3\nno such directory"));
    assert_eq!(ended[..3], ["an instance of web failed: web/1 on s1: exit code 3", "last lines:", "  no such directory"]);
    assert_eq!(told(json!([paused]), None)[0], "an instance of web failed: web/1 is unhealthy");
    assert_eq!(told(json!([paused, full]), None), ["cannot place 1 of 2 instances of web", "no room"]);
}
