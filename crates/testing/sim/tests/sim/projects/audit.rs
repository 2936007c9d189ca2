//! The audit log and the rate limits.

use super::{
    objects::{SPECS, fill, name_in},
    situations::{alice, assert_refused, root, with_shop},
};
use crate::{
    commands::harness::{TIMEOUT, advance, block_on, eventually, fails, ok, run_with_stdin, with_tiny, words},
    managers::fixtures::{SECOND, read, roles, wait_for_takeover, write},
};
use api::{
    Kind,
    cluster::{
        access::Link,
        audit::{AuditEntry, AuditRecord, AuditResult, AuditVerdict, PATH, VERIFY_PATH},
        store_key,
    },
    path,
    view::Token,
};
use bytes::Bytes;
use http::Method;
use serde_json::{Value, json};
use sim::{Cluster, KillPoint, os};
use store::Commit;
use wire::client::Client;

async fn records(client: &Client, query: &str) -> Vec<AuditRecord> {
    let entries: Vec<AuditEntry> = client.get(&format!("{PATH}?{query}")).await.unwrap();
    entries.into_iter().map(|entry| entry.record).collect()
}

async fn results(client: &Client, route: &str) -> Vec<AuditResult> {
    records(client, "").await.into_iter().filter(|record| record.path == route).map(|record| record.result).collect()
}

/// Returns the id and the link of a new token that may only read.
async fn read_token(cluster: &Cluster) -> (String, Link) {
    let token: Token = cluster.root.post(path::TOKENS, &json!({ "api": { "role": "read" } })).await.unwrap();
    (token.id, token.api.unwrap().link.unwrap().parse().unwrap())
}

#[test]
fn every_changing_route_writes_an_entry() {
    sim::test(1, async |cluster| {
        let admin = cluster.client_with_token(json!({ "role": "admin" })).await.unwrap();
        let (document, mut called) = (cluster.get("/v1/openapi.json").await.unwrap(), Vec::new());
        for (pattern, methods) in document["paths"].as_object().unwrap() {
            // An old path is recorded as its successor, and one route uses POST only to read.
            for (method, operation) in methods.as_object().unwrap() {
                if method != "get" && operation["deprecated"] != true && pattern != "/v1/images:outdated" {
                    let (method, route) = (method.to_uppercase(), pattern.replace(['{', '}'], ""));
                    let target = format!("{route}?dry_run=hunter2");
                    let sent = admin.relay(method.parse().unwrap(), &target, Bytes::from_static(b"hunter2"));
                    drop(tokio::time::timeout(5 * SECOND, sent).await);
                    called.push((method, route));
                }
            }
        }
        assert!(called.len() > 100);
        let all = records(&cluster.root, "").await;
        called.retain(|(method, route)| !all.iter().any(|record| record.method == *method && record.path == *route));
        assert!(called.is_empty(), "not recorded: {called:?}");
        assert!(!format!("{all:?}").contains("hunter2"));
    });
}

#[test]
fn the_creation_and_deletion_of_each_resource_is_recorded_once() {
    with_shop("", |lab| {
        let blog = fill(lab);
        for (collection, _) in SPECS.iter().rev() {
            let route = format!("/v1/{collection}/{}", name_in(collection));
            block_on(blog.send::<_, Value>(Method::DELETE, &route, &())).unwrap();
            let mut own = block_on(records(&lab.cluster.root, "project=blog"));
            own.retain(|record| record.path == route && record.result == AuditResult::Committed && record.operation.is_none());
            assert_eq!(own.iter().map(|record| record.method.as_str()).collect::<Vec<_>>(), ["PUT", "DELETE"], "{route}");
            let object = match *collection {
                "stacks" => "operation ".to_owned(),
                "policies" => format!("policy {}", name_in(collection)),
                _ => format!("{} {}", collection.trim_end_matches('s'), name_in(collection)),
            };
            assert!(own.iter().all(|record| record.objects.iter().any(|one| one.starts_with(&object))), "{own:?}");
        }
        let log = format!("{:?}", block_on(records(&lab.cluster.root, "")));
        assert!(["project blog", "user alice", "\"token "].iter().all(|object| log.contains(*object)), "{log}");
        assert!(!log.contains("hunter2"), "{log}");
        ok(lab, "audit verify");
    });
}

