//! Tests clusters over time: servers that are idle, slow or partitioned, and an agent that is away.

use super::harness::{Lab, TIMEOUT, advance, eventually, ok, with_tiny};
use api::{
    plan::Wanted,
    report::Health,
    view::{InstanceState, JobView},
};
use sim::os::{
    self,
    network::{self, Quality},
};
use std::{collections::BTreeMap, net::Ipv4Addr, time::Duration};

/// The time within which lost instances must be replaced.
const REPLACE_TIMEOUT: Duration = Duration::from_secs(8);

fn add_web(lab: &Lab, count: u32) {
    ok(lab, &format!("addjob tiny {count} --name web --health-tcp 80 -s spread -- /bin/httpd -f -p 80 -h /www"));
}

/// Returns the replica number, server and address of each instance that is reported as running and healthy.
fn running(job: &JobView) -> Vec<(u32, String, Ipv4Addr)> {
    let all = job.instances.iter().filter(|one| one.wanted == Some(Wanted::Run) && one.health == Some(Health::Healthy));
    all.filter(|one| one.state == InstanceState::Running)
        .filter_map(|one| Some((one.slot, one.server.as_ref()?.to_string(), one.address?)))
        .collect()
}

fn is_complete(job: &JobView, without: &str) -> bool {
    let running = running(job);
    let mut slots: Vec<u32> = running.iter().map(|(slot, ..)| *slot).collect();
    slots.dedup();
    slots.len() == job.spec.count as usize
        && running.len() == slots.len()
        && running.iter().all(|(_, server, _)| server != without)
}

#[test]
fn an_idle_cluster_plans_nothing_and_commits_nothing() {
    with_tiny(2, |lab| {
        lab.ok(&["addjob", "tiny", "4", "--", "/bin/sleep", "600"]);
        let counters = || -> Vec<String> {
            let is_counter = |line: &&str| line.starts_with("roost_plans_total") || line.starts_with("roost_store_revision");
            lab.ok(&["metrics"]).stdout.lines().filter(is_counter).map(str::to_owned).collect()
        };
        assert_eq!(counters().len(), 2);
        let quiet = Duration::from_secs(60);
        eventually(quiet * 8, "the counters stop changing", || {
            let before = counters();
            advance(quiet);
            before == counters()
        });
    });
}

#[test]
fn a_partition_never_duplicates_a_slot_and_heals_quickly() {
    with_tiny(3, |lab| {
        add_web(lab, 6);
        let old = lab.pods("s2");
        assert!(!old.is_empty());
        lab.cluster.set_isolated(2, true);
        let cut = os::elapsed();
        eventually(REPLACE_TIMEOUT, "6 healthy without s2", || is_complete(&lab.job("web"), "s2"));
        while os::elapsed() - cut < Duration::from_secs(60) {
            let job = lab.job("web");
            assert!(is_complete(&job, "s2"), "{:?}", job.instances);
            advance(Duration::from_millis(500));
        }
        assert_eq!(lab.pods("s2"), old, "s2 keeps running its last assignment");
        lab.cluster.set_isolated(2, false);
        eventually(Duration::from_secs(10), "the replaced instances are gone", || {
            lab.server("s2").fakes.runtime.pods().is_empty()
        });
        let job = lab.job("web");
        assert!(is_complete(&job, "") && job.instances.len() == 6, "{:?}", job.instances);
    });
}

#[test]
fn a_slow_and_lossy_server_is_not_declared_lost() {
    with_tiny(3, |lab| {
        add_web(lab, 3);
        let ids = |job: &JobView| job.instances.iter().map(|one| (one.slot, one.id)).collect::<BTreeMap<_, _>>();
        let before = ids(&lab.job("web"));
        network::set_quality(Quality { lost_percent: 5, repeated_percent: 0, jitter_millis: 400 });
        advance(Duration::from_secs(120));
        let events = lab.ok(&["events"]).stdout;
        assert!(!events.contains("lost"), "{events}");
        assert_eq!(ids(&lab.job("web")), before);
        // Commands still reach the slow server.
        lab.ok(&["logs", &lab.instances_on("web", "s2")[0].name]);
    });
}

#[test]
fn a_change_made_while_an_agent_was_away_arrives_when_it_is_back() {
    with_tiny(2, |lab| {
        ok(lab, "run -d --stop-timeout 1s s2:old tiny -- /bin/sleep 600");
        ok(lab, "addjob tiny 2 --name job --stop-timeout 1s -s spread -- /bin/sleep 600");
        let before = lab.pods("s2");
        lab.server("s2").agent.stop();
        lab.ok(&["stop", "--detach", "s2:old"]);
        lab.ok(&["scalejob", "job", "4", "--detach"]);
        advance(Duration::from_secs(3));
        assert_eq!(lab.pods("s2"), before);
        lab.server("s2").agent.start();
        eventually(TIMEOUT, "old is stopped", || lab.container("old").state == InstanceState::Stopped);
        eventually(TIMEOUT, "4 of job", || {
            let job = lab.job("job");
            job.running == 4 && job.instances.len() == 4
        });
        assert_eq!(lab.pods("s2").len(), lab.instances_on("job", "s2").len(), "the pods on s2 match the reported instances");
    });
}
