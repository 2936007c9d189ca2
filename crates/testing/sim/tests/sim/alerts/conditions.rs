//! Each condition gives one firing and one resolving message.

use super::{BROKEN, Inbox, MINUTE, SLEEP, add_managers, replace_leader, run_for};
use crate::{
    commands::harness::{Lab, TIMEOUT, advance, block_on, ok, with_tiny, words},
    data_operations::fixtures,
};
use api::alert::Alert;
use serde_json::json;
use sim::stand_ins::{backup_worker, database::Engine};
use std::time::Duration;

/// Adds the site `tls.test`, or replaces its certificate, with one that is valid for some days.
fn set_certificate(lab: &Lab, days: u32) {
    let (mut params, key) =
        (rcgen::CertificateParams::new(["tls.test".to_owned()]).unwrap(), rcgen::KeyPair::generate().unwrap());
    params.not_after = rcgen::date_time_ymd(1970, 1, 1) + Duration::from_millis(base::env::now_millis()) + MINUTE * 1_440 * days;
    let file = lab.files().join("site.pem");
    std::fs::write(&file, params.self_signed(&key).unwrap().pem() + &key.serialize_pem()).unwrap();
    ok(lab, &format!("site add edge tls.test job:web:80 --replace -c {}", file.display()));
}

fn respond(lab: &Lab, status: u16, count: usize) {
    lab.server("s1").fakes.inspect.respond(lab.pod("edge").unwrap().id, "errors.test", status, count).unwrap();
}

fn break_data(lab: &Lab) {
    lab.import("mariadb");
    Engine { version: 10, crashes: false }.install(lab.json(&words("image show mariadb"))["digest"].as_str().unwrap()).unwrap();
    let mut spec = fixtures::database_spec(Some("s2"), false);
    spec["image"]["name"] = json!("mariadb");
    block_on(lab.cluster.send(http::Method::PUT, fixtures::DB, spec)).unwrap();
    block_on(fixtures::wait_until_serving(&lab.cluster));
    block_on(fixtures::add_backup(&lab.cluster, json!({"subject": {"kind": "db", "name": "db"}, "hooks": {"check": "none"}})));
    ok(lab, "backup set daily --resume");
    backup_worker::damage(fixtures::REPOSITORY).unwrap();
    assert_ne!(lab.command(&words("backup prove daily")).start().wait(TIMEOUT * 3).code, 0);
    fixtures::instance(&lab.cluster, 2).disconnect().unwrap();
}

fn break_everything(lab: &Lab) {
    break_data(lab);
    ok(lab, "webserver add s1 -n edge --image tiny");
    ok(lab, &format!("job add tiny 1 --name web {SLEEP}"));
    ok(lab, "site add edge down.test job:late:80 --allow-missing");
    ok(lab, "site add edge errors.test job:web:80");
    set_certificate(lab, 5);
    ok(lab, &format!("job add tiny 1 --name worker --detach {BROKEN}"));
    lab.ok(&[words("job add tiny --name report --retries 0 --schedule"), vec!["* * * * *"], words(BROKEN)].concat());
    ok(lab, &format!("--project shop job add tiny 2 --name web {SLEEP}"));
    respond(lab, 200, 80);
    respond(lab, 500, 20);
    lab.server("s2").machine.set_disk_used(0.95);
    lab.server("s4").power_off();
}

fn repair_everything(lab: &Lab) {
    lab.server("s4").power_on();
    lab.server("s2").machine.set_disk_used(0.5);
    fixtures::instance(&lab.cluster, 2).reconnect().unwrap();
    respond(lab, 200, 2_000);
    ok(lab, "job upgrade report -- /bin/true");
    ok(lab, &format!("job upgrade worker --detach {SLEEP}"));
    ok(lab, &format!("job add tiny 1 --name late {SLEEP}"));
    ok(lab, "project set shop --instances 10");
    set_certificate(lab, 90);
    backup_worker::repair(fixtures::REPOSITORY).unwrap();
    lab.command(&words("backup run daily")).start().wait(TIMEOUT * 3).assert_code(0);
}

fn each_condition_fires_and_resolves_once(managers: usize) {
    const ALL: &[&str] = &[
        "backup_failed daily",
        "certificate_expiring tls.test",
        "crash_loop worker",
        "disk_full s2",
        "replica_behind db",
        "run_failed report",
        "server_lost s4",
        "site_down down.test",
        "site_errors errors.test",
    ];
    with_tiny(4, move |lab| {
        add_managers(lab, managers);
        ok(lab, "image share tiny");
        ok(lab, "project add shop --instances 2");
        let (inbox, shop) = (Inbox::new(lab, "default"), Inbox::new(lab, "shop"));
        break_everything(lab);
        run_for(lab, 165);
        inbox.expect("firing", ALL);
        shop.expect("firing", &["quota_nearly_used shop"]);
        replace_leader(lab);
        run_for(lab, 15);
        respond(lab, 500, 20);
        run_for(lab, 135);
        inbox.expect("firing", &[]);
        repair_everything(lab);
        run_for(lab, 60);
        replace_leader(lab);
        run_for(lab, 210);
        inbox.expect("resolved", ALL);
        shop.expect("resolved", &["quota_nearly_used shop"]);
        replace_leader(lab);
        run_for(lab, 30);
        inbox.expect("firing", &[]);
    });
}

