//! Tests the change feed, operations, labels and `apply` when something else happens at the same time: a restart, a revoked
//! token, a removed server, or an object that is created again under its name.

use super::harness::{Lab, TIMEOUT, advance, block_on, eventually, fails, ok, run_with_stdin, up, with_tiny, words};
use api::{
    Kind, Result,
    object::{ChangeSet, ChangeType, ObjectMeta},
    operation::{OperationState, OperationView},
    view::Token,
};
use http::Method;
use serde_json::{Value, json};
use sim::{cluster::BROKEN_VARIABLE, os::network};
use std::time::Duration;

/// A time within which every watch has connected and has received its latest line.
const SETTLE: Duration = Duration::from_secs(3);
/// The time within which an operation must end once nothing holds it up.
const OPERATION_TIMEOUT: Duration = Duration::from_secs(120);

fn add_config(lab: &Lab, name: &str) {
    run_with_stdin(lab, &format!("config add {name}"), "text\n").assert_code(0);
}

fn metadata(lab: &Lab, object: &str) -> ObjectMeta {
    lab.get(&words(&format!("object show {object}")))
}

fn operation(lab: &Lab, id: &str) -> OperationView {
    lab.get(&["operation", "show", id])
}

/// Returns the ids of the running operations, oldest first.
fn running_operations(lab: &Lab) -> Vec<String> {
    ok(lab, "operation list -q --filter state=running").stdout.lines().map(str::to_owned).collect()
}

/// Upgrades the job `web` with these flags, and returns the id of the rollout.
fn start_rollout(lab: &Lab, flags: &str) -> String {
    let earlier = running_operations(lab);
    ok(lab, &format!("job upgrade web --detach {flags}"));
    running_operations(lab).into_iter().find(|id| !earlier.contains(id)).unwrap()
}

/// Returns the changes that `roost object watch -o json` has printed, each with its object's name.
fn changes(printed: &str) -> Vec<(ChangeType, String)> {
    let lines = printed.lines().map(|line| api::json::from_str::<ChangeSet>(line).unwrap());
    lines.flat_map(|line| line.changes).map(|one| (one.change, one.metadata.name)).collect()
}

fn created(names: &[&str]) -> Vec<(ChangeType, String)> {
    names.iter().map(|name| (ChangeType::Created, (*name).to_owned())).collect()
}

fn restart_manager(lab: &Lab) {
    lab.cluster.manager.crash();
    advance(SETTLE);
    eventually(TIMEOUT, "the next manager responds", || lab.roost(&["config", "list"]).code == 0);
}

#[test]
fn a_quiet_watch_survives_a_restart_after_a_commit_that_changed_no_object() {
    up(1, |lab| {
        let from = metadata(lab, "server s1").revision;
        add_config(lab, "first");
        let early = lab.command(&words(&format!("object watch config -o json --from {from}"))).start();
        advance(SETTLE);
        // The registry's settings are stored by a transaction, but are not an object.
        ok(lab, "registry set --anonymous-pull true");
        let late = lab.command(&words(&format!("object watch config -o json --from {from}"))).start();
        advance(SETTLE);
        restart_manager(lab);
        add_config(lab, "second");
        advance(SETTLE);
        assert_eq!(changes(&early.stdout()), created(&["first", "second"]));
        assert_eq!(changes(&late.stdout()), created(&["first", "second"]));
    });
}

#[test]
fn an_object_that_stops_matching_a_selector_leaves_the_list_and_is_not_reported_as_deleted() {
    up(1, |lab| {
        for name in ["one", "two"] {
            add_config(lab, name);
            ok(lab, &format!("object label config {name} example.org/query=a=b&c+d"));
        }
        let list = lab.command(&words("object list config -q --watch -l example.org/query=a=b&c+d")).start();
        let feed = lab.command(&words("object watch config -o json")).start();
        advance(SETTLE);
        // The second command changes nothing, so it must not be reported.
        for _ in 0..2 {
            ok(lab, "object label config one example.org/query=");
        }
        advance(SETTLE);
        assert_eq!(list.stdout(), "one\ntwo\n\ntwo\n");
        assert_eq!(changes(&feed.stdout()), [(ChangeType::Updated, "one".to_owned())]);
    });
}

