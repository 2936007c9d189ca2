//! Tests the commands for several managers, and what other commands do during a takeover or without a quorum.

use super::harness::{Lab, TIMEOUT, advance, eventually, fails, ok, up, with_tiny, words};
use api::cluster::managers::status::{ClusterStatus, StoreKind};
use std::time::Duration;

fn status(lab: &Lab) -> ClusterStatus {
    lab.get(&["cluster", "status"])
}

#[test]
fn servers_are_promoted_and_demoted() {
    up(3, |lab| {
        let table = ok(lab, "cluster status").stdout;
        assert!(words(&table).starts_with(&["SERVER", "ADDRESS", "ROLE", "STATE"]) && table.contains("no failure"), "{table}");
        fails(lab, "server promote s9", 3, "no server s9");
        fails(lab, "server promote s3 --witness", 4, "two managers");
        fails(lab, "server demote s1", 4, "only manager");
        lab.roost(&words("server promote s2 --dry-run")).assert_code(2);
        assert_eq!(status(lab).members.len(), 1);
        assert_eq!(ok(lab, "server promote s2").stderr.matches("warning: two managers").count(), 1);
        assert!(ok(lab, "server promote s3 --witness").stderr.contains("survives 1 failure"));
        assert_eq!(ok(lab, "server list -q -f role=witness").text(), "s3");
        ok(lab, "server promote s2 --dry-run");
        ok(lab, "cluster repair");
        ok(lab, "node demote s3 s2");
        let last = status(lab);
        assert_eq!((last.store, last.members.len()), (StoreKind::Embedded, 1));
    });
}

#[test]
fn a_promotion_that_times_out_can_be_repeated() {
    up(3, |lab| {
        fails(lab, "server promote s2 s3 --timeout 50ms", 6, "roost cluster status");
        let out = ok(lab, "node promote s2 s3");
        assert!(out.stderr.contains("s3 is a manager") && !out.stderr.contains("two managers"), "{out}");
    });
}

#[test]
fn a_context_learns_the_managers_and_keeps_its_own_address_first() {
    up(3, |lab| {
        let laptop = |line: &str| lab.laptop(line).run().assert_code(0).stdout;
        lab.laptop("context add").stdin(ok(lab, "token create --role read --link").stdout).run().assert_code(0);
        ok(lab, "server promote s2 s3");
        laptop("ls");
        assert!(laptop("context list").contains("192.0.2.1:7443, 192.0.2.2:7443, 192.0.2.3:7443"));
        lab.server("s1").power_off();
        advance(TIMEOUT);
        assert_eq!(laptop("server list -q"), "s1\ns2\ns3\n");
    });
}

#[test]
fn a_rollout_and_a_watch_go_on_after_a_takeover() {
    with_tiny(3, |lab| {
        ok(lab, "server promote s2 s3");
        ok(lab, "job add tiny 2 --name web --stop-timeout 0 -- /bin/sleep 600");
        let leader = status(lab).leader.unwrap();
        let follower = |line: &str| lab.command_on(if leader.as_str() == "s2" { "s3" } else { "s2" }, &words(line));
        let (upgrade, watch) = (follower("job upgrade web -e A=1 --monitor 40s").start(), follower("job list -q -w").start());
        // The job's watch is idle for longer than a command tries to reconnect.
        advance(Duration::from_secs(30));
        lab.server(leader.as_str()).manager.stop();
        follower("job add tiny 1 --name late -- /bin/sleep 600").run().assert_code(0);
        upgrade.wait(Duration::from_secs(200)).assert_code(0);
        eventually(TIMEOUT, "the watch shows the new job", || watch.stdout().contains("late"));
    });
}

#[test]
fn without_a_quorum_reads_warn_once_and_changes_fail_quickly() {
    up(3, |lab| {
        ok(lab, "server promote s2 s3");
        lab.server("s2").power_off();
        lab.server("s3").power_off();
        advance(TIMEOUT);
        assert_eq!(status(lab).leader, None);
        for line in ["ls", "server list -o json", "stack list"] {
            let out = ok(lab, line);
            assert_eq!(out.stderr.matches("warning: the cluster has no quorum").count(), 1, "{out}");
        }
        for line in ["server set s1 a=b", "server demote s2 s3"] {
            let out = lab.fails(&words(line), 8);
            assert!(out.stderr.starts_with("error: the cluster has no quorum"), "{out}");
            assert!(out.stderr.contains("roost cluster recover") && out.elapsed < Duration::from_secs(3), "{out}");
        }
    });
}