#[test]
fn each_condition_fires_and_resolves_once_across_restarts() {
    each_condition_fires_and_resolves_once(1);
}

#[test]
#[ignore = "long: three managers run for ten minutes"]
fn each_condition_fires_and_resolves_once_across_changes_of_the_leader() {
    each_condition_fires_and_resolves_once(3);
}

/// Stops a majority of the managers, starting with server number `first`.
fn a_lost_quorum_fires_and_resolves_once(managers: u8, first: usize) {
    with_tiny(managers, move |lab| {
        add_managers(lab, managers.into());
        let inbox = Inbox::new(lab, "default");
        advance(Duration::from_secs(5));
        let stopped = &lab.cluster.servers[first - 1..][..usize::from(managers / 2 + 1)];
        stopped.iter().for_each(|server| server.power_off());
        advance(MINUTE * 3 / 2);
        inbox.expect("firing", &["quorum_lost cluster"]);
        stopped.iter().for_each(|server| server.power_on());
        advance(MINUTE * 5 / 2);
        inbox.expect("resolved", &["quorum_lost cluster"]);
    });
}

#[test]
fn the_former_leader_reports_a_lost_quorum() {
    a_lost_quorum_fires_and_resolves_once(3, 2);
}

#[test]
#[ignore = "long: five managers run for four minutes"]
fn one_of_two_remaining_followers_reports_a_lost_quorum() {
    a_lost_quorum_fires_and_resolves_once(5, 1);
}

#[test]
fn a_lost_server_is_one_alert_with_each_projects_own_consequences() {
    with_tiny(2, |lab| {
        for line in ["image share tiny", "webserver add s1 -n edge --image tiny", "project add shop", "project add idle"] {
            ok(lab, line);
        }
        ok(lab, &format!("run -d s2:blog tiny {SLEEP}"));
        ok(lab, &format!("--project shop run -d s2:till tiny {SLEEP}"));
        ok(lab, "site add edge blog.test blog.app:80");
        ok(lab, "volume add data --server s1 --copies 2");
        let [own, shop, idle] = ["default", "shop", "idle"].map(|project| Inbox::new(lab, project));
        lab.server("s2").power_off();
        advance(MINUTE * 7);
        let listed = own.expect("firing", &["server_lost s2"])[0]["consequences"].to_string();
        assert!(
            listed.contains("site blog.test is down") && listed.contains("container blog") && !listed.contains("till"),
            "{listed}"
        );
        assert_eq!(shop.expect("firing", &["server_lost s2"])[0]["consequences"], json!(["container till is unreachable"]));
        lab.server("s2").power_on();
        advance(MINUTE * 3);
        own.expect("resolved", &["server_lost s2"]);
        shop.expect("resolved", &["server_lost s2"]);
        idle.expect("firing", &[]);
    });
}

#[test]
fn a_crash_loop_behind_a_site_is_one_alert_that_says_why() {
    with_tiny(1, |lab| {
        let inbox = Inbox::new(lab, "default");
        ok(lab, "webserver add s1 -n edge --image tiny");
        ok(lab, &format!("job add tiny 1 --name web --detach {BROKEN}"));
        ok(lab, "site add edge shop.test job:web:80");
        run_for(lab, 420);
        inbox.expect("firing", &["crash_loop web"]);
        let shown = ok(lab, "alert show web").stdout;
        for part in
            ["site shop.test is down, because job web keeps failing", "exit code 1", "    no database", "next: roost why web"]
        {
            assert!(shown.contains(part), "{shown}");
        }
        ok(lab, "job stop web");
        run_for(lab, 150);
        inbox.expect("resolved", &["crash_loop web"]);
        assert_eq!(["alert list", "alert list --all"].map(|line| lab.get::<Vec<Alert>>(&words(line)).len()), [0, 1]);
    });
}

#[test]
fn a_container_that_dies_is_reported_unless_it_was_a_short_command() {
    with_tiny(1, |lab| {
        let inbox = Inbox::new(lab, "default");
        ok(lab, &format!("run -d --name service --restart no tiny {SLEEP}"));
        ok(lab, &format!("run -d --name command --restart no tiny {BROKEN}"));
        run_for(lab, 606);
        lab.exit("service", 137);
        run_for(lab, 90);
        inbox.expect("firing", &["crash_loop service"]);
    });
}