#[test]
fn a_watch_and_a_wait_end_when_their_token_is_revoked() {
    with_tiny(1, |lab| {
        ok(lab, "job add tiny 1 --name web -- /bin/sleep 600");
        let id = start_rollout(lab, "-e V=2 --monitor 10m");
        let link = ok(lab, "token create --role read --link").stdout;
        lab.laptop("context add --name reader").stdin(link).run().assert_code(0);
        let watch = lab.laptop("--context reader object watch container -o json").start();
        let wait = lab.laptop(&format!("--context reader operation wait {id}")).start();
        advance(SETTLE);
        ok(lab, "create before tiny");
        let tokens: Vec<Token> = lab.get(&["token", "list"]);
        lab.ok(&["token", "revoke", &tokens.iter().find(|token| token.api.is_some()).unwrap().id]);
        ok(lab, "create after tiny");
        assert_eq!(changes(&watch.wait(TIMEOUT).assert_code(5).stdout), created(&["before"]));
        assert!(wait.wait(TIMEOUT).assert_code(5).stderr.contains("revoked"));
        assert_eq!(running_operations(lab), [id]);
    });
}

#[test]
fn a_wait_outlasts_lost_connections_and_restarts_of_the_manager() {
    with_tiny(1, |lab| {
        ok(lab, "job add tiny 2 --name web -- /bin/sleep 600");
        let link = ok(lab, "token create --role read --link").stdout;
        lab.laptop("context add --name reader").stdin(link).run().assert_code(0);
        let id = start_rollout(lab, "-e V=2 --monitor 40s");
        let wait = lab.laptop(&format!("--context reader operation wait {id}")).start();
        // The interruptions span more than the 20 seconds for which the command tries to reconnect after one of them.
        for _ in 0..3 {
            advance(SETTLE);
            network::reset_connections(lab.server("s1").machine.address, 100);
            advance(SETTLE * 2);
            restart_manager(lab);
        }
        assert_eq!((running_operations(lab), wait.stdout()), (vec![id], String::new()));
        assert_eq!(wait.wait(OPERATION_TIMEOUT).assert_code(0).text(), "job web runs revision 2, 2/2 healthy");
    });
}

#[test]
fn a_rollout_fails_when_its_job_is_deleted_and_leaves_the_next_job_of_that_name_alone() {
    with_tiny(1, |lab| {
        ok(lab, "job add tiny 1 --name web -- /bin/sleep 600");
        let old = start_rollout(lab, "-e V=2 --monitor 10m");
        ok(lab, "job delete web");
        ok(lab, "job add tiny 1 --name web -- /bin/sleep 600");
        // Both rollouts are for revision 2 of a job `web`.
        let new = start_rollout(lab, "-e V=3 --monitor 5s");
        fails(lab, &format!("operation wait {old}"), 4, "job web was deleted meanwhile");
        ok(lab, &format!("operation cancel {old}"));
        ok(lab, &format!("operation wait {new}"));
        assert_ne!(operation(lab, &old).target.uid, operation(lab, &new).target.uid);
        assert_eq!(lab.job("web").spec.revision, 2);
    });
}

#[test]
fn cancelling_a_superseded_rollout_does_not_roll_the_job_back() {
    with_tiny(1, |lab| {
        ok(lab, "job add tiny 2 --name web -- /bin/sleep 600");
        let old = start_rollout(lab, "-e V=2 --monitor 10m");
        advance(SETTLE);
        let new = start_rollout(lab, "-e V=3 --monitor 5s");
        ok(lab, &format!("operation cancel {old}"));
        lab.fails(&["operation", "wait", &old], 4);
        assert_eq!(ok(lab, &format!("operation wait {new}")).text(), "job web runs revision 3, 2/2 healthy");
        assert!(lab.pod("web/1").unwrap().containers[0].env.contains(&"V=3".to_owned()));
    });
}

