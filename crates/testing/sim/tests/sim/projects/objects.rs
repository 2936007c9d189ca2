//! Calls every route that names an object with an object of another project, and compares the answer with that for a missing one.

use super::situations::{put, root, with_shop};
use crate::commands::harness::{Lab, TIMEOUT, advance, block_on, ok, words};
use api::{cluster::access::Link, project::ProjectView};
use http::{Method, StatusCode};
use serde_json::Value;
use std::collections::BTreeSet;
use wire::client::Client;

/// The collections whose objects belong to the whole cluster. Any other one needs an object in [`fill`].
const CLUSTER_WIDE: [&str; 12] =
    ["agent", "cluster", "drill", "fleets", "metrics", "pools", "projects", "servers", "shares", "tokens", "users", "vips"];

/// The collections whose objects are created with `PUT`, each after those that it refers to.
pub const SPECS: &[(&str, &str)] = &[
    ("apps", r#"{"name": "theirs", "app": "demo", "generation": 1}"#),
    ("autoscalers", r#"{"max": 2, "cpu": 50}"#),
    ("backups", r#"{"subject": {"kind": "volume", "name": "theirs"}, "to": "/backups", "passphrase": SECRET, "paused": true}"#),
    ("configs", r#"{"text": "hunter2"}"#),
    ("dbs", r#"{"engine": "mysql", "server": "s1", "image": {"name": "tiny"}, "replication": SECRET}"#),
    ("endpoints", r#"{"server": "s1", "address": "10.0.1.200", "image": {"name": "tiny"}}"#),
    ("lbs", r#"{"servers": ["s1"], "image": {"name": "tiny"}, "port": 80}"#),
    ("manifests", r#"{"document": {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "theirs"}}}"#),
    ("networks", "{}"),
    ("policies", r#"{"selector": [{"key": "app", "values": ["theirs"]}], "ingress": []}"#),
    ("rules", r#"{"action": "allow", "from": "default", "to": "theirs"}"#),
    ("secrets", "SECRET"),
    ("stacks", r#"{"objects": [{"kind": "config", "name": "part", "spec": {"text": "hunter2"}}]}"#),
    ("vservices", r#"{"ports": [{"port": 80}]}"#),
    ("channels", r#"{"type": "slack", "url": "http://127.0.0.1:9/in"}"#),
    ("webhooks", r#"{"url": "http://127.0.0.1:9/in", "secret": SIGNING, "events": ["server"]}"#),
    ("webservers", r#"{"server": "s1", "image": {"name": "tiny"}}"#),
    ("sites", r#"{"backend": "job:theirs:80"}"#),
];

/// The body that puts a job. [`fill`] creates its job with the command line.
const JOB: (&str, &str) = (
    "jobs",
    r#"{"definition": {"template": {"containers": [{"name": "main", "image": {"name": "tiny"}, "command": ["/bin/true"]}]}}}"#,
);

/// Valid bodies by the end of the route, where `{}` is not one.
const BODIES: &[(&str, &str)] = &[
    ("/address", r#"{"address": "10.0.1.77"}"#),
    ("/clone", r#"{"name": "copy"}"#),
    ("/commit", r#"{"image": "copy"}"#),
    ("/directories", r#"{"directories": [{"path": "data"}]}"#),
    ("/down", r#"{"compose_project": "theirs", "services": ["theirs"]}"#),
    ("/exec", r#"{"command": ["/bin/true"]}"#),
    ("/failover", r#"{"accept_loss": 1000}"#),
    ("/follow", r#"{"follow": true}"#),
    ("/get", r#"{"app": "unknown", "dry_run": true}"#),
    ("/grant", r#"{"user": "app", "database": "app"}"#),
    ("/install", r#"{"app": "unknown", "dry_run": true}"#),
    ("/limits", r#"{"pids": 100}"#),
    ("/lbs/{name}/move", r#"{"servers": ["s2"]}"#),
    ("/webservers/{name}/move", r#"{"servers": ["s2"]}"#),
    ("/move", r#"{"to": "s2"}"#),
    ("/names", r#"{"source": "mine", "keys": {}}"#),
    ("/networks", r#"{"attachment": {"network": "default"}}"#),
    ("/offers", r#"{"service": {"name": "web", "offer": {"port": 80}}}"#),
    ("/placement", r#"{"service": "web", "job": "theirs", "placement": {"servers": ["s2"]}, "volumes": ["theirs"]}"#),
    ("/power", r#"{"action": "stop", "jobs": ["theirs"]}"#),
    ("/publish", r#"{"port": {"host": 8000, "container": 80}}"#),
    ("/rename", r#"{"to": "copy"}"#),
    ("/scale", r#"{"count": 2}"#),
    ("/set-password", r#"{"user": "app"}"#),
    ("/share", r#"{"shared": true}"#),
    ("/tag", r#"{"to": "copy"}"#),
    ("/transfer", r#"{"server": "s2", "name": "copy"}"#),
    ("/upgrade", r#"{"image": "tiny"}"#),
];

/// Required queries by the end of the route.
const QUERIES: &[(&str, &str)] = &[
    ("/volumes/{volume}/archive", "?server=absent"),
    ("/archive", "?path=/etc"),
    ("/drop", "?database=app"),
    ("/image", "?engine_version=11"),
    ("/services/{name}", "?kind=service"),
];

fn with_secrets(spec: &str) -> String {
    spec.replace("SECRET", r#"{"value": "YSBsb25nIHBhc3NwaHJhc2U="}"#)
        .replace("SIGNING", r#"{"value": "d2hzZWNfQUFBQUFBQUFBQUFBQUFBQUFBQUFBQUFBQUFBQUFBQUE="}"#)
}

/// Returns the name that [`fill`] uses in a collection. Workloads cannot share a name.
pub fn name_in(collection: &str) -> &'static str {
    match collection {
        "containers" => "box",
        "dbs" => "db",
        "endpoints" => "dns",
        "lbs" | "chains" => "lb",
        "manifests" => "serviceaccount-theirs",
        "sites" => "theirs.example",
        "webservers" => "front",
        _ => "theirs",
    }
}

/// Creates the project `blog` with an object of each kind, and returns root's client for it.
pub fn fill(lab: &Lab) -> Client {
    ok(lab, "project add blog");
    for line in [
        "image tag tiny theirs",
        "volume add theirs --server s1",
        "volume snapshot theirs first",
        "job add tiny 1 --name theirs -- /bin/sleep 600",
        "run -d --name box --server s1 tiny /bin/sleep 600",
        "snapshot box first",
        "push box s2:pushed",
        "alert silence theirs --for 1h",
        "service publish theirs 192.0.2.9:80",
    ] {
        root(lab, &format!("--project blog {line}")).assert_code(0);
    }
    for (collection, spec) in SPECS {
        let spec: Value = api::json::from_str(&with_secrets(spec)).unwrap();
        put(lab, "blog", &format!("/v1/{collection}/{}", name_in(collection)), &spec);
    }
    advance(TIMEOUT);
    lab.cluster.root.in_project(Some(&"blog".parse().unwrap()))
}

/// Returns the local name, the stored name and the ids of the object in a collection. Fails if the object does not exist.
fn names(blog: &Client, prefix: &str, collection: &str) -> Vec<String> {
    let get = |route: String| block_on(blog.get::<Value>(&route)).unwrap_or_else(|error| panic!("{route}: {error}"));
    let view = match collection {
        "operations" | "transfers" | "services" => get(format!("/v1/{collection}")).as_array().unwrap()[0].clone(),
        "logs" | "objects" | "why" => get("/v1/jobs/theirs".to_owned()),
        "alerts" => get("/v1/alerts/silences".to_owned())[0].take(),
        "chains" => get("/v1/lbs/lb".to_owned()),
        _ => get(format!("/v1/{collection}/{}", name_in(collection))),
    };
    let local = if matches!(collection, "alerts" | "operations" | "transfers") {
        view["id"].as_str().unwrap()
    } else {
        name_in(collection)
    };
    let ids = [&view["id"], &view["metadata"]["uid"]].into_iter().filter_map(Value::as_str).map(str::to_owned);
    [local.to_owned(), format!("{prefix}{local}")].into_iter().chain(ids).collect()
}

#[derive(Debug)]
struct Request {
    method: Method,
    target: String,
    body: String,
    /// Whether the request would create a missing object. It is then a dry run.
    creates: bool,
}

impl Request {
    fn new(method: &str, pattern: &str, name: &str) -> Self {
        let by_end = |table: &[(&str, &'static str)]| table.iter().find(|row| pattern.ends_with(row.0)).map(|row| row.1);
        let route = pattern.replace("{kind}", "job").replace("{slot}", "1").replace("snapshots/{name}", "snapshots/first");
        let parts: Vec<_> = route.split('/').map(|part| if part.starts_with('{') { name } else { part }).collect();
        let spec = SPECS.iter().chain([&JOB]).find(|row| method == "put" && row.0 == parts[2]);
        let body = match (method, spec) {
            ("get" | "delete", _) => String::new(),
            _ if pattern.ends_with("/git") => r#"{"branch": "live"}"#.to_owned(),
            // Projects share the addresses of the default network.
            (_, Some((_, spec))) => with_secrets(spec).replace("10.0.1.200", "10.0.1.201"),
            _ => by_end(BODIES).unwrap_or("{}").to_owned(),
        };
        let query = if spec.is_some() { "?dry_run=true" } else { by_end(QUERIES).unwrap_or_default() };
        Self { method: method.to_uppercase().parse().unwrap(), target: parts.join("/") + query, body, creates: spec.is_some() }
    }

    /// Whether the route serves what a client prepares before a stack exists.
    fn precedes_stack(&self) -> bool {
        self.target.starts_with("/v1/stacks/")
            && ["/directories", "/names", "/placement"].iter().any(|end| self.target.ends_with(end))
    }

    fn send(&self, client: &Client) -> (StatusCode, String) {
        let answer = block_on(client.relay(self.method.clone(), &self.target, self.body.clone().into()));
        let (status, body) = answer.unwrap_or_else(|error| panic!("{self:?}: {error}"));
        if self.precedes_stack() {
            // The store's revision and the ranking of servers change with the whole cluster.
            let mut view: Value = serde_json::from_slice(&body).unwrap();
            view["revision"].take();
            if let Some(servers) = view["servers"].as_array_mut() {
                servers.sort_by_key(Value::to_string);
            }
            return (status, view.to_string());
        }
        (status, String::from_utf8_lossy(&body).into_owned())
    }
}

/// Returns the requests for each route that names an object of `blog`. The first one of a route uses the local name.
fn requests(blog: &Client, prefix: &str) -> Vec<Vec<Request>> {
    let (document, mut routes) = (block_on(blog.get::<Value>("/v1/openapi.json")).unwrap(), Vec::new());
    for (pattern, methods) in document["paths"].as_object().unwrap() {
        let collection = pattern.split('/').nth(2).unwrap_or_default();
        // A push needs the real git, so the black-box tests of applications check it.
        if pattern.contains('{') && !CLUSTER_WIDE.contains(&collection) && !pattern.ends_with("/stacks/{name}/push") {
            let names = names(blog, prefix, collection);
            for method in methods.as_object().unwrap().keys() {
                routes.push(names.iter().map(|name| Request::new(method, pattern, name)).collect());
            }
        }
    }
    routes
}

#[test]
fn every_route_answers_for_an_object_of_another_project_as_for_a_missing_one() {
    with_shop("--allow-root", |lab| {
        ok(lab, "user grant alice owner --project shop");
        let blog = fill(lab);
        let routes = requests(&blog, &lab.get::<ProjectView>(&words("project show blog")).id.prefix());
        assert!(routes.len() > 100);
        let link: Link = ok(lab, "token create --user alice --link").stdout.trim().parse().unwrap();
        let (owner, admin) = (block_on(async { Client::from_link(link) }).unwrap(), &lab.cluster.root);
        let callers = [(&owner, "shop"), (admin, "shop"), (admin, "default")]
            .map(|(client, project)| client.in_project(Some(&project.parse().unwrap())));
        let versions = || -> BTreeSet<String> {
            let list: Value = block_on(blog.get("/v1/objects")).unwrap();
            let own = list["objects"].as_array().unwrap().iter().filter(|one| one["kind"] != "operation");
            own.map(|one| format!("{} {} {}", one["kind"], one["name"], one["generation"])).collect()
        };
        let before = versions();

        // A request that is refused as malformed would not reach the object.
        for request in routes.iter().map(|route| &route[0]) {
            let (status, body) = request.send(&callers[1]);
            let needs_no_object = request.creates || request.precedes_stack();
            assert!(status == StatusCode::NOT_FOUND || (needs_no_object && status.is_success()), "{request:?}: {status} {body}");
        }
        let answers = |request: &Request| callers.each_ref().map(|caller| request.send(caller));
        // The callers write their own records first, so that both rounds read the same ones.
        routes.iter().flatten().filter(|request| request.precedes_stack()).for_each(|request| drop(answers(request)));
        let existing: Vec<_> = routes.iter().flatten().map(|request| (request, answers(request))).collect();
        assert_eq!(versions(), before);

        root(lab, "project delete blog --force").assert_code(0);
        advance(TIMEOUT);
        for (request, expected) in existing {
            assert_eq!(answers(request), expected, "{request:?}");
        }
    });
}
