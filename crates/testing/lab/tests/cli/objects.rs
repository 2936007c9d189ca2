//! Tests what all objects have in common: applying several at once, metadata, the change feed, and operations.

use api::{
    Error, Reason,
    object::{ChangeSet, ChangeType, ObjectList, ObjectMeta},
    operation::{OperationState, OperationView},
};
use lab::{
    Background, Lab, OUTSIDE, TestCommand,
    command_line::{fails, ok, words},
    eventually, eventually_some,
};
use nix::sys::signal::Signal;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::time::Duration;

/// A generous timeout for any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(30);

fn curl(lab: &Lab, path: &str, more: &[&str]) -> TestCommand {
    let (socket, url) = (lab.socket("s1").display().to_string(), format!("http://roost{path}"));
    lab.exec_on(OUTSIDE, &[&["curl", "-sS", "--no-buffer", "--unix-socket", &socket, &url], more].concat())
}

/// Sends a request with curl. Returns the status and the body of the response.
#[track_caller]
fn request<T: DeserializeOwned>(lab: &Lab, path: &str, more: &[&str]) -> (u16, T) {
    let out = curl(lab, path, &[more, &["-w", "\n%{http_code}"]].concat()).run().assert_code(0);
    let (body, status) = out.stdout.rsplit_once('\n').unwrap();
    (status.parse().unwrap(), serde_json::from_str(body).unwrap_or_else(|error| panic!("{error}: {out}")))
}

fn apply(lab: &Lab, objects: &[Value]) -> (u16, Value) {
    request(lab, "/v1/apply", &["-d", &json!({"objects": objects}).to_string()])
}

fn metadata(lab: &Lab, object: &str) -> ObjectMeta {
    lab.get(&words(&format!("object show {object}")))
}

/// Returns the value that a `show` command prints next to `label`.
#[track_caller]
fn field<'a>(text: &'a str, label: &str) -> &'a str {
    let value = text.lines().find_map(|line| line.strip_prefix(label)?.strip_prefix("  "));
    value.unwrap_or_else(|| panic!("no {label} in:\n{text}")).trim()
}

/// Returns a job that mounts the secret `key` and joins `network`.
fn job(name: &str, network: &str) -> Value {
    let files = json!([{"path": "/run/secrets/key", "from": {"secret": "key"}}]);
    let main = json!({"name": "main", "image": {"name": "tiny"}, "command": ["/bin/sleep", "600"], "files": files});
    let template = json!({"containers": [main], "attachments": [{"network": network}], "stop_grace": 0});
    json!({"kind": "job", "name": name, "spec": {"base": "tiny", "count": 1, "template": template}, "labels": {"stack": "shop"}})
}

fn one_call_creates_everything_or_nothing(lab: &Lab) {
    let stack = |last: Value| {
        let secret = json!({"kind": "secret", "name": "key", "spec": {"value": "aHVudGVyMg=="}, "labels": {"stack": "shop"}});
        [job("front", "back"), secret, json!({"kind": "network", "name": "back", "spec": {}, "labels": {"stack": "shop"}}), last]
    };
    let names = || ok(lab, "object list job secret network -q").stdout;
    let (status, error) = apply(lab, &stack(job("worker", "absent")));
    assert!(status == 404 && error["message"].as_str().unwrap().starts_with("job worker: "), "{status} {error}");
    assert_eq!(names(), "");
    let (status, changed) = apply(lab, &stack(job("worker", "back")));
    assert_eq!((status, names().as_str()), (200, "front\nworker\nback\nkey\n"), "{changed}");
    let (_, list): (_, ObjectList) = request(lab, "/v1/objects?selector=stack%3Dshop", &[]);
    let revisions: Vec<_> = list.objects.iter().map(|object| object.revision).collect();
    assert_eq!(revisions, [changed["revision"].as_u64().unwrap(); 4], "all are stored by one commit");
    for name in ["front", "worker"] {
        eventually(TIMEOUT, "the job runs", || lab.job(name).healthy == 1);
        assert_eq!(ok(lab, &format!("exec {name}/1 /bin/cat /run/secrets/key")).stdout, "hunter2");
    }
    assert_eq!(apply(lab, &[job("front", "back")]).0, 409);
}

