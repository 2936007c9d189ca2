//! Loads with known answers. Each instance has one CPU, and the target is 50 %. `ROOST_LONG=1` runs them in their full length.

use super::Load;
use crate::commands::harness::{Lab, TIMEOUT, advance, ok, with_tiny, words};
use sim::os;
use std::{fs, sync::Arc, time::Duration};

/// Limits for a job that has been ready for longer than its warm-up.
const RULE: &str = "--min 2 --max 40 --warmup 3s";

/// Makes every later start of an instance take five seconds.
fn slow_starts(lab: &Lab) {
    for server in &lab.cluster.servers {
        server.fakes.runtime.set_start_hook(Arc::new(|_| {
            base::supervise::block_for(Duration::from_secs(5));
            Ok(())
        }));
    }
}

/// Returns the number of seconds in the long form or in the short form.
fn seconds(long: u64, short: u64) -> u64 {
    if lab::is_long() { long } else { short }
}

#[test]
fn a_step_from_one_to_eight_cpus_ends_at_sixteen_instances() {
    with_tiny(3, |lab| {
        let mut load = Load::start(lab, 2, "--min 2 --max 40");
        load.run(1_000, 30);
        slow_starts(lab);
        let step = os::elapsed();
        while load.serving < 16 && os::elapsed() < step + Duration::from_secs(25) {
            load.tick(8_000);
        }
        println!("{} instances run {:?} after the step", load.serving, os::elapsed() - step);
        assert_eq!(load.serving, 16);
        load.run(8_000, 35);
        assert_eq!(load.counts, [2, 4, 8, 16]);
        let events = ok(lab, "events").stdout;
        assert!(events.contains("scaled from 8 to 16: the load per instance is cpu 100% and the target is 50%"), "{events}");
    });
}

#[test]
fn noise_changes_nothing() {
    with_tiny(1, |lab| {
        let mut load = Load::start(lab, 8, &format!("{RULE} --down-after {}", seconds(300, 20)));
        for second in 0..seconds(1_800, 60) {
            load.run(3_680 + (second * second * 7_919 % 641) as u32, 1);
        }
        assert_eq!(load.counts, [8]);
        assert_eq!(lab.json(&words("autoscale show web"))["status"]["state"], "steady");
    });
}

#[test]
fn an_alternating_load_causes_two_changes() {
    with_tiny(2, |lab| {
        let mut load = Load::start(lab, 4, RULE);
        for _ in 0..seconds(1_800, 240) / 120 {
            load.run(2_000, 60);
            load.run(8_000, 60);
        }
        assert_eq!(load.counts, [4, 8, 16]);
    });
}

#[test]
fn a_drop_from_eight_cpus_to_one_causes_one_change_after_five_minutes() {
    with_tiny(1, |lab| {
        let mut load = Load::start(lab, 16, RULE);
        load.run(1_000, 300);
        assert_eq!(load.counts, [16]);
        assert!(ok(lab, "why web").stdout.contains("which needs 2 instances; the count falls in"));
        load.run(1_000, 20);
        assert_eq!((load.counts, lab.pods("s1").len()), (vec![16, 2], 2));
    });
}

#[test]
fn the_cpu_that_a_start_uses_is_not_demand() {
    for busy in [10, 30, 60] {
        with_tiny(2, move |lab| {
            let mut load = Load::start(lab, 2, &format!("--min 2 --max 100 --warmup {}", busy + 5));
            load.run(1_000, busy + 5);
            slow_starts(lab);
            load.busy = Duration::from_secs(busy);
            load.run(4_000, busy + 35);
            assert_eq!(load.counts, [2, 4, 8], "{busy} s");
        });
    }
}

#[test]
fn two_minutes_without_samples_change_nothing() {
    with_tiny(2, |lab| {
        let mut load = Load::start(lab, 6, &format!("{RULE} --down-after 20s"));
        // The instances of s1 look idle, and nothing is known about the others.
        let faults = &lab.server("s2").fakes.inspect.faults;
        faults.fail("used", u32::MAX, driver::DriverError::retryable("the cgroup cannot be read"));
        load.run(0, 120);
        assert_eq!(load.counts, [6]);
        let events = ok(lab, "events").stdout;
        assert_eq!(events.matches("a server does not report the load of its instances").count(), 1, "{events}");
        faults.heal();
        load.run(0, 30);
        assert_eq!(load.counts, [6, 2]);
    });
}

#[test]
fn a_manager_that_was_down_waits_the_whole_delay() {
    with_tiny(2, |lab| {
        let mut load = Load::start(lab, 6, &format!("{RULE} --down-after 30s"));
        load.run(1_000, 25);
        lab.cluster.manager.stop();
        advance(Duration::from_secs(seconds(120, 20)));
        lab.cluster.manager.start();
        load.run(1_000, 30);
        assert_eq!(load.counts, [6]);
        load.run(1_000, 20);
        assert_eq!(load.counts, [6, 2]);
    });
}

#[test]
fn a_lost_server_changes_nothing() {
    with_tiny(3, |lab| {
        let mut load = Load::start(lab, 6, &format!("{RULE} --down-after 10s"));
        lab.server("s3").power_off();
        load.run(3_000, 40);
        assert_eq!((load.counts, load.serving), (vec![6], 6));
    });
}

#[test]
fn a_rolling_upgrade_at_constant_load_changes_nothing() {
    with_tiny(2, |lab| {
        let mut load = Load::start(lab, 8, "--min 2 --max 40 --warmup 8s --down-after 15s");
        load.run(4_000, 8);
        load.busy = Duration::from_secs(5);
        let upgrade = lab.command(&words("job upgrade web -e V=2")).start();
        load.run(4_000, 60);
        upgrade.wait(TIMEOUT).assert_code(0);
        assert_eq!(load.counts, [8]);
        assert!(lab.job("web").instances.iter().all(|one| one.revision == 2));
    });
}

#[test]
fn a_file_with_a_count_of_three_keeps_nine_instances() {
    with_tiny(2, |lab| {
        let path = lab.files().join("stack.yaml");
        let apply = |version: u32| {
            let job = format!("{{image: tiny, count: 3, command: [sleep], update: {{monitor: 0s}}, env: {{V: {version}}}}}");
            fs::write(&path, format!("stack: shop\njobs:\n  web: {job}\n")).unwrap();
            lab.ok(&["apply", "-f", path.to_str().unwrap(), "-y"]);
        };
        apply(1);
        let mut load = Load::add_rule(lab, RULE);
        load.run(4_500, 20);
        assert_eq!(load.counts, [3, 6, 9]);
        for version in [1, 2] {
            apply(version);
            load.run(4_500, 1);
        }
        for line in ["stack undo shop", "job rollback web"] {
            ok(lab, line);
            load.run(4_500, 1);
        }
        assert_eq!((load.counts, load.serving), (vec![3, 6, 9], 9));
    });
}
