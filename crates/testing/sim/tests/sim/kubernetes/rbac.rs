//! Tests the rights that roles and bindings give to service accounts.

use super::requests::deployment;
use crate::commands::harness::{Lab, TIMEOUT, advance, block_on, eventually, ok, with_tiny};
use api::cluster::{
    access::Link,
    audit::{self, AuditEntry},
};
use serde_json::{Value, json};
use wire::client::Client;

const NONE: &Value = &Value::Null;
/// The abbreviations in the paths of [`send`].
const PATHS: [(&str, &str); 6] = [
    ("core/", "/api/v1/"),
    ("apps/", "/apis/apps/v1/"),
    ("rbac/", "/apis/rbac.authorization.k8s.io/v1/"),
    ("ask/", "/apis/authorization.k8s.io/v1/"),
    ("own/", "/apis/example.com/v1/"),
    ("@", "namespaces/"),
];

#[track_caller]
fn send(client: &Client, expected: u16, request: &str, body: &Value) -> Value {
    let request = PATHS.iter().fold(request.to_owned(), |text, (short, long)| text.replace(short, long));
    let (method, path) = request.split_once(' ').unwrap();
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let (status, answer) = block_on(client.relay(method.parse().unwrap(), path, body.into())).unwrap();
    let answer: Value = serde_json::from_slice(&answer).unwrap();
    assert_eq!(status.as_u16(), expected, "{request}: {answer}");
    answer
}

#[track_caller]
fn refused(client: &Client, request: &str, body: &Value, why: &str) {
    let answer = send(client, 403, request, body);
    assert!(answer["message"].as_str().unwrap().contains(why), "{answer}");
}

fn named(name: &str) -> Value {
    json!({"metadata": {"name": name}})
}

fn role(name: &str, verbs: &[&str], resources: &[&str]) -> Value {
    json!({"metadata": {"name": name}, "rules": [{"verbs": verbs, "apiGroups": ["*"], "resources": resources}]})
}

/// Returns a binding of the account `app` in `shop`, with the name of its role.
fn binding(kind: &str, role: &str) -> Value {
    let subject = json!({"kind": "ServiceAccount", "name": "app", "namespace": "shop"});
    json!({"metadata": {"name": role}, "roleRef": {"kind": kind, "name": role}, "subjects": [subject]})
}

fn grant(root: &Client, role: &Value) {
    send(root, 201, "POST rbac/@shop/roles", role);
    send(root, 201, "POST rbac/@shop/rolebindings", &binding("Role", role["metadata"]["name"].as_str().unwrap()));
}

fn account(lab: &Lab, namespace: &str, name: &str) -> Client {
    let (root, accounts) = (&lab.cluster.root, format!("POST core/@{namespace}/serviceaccounts"));
    send(root, 201, &accounts, &named(name));
    let token = send(root, 201, &format!("{accounts}/{name}/token"), &json!({"spec": {}}));
    let link: Link = ok(lab, "token create --role metrics --link").stdout.parse().unwrap();
    Client::from_link(Link { token: token["status"]["token"].as_str().unwrap().to_owned(), ..link }).unwrap()
}

fn person(lab: &Lab, role: &str) -> Client {
    ok(lab, &format!("user add {role}"));
    ok(lab, &format!("user grant {role} {role} --project shop"));
    block_on(lab.cluster.client_with_token(json!({"role": "user", "user": role}))).unwrap()
}

/// Runs a test with the projects `shop` and `bank`, and the clients of root and of the account `app` in `shop`.
fn with_account(body: fn(&Lab, &Client, &Client)) {
    with_tiny(1, move |lab| {
        for line in ["image share tiny", "project add shop", "project add bank --instances 1"] {
            ok(lab, line);
        }
        body(lab, &lab.cluster.root, &account(lab, "shop", "app"));
    });
}

