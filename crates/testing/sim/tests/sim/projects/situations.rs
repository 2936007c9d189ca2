//! Tests situations with projects, quotas, roles and audit logs that users of other cluster managers have reported.

use crate::commands::harness::{Lab, Output, TIMEOUT, advance, block_on, eventually, fails, ok, with_tiny, words};
use api::{
    Bytes, Timestamp,
    cluster::{
        audit::{self, AuditEntry},
        store_key,
    },
    image::ImageRecord,
    project::{ProjectUsage, ProjectView},
    resource::RecordView,
    user::{ExternalIdentity, User},
};
use driver::DriverError;
use serde_json::{Value, json};
use sim::stand_ins::database::Engine;
use std::time::Duration;
use store::Commit;

/// The simulated time that an upgrade, a backup or a deletion may take.
const OPERATION: Duration = Duration::from_secs(300);
const GRANT: &str = "user grant alice deployer --project shop";

/// Creates the project `shop` with these flags, and the context of its deployer `alice`.
pub fn with_shop(flags: &'static str, body: impl FnOnce(&Lab) + Send + 'static) {
    with_tiny(2, move |lab| {
        for line in ["image share tiny", format!("project add shop {flags}").trim(), "user add alice", GRANT] {
            ok(lab, line);
        }
        lab.laptop("context add --name alice").stdin(ok(lab, "token create --user alice --link").stdout).run().assert_code(0);
        body(lab);
    });
}

pub fn alice(lab: &Lab, line: &str) -> Output {
    lab.laptop(&format!("--context alice --project shop {line}")).start().wait(OPERATION)
}

pub fn root(lab: &Lab, line: &str) -> Output {
    lab.command(&words(line)).start().wait(OPERATION)
}

#[track_caller]
pub fn assert_refused(out: &Output, message: &str) {
    assert!(out.code != 0 && out.stderr.contains(message), "expected: {message}\n{out}");
}

/// Sends a `PUT` request as root in a project.
#[track_caller]
pub fn put(lab: &Lab, project: &str, path: &str, body: &Value) {
    let client = lab.cluster.root.in_project(Some(&project.parse().unwrap()));
    block_on(client.put::<_, Value>(path, body)).unwrap();
}

/// Creates the backup `daily` without a schedule. All projects use the same repository.
pub fn add_backup(lab: &Lab, project: &str, kind: &str, name: &str) {
    let (subject, passphrase) = (json!({"kind": kind, "name": name}), json!({"value": "YSBsb25nIHBhc3NwaHJhc2U="}));
    let spec = json!({"subject": subject, "to": "/backups", "passphrase": passphrase, "keep": 1, "paused": true});
    put(lab, project, "/v1/backups/daily", &spec);
}

/// Lets the fake image stores make up any image that is pulled.
pub fn allow_pulls(lab: &Lab) {
    for server in &lab.cluster.servers {
        server.fakes.images.faults.fail("pull", 0, DriverError::fatal("no registry answers"));
    }
}

/// Pulls an image, and returns its digest.
pub fn pull(lab: &Lab, project: &str, name: &str) -> String {
    allow_pulls(lab);
    ok(lab, &format!("--project {project} image pull {name}"));
    lab.get::<ImageRecord>(&["--project", project, "image", "show", name]).digest
}

pub fn usage(lab: &Lab) -> ProjectUsage {
    lab.get::<ProjectView>(&words("project show shop")).usage
}

#[test]
fn instances_on_a_lost_server_do_not_block_a_deletion_and_its_volumes_name_the_server() {
    with_shop("", |lab| {
        ok(lab, "project add blog");
        ok(lab, "--project blog run -d --name far --server s2 tiny /bin/sleep 600");
        ok(lab, "--project blog job add tiny --global --name each -- /bin/sleep 600");
        alice(lab, "volume add data --server s2").assert_code(0);
        lab.server("s2").power_off();
        advance(TIMEOUT * 3);
        root(lab, "project delete blog --force").assert_code(0);
        assert_refused(&root(lab, "project delete shop --force"), "server s2 does not answer");
        assert_refused(&alice(lab, "create late tiny"), "is being deleted");
        ok(lab, "server delete s2 --force --no-uninstall");
        root(lab, "project delete shop").assert_code(0);
        assert_eq!(ok(lab, "project list -q").text(), "default");
    });
}

