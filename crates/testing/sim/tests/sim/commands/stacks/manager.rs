//! Tests of the manager's rules for stacks, through the API alone.

use crate::commands::harness::{Lab, TIMEOUT, advance, block_on, eventually, ok, with_tiny};
use api::{
    Error, InstanceId, Kind, Result,
    cluster::store_key,
    operation::{OperationResult, OperationView},
    stack::{Action, ObjectChange, RevisionState, StackPlan, StackView},
};
use http::Method;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use sim::{cluster::BROKEN_VARIABLE, stand_ins::database::Engine};
use std::time::Duration;

const SHOP: &str = "/v1/stacks/shop";

fn call<T: DeserializeOwned>(lab: &Lab, method: Method, path: &str, body: Value) -> Result<T> {
    block_on(lab.cluster.send(method, path, body)).map(|value| api::json::from_value(value).unwrap())
}

fn object(kind: &str, name: &str, spec: Value) -> Value {
    json!({"kind": kind, "name": name, "spec": spec})
}

/// Returns a job whose check fails if [`BROKEN_VARIABLE`] is among its variables.
fn job(name: &str, env: Value) -> Value {
    let main = json!({"name": "main", "image": {"name": "tiny"}, "env": env, "health": {"probe": {"tcp": 80}, "interval": 200}});
    let template = json!({"containers": [main], "healthy_deadline": 3_000, "drain_timeout": 0, "stack": {"name": "shop"}});
    object("job", name, json!({"template": template, "update": {"monitor": 0}}))
}

/// Sets a field of an object's spec, whose parent must exist.
fn with(mut object: Value, pointer: &str, value: Value) -> Value {
    let (parent, key) = pointer.rsplit_once('/').unwrap();
    object["spec"].pointer_mut(parent).unwrap()[key] = value;
    object
}

fn start(lab: &Lab, request: Value) -> Result<StackPlan> {
    call(lab, Method::PUT, SHOP, request)
}

fn outcome(lab: &Lab, plan: &StackPlan) -> Option<Result<OperationResult>> {
    let path = format!("/v1/operations/{}", plan.operation.as_ref().unwrap());
    call::<OperationView>(lab, Method::GET, &path, Value::Null).unwrap().outcome()
}

fn finish(lab: &Lab, plan: &StackPlan) -> Result<OperationResult> {
    eventually(Duration::from_secs(120), "the operation ends", || outcome(lab, plan).is_some());
    outcome(lab, plan).unwrap()
}

#[track_caller]
fn apply(lab: &Lab, objects: &[Value]) -> Vec<String> {
    let plan = start(lab, json!({"objects": objects})).unwrap();
    if !plan.unchanged {
        finish(lab, &plan).unwrap();
    }
    lines(&plan.changes)
}

fn fail(lab: &Lab, objects: &[Value]) -> Error {
    finish(lab, &start(lab, json!({"objects": objects})).unwrap()).unwrap_err()
}

fn lines(changes: &[ObjectChange]) -> Vec<String> {
    changes
        .iter()
        .map(|one| format!("{:?} {}{}", one.action, one.object, if one.restarts { " (restarts)" } else { "" }))
        .collect()
}

fn show(lab: &Lab) -> StackView {
    call(lab, Method::GET, SHOP, Value::Null).unwrap()
}

fn members(lab: &Lab) -> Vec<String> {
    show(lab).objects.iter().map(|one| one.object.to_string()).collect()
}

/// Returns the running pods whose host names start with `name`, each with its variable `V`.
fn pods(lab: &Lab, name: &str) -> Vec<(InstanceId, String)> {
    let all = lab.cluster.servers.iter().flat_map(|server| lab.pods(server.name.as_str()));
    let version = |env: &[String]| env.iter().find_map(|entry| entry.strip_prefix("V=")).unwrap_or_default().to_owned();
    all.filter(|pod| pod.hostname.starts_with(name)).map(|pod| (pod.id, version(&pod.containers[0].env))).collect()
}

fn versions(lab: &Lab, name: &str) -> Vec<String> {
    pods(lab, name).into_iter().map(|(_, version)| version).collect()
}

