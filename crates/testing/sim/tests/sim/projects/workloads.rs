//! Tests that the containers, jobs and volumes of a project are separate from those of other projects.

use crate::commands::harness::{Lab, TIMEOUT, advance, block_on, eventually, fails, ok, run_with_stdin, with_tiny, words};
use api::view::ContainerView;
use futures_util::StreamExt as _;
use serde_json::{Value, json};
use std::time::Duration;

fn with_projects(body: impl FnOnce(&Lab) + Send + 'static) {
    with_tiny(2, |lab| {
        for line in ["project add shop", "project add blog", "image share tiny"] {
            ok(lab, line);
        }
        body(lab);
    });
}

/// Creates objects of several kinds, whose names start with `stem`.
fn fill(lab: &Lab, project: &str, stem: &str) {
    for kind in ["secret", "config"] {
        run_with_stdin(lab, &format!("--project {project} {kind} add {stem}"), project).assert_code(0);
    }
    for line in [
        "volume add @ --server s1",
        "run -d --name @ --server s1 -v @:/data --secret @ tiny /bin/sleep 600",
        "job add tiny 2 --name @-job --after @ -- /bin/sleep 600",
        "job upgrade @-job -e A=1 --monitor 1s",
        "create @-old tiny",
    ] {
        ok(lab, &format!("--project {project} {}", line.replace('@', stem)));
    }
}

fn names(lab: &Lab, project: &str) -> Vec<String> {
    lab.get::<Vec<ContainerView>>(&["--project", project, "ls"]).into_iter().map(|view| view.name).collect()
}

/// Returns the stored name of a container outside the default project.
fn stored_name(lab: &Lab, local: &str) -> String {
    let token = ok(lab, "token create --role admin").stdout.trim().to_owned();
    let (_, text) = Client { lab, project: "*", token }.send("GET", "/v1/containers", &Value::Null);
    let all: Vec<ContainerView> = api::json::from_str(&text).unwrap();
    all.into_iter().map(|view| view.name).find(|name| name.ends_with(&format!("--{local}"))).unwrap()
}

pub struct Client<'a> {
    pub lab: &'a Lab,
    pub project: &'static str,
    pub token: String,
}

impl<'a> Client<'a> {
    pub fn owner(lab: &'a Lab, project: &'static str) -> Self {
        ok(lab, &format!("user add {project}-owner"));
        ok(lab, &format!("user grant {project}-owner owner --project {project}"));
        let token = ok(lab, &format!("token create --user {project}-owner")).stdout.trim().to_owned();
        Self { lab, project, token }
    }

    /// Returns the status and the body. A stream is read until it pauses.
    pub fn send(&self, method: &str, path: &str, body: &Value) -> (u16, String) {
        let request = http::Request::builder().method(method).uri(path).header(api::project::HEADER, self.project);
        let request = request.header("authorization", format!("Bearer {}", self.token));
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let response = exchange(&self.lab.cluster.root, request, body);
        (response.status().as_u16(), response.into_body())
    }
}

/// Sends a request, and reads the response until it ends or pauses.
pub fn exchange(server: &wire::client::Client, request: http::request::Builder, body: String) -> http::Response<String> {
    block_on(async {
        let (head, body) = server.forward(request.body(body.into()).unwrap()).await.unwrap().into_parts();
        let (mut chunks, mut bytes) = (body.into_data_stream(), Vec::new());
        while let Ok(Some(chunk)) = tokio::time::timeout(Duration::from_millis(50), chunks.next()).await {
            bytes.extend_from_slice(&chunk.unwrap());
        }
        http::Response::from_parts(head, String::from_utf8_lossy(&bytes).into_owned())
    })
}

#[test]
fn two_projects_use_the_same_names() {
    with_projects(|lab| {
        let all = ["web", "web-old", "web-job/1", "web-job/2"];
        for project in ["default", "shop"] {
            fill(lab, project, "web");
            eventually(TIMEOUT, "the project lists its own containers", || names(lab, project) == all);
        }
        let pods = Vec::from_iter(lab.pods("s1").into_iter().filter(|pod| pod.hostname == "web"));
        assert_ne!(pods[0].containers[0].mounts[0].source, pods[1].containers[0].mounts[0].source);
        for line in ["show web", "why web", "job show web-job", "volume list", "events", "operation list", "restart web"] {
            let out = ok(lab, &format!("--project shop {line}")).to_string();
            assert!(out.contains("web") && !out.contains("--web"), "{out}");
        }
        fails(lab, "--project shop job show web-jbo", 3, "did you mean web-job?");
        for line in ["job delete web-job", "rename web site", "prune --force", "job add tiny 1 -- /bin/sleep 600"] {
            ok(lab, &format!("--project shop {line}"));
        }
        eventually(TIMEOUT, "the changes are made", || names(lab, "shop") == ["site", "tiny/1"]);
        assert_eq!(names(lab, "default"), all);
    });
}

