//! Tests of installations. No planner runs, and the app has its image and no volumes or ports, so no agent is called.

use super::*;
use crate::Services;
use api::{
    Kind, Span,
    cluster::{app::GetRequest, store_key},
    image::ImageRecord,
    object::{ObjectKind, ObjectMeta},
    operation::OperationState,
    view::Login,
};
use serde_json::json;

const ROOT: &Actor = &Actor::ROOT;
const IMAGE: &str = "registry.example/demo:1";
const APP_FILE: &str = r#"
title = "Demo"
summary = "An app for tests"
category = "Admin tools"
home = "https://demo.example"
licence = "MIT"
image = "registry.example/demo:1"
ports = ["8080"]
known = "official documentation"

[settings.PASSWORD]
secret = 24
about = "Password of the administrator"

[check]
tcp = 8080
"#;

fn demo() -> Name {
    "demo".parse().unwrap()
}

fn request() -> GetRequest {
    let login = Login { user: "ann".into(), password: "registry-password".into() };
    GetRequest {
        app: "demo".into(),
        files: [("demo".to_owned(), APP_FILE.to_owned())].into(),
        logins: [(IMAGE.to_owned(), login)].into(),
        timeout: Span::seconds(30),
        ..GetRequest::default()
    }
}

/// Returns the sample cluster with the app's image.
async fn sample() -> Services {
    let services = Services::sample().await;
    cluster::keyring::ensure_initialised(&services.cluster).await.unwrap();
    let web = admit::image::find(&services.cluster.state(), "web:latest").unwrap().clone();
    services.images.store_record(ROOT, ImageRecord { name: IMAGE.into(), ..web }).await.unwrap();
    assert!(admit::image::find(&services.cluster.state(), IMAGE).is_ok());
    services
}

/// Starts an installation and reads its stream until the container has been created. Also returns the generated password.
async fn until_created(services: &Services) -> (InstallStream, String) {
    services.runner.start(&services.scope);
    let mut stream = services.app_store().stream_install(ROOT, &demo(), request()).await.unwrap();
    let Some(GetProgress::Begun { generation: 1, secrets }) = stream.lines.recv().await else { panic!("not begun") };
    assert!(stream.lines.recv().await == Some(GetProgress::Made(vec![demo()])));
    (stream, secrets["PASSWORD"].clone())
}

/// Does the work of the planner and the agent.
async fn make_healthy(cluster: &Cluster) {
    let placed = cluster.transact(ROOT, false, |txn| {
        let plan = json!({"placement": {
            "id": "ae", "slot": 0, "server": "s1", "address": "10.0.1.5", "revision": 0, "wanted": "run", "reason": "test",
            "placed": txn.now(),
        }});
        txn.put_at(store_key::for_name(store_key::CONTAINER_PLANS, &demo()), &plan)
    });
    placed.await.unwrap();
    let mut report = cluster::sample::report();
    report["instances"]["ae"] = json!({"phase": "running", "health": "healthy"});
    let report: api::report::Report = api::json::from_value(report).unwrap();
    cluster.cache().update(|cached| drop(cached.state.reports.insert(report.server.clone(), Arc::new(report.clone()))));
}

async fn failure(stream: &mut InstallStream) -> Error {
    let Some(GetProgress::Failed(error)) = stream.lines.recv().await else { panic!("not failed") };
    error
}

fn container_metadata(services: &Services) -> Option<ObjectMeta> {
    services.cluster.state().metadata_of(&ObjectRef::new(ObjectKind::Container, "demo"))
}

fn assert_nothing_left(services: &Services) {
    assert_eq!((services.app_store().show(&demo()).unwrap_err().kind, container_metadata(services)), (Kind::NotFound, None));
}