fn secret(value: &str) -> Value {
    object("secret", "key", json!({"value": value}))
}

fn with_secret(job: Value) -> Value {
    with(job, "/template/containers/0/files", json!([{"path": "/run/key", "from": {"secret": "key"}}]))
}

#[test]
fn a_second_apply_writes_nothing_and_a_dry_run_shows_the_reason_for_a_restart() {
    with_tiny(2, |lab| {
        let web = |version: &str| {
            with(with_secret(job("web", json!({"V": version}))), "/template/publish", json!([{"host": 0, "container": 80}]))
        };
        let others =
            [secret("b25l"), object("network", "back", json!({})), object("volume", "data", json!({})), job("db", json!({}))];
        assert_eq!(apply(lab, &[&others[..], &[web("1")]].concat()).len(), 5);
        ok(lab, "job scale web 3");
        let revision = || call::<Value>(lab, Method::GET, "/v1/objects", Value::Null).unwrap()["objects"].clone();
        let before = revision();
        assert_eq!(apply(lab, &[&[web("1")], &others[..]].concat()), [""; 0]);
        assert_eq!((revision(), show(lab).stack.history.len()), (before.clone(), 1));

        let objects = [&others[..], &[web("2")]].concat();
        let plan: StackPlan = call(lab, Method::PUT, &format!("{SHOP}?dry_run=true"), json!({"objects": objects})).unwrap();
        assert_eq!(lines(&plan.changes), ["Change job web (restarts)"]);
        assert_eq!(plan.changes[0].fields[0].path, "template.containers.main.env.V");
        assert_eq!((plan.operation, revision()), (None, before));
        let db = pods(lab, "db");
        apply(lab, &objects);
        eventually(TIMEOUT, "web keeps its count", || versions(lab, "web") == ["2"; 3]);
        assert_eq!(pods(lab, "db"), db);
    });
}

#[test]
fn an_invalid_object_or_one_of_another_stack_changes_nothing() {
    with_tiny(1, |lab| {
        let mut web = with_secret(job("web", json!({})));
        web["source"] = json!("shop.yaml:4:3");
        let error = start(lab, json!({"objects": [job("db", json!({})), web]})).unwrap_err();
        assert_eq!(error.message, "shop.yaml:4:3: job web: no secret key");
        let error = start(lab, json!({"objects": [object("secret", "key", json!({}))]})).unwrap_err();
        assert!(error.message.contains("the cluster has none of that name"), "{error}");
        assert_eq!(call::<Vec<StackView>>(lab, Method::GET, "/v1/stacks", Value::Null).unwrap(), []);

        apply(lab, &[job("db", json!({}))]);
        let taken = call::<StackPlan>(lab, Method::PUT, "/v1/stacks/blog", json!({"objects": [job("db", json!({}))]}));
        assert_eq!(taken.unwrap_err().message, "job db: it belongs to stack shop");
        assert_eq!(start(lab, json!({"objects": [], "if_revision": 7})).unwrap_err().kind, Kind::Conflict);
        assert_eq!(members(lab), ["job db"]);
    });
}

#[test]
fn a_failure_returns_the_whole_stack_to_its_state_before() {
    with_tiny(2, |lab| {
        apply(
            lab,
            &[secret("b25l"), with_secret(job("api", json!({"V": "1"}))), job("web", json!({"V": "1"})), job("old", json!({}))],
        );
        ok(lab, "job add tiny 1 --name loose -e V=1 -- /bin/sleep 600");
        let web = pods(lab, "web");
        let broken = job("web", json!({"V": "2", BROKEN_VARIABLE: "1"}));
        let new = [job("new", json!({})), job("loose", json!({"V": "2"})), object("config", "extra", json!({"text": "x"}))];
        let error = fail(lab, &[&new[..], &[secret("dHdv"), with_secret(job("api", json!({"V": "2"}))), broken]].concat());
        assert_eq!((error.kind, error.message.starts_with("job web failed")), (Kind::RolledBack, true), "{error:?}");
        assert!(error.details.contains(&"rolled back: stack shop is at revision 1 again".to_owned()), "{error:?}");

        assert_eq!(members(lab), ["job api", "job old", "job web", "secret key"]);
        let has_old_pods = || ["api", "loose"].iter().all(|name| versions(lab, name) == ["1"]) && pods(lab, "web") == web;
        eventually(TIMEOUT, "the old versions run", || {
            has_old_pods() && pods(lab, "new").is_empty() && pods(lab, "old").len() == 1
        });
        assert_eq!(call::<Vec<ObjectChange>>(lab, Method::GET, &format!("{SHOP}/diff"), Value::Null).unwrap(), []);
        let stack = show(lab).stack;
        assert_eq!((stack.revision, stack.history[1].state), (1, RevisionState::RolledBack));
        lab.fails(&["config", "show", "extra"], 3);
    });
}

