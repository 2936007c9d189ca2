//! Tests that rollbacks and later deployments keep replicas, copies, backups, new passwords and converted data.

use super::files::{run, write};
use crate::commands::{
    databases::with_image,
    harness::{Lab, TIMEOUT, advance, block_on, eventually, fails, ok, run_with_stdin, with_tiny, words},
};
use serde_json::{Value, json};
use sim::stand_ins::database::{Engine, Instance};
use std::time::Duration;

/// Returns a variable of a job's running instance.
fn variable(lab: &Lab, job: &str, name: &str) -> Option<String> {
    let pod = lab.pod(&format!("{job}/1"))?;
    pod.containers[0].env.iter().find_map(|entry| Some(entry.strip_prefix(name)?.strip_prefix('=')?.to_owned()))
}

#[track_caller]
fn wait_for_variable(lab: &Lab, job: &str, name: &str, value: &str) {
    eventually(TIMEOUT * 6, "the instance has the variable", || variable(lab, job, name).as_deref() == Some(value));
}

/// Returns a stack with a database whose password is `first`, and a job that uses it.
fn shop(version: u32) -> String {
    format!(
        "stack: shop
dbs:
  db:
    engine: mysql
    server: s1
    image: mariadb
    databases: [shop]
    users: {{app: {{databases: [shop], password: {{file: password}}}}}}
jobs:
  web: {{image: mariadb, command: [sleep, '600'], env: {{V: v{version}, URL: 'mysql://app:first@db/shop'}}}}
"
    )
}

#[test]
fn a_replica_and_a_new_password_outlast_rollbacks_and_deployments() {
    with_image(2, |lab| {
        write(lab, "password", "first");
        for version in 1..=2 {
            run(lab, "apply", &shop(version)).assert_code(0);
        }
        ok(lab, "db replica db s2");
        assert!(ok(lab, "db password db app -p second").stderr.contains("job web gets the new password of app"));
        let check = |version: &str| {
            wait_for_variable(lab, "web", "V", version);
            wait_for_variable(lab, "web", "URL", "mysql://app:second@db/shop");
            assert_eq!(lab.get::<Value>(&words("db show db"))["spec"]["replica"], "s2");
        };
        check("v2");
        assert!(ok(lab, "stack undo shop").stderr.contains("db db keeps its replica on s2"));
        check("v1");
        for version in 3..=4 {
            let out = run(lab, "apply", &shop(version)).assert_code(0);
            assert!(out.stderr.contains("keep the present password of app"), "{out}");
            check(&format!("v{version}"));
        }
        ok(lab, "job rollback web");
        check("v3");
        ok(lab, "db replica db none");
        assert!(lab.get::<Value>(&words("db show db"))["spec"]["replica"].is_null());
    });
}

#[test]
fn a_deployment_waits_until_a_new_replica_can_take_over() {
    with_image(2, |lab| {
        write(lab, "password", "first");
        run(lab, "apply", &shop(1)).assert_code(0);
        run(lab, "apply", &shop(1).replace("server: s1", "server: s1\n    replica: s2\n    failover: auto")).assert_code(0);
        assert!(ok(lab, "db list").stdout.contains("auto (synchronous)"));
    });
}

#[test]
fn a_deployment_warns_about_a_replica_that_cannot_take_over() {
    with_image(2, |lab| {
        write(lab, "password", "first");
        let with = |keys: &str| shop(1).replace("server: s1", &format!("server: s1\n    replica: s2{keys}"));
        run(lab, "apply", &with("")).assert_code(0);
        Instance::in_runtime(&lab.server("s2").fakes.runtime).unwrap().disconnect().unwrap();
        let applied = run(lab, "apply", &with("\n    failover: auto")).assert_code(0);
        assert!(applied.stderr.contains("is not synchronous yet, so it cannot take over"), "{applied}");
    });
}

