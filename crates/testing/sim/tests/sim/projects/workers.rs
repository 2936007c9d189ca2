//! Tests that a worker runs instances, but has no other rights and no other secrets.

use api::{
    Error, InstanceId, Result,
    identity::{AGENT_SIGN_IN_PATH, AGENT_TOKEN_PATH},
    path,
    view::Token,
};
use http::{Method, StatusCode};
use serde_json::{Value, json};
use sim::{Cluster, IMAGE, cluster::Server};
use std::{fs, path::Path, time::Duration};
use wire::{client::Client, encryption::Keys};

/// The routes of the manager that the agent of any worker uses. Its other routes need an instance or an endpoint.
const OWN: &str = "version agent/hello agent/assignment agent/assignment/updates agent/calls agent/calls/{call} \
    agent/key agent/renew agent/report agent/report/updates agent/leases agent/leader agent/trust";
/// The prefixes of the routes that ignore certificates.
const OPEN: [&str; 5] = [path::JOIN, api::cluster::install::BINARY, "/v1/login", "/v1/sign-in", "/.well-known"];

async fn join_worker(cluster: &Cluster, number: u8) -> Server {
    let token: Token = cluster.root.post(path::TOKENS, &json!({ "worker": true })).await.unwrap();
    let worker = cluster.join_with_token(&token.token.unwrap(), number).await.unwrap();
    worker.power_on();
    cluster.advance(Duration::from_secs(3)).await;
    worker
}

async fn set_worker(cluster: &Cluster, name: &str, worker: bool) -> Result<Value> {
    cluster.send(Method::PATCH, &format!("/v1/servers/{name}"), json!({ "worker": worker })).await
}

fn client(from: &Server, to: &Server, port: u16) -> Client {
    Client::tls_to((to.machine.address, port).into(), from.role.identity(), &to.name).unwrap()
}

async fn status(client: &Client, method: &str, route: &str) -> StatusCode {
    // These handlers read the instance from the body before they refuse.
    let body = if [AGENT_TOKEN_PATH, AGENT_SIGN_IN_PATH, api::spec::service_account::AGENT_TOKENS_PATH].contains(&route) {
        json!({ "instance": InstanceId(1), "audience": "roost-api", "site": "example.com", "token": "none" }).to_string()
    } else {
        String::new()
    };
    client.relay(method.to_uppercase().parse().unwrap(), route, body.into()).await.unwrap().0
}

/// Returns the contents of all files at or below a path.
fn contents(path: &Path) -> String {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| contents(&entry.path())).collect(),
        Err(_) if path.is_file() => String::from_utf8_lossy(&fs::read(path).unwrap()).into_owned(),
        Err(_) => String::new(),
    }
}

fn keys(server: &Server) -> Keys {
    Keys::load(&server.layout.state().join("agent/secrets.key")).unwrap()
}

#[test]
fn a_worker_is_refused_on_every_route_but_its_own() {
    sim::test_with_managers(3, 3, async |cluster| {
        let (worker, document) = (join_worker(cluster, 4).await, cluster.get("/v1/openapi.json").await.unwrap());
        let [leader, follower] = [cluster.leader(), cluster.leader() % 3 + 1]
            .map(|number| client(&worker, cluster.server(number), path::MANAGER_PORT));
        let mut refused = 0;
        for (route, item) in document["paths"].as_object().unwrap() {
            let is_own = OWN.split_whitespace().any(|own| route.strip_prefix("/v1/") == Some(own));
            if is_own || OPEN.iter().any(|open| route.starts_with(open)) {
                continue;
            }
            let numbered = route.replace("/agent/projects/{project}", "/agent/projects/0");
            let filled =
                numbered.split('/').map(|part| if part.starts_with('{') { "s1" } else { part }).collect::<Vec<_>>().join("/");
            for method in ["get", "put", "post", "patch", "delete"].into_iter().filter(|method| item.get(*method).is_some()) {
                assert_eq!(status(&leader, method, &filled).await, StatusCode::FORBIDDEN, "{method} {route}");
                if !route.starts_with("/v1/agent/") {
                    assert_eq!(status(&follower, method, &filled).await, StatusCode::FORBIDDEN, "{method} {route}");
                }
                refused += 1;
                cluster.advance(Duration::from_millis(100)).await;
            }
        }
        assert!(refused > 100, "{refused}");
        assert_eq!(status(&follower, "get", path::AGENT_HEARD).await, StatusCode::FORBIDDEN);
        assert_eq!(status(&leader, "patch", "/v1/servers/s4").await, StatusCode::FORBIDDEN);
        assert_eq!(leader.get::<Value>("/v1/servers/s4").await.unwrap()["liveness"], "alive");
        let promoted = cluster.send(Method::POST, "/v1/servers/s4/promote", Value::Null).await;
        assert!(promoted.unwrap_err().message.contains("is a worker"));
        assert_eq!(status(&leader, "delete", "/v1/servers/s4?force=true").await, StatusCode::OK);
    });
}