#[test]
fn a_new_job_that_never_becomes_healthy_fails_the_first_revision() {
    with_tiny(1, |lab| {
        let error = fail(lab, &[object("volume", "data", json!({})), job("web", json!({BROKEN_VARIABLE: "1"}))]);
        assert_eq!(error.kind, Kind::RolledBack, "{error:?}");
        assert_eq!((show(lab).stack.revision, members(lab)), (0, vec!["volume data".to_owned()]));
        assert_eq!(apply(lab, &[object("volume", "data", json!({})), job("web", json!({}))]), ["Create job web"]);
    });
}

/// Returns `db`, `migrate` and `web` at a version.
fn chain(version: &str) -> [Value; 3] {
    let env = json!({"V": version});
    let migrate = with(with(job("migrate", env.clone()), "/task", json!({})), "/template/containers/0/health", Value::Null);
    let migrate = with(migrate, "/template/after", json!([{"name": "db"}]));
    let web = with(job("web", env.clone()), "/template/after", json!([{"name": "migrate", "is": "completed"}]));
    [web, migrate, job("db", env)]
}

/// Applies a version, and checks at each step that nothing runs ahead of what it depends on.
fn migrate(lab: &Lab, version: &str, code: i32) -> Result<OperationResult> {
    let runs = |name: &str| versions(lab, name).iter().any(|own| own == version);
    let plan = start(lab, json!({"objects": chain(version)})).unwrap();
    eventually(TIMEOUT, "the migration runs", || {
        assert!(!runs("web") && (runs("db") || !runs("migrate")), "version {version} started out of order");
        runs("migrate")
    });
    advance(Duration::from_millis(100));
    assert!(!runs("web"));
    lab.print("migrate/1", "column price exists already");
    // A rollback may remove the instance before the test could see its exit.
    let instance = lab.job("migrate").instances.into_iter().max_by_key(|one| one.id).unwrap();
    lab.server(instance.server.unwrap().as_str()).fakes.runtime.simulate_exit(instance.id.unwrap(), Some(code));
    eventually(TIMEOUT, "the operation ends", || {
        assert!(code == 0 || !runs("web"), "web was upgraded after a failed migration");
        outcome(lab, &plan).is_some()
    });
    outcome(lab, &plan).unwrap()
}

#[test]
fn a_failed_migration_stops_the_upgrade_and_shows_its_last_lines() {
    with_tiny(2, |lab| {
        migrate(lab, "1", 0).unwrap();
        let web = pods(lab, "web");
        let error = migrate(lab, "2", 3).unwrap_err();
        assert_eq!(error.kind, Kind::RolledBack);
        assert!(error.details.iter().any(|line| line.contains("column price exists already")), "{error:?}");
        advance(Duration::from_secs(30));
        assert_eq!((pods(lab, "web"), versions(lab, "db"), versions(lab, "migrate")), (web, vec!["1".to_owned()], Vec::new()));
        migrate(lab, "3", 0).unwrap();
        eventually(TIMEOUT, "web is upgraded", || versions(lab, "web") == ["3"]);
    });
}

