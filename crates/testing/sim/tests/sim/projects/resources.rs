//! Tests resources, stacks and shared web servers in several projects.

use super::situations::{alice, assert_refused};
use crate::commands::harness::{Lab, Output, TIMEOUT, block_on, eventually, fails, ok, run_with_stdin, with_tiny, words};
use api::{Result, path, resource::Kind};
use http::Method;
use serde_json::{Value, json};
use std::fs;

/// Creates the projects `shop` and `blog`, each with a job `web`, and the context of a deployer of `shop`.
fn with_projects(body: impl FnOnce(&Lab) + Send + 'static) {
    with_tiny(1, |lab| {
        ok(lab, "image share tiny");
        for project in ["shop", "blog"] {
            ok(lab, &format!("project add {project}"));
            ok(lab, &format!("--project {project} job add tiny 1 --name web -- /bin/sleep 600"));
        }
        ok(lab, "user add alice");
        ok(lab, "user grant alice deployer --project shop");
        let link = ok(lab, "token create --user alice --link").stdout;
        lab.laptop("context add --name alice").stdin(link).run().assert_code(0);
        body(lab);
    });
}

/// Applies a stack file as the deployer.
fn apply(lab: &Lab, sections: &str) -> Output {
    let file = lab.files().join("stack.yaml");
    fs::write(&file, format!("stack: app\n{sections}\n")).unwrap();
    alice(lab, &format!("apply -f {}", file.display()))
}

fn put(lab: &Lab, kind: Kind, name: &str, spec: Value) -> Result<Value> {
    block_on(lab.cluster.send(Method::PUT, &format!("{}/{name}", path::resources(kind)), spec))
}

/// Returns the stored name of the only resource of a kind.
fn stored_name(lab: &Lab, kind: &str) -> String {
    ok(lab, &format!("--all-projects {kind} list -q")).text().to_owned()
}

fn hosts(lab: &Lab, project: &str) -> Vec<String> {
    let flag = if project == "*" { "--all-projects".to_owned() } else { format!("--project {project}") };
    let rows: Vec<Value> = lab.get(&words(&format!("{flag} site list")));
    rows.iter().map(|row| row["url"].as_str().unwrap().to_owned()).collect()
}

#[test]
fn no_resource_refers_to_another_project() {
    with_projects(|lab| {
        run_with_stdin(lab, "--project blog secret add key", "value").assert_code(0);
        ok(lab, "--project blog network add back");
        let prefix = stored_name(lab, "secret").replace("key", "");
        for project in ["shop", "default"] {
            assert_eq!(ok(lab, &format!("--project {project} secret list -q")).text(), "");
            assert_eq!(ok(lab, &format!("--project {project} network list -q")).text(), "default");
            fails(lab, &format!("--project {project} secret delete key"), 3, "no secret key");
            fails(lab, &format!("--project {project} secret history {prefix}key"), 2, "reserved for projects");
            fails(lab, &format!("--project {project} rule add allow default back"), 3, "no network back");
        }
        let (image, job) = (json!({"name": "tiny"}), format!("job:{prefix}web"));
        let references = [
            (Kind::Rule, json!({"action": "allow", "from": "default", "to": format!("{prefix}back")})),
            (Kind::Lb, json!({"image": image, "port": 80, "backends": [job]})),
            (Kind::Webserver, json!({"server": "s1", "image": image, "sites": {"a.example": {"backend": job}}})),
            (Kind::Db, json!({"engine": "mysql", "server": "s1", "image": image, "replication": {}, "clients": [job]})),
            (Kind::Backup, json!({"subject": {"kind": "job", "name": format!("{prefix}web")}, "to": "/b", "passphrase": {}})),
        ];
        for (kind, spec) in references {
            let error = put(lab, kind, "one", spec).unwrap_err();
            assert!(error.message.contains("reserved for projects"), "{kind:?}: {error}");
        }
        let restore = json!({"only": {"kind": "secret", "name": format!("{prefix}key")}});
        let restored: Result<Value> = block_on(lab.cluster.send(Method::POST, "/v1/backups/one/restore", restore));
        assert!(restored.unwrap_err().message.contains("reserved for projects"));
        assert_refused(&apply(lab, &format!("configs: {{{prefix}one: {{text: a}}}}")), "reserved for projects");
    });
}

