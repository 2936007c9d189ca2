//! Tests roles, namespaces, nodes and the audit log in the Kubernetes API, and the configuration for its clients.

use crate::commands::harness::{Lab, TIMEOUT, block_on, eventually, ok, with_tiny};
use api::cluster::{
    access::Link,
    audit::{self, AuditEntry, AuditResult},
};
use bytes::Bytes;
use serde_json::{Value, json};
use wire::client::Client;

/// The roles in a project. Each has the rights of those before it.
const ROLES: [&str; 4] = ["viewer", "operator", "deployer", "owner"];
const NAMESPACES: &str = "/api/v1/namespaces";
const ACCESS_REVIEWS: &str = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews";

/// Creates the projects `shop` and `bank`, and for each role a user of that name who has it in `shop`.
fn with_users(body: impl FnOnce(&Lab) + Send + 'static) {
    with_tiny(1, |lab| {
        for line in ["image share tiny", "project add shop", "project add bank"] {
            ok(lab, line);
        }
        for role in ROLES {
            ok(lab, &format!("user add {role}"));
            ok(lab, &format!("user grant {role} {role} --project shop"));
        }
        body(lab);
    });
}

/// Returns a user's client. It names a project in a header, which the API must ignore.
fn user(lab: &Lab, name: &str) -> Client {
    let client = block_on(lab.cluster.client_with_token(json!({"role": "user", "user": name}))).unwrap();
    client.in_project(Some(&"shop".parse().unwrap()))
}

fn send(client: &Client, method: &str, path: &str, body: &Value) -> (u16, Value) {
    let body = if body.is_null() { Bytes::new() } else { body.to_string().into() };
    let (status, answer) = block_on(client.relay(method.parse().unwrap(), path, body)).unwrap();
    let answer: Value = serde_json::from_slice(&answer).unwrap();
    assert!(status.is_success() || answer["kind"] == "Status" && answer["code"] == status.as_u16(), "{method} {path}: {answer}");
    (status.as_u16(), answer)
}

fn get(client: &Client, path: &str) -> Value {
    send(client, "GET", path, &Value::Null).1
}

fn named(name: &str) -> Value {
    json!({"metadata": {"name": name}})
}

fn create_pod(lab: &Lab, namespace: &str) {
    let container =
        json!({"name": "a", "image": "tiny", "command": ["/bin/sleep", "600"], "env": [{"name": "A", "value": "hunter2"}]});
    let pod = json!({"metadata": {"name": "web"}, "spec": {"containers": [container]}});
    assert_eq!(send(&lab.cluster.root, "POST", &format!("{NAMESPACES}/{namespace}/pods"), &pod).0, 201);
}

/// One verb of one resource in discovery.
struct Action {
    /// The path of the API version.
    base: String,
    resource: String,
    is_namespaced: bool,
    verb: String,
}

impl Action {
    fn all(client: &Client) -> Vec<Self> {
        let (groups, mut all) = (get(client, "/apis"), Vec::new());
        let text = |value: &Value| value.as_str().unwrap().to_owned();
        let versions = groups["groups"].as_array().unwrap().iter().map(|group| text(&group["preferredVersion"]["groupVersion"]));
        for base in versions.map(|version| format!("/apis/{version}")).chain(["/api/v1".to_owned()]) {
            for resource in get(client, &base)["resources"].as_array().unwrap() {
                let is_namespaced = resource["namespaced"].as_bool().unwrap();
                let verbs = resource["verbs"].as_array().unwrap().iter().map(text).filter(|verb| verb != "watch");
                all.extend(verbs.map(|verb| Self { base: base.clone(), resource: text(&resource["name"]), is_namespaced, verb }));
            }
        }
        all
    }

    fn parts(&self) -> (&str, &str) {
        self.resource.split_once('/').unwrap_or((self.resource.as_str(), ""))
    }

    fn is_allowed(&self, role: &str) -> bool {
        let is_read = matches!(self.verb.as_str(), "get" | "list");
        let roles: &[&str] = match self.parts() {
            (plural, _) if plural.starts_with("selfsubject") => return true,
            (_, "exec" | "attach" | "portforward" | "eviction" | "proxy") => &ROLES[1..],
            (plural, _) if is_read && plural.ends_with("webhookconfigurations") => &["auditor"],
            ("priorityclasses" | "apiservices" | "certificatesigningrequests" | "volumeattachments", _) if is_read => {
                &["auditor"]
            }
            ("secrets" | "configmaps", _) => &ROLES[2..],
            ("persistentvolumes" | "clusterroles" | "clusterrolebindings", _) if is_read => &["auditor"],
            (_, "log") => &ROLES,
            _ if is_read => &["viewer", "operator", "deployer", "owner", "auditor"],
            (_, "scale") => &ROLES[1..],
            (_, "ephemeralcontainers") => &ROLES[2..],
            ("pods", "") if self.verb == "delete" => &ROLES[1..],
            (_, "" | "status" | "token") if self.is_namespaced => &ROLES[2..],
            _ => &[],
        };
        role == "admin" || roles.contains(&role)
    }