#[test]
fn a_users_change_is_recorded_with_its_address_project_verb_and_object() {
    with_shop("", |lab| {
        let mut seen = 0;
        for (line, verb, object) in [
            ("image tag tiny own", "deploy", "image own:latest"),
            ("image delete own", "deploy", "image own:latest"),
            ("volume add data --server s1", "deploy", "volume data"),
            ("volume delete data", "deploy", "volume data"),
            ("run -d --name box tiny /bin/sleep 600", "deploy", "container box"),
            ("stop box", "operate", "container box"),
            ("rm box", "deploy", "container box"),
            ("job add tiny 1 --name web -- /bin/sleep 600", "deploy", "job web"),
            ("job scale web 2", "operate", "job web"),
            ("job upgrade web -e A=1 --monitor 1s", "upgrade", "job web"),
            ("job delete web", "deploy", "job web"),
        ] {
            alice(lab, line).assert_code(0);
            let mut own = block_on(records(&lab.cluster.root, "user=alice&project=shop"));
            own.retain(|record| record.result == AuditResult::Committed);
            let found = own[seen..].iter().find(|record| record.objects.iter().any(|one| one == object));
            assert!(found.is_some_and(|record| record.verb == verb && record.address.is_some()), "{line}: {own:?}");
            seen = own.len();
        }
    });
}

#[test]
fn a_write_to_service_discovery_with_a_token_is_recorded() {
    sim::test(1, async |cluster| {
        let admin = cluster.client_with_token(json!({ "role": "admin" })).await.unwrap();
        admin.post::<_, Value>(path::DISCOVERY, &json!([])).await.unwrap();
        assert_eq!(results(&cluster.root, path::DISCOVERY).await, [AuditResult::Allowed]);
    });
}

#[test]
fn a_secret_is_recorded_without_its_value() {
    with_tiny(1, |lab| {
        run_with_stdin(lab, "secret add key", "hunter2").assert_code(0);
        let client = &lab.cluster.root;
        let before = block_on(results(client, "/v1/secrets/key"));
        assert!(before.contains(&AuditResult::Committed), "{before:?}");
        block_on(client.get::<Value>("/v1/secrets/key")).unwrap();
        assert_eq!(block_on(results(client, "/v1/secrets/key")).len(), before.len() + 1);
        let log = ok(lab, "audit -o json").stdout;
        assert!(!log.contains("hunter2") && !log.contains("aHVudGVyMg"), "{log}");
    });
}

#[test]
fn the_log_is_filtered_followed_and_verified() {
    with_tiny(1, |lab| {
        let follower = lab.command(&words("audit -f")).start();
        ok(lab, "run -d --name web -e WORD=hunter2 tiny /bin/sleep 600");
        ok(lab, "project add shop");
        ok(lab, "--project shop volume add data --server s1");
        eventually(TIMEOUT, "the last change is shown", || follower.stdout().contains("volume data"));
        let (all, shop) = (ok(lab, "audit --user root --since 1h").stdout, ok(lab, "--project shop audit").stdout);
        assert!(all.contains("container web") && !all.contains("hunter2") && !all.contains("/v1/agent"), "{all}");
        assert!(shop.contains("volume data") && !shop.contains("container web"), "{shop}");
        assert_eq!((ok(lab, "audit --user bob").stdout.len(), ok(lab, "audit --tail 2").stdout.lines().count()), (0, 2));
        let verdict: AuditVerdict = lab.get(&words("audit verify"));
        advance(120 * SECOND);
        assert_eq!(lab.get::<AuditVerdict>(&words("audit verify")), verdict, "an idle cluster records nothing");
        ok(lab, &format!("audit verify --expect {}", verdict.newest[0].hash));
        fails(lab, "audit verify --expect 00", 1, "no entry has the expected hash");
        for number in [2, verdict.newest[0].number] {
            block_on(lab.cluster.store.write(Commit::new().delete(format!("{}change/{number:012}", store_key::AUDIT)))).unwrap();
            fails(lab, "audit verify", 1, &format!("entry change/{number} was removed"));
        }
    });
}

#[test]
fn a_change_has_its_entry_exactly_if_the_dying_leader_committed_it() {
    for (point, expected) in [(KillPoint::Before, 0), (KillPoint::After, 1)] {
        sim::test_with_managers(3, 3, async |cluster| {
            let [leader, follower, _] = roles(cluster);
            write(cluster, follower, "early", "text").await.unwrap();
            cluster.advance(10 * SECOND).await;
            cluster.store.kill_manager_at(1, point);
            write(cluster, leader, "late", "text").await.unwrap_err();
            cluster.server(leader).power_off();
            let client = cluster.client(wait_for_takeover(cluster, leader).await);
            assert_eq!(results(&client, "/v1/configs/late").await, vec![AuditResult::Committed; expected]);
            let forwarded = records(&client, &format!("user=server:s{follower}")).await;
            assert!(forwarded.iter().any(|record| record.objects == ["config early"]), "{forwarded:?}");
            assert!(client.get::<AuditVerdict>(VERIFY_PATH).await.unwrap().problems.is_empty());
            assert!(cluster.store.keys(store_key::AUDIT_PENDING).is_empty());
        });
    }
}

