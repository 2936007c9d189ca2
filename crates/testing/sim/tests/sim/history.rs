//! Tests of the usage history. A month passes by setting the servers' clocks forward.

use crate::commands::harness::{Lab, TIMEOUT, advance, block_on, eventually, fails, ok, with_tiny};
use api::{
    Bytes, Cpu,
    history::{Metric, Series, UsageHistory},
};
use std::{fs, time::Duration};

const HOUR: u64 = 3_600_000;
const MIB: u64 = 1 << 20;
/// The time in which every agent takes a sample.
const SAMPLE: Duration = Duration::from_secs(15);

#[track_caller]
fn history(lab: &Lab, arguments: &str) -> UsageHistory {
    serde_json::from_str::<Vec<UsageHistory>>(&ok(lab, &format!("stats {arguments} -o json")).stdout).unwrap().remove(0)
}

fn series(history: &UsageHistory, metric: Metric) -> &Series {
    history.series.iter().find(|series| series.metric == metric).unwrap()
}

fn peak(history: &UsageHistory, metric: Metric) -> f64 {
    series(history, metric).peak.iter().flatten().copied().fold(0.0, f64::max)
}

/// Makes every running pod use a quarter of a core and this much memory.
fn set_load(lab: &Lab, memory: u64) {
    for server in &lab.cluster.servers {
        lab.pods(server.name.as_str()).iter().for_each(|pod| server.fakes.inspect.set_load(pod.id, Cpu(250), Bytes(memory)));
    }
}

fn set_clocks(lab: &Lab, at: u64) {
    for machine in lab.cluster.servers.iter().map(|server| &server.machine) {
        machine.set_clock_skew(0);
        machine.set_clock_skew((at - machine.wall_millis()) as i64);
    }
}

fn wait_for_servers(lab: &Lab) {
    advance(SAMPLE);
    block_on(Box::pin(lab.cluster.wait_until(async || lab.cluster.all_alive().await))).unwrap();
}

#[test]
fn a_month_with_daily_deployments_shows_a_peak_in_its_hour() {
    check_month(false);
}

#[test]
#[ignore = "long: takes a sample in each of 769 hours"]
fn a_month_without_gaps_fills_the_ring_and_stays_within_its_size() {
    check_month(true);
}

/// Runs 32 days, with samples in every hour or only around the deployments and the peak.
fn check_month(is_hourly: bool) {
    with_tiny(2, move |lab| {
        let first = lab.server("s1").machine.wall_millis().next_multiple_of(24 * HOUR);
        let (planted, end) = (first + (9 * 24 + 3) * HOUR, first + 32 * 24 * HOUR);
        ok(lab, "job add tiny 2 --name web -- /bin/sleep 600");
        let is_noon = |at: u64| at % (24 * HOUR) == 12 * HOUR;
        let is_sampled = |at: &u64| is_hourly || is_noon(*at) || at.abs_diff(planted) <= HOUR || *at == end;
        for at in (first..=end).step_by(HOUR as usize).filter(is_sampled) {
            set_clocks(lab, at);
            if is_noon(at) {
                // A manager reads the clock for its own records only when it starts.
                lab.server("s1").manager.crash();
                lab.server("s2").agent.crash();
                wait_for_servers(lab);
                ok(lab, &format!("job upgrade web -e AT={at} --monitor 1s"));
            }
            set_load(lab, if at == planted { 450 * MIB } else { 50 * MIB });
            advance(SAMPLE);
        }
        let month = history(lab, "job/web --since 30d");
        assert_eq!((month.start.0, month.step.0, &month.warnings[..]), (end - 720 * HOUR, HOUR, &[][..]));
        let hours = (month.start.0..).step_by(HOUR as usize).zip(&series(&month, Metric::Memory).peak);
        assert!(hours.clone().all(|(at, peak)| peak.is_some() == is_sampled(&at)));
        let unusual = hours
            .filter_map(|(at, peak)| Some((at, ((*peak)? / MIB as f64).round() as u64)))
            .filter(|(_, peak)| !(100..=200).contains(peak));
        assert_eq!(Vec::from_iter(unusual), [(planted, 900)]);
        assert!((series(&month, Metric::Cpu).mean[720].unwrap() - 0.5).abs() < 0.01);
        let marks = month.deployments.iter().map(|mark| ((mark.at.0 - first) / HOUR, mark.label.clone()));
        assert_eq!(
            Vec::from_iter(marks),
            Vec::from_iter((2..32).map(|day| (day * 24 + 12, format!("web revision {}", day + 2))))
        );

        let out = ok(lab, "stats web --since 30d");
        assert_eq!((out.stdout.matches("web revision").count(), out.stdout.matches(" 900").count()), (30, 2), "{out}");
        let files = Vec::from_iter(fs::read_dir(lab.server("s2").layout.agent().join("history")).unwrap().flatten());
        assert!(files.iter().filter(|file| file.file_name().to_string_lossy().starts_with("3600s")).count() <= 721);
        assert!(files.iter().map(|file| file.metadata().unwrap().len().next_multiple_of(4_096)).sum::<u64>() < 7 * MIB);
    });
}