    fn send(&self, client: &Client, namespace: &str) -> (u16, Value) {
        let (plural, subresource) = self.parts();
        let (method, is_collection) = match self.verb.as_str() {
            "create" => ("POST", subresource.is_empty()),
            "update" => ("PUT", false),
            "patch" => ("PATCH", false),
            verb if verb.starts_with("delete") => ("DELETE", verb != "delete"),
            verb => ("GET", verb == "list"),
        };
        let scope = if self.is_namespaced { format!("/namespaces/{namespace}") } else { String::new() };
        // A proxy without a path answers with a redirect.
        let subresource = subresource.replace("proxy", "proxy/page");
        let object = if is_collection { String::new() } else { format!("/absent/{subresource}") };
        let path = format!("{}{scope}/{plural}{}?dryRun=All", self.base, object.trim_end_matches('/'));
        send(client, method, &path, &if method == "POST" { named("absent") } else { Value::Null })
    }

    fn review(&self, client: &Client) -> bool {
        let ((plural, subresource), path) = (self.parts(), self.base.strip_prefix("/apis/").unwrap_or_default());
        let group = path.split('/').next();
        let asked =
            json!({"group": group, "resource": plural, "subresource": subresource, "verb": self.verb, "namespace": "shop"});
        send(client, "POST", ACCESS_REVIEWS, &json!({"spec": {"resourceAttributes": asked}})).1["status"]["allowed"]
            .as_bool()
            .unwrap()
    }
}

#[test]
fn every_verb_of_every_kind_needs_its_role_in_the_namespace() {
    with_users(|lab| {
        create_pod(lab, "bank");
        let actions = Action::all(&lab.cluster.root);
        assert!(actions.len() > 150);
        for role in ROLES.into_iter().chain(["admin", "auditor", "metrics"]) {
            let is_user = ROLES.contains(&role);
            let client =
                if is_user { user(lab, role) } else { block_on(lab.cluster.client_with_token(json!({"role": role}))).unwrap() };
            for action in &actions {
                let (label, expected) = (format!("{role} {} {}", action.verb, action.resource), action.is_allowed(role));
                assert_eq!(action.review(&client), expected, "{label}");
                let (status, answer) = action.send(&client, "shop");
                // A deployer's patch of a namespace is decoded first, and this one has no patch type.
                assert!((status != 403) == expected || status == 415 && action.resource == "namespaces", "{label}: {answer}");
                if is_user && action.is_namespaced {
                    let (status, answer) = action.send(&client, "bank");
                    assert!(
                        if action.verb == "list" { answer["items"] == json!([]) } else { status == 404 },
                        "{label}: {answer}"
                    );
                }
            }
        }
    });
}

#[test]
fn a_caller_sees_only_its_namespaces_and_only_while_it_has_a_role() {
    with_users(|lab| {
        let ([viewer, operator, deployer, _], pod) = (ROLES.map(|role| user(lab, role)), format!("{NAMESPACES}/shop/pods/web"));
        for namespace in ["shop", "bank"] {
            create_pod(lab, namespace);
        }
        for path in ["/api/v1/pods", NAMESPACES, pod.as_str()] {
            let text = get(&viewer, path).to_string();
            assert!(text.contains("shop") && !text.contains("bank") && !text.contains("hunter2"), "{text}");
        }
        for rest in ["", "/pods/web"] {
            let answer = |name: &str| get(&viewer, &format!("{NAMESPACES}/{name}{rest}")).to_string().replace(name, "");
            assert_eq!(answer("bank"), answer("missing"));
        }
        assert!(get(&deployer, "/api/v1/pods").to_string().contains("hunter2"));
        assert_eq!(send(&operator, "DELETE", &pod, &Value::Null).0, 403);
        let mut watch = block_on(deployer.get_lines::<Value>("/api/v1/secrets?watch=true")).unwrap();
        ok(lab, "user grant deployer viewer --project shop");
        block_on(async { tokio::time::timeout(TIMEOUT, async { while let Some(Ok(_)) = watch.next().await {} }).await }).unwrap();
    });
}