#[test]
fn an_upgrade_that_waits_for_its_image_is_not_applied_to_a_new_job_of_the_same_name() {
    with_tiny(1, |lab| {
        ok(lab, "job add tiny 0 --name web -- /bin/sleep 600");
        // The pull cannot begin before the agent continues. A job without instances is deleted without the agent.
        let server = lab.server("s1");
        server.fakes.images.faults.heal();
        server.agent.pause();
        let upgrade = lab.command(&words("job upgrade web --image next:2 --monitor 1s")).start();
        eventually(TIMEOUT, "the launch has started", || running_operations(lab).len() == 1);
        ok(lab, "job delete web");
        let add = words("job add tiny 1 --name web --detach -- /bin/sleep 601");
        eventually(TIMEOUT, "the name is free", || lab.roost(&add).code == 0);
        server.agent.resume();
        let out = upgrade.wait(OPERATION_TIMEOUT).assert_code(4);
        assert!(out.stderr.contains("job web was deleted meanwhile"), "{out}");
        assert_eq!(lab.job("web").spec.revision, 1);
    });
}

#[test]
fn moves_fail_when_their_silent_server_is_removed() {
    with_tiny(2, |lab| {
        ok(lab, "run -d s1:box tiny -- /bin/sleep 600");
        ok(lab, "volume add outgoing --server s1");
        ok(lab, "volume add incoming --server s2");
        ok(lab, "run -d -v outgoing:/data user tiny -- /bin/sleep 600");
        ok(lab, "volume move incoming s1 --detach");
        lab.server("s2").power_off();
        ok(lab, "move box s2 --detach");
        ok(lab, "volume move outgoing s2 --detach");
        advance(Duration::from_secs(60));
        let ids = running_operations(lab);
        assert_eq!(ids.len(), 3, "the moves wait for the server to return");
        ok(lab, "server delete s2 --force --no-uninstall");
        for id in &ids {
            eventually(OPERATION_TIMEOUT, "the move has ended", || operation(lab, id).state.is_finished());
            let ended = operation(lab, id);
            assert!(ended.state == OperationState::Failed && ended.error.as_ref().unwrap().message.contains("s2"), "{ended:?}");
        }
        assert_eq!(lab.pods("s1").len(), 2);
        ok(lab, "rm -f box user");
        ok(lab, "volume delete outgoing");
    });
}

#[test]
fn metadata_outlasts_upgrades_rollbacks_renames_and_moves() {
    with_tiny(2, |lab| {
        ok(lab, "job add tiny 1 --name web -- /bin/sleep 600");
        ok(lab, "run -d s1:box tiny -- /bin/sleep 600");
        let first = metadata(lab, "job web").uid;
        ok(lab, "job upgrade web -e V=2 --monitor 1s");
        for object in ["job web", "container box"] {
            ok(lab, &format!("object label {object} stack=shop"));
            ok(lab, &format!("object annotate {object} note=kept"));
        }
        // The rollback returns to a revision from before the label.
        for (line, object) in [
            ("job rollback web 1", "job web"),
            ("job upgrade web -e V=3 --monitor 1s", "job web"),
            ("job scale web 2", "job web"),
            ("rename box renamed", "container renamed"),
            ("move renamed s2", "container renamed"),
            ("move renamed s1:back", "container back"),
        ] {
            ok(lab, line);
            let now = metadata(lab, object);
            assert_eq!(json!([now.labels, now.annotations]), json!([{"stack": "shop"}, {"note": "kept"}]), "{line}");
        }
        assert_eq!(metadata(lab, "job web").uid, first);
        assert_eq!(ok(lab, "object list -q -l stack=shop --sort name").stdout, "back\nweb\n");
    });
}

/// Returns a container for `apply` that publishes a port of its server.
fn publisher(name: &str, port: u16) -> Value {
    let main = json!({"name": "main", "image": {"name": "tiny"}});
    let template = json!({"containers": [main], "publish": [{"host": port, "container": 80}]});
    json!({"kind": "container", "name": name, "spec": {"template": template}})
}