#[test]
fn a_sensitive_read_is_stored_first_but_works_on_a_full_disk() {
    sim::test(1, async |cluster| {
        let stored = || cluster.store.keys("audit/access/0").len();
        write(cluster, 1, "app", "text").await.unwrap();
        read(cluster, 1, "app").await.unwrap();
        assert_eq!(stored(), 1);
        cluster.advance(5 * SECOND).await;
        cluster.server(1).machine.set_disk_full(true);
        read(cluster, 1, "app").await.unwrap();
        cluster.server(1).machine.set_disk_full(false);
        cluster.advance(10 * SECOND).await;
        assert_eq!(stored(), 2);
    });
}

#[test]
fn a_sensitive_read_and_the_log_work_without_a_quorum() {
    sim::test_with_managers(3, 3, async |cluster| {
        write(cluster, 1, "app", "text").await.unwrap();
        cluster.advance(2 * SECOND).await;
        (1..=2).for_each(|number| cluster.server(number).power_off());
        cluster.advance(8 * SECOND).await;
        assert_eq!(read(cluster, 3, "app").await.unwrap(), "text");
        assert_eq!(results(&cluster.client(3), "/v1/configs/app").await, [AuditResult::Committed]);
    });
}

#[test]
fn failed_sign_ins_are_slowed_while_valid_tokens_keep_working() {
    sim::test(1, async |cluster| {
        let ((id, valid), (revoked_id, revoked)) = (read_token(cluster).await, read_token(cluster).await);
        let (valid, revoked) = (Client::from_link(valid).unwrap(), Client::from_link(revoked).unwrap());
        cluster.send(Method::DELETE, &format!("{}/{revoked_id}", path::TOKENS), Value::Null).await.unwrap();
        let began = os::elapsed();
        for _ in 0..330 {
            let error = revoked.get::<Value>(path::JOBS).await.unwrap_err();
            assert!(error.kind == Kind::NotAllowed && !error.message.contains("too many"), "the client waits: {error}");
        }
        assert!(os::elapsed() - began >= 29 * SECOND);
        valid.get::<Value>(path::JOBS).await.unwrap();
        assert_eq!(valid.get::<Value>(PATH).await.unwrap_err().kind, Kind::NotAllowed);
        let refusals = records(&cluster.root, "refused=true").await;
        assert!(refusals.iter().any(|record| record.status == Some(429)));
        let own = records(&cluster.root, &format!("user=token:{id}")).await;
        assert_eq!((own.len(), own[0].status, own[0].verb.as_str()), (1, Some(403), "audit"));
        assert!(own[0].address.is_some() && own[0].address == refusals[0].address);
    });
}

#[test]
fn an_entry_says_what_changed_and_whether_it_was_real() {
    with_shop("--instances 4", |lab| {
        let file = lab.files().join("site.yaml");
        std::fs::write(&file, "stack: site\nconfigs: {page: {text: hunter2}}").unwrap();
        let (plan, apply) = (format!("plan -f {}", file.display()), format!("apply -f {}", file.display()));
        ok(lab, "user grant alice owner --project shop");
        alice(lab, "image tag tiny next").assert_code(0);
        for (line, outcome, detail) in [
            ("job add tiny 1 --name web --dry-run -- /bin/sleep 600", "dry run", "create job web"),
            ("job add tiny 1 --name web -- /bin/sleep 600", "committed", "create job web"),
            ("job add tiny 9 --name big -- /bin/sleep 600", "failed", "job big"),
            ("job scale web 2 --dry-run", "dry run", "change job web [count: 1 -> 2]"),
            ("job scale web 2", "committed", "change job web [count: 1 -> 2]"),
            ("job scale web 2", "accepted", "job web"),
            ("job upgrade web -e image.name=hunter2 --monitor 1s", "committed", "env.image.name"),
            ("job upgrade web --image next --monitor 1s", "committed", "image.name: tiny -> next"),
            ("job delete web --dry-run", "dry run", "delete job web"),
            ("user grant group:dev viewer", "committed", "roles.shop: none -> viewer"),
            (&plan, "dry run", "create config page"),
            (&apply, "committed", "create config page"),
            (&apply, "accepted", "stack site"),
            ("stack delete site", "committed", "delete config page"),
        ] {
            advance(SECOND);
            let seen = block_on(records(&lab.cluster.root, "user=alice&project=shop")).len();
            let out = alice(lab, line);
            let new = block_on(records(&lab.cluster.root, "user=alice&project=shop")).split_off(seen);
            let is_expected = |record: &AuditRecord| record.outcome() == outcome && record.details().concat().contains(detail);
            assert!(new.iter().any(is_expected), "{line}: {new:#?}\n{out}");
        }
        let log = ok(lab, "audit -o json").stdout;
        assert!(!log.contains("hunter2") && !log.contains("/bin/sleep"), "{log}");
        ok(lab, "audit verify");
    });
}