#[test]
fn pulled_images_do_not_block_a_deletion_but_the_projects_own_do() {
    with_shop("", |lab| {
        pull(lab, "shop", "base:1");
        alice(lab, "image tag base:1 own:1").assert_code(0);
        fails(lab, "project delete shop", 4, "it has image own:1");
        alice(lab, "image delete own:1").assert_code(0);
        ok(lab, "project delete shop");
        assert_eq!(lab.cluster.store.keys(store_key::IMAGES).len(), 1, "only tiny is left");
    });
}

#[test]
fn a_finished_run_frees_its_quota() {
    with_shop("--instances 2", |lab| {
        alice(lab, "job add tiny 1 --name web -- /bin/sleep 600").assert_code(0);
        let pods = || ["s1", "s2"].into_iter().flat_map(|server| lab.pods(server).into_iter().map(move |pod| (server, pod.id)));
        let web = pods().next().unwrap();
        for code in [0, 1, 0] {
            let running = lab.command(&words("--project shop job run web -- /bin/migrate")).start();
            eventually(TIMEOUT, "the run has started", || pods().count() == 2);
            assert_refused(&alice(lab, "job scale web 2"), "quota");
            let (server, id) = pods().find(|pod| *pod != web).unwrap();
            lab.server(server).fakes.runtime.simulate_exit(id, Some(code));
            assert_eq!(running.wait(TIMEOUT).code == 0, code == 0);
            assert_eq!(usage(lab).instances, 1);
            advance(Duration::from_secs(2));
        }
    });
}

#[test]
fn a_rolling_upgrade_works_at_a_full_quota() {
    with_shop("--instances 2 --memory 128M --default-memory 64M", |lab| {
        alice(lab, "job add tiny 2 --name web -- /bin/sleep 600").assert_code(0);
        alice(lab, "job upgrade web -e A=1 --monitor 1s").assert_code(0);
        assert_refused(&alice(lab, "job upgrade web --memory 65M"), "quota of project shop for memory");
        alice(lab, "job upgrade web --memory 32M --monitor 1s").assert_code(0);
        eventually(TIMEOUT, "only the new limit counts", || usage(lab).memory == Bytes(64 << 20));
    });
}

#[test]
fn a_failed_creation_uses_no_quota_and_gives_its_real_reason() {
    with_shop("--instances 2", |lab| {
        for (name, count) in [("first", 1), ("second", 2)] {
            alice(lab, &format!("create {name} tiny")).assert_code(0);
            assert_refused(&alice(lab, "create first tiny"), "already");
            assert_eq!(usage(lab).instances, count);
        }
    });
}

#[test]
fn a_backup_is_proved_at_a_full_quota() {
    with_shop("--instances 1", |lab| {
        Engine { version: 10, crashes: false }.install(&pull(lab, "shop", "mariadb:10")).unwrap();
        let spec = json!({
            "engine": "mysql", "server": "s1", "image": {"name": "mariadb:10"}, "databases": ["shop"],
            "replication": {"value": "cGFzc3dvcmQ="},
        });
        put(lab, "shop", "/v1/dbs/db", &spec);
        let client = lab.cluster.root.in_project(Some(&"shop".parse().unwrap()));
        eventually(OPERATION, "the database serves", || {
            block_on(client.get::<RecordView>("/v1/dbs/db")).unwrap().runs.iter().any(|one| one.serves)
        });
        add_backup(lab, "shop", "db", "db");
        root(lab, "--project shop backup run daily").assert_code(0);
        let proof = root(lab, "--project shop backup prove daily").assert_code(0);
        assert!(proof.to_string().contains("checked db"), "{proof}");
        assert_refused(&alice(lab, &format!("create more tiny --label {}=daily", api::backup::PROOF_LABEL)), "quota");
    });
}