fn define_widgets(root: &Client, scope: &str) {
    let schema = json!({"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}});
    let version = json!({"name": "v1", "served": true, "storage": true, "schema": schema, "subresources": {"status": {}}});
    let names = json!({"plural": "widgets", "kind": "Widget"});
    let mut definition = named("widgets.example.com");
    definition["spec"] = json!({"group": "example.com", "scope": scope, "names": names, "versions": [version]});
    send(root, 201, "POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions", &definition);
}

#[test]
fn an_account_reads_what_its_rules_name_until_they_are_revoked() {
    with_account(|_, root, app| {
        let denied = r#"pods is forbidden: User "system:serviceaccount:shop:app" cannot list resource "pods" in API group """#;
        refused(app, "GET core/@shop/pods", NONE, &format!(r#"{denied} in the namespace "shop""#));
        let mut one = role("one", &["get", "list", "watch"], &["secrets", "namespaces", "pods/exec"]);
        one["rules"][0]["resourceNames"] = json!(["a", "shop"]);
        grant(root, &one);
        for name in ["a", "b"] {
            send(root, 201, "POST core/@shop/secrets", &json!({"metadata": {"name": name}, "data": {"key": "eA=="}}));
        }
        let list = send(app, 200, "GET core/@shop/secrets?fieldSelector=metadata.name%3Da", NONE);
        assert_eq!((&list["items"][0]["data"]["key"], &list["items"][1]), (&json!("eA=="), NONE));
        send(app, 200, "GET core/@shop", NONE);
        for path in ["@shop/secrets", "@shop/secrets/b", "@bank/secrets/a", "@none/secrets/a", "@shop/pods/a/exec", "@bank"] {
            send(app, 403, &format!("GET core/{path}"), NONE);
        }
        refused(app, "GET core/secrets?fieldSelector=metadata.name%3Da", NONE, "at the cluster scope");
        send(root, 201, "POST rbac/clusterroles", &role("all", &["watch"], &["*"]));
        for path in ["secrets", "nodes", "namespaces/shop/secrets", "namespaces"] {
            send(root, 201, "POST rbac/clusterrolebindings", &binding("ClusterRole", "all"));
            let mut watch = block_on(app.get_lines::<Value>(&format!("/api/v1/{path}?watch=true"))).unwrap();
            assert_eq!(block_on(watch.next()).unwrap().unwrap()["type"], "ADDED");
            send(root, 200, "DELETE rbac/clusterrolebindings/all", NONE);
            let ends = async { while let Some(Ok(_)) = watch.next().await {} };
            block_on(async { tokio::time::timeout(TIMEOUT, ends).await }).expect(path);
        }
    });
}

#[test]
fn reviews_follow_groups_and_aggregated_roles() {
    with_account(|lab, root, app| {
        define_widgets(root, "Namespaced");
        let mut view = binding("ClusterRole", "edit");
        view["subjects"] = json!([{"kind": "Group", "name": "system:serviceaccounts:shop"}]);
        send(root, 201, "POST rbac/@bank/rolebindings", &view);
        let asked = json!({"verb": "list", "group": "example.com", "resource": "widgets", "namespace": "bank"});
        let review = json!({"spec": {"resourceAttributes": asked, "groups": ["system:serviceaccounts:shop"]}});
        let check = |allowed: bool| {
            send(app, if allowed { 200 } else { 403 }, "GET own/@bank/widgets", NONE);
            for (client, kind) in [(app, "self"), (root, ""), (root, "@bank/local")] {
                let answer = send(client, 201, &format!("POST ask/{kind}subjectaccessreviews"), &review);
                assert_eq!(answer["status"]["allowed"], allowed);
            }
            let rules = send(app, 201, "POST ask/selfsubjectrulesreviews", &json!({"spec": {"namespace": "bank"}}));
            let shown = [rules, send(root, 200, "GET rbac/clusterroles/admin", NONE)];
            assert_eq!(shown.map(|one| one.to_string().contains("widgets")), [allowed; 2]);
        };
        check(false);
        let mut part = role("part", &["list"], &["widgets"]);
        part["metadata"]["labels"] = json!({"rbac.authorization.k8s.io/aggregate-to-view": "true"});
        send(root, 201, "POST rbac/clusterroles", &part);
        check(true);
        send(app, 403, "POST ask/subjectaccessreviews", &review);
        send(root, 422, "POST ask/@shop/localsubjectaccessreviews", &review);
        send(root, 409, "POST rbac/clusterroles", &named("view"));
        for (role, status) in [("viewer", 403), ("deployer", 200)] {
            send(&person(lab, role), status, "GET own/@shop/widgets", NONE);
        }
    });
}

#[test]
fn nobody_grants_more_than_they_have() {
    with_account(|lab, root, app| {
        let (deployer, roles, bindings) = (person(lab, "deployer"), "POST rbac/@shop/roles", "POST rbac/@shop/rolebindings");
        grant(&deployer, &role("own", &["create", "get"], &["roles", "rolebindings", "pods"]));
        grant(app, &role("less", &["get"], &["pods"]));
        let (more, edit) = (role("more", &["get"], &["secrets"]), binding("ClusterRole", "edit"));
        refused(app, roles, &more, "not currently held");
        refused(app, bindings, &edit, "not currently held");
        send(app, 404, bindings, &binding("Role", "later"));
        grant(root, &role("verbs", &["escalate", "bind"], &["roles", "clusterroles"]));
        send(app, 201, roles, &more);
        send(app, 201, bindings, &edit);
        let mut foreign = binding("Role", "more");
        for (kind, name) in [("User", "system:serviceaccount:bank:default"), ("Group", "system:authenticated")] {
            foreign["subjects"] = json!([{"kind": kind, "name": name}]);
            for client in [&deployer, app] {
                refused(client, bindings, &foreign, "only administrators");
                send(client, 403, "POST rbac/clusterrolebindings", &edit);
            }
        }
    });
}

#[test]
fn people_cannot_use_an_account_with_rights_outside_the_project() {
    with_account(|lab, root, app| {
        let (owner, helper, create) = (person(lab, "owner"), account(lab, "shop", "helper"), "POST apps/@shop/deployments");
        let workload = |name: &str| deployment(name, 1, json!({"serviceAccountName": "app"}));
        let mut local = binding("ClusterRole", "admin");
        local["subjects"] = json!([{"kind": "Group", "name": "system:serviceaccounts:shop"}]);
        send(&owner, 201, "POST rbac/@shop/rolebindings", &local);
        send(&owner, 201, create, &workload("web"));
        eventually(TIMEOUT, "the pod runs", || lab.pods("s1").len() == 1);
        let pod = send(root, 200, "GET core/@shop/pods", NONE)["items"][0]["metadata"]["name"].take();
        let exec = format!("POST core/@shop/pods/{}/exec?command=sh&stdout=1", pod.as_str().unwrap());
        refused(&person(lab, "operator"), &exec, NONE, "needs a deployer");
        send(root, 201, "POST rbac/clusterrolebindings", &binding("ClusterRole", "edit"));
        for client in [&owner, &helper] {
            refused(client, create, &workload("second"), "outside the project");
            refused(client, "PUT apps/@shop/deployments/web", &deployment("web", 1, json!({})), "outside the project");
            refused(client, &exec, NONE, "outside the project");
            refused(client, "POST core/@shop/serviceaccounts/app/token", &json!({"spec": {}}), "outside the project");
        }
        send(app, 201, create, &workload("second"));
        for line in ["project delete shop --force", "project add shop", "user grant owner owner --project shop"] {
            ok(lab, line);
        }
        send(&owner, 201, "POST core/@shop/serviceaccounts", &named("app"));
        refused(&owner, create, &workload("web"), "outside the project");
        send(app, 401, "GET core/pods", NONE);
    });
}

#[test]
fn cluster_admin_is_no_administrator_of_roost() {
    with_account(|lab, root, app| {
        send(root, 201, "POST rbac/clusterrolebindings", &binding("ClusterRole", "cluster-admin"));
        send(app, 201, "POST core/namespaces", &named("blog"));
        send(app, 201, "POST core/@kube-system/configmaps", &named("a"));
        send(app, 404, "POST core/@none/configmaps", &named("a"));
        send(app, 200, "DELETE core/@blog", NONE);
        eventually(TIMEOUT, "the namespace is gone", || {
            !send(app, 200, "GET core/namespaces", NONE).to_string().contains("blog")
        });
        assert!(block_on(app.get::<Value>("/v1/tokens")).is_err());
        refused(app, "POST apps/@bank/deployments", &deployment("web", 2, json!({})), "quota");
        refused(app, "POST apps/@bank/deployments", &deployment("web", 1, json!({"hostPID": true})), "root");
        let socket = json!({"volumes": [{"name": "docker", "hostPath": {"path": "/var/run/docker.sock"}}]});
        refused(app, "POST apps/@shop/deployments", &deployment("web", 1, socket), "with docker.sock");
        let mut volume = named("host");
        volume["spec"] = json!({"capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": "/srv"}});
        refused(app, "POST core/persistentvolumes", &volume, "permission for root");
        ok(lab, "project set shop --allow-root");
        send(app, 201, "POST core/persistentvolumes", &volume);

        define_widgets(app, "Namespaced");
        let mut widget = send(app, 201, "POST own/@bank/widgets", &named("a"));
        let leases = "/apis/coordination.k8s.io/v1/@bank/leases";
        let mut lease = send(app, 201, &format!("POST {leases}"), &named("a"));
        (widget["status"], lease["spec"]) = (json!({"ready": true}), json!({"holderIdentity": "a"}));
        send(app, 200, "PUT own/@bank/widgets/a/status", &widget);
        send(app, 200, &format!("PUT {leases}/a"), &lease);
        let entries: Vec<AuditEntry> = block_on(root.get(audit::PATH)).unwrap();
        let own =
            entries.iter().map(|one| &one.record).filter(|one| one.user.as_deref() == Some("system:serviceaccount:shop:app"));
        let methods = own.filter(|one| one.project.as_deref() == Some("bank")).map(|one| one.method.as_str());
        assert_eq!(Vec::from_iter(methods), ["POST"; 4]);
    });
}

#[test]
fn an_account_needs_the_permission_for_root_in_a_cluster_without_projects() {
    with_tiny(1, |lab| {
        let (app, mut edit) = (account(lab, "default", "app"), binding("ClusterRole", "edit"));
        edit["subjects"][0]["namespace"] = json!("default");
        send(&lab.cluster.root, 201, "POST rbac/@default/rolebindings", &edit);
        refused(&app, "POST apps/@default/deployments", &deployment("web", 1, json!({"hostPID": true})), "root");
    });
}

#[test]
fn the_default_project_does_not_show_cluster_wide_custom_resources() {
    with_account(|lab, root, _| {
        define_widgets(root, "Cluster");
        send(
            root,
            201,
            "POST own/widgets",
            &json!({"metadata": {"name": "a", "annotations": {"a": "hunter2"}}, "spec": "hunter2"}),
        );
        let owner = person(lab, "owner");
        ok(lab, "user grant owner owner --project default");
        send(&owner, 403, "GET own/widgets", NONE);
        for path in ["/v1/manifests", "/v1/objects", audit::PATH] {
            assert!(!send(&owner, 200, &format!("GET {path}"), NONE).to_string().contains("hunter2"), "{path}");
        }
    });
}

#[test]
fn a_wait_is_completed_only_while_the_account_has_its_right() {
    with_account(|lab, root, app| {
        grant(root, &role("deploy", &["create"], &["deployments"]));
        let volumes = json!({"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]});
        send(app, 201, "POST apps/@shop/deployments", &deployment("web", 1, volumes));
        send(root, 200, "DELETE rbac/@shop/rolebindings/deploy", NONE);
        send(root, 201, "POST core/@shop/persistentvolumeclaims", &super::requests::claim("data"));
        advance(std::time::Duration::from_secs(10));
        assert!(lab.pods("s1").is_empty());
        send(root, 201, "POST rbac/@shop/rolebindings", &binding("Role", "deploy"));
        super::requests::settle();
        assert_eq!(lab.pods("s1").len(), 1);
    });
}