#[test]
fn what_affects_servers_needs_more_than_the_role_deployer() {
    with_projects(|lab| {
        alice(lab, "network add back").assert_code(0);
        assert_refused(&alice(lab, "network add wide --subnet 172.20.0.0/24"), "servers route this subnet");
        assert_refused(&apply(lab, "networks: {wide: {subnet: 172.20.0.0/24}}"), "servers route this subnet");
        assert_refused(&apply(lab, "networks: {routed: {type: bgp}}"), "concerns the whole cluster");
        assert_refused(&apply(lab, "webhooks: {hook: {url: 'http://192.0.2.1:9/in'}}"), "the manager calls the URL");
        ok(lab, "project set shop --allow-root");
        alice(lab, "network add wide --subnet 172.20.0.0/24").assert_code(0);
        fails(lab, "--project blog network add other --subnet 172.20.0.0/24", 4, "of another project");
    });
}

#[test]
fn only_administrators_read_a_file_with_the_url_of_a_channel() {
    with_projects(|lab| {
        let file = lab.files().join("stack.yaml");
        fs::write(&file, "stack: app\nchannels: {chat: {type: slack, url: 'http://127.0.0.1:9/hidden'}}\n").unwrap();
        ok(lab, &format!("--project shop apply -y -f {}", file.display()));
        let (root, route) = (lab.cluster.root.in_project(Some(&"shop".parse().unwrap())), "/v1/stacks/app/source");
        assert!(block_on(root.get::<Value>(route)).unwrap().to_string().contains("/hidden"));
        let (status, text) = super::workloads::Client::owner(lab, "shop").send("GET", route, &Value::Null);
        assert!(status == 200 && !text.contains("/hidden"), "{text}");
    });
}

#[test]
fn a_stack_is_exported_and_undone_in_its_project() {
    with_projects(|lab| {
        apply(lab, "configs: {motd: {text: first}}").assert_code(0);
        apply(lab, "configs: {motd: {text: second}}").assert_code(0);
        alice(lab, "stack undo app").assert_code(0);
        let exported = ok(lab, "--project shop stack export app").stdout;
        assert!(exported.contains("first") && !exported.contains(&stored_name(lab, "config")), "{exported}");
        assert_eq!(ok(lab, "stack list -q").text(), "");
        fails(lab, "--project blog stack show app", 3, "no stack app");
    });
}

#[test]
fn each_project_has_only_its_own_sites_on_a_shared_web_server() {
    with_projects(|lab| {
        put(lab, Kind::Webserver, "edge", json!({"server": "s1", "image": {"name": "tiny"}})).unwrap();
        alice(lab, "site add edge www.shop.example job:web:80").assert_code(3);
        ok(lab, "project set shop --host edge=*.shop.example");
        ok(lab, "project set blog --host edge=blog.example");
        alice(lab, "site add www.shop.example job:web:80").assert_code(0);
        ok(lab, "--project blog site add edge blog.example web.app:80");
        ok(lab, "site add edge own.example --redirect https://blog.example");
        apply(lab, "sites: {api.shop.example: {backend: 'job:web:80'}}").assert_code(0);
        assert_eq!(hosts(lab, "shop"), ["api.shop.example", "www.shop.example"]);
        assert_eq!(hosts(lab, "default"), ["own.example"]);

        for host in ["blog.example", "own.example", "free.example"] {
            assert_refused(&alice(lab, &format!("site add edge {host} job:web:80")), "not available");
            assert_refused(&apply(lab, &format!("sites: {{{host}: {{backend: 'job:web:80'}}}}")), "not available");
        }
        for backend in ["10.0.1.9:80", "web.blog.svc.internal:80", "service:web"] {
            assert_refused(&alice(lab, &format!("site add new.shop.example {backend}")), "does not send requests");
        }
        alice(lab, "site delete edge blog.example").assert_code(3);
        alice(lab, "webserver delete edge").assert_code(3);
        fails(lab, "webserver delete edge", 4, "for project shop");
        fails(lab, "project set blog --remove-host edge=blog.example", 4, "delete that site first");
        fails(lab, "project set blog --host edge=new.shop.example", 4, "project shop has the host name");

        ok(lab, "project delete shop --force");
        eventually(TIMEOUT, "only the sites of shop are gone", || hosts(lab, "*") == ["blog.example", "own.example"]);
    });
}
