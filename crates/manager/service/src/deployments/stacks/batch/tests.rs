//! Tests of applying several objects to the sample cluster.

use super::{MAX_OBJECTS, parse_all};
use crate::{Services, state::objects::tests::token};
use admit::Actor;
use api::{
    Kind, Result,
    object::{ApplyRequest, ChangeType, ObjectRef},
    view::ChangeSummary,
};
use serde_json::{Value, json};

/// Returns a pod template that uses the network `back` and the secret `key`.
fn template(after: &[&str]) -> Value {
    json!({
        "containers": [{"name": "main", "image": {"name": "web"}, "files": [{"path": "/run/key", "from": {"secret": "key"}}]}],
        "attachments": [{"network": "back"}],
        "after": after.iter().map(|name| json!({"name": name})).collect::<Vec<_>>(),
    })
}

fn job(name: &str, after: &[&str]) -> Value {
    json!({"kind": "job", "name": name, "spec": {"base": "web", "count": 1, "template": template(after)}})
}

/// Returns two jobs, and then the secret and the network that they use.
fn stack() -> Vec<Value> {
    vec![
        job("front", &["worker"]),
        job("worker", &[]),
        json!({"kind": "secret", "name": "key", "spec": {"value": "aHVudGVyMg=="}, "labels": {"stack": "shop"}}),
        json!({"kind": "network", "name": "back", "spec": {}, "annotations": {"note": "private"}}),
    ]
}

fn request(objects: &[Value]) -> ApplyRequest {
    api::json::from_value(json!({"objects": objects})).unwrap()
}

async fn apply(services: &Services, objects: &[Value], dry_run: bool) -> Result<ChangeSummary> {
    services.stacks().apply_objects(&Actor::ROOT, request(objects), dry_run).await
}

#[test]
fn objects_come_after_those_that_they_use() {
    let resource = |kind: &str, name: &str, spec: Value| json!({"kind": kind, "name": name, "spec": spec});
    let more = [
        resource("backup", "nightly", json!({"subject": {"kind": "cluster"}, "to": "/backups"})),
        job("probe", &["edge"]),
        resource("lb", "edge", json!({})),
        resource("rule", "in", json!({"action": "allow", "from": "back", "to": "default"})),
    ];
    let items = parse_all(request(&[more.to_vec(), stack()].concat()).objects).unwrap();
    let names: Vec<_> = items.iter().map(|item| item.object.name.as_str()).collect();
    assert_eq!(names, ["key", "back", "in", "worker", "front", "edge", "probe", "nightly"]);
}

#[test]
fn a_misspelt_field_of_a_workload_is_rejected_at_any_depth() {
    let container = json!({"kind": "container", "name": "tool", "spec": {"template": template(&[])}});
    for workload in [job("front", &[]), container] {
        let with = |parent: &str, key: &str, value: Value| {
            let mut edited = workload.clone();
            edited["spec"].pointer_mut(parent).unwrap()[key] = value;
            parse_all(request(&[edited]).objects).err().map(|error| error.message)
        };
        for (parent, key) in [("", "cuont"), ("/template", "atachments"), ("/template/containers/0", "enviroment")] {
            let (message, path) = (with(parent, key, json!([])).unwrap(), format!("{parent}/{key}"));
            assert!(message.ends_with(&format!("unknown field {:?}", &path[1..])), "{message}");
        }
        // Default values and the keys of maps are not unknown fields.
        assert_eq!(with("/template", "attachments", json!([])), None);
        assert_eq!(with("/template/containers/0", "user", Value::Null), None);
        assert_eq!(with("/template", "labels", json!({"example.org/a~b": "c"})), None);
    }
}

