//! Tests of object lists, labels, annotations and the change feed, on the sample cluster.

use super::{
    Objects,
    edit::{MAX_TEXT_BYTES, MAX_TOTAL_BYTES},
    visibility::list_verb,
};
use admit::Actor;
use api::{
    Kind, Reason, Result,
    cluster::access::ApiGrant,
    object::{ChangeSet, ChangeType, MetadataPatch, ObjectKind, ObjectMeta, ObjectRef, Selector, Uid},
    resource::{self, Record},
    view::ChangeSummary,
    volume::Volume,
};
use cluster::sample;
use futures_util::{Stream, StreamExt as _};
use serde_json::{Value, json};
use std::pin::pin;

/// Returns the actor of an API token with this role, such as `read` or `deploy:web`.
pub(crate) fn token(role: &str) -> Actor {
    let grant = ApiGrant {
        role: role.parse().unwrap(),
        description: String::new(),
        repositories: Vec::new(),
        addresses: Vec::new(),
        user: None,
    };
    Actor::token("0123456789ab".to_owned(), &grant)
}

fn object(path: &str) -> ObjectRef {
    ObjectRef::of_path(path).unwrap()
}

/// Returns the objects of the sample cluster, with the config `motd` and the volume `data` added.
async fn objects() -> Objects {
    let cluster = sample::cluster().await;
    let config = json!({"name": "motd", "generation": 1, "created": 1, "changed": 1, "kind": "config", "spec": {"text": "a"}});
    let (config, volume) =
        (api::json::from_value::<Record>(config).unwrap(), Volume { name: "data".to_owned(), ..Volume::default() });
    cluster.transact(&Actor::ROOT, false, |txn| txn.put(&config).and_then(|()| txn.put(&volume))).await.unwrap();
    Objects::new(&cluster)
}

async fn patch(objects: &Objects, path: &str, patch: Value) -> Result<ChangeSummary> {
    objects.patch(&Actor::ROOT, &object(path), &api::json::from_value(patch).unwrap(), false).await
}

async fn annotate(objects: &Objects, path: &str, value: impl ToString) -> u64 {
    patch(objects, path, json!({"annotations": {"note": value.to_string()}})).await.unwrap().revision
}

fn get(objects: &Objects, path: &str) -> ObjectMeta {
    objects.get(&Actor::ROOT, &object(path)).unwrap()
}

fn paths(objects: &Objects, actor: &Actor, selector: &str) -> Vec<String> {
    let list = objects.list(actor, &[], &selector.parse().unwrap()).unwrap();
    list.objects.iter().map(|metadata| metadata.reference().path()).collect()
}

async fn next(lines: &mut (impl Stream<Item = Result<ChangeSet>> + Unpin)) -> (u64, usize) {
    let line = lines.next().await.unwrap().unwrap();
    (line.revision, line.changes.len())
}

#[tokio::test]
async fn a_selector_finds_labels_of_specs_and_of_metadata() {
    let objects = objects().await;
    patch(&objects, "config/motd", json!({"labels": {"team": "a"}})).await.unwrap();
    assert_eq!(paths(&objects, &Actor::ROOT, "team=a"), ["config/motd", "container/c1", "container/c2", "job/web"]);
    assert_eq!(paths(&objects, &Actor::ROOT, "disk=ssd,!team"), ["server/s1", "server/s2"]);
    let jobs = objects.list(&Actor::ROOT, &[ObjectKind::Job], &Selector::default()).unwrap();
    assert_eq!((jobs.objects.len(), jobs.revision), (1, objects.cluster.state().revision));
}

#[tokio::test]
async fn an_instance_and_an_image_without_its_tag_are_found() {
    let objects = objects().await;
    assert_eq!(get(&objects, "container/web/1").owner, Some(get(&objects, "job/web").reference()));
    assert_eq!(get(&objects, "image/web").name, "web:latest");
    assert_eq!(objects.get(&Actor::ROOT, &object("job/none")).unwrap_err().kind, Kind::NotFound);
}