#[tokio::test(start_paused = true)]
async fn an_app_owns_its_container_and_its_operation_holds_no_password() {
    let services = sample().await;
    let (mut stream, password) = until_created(&services).await;
    let (id, app) = (stream.operation.clone().unwrap(), services.app_store().show(&demo()).unwrap());
    assert_eq!(container_metadata(&services).unwrap().owner, app.metadata.map(|metadata| metadata.reference()));
    let running = serde_json::to_string(services.cluster.cached().operations.get(&id).unwrap()).unwrap();
    make_healthy(&services.cluster).await;
    let Some(GetProgress::Done(installed)) = stream.lines.recv().await else { panic!("not done") };
    assert_eq!(installed.containers, ["s1:demo"]);
    assert_eq!(services.app_store().show(&demo()).unwrap().making, None);
    let ended = services.operations.get(&id).unwrap();
    assert_eq!(ended.state, OperationState::Succeeded);
    for text in [running, serde_json::to_string(&ended).unwrap()] {
        assert!(!text.contains(&password) && !text.contains("registry-password"), "{text}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_app_that_does_not_become_healthy_is_removed() {
    let services = sample().await;
    let error = failure(&mut until_created(&services).await.0).await;
    assert_eq!(error.message, "demo is not healthy after 30 s");
    assert_eq!(error.details.last().unwrap(), "what had been made of it was removed again");
    assert_nothing_left(&services);
}

#[tokio::test(start_paused = true)]
async fn a_resumed_stream_follows_the_same_operation_and_sees_its_cancellation() {
    let services = sample().await;
    let first = until_created(&services).await.0.operation;
    let mut resumed =
        services.app_store().stream_install(ROOT, &demo(), GetRequest { resume: Some(1), ..request() }).await.unwrap();
    assert_eq!(resumed.operation, first);
    assert!(resumed.lines.recv().await == Some(GetProgress::Made(vec![demo()])));
    services.app_store().cancel_install(ROOT, &demo()).await.unwrap();
    assert_nothing_left(&services);
    let expected = Error::failed("getting demo was interrupted").detail("what had been made of it was removed again");
    assert_eq!(failure(&mut resumed).await, expected);
    assert_eq!(services.app_store().cancel_install(ROOT, &demo()).await.unwrap_err().kind, Kind::NotFound);
}

#[tokio::test(start_paused = true)]
async fn nothing_is_created_for_a_client_that_has_disconnected() {
    let services = sample().await;
    let InstallStream { operation, lines } = services.app_store().stream_install(ROOT, &demo(), request()).await.unwrap();
    drop(lines);
    services.runner.start(&services.scope);
    let error = services.operations.outcome(&operation.unwrap()).await.unwrap_err();
    assert_eq!(error.message, "the client that requested demo has disconnected");
    assert_nothing_left(&services);
}

#[tokio::test(start_paused = true)]
async fn an_installation_without_a_stream_needs_no_client() {
    let services = sample().await;
    let id = services.app_store().install(ROOT, &demo(), request()).await.unwrap().operation.unwrap();
    services.runner.start(&services.scope);
    services.cluster.wait_for(|cached| cached.state.apps.get("demo").map(drop)).await;
    make_healthy(&services.cluster).await;
    assert_eq!(services.operations.outcome(&id).await.unwrap().summary, ["demo is installed: s1:demo"]);
}

#[tokio::test(start_paused = true)]
async fn an_installation_from_format_1_is_adopted_once_and_can_be_rolled_back() {
    let services = sample().await;
    let record = json!({
        "name": "demo", "app": "redis", "generation": 1, "making": {"containers": ["c2"], "first": true, "timeout": 30_000},
    });
    let record: AppRecord = api::json::from_value(record).unwrap();
    services.cluster.transact(ROOT, false, |txn| txn.put(&record)).await.unwrap();
    // The migration makes an app the owner of its containers.
    let (container, app) = (ObjectRef::new(ObjectKind::Container, "c2"), record::reference(&demo()));
    services.cluster.transact(ROOT, false, |txn| txn.set_owner(&container, &app)).await.unwrap();
    services.app_store().adopt().await.unwrap();
    services.app_store().adopt().await.unwrap();
    let [operation] = &services.operations.list()[..] else { panic!("not one operation") };
    services.runner.cancel(ROOT, &operation.id, false).await.unwrap();
    let unplanned = services.cluster.transact(ROOT, false, |txn| txn.delete(format!("{}c2", store_key::CONTAINER_PLANS)));
    unplanned.await.unwrap();
    services.runner.start(&services.scope);
    assert_eq!(services.operations.wait(&operation.id).await.unwrap().state, OperationState::Cancelled);
    assert!(!services.cluster.state().containers.contains_key("c2"));
    assert_nothing_left(&services);
}

#[tokio::test(start_paused = true)]
async fn an_object_that_outlives_its_app_loses_its_owner() {
    let services = sample().await;
    let (blog, container) = ("blog".parse().unwrap(), ObjectRef::new(ObjectKind::Container, "c2"));
    services.cluster.transact(ROOT, false, |txn| txn.set_owner(&container, &record::reference(&blog))).await.unwrap();
    services.app_store().delete(ROOT, &blog, true, false).await.unwrap();
    assert_eq!(services.cluster.state().metadata_of(&container).unwrap().owner, None);
}

#[test]
fn an_error_does_not_quote_a_password() {
    let record: AppRecord = api::json::from_value(cluster::sample::app()).unwrap();
    let error = supervise::without_secrets(Error::failed("blog-db ended").detail("bad password hidden"), Some(&record));
    assert_eq!(error.details, ["bad password (hidden)"]);
}

#[tokio::test(start_paused = true)]
async fn a_deletion_includes_a_silent_server_with_data_and_warns_about_a_lost_one() {
    let mut record: AppRecord = api::json::from_value(cluster::sample::app()).unwrap();
    record.parts[0].server = None;
    let mut report = cluster::sample::report();
    report["usage"]["volumes"] = json!(["blog-db.var.lib.mysql"]);
    let (mut state, server) = (sample().await.cluster.state(), "s1".parse::<Name>().unwrap());
    let is_included = |state: &ClusterState| data_servers(state, &record.parts[0]).contains(&server);
    state.liveness.insert(server.clone(), Liveness::AgentAway);
    assert!(!is_included(&state));
    state.reports.insert(server.clone(), Arc::new(api::json::from_value(report).unwrap()));
    assert!(is_included(&state));
    let warnings = |state: &ClusterState| unreachable_data(state, &record.parts[0], "blog-db.var.lib.mysql");
    assert!(warnings(&state).is_empty());
    state.liveness.insert(server.clone(), Liveness::Lost);
    assert!(!is_included(&state));
    let text = "volume blog-db.var.lib.mysql stays on s1, which is lost; delete it there when the server is back";
    assert_eq!(warnings(&state), [SummaryLine::warning(text)]);
}