#[tokio::test(start_paused = true)]
async fn a_network_a_secret_and_their_users_are_created_in_one_commit() {
    let services = Services::sample().await;
    let cluster = &services.cluster;
    let before = cluster.state().revision;
    let objects = [stack(), vec![json!({"kind": "container", "name": "tool", "spec": {"template": template(&[])}})]].concat();
    let tried = apply(&services, &objects, true).await.unwrap();
    assert_eq!((tried.unchanged, cluster.state().revision), (false, before));
    let changed = apply(&services, &objects, false).await.unwrap();
    assert_eq!(changed.summary, tried.summary);
    let (commits, _) = cluster.feed().after(before).unwrap();
    let [commit] = &commits[..] else { panic!("{commits:?}") };
    let created: Vec<_> = commit.changes.iter().filter(|change| change.change == ChangeType::Created).collect();
    let mut names: Vec<_> = created.iter().map(|change| change.metadata.name.as_str()).collect();
    names.sort_unstable();
    assert_eq!((commit.revision, names), (changed.revision, vec!["back", "front", "key", "tool", "worker"]));
    let metadata = |path: &str| cluster.state().metadata_of(&ObjectRef::of_path(path).unwrap()).unwrap();
    assert_eq!(metadata("secret/key").labels["stack"], "shop");
    assert_eq!(metadata("network/back").annotations["note"], "private");
}

#[tokio::test(start_paused = true)]
async fn nothing_is_created_if_the_last_object_is_rejected() {
    let services = Services::sample().await;
    let cluster = &services.cluster;
    let before = cluster.state().revision;
    let edited = |pointer: &str, value: Value| {
        let mut last = job("last", &[]);
        *last.pointer_mut(pointer).unwrap() = value;
        last
    };
    let huge = json!({"name": "main", "image": {"name": "web"}, "limits": {"memory": 1_u64 << 40}});
    for (last, kind, text) in [
        (edited("/spec/count", json!(-1)), Kind::Usage, "job last: "),
        (edited("/spec/count", json!("two")), Kind::Usage, "job last: the spec is not valid"),
        (edited("/spec/base", json!("none")), Kind::NotFound, "job last: no container and no image none"),
        (edited("/spec/template/attachments/0/network", json!("none")), Kind::NotFound, "job last: "),
        (edited("/spec/template/containers/0", huge), Kind::NotPlaced, "cannot place 1 of 1 instances of last"),
        (job("web", &[]), Kind::Conflict, "job web: "),
        (job("front", &[]), Kind::Usage, "job front: it is listed twice"),
        (json!({"kind": "config", "name": "c", "spec": {"txt": ""}}), Kind::Usage, "config c: the spec is not valid"),
        (json!({"kind": "config", "name": "c", "spec": {"text": ""}, "labels": {"a b": ""}}), Kind::Usage, "config c: \"a b\""),
        (
            json!({"kind": "secret", "name": "s", "spec": {"value": "hunter2"}}),
            Kind::Usage,
            "secret s: the value is not in Base64",
        ),
        (json!({"kind": "share", "name": "media", "spec": {}}), Kind::Usage, "share media: shares and pools cannot be applied"),
        (
            json!({"kind": "server", "name": "s3", "spec": {}}),
            Kind::Usage,
            "server s3: only jobs, containers, sites and resources",
        ),
    ] {
        let error = apply(&services, &[stack(), vec![last]].concat(), false).await.unwrap_err();
        assert!(error.kind == kind && error.message.starts_with(text), "{text}: {error:?}");
        assert_eq!(cluster.state().revision, before, "{text}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_resource_is_updated_and_keeps_its_uid_and_its_other_labels() {
    let services = Services::sample().await;
    let config =
        |text: &str, labels: Value| [json!({"kind": "config", "name": "motd", "spec": {"text": text}, "labels": labels})];
    let metadata = || services.cluster.state().metadata_of(&ObjectRef::of_path("config/motd").unwrap()).unwrap();
    apply(&services, &config("a", json!({"team": "a"})), false).await.unwrap();
    let first = metadata();
    apply(&services, &config("b", json!({"tier": "web"})), false).await.unwrap();
    let second = metadata();
    assert_eq!((second.uid, second.generation, json!(second.labels)), (first.uid, 2, json!({"team": "a", "tier": "web"})));
}

#[tokio::test(start_paused = true)]
async fn only_administrators_apply_and_only_up_to_the_limit() {
    let services = Services::sample().await;
    let refused = services.stacks().apply_objects(&token("deploy:front"), request(&stack()), false).await;
    assert_eq!(refused.unwrap_err().kind, Kind::NotAllowed);
    let many: Vec<_> = (0..=MAX_OBJECTS).map(|number| job(&format!("j{number}"), &[])).collect();
    assert_eq!(apply(&services, &many, false).await.unwrap_err().message, "the request has 101 objects, and the limit is 100");
    assert!(apply(&services, &[], false).await.unwrap().unchanged);
}