#[test]
fn a_new_database_that_does_not_start_is_rolled_back_with_its_cause() {
    with_image(1, |lab| {
        let images: Vec<api::image::ImageRecord> = block_on(lab.cluster.root.get(api::path::IMAGES)).unwrap();
        Engine { version: 10, crashes: true }.install(&images[0].digest).unwrap();
        write(lab, "password", "first");
        let text = shop(1).replace("    server: s1\n", "    server: s1\n    clients: ['job:web']\n");
        let out = run(lab, "apply", &text).assert_code(7);
        assert!(out.stderr.contains("rolled back") && out.stderr.contains("code 1"), "{out}");
        assert!(!out.stderr.contains("the change is kept"), "{out}");
    });
}

#[test]
fn a_secret_gets_a_new_password_and_cannot_go_back_to_the_old_one() {
    with_image(1, |lab| {
        ok(lab, "db add mysql s1 app shop -n db -p first --image mariadb");
        run_with_stdin(lab, "secret add url", "mysql://app:first@db/shop").assert_code(0);
        assert!(ok(lab, "db password db app -p second").stderr.contains("secret url gets the new password of app"));
        fails(lab, "secret rollback url", 4, "roost db password db app");
    });
}

#[test]
fn a_backup_stays_until_a_command_removes_it() {
    with_tiny(1, |lab| {
        write(lab, "key", "correct horse battery");
        let plain = "stack: shop\nvolumes: {data: {server: s1}}\n";
        let saved = format!("{plain}backups: {{data: {{subject: volume/data, to: /backups, passphrase: {{file: key}}}}}}\n");
        run(lab, "apply", plain).assert_code(0);
        run(lab, "apply", &saved).assert_code(0);
        assert!(ok(lab, "stack undo shop").stderr.contains("backup data stays"));
        ok(lab, "backup set data --keep 30");
        for text in [plain, saved.as_str(), saved.as_str()] {
            run(lab, "apply", text).assert_code(0);
            assert_eq!(lab.get::<Value>(&words("backup show data"))["spec"]["keep"], 30);
        }
        run(lab, "apply --remove-data -y", plain).assert_code(0);
        lab.fails(&words("backup show data"), 3);
    });
}

#[test]
fn a_backup_that_was_added_by_hand_outlasts_autopilot_and_adoption() {
    with_tiny(1, |lab| {
        let directory = write(lab, "key", "correct horse battery");
        let plain = "stack: files\nvolumes: {data: {}}\njobs: {web: {image: tiny, mounts: ['data:/data']}}\n";
        run(lab, "apply", plain).assert_code(0);
        ok(lab, &format!("backup add volume/data -n shop --to /backups --keep 30 --passphrase-file {directory}/key"));
        let spec = || lab.json(&words("backup show shop"))["spec"].clone();
        let before = spec();
        for _ in 0..2 {
            ok(lab, "autopilot tiny -n shop --port 80 -y");
            assert_eq!(spec(), before);
            ok(lab, "backup show shop-2");
        }
        ok(lab, "stack delete shop");
        let saved = format!("{plain}backups: {{shop: {{subject: volume/data, to: /backups, passphrase: {{file: key}}}}}}\n");
        run(lab, "apply", &saved).assert_code(0);
        assert_eq!(spec()["keep"], 30);
    });
}

#[test]
fn a_rollback_leaves_a_healthy_job_with_data_on_its_new_version() {
    with_tiny(1, |lab| {
        let stack = |version: &str, more: &str| {
            format!(
                "stack: shop
volumes: {{data: {{}}}}
jobs:
  db: {{image: tiny, env: {{V: {version}}}, mounts: ['data:/data']}}
  web: {{image: tiny, env: {{V: {version}}}, after: [db]}}
{more}"
            )
        };
        run(lab, "apply", &stack("old", "")).assert_code(0);
        let changed = stack("new", "  migrate: {image: tiny, task: {}, after: [web]}\n");
        let apply = lab.command(&["apply", "-f", &write(lab, "stack.yaml", &changed)]).start();
        eventually(TIMEOUT * 6, "the task runs", || lab.pod("migrate/1").is_some());
        let task = lab.container("migrate/1");
        lab.server("s1").fakes.runtime.simulate_exit(task.id.unwrap(), Some(3));
        let failed = apply.wait(TIMEOUT * 6).assert_code(7);
        assert!(failed.stderr.contains("rolled back: all of stack shop except job db"), "{failed}");
        wait_for_variable(lab, "web", "V", "old");
        assert_eq!(variable(lab, "db", "V").as_deref(), Some("new"));
    });
}