#[test]
fn a_project_or_user_that_is_created_again_inherits_no_rights() {
    with_shop("", |lab| {
        ok(lab, "project delete shop");
        ok(lab, "project add shop");
        assert_refused(&alice(lab, "ls"), "no project shop");
        ok(lab, GRANT);
        alice(lab, "ls").assert_code(0);
        ok(lab, "user delete alice");
        ok(lab, "user add alice");
        fails(lab, "user revoke alice deployer --project shop", 3, "does not have the role");
        ok(lab, GRANT);
        alice(lab, "ls").assert_code(5);
    });
}

#[test]
fn the_highest_role_of_a_users_groups_counts_until_that_group_is_deleted() {
    with_shop("", |lab| {
        // Store what a sign-in would, because the simulation has no identity provider.
        let (key, groups) = (format!("{}alice", store_key::USERS), ["auditors", "dev", "support"].map(str::to_owned).to_vec());
        let mut user: User = lab.cluster.store.get(&key).unwrap();
        let expires = Timestamp(base::env::now_millis() + 3_600_000);
        user.external = Some(ExternalIdentity { issuer: "https://id.example".into(), subject: "1".into(), groups, expires });
        block_on(lab.cluster.store.write(Commit::new().put(key, serde_json::to_vec(&user).unwrap()))).unwrap();
        advance(Duration::from_secs(1));
        for grant in ["alice viewer", "group:dev deployer", "group:support viewer"] {
            ok(lab, &format!("user grant {grant} --project shop"));
        }
        ok(lab, "user grant group:auditors auditor");
        alice(lab, "create first tiny").assert_code(0);
        ok(lab, "user delete group:dev");
        alice(lab, "create second tiny").assert_code(5);
        alice(lab, "ls").assert_code(0);
        alice(lab, "audit").assert_code(0);
    });
}

#[test]
fn pruning_stays_in_the_selected_project() {
    with_shop("", |lab| {
        ok(lab, "project add blog");
        let projects = ["default", "shop", "blog"];
        for project in projects {
            ok(lab, &format!("--project {project} create old tiny"));
        }
        let kept = || projects.map(|project| ok(lab, &format!("--project {project} ls -q")).text() == "old");
        alice(lab, "prune --force").assert_code(0);
        eventually(TIMEOUT, "only shop is pruned", || kept() == [true, false, true]);
        ok(lab, "prune --force");
        eventually(TIMEOUT, "root prunes only default", || kept() == [false, false, true]);
    });
}

#[test]
fn the_audit_entry_of_a_refusal_names_the_user_even_after_their_deletion() {
    with_shop("", |lab| {
        ok(lab, "project add blog");
        lab.laptop("--context alice --project blog job list").run().assert_code(3);
        alice(lab, "user grant alice owner").assert_code(5);
        ok(lab, "user delete alice");
        let path = format!("{}?user=alice&refused=true", audit::PATH);
        let entries: Vec<AuditEntry> = block_on(lab.cluster.root.get(&path)).unwrap();
        for (project, status) in [("blog", 404), ("shop", 403)] {
            let mut own = entries.iter().map(|entry| &entry.record).filter(|record| record.project.as_deref() == Some(project));
            assert!(own.any(|record| record.status == Some(status) && record.address.is_some()), "{entries:?}");
        }
    });
}

#[test]
fn a_user_with_one_project_need_not_select_it() {
    with_shop("", |lab| {
        let plain = |line: &str| lab.laptop(&format!("--context alice {line}")).run();
        plain("network add back").assert_code(0);
        assert!(ok(lab, "--project shop network list").stdout.contains("back"));
        assert_refused(&plain("user list"), "may not");
        assert!(ok(lab, "--project shop audit --refused").stdout.contains("/v1/users"));
        assert_refused(&plain("--project default ls"), "no project default");
        ok(lab, "project add blog");
        ok(lab, "user grant alice viewer --project blog");
        assert_refused(&plain("network delete back"), "choose one with --project");
        ok(lab, "user revoke alice viewer --project blog");
        ok(lab, "user grant alice admin");
        assert!(!plain("network list").assert_code(0).stdout.contains("back"));
    });
}