fn every_kind_shows_its_uid_labels_and_owner(lab: &Lab) {
    for line in ["create one tiny -- /bin/true", "volume add data", "rule add allow back default 80", "token create"] {
        ok(lab, line);
    }
    lab.command(&["config", "add", "motd"]).stdin("hello\n").run().assert_code(0);
    let first = |kind: &str| ok(lab, &format!("object list {kind} -q")).stdout.lines().next().unwrap().to_owned();
    for kind in ["cluster", "token", "server", "image", "job", "container", "volume", "network", "rule", "secret", "config"] {
        let name = first(kind);
        ok(lab, &format!("object label {kind} {name} checked=yes"));
        let expected = metadata(lab, &format!("{kind} {name}"));
        let own = match kind {
            "cluster" | "token" => None,
            "container" => Some(format!("show {name}")),
            _ => Some(format!("{kind} show {name}")),
        };
        for line in own.iter().chain(&[format!("object show {kind} {name}")]) {
            let text = ok(lab, line).stdout;
            assert_eq!((field(&text, "uid"), field(&text, "owner")), (expected.uid.to_string().as_str(), "-"), "{line}");
            assert!(field(&text, "labels").contains("checked=yes"), "{line}: {text}");
        }
        if let Some(line) = own {
            assert_eq!(lab.json(&words(&line))["metadata"], json!(expected), "{line}");
        }
    }
    assert_eq!(lab.json(&["token", "list"])[0]["metadata"]["kind"], "token");
    assert_eq!(field(&ok(lab, "show front/1").stdout, "owner"), "job front");
    assert_eq!(metadata(lab, "container front/1").owner, Some(metadata(lab, "job front").reference()));
}

fn labels_are_changed_and_a_new_object_has_a_new_uid(lab: &Lab) {
    let before = metadata(lab, "container one");
    lab.roost(&words("object label container one checked= --dry-run")).assert_code(2);
    ok(lab, "object label container one checked=yes --dry-run");
    ok(lab, "object annotate container one note=kept");
    assert_eq!(field(&ok(lab, "show one").stdout, "annotations"), "note=kept");
    ok(lab, "rm one");
    ok(lab, "create --label tier=web one tiny -- /bin/true");
    let after = metadata(lab, "container one");
    assert!(after.uid != before.uid && after.annotations.is_empty(), "{after:?}");
    assert_eq!(ok(lab, "object list -q -l tier=web,!checked").stdout, "one\n");
    fails(lab, &format!("object label container one a=b --uid {}", before.uid), 4, "it is another object");
    fails(lab, "object label container one tier=db", 4, "part of its template");
    fails(lab, "object label container one a*=b", 2, "is not a valid key");
    fails(lab, "object show job nothing", 3, "no job nothing");
    fails(lab, "object list -l =a", 2, "is not a label requirement");
    let events = ok(lab, "events -o wide --filter secret=key").stdout;
    assert!(events.contains(" created ") && events.contains(" root "), "{events}");
}

#[test]
fn objects_are_applied_together_and_have_metadata() {
    let lab = Lab::with_tiny(1);
    one_call_creates_everything_or_nothing(&lab);
    every_kind_shows_its_uid_labels_and_owner(&lab);
    labels_are_changed_and_a_new_object_has_a_new_uid(&lab);
}

/// Waits until a watch has printed `count` lines with changes, and returns those that it has printed.
fn changes(watch: &Background, count: usize) -> Vec<ChangeSet> {
    eventually_some(TIMEOUT, "the changes", || {
        let lines = watch.stdout().lines().filter_map(|line| serde_json::from_str(line).ok()).collect::<Vec<ChangeSet>>();
        Some(lines.into_iter().filter(|line| !line.changes.is_empty()).collect::<Vec<_>>()).filter(|all| all.len() >= count)
    })
}

