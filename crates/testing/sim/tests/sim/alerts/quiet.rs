//! Ordinary work fires no alert.

use super::{Inbox, MINUTE, SLEEP, run_for};
use crate::commands::harness::{Lab, TIMEOUT, advance, ok, with_tiny, words};
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);

/// Whether the scheduled job's program is running on s2, the server that these tests reboot.
fn has_run(lab: &Lab) -> bool {
    lab.pods("s2").iter().any(|pod| pod.containers[0].argv.iter().any(|word| word == "/bin/true"))
}

fn reboot(lab: &Lab) {
    lab.server("s2").power_off();
    advance(MINUTE / 2);
    lab.server("s2").power_on();
    run_for(lab, 9);
}

/// Each round deploys, scales, stops and starts an application and reboots a server, and then waits for `pause` seconds.
fn work(rounds: u32, pause: u64) {
    with_tiny(2, move |lab| {
        let inbox = Inbox::new(lab, "default");
        let run = |line: &str| drop(lab.command(&words(line)).start().wait(TIMEOUT * 6).assert_code(0));
        ok(lab, "webserver add s1 -n edge --image tiny");
        for name in ["web", "sleeper"] {
            ok(lab, &format!("job add tiny 1 --name {name} {SLEEP}"));
            ok(lab, &format!("site add edge {name}.test job:{name}:80"));
        }
        ok(lab, "job scale sleeper 0");
        lab.ok(&[words("job add tiny --name report --schedule"), vec!["*/5 * * * *", "--", "/bin/true"]].concat());
        for round in 0..rounds {
            [&format!("job upgrade web -e ROUND={round}"), "job scale web 4", "job restart web", "job scale web 2"]
                .into_iter()
                .for_each(run);
            // A simulated program exits only in `run_for`, and a reboot would fail a run that began during the commands above.
            while has_run(lab) {
                run_for(lab, 3);
                advance(SECOND);
            }
            reboot(lab);
            run("job stop web");
            run_for(lab, 90);
            run("job start web");
            run_for(lab, pause);
        }
        inbox.expect("firing", &[]);
        assert_eq!(lab.json(&words("alert list --all")), serde_json::json!([]));
    });
}

#[test]
fn deployments_scaling_and_a_quick_reboot_fire_nothing() {
    work(1, 30);
}

#[test]
fn a_reboot_fires_only_for_a_run_that_it_interrupts() {
    with_tiny(2, |lab| {
        let inbox = Inbox::new(lab, "default");
        let advance_to =
            |second: u64| advance(Duration::from_millis(60_000 - (base::env::now_millis() - second * 1_000) % 60_000));
        advance_to(10);
        lab.ok(&[words("job add tiny --name report --on s2 --schedule"), vec!["* * * * *", "--", "/bin/true"]].concat());
        // The run is due before the manager notices that the server is off.
        advance_to(59);
        reboot(lab);
        run_for(lab, 15);
        assert_eq!(lab.json(&words("job runs report"))[0]["exit_code"], 0);
        inbox.expect("firing", &[]);

        advance_to(5);
        assert!(has_run(lab));
        reboot(lab);
        advance(MINUTE);
        let cause = inbox.expect("firing", &["run_failed report"])[0]["cause"].to_string();
        assert!(cause.contains("on s2 was interrupted") && cause.contains("; the next run is on "), "{cause}");
    });
}

#[test]
#[ignore = "long: simulates a whole day"]
fn a_day_of_deployments_and_scaling_fires_nothing() {
    work(24, 3_480);
}
