//! Tests that sites are judged by their pages: hung instances are replaced, broken versions are refused, and good ones are not.

use super::{Source, TIMEOUT, change, cluster};
use api::{InstanceId, alert::Alert};
use lab::{
    Lab, OUTSIDE,
    command_line::{ok, words},
    eventually,
};
use nix::sys::signal::Signal;
use std::time::Duration;

/// BusyBox answers `/` with this script if there is no `index.html`.
const DOCKERFILE: &str = "FROM tiny\nRUN rm /www/index.html\nCOPY --chmod=755 page /www/cgi-bin/index.cgi\nSTOPSIGNAL SIGKILL\n";
/// A page that hangs once the instance has the file `/stuck`.
const MAY_HANG: &str = "[ ! -e /stuck ] || sleep 600; text=fine";

fn deploy<'a>(lab: &'a Lab, script: &str, options: &str) -> Source<'a> {
    // The machine's own disk may be nearly full.
    ok(lab, "alert settings --disk-percent 100");
    let source = Source::new(lab, "shop");
    source.write("Dockerfile", DOCKERFILE);
    source.commit_script(script);
    source.push("shop", &format!("main -o url=http://shop.test {options}"));
    source
}

/// Returns the first page, or an empty text if a visitor gives up on it.
fn visit(lab: &Lab) -> String {
    let line = format!("curl -s -m 3 --noproxy * -H Host:shop.test http://{}/", lab.address("s1"));
    lab.exec_on(OUTSIDE, &words(&line)).run().stdout
}

fn instances(lab: &Lab) -> Vec<Option<InstanceId>> {
    lab.job("shop").instances.iter().map(|one| one.id).collect()
}

fn alerts(lab: &Lab) -> Vec<String> {
    lab.get::<Vec<Alert>>(&words("alert list --all")).into_iter().map(|alert| alert.summary).collect()
}

#[test]
#[ignore = "long: waits for three rounds of checks"]
fn a_hung_instance_is_reported_and_replaced() {
    let lab = &cluster(1, &[]);
    deploy(lab, MAY_HANG, "-o max=1");
    assert_eq!(visit(lab), "fine");
    ok(lab, "exec shop/1 -- touch /stuck");
    eventually(Duration::from_secs(45), "why names the outage", || {
        visit(lab);
        lab.command(&words("why shop")).run().stdout.contains("site shop.test is down")
    });
    eventually(Duration::from_secs(75), "the instance is replaced", || visit(lab) == "fine");
}

#[test]
#[ignore = "long: waits for the default delay of alerts"]
fn instances_that_hang_alike_stay_and_a_site_without_visitors_gets_an_alert() {
    let lab = &cluster(1, &[]);
    deploy(lab, MAY_HANG, "-o min=2 -o max=2");
    let before = instances(lab);
    ok(lab, "exec shop/1 -- touch /stuck");
    ok(lab, "exec shop/2 -- touch /stuck");
    eventually(TIMEOUT, "the alert fires", || alerts(lab).iter().any(|summary| summary.contains("site shop.test is down")));
    assert_eq!(instances(lab), before);
    assert!(!ok(lab, "logs nginx1").stdout.contains("roost-site-check"));
}

#[test]
#[ignore = "long: runs PostgreSQL from packages, and freezes it for two minutes"]
fn a_frozen_database_does_not_restart_its_application_in_a_loop() {
    let lab = &cluster(1, &[]);
    lab.import_app_image("postgresql");
    let source = Source::new(lab, "shop");
    source.write("Dockerfile", DOCKERFILE);
    source.write("requirements.txt", "psycopg\n");
    // The database closes a connection that does not speak its protocol.
    source.commit_script("echo 'not a startup packet' | nc shop-db 5432 > /dev/null; text=fine");
    source.push("shop", "main -o url=http://shop.test -o max=1");
    assert_eq!(visit(lab), "fine");
    let mut database = lab.processes("s1");
    database.retain(|process| process.argv.first().is_some_and(|program| program.contains("postgres")));
    database.iter().for_each(|process| process.try_signal(Signal::SIGSTOP));
    let (began, mut seen) = (base::env::instant(), std::collections::BTreeSet::new());
    eventually(TIMEOUT, "two minutes pass", || {
        visit(lab);
        seen.extend(instances(lab).into_iter().flatten());
        began.elapsed() > Duration::from_secs(120)
    });
    database.iter().for_each(|process| process.try_signal(Signal::SIGCONT));
    assert!(!database.is_empty() && seen.len() <= 2, "{seen:?}");
    eventually(TIMEOUT, "the site answers again", || visit(lab) == "fine");
}

#[test]
#[ignore = "long: deploys six times"]
fn a_version_that_fails_or_hangs_is_refused_and_one_that_redirects_or_refuses_is_not() {
    let lab = &cluster(1, &[]);
    let source = deploy(lab, "text=first", "");
    for status in ["302 Found", "401 Unauthorized", "404 Not Found"] {
        source.commit_script(&format!("text={}; status='{status}'", &status[..3]));
        source.push("shop", "main");
    }
    for (script, message) in [("status='500 Failed'", "answers with status 500"), ("sleep 600", "does not answer within")] {
        source.commit_script(script);
        source.refused("shop", "main", message);
        eventually(TIMEOUT, "the previous version serves", || visit(lab) == "404");
    }
}

#[test]
#[ignore = "long: deploys four times, and waits for the application to sleep in between"]
fn a_sleeping_application_refuses_a_version_that_fails_or_hangs() {
    let lab = &cluster(1, &[]);
    let source = deploy(lab, "text=first", "-o zero-after=5s");
    let wait_until_asleep = || eventually(TIMEOUT, "the application sleeps", || instances(lab).is_empty());
    for (script, message) in [("status='500 Failed'", "answers with status 500"), ("sleep 600", "does not answer within")] {
        source.commit_script(script);
        wait_until_asleep();
        source.refused("shop", "main", message);
        eventually(TIMEOUT, "the previous version serves", || visit(lab) == "first");
    }
    source.commit("second");
    wait_until_asleep();
    source.push("shop", "main");
    eventually(TIMEOUT, "the new version serves", || visit(lab) == "second");
}

#[test]
#[ignore = "long: deploys for half an hour on busy processors"]
fn good_deployments_on_busy_processors_fire_no_alert_and_replace_no_instance() {
    let lab = &cluster(1, &[]);
    let source = deploy(lab, "text=0", "-o min=2 -o max=2");
    let burners = 2 * std::thread::available_parallelism().unwrap().get();
    lab.ok(&["job", "add", "tiny", &burners.to_string(), "--name", "burner", "--", "sh", "-c", "while :; do :; done"]);
    let (began, mut version) = (base::env::instant(), 0);
    while began.elapsed() < Duration::from_secs(30 * 60) {
        version += 1;
        source.commit(&version.to_string());
        source.push("shop", "main");
        eventually(TIMEOUT, "the new version serves", || visit(lab) == version.to_string());
    }
    change(lab, "job stop burner");
    assert_eq!(alerts(lab), Vec::<String>::new());
    assert!(!ok(lab, "events --since 1h").stdout.contains(" hangs: "));
}