fn apply(lab: &Lab, objects: &[Value], dry_run: bool) -> Result<Value> {
    block_on(lab.cluster.send(Method::POST, &format!("/v1/apply?dry_run={dry_run}"), json!({"objects": objects})))
}

#[test]
fn a_dry_run_of_apply_finds_port_conflicts_and_reserves_no_port() {
    with_tiny(1, |lab| {
        apply(lab, &[publisher("first", 8080)], false).unwrap();
        advance(SETTLE);
        let before = (lab.cluster.store.commits(), ok(lab, "events").stdout);
        // The first request conflicts with the cluster, and the second with itself.
        for (objects, port) in [
            ([publisher("second", 8081), publisher("third", 8080)], "8080"),
            ([publisher("second", 8081), publisher("third", 8081)], "8081"),
        ] {
            let (tried, refused) = (apply(lab, &objects, true).unwrap_err(), apply(lab, &objects, false).unwrap_err());
            assert!(matches!(tried.kind, Kind::Conflict | Kind::NotPlaced) && format!("{tried:?}").contains(port), "{tried:?}");
            assert_eq!(tried, refused);
        }
        apply(lab, &[publisher("second", 8081)], true).unwrap();
        advance(SETTLE);
        assert_eq!((lab.cluster.store.commits(), ok(lab, "events").stdout), before);
        apply(lab, &[publisher("third", 8081)], false).unwrap();
        eventually(TIMEOUT, "both containers run", || lab.pods("s1").len() == 2);
    });
}

#[test]
fn apply_orders_its_objects_owns_none_and_replaces_no_workload() {
    with_tiny(1, |lab| {
        let main = json!({"name": "main", "image": {"name": "tiny"}});
        let template = json!({"containers": [main], "attachments": [{"network": "back"}], "after": [{"name": "first"}]});
        let job = json!({"kind": "job", "name": "web", "spec": {"base": "tiny", "count": 1, "template": template}});
        let network = |labels: Value| json!({"kind": "network", "name": "back", "spec": {}, "labels": labels});
        apply(lab, &[job.clone(), publisher("first", 8080), network(json!({"a": "1"}))], false).unwrap();
        for workload in [job, publisher("first", 8081)] {
            assert_eq!(apply(lab, &[network(json!({"c": "3"})), workload], false).unwrap_err().kind, Kind::Conflict);
        }
        apply(lab, &[network(json!({"b": "2"}))], false).unwrap();
        let back = metadata(lab, "network back");
        assert_eq!((json!(back.labels), back.owner), (json!({"a": "1", "b": "2"}), None));
        eventually(TIMEOUT, "both workloads run", || lab.pods("s1").len() == 2);
    });
}

#[test]
fn a_prune_keeps_a_volume_without_a_record_that_was_created_again() {
    with_tiny(2, |lab| {
        let create_by_mount = |server: &str, volume: &str| {
            ok(lab, &format!("run -d -v {volume}:/data {server}:user tiny -- /bin/sleep 600"));
            ok(lab, "rm -f user");
            advance(SETTLE / 3);
        };
        for (server, volume) in [("s2", "a"), ("s1", "b"), ("s1", "c")] {
            create_by_mount(server, volume);
        }
        // The prune waits for the deletion of the first volume.
        lab.server("s2").agent.pause();
        let started = block_on(lab.cluster.send(Method::POST, "/v1/prune", json!({"volumes": true, "force": true}))).unwrap();
        let first = metadata(lab, "volume b");
        assert_eq!(first.owner.unwrap().path(), "server/s1");
        ok(lab, "volume delete b");
        create_by_mount("s1", "b");
        assert_ne!(metadata(lab, "volume b").uid, first.uid);
        lab.server("s2").agent.resume();
        let out = lab.ok(&["operation", "wait", started["operation"].as_str().unwrap()]);
        assert!(out.stderr.contains("b was created again"), "{out}");
        assert_eq!(ok(lab, "volume list -q").stdout, "b\n");
    });
}

