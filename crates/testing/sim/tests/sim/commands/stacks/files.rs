//! Tests `roost apply`, `roost plan` and `roost stack` with stack files.

use crate::commands::harness::{Lab, Output, TIMEOUT, advance, eventually, fails, ok, run_with_stdin, with_tiny, words};
use api::{
    InstanceId,
    object::ObjectKind,
    resource::Kind,
    stack::{StackPlan, StackView},
};
use sim::stand_ins::database::Engine;
use std::{
    fs,
    sync::{Arc, OnceLock},
    time::Duration,
};

const SHOP: &str = "
stack: shop
jobs:
  db: {image: tiny, mounts: ['data:/data']}
  web:
    image: tiny
    count: 2
    env: {MODE: a, WORKERS: 4}
    after: [db]
    publish: ['8080:80']
    mounts: ['./site.conf:/etc/site.conf']
volumes:
  data: {}
";

/// Writes a file into the directory `shop`, and returns the directory.
pub(super) fn write(lab: &Lab, name: &str, text: &str) -> String {
    let directory = lab.files().join("shop");
    fs::create_dir_all(&directory).unwrap();
    fs::write(directory.join(name), text).unwrap();
    directory.display().to_string()
}

/// Writes the stack's file, and runs a command with `-f` and its directory.
#[track_caller]
pub(super) fn run(lab: &Lab, line: &str, text: &str) -> Output {
    lab.roost(&words(&format!("{line} -f {}", write(lab, "stack.yaml", text))))
}

fn with_shop(body: impl FnOnce(&Lab) + Send + 'static) {
    with_tiny(2, |lab| {
        write(lab, "site.conf", "one");
        run(lab, "apply", SHOP).assert_code(0);
        body(lab);
    });
}

fn instances(lab: &Lab, job: &str) -> Vec<Option<InstanceId>> {
    lab.job(job).instances.iter().map(|instance| instance.id).collect()
}

fn revision(lab: &Lab) -> u32 {
    lab.get::<StackView>(&words("stack show shop")).stack.revision
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    assert!(parts.iter().all(|part| text.contains(part)), "{parts:?} are not all in:\n{text}");
}

#[test]
fn a_second_apply_changes_nothing_however_the_files_are_spelled() {
    with_shop(|lab| {
        let before = [instances(lab, "db"), instances(lab, "web")];
        write(lab, "data.yml", "volumes:\r\n  data:\r\n");
        let respelled = "
# The same stack in other words. Its name comes from the directory.
jobs:
  web:
    mounts: [{target: /etc/site.conf, source: ./site.conf}]
    publish: [{host: 8080, container: 80, protocol: tcp}]
    after: [{name: db, is: healthy}]
    env: [WORKERS=4, MODE=a]
    stop_grace: 10
    count: 2
    image: {name: tiny}
  db:
    containers: [{name: main, image: tiny, restart: always, mounts: ['data:/data:rw']}]
";
        assert_eq!(run(lab, "plan", respelled).assert_code(0).stdout, "stack shop is unchanged at revision 1\n");
        run(lab, "apply", respelled).assert_code(0);
        run_with_stdin(lab, "apply -f -", &ok(lab, "stack export shop").stdout).assert_code(0);
        assert_eq!((revision(lab), [instances(lab, "db"), instances(lab, "web")]), (1, before));
        assert_eq!(ok(lab, "stack ls -q").stdout, "shop\n");
        assert_eq!(ok(lab, "stack services shop -q").stdout, "db\nweb\n");
        ok(lab, "run -d other tiny");
        assert_eq!(ok(lab, "stack ps shop -q").stdout, "db/1\nweb/1\nweb/2\n");
    });
}

#[test]
fn a_name_stands_for_a_stack_unless_a_job_has_it() {
    with_shop(|lab| {
        lab.print("db/1", "stored");
        lab.print("web/2", "served");
        assert_has(&ok(lab, "logs shop").stdout, &["db/1", "stored", "web/2", "served"]);
        assert_eq!(lab.get::<StackView>(&words("show shop")).stack.revision, 1);
        let web = lab.json(&words("why web"));
        assert_has(&ok(lab, "why shop").stdout, &["revision 1 is applied", web["answer"].as_str().unwrap()]);
        run(lab, "apply", &SHOP.replace("MODE: a", "MODE: b")).assert_code(0);
        assert_has(&lab.roost(&words("rollback shop --dry-run")).assert_code(2).stdout, &["env.MODE: b -> a"]);
        ok(lab, "rollback shop");
        assert_has(&ok(lab, "stack history shop").stdout, &["(restores revision 1)"]);

        ok(lab, "job add tiny 1 --name shop");
        lab.print("shop/1", "unrelated");
        assert_eq!(ok(lab, "logs shop").stdout, "unrelated\n");
        assert_eq!(lab.json(&words("show shop"))["name"], "shop/1");
        fails(lab, "rollback shop", 3, "job shop has no earlier revision");
        assert_eq!(revision(lab), 3);
    });
}