#[test]
fn namespaces_are_projects_and_nodes_are_servers() {
    with_users(|lab| {
        let (root, deployer, node) = (&lab.cluster.root, user(lab, "deployer"), "/api/v1/nodes/s1");
        assert_eq!(send(root, "POST", NAMESPACES, &json!({"metadata": {"name": "blog", "labels": {"team": "a"}}})).0, 201);
        assert_eq!(get(root, "/v1/projects/blog")["metadata"]["labels"]["team"], "a");
        assert_eq!(["shop", "bank", "new"].map(|name| send(&deployer, "POST", NAMESPACES, &named(name)).0), [409, 403, 403]);
        assert_eq!(
            ["default", "blog"].map(|name| send(root, "DELETE", &format!("{NAMESPACES}/{name}"), &Value::Null).0),
            [403, 200]
        );
        eventually(TIMEOUT, "the namespace is gone", || get(root, &format!("{NAMESPACES}/blog"))["code"] == 404);
        for (client, query, status) in [(&deployer, "", 404), (root, "?dryRun=All", 404), (root, "", 201)] {
            assert_eq!(send(client, "POST", &format!("{NAMESPACES}/kube-system/configmaps{query}"), &named("a")).0, status);
        }
        let mut cordoned = get(root, node);
        (cordoned["spec"]["unschedulable"], cordoned["metadata"]["labels"]["disk"]) = (json!(true), json!("ssd"));
        assert_eq!([0; 2].map(|_| send(root, "PUT", node, &cordoned).0), [200, 409]);
        assert!(
            lab.server_views()
                .iter()
                .all(|server| server.spec.cordoned && !server.spec.draining && server.spec.labels["disk"] == "ssd")
        );
        let mut tainted = get(root, node);
        tainted["spec"]["taints"] = json!([{"key": "a", "effect": "NoSchedule"}]);
        assert_eq!(send(root, "PUT", node, &tainted).0, 200);
        assert_eq!(get(root, node)["spec"]["taints"][0], tainted["spec"]["taints"][0]);
    });
}

#[test]
fn the_audit_log_has_secrets_and_refusals_but_no_reviews() {
    with_users(|lab| {
        let deployer = user(lab, "deployer");
        send(&deployer, "POST", ACCESS_REVIEWS, &json!({"spec": {"resourceAttributes": {}}}));
        send(&deployer, "POST", &format!("{NAMESPACES}/shop/secrets"), &named("key"));
        for path in ["shop/pods", "shop/secrets/key", "bank/secrets"] {
            get(&deployer, &format!("{NAMESPACES}/{path}"));
        }
        let entries: Vec<AuditEntry> = block_on(lab.cluster.root.get(audit::PATH)).unwrap();
        let records: Vec<_> =
            entries.iter().map(|entry| &entry.record).filter(|record| record.path.starts_with("/api")).collect();
        assert_eq!(records.len(), 3, "{records:?}");
        for (result, project) in
            [(AuditResult::Committed, "shop"), (AuditResult::Allowed, "shop"), (AuditResult::Refused, "bank")]
        {
            let record = records.iter().find(|record| record.result == result).unwrap();
            assert_eq!(record.project.as_deref(), Some(project));
            assert_eq!(record.objects.iter().any(|object| object.ends_with("key")), project == "shop");
        }
    });
}

#[test]
fn a_kubeconfig_has_a_new_token_with_the_callers_rights() {
    with_users(|lab| {
        let link: Link = ok(lab, "token create --user owner --role viewer --link").stdout.parse().unwrap();
        lab.laptop("context add --name own").stdin(link.reveal()).run().assert_code(0);
        let remote = lab.laptop("--context own kubeconfig").run().stdout;
        let secrets = |token: &str| {
            let client = Client::from_link(Link { token: token.to_owned(), ..link.clone() }).unwrap();
            send(&client, "GET", "/api/v1/secrets", &Value::Null).0
        };
        for (text, status) in [(remote, 403), (ok(lab, "kubeconfig --project shop").stdout, 200)] {
            assert!(text.contains("namespace: \"shop\"") && text.contains(&format!("https://{}\n", link.addresses[0])), "{text}");
            assert!(!text.contains(&link.token));
            assert_eq!(secrets(text.split_whitespace().next_back().unwrap()), status);
        }
        assert_eq!(secrets("roost_unknown"), 401);
    });
}
