//! Checks the role table in `docs/reference/access.md` against the manager's responses, for every operation in the OpenAPI document.

use crate::{API, REGISTRY, add_context, assert_fails, curl, file, laptop, ok, save_ca};
use lab::{Lab, OUTSIDE};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

const ROLES: [&str; 4] = ["admin", "read", "metrics", "deploy:web"];
const USER_ROLES: [&str; 5] = ["viewer", "operator", "deployer", "owner", "auditor"];
const INVALID_TOKEN: &str = "roost_0";
const CANARY: &str = "canary-5f3a";

/// A request to test, with the verb that it needs in the role table and whether it refers only to resources that the role
/// `deploy:web` owns.
struct Call {
    method: String,
    url: String,
    verb: String,
    is_own: bool,
}

/// Parses the role table in the documentation. Returns each verb's cells in the order of [`ROLES`] and [`USER_ROLES`].
fn role_table() -> BTreeMap<&'static str, Vec<&'static str>> {
    let lines = include_str!("../../../../../docs/reference/access.md").lines().skip_while(|line| !line.starts_with("| verb |"));
    let rows = lines.skip(2).take_while(|line| line.starts_with('|'));
    let cells = rows.map(|row| row.split('|').map(|cell| cell.trim_matches([' ', '`'])).collect::<Vec<_>>());
    cells.map(|cells| (cells[1], cells[2..11].to_vec())).collect()
}

/// Returns requests for every operation in the OpenAPI document. Reads refer to existing resources. Writes have no body or refer
/// to a missing resource, so that even the administrator's requests change nothing.
fn api_calls(document: &Value) -> Vec<Call> {
    let mut calls = Vec::new();
    for (path, methods) in document["paths"].as_object().unwrap() {
        for (method, operation) in methods.as_object().unwrap() {
            // Routes without a verb need no token, and changes of a project are decided by their handlers.
            if operation.get("x-roost-verb").is_none() || path.starts_with("/v1/projects") && method != "get" {
                continue;
            }
            let has_name = path.contains('{');
            let is_harmless = method == "get" || path.starts_with("/v1/jobs/");
            for name in if has_name && is_harmless { &["web", "other"][..] } else { &["other"] } {
                let real: Vec<_> = path.split('/').map(|part| if part.starts_with('{') { name } else { part }).collect();
                // An invalid `after` makes this stream fail at once. It would otherwise never end.
                let query = if path == "/v1/discovery" { "after=x" } else { "dry_run=true" };
                calls.push(Call {
                    method: method.to_uppercase(),
                    url: format!("{API}{}?{query}", real.join("/")),
                    verb: operation["x-roost-verb"].as_str().unwrap().to_owned(),
                    // An operation's id does not name a job. The operations of other jobs are not found instead of refused.
                    is_own: !has_name || *name == "web" || path.starts_with("/v1/operations/"),
                });
            }
        }
    }
    calls
}

fn registry_calls() -> impl Iterator<Item = Call> {
    let rows = [
        ("GET", "", "identify", true),
        ("GET", "_catalog", "list", false),
        ("GET", "team/web/tags/list", "pull", true),
        ("GET", "tiny/manifests/latest", "pull", false),
        ("POST", "team/web-assets/blobs/uploads/", "push", true),
        ("POST", "team/db/blobs/uploads/", "push", false),
        ("PUT", "tiny/manifests/latest", "push", false),
        ("PUT", "team/web-node/manifests/1", "root", true),
        ("DELETE", "team/web/manifests/0", "administer", true),
    ];
    rows.into_iter().map(|(method, path, verb, is_own)| Call {
        method: method.to_owned(),
        url: format!("{REGISTRY}/v2/{path}"),
        verb: verb.to_owned(),
        is_own,
    })
}

/// Sends all calls with one curl process. Returns the status of each call and the concatenated bodies.
fn send_calls(lab: &Lab, token: &str, calls: &[Call]) -> (Vec<u16>, String) {
    let ca = file(lab, "ca.crt");
    let common = format!("silent\nnoproxy *\nmax-time 30\ncacert {ca}\nheader \"Authorization: Bearer {token}\"");
    // There are more calls than one address may have failed sign-ins, so those come from several loopback addresses.
    let is_invalid = token == INVALID_TOKEN;
    let one = |(index, Call { method, url, .. }): (usize, &Call)| {
        let source = if is_invalid { format!("interface 127.0.0.{}\n", 2 + index / 100) } else { String::new() };
        format!("{common}\n{source}request {method}\nurl {url}\nwrite-out \"%{{stderr}}%{{http_code}} \"\n")
    };
    let config: Vec<String> = calls.iter().enumerate().map(one).collect();
    let out = lab
        .exec_on(if is_invalid { "s1" } else { OUTSIDE }, &["curl", "--config", "-"])
        .stdin(config.join("next\n"))
        .run()
        .assert_code(0);
    let statuses: Vec<u16> = out.stderr.split_whitespace().map(|status| status.parse().unwrap()).collect();
    assert_eq!(statuses.len(), calls.len());
    (statuses, out.stdout)
}