#[test]
fn no_request_refers_to_another_project() {
    with_projects(|lab| {
        fill(lab, "shop", "theirs");
        let stored = stored_name(lab, "theirs");
        for project in ["default", "blog"] {
            fill(lab, project, "own");
            for line in [
                "create x tiny -v @:/data",
                "create x tiny --secret @",
                "create x tiny --after @",
                "create x tiny --network @",
                "create x tiny --volumes-from @",
                "job add @ 1 --name x",
                "job upgrade own-job --secret @",
                "volume clone @ x",
                "volume clone own @-x",
                "rename own-old @-x",
                "logs @",
                "stop @",
            ] {
                let out = lab.roost(&words(&format!("--project {project} {}", line.replace('@', &stored))));
                assert!(out.code != 0 && out.stderr.contains("reserved for projects"), "{out}");
            }
            let request = json!({"server": "s2", "name": format!("{stored}-x")});
            let (_, text) = Client::owner(lab, project).send("POST", "/v1/containers/own/transfer", &request);
            assert!(text.contains("reserved for projects"), "{text}");
            fails(lab, &format!("--project {project} volume clone theirs x"), 3, "no volume theirs");
        }
    });
}

#[test]
fn an_owner_does_not_get_root_through_a_running_container() {
    with_projects(|lab| {
        ok(lab, "--project shop run -d --name plain tiny /bin/sleep 600");
        ok(lab, "--project shop run -d --name root --privileged tiny /bin/sleep 600");
        let owner = Client::owner(lab, "shop");
        for (method, path, body) in [
            ("POST", "plain/exec", json!({"command": ["sh"], "privileged": true})),
            ("POST", "root/exec", json!({"command": ["sh"]})),
            ("POST", "root/attach", json!({})),
            ("GET", "root/archive?path=/", Value::Null),
        ] {
            assert_eq!(owner.send(method, &format!("/v1/containers/{path}"), &body).0, 403, "{path}");
        }
    });
}

#[test]
fn no_get_route_names_an_object_of_another_project() {
    with_projects(|lab| {
        let revision = block_on(lab.cluster.root.get::<Value>("/v1/objects")).unwrap()["revision"].clone();
        for (project, stem) in [("default", "zqcanary"), ("shop", "zqcanary"), ("blog", "own")] {
            fill(lab, project, stem);
        }
        advance(TIMEOUT);
        let owner = Client::owner(lab, "blog");
        let document: Value = block_on(lab.cluster.root.get("/v1/openapi.json")).unwrap();
        let mut paths =
            std::collections::BTreeSet::from([format!("/v1/changes?from={revision}"), "/v1/events?follow=true".to_owned()]);
        for (pattern, _) in document["paths"].as_object().unwrap().iter().filter(|(_, methods)| methods.get("get").is_some()) {
            // The misspelt name invites suggestions.
            for name in ["own", "own-job", "zqcanray", "s1", "default", "tiny"] {
                let pattern = pattern.replace("{kind}", "container");
                let path =
                    Vec::from_iter(pattern.split('/').map(|part| if part.starts_with('{') { name } else { part })).join("/");
                paths.extend([format!("{path}?watch=true"), path]);
            }
        }
        let mut with_own = 0;
        for path in paths.iter().filter(|path| !path.starts_with("/v1/join")) {
            advance(Duration::from_millis(100));
            let (status, text) = owner.send("GET", path, &Value::Null);
            assert!(status != 429 && !text.contains("zqcanary") && !text.contains(api::Name::MASKED), "{path}: {text}");
            with_own += usize::from(status == 200 && text.contains("own-job"));
        }
        assert!(with_own >= 10, "only {with_own} responses show the project's own job");
    });
}