#[test]
fn a_plan_names_the_job_of_a_schedule_and_of_a_missing_dependency() {
    with_tiny(1, |lab| {
        let text = "jobs: {web: {image: tiny, after: [bd]}, db: {image: tiny}, report: {image: tiny, schedule: '@daily'}}";
        let notes = run(lab, "plan", text).assert_code(2).stderr;
        assert_has(&notes, &["job web cannot start: it comes after bd", "job report runs at \"@daily\""]);
    });
}

#[test]
fn the_backup_of_a_new_volume_waits_for_its_server_and_for_the_end_of_the_apply() {
    with_tiny(2, |lab| {
        write(lab, "passphrase", "a long passphrase for tests");
        let storage =
            "volumes: {data: }\nbackups: {daily: {subject: volume/data, to: /backups, passphrase: {file: passphrase}}}\n";
        run(lab, "apply", storage).assert_code(0);
        advance(Duration::from_secs(30));
        assert!(!ok(lab, "backup list").stdout.contains("failed"));
        let with_job = format!("{storage}jobs: {{db: {{image: tiny, mounts: ['data:/data']}}}}");
        run(lab, "apply --confirm-within 5m", &with_job).assert_code(0);
        let points = || sim::stand_ins::backup_worker::snapshots("/backups").unwrap_or_default();
        advance(Duration::from_secs(30));
        assert!(points().is_empty());
        ok(lab, "stack confirm shop");
        eventually(TIMEOUT, "the volume is saved", || !points().is_empty());
    });
}

#[test]
fn a_changed_file_restarts_only_its_users_and_can_be_undone() {
    with_shop(|lab| {
        let db = instances(lab, "db");
        write(lab, "site.conf", "two");
        let changed = SHOP.replace("MODE: a", "MODE: b");
        let plan = run(lab, "plan", &changed).assert_code(2).stdout;
        assert_has(
            &plan,
            &["change  job web, which restarts", "env.MODE: a -> b (causes the restart)", "create  config shop-site-conf-"],
        );
        assert!(!plan.contains("job db"), "{plan}");
        let plan: StackPlan = api::json::from_str(&run(lab, "plan -o json", &changed).assert_code(2).stdout).unwrap();
        assert_eq!((plan.changes.len(), revision(lab)), (3, 1));

        run(lab, "apply", &changed).assert_code(0);
        assert_eq!((lab.read("web/1", "/etc/site.conf").as_deref(), instances(lab, "db")), (Some("two"), db));
        assert_has(&ok(lab, "stack diff shop 1 2").stdout, &["changed job web", "env.MODE: a -> b"]);
        ok(lab, "stack diff shop --exit-code");
        ok(lab, "job scale web 3");
        assert_has(&lab.roost(&words("stack diff shop --exit-code")).assert_code(2).stdout, &["count: 2 -> 3"]);

        ok(lab, "stack undo shop");
        assert_eq!(lab.read("web/1", "/etc/site.conf").as_deref(), Some("one"));
        assert_has(&ok(lab, "stack history shop").stdout, &["(restores revision 1)"]);
    });
}

#[test]
fn a_failed_task_rolls_the_stack_back_and_shows_its_last_lines() {
    with_shop(|lab| {
        let web = instances(lab, "web");
        let changed = SHOP
            .replace("after: [db]", "after: ['migrate:completed']")
            .replace("jobs:", "jobs:\n  migrate: {image: tiny, task: {}}");
        let apply = lab.command(&["apply", "-f", &write(lab, "stack.yaml", &changed)]).start();
        eventually(TIMEOUT, "the task runs", || lab.pod("migrate/1").is_some());
        lab.print("migrate/1", "column price exists");
        let task = lab.container("migrate/1");
        lab.server(task.server.unwrap().as_str()).fakes.runtime.simulate_exit(task.id.unwrap(), Some(3));
        assert_has(&apply.wait(TIMEOUT * 6).assert_code(7).stderr, &["migrate", "column price exists"]);
        assert_eq!((revision(lab), instances(lab, "web")), (1, web));
        assert_has(&ok(lab, "stack list").stdout, &["applied (revision 2 rolled back)"]);
    });
}