fn check_role_matrix(lab: &Lab, tokens: &[String]) {
    let document = serde_json::from_str(&curl(lab, &tokens[2], &[&format!("{API}/v1/openapi.json")]).1).unwrap();
    let (table, calls) = (role_table(), api_calls(&document).into_iter().chain(registry_calls()).collect::<Vec<_>>());
    assert_eq!(calls.iter().map(|call| call.verb.as_str()).collect::<BTreeSet<_>>(), table.keys().copied().collect());
    let mut wrong = Vec::new();
    for (column, (role, token)) in ROLES.iter().zip(tokens).enumerate() {
        let (statuses, bodies) = send_calls(lab, token, &calls);
        assert_eq!(bodies.contains(CANARY), *role == "admin", "{role}");
        for (Call { method, url, verb, is_own }, status) in calls.iter().zip(statuses) {
            let cell = table[verb.as_str()][column];
            let may = cell == "yes" || cell == "own" && *is_own;
            if may == (status == 403) || status == 401 || !(200..500).contains(&status) {
                wrong.push(format!("{role}: {method} {url} is {verb} ({cell}), and got {status}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    for (call, status) in calls.iter().zip(send_calls(lab, INVALID_TOKEN, &calls).0) {
        assert_eq!(status, 401, "{} {}", call.method, call.url);
    }
    eprintln!("{} verbs, {} requests for each of {} roles", table.len(), calls.len(), ROLES.len());
}

fn check_user_roles(lab: &Lab, admin: &str) {
    let document = serde_json::from_str(&curl(lab, admin, &[&format!("{API}/v1/openapi.json")]).1).unwrap();
    let (table, calls) = (role_table(), api_calls(&document));
    for (column, role) in (ROLES.len()..).zip(USER_ROLES) {
        ok(lab, &format!("user add {role}"));
        ok(lab, &format!("user grant {role} {role}"));
        let (statuses, bodies) = send_calls(lab, &add_context(lab, role, &format!("--user {role}")), &calls);
        assert_eq!(bodies.contains(CANARY), table["secrets"][column] == "yes", "{role}");
        for (Call { method, url, verb, .. }, status) in calls.iter().zip(statuses) {
            // An owner reads one project's entries, but a verification covers the whole log.
            let cell = table[verb.as_str()][column];
            let is_denied = cell == "no" || cell == "own" && url.contains("/v1/audit/verify");
            assert_eq!(status == 403, is_denied, "{role}: {method} {url} got {status}");
        }
    }
    laptop(lab, "--context operator exec web/1 true").run().assert_code(0);
    assert_fails(laptop(lab, "--context owner exec node/1 true").run(), 5, "has root on a server");
}

/// Regression test: Schemathesis got a 500 response for each of these invalid requests.
fn invalid_requests_do_not_return_500(lab: &Lab, token: &str) {
    let status = |path: &str, more: &[&str]| curl(lab, token, &[more, &[&format!("{API}/v1/{path}")]].concat()).0;
    let exec = r#"{"command": ["true"], "container": "absent"}"#;
    assert_eq!(status("containers/web/archive?path=/&container=absent", &[]), 404);
    assert_eq!(status("containers/web/exec", &["-d", exec]), 426);
    assert_eq!(status("containers/web/exec", &["-d", exec, "-H", "Connection: upgrade", "-H", "Upgrade: roost-stream/1"]), 404);
    assert_eq!(status("registry/login", &["-d", r#"{"registry": "127.0.0.1:1", "login": {"user": "a", "password": "b"}}"#]), 502);
}

#[test]
fn every_role_may_do_what_the_table_says_and_nothing_else() {
    let lab = Lab::with_tiny(1);
    save_ca(&lab);
    let sleeper = format!("--stop-timeout 0 -e PASSWORD={CANARY} -- /bin/env KEY={CANARY} /bin/sleep 600");
    ok(&lab, &format!("addjob tiny 1 --name web {sleeper}"));
    ok(&lab, "image tag tiny team/web-node:1");
    ok(&lab, &format!("addjob team/web-node:1 1 --name node -v /usr:/host:ro {sleeper}"));
    for resource in ["config", "secret"] {
        lab.command(&[resource, "add", "web", "-"]).stdin(CANARY).run().assert_code(0);
    }
    ok(&lab, &format!("addjob tiny 1 --name told --secret web --on-change exec:/{CANARY} {sleeper}"));
    ok(&lab, &format!("addcheck told page http http://x/?key={CANARY} -H Authorization:{CANARY}"));
    ok(&lab, &format!("addcheck told program command /{CANARY}"));
    let tokens = ROLES.map(|role| add_context(&lab, role.split(':').next().unwrap(), &format!("--role {role}")));
    crate::deploy_role::a_pipeline_deploys_its_own_job(&lab, &tokens[3], &tokens[0]);
    check_user_roles(&lab, &tokens[0]);
    check_role_matrix(&lab, &tokens);
    for line in ["ls", "ps", "jobs", "servers", "images", "show web", "inspect web/1", "logs web", "why web", "lb list"] {
        assert!(!laptop(&lab, &format!("--context read {line}")).run().assert_code(0).stdout.contains(CANARY), "{line}");
    }
    assert_fails(laptop(&lab, "--context read exec web/1 true").run(), 5, "the role read may not enter containers");
    invalid_requests_do_not_return_500(&lab, &tokens[0]);
}
