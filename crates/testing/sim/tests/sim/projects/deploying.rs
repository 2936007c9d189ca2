//! Tests the everyday commands of a deployer in a project.

use super::situations::allow_pulls;
use crate::commands::harness::{Lab, Output, TIMEOUT, TestCommand, advance, eventually, ok, with_tiny, words};
use api::{
    image::{ImageRecord, build::SERVER_APT_SECRET},
    view::{JobView, RunState, RunView},
};
use sim::stand_ins::database::{Engine, Instance, dump_of};
use std::{fs, time::Duration};

/// The simulated time that a command may take.
const CHANGE: Duration = Duration::from_secs(300);

/// Creates the project `shop` with host names on the web server `edge`, and the context of a deployer.
fn with_deployer(body: impl FnOnce(&Lab) + Send + 'static) {
    with_tiny(1, |lab| {
        ok(lab, "image share tiny");
        ok(lab, "webserver add s1 -n edge --image tiny");
        ok(lab, "project add shop --host edge=*.shop.test");
        ok(lab, "user add alice");
        ok(lab, "user grant alice deployer --project shop");
        let link = ok(lab, "token create --user alice --link").stdout;
        lab.laptop("context add --name alice").stdin(link).run().assert_code(0);
        body(lab);
    });
}

fn command(lab: &Lab, line: &str) -> TestCommand {
    lab.laptop(&format!("--context alice --project shop {line}"))
}

#[track_caller]
fn alice(lab: &Lab, line: &str) -> Output {
    command(lab, line).start().wait(CHANGE).assert_code(0)
}

fn share_database(lab: &Lab, name: &str, engine: Engine) {
    lab.import(name);
    engine.install(lab.json(&["image", "show", name])["digest"].as_str().unwrap()).unwrap();
    ok(lab, &format!("image share {name}"));
}

#[test]
fn an_app_is_installed_with_its_database_and_site() {
    with_deployer(|lab| {
        allow_pulls(lab);
        alice(lab, "get wordpress -u blog.shop.test");
        assert!(alice(lab, "site list").stdout.contains("blog.shop.test"));
        assert!(alice(lab, "site show blog.shop.test").stdout.contains("app wordpress"));
        let variables: Vec<_> = lab.pods("s1").iter().flat_map(|pod| pod.containers[0].env.clone()).collect();
        assert!(variables.iter().any(|one| one.starts_with("WORDPRESS_DB_HOST=wordpress-db.")), "{variables:?}");
    });
}

#[test]
fn packages_are_installed_without_the_network_of_the_server() {
    with_deployer(|lab| {
        let _running = command(lab, "get wordpress --from packages").start();
        // The fake builder keeps the Dockerfile in a label.
        let built = || {
            let images: Vec<ImageRecord> = lab.get(&words("--project shop image list"));
            images.iter().find_map(|image| image.config.labels.get("file").cloned())
        };
        eventually(TIMEOUT, "an image is built", || built().is_some());
        assert!(!built().unwrap().contains(SERVER_APT_SECRET));
    });
}

#[test]
fn missing_images_are_pulled_into_the_project() {
    with_deployer(|lab| {
        allow_pulls(lab);
        alice(lab, "job add registry.example/app:1 1 --name web -- /bin/sleep 600");
        alice(lab, "create one registry.example/app:2");
        assert_eq!(alice(lab, "image list").stdout.matches("registry.example").count(), 2);
        assert!(!ok(lab, "image list").stdout.contains("registry.example"));
    });
}

#[test]
fn autopilot_deploys_without_a_backup() {
    with_deployer(|lab| {
        share_database(lab, "mariadb", Engine { version: 10, crashes: false });
        let out = alice(lab, "autopilot tiny -n web --url www.shop.test --port 80 -y --database mysql --database-image mariadb");
        assert!(out.stderr.contains("only administrators create backups"), "{out}");
        assert!(out.stderr.contains("web is at https://www.shop.test"), "{out}");
    });
}

/// The fake builder's images cannot run, so this ends with the plan.
#[test]
fn compose_builds_in_the_project() {
    with_deployer(|lab| {
        let folder = lab.files().join("store");
        fs::create_dir_all(&folder).unwrap();
        fs::write(folder.join("Dockerfile"), "FROM tiny\n").unwrap();
        fs::write(folder.join("compose.yaml"), "services:\n  web: {build: ., command: sleep 600}\n").unwrap();
        let compose = format!("compose -f {}/compose.yaml", folder.display());
        alice(lab, &format!("{compose} build"));
        assert!(alice(lab, "image list").stdout.contains("store-web") && !ok(lab, "image list").stdout.contains("store-web"));
        let plan = command(lab, &format!("{compose} up --dry-run")).run().assert_code(2);
        assert!(plan.stdout.contains("store-web"), "{plan}");
    });
}

#[test]
fn a_schedule_starts_runs() {
    with_deployer(|lab| {
        lab.server("s1").fakes.runtime.set_immediate_exit(Some(0));
        let mut line = words("--context alice --project shop job add tiny --name tick --schedule");
        line.extend(["* * * * *", "--", "/bin/true"]);
        lab.command(&line).env("HOME", lab.files().to_str().unwrap()).run().assert_code(0);
        advance(Duration::from_secs(90));
        let runs: Vec<RunView> = lab.get(&words("--project shop job runs tick"));
        assert_eq!(runs[0].state, RunState::Completed);
    });
}

#[test]
fn an_idle_job_sleeps_behind_a_shared_web_server() {
    with_deployer(|lab| {
        alice(lab, "job add tiny 1 --name web --health-tcp 80 -- /bin/sleep 600");
        alice(lab, "site add www.shop.test job:web:80");
        alice(lab, "autoscale add web --min 1 --max 4 --requests 10 --warmup 1s --zero-after 10s");
        eventually(TIMEOUT * 2, "the job sleeps", || {
            lab.get::<JobView>(&words("--project shop job show web")).instances.is_empty()
        });
        assert!(lab.read("edge", "/etc/roost/plain.conf").unwrap().contains(":8406"));
    });
}

#[test]
fn a_database_is_upgraded_and_dumped() {
    with_deployer(|lab| {
        share_database(lab, "old", Engine { version: 10, crashes: false });
        share_database(lab, "new", Engine { version: 11, crashes: false });
        alice(lab, "db add mysql s1 ann orders -n db -p secret --image old");
        let primary = || Instance::in_runtime(&lab.server("s1").fakes.runtime).unwrap();
        primary().insert("apple").unwrap();
        alice(lab, "db upgrade db --image new --no-backup");
        assert_eq!(primary().data().unwrap().version, 11);
        let file = lab.files().join("orders.sql");
        alice(lab, &format!("db backup db orders -f {}", file.display()));
        assert_eq!(fs::read_to_string(file).unwrap(), dump_of(&["apple"]));
    });
}

#[test]
fn a_deployer_cannot_restart_a_shared_web_server_by_requiring_sign_in() {
    with_deployer(|lab| {
        alice(lab, "job add tiny 1 --name web -- /bin/sleep 600");
        let out = command(lab, "site add www.shop.test job:web:80 --require-sign-in").run();
        assert!(out.code != 0 && out.stderr.contains("restarts this shared web server"), "{out}");
    });
}

#[test]
fn the_host_name_of_a_container_is_not_taken_from_other_projects() {
    with_deployer(|lab| {
        ok(lab, "project set shop --port-range 8000");
        allow_pulls(lab);
        alice(lab, "get wordpress -u blog.example.org:8000");
        lab.command(&words("get wordpress -u blog.example.org:9000")).start().wait(CHANGE).assert_code(0);
    });
}
