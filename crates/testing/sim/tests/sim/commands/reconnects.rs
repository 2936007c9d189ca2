//! Tests what servers and users see when sessions between the manager and its agents end and begin.

use super::harness::{Lab, TIMEOUT, advance, eventually, ok, with_tiny};
use api::{InstanceId, view::InstanceState};
use std::{collections::BTreeSet, net::Ipv4Addr, time::Duration};

fn add_web(lab: &Lab, count: u32) {
    ok(lab, &format!("addjob tiny {count} --name web -s spread -- /bin/sleep 600"));
}

fn ids(lab: &Lab) -> Vec<Option<InstanceId>> {
    lab.job("web").instances.iter().map(|one| one.id).collect()
}

/// Waits until a server's DNS server has exactly the addresses of the instances of `web`, and no name `gone`.
#[track_caller]
fn assert_names(lab: &Lab, server: &str) {
    eventually(TIMEOUT, "the names are current", || {
        let expected: BTreeSet<Ipv4Addr> = lab.job("web").instances.iter().filter_map(|one| one.address).collect();
        let table = lab.server(server).fakes.names();
        table.names.get("web").is_some_and(|all| expected == all.iter().copied().collect()) && !table.names.contains_key("gone")
    });
}

#[test]
fn a_manager_that_is_cut_off_for_a_while_replaces_nothing() {
    with_tiny(5, |lab| {
        add_web(lab, 10);
        let before = ids(lab);
        lab.cluster.set_isolated(1, true);
        advance(Duration::from_secs(12));
        lab.cluster.set_isolated(1, false);
        advance(Duration::from_secs(40));
        assert_eq!((ids(lab), lab.job("web").healthy), (before, 10));
        let events = ok(lab, "events").stdout;
        assert!(events.contains("as are most others") && !events.contains("lost"), "{events}");
    });
}

#[test]
fn the_loss_of_most_servers_is_still_repaired() {
    with_tiny(5, |lab| {
        add_web(lab, 10);
        (3..=5).for_each(|number| lab.cluster.server(number).power_off());
        advance(Duration::from_secs(35));
        assert_eq!(lab.pods("s1").len() + lab.pods("s2").len(), 10);
    });
}

#[test]
fn a_restarted_manager_records_only_what_happened_while_it_was_down() {
    with_tiny(2, |lab| {
        add_web(lab, 4);
        ok(lab, "run -d --restart no s2:once tiny -- /bin/sleep 600");
        let id = lab.container("once").id.unwrap();
        lab.cluster.manager.stop();
        advance(Duration::from_secs(2));
        lab.server("s2").fakes.runtime.simulate_exit(id, Some(3));
        lab.cluster.manager.start();
        advance(Duration::from_secs(10));
        let events = ok(lab, "events").stdout;
        assert_eq!(["running on", "exit code 3"].map(|text| events.matches(text).count()), [5, 1], "{events}");
    });
}

#[test]
fn a_server_learns_of_removals_and_reused_names_that_it_missed() {
    with_tiny(2, |lab| {
        ok(lab, "run -d s1:gone tiny -- /bin/sleep 600");
        add_web(lab, 4);
        assert!(lab.server("s2").fakes.names().names.contains_key("gone"));
        lab.server("s2").agent.stop();
        ok(lab, "rm -f --detach gone");
        advance(Duration::from_secs(3));
        lab.server("s2").agent.start();
        assert_names(lab, "s2");
        ok(lab, "deljob web");
        add_web(lab, 3);
        assert_names(lab, "s2");
    });
}

#[test]
fn reports_and_assignments_continue_after_connections_are_reset_during_changes() {
    with_tiny(3, |lab| {
        add_web(lab, 3);
        for (count, millis) in [(12, 1), (5, 4), (20, 8), (9, 15)] {
            ok(lab, &format!("scalejob web {count} --detach"));
            advance(Duration::from_millis(millis));
            sim::os::network::reset_connections(lab.server("s2").machine.address, 100);
            eventually(TIMEOUT, "the job has its size", || lab.job("web").healthy == count && ids(lab).len() == count as usize);
            assert_names(lab, "s2");
        }
    });
}

#[test]
fn huge_last_lines_do_not_keep_a_server_from_reporting() {
    with_tiny(1, |lab| {
        ok(lab, "run -d --restart no loud tiny -- /bin/sleep 600");
        (0..6).for_each(|_| lab.print("loud", &"x".repeat(900_000)));
        lab.exit("loud", 1);
        let view = lab.container("loud");
        assert!(view.state == InstanceState::Exited && view.last_lines.last().unwrap().ends_with("x…"));
    });
}