#[tokio::test]
async fn a_role_sees_only_the_kinds_that_it_may_list() {
    let (objects, reader) = (objects().await, token("read"));
    let seen = paths(&objects, &reader, "");
    let hidden: Vec<_> = paths(&objects, &Actor::ROOT, "").into_iter().filter(|path| !seen.contains(path)).collect();
    assert_eq!(hidden, ["config/motd", "token/0f0f0f0f0f0f"]);
    for path in ["config/motd", "config/none"] {
        assert_eq!(objects.get(&reader, &object(path)).unwrap_err().kind, Kind::NotAllowed);
    }
    assert_eq!(objects.list(&reader, &[ObjectKind::Token], &Selector::default()).unwrap_err().kind, Kind::NotAllowed);
    assert_eq!(objects.list(&token("deploy:web"), &[], &Selector::default()).unwrap_err().kind, Kind::NotAllowed);
    let refused = objects.patch(&reader, &object("job/web"), &MetadataPatch::default(), false).await;
    assert_eq!(refused.unwrap_err().kind, Kind::NotAllowed);
}

#[test]
fn a_kind_is_as_visible_as_its_own_list() {
    for kind in resource::Kind::ALL.iter().copied() {
        assert_eq!(list_verb(kind.into()), admit::access::route("GET", &api::path::resources(kind)).verb, "{kind:?}");
    }
    assert_eq!(list_verb(ObjectKind::Token), admit::access::route("GET", api::path::TOKENS).verb);
}

#[tokio::test]
async fn a_patch_sets_and_removes_keys_and_leaves_the_generation() {
    let objects = objects().await;
    let (before, set) = (get(&objects, "job/web"), json!({"labels": {"tier": "web"}, "annotations": {"note": "a\nb"}}));
    let tried = objects.patch(&Actor::ROOT, &object("job/web"), &api::json::from_value(set.clone()).unwrap(), true).await;
    assert_eq!((tried.unwrap().unchanged, &get(&objects, "job/web")), (false, &before));
    let revision = patch(&objects, "job/web", set.clone()).await.unwrap().revision;
    let after = get(&objects, "job/web");
    assert_eq!((json!(after.labels), json!(after.annotations)), (json!({"team": "a", "tier": "web"}), json!({"note": "a\nb"})));
    assert_eq!((after.uid, after.generation, after.revision), (before.uid, before.generation, revision));
    assert!(patch(&objects, "job/web", set).await.unwrap().unchanged);
    patch(&objects, "job/web", json!({"labels": {"tier": null}, "annotations": {"note": null}})).await.unwrap();
    assert_eq!(ObjectMeta { revision: before.revision, ..get(&objects, "job/web") }, before);
}

#[tokio::test]
async fn the_labels_of_servers_and_volumes_are_written_to_their_specs() {
    let objects = objects().await;
    for path in ["server/s2", "volume/data"] {
        patch(&objects, path, json!({"labels": {"disk": null, "rack": "7"}})).await.unwrap();
        assert_eq!(json!(objects.cluster.state().spec_labels(&object(path))), json!({"rack": "7"}), "{path}");
        assert_eq!(json!(get(&objects, path).labels), json!({"rack": "7"}), "{path}");
    }
}

#[tokio::test]
async fn an_invalid_patch_changes_nothing() {
    let objects = objects().await;
    let (revision, long) = (objects.cluster.state().revision, "a".repeat(MAX_TEXT_BYTES + 1));
    for (path, body, kind, text) in [
        ("job/web", json!({"labels": {"team": "b"}}), Kind::Conflict, "part of its template"),
        ("container/c1", json!({"labels": {"team": null}}), Kind::Conflict, "part of its template"),
        ("container/web/1", json!({"labels": {"a": "b"}}), Kind::Conflict, "has its metadata from job web"),
        ("job/web", json!({"labels": {"a": "b"}, "uid": Uid::random([0; 16])}), Kind::Conflict, "it is another object"),
        ("job/none", json!({"labels": {"a": "b"}}), Kind::NotFound, "no job none"),
        ("job/web", json!({"labels": {"a b": "c"}}), Kind::Usage, "not a valid key"),
        ("job/web", json!({"annotations": {"": "c"}}), Kind::Usage, "not a valid key"),
        ("job/web", json!({"labels": {(long.as_str()): "c"}}), Kind::Usage, "a key has 254 bytes"),
        ("job/web", json!({"labels": {"a": long}}), Kind::Usage, "one line of at most"),
        ("job/web", json!({"labels": {"a": "b\n"}}), Kind::Usage, "one line of at most"),
        ("job/web", json!({"labels": {"a": "1,b=2"}}), Kind::Usage, "no selector could match it"),
        ("job/web", json!({"labels": {"a": "b "}}), Kind::Usage, "no selector could match it"),
        ("job/web", json!({"annotations": {"a": "b".repeat(MAX_TOTAL_BYTES)}}), Kind::Usage, "the limit is 32768"),
    ] {
        let error = patch(&objects, path, body).await.unwrap_err();
        assert!(error.kind == kind && error.message.contains(text), "{text}: {error:?}");
    }
    assert_eq!(objects.cluster.state().revision, revision);
    let repeated = json!({"labels": {"team": "a"}, "uid": get(&objects, "job/web").uid});
    assert!(patch(&objects, "job/web", repeated).await.unwrap().unchanged);
}