#[test]
fn a_watch_that_is_cut_and_resumed_misses_nothing_and_repeats_nothing() {
    let lab = Lab::up(1);
    let start = request::<ObjectList>(&lab, "/v1/objects", &[]).1.revision;
    let watch = |from: u64| curl(&lab, &format!("/v1/changes?kind=config&from={from}"), &[]).start();
    let put = |text: &str| assert_eq!(apply(&lab, &[json!({"kind": "config", "name": "motd", "spec": {"text": text}})]).0, 200);
    let (cut, uncut) = (watch(start), lab.command(&words(&format!("object watch config -o json --from {start}"))).start());
    put("a");
    put("b");
    let mut seen = changes(&cut, 2);
    drop(cut);
    ok(&lab, "config delete motd");
    ok(&lab, "object label server s1 rack=7");
    put("c");
    seen.extend(changes(&watch(seen[1].revision), 2));
    let types: Vec<_> = seen.iter().map(|line| line.changes[0].change).collect();
    assert_eq!(types, [ChangeType::Created, ChangeType::Updated, ChangeType::Deleted, ChangeType::Created]);
    assert_ne!(seen[0].changes[0].metadata.uid, seen[3].changes[0].metadata.uid);
    assert_eq!(changes(&uncut, 4), seen);
    // A new manager has no earlier changes. The command resumes because it has missed none.
    let manager = lab.roost_process("s1", "manager").unwrap();
    manager.signal(Signal::SIGKILL);
    eventually(TIMEOUT, "the next manager", || !manager.is_alive() && lab.roost(&["config", "list"]).code == 0);
    put("d");
    let resumed = changes(&uncut, 5);
    assert_eq!((&resumed[..4], resumed.len(), resumed[4].changes[0].metadata.generation), (&seen[..], 5, 2));
    let (status, error): (_, Error) = request(&lab, &format!("/v1/changes?from={start}"), &[]);
    assert_eq!((status, error.reason), (410, Some(Reason::RevisionTooOld)));
    fails(&lab, &format!("object watch --from {start}"), 4, "is too old");
}

#[test]
fn operations_are_listed_awaited_and_cancelled() {
    let lab = Lab::with_tiny(1);
    let health = "--health-tcp 80 --health-retries 9999 --healthy-deadline 10m --stop-timeout 0";
    ok(&lab, &format!("job add tiny 1 --name web {health} -- /bin/httpd -f -p 80 -h /www"));
    // The new revision never listens, so its rollout runs until it is cancelled.
    ok(&lab, "job upgrade web --detach -- /bin/sleep 600");
    let id = ok(&lab, "operation list -q --filter kind=rollout --filter state=running").text().to_owned();
    let (prefix, path) = (&id[..8], format!("/v1/operations/{id}"));
    let shown = ok(&lab, &format!("operation show {prefix}")).stdout;
    assert_eq!([field(&shown, "id"), field(&shown, "target"), field(&shown, "actor")], [id.as_str(), "job web", "root"]);
    assert_eq!(field(&shown, "uid"), metadata(&lab, &format!("operation {id}")).uid.to_string());
    fails(&lab, &format!("operation wait {prefix} --timeout 100ms"), 6, "the operation itself goes on");
    lab.roost(&["operation", "cancel", prefix, "--dry-run"]).assert_code(2);
    let followed = curl(&lab, &format!("{path}?watch=true"), &[]).start();
    eventually(TIMEOUT, "the first line", || followed.stdout().contains(r#""state":"running""#));
    assert!(ok(&lab, &format!("operation cancel {prefix}")).stderr.contains("was cancelled"));
    let last: OperationView = serde_json::from_str(followed.wait(TIMEOUT).assert_code(0).stdout.lines().last().unwrap()).unwrap();
    assert_eq!(last.state, OperationState::Cancelled);
    fails(&lab, &format!("operation wait {id}"), 7, "cancelled by root");

    let (_, changed): (_, Value) = request(&lab, "/v1/jobs/web/upgrade", &["-d", r#"{"env": {"A": "1"}, "monitor": 0}"#]);
    let id = changed["operation"].as_str().unwrap();
    let (_, ended): (_, OperationView) = request(&lab, &format!("/v1/operations/{id}?wait=true"), &[]);
    assert_eq!(ended.state, OperationState::Succeeded, "{ended:?}");
    assert!(ok(&lab, &format!("operation wait {id}")).stdout.contains("1/1 healthy"));
    let (_, listed): (_, Vec<OperationView>) = request(&lab, "/v1/operations?kind=rollout&state=succeeded&target=job/web", &[]);
    assert_eq!(listed, [ended]);
    fails(&lab, &format!("operation cancel {id}"), 4, "has succeeded");
    fails(&lab, "operation show nothing", 3, "no operation nothing");
}