#[test]
fn the_manager_and_the_agents_follow_a_change_of_rights() {
    sim::test(2, async |cluster| {
        let (first, second) = (cluster.server(1), cluster.server(2));
        let [manager, agent] = [path::MANAGER_PORT, path::AGENT_PORT].map(|port| client(second, first, port));
        assert!(set_worker(cluster, "s1", true).await.unwrap_err().message.contains("cannot be a worker"));
        let mut events = manager.get_lines::<Value>("/v1/events?follow=true").await.unwrap();
        set_worker(cluster, "s2", true).await.unwrap();
        let closed = async { while let Some(Ok(_)) = events.next().await {} };
        tokio::time::timeout(Duration::from_secs(3), closed).await.unwrap();
        cluster.advance(Duration::from_secs(3)).await;
        assert!(manager.get::<Value>(path::JOBS).await.unwrap_err().message.contains("s2 is a worker"));
        for route in
            "instances/1/exec instances/1/archive member manager trust report uploads volumes:send images:pull".split(' ')
        {
            for method in ["get", "put", "post", "delete"] {
                assert_eq!(status(&agent, method, &format!("/v1/{route}")).await, StatusCode::FORBIDDEN, "{method} {route}");
            }
        }
        assert_eq!(status(&agent, "delete", "/v1/blobs/none").await, StatusCode::FORBIDDEN);
        assert_eq!(status(&agent, "get", "/v1/blobs/none").await, StatusCode::FORBIDDEN);
        let posing =
            Client::tls_to_manager((second.machine.address, path::AGENT_PORT).into(), first.role.identity(), None).unwrap();
        assert!(posing.get::<Value>(path::REPORT).await.is_err());
        assert!(!keys(second).has(&keys(first).ids()));

        set_worker(cluster, "s2", false).await.unwrap();
        cluster.advance(Duration::from_secs(3)).await;
        manager.get::<Value>(path::JOBS).await.unwrap();
        agent.get::<Value>(path::REPORT).await.unwrap();
        assert_eq!(keys(second).ids(), keys(first).ids());
    });
}

#[test]
fn a_worker_has_only_its_own_key_and_secrets_also_after_a_rotation() {
    sim::test(3, async |cluster| {
        let worker = cluster.server(3);
        for (name, value) in [("s2", "c3dvcmRmaXNo"), ("s3", "aHVudGVyMg==")] {
            set_worker(cluster, name, true).await.unwrap();
            cluster.send(Method::PUT, &format!("/v1/secrets/of-{name}"), json!({ "value": value })).await.unwrap();
            let files = json!([{ "path": "/run/secrets/db", "from": { "secret": format!("of-{name}") } }]);
            let template =
                json!({ "containers": [{ "name": "main", "image": { "name": IMAGE }, "files": files, "restart": "always" }] });
            let spec = json!({ "name": format!("on-{name}"), "server": name, "template": template, "power": "on", "created": 0 });
            cluster.send(Method::POST, path::CONTAINERS, json!({ "spec": spec })).await.unwrap();
        }
        let mut former = Vec::new();
        for _ in 0..2 {
            let is_readable = || contents(&worker.layout.run()).contains("hunter2");
            cluster.wait_until(async || is_readable().then_some(()).ok_or_else(|| Error::failed("no secret yet"))).await.unwrap();
            let disk = contents(&worker.layout.state()) + &contents(&worker.layout.run());
            let [shared, other] = [1, 2].map(|number| keys(cluster.server(number)).newest().unwrap().to_hex());
            assert!(disk.contains("secret/of-s3"));
            for foreign in ["secret/of-s2", "swordfish", shared.as_str(), other.as_str()] {
                assert!(!disk.contains(foreign), "{foreign}");
            }
            let own = keys(worker).ids();
            assert!(own.len() == 1 && own != former, "{own:?}");
            former = own;
            cluster.send(Method::POST, "/v1/keyring/rotate", Value::Null).await.unwrap();
            cluster.advance(Duration::from_secs(10)).await;
            worker.power_off();
            worker.power_on();
        }
    });
}

#[test]
fn a_worker_fetches_an_image_only_for_an_instance() {
    sim::test(1, async |cluster| {
        let worker = join_worker(cluster, 2).await;
        let agent = client(&worker, cluster.server(1), path::AGENT_PORT);
        let image = cluster.get(&format!("{}/{}", path::IMAGES, path::segment(IMAGE))).await.unwrap();
        let blob = format!("{}/{}", path::BLOBS, path::segment(image["digest"].as_str().unwrap()));
        assert_eq!(status(&agent, "get", &blob).await, StatusCode::FORBIDDEN);
        let template = json!({ "containers": [{ "name": "main", "image": { "name": IMAGE } }] });
        let spec = json!({ "name": "web", "server": "s2", "template": template, "power": "on", "created": 0 });
        cluster.send(Method::POST, path::CONTAINERS, json!({ "spec": spec })).await.unwrap();
        cluster.advance(Duration::from_secs(3)).await;
        assert_eq!(status(&agent, "get", &blob).await, StatusCode::OK);
    });
}