#[tokio::test(start_paused = true)]
async fn a_watch_that_is_cut_after_any_line_resumes_without_gaps_or_repeats() {
    let objects = objects().await;
    let (mut last, mut made, mut seen) = (objects.cluster.state().revision, Vec::new(), Vec::new());
    for round in 0..4 {
        made.extend([annotate(&objects, "job/web", round).await, annotate(&objects, "server/s1", round).await]);
    }
    while seen.len() < made.len() {
        let mut lines = pin!(objects.changes(&Actor::ROOT, last, &[]).unwrap());
        assert_eq!(next(&mut lines).await, (last, 0));
        last = next(&mut lines).await.0;
        seen.push(last);
    }
    assert_eq!(seen, made);
}

#[tokio::test(start_paused = true)]
async fn hidden_and_filtered_changes_only_advance_the_revision() {
    let objects = objects().await;
    let from = objects.cluster.state().revision;
    let mut reader = pin!(objects.changes(&token("read"), from, &[]).unwrap());
    let mut jobs = pin!(objects.changes(&Actor::ROOT, from, &[ObjectKind::Job]).unwrap());
    assert_eq!((next(&mut reader).await, next(&mut jobs).await), ((from, 0), (from, 0)));
    annotate(&objects, "config/motd", 1).await;
    let hidden = annotate(&objects, "config/motd", 2).await;
    assert_eq!((next(&mut reader).await, next(&mut jobs).await), ((hidden, 0), (hidden, 0)));
    let (server, job) = (annotate(&objects, "server/s1", 1).await, annotate(&objects, "job/web", 1).await);
    assert_eq!((next(&mut reader).await, next(&mut reader).await), ((server, 1), (job, 1)));
    let line = jobs.next().await.unwrap().unwrap();
    assert_eq!((line.revision, line.actor.as_deref()), (job, Some("root")));
    assert_eq!((line.changes[0].change, &line.changes[0].metadata), (ChangeType::Updated, &get(&objects, "job/web")));
}

#[tokio::test(start_paused = true)]
async fn a_reader_that_falls_behind_gets_an_error_and_cannot_resume() {
    let objects = objects().await;
    let from = objects.cluster.state().revision;
    let mut lines = pin!(objects.changes(&Actor::ROOT, from, &[]).unwrap());
    assert_eq!(next(&mut lines).await, (from, 0));
    let mut round = 0;
    while objects.cluster.feed().after(from).is_ok() {
        round += 1;
        annotate(&objects, "job/web", format!("{round}{}", "x".repeat(MAX_TOTAL_BYTES - 100))).await;
    }
    let error = lines.next().await.unwrap().unwrap_err();
    assert!(error.reason == Some(Reason::RevisionTooOld) && error.message.contains("fallen behind"), "{error:?}");
    assert!(lines.next().await.is_none());
    assert_eq!(objects.changes(&Actor::ROOT, from, &[]).err().unwrap().reason, Some(Reason::RevisionTooOld));
}

#[tokio::test]
async fn a_volume_that_a_mount_created_is_an_object_with_a_new_uid_each_time() {
    let objects = objects().await;
    let report = |server: &str, created: u64| {
        objects.cluster.cache().update(|cached| {
            let report = std::sync::Arc::make_mut(cached.state.reports.get_mut(server).unwrap());
            report.usage.volumes.insert("mounted".to_owned());
            report.sections.entry(api::assignment::sections::VOLUMES.to_owned()).or_default().observed =
                json!({"mounted": created});
        });
        objects.get(&Actor::ROOT, &object("volume/mounted"))
    };
    assert_eq!(objects.get(&Actor::ROOT, &object("volume/mounted")).unwrap_err().kind, Kind::NotFound);
    let (first, same, second) = (report("s1", 5).unwrap(), report("s1", 5).unwrap(), report("s1", 6).unwrap());
    assert_eq!((first.created.0, second.created.0, &first), (5, 6, &same));
    assert_ne!(first.uid, second.uid);
    assert_eq!(patch(&objects, "volume/mounted", json!({"labels": {"a": "b"}})).await.unwrap_err().kind, Kind::Conflict);
    assert_eq!(report("s2", 7).unwrap_err().kind, Kind::Conflict);
}
