//! Sends requests to each of the manager's APIs with one role.

use super::{forms, planting::mark};
use crate::{
    commands::harness::{Lab, advance, block_on, ok},
    projects::workloads::exchange,
};
use api::{cluster::console::SOCKET_NAME, path::REGISTRY_PORT};
use serde_json::{Value, json};
use std::time::Duration;
use wire::client::Client;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Api {
    Roost,
    Kubernetes,
    Docker,
    Registry,
    Discovery,
    Console,
}

impl Api {
    pub fn request(self, method: &str, path: impl Into<String>) -> Request {
        let body = if matches!(method, "GET" | "DELETE") { "" } else { "{}" };
        Request { api: self, method: method.to_owned(), path: path.into(), body: body.to_owned() }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    pub api: Api,
    pub method: String,
    pub path: String,
    pub body: String,
}

impl Request {
    pub fn with(self, body: &Value) -> Self {
        Self { body: body.to_string(), ..self }
    }

    /// Replaces `@` with the start of a name.
    pub fn naming(&self, stem: &str) -> Self {
        Self { path: self.path.replace('@', stem), body: self.body.replace('@', stem), ..self.clone() }
    }
}

pub struct Caller {
    pub project: &'static str,
    pub role: &'static str,
    token: String,
    /// The cookie of the console's session. It is empty if the role cannot sign in.
    cookie: String,
    manager: Client,
    registry: Client,
    console: Client,
}

/// Creates a service account and returns its token. The one named `bound-account` has every right in its namespace.
fn account_token(lab: &Lab, project: &str, name: &str) -> String {
    let create = |base: &str, rest: &str, body: Value| -> Value {
        block_on(lab.cluster.root.send(http::Method::POST, &format!("/{base}/v1/namespaces/{project}/{rest}"), &body)).unwrap()
    };
    create("api", "serviceaccounts", json!({"metadata": {"name": name}}));
    if name == "bound-account" {
        let (role, subject) =
            (json!({"kind": "ClusterRole", "name": "cluster-admin"}), json!({"kind": "ServiceAccount", "name": name}));
        let binding = json!({"metadata": {"name": name}, "roleRef": role, "subjects": [subject]});
        create("apis/rbac.authorization.k8s.io", "rolebindings", binding);
    }
    create("api", &format!("serviceaccounts/{name}/token"), json!({"spec": {}}))["status"]["token"].as_str().unwrap().to_owned()
}

impl Caller {
    pub fn new(lab: &Lab, project: &'static str, role: &'static str) -> Self {
        let flags = match role {
            "account" | "bound-account" => return Self::with_token(lab, project, role, account_token(lab, project, role)),
            "admin" | "read" | "metrics" => format!("--role {role}"),
            "deploy" => format!("--project {project} --role deploy:{}-job", mark(project)),
            "stack" => format!("--project {project} --stack {}-stack", mark(project)),
            _ => {
                ok(lab, &format!("user add {project}-{role}"));
                let place = if role == "auditor" { String::new() } else { format!("--project {project} ") };
                ok(lab, &format!("{place}user grant {project}-{role} {role}"));
                format!("--user {project}-{role}")
            }
        };
        Self::with_token(lab, project, role, ok(lab, &format!("token create {flags}")).text().to_owned())
    }

    fn with_token(lab: &Lab, project: &'static str, role: &'static str, token: String) -> Self {
        let server = lab.server("s1");
        let (registry, console) = block_on(async {
            let registry = Client::tls((server.machine.address, REGISTRY_PORT).into(), server.role.identity()).unwrap();
            (registry, Client::unix(server.layout.run().join(SOCKET_NAME)))
        });
        let sign_in = http::Request::post("/sign-in").header("sec-fetch-site", "same-origin");
        let response = exchange(&console, sign_in, format!("token={token}"));
        let cookie = response.headers().get("set-cookie").and_then(|value| value.to_str().ok()?.split(';').next());
        let cookie = cookie.unwrap_or_default().to_owned();
        Self { project, role, token, cookie, manager: lab.cluster.root.clone(), registry, console }
    }

    /// Returns the status and the body of the response. A form of the console is opened first, and its page is part of the result.
    pub fn send(&self, request: &Request) -> (u16, String) {
        if (request.api, request.method.as_str()) != (Api::Console, "POST") {
            return self.exchange(request);
        }
        let (_, form) = self.exchange(&Api::Console.request("GET", &request.path));
        let (status, preview) = self.exchange(&Request { body: forms::filled(&form), ..request.clone() });
        (status, form + &preview)
    }

    /// Sends one request, after waiting out any rate limit.
    fn exchange(&self, request: &Request) -> (u16, String) {
        for _ in 0..5 {
            let head = http::Request::builder().method(request.method.as_str()).uri(request.path.as_str());
            let head = match request.api {
                Api::Console => head.header("cookie", self.cookie.as_str()).header("sec-fetch-site", "same-origin"),
                _ => head.header("authorization", format!("Bearer {}", self.token)).header(api::project::HEADER, self.project),
            };
            let (server, head) = match request.api {
                Api::Roost | Api::Docker | Api::Discovery => (&self.manager, head),
                Api::Kubernetes if request.method != "PATCH" => (&self.manager, head),
                Api::Kubernetes => (&self.manager, head.header("content-type", "application/merge-patch+json")),
                Api::Registry => (&self.registry, head.header("content-type", "application/vnd.oci.image.manifest.v1+json")),
                Api::Console => (&self.console, head),
            };
            let response = exchange(server, head, request.body.clone());
            // The console shows the API's refusal within a page, and the Docker API gives it another status.
            let shows_limit =
                matches!(request.api, Api::Console | Api::Docker) && response.body().contains("has sent too many requests");
            if response.status().as_u16() != 429 && !shows_limit {
                return (response.status().as_u16(), response.into_body());
            }
            advance(Duration::from_secs(60));
        }
        panic!("{request:?} stays rate-limited");
    }
}
