//! Managed services that a client creates with the manager's defaults.

use super::{
    fixtures::{converge_services, names, post, running_pods},
    kill_points::{Case, request},
};
use api::{
    Kind, Result,
    operation::{OperationKind, OperationState},
};
use driver::DriverError;
use http::Method;
use serde_json::{Value, json};
use sim::{Cluster, IMAGE};

const CASE: Case = Case::new(OperationKind::Provision, 1);

fn database() -> Value {
    json!({ "engine": "postgresql", "server": "s1", "databases": ["shop"], "users": { "ann": { "databases": ["shop"] } } })
}

fn database_with(key: &str, value: Value) -> Value {
    let mut spec = database();
    spec[key] = value;
    spec
}

async fn create(cluster: &Cluster) -> Result<String> {
    request(cluster, Method::POST, "/v1/dbs", database()).await
}

async fn take_password(cluster: &Cluster, name: &str) -> String {
    let shown = cluster.send(Method::POST, &format!("/v1/dbs/{name}/passwords"), Value::Null).await.unwrap();
    shown["ann"].as_str().unwrap().to_owned()
}

async fn assert_succeeds(cluster: &Cluster, id: &str) {
    let ended = cluster.get(&format!("/v1/operations/{id}?wait=true")).await.unwrap();
    assert_eq!(ended["state"], "succeeded", "{ended}");
}

#[test]
fn a_database_gets_a_name_an_image_and_a_password() {
    CASE.shortened().kill_at_every_commit(converge_services, create, async |cluster, ended| {
        assert_eq!(ended.state, OperationState::Succeeded, "{ended:?}");
        converge_services(cluster).await;
        assert_eq!(running_pods(cluster), ["s1:postgresql1"]);
        let db = cluster.get("/v1/dbs/postgresql1").await.unwrap();
        assert!(db["spec"]["image"]["name"].as_str().unwrap().starts_with("app/postgresql:"), "{db}");
        assert_eq!(take_password(cluster, "postgresql1").await.len(), 24);
    });
}

#[test]
fn a_mistake_builds_nothing_and_a_failed_build_creates_nothing() {
    sim::test(1, async |cluster| {
        for (query, spec, kind) in [
            ("", database_with("server", json!("s9")), Kind::NotFound),
            ("", database_with("image", json!({ "name": "absent" })), Kind::NotFound),
            ("engine_version=9", database(), Kind::Usage),
            ("engine_version=17", database_with("image", json!({ "name": IMAGE })), Kind::Usage),
        ] {
            assert_eq!(cluster.send(Method::POST, &format!("/v1/dbs?{query}"), spec).await.unwrap_err().kind, kind);
        }
        let tried = cluster.send(Method::POST, "/v1/dbs?dry_run=true&engine_version=17", database()).await.unwrap();
        assert!(tried["building"] == true && tried["images"][0].as_str().unwrap().ends_with("-trixie"), "{tried}");
        assert_eq!(names(cluster, "/v1/images").await, [IMAGE]);
        cluster.server(1).fakes.builder.faults.fail("build", u32::MAX, DriverError::fatal("no mirror"));
        let ended = cluster.get(&format!("/v1/operations/{}?wait=true", create(cluster).await.unwrap())).await.unwrap();
        assert_eq!(ended["error"]["message"], "the image of postgresql could not be built");
        assert!(names(cluster, "/v1/dbs").await.is_empty());
    });
}

#[test]
fn default_names_avoid_other_requests_and_the_data_of_deleted_instances() {
    sim::test(1, async |cluster| {
        for id in <[_; 2]>::from(tokio::join!(create(cluster), create(cluster))) {
            assert_succeeds(cluster, &id.unwrap()).await;
        }
        converge_services(cluster).await;
        cluster.send(Method::DELETE, "/v1/dbs/postgresql1", Value::Null).await.unwrap();
        converge_services(cluster).await;
        post(cluster, "/v1/dbs", database()).await;
        assert_eq!(names(cluster, "/v1/dbs").await, ["postgresql2", "postgresql3"]);
    });
}

#[test]
fn a_repeated_request_keeps_the_image_and_the_passwords() {
    sim::test(1, async |cluster| {
        cluster.send(Method::PUT, "/v1/dbs/db", database_with("image", json!({ "name": IMAGE }))).await.unwrap();
        let first = take_password(cluster, "db").await;
        assert_eq!(cluster.send(Method::PUT, "/v1/dbs/db", database()).await.unwrap()["unchanged"], true);
        post(cluster, "/v1/dbs/db/set-password", json!({ "user": "ann" })).await;
        assert_ne!(take_password(cluster, "db").await, first);
    });
}