#[test]
fn a_new_leader_has_the_history_and_names_the_servers_with_gaps() {
    with_tiny(3, |lab| {
        for server in ["s2", "s3"] {
            lab.command(&["server", "promote", server]).start().wait(TIMEOUT * 6).assert_code(0);
        }
        ok(lab, "run -d s3:blog tiny -- /bin/sleep 600");
        let (server, blog) = (lab.server("s3"), || history(lab, "container/blog --since 1h"));
        set_load(lab, 64 * MIB);
        advance(SAMPLE * 5);
        set_load(lab, MIB);
        lab.server("s1").manager.stop();
        eventually(TIMEOUT * 3, "another manager leads", || lab.cluster.leader() != 1);
        lab.server("s1").manager.start();
        wait_for_servers(lab);
        assert_eq!(peak(&blog(), Metric::Memory), (64 * MIB) as f64);

        server.agent.stop();
        assert_eq!(blog().warnings, ["s3 did not answer, so any usage there is missing"]);
        server.agent.start();
        wait_for_servers(lab);
        assert_eq!((peak(&blog(), Metric::Memory), blog().warnings.len()), ((64 * MIB) as f64, 0));
    });
}

#[test]
fn a_full_disk_and_a_wrong_clock_are_reported_and_lose_nothing() {
    with_tiny(2, |lab| {
        let (server, own) = (lab.server("s2"), || history(lab, "server/s2 --since 1h"));
        server.machine.set_disk_full(true);
        advance(SAMPLE * 9);
        assert!(own().warnings[0].starts_with("s2 cannot write"));
        server.machine.set_disk_full(false);
        server.machine.set_clock_skew(-3 * HOUR as i64);
        advance(SAMPLE);
        assert!(own().warnings[0].starts_with("the clock of s2"));
        server.machine.set_clock_skew(0);
        server.agent.crash();
        wait_for_servers(lab);
        assert!(own().warnings.is_empty() && peak(&own(), Metric::Disk) > 102e9, "{:?}", own());
    });
}

#[test]
fn stacks_volumes_and_runs_have_a_history() {
    with_tiny(1, |lab| {
        let file = lab.files().join("compose.yaml");
        fs::write(&file, "name: shop\nservices: {a: {image: tiny, command: sleep 600}, b: {image: tiny, command: sleep 600}}")
            .unwrap();
        ok(lab, &format!("compose -f {} up -d", file.display()));
        ok(lab, "run -d --name db -v data:/data tiny -- /bin/sleep 600");
        lab.write("db", "/data/table", &"x".repeat(MIB as usize));
        lab.ok(&["job", "add", "tiny", "--name", "tick", "--schedule", "* * * * *", "--", "/bin/true"]);
        advance(SAMPLE * 5);
        set_load(lab, MIB);
        advance(SAMPLE * 2);
        let stack = history(lab, "shop --since 1h");
        assert_eq!((peak(&stack, Metric::Memory), stack.deployments.len()), ((2 * MIB) as f64, 2));
        assert_eq!(peak(&history(lab, "data --since 1h"), Metric::Disk) as u64 / MIB, 1);
        assert_eq!(peak(&history(lab, "job/tick --since 1h"), Metric::Memory), MIB as f64);

        let out = ok(lab, "stats --since 30d");
        assert!(["server/s1", "job/shop-a", "container/db"].iter().all(|name| out.stdout.contains(name)), "{out}");
        assert!(ok(lab, "stats shop-a --since 1h").stdout.contains("shop-a revision 1"));
        assert!(ok(lab, "stats shop-a/1 --since 1d").stderr.contains("all instances of job shop-a"));
        assert!(ok(lab, "stats s1: --since 90d").stderr.contains("kept for 30 days"));
        assert!(lab.json(&["stats", "shop-a", "--since", "30d"])[0]["samples"].is_array());
        for kind in ["", "job/", "container/", "stack/", "site/", "volume/", "server/"] {
            fails(lab, &format!("stats {kind}nope --since 1d"), 3, "nope");
        }
        for query in ["kind=image&name=tiny&since=1h", "kind=job&name=tick&since=0", "kind=job&name=tick&since=soon"] {
            let refused = block_on(lab.cluster.get(&format!("{}?{query}", api::history::PATH))).unwrap_err();
            assert_eq!(refused.kind, api::error::Kind::Usage);
        }
    });
}

#[test]
fn a_host_name_that_passes_to_another_project_starts_without_history() {
    with_tiny(1, |lab| {
        ok(lab, "job add tiny 1 --name web -- /bin/sleep 600");
        ok(lab, "webserver add s1 -n edge --image tiny");
        ok(lab, "site add edge a.example job:web:80");
        advance(SAMPLE);
        let (inspect, id) = (&lab.server("s1").fakes.inspect, lab.pod("edge").unwrap().id);
        inspect.respond(id, "a.example", 200, 120).and(inspect.respond(id, "a.example", 502, 30)).unwrap();
        advance(SAMPLE * 9);
        let site = history(lab, "A.example --since 1h");
        assert_eq!(
            [Metric::Requests, Metric::Errors, Metric::Latency].map(|metric| (peak(&site, metric) * 50.0).round()),
            [500.0, 100.0, 1.0]
        );
        assert_eq!([Metric::Requests, Metric::Latency].map(|metric| series(&site, metric).mean[59]), [Some(0.0), None]);
        assert_eq!(site.deployments[0].label, "web revision 1");

        ok(lab, "project add shop");
        fails(lab, "stats site/a.example --since 1h --project shop", 3, "a.example");
        fails(lab, "stats job/web --since 1h --project shop", 3, "web");
        ok(lab, "site delete a.example");
        ok(lab, "project set shop --host edge=a.example");
        ok(lab, "--project shop site add a.example --redirect https://b.example");
        assert_eq!(peak(&history(lab, "a.example --since 1h --project shop"), Metric::Requests), 0.0);
        fails(lab, "stats site/a.example --since 1h", 3, "a.example");
    });
}