#[test]
fn only_a_dry_run_that_takes_effect_is_recorded_as_one() {
    sim::test(1, async |cluster| {
        let (route, map) =
            ("/api/v1/namespaces/default/configmaps", json!({"metadata": {"name": "a"}, "data": {"k": "hunter2"}}));
        for (method, target, body, dry_run) in [
            (Method::POST, format!("{route}?dryRun=All"), map.clone(), true),
            (Method::POST, route.to_owned(), map, false),
            (Method::DELETE, format!("{route}/a"), json!({"dryRun": ["All"]}), true),
            (Method::GET, format!("{route}/a?dry_run=true&dryRun=All"), Value::Null, false),
            (Method::PUT, "/v1/configs/b?dryRun=All".to_owned(), json!({"text": "hunter2"}), false),
        ] {
            cluster.advance(SECOND).await;
            cluster.send(method.clone(), &target, body).await.unwrap();
            let last = records(&cluster.root, "tail=1").await.remove(0);
            assert!(last.method == method.as_str() && last.dry_run == dry_run && !last.objects.is_empty(), "{target}: {last:?}");
            assert!(!format!("{last:?}").contains("hunter2"), "{last:?}");
        }
    });
}

#[test]
fn an_owner_reads_only_the_entries_of_their_project() {
    with_shop("", |lab| {
        ok(lab, "--project shop network add earlier");
        assert_refused(&alice(lab, "audit"), "may not read the audit log");
        root(lab, "project delete shop --force").assert_code(0);
        assert!(ok(lab, "--project shop audit").stdout.contains("network earlier"));
        advance(SECOND);
        for line in [
            "project add shop",
            "user grant alice owner --project shop",
            "network add foreign",
            "--project shop user add foreign",
        ] {
            ok(lab, line);
        }
        let follower = lab.laptop("--context alice --project shop audit -f").start();
        ok(lab, "--project shop network add own");
        eventually(TIMEOUT, "the change is shown", || follower.stdout().contains("create network own"));
        let log = alice(lab, "audit -o json").assert_code(0).stdout;
        assert!(log.contains("network own") && !log.contains("foreign") && !log.contains("earlier"), "{log}");
        assert_refused(&alice(lab, "audit verify"), "may not read the audit log");
        let client = block_on(lab.cluster.client_with_token(json!({"role": "user", "user": "alice"}))).unwrap();
        let client = client.in_project(Some(&"shop".parse().unwrap()));
        assert_eq!(block_on(client.get::<Value>(&format!("{PATH}?project=default"))).unwrap_err().kind, Kind::NotAllowed);
        ok(lab, "user grant alice deployer --project shop");
        assert_ne!(follower.wait(TIMEOUT).code, 0);
    });
}

#[test]
fn a_change_or_removal_of_an_entrys_details_is_detected() {
    with_shop("", |lab| {
        lab.ok(&["network", "add", "back"]);
        lab.ok(&["audit", "verify"]);
        let key = lab.cluster.store.keys("audit/change/0").into_iter().max().unwrap();
        let stored: AuditEntry = lab.cluster.store.get(&key).unwrap();
        let mut edited = [stored.clone(), stored.clone(), stored.clone(), stored.clone(), stored.clone()];
        edited[0].record.changes.clear();
        edited[1].record.changes[0].fields.push("count".to_owned());
        edited[2].record.dry_run = true;
        edited[3].record.operation = Some("1".to_owned());
        for entry in edited {
            block_on(lab.cluster.store.write(Commit::new().put(key.clone(), serde_json::to_vec(&entry).unwrap()))).unwrap();
            let verdict: AuditVerdict = block_on(lab.cluster.root.get(VERIFY_PATH)).unwrap();
            assert_eq!(verdict.problems.is_empty(), entry == stored, "{entry:?}");
        }
    });
}