#[test]
fn a_rollout_fails_in_the_end_if_the_old_revision_cannot_become_healthy_either() {
    with_tiny(1, |lab| {
        let main =
            json!({"name": "main", "image": {"name": "tiny"}, "env": {BROKEN_VARIABLE: "1"}, "health": {"probe": {"tcp": 80}}});
        let job = json!({"base": "tiny", "name": "web", "count": 1, "template": {"containers": [main]}});
        block_on(lab.cluster.send(Method::POST, "/v1/jobs", job)).unwrap();
        advance(SETTLE);
        let id = start_rollout(lab, "-e V=2 --monitor 10s --interval 0s");
        advance(Duration::from_secs(6 * 60));
        assert_eq!(running_operations(lab), [id.as_str()]);
        advance(Duration::from_secs(60));
        assert_eq!(operation(lab, &id).state, OperationState::Failed);
        let reason = "web revision 2 failed, and revision 1 has not become healthy either within 6";
        fails(lab, &format!("operation wait {id}"), 1, reason);
        // The job can still be repaired.
        ok(lab, &format!("job upgrade web -e {BROKEN_VARIABLE}=0 --monitor 1s"));
    });
}

#[test]
fn a_slow_rollout_does_not_count_as_stalled() {
    with_tiny(1, |lab| {
        ok(lab, "job add tiny 3 --name web -- /bin/sleep 600");
        let id = start_rollout(lab, "-e V=2 --monitor 1s --interval 7m");
        advance(Duration::from_secs(13 * 60));
        assert_eq!(running_operations(lab), [id.as_str()]);
        assert_eq!(ok(lab, &format!("operation wait {id}")).text(), "job web runs revision 2, 3/3 healthy");
    });
}

#[test]
fn typing_mistakes_are_rejected_and_change_nothing() {
    with_tiny(1, |lab| {
        ok(lab, "create spare tiny");
        advance(SETTLE);
        let before = lab.cluster.store.commits();
        let objects = |kind: &str| json!({"objects": [{"kind": kind, "name": "back", "spec": {}}]});
        let prune = json!({"containers": true, "force": true});
        for (method, path, body, cause) in [
            (Method::POST, "/v1/apply?dryrun=true", objects("network"), "unknown field `dryrun`"),
            (Method::POST, "/v1/apply", objects("netwrok"), "\"netwrok\" is not a kind of object: the kinds are cluster, "),
            (Method::POST, "/v1/prune?dry-run=true", prune, "unknown field `dry-run`"),
            (Method::POST, "/v1/prune", json!({"containers": true, "force": true, "label": ["a"]}), "unknown field `label`"),
            (Method::PATCH, "/v1/objects/server/s1?dryRun=true", json!({"labels": {"a": "b"}}), "unknown field `dryRun`"),
            (Method::DELETE, "/v1/operations/1?dryrun=true", Value::Null, "unknown field `dryrun`"),
            (Method::GET, "/v1/objects?labelSelector=a", Value::Null, "unknown field `labelSelector`"),
            (Method::GET, "/v1/changes?from=1&kinds=job", Value::Null, "unknown field `kinds`"),
            (Method::GET, "/v1/operations?status=failed", Value::Null, "unknown field `status`"),
        ] {
            let error = block_on(lab.cluster.send(method, path, body)).unwrap_err();
            assert!(error.kind == Kind::Usage && error.message.contains(cause), "{path}: {error:?}");
        }
        for (line, cause) in [
            ("object label container spare a=1,b=2", "no selector could match it"),
            ("object annotate container spare a=1 a=2", "the key \"a\" is given twice"),
            ("object list --filter kind=jobs", "there is no kind \"jobs\""),
            ("operation list --filter kind=rolout", "there is no kind \"rolout\""),
            ("operation list --filter state=canceled", "use one of running, undoing, succeeded, failed, cancelled"),
        ] {
            fails(lab, line, 2, cause);
        }
        assert_eq!(lab.cluster.store.commits(), before);
    });
}