#[test]
fn an_undo_does_not_announce_a_migration_that_stays_completed() {
    with_tiny(1, |lab| {
        ["1", "2"].into_iter().for_each(|version| drop(migrate(lab, version, 0).unwrap()));
        let plan: StackPlan = call(lab, Method::POST, &format!("{SHOP}/undo"), json!({})).unwrap();
        let restarts = |name: &str| plan.changes.iter().any(|change| change.object.name == name && change.restarts);
        assert_eq!(["db", "migrate", "web"].map(restarts), [true, false, true]);
        finish(lab, &plan).unwrap();
    });
}

fn check_order(rounds: u32) {
    with_tiny(2, move |lab| {
        (1..=rounds).for_each(|round| drop(migrate(lab, &round.to_string(), 0).unwrap()));
        let kept = lab.cluster.store.keys(store_key::STACK_REVISIONS).len();
        assert_eq!(kept, api::stack::MAX_REVISIONS.min(rounds as usize));
    });
}

#[test]
fn the_start_order_holds_in_every_upgrade() {
    check_order(if std::env::var("ROOST_LONG").is_ok_and(|value| value == "1") { 100 } else { 22 });
}

#[test]
fn objects_that_leave_are_removed_but_data_only_on_request() {
    with_tiny(2, |lab| {
        let port = json!([{"host": 8080, "container": 80}]);
        let web = with(
            with_secret(job("web", json!({}))),
            "/template/containers/0/mounts",
            json!([{"source": "data", "target": "/d"}]),
        );
        let first = [with(web, "/template/publish", port.clone()), secret("b25l"), object("volume", "data", json!({}))];
        apply(lab, &first);
        lab.write("web/1", "/d/orders", "42");
        let renamed = [with(job("app", json!({})), "/template/publish", port)];
        assert_eq!(apply(lab, &renamed), ["Create job app", "Remove job web", "Keep volume data", "Remove secret key"]);
        assert_eq!(
            (members(lab), apply(lab, &renamed)),
            (vec!["job app".into(), "volume data".into()], vec!["Keep volume data".into()])
        );

        // The secret comes back from the revision, even after its key has been replaced.
        ok(lab, "secret key rotate");
        finish(lab, &call(lab, Method::POST, &format!("{SHOP}/undo"), json!({})).unwrap()).unwrap();
        assert_eq!((apply(lab, &first), lab.read("web/1", "/d/orders").as_deref()), (Vec::new(), Some("42")));
        assert_eq!(show(lab).stack.history[2].restores, Some(1));

        let deleted = finish(lab, &call(lab, Method::DELETE, SHOP, Value::Null).unwrap()).unwrap();
        assert_eq!((deleted.warnings, lab.containers().len()), (vec!["volume data is kept".to_owned()], 0));
        assert_eq!(lab.cluster.store.keys("stack"), [""; 0]);
        assert!(apply(lab, &first).contains(&"Adopt volume data".to_owned()));
        assert_eq!(lab.read("web/1", "/d/orders").as_deref(), Some("42"));
        finish(lab, &call(lab, Method::DELETE, &format!("{SHOP}?remove_data=true"), Value::Null).unwrap()).unwrap();
        lab.fails(&["volume", "show", "data"], 3);
    });
}

#[test]
fn a_change_is_undone_unless_it_is_confirmed_in_time() {
    with_tiny(1, |lab| {
        let confirm = || call::<Value>(lab, Method::POST, &format!("{SHOP}/confirm"), Value::Null);
        let begin = |version: &str| {
            let plan = start(lab, json!({"objects": [job("web", json!({"V": version}))], "confirm_within": 60_000})).unwrap();
            eventually(TIMEOUT, "it waits for a confirmation", || show(lab).stack.confirm_by.is_some());
            plan
        };
        apply(lab, &[job("web", json!({"V": "1"}))]);
        let plan = begin("2");
        assert!(start(lab, json!({"objects": []})).unwrap_err().message.contains("has not been confirmed yet"));
        advance(Duration::from_secs(55));
        assert_eq!(versions(lab, "web"), ["2"]);
        let error = finish(lab, &plan).unwrap_err();
        assert_eq!((error.kind, error.message.contains("was not confirmed within")), (Kind::RolledBack, true), "{error:?}");
        assert_eq!(confirm().unwrap_err().details, ["revision 2 is rolled back"]);

        let plan = begin("3");
        let undone: StackPlan = call(lab, Method::POST, &format!("{SHOP}/undo"), json!({})).unwrap();
        assert_eq!((&undone.operation, lines(&undone.changes)), (&plan.operation, vec!["Change job web".to_owned()]));
        assert_eq!(finish(lab, &plan).unwrap_err().kind, Kind::RolledBack);
        eventually(TIMEOUT, "the first version runs", || versions(lab, "web") == ["1"]);

        let plan = begin("4");
        confirm().unwrap();
        finish(lab, &plan).unwrap();
        advance(Duration::from_secs(70));
        assert_eq!((versions(lab, "web"), show(lab).stack.revision), (vec!["4".to_owned()], 4));
    });
}

