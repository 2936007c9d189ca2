//! Ordinary work fires no alert.

use super::{Inbox, MINUTE, SLEEP, run_for};
use crate::commands::harness::{TIMEOUT, advance, ok, with_tiny, words};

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
            lab.server("s2").power_off();
            advance(MINUTE / 2);
            lab.server("s2").power_on();
            run_for(lab, 9);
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
#[ignore = "long: simulates a whole day"]
fn a_day_of_deployments_and_scaling_fires_nothing() {
    work(24, 3_480);
}