#[test]
fn a_change_waits_for_its_confirmation() {
    with_shop(|lab| {
        let scaled = SHOP.replace("count: 2", "count: 3");
        let apply = || run(lab, "apply --confirm-within 30s", &scaled).assert_code(0);
        assert_has(&apply().stderr, &["is undone at 20", "roost stack confirm shop"]);
        assert_eq!(lab.job("web").spec.count, 3);
        advance(Duration::from_secs(60));
        assert_eq!(lab.job("web").spec.count, 2);
        fails(lab, "stack confirm shop", 4, "waits for a confirmation");

        apply();
        assert_has(&ok(lab, "stack undo shop").stderr, &["is cancelled and undone"]);
        assert_eq!(lab.job("web").spec.count, 2);

        apply();
        lab.roost(&words("stack confirm shop --dry-run")).assert_code(2);
        ok(lab, "stack confirm shop");
        advance(Duration::from_secs(60));
        assert_eq!(lab.job("web").spec.count, 3);
    });
}

#[test]
fn a_timeout_ends_only_the_wait() {
    with_shop(|lab| {
        let out = run(lab, "apply --timeout 1s", &SHOP.replace("MODE: a", "MODE: b")).assert_code(6);
        assert_has(&out.stderr, &["the operation itself goes on"]);
        eventually(TIMEOUT * 6, "the change ends", || lab.get::<StackView>(&words("stack show shop")).operation.is_none());
        assert_eq!(revision(lab), 2);
    });
}

#[test]
fn data_is_removed_only_with_the_flag_and_an_agreement() {
    with_shop(|lab| {
        let without = "jobs: {web: {image: tiny}}";
        assert_has(&run(lab, "apply -y", without).assert_code(0).stderr, &["remove  job db", "keep    volume data"]);
        assert_has(&run(lab, "apply --remove-data", without).assert_code(2).stderr, &["the data of volume data", "add -y"]);
        fails(lab, "stack delete shop --remove-data", 2, "add -y");
        ok(lab, "volume show data");
        run(lab, "apply --remove-data -y", without).assert_code(0);
        fails(lab, "volume show data", 3, "data");
        lab.roost(&words("stack rm shop --dry-run")).assert_code(2);
        fails(lab, "stack rm missing shop", 3, "missing");
        assert_eq!(ok(lab, "stack ls -q").stdout, "");
    });
}

#[test]
fn invalid_input_changes_nothing() {
    with_shop(|lab| {
        for (text, said) in [
            ("", "stack.yaml:1:1: the file is empty"),
            ("stack: shop\n", "define no objects"),
            ("jobs:\n  web:\n    imgae: tiny\n", "stack.yaml:3:5: job web has the unknown key \"imgae\" (did you mean image?)"),
            ("apiVersion: apps/v1\nkind: Deployment\n", "Kubernetes manifest"),
        ] {
            for command in ["plan", "apply"] {
                assert_has(&run(lab, command, text).assert_code(1).stderr, &[said]);
            }
        }
        // A refusal by the manager must not look like a plan with changes.
        let small = "jobs:\n  web: {image: tiny, limits: {memory: 1K}}\n";
        assert_has(&run(lab, "plan", small).assert_code(1).stderr, &["stack.yaml:2:3", "too small"]);
        let empty = lab.files().join("empty");
        fs::create_dir(&empty).unwrap();
        fails(lab, &format!("apply --stack shop -f {}", empty.display()), 3, "has no *.yaml or *.yml files");
        assert_eq!((revision(lab), instances(lab, "web").len()), (1, 2));
    });
}

#[test]
fn compose_files_are_applied_and_deployed() {
    with_tiny(1, |lab| {
        let directory = write(lab, "compose.yaml", "services: {web: {image: tiny}, old: {image: tiny}}");
        ok(lab, &format!("apply -f {directory}"));
        let (both, file) = (ok(lab, "stack services shop -q").stdout, "services: {web: {image: tiny}}");
        assert_eq!(both.lines().count(), 2);
        run_with_stdin(lab, "plan --stack shop -f -", file).assert_code(2);
        write(lab, "compose.yaml", file);
        assert_has(&ok(lab, &format!("stack deploy -c {directory}/compose.yaml shop")).stderr, &["--prune removes it"]);
        assert_eq!(ok(lab, "stack services shop -q").stdout, both);
        ok(lab, &format!("stack deploy --prune -c {directory}/compose.yaml shop"));
        assert_eq!(ok(lab, "stack services shop -q").stdout.lines().count(), 1);
    });
}