#[test]
fn changes_by_hand_are_shown_and_then_replaced_or_recorded() {
    with_tiny(1, |lab| {
        let diff =
            |query: &str| call::<Vec<ObjectChange>>(lab, Method::GET, &format!("{SHOP}/diff{query}"), Value::Null).unwrap();
        let web = |count: u32| [with(job("web", json!({})), "/count", json!(count))];
        apply(lab, &web(1));
        ok(lab, "job scale web 2");
        ok(lab, "object label job web team=a");
        assert_eq!(diff("")[0].fields.iter().map(|field| field.path.as_str()).collect::<Vec<_>>(), ["count", "labels.team"]);
        assert_eq!(apply(lab, &web(1)), ["Change job web"]);
        assert_eq!((diff(""), diff("?from=1&to=2"), lab.job("web").spec.count), (Vec::new(), Vec::new(), 1));

        ok(lab, "job scale web 3");
        assert_eq!((apply(lab, &web(3)), diff("")), (Vec::new(), Vec::new()));
        assert_eq!(diff("?from=2&to=3")[0].action, Action::Change);
    });
}

#[test]
fn a_container_keeps_its_files_unless_its_image_changes() {
    with_tiny(1, |lab| {
        lab.import("other");
        let container = |image: &str, version: &str| {
            let main = json!({"name": "main", "image": {"name": image}, "env": {"V": version}, "volumes": ["/data"]});
            [object("container", "c1", json!({"template": {"containers": [main], "publish": [{"host": 0, "container": 80}]}}))]
        };
        apply(lab, &container("tiny", "1"));
        let id = lab.container("c1").id;
        assert_eq!(apply(lab, &container("tiny", "1")), [""; 0]);
        assert_eq!(apply(lab, &container("tiny", "2")), ["Change container c1 (restarts)"]);
        assert_eq!((lab.container("c1").id, versions(lab, "c1")), (id, vec!["2".to_owned()]));
        assert_eq!(apply(lab, &[]), ["Keep container c1"]);

        let refused = start(lab, json!({"objects": container("other", "2")})).unwrap_err();
        assert!(refused.message.contains("data would be lost"), "{refused}");
        finish(lab, &start(lab, json!({"objects": container("other", "2"), "remove_data": true})).unwrap()).unwrap();
        assert_ne!(lab.container("c1").id, id);
    });
}

#[test]
fn a_job_can_start_after_the_database_that_allows_it() {
    with_tiny(2, |lab| {
        Engine { version: 10, crashes: false }.install(lab.json(&["image", "show", "tiny"])["digest"].as_str().unwrap()).unwrap();
        let db = json!({
            "engine": "mysql", "server": "s1", "image": {"name": "tiny"}, "databases": ["shop"], "clients": ["job:web"],
            "users": {"app": {"databases": ["shop"], "password": {}}},
        });
        let objects = [with(job("web", json!({})), "/template/after", json!([{"name": "db"}])), object("db", "db", db)];
        assert_eq!(apply(lab, &objects), ["Create db db", "Create job web"]);
        assert_eq!(apply(lab, &objects), [""; 0]);
        let exported: Vec<Value> = call(lab, Method::GET, &format!("{SHOP}/export"), Value::Null).unwrap();
        assert_eq!((&exported[1]["spec"]["clients"], &exported[1]["spec"]["replication"]), (&json!(["job:web"]), &json!({})));
        assert_eq!(apply(lab, &exported), [""; 0]);
        assert_eq!(apply(lab, &[]), ["Remove job web", "Keep db db"]);
    });
}

