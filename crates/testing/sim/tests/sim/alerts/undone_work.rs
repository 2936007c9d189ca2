//! Whatever runs, but does not do its work, gives one alert and is named by `roost why`.

use super::{Inbox, MINUTE, SLEEP};
use crate::{
    commands::{
        harness::{Lab, advance, block_on, fails, ok, up, with_tiny, words},
        webhooks::Receiver,
    },
    data_operations::fixtures,
};
use driver::{DriverError, Runtime as _};
use serde_json::json;
use sim::{os::DiskFault, stand_ins::database::Engine};
use std::{cell::Cell, rc::Rc, time::Duration};

/// The time within which a disk or database that refuses writes must have its alert.
const PROMISED: Duration = Duration::from_secs(90);

/// Returns the overview's numbers of healthy instances and of workloads with problems.
fn overview(lab: &Lab) -> [usize; 2] {
    let all: api::view::overview::Overview = block_on(lab.cluster.root.get("/v1/overview")).unwrap();
    [all.healthy, all.problem_count]
}

fn a_faulty_disk_is_reported_and_gets_no_work(fault: DiskFault, cause: &'static str) {
    with_tiny(2, move |lab| {
        let inbox = Inbox::new(lab, "default");
        ok(lab, &format!("run -d --name keeper --server s2 -v data:/data tiny {SLEEP}"));
        lab.server("s2").machine.set_disk_fault(Some(fault));
        advance(PROMISED);
        let alert = inbox.expect("firing", &["disk_failing s2"]).remove(0);
        assert_eq!(alert["cause"], cause);
        let why = lab.roost(&words("why keeper")).stdout;
        assert!(why.contains("keeper has a problem") && why.contains("volume data on s2 cannot be written"), "{why}");
        assert!(ok(lab, "ls").stdout.contains("unhealthy"));
        assert_eq!(overview(lab), [0, 1]);
        assert!(ok(lab, "volume list").stdout.contains("volume data on s2 cannot be written"));
        assert!(lab.roost(&words("why s2")).stdout.contains("roost server drain s2"));
        ok(lab, &format!("job add tiny 2 --name web -s spread {SLEEP}"));
        assert_eq!(lab.instances_on("web", "s1").len(), 2);
        let refused = lab.roost(&words("volume add more --server s2"));
        assert!(refused.code != 0 && refused.stderr.contains("the disk of s2 cannot be written"), "{refused}");

        lab.server("s2").machine.set_disk_fault(None);
        advance(MINUTE * 3);
        inbox.expect("resolved", &["disk_failing s2"]);
        ok(lab, &format!("run -d --name later --server s2 tiny {SLEEP}"));
    });
}

#[test]
fn a_read_only_disk_is_reported_and_gets_no_work() {
    a_faulty_disk_is_reported_and_gets_no_work(DiskFault::ReadOnly, "the file system is read-only");
}

#[test]
fn a_frozen_disk_is_reported_and_gets_no_work() {
    a_faulty_disk_is_reported_and_gets_no_work(DiskFault::Frozen, "a write does not finish");
}

#[test]
fn a_drain_does_not_wait_for_the_files_on_a_read_only_disk() {
    for seconds_before_drain in [0, 30] {
        with_tiny(2, move |lab| {
            ok(lab, &format!("job add tiny 2 --name web -s spread {SLEEP}"));
            let (server, old) = (lab.server("s2"), lab.instances_on("web", "s2")[0].id.unwrap());
            server.machine.set_disk_fault(Some(DiskFault::ReadOnly));
            server.fakes.runtime.faults.fail("remove", u32::MAX, DriverError::retryable("Read-only file system"));
            advance(Duration::from_secs(seconds_before_drain));
            ok(lab, "server drain s2 --timeout 1m");
            assert_eq!(lab.instances_on("web", "s1").len(), 2);
            let is_left = || server.fakes.runtime.observe().unwrap().iter().any(|pod| pod.id == old);
            assert!(is_left());

            server.machine.set_disk_fault(None);
            server.fakes.runtime.faults.heal();
            advance(MINUTE * 3);
            assert!(!is_left());
        });
    }
}

#[test]
fn a_database_that_cannot_commit_is_reported() {
    up(1, |lab| {
        let inbox = Inbox::new(lab, "default");
        lab.import("mariadb");
        Engine { version: 10, crashes: false }
            .install(lab.json(&words("image show mariadb"))["digest"].as_str().unwrap())
            .unwrap();
        let mut spec = fixtures::database_spec(None, false);
        spec["image"]["name"] = json!("mariadb");
        block_on(lab.cluster.send(http::Method::PUT, fixtures::DB, spec)).unwrap();
        block_on(fixtures::wait_until_serving(&lab.cluster));
        fixtures::instance(&lab.cluster, 1).set_read_only(true).unwrap();
        advance(PROMISED);
        inbox.expect("firing", &["database_unwritable db"]);
        assert!(lab.roost(&words("why db")).stdout.contains("its primary cannot commit: it is set to read-only"));
        assert!(ok(lab, "db list").stdout.contains("unhealthy"));
        fixtures::instance(&lab.cluster, 1).set_read_only(false).unwrap();
        advance(MINUTE * 3);
        inbox.expect("resolved", &["database_unwritable db"]);
    });
}

#[test]
fn a_schedule_behind_a_hung_run_is_reported() {
    with_tiny(1, |lab| {
        let inbox = Inbox::new(lab, "default");
        lab.ok(&[words("job add tiny --name report --schedule"), vec!["* * * * *"], words(SLEEP)].concat());
        advance(MINUTE * 4);
        inbox.expect("firing", &["schedule_behind report"]);
        assert!(lab.roost(&words("why report")).stdout.contains("no run starts, because report-"));
        assert_eq!(lab.job("report").diagnosed().state, api::view::JobState::Failing);
        assert_eq!(overview(lab)[1], 1);
        ok(lab, "job delete report");
        advance(MINUTE * 3);
        inbox.expect("resolved", &["schedule_behind report"]);
    });
}

#[test]
fn a_channel_that_does_not_deliver_is_reported_elsewhere_until_it_does() {
    up(1, |lab| {
        let (inbox, refusal) = (Inbox::new(lab, "default"), Rc::new(Cell::new(Some("503 Service Unavailable\r\n\r\n"))));
        let current = Rc::clone(&refusal);
        let chat = Receiver::refusing(move |_| current.get());
        ok(lab, &format!("channel add chat slack {}", chat.url));
        fails(lab, "channel test chat", 1, "did not accept");
        advance(MINUTE * 3 / 2);
        inbox.expect("firing", &["delivery_failed chat"]);
        refusal.set(None);
        advance(MINUTE * 4);
        inbox.expect("resolved", &["delivery_failed chat"]);
    });
}

#[test]
fn only_a_token_in_use_is_reported_before_it_expires() {
    up(1, |lab| {
        let inbox = Inbox::new(lab, "default");
        ok(lab, "token create --role read --valid 8m");
        let link = ok(lab, "token create --role read --valid 8m --link").stdout;
        lab.laptop("context add --name ci").stdin(link).run().assert_code(0);
        advance(MINUTE * 5);
        lab.laptop("--context ci ls").run().assert_code(0);
        advance(MINUTE * 11 / 4);
        let [message] = inbox.receiver.messages().try_into().unwrap();
        assert_eq!(message["data"]["condition"], "token_expiring");
    });
}