#[test]
fn objects_that_were_made_by_hand_are_adopted_without_a_restart() {
    with_tiny(2, |lab| {
        run_with_stdin(lab, "secret add token", "hunter2").assert_code(0);
        ok(lab, "run -d cache tiny -- sleep 600");
        ok(lab, "job add tiny 2 --name web --after cache --secret token -p 8080:80 -e A=1.10 --memory 64M -- sleep 600");
        let (before, export) = ((instances(lab, "web"), lab.container("cache").id), ok(lab, "stack export --all").stdout);
        assert!(!export.contains("hunter2") && !export.contains("stop_grace"), "{export}");
        assert_has(&run(lab, "apply", &export).assert_code(0).stderr, &["adopt   job web\n", "adopt   container cache\n"]);
        assert_eq!((instances(lab, "web"), lab.container("cache").id), before);
        assert_eq!(ok(lab, "stack export --all").stdout, export);
    });
}

const EVERY_KIND: &str = "
jobs:
  web: {image: tiny, count: 2, after: [cache], attachments: [back], configs: [site], secrets: [token], labels: {team: shop}}
  nightly: {image: tiny, schedule: '@daily'}
containers:
  cache: {image: tiny, server: s1, mounts: ['data:/data']}
networks: {back: }
rules:
  to-back: {action: allow, from: default, to: back}
volumes:
  data: {labels: {team: shop}}
configs:
  site: {text: \"a\\nb\\n\"}
secrets: {token: }
webservers:
  edge: {server: s1, image: tiny, publish: [], sites: {shop.example.org: 'job:web:80'}}
lbs:
  front: {engine: l4, port: 8000, backends: ['job:web:80']}
dbs:
  main: {engine: mysql, server: s2, image: mariadb, users: {shop: {databases: [shop]}}}
vips:
  public: {servers: [s1, s2], address: 192.0.2.100, image: tiny}
endpoints:
  consul: {server: s1, address: 10.0.1.200, image: tiny}
backups:
  all: {subject: volume/data, to: /backups, paused: true}
webhooks:
  ops: {url: 'http://127.0.0.1:9/***', events: [server=none]}
channels:
  chat: {type: slack, url: 'http://127.0.0.1:9/***', remind: 0}
  mail: {type: email, url: 'smtp://127.0.0.1', from: Roost <a@a.example>, to: [b@a.example], logs: true}
autoscalers:
  web: {min: 2, max: 4, cpu: 50%, down_after: 10m}
vservices:
  web: {selector: [{key: app, values: [web]}], expose: servers, ports: [{port: 7001, target: http}, {port: 7002, target: 80}]}
policies:
  web: {ingress: [], egress: [{}, {peers: [{projects: []}], ranges: [{range: 192.0.2.0/24}], ports: [{port: 80, last: 90}]}]}
fleets:
  reserve: {provider: spare, max: 1, machines: [192.0.2.50]}
";

/// Applies a file to an empty cluster, with the secret values that an export lacks, and returns the cluster's export.
fn export_after_applying(text: String) -> String {
    let export = Arc::new(OnceLock::new());
    let result = Arc::clone(&export);
    with_tiny(2, move |lab| {
        lab.import("mariadb");
        let digest = lab.json(&words("image show mariadb"))["digest"].as_str().unwrap().to_owned();
        Engine { version: 10, crashes: false }.install(&digest).unwrap();
        run_with_stdin(lab, "secret add token", "hunter2").assert_code(0);
        write(lab, "passphrase", "a long passphrase for tests\n");
        let text = text.replace("/***", "/in").replace("paused: true}", "paused: true, passphrase: {file: passphrase}}");
        run(lab, "apply", &text.replace("paused: true\n", "paused: true\n    passphrase: {file: passphrase}\n")).assert_code(0);
        let all = ok(lab, "stack export --all").stdout;
        run(lab, "plan", &all).assert_code(0);
        result.set(all).unwrap();
    });
    export.get().unwrap().clone()
}

#[test]
fn the_export_of_every_kind_gives_the_same_export_on_an_empty_cluster() {
    // Each simulation needs a thread of its own.
    let on_new_cluster = |text: String| std::thread::spawn(move || export_after_applying(text)).join().unwrap();
    let first = on_new_cluster(EVERY_KIND.to_owned());
    let resources = Kind::ALL
        .iter()
        .filter(|kind| !Kind::SHARED.contains(kind) && **kind != Kind::Manifest)
        .map(|kind| ObjectKind::from(*kind));
    for kind in resources.chain([ObjectKind::Job, ObjectKind::Container, ObjectKind::Volume]) {
        assert!(first.lines().any(|line| line == format!("{kind}s:").replace("policys", "policies")), "no {kind} in:\n{first}");
    }
    assert_eq!(on_new_cluster(first.clone()), first);
}