#[test]
fn a_cancelled_or_unconfirmed_change_keeps_the_protection_that_it_added() {
    for is_cancelled in [true, false] {
        with_image(3, move |lab| {
            write(lab, "key", "correct horse battery");
            let stack = |version, copies: u8, to: &str| {
                let backup = format!("{{subject: volume/data, to: {to}, passphrase: {{file: key}}, paused: true}}");
                format!(
                    "{}volumes: {{data: {{server: s1, settings: {{copies: {copies}}}}}}}\nbackups: {{data: {backup}}}\n",
                    shop(version)
                )
            };
            write(lab, "password", "first");
            run(lab, "apply", &stack(1, 2, "/old")).assert_code(0);
            write(lab, "password", "second");
            let changed = stack(2, 3, "/new").replace("first", "second").replace("mysql\n", "mysql\n    replica: s2\n");
            run(lab, "apply --confirm-within 30s", &changed).assert_code(0);
            if is_cancelled {
                let out = ok(lab, "stack undo shop");
                assert!(out.stderr.contains("keep the present password of app"), "{out}");
            } else {
                advance(Duration::from_secs(60));
            }
            wait_for_variable(lab, "web", "V", "v1");
            wait_for_variable(lab, "web", "URL", "mysql://app:second@db/shop");
            assert_eq!(lab.json(&words("db show db"))["spec"]["replica"], "s2");
            assert_eq!(lab.json(&words("backup show data"))["spec"]["to"], "/new");
            assert_eq!(lab.json(&words("volume show data"))["record"]["replication"]["copies"], 3);
        });
    }
}

#[test]
fn a_new_password_names_the_configs_and_secrets_that_keep_the_old_one() {
    with_image(1, |lab| {
        ok(lab, "db add mysql s1 app shop -n db -p first --image mariadb");
        run_with_stdin(lab, "config add settings", "host: db\npassword: first\n").assert_code(0);
        run_with_stdin(lab, "config add unrelated", "the first line").assert_code(0);
        let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "login"}, "stringData": {"key": "first"}});
        block_on(lab.cluster.send(http::Method::POST, "/api/v1/namespaces/default/secrets", secret)).unwrap();
        let out = ok(lab, "db password db app -p second");
        let named = ["config settings", "manifest secret-login", "unrelated"].map(|name| out.stderr.contains(name));
        assert_eq!(named, [true, true, false], "{out}");
    });
}

#[test]
fn a_generated_secret_returns_with_the_volume_of_its_own_stack() {
    with_tiny(1, |lab| {
        let deploy = |stack: &str| {
            let text = format!(
                "stack: {stack}
volumes: {{{stack}-data: {{}}}}
secrets: {{key: {{annotations: {{roost/generate: '24'}}}}}}
jobs:
  web: {{image: tiny, secrets: [key], mounts: ['{stack}-data:/data']}}
"
            );
            run(lab, "apply", &text).assert_code(0);
            lab.read("web/1", "/run/secrets/key").unwrap()
        };
        let first = deploy("shop");
        lab.write("web/1", "/data/file", "mine");
        ok(lab, "stack delete shop --remove-data -y");
        assert!(lab.roost(&words("trash restore shop")).assert_code(3).stderr.contains("run: roost trash restore shop-data"));
        ok(lab, "trash restore shop-data");
        assert_ne!(deploy("other"), first);
        ok(lab, "stack delete other --remove-data -y");
        assert_eq!(deploy("shop"), first);
        assert_eq!(lab.read("web/1", "/data/file").as_deref(), Some("mine"));
    });
}
