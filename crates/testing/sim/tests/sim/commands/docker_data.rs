//! Tests that Docker's clients neither lose nor duplicate the data that other entrances know about.

use super::{
    compose::{compose, project},
    harness::{Lab, TIMEOUT, advance, block_on, eventually, ok, with_tiny},
};
use http::Method;
use serde_json::{Value, json};
use std::time::Duration;

/// Sends a request to the Docker API of `s1`, asserts its status, and returns its body.
#[track_caller]
pub fn docker(lab: &Lab, status: u16, (method, path): (Method, &str), body: &Value) -> Value {
    let (path, body) = (format!("{}{path}", api::docker::PATH), if body.is_null() { String::new() } else { body.to_string() });
    let (given, answer) = block_on(lab.cluster.root.relay(method, &path, body.into())).unwrap();
    assert_eq!(given.as_u16(), status, "{path}: {}", String::from_utf8_lossy(&answer));
    serde_json::from_slice(&answer).unwrap_or_default()
}

/// Returns the query with one filter that is `true`.
pub fn filter(key: &str) -> String {
    format!("filters=%7B%22{key}%22%3A%5B%22true%22%5D%7D")
}

/// Creates a container of the image `tiny` with these further fields.
#[track_caller]
fn create(lab: &Lab, status: u16, name: &str, mut fields: Value) -> Value {
    (fields["Image"], fields["Cmd"]) = (json!("tiny"), json!(["/bin/sleep", "600"]));
    docker(lab, status, (Method::POST, &format!("/containers/create?name={name}")), &fields)
}

#[track_caller]
fn start(lab: &Lab, name: &str) {
    docker(lab, 204, (Method::POST, &format!("/containers/{name}/start")), &Value::Null);
}

#[test]
fn a_container_that_gains_a_port_goes_to_its_volume() {
    with_tiny(2, |lab| {
        create(lab, 201, "old", json!({"Labels": {"roost.server": "s2"}, "HostConfig": {"Binds": ["rows:/data"]}}));
        start(lab, "old");
        lab.write("old", "/data/table", "rows");
        let host = json!({"Binds": ["rows:/data"], "PortBindings": {"80/tcp": [{"HostPort": "8081"}]}});
        let created = create(lab, 201, "new", json!({"HostConfig": host}));
        assert!(created["Warnings"].to_string().contains("runs with its volumes on s2"), "{created}");
        ok(lab, "rm -f old");
        start(lab, "new");
        assert_eq!(lab.read("new", "/data/table").unwrap(), "rows");
    });
}

#[test]
fn anonymous_volumes_are_created_where_a_port_would_be_published() {
    with_tiny(3, |lab| {
        for name in ["one", "two", "three"] {
            create(lab, 201, name, json!({"Volumes": {"/data": {}}}));
            assert_eq!(lab.container(name).server.unwrap().as_str(), "s1");
        }
    });
}

#[test]
fn a_prune_of_containers_keeps_anonymous_volumes() {
    with_tiny(1, |lab| {
        for (name, flags) in [("kept", "-v /data"), ("plain", "")] {
            ok(lab, &format!("run -d --name {name} --stop-timeout 0 {flags} tiny /bin/sleep 600"));
            ok(lab, &format!("stop {name}"));
        }
        docker(lab, 200, (Method::POST, "/containers/prune"), &Value::Null);
        assert_eq!(Vec::from_iter(lab.containers().into_iter().map(|one| one.name)), ["kept"]);
    });
}

#[test]
fn one_compose_program_at_a_time_runs_a_project() {
    with_tiny(1, |lab| {
        project(lab, &[("db", "volumes: ['data:/data']")], "volumes: {data: }");
        let labels = json!({
            "com.docker.compose.project": "shop", "com.docker.compose.service": "db", "com.docker.compose.oneoff": "False",
        });
        create(lab, 201, "shop-db-1", json!({"Labels": labels}));
        start(lab, "shop-db-1");
        assert!(compose(lab, "up -d", 4).stderr.contains("Docker Compose runs the project shop"));
        assert_eq!(lab.pods("s1").len(), 1);

        ok(lab, "rm -f shop-db-1");
        compose(lab, "up -d", 0);
        let instance = lab.pod("shop-db/1").unwrap().id;
        let refusal = create(lab, 409, "successor", json!({"Labels": labels}));
        assert!(refusal.to_string().contains("a stack runs the project shop"), "{refusal}");
        assert_eq!(Vec::from_iter(lab.pods("s1").iter().map(|pod| pod.id)), [instance]);
    });
}

#[test]
fn a_service_is_not_constrained_away_from_its_anonymous_volume() {
    with_tiny(2, |lab| {
        let on = |server: &str| format!("volumes: [/own], deploy: {{placement: {{constraints: [node.hostname == {server}]}}}}");
        project(lab, &[("db", &on("s1"))], "");
        compose(lab, "up -d", 0);
        advance(Duration::from_secs(5));
        let instance = lab.container("shop-db/1").id;
        project(lab, &[("db", &on("s2"))], "");
        let refused = compose(lab, "up -d", 6);
        assert!(refused.stderr.contains("shop-db/1 has its data on s1"), "{refused}");
        assert_eq!(lab.container("shop-db/1").id, instance);
    });
}

#[test]
fn the_anonymous_volumes_of_a_service_are_named_before_they_are_deleted() {
    with_tiny(1, |lab| {
        project(lab, &[("db", "volumes: [/anonymous]")], "");
        for line in ["down -v", "rm -fsv db"] {
            compose(lab, "up -d", 0);
            eventually(TIMEOUT, "the volume is reported", || ok(lab, "volume list -q").stdout.contains("shop-db.1."));
            let volume = ok(lab, "volume list -q").text().to_owned();
            let output = compose(lab, line, 0);
            assert!(output.stderr.contains(&format!("this also deletes volume {volume} on s1")), "{output}");
            advance(Duration::from_secs(5));
            assert_eq!(ok(lab, "volume list -q").stdout, "");
        }
    });
}