#[test]
fn a_stack_builds_default_images_and_an_export_can_omit_them() {
    sim::test(1, async |cluster| {
        let stack = json!({ "objects": [{ "kind": "db", "name": "db", "spec": database() }], "pull": "never" });
        assert_succeeds(cluster, &request(cluster, Method::PUT, "/v1/stacks/shop", stack.clone()).await.unwrap()).await;
        assert_eq!(cluster.send(Method::PUT, "/v1/stacks/shop", stack).await.unwrap()["unchanged"], true);
        for omits in [false, true] {
            let exported = cluster.get(&format!("/v1/stacks/shop/export?omit_defaults={omits}")).await.unwrap();
            assert_eq!(exported[0]["spec"]["image"].is_null(), omits);
        }
    });
}

#[test]
fn a_database_keeps_its_release_in_a_stack_and_on_its_kept_volume() {
    for (query, is_newest) in [("", true), ("&engine_version=15", false)] {
        sim::test(1, async move |cluster| {
            let image = async || cluster.get("/v1/dbs/db").await.unwrap()["spec"]["image"]["name"].take();
            let path = format!("/v1/dbs?name=db{query}");
            assert_succeeds(cluster, &request(cluster, Method::POST, &path, database()).await.unwrap()).await;
            converge_services(cluster).await;
            let first = image().await;
            assert_eq!(first.as_str().unwrap().ends_with("-trixie"), is_newest);
            cluster.send(Method::DELETE, "/v1/dbs/db", Value::Null).await.unwrap();
            converge_services(cluster).await;

            let tried = cluster.send(Method::POST, "/v1/dbs?name=db&dry_run=true", database()).await.unwrap();
            assert_eq!(tried["images"][0], first);
            let stack = json!({ "objects": [{ "kind": "db", "name": "db", "spec": database() }] });
            assert_succeeds(cluster, &request(cluster, Method::PUT, "/v1/stacks/shop", stack.clone()).await.unwrap()).await;
            assert_eq!(image().await, first);
            assert_eq!(cluster.send(Method::PUT, "/v1/stacks/shop", stack).await.unwrap()["unchanged"], true);
        });
    }
}

#[test]
fn omitted_ports_and_tls_get_defaults_and_given_ones_stay() {
    sim::test(2, async |cluster| {
        let stored = async |kind: &str, mut spec: Value| {
            spec["image"] = json!({ "name": IMAGE });
            let made = cluster.send(Method::POST, &format!("/v1/{kind}"), spec).await.unwrap();
            converge_services(cluster).await;
            cluster.get(&format!("/v1/{kind}/{}", made["name"].as_str().unwrap())).await.unwrap()["spec"].take()
        };
        assert_eq!(stored("dbs", database()).await["tls"]["mode"], "on");
        assert!(stored("dbs", database_with("tls", json!({ "mode": "off" }))).await["tls"].is_null());
        for (kind, spec, ports) in [
            ("lbs", json!({ "servers": ["s1"] }), json!([])),
            ("lbs", json!({ "servers": ["s1", "s2"] }), json!([80])),
            ("webservers", json!({ "server": "s1", "publish": [] }), json!([])),
            ("webservers", json!({ "server": "s1" }), json!([443])),
            ("webservers", json!({ "server": "s1" }), json!([])),
        ] {
            let spec = stored(kind, spec).await;
            assert_eq!(spec["publish"].as_array().unwrap().iter().map(|port| port["host"].clone()).collect::<Value>(), ports);
        }
    });
}

#[test]
fn a_job_keeps_the_source_of_its_apps_image() {
    sim::test(1, async |cluster| {
        super::fixtures::add_job(cluster, "old", 1).await;
        let choose = async |job: &str, from: Option<&str>| {
            cluster.send(Method::POST, "/v1/images:app?dry_run=true", json!({ "app": "nginx", "job": job, "from": from })).await
        };
        assert_eq!(choose("new", Some("packages")).await.unwrap()["chosen"], "packages");
        assert_eq!(choose("old", None).await.unwrap()["chosen"], "image");
        assert_eq!(choose("old", Some("packages")).await.unwrap_err().kind, Kind::Conflict);
        assert_eq!(names(cluster, "/v1/images").await, [IMAGE]);
    });
}