#[test]
fn files_are_stored_encrypted_and_follow_their_revisions() {
    with_tiny(1, |lab| {
        let send = |value, text: &str| {
            start(lab, json!({"objects": [secret(value)], "source": {"files": [{"name": "a", "text": text}]}}))
        };
        let text =
            || call::<Value>(lab, Method::GET, &format!("{SHOP}/source"), Value::Null).unwrap()["files"][0]["text"].clone();
        finish(lab, &send("b25l", "# first").unwrap()).unwrap();
        assert!(send("b25l", "# reworded").unwrap().unchanged);
        let stored: String = lab.cluster.store.get(&format!("{}shop/1-source", store_key::STACK_REVISIONS)).unwrap();
        assert!(!stored.contains("reworded"));
        assert_eq!(send("dHdv", &"#".repeat(300_000)).unwrap_err().kind, Kind::Usage);
        apply(lab, &[secret("dHdv")]);
        assert_eq!(text(), Value::Null);
        finish(lab, &call(lab, Method::POST, &format!("{SHOP}/undo"), json!({})).unwrap()).unwrap();
        assert_eq!(text(), "# reworded");
        finish(lab, &call(lab, Method::DELETE, SHOP, Value::Null).unwrap()).unwrap();
        assert!(lab.cluster.store.keys(store_key::STACK_REVISIONS).is_empty());
    });
}

#[test]
fn a_reader_sees_a_stack_but_not_its_content() {
    with_tiny(1, |lab| {
        apply(lab, &[secret("b25l"), job("web", json!({"V": "private"}))]);
        let reader = block_on(lab.cluster.client_with_token(json!({"role": "read"}))).unwrap();
        let view: StackView = block_on(reader.get(SHOP)).unwrap();
        assert_eq!(view.objects.iter().map(|one| (one.object.name.as_str(), one.ready)).collect::<Vec<_>>(), [("web", true)]);
        for path in [format!("{SHOP}/diff"), format!("{SHOP}/source"), format!("{SHOP}/export"), "/v1/stacks:export".to_owned()] {
            assert_eq!(block_on(reader.get::<Value>(&path)).unwrap_err().kind, Kind::NotAllowed);
        }
        let stored: String = lab.cluster.store.get(&format!("{}shop/1", store_key::STACK_REVISIONS)).unwrap();
        assert!(!stored.contains("b25l"));
    });
}

#[test]
fn a_request_with_an_origin_replaces_only_what_it_allows() {
    with_tiny(1, |lab| {
        let request = |name: &str, origin: Value| {
            let mut main = job(name, json!({}));
            main["annotations"] = json!({"autopilot/source": origin["source"]});
            start(lab, json!({"objects": [main], "origin": origin}))
        };
        let refused = |name: &str, origin: Value, expected: &str| {
            let error = request(name, origin).unwrap_err();
            assert!(error.kind == Kind::Conflict && error.message.contains(expected), "{error}");
        };
        ok(lab, "job add tiny 1 --name mine");
        refused("mine", json!({"source": "a", "replace": true}), "there is a job mine already");
        apply(lab, &[with(job("web", json!({})), "/template/labels", json!({"project": "shop"}))]);
        refused("web", json!({"source": "a", "replace": true}), "was not made by Autopilot");
        refused("web", json!({"source": "a", "take_over_label": "other"}), "was not made by Autopilot");
        finish(lab, &request("web", json!({"source": "a", "take_over_label": "project"})).unwrap()).unwrap();
        assert!(request("web", json!({"source": "a"})).unwrap().unchanged);
        refused("web", json!({"source": "b"}), "made from another source: a");
        finish(lab, &request("web", json!({"source": "b", "replace": true})).unwrap()).unwrap();
    });
}
