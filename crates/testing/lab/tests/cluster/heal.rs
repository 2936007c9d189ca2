//! Tests that jobs heal when servers die, are partitioned or become slow, and that no replica is scheduled twice or listed twice
//! in DNS.

use api::{
    plan::Wanted,
    report::Health,
    view::{InstanceState, JobView},
};
use lab::{Client, Lab, Requests, RootFs, eventually};
use std::{
    collections::BTreeMap,
    net::Ipv4Addr,
    sync::{Arc, Mutex},
    time::Duration,
};

/// The timeout for replacing lost instances. It takes 3 s on an idle machine; the rest is a margin for load.
const REPLACE_TIMEOUT: Duration = Duration::from_secs(8);
/// A generous timeout for any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The arguments for BusyBox's web server, without the document root.
const HTTPD: [&str; 6] = ["--", "/bin/httpd", "-f", "-p", "80", "-h"];

/// Returns how long a fault lasts: `seconds` normally, or the longer `promised` seconds if `ROOST_LONG` is set. The tests
/// of the same names in `sim` hold these faults for a minute or more of simulated time.
fn fault_duration(seconds: u64, promised: u64) -> Duration {
    Duration::from_secs(if lab::is_long() { promised } else { seconds })
}

fn add_web(lab: &Lab, count: &str, more: &[&str]) {
    lab.ok(&[
        &["addjob", "tiny", count, "--name", "web", "--health-tcp", "80", "-s", "spread"],
        more,
        &HTTPD,
        &["/www"],
    ]
    .concat());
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
fn a_killed_server_is_replaced_within_seconds_and_keeps_nothing() {
    let lab = Lab::with_tiny(3);
    let before = lab.inventory("s2");
    add_web(&lab, "6", &["--stop-timeout", "1s"]);
    let had = lab.instances_on("web", "s2").len();
    assert!(had >= 1, "spread leaves no server out");
    let began = base::env::instant();
    lab.sandbox(&["kill", "s2"]).run().assert_code(0);
    eventually(REPLACE_TIMEOUT, "6 healthy without s2", || is_complete(&lab.job("web"), "s2"));
    eprintln!("{had} instances of a killed server replaced {:.2} s after the kill", began.elapsed().as_secs_f32());
    eventually(TIMEOUT, "6 addresses", || lab.dig("s1", "web.internal").len() == 6);
    let (replaced, lost) = (lab.job("web"), lab.roost(&["events"]).assert_code(0).stdout);
    assert!(lost.contains("s2") && lost.contains("lost"), "{lost}");
    lab.sandbox(&["start", "s2"]).run().assert_code(0);
    eventually(TIMEOUT, "s2 is back", || {
        lab.server_views()
            .iter()
            .any(|view| view.spec.name.as_str() == "s2" && view.liveness == api::cluster::server::Liveness::Alive)
    });
    before.assert_no_leaks(&lab, "s2", TIMEOUT);
    let now = lab.job("web");
    assert!(is_complete(&now, ""), "{:?}", now.instances);
    let ids = |job: &JobView| job.instances.iter().map(|one| one.id).collect::<Vec<_>>();
    assert_eq!(ids(&replaced), ids(&now), "instances were moved back for nothing");
}

#[test]
fn an_image_outlives_the_server_that_imported_it() {
    let lab = Lab::up(4);
    let archive = lab.files().join("kept.tar");
    RootFs::tiny().file("kept", "here\n").write(&archive);
    lab.ok(&["image", "import", &archive.display().to_string(), "--name", "kept", "--server", "s2"]);
    let copied = |to: &str| lab.ok(&["events"]).stdout.contains(&format!("copied to {to}"));
    eventually(TIMEOUT, "two copies", || ["s1", "s3", "s4"].iter().filter(|to| copied(to)).count() == 2);
    lab.sandbox(&["kill", "s2"]).run().assert_code(0);
    // The server without a copy of the image fetches it from the servers that have one.
    for server in ["s1", "s3", "s4"] {
        let answer = lab.ok(&["run", "--rm", "--server", server, "kept", "--", "/bin/cat", "/kept"]);
        assert_eq!(answer.stdout, "here\n", "{server}");
    }
    lab.ok(&["image", "rm", "kept"]);
    lab.sandbox(&["start", "s2"]).run().assert_code(0);
    assert_eq!(lab.ok(&["image", "list", "-q"]).stdout, "");
}

/// The results of continuously resolving `web.internal` and `web-<slot>.web.internal` on one server.
#[derive(Default)]
struct DnsResults {
    duplicates: Vec<String>,
    max_addresses: usize,
}

fn watch_dns(lab: &Lab, server: &str, slots: u32) -> (lab::RequestLoop, Arc<Mutex<DnsResults>>) {
    let seen = Arc::new(Mutex::new(DnsResults::default()));
    let (into, resolver, server) = (Arc::clone(&seen), lab.resolver(server), server.to_owned());
    let running = Requests::start_with(&lab.netns(&server), move |number| {
        let slot = u32::try_from(number).unwrap_or(0) % (slots + 1);
        let name = if slot == 0 { "web.internal".to_owned() } else { format!("web-{slot}.web.internal") };
        let found = Client::resolve(resolver, &name).map_err(|error| format!("{server} {name}: {error}"))?;
        let most = if slot == 0 { slots as usize } else { 1 };
        let mut seen = into.lock().unwrap();
        if found.len() > most {
            seen.duplicates.push(format!("{server}: {name} is {found:?}"));
        }
        seen.max_addresses = seen.max_addresses.max(found.len());
        std::thread::sleep(Duration::from_millis(2));
        Ok(Some(String::new()))
    });
    (running, seen)
}

#[test]
fn a_partition_never_duplicates_a_slot_and_heals_quickly() {
    let lab = Lab::with_tiny(3);
    let before = lab.inventory("s2");
    add_web(&lab, "6", &[]);
    let old = lab.instances_on("web", "s2");
    assert!(!old.is_empty());
    let watchers: Vec<_> = ["s1", "s3"].into_iter().map(|server| watch_dns(&lab, server, 6)).collect();
    lab.sandbox(&["cut", "s2"]).run().assert_code(0);
    let cut = base::env::instant();
    eventually(REPLACE_TIMEOUT, "6 healthy without s2", || is_complete(&lab.job("web"), "s2"));
    while cut.elapsed() < fault_duration(12, 60) {
        assert!(is_complete(&lab.job("web"), "s2"), "{:?}", lab.job("web").instances);
        std::thread::sleep(Duration::from_millis(500));
    }
    // The replaced instances keep running on the partitioned server, as intended, because it receives no new assignment.
    assert!(
        lab.inventory("s2").added_since(&before).iter().any(|line| line.contains("httpd")),
        "s2 keeps running its last assignment"
    );
    lab.sandbox(&["heal", "s2"]).run().assert_code(0);
    let healed = base::env::instant();
    // The replaced web server ignores SIGTERM. The reconnected server must kill it before the default grace period of ten seconds
    // is over.
    before.assert_no_leaks(&lab, "s2", Duration::from_secs(10));
    let job = lab.job("web");
    assert!(is_complete(&job, "") && job.instances.len() == 6, "{:?}", job.instances);
    eprintln!("exactly 6 of 6 {:.2} s after healing", healed.elapsed().as_secs_f32());
    for (running, seen) in watchers {
        eventually(TIMEOUT, "a thousand queries", || running.count() >= 1000);
        let asked = running.stop();
        let seen = seen.lock().unwrap();
        assert!(seen.duplicates.is_empty(), "{:#?}", seen.duplicates);
        assert_eq!(seen.max_addresses, 6);
        asked.assert_none_lost(1000);
    }
    let gone: Vec<Ipv4Addr> = old.iter().filter_map(|one| one.address).collect();
    let answered = lab.dig("s2", "web.internal");
    assert!(answered.len() == 6 && answered.iter().all(|address| !gone.contains(address)), "{answered:?} {gone:?}");
}

#[test]
fn a_slow_and_lossy_server_is_not_declared_lost() {
    let lab = Lab::with_tiny(3);
    add_web(&lab, "3", &[]);
    let ids = |job: &JobView| job.instances.iter().map(|one| (one.slot, one.id)).collect::<BTreeMap<_, _>>();
    let before = ids(&lab.job("web"));
    lab.sandbox(&["slow", "s2", "--delay", "200ms", "--loss", "5"]).run().assert_code(0);
    let began = base::env::instant();
    while began.elapsed() < fault_duration(6, 600) {
        let events = lab.ok(&["events"]).stdout;
        assert!(!events.contains("lost"), "{events}");
        std::thread::sleep(Duration::from_millis(500));
    }
    assert_eq!(ids(&lab.job("web")), before);
    // Commands still reach the slow server.
    let there = lab.instances_on("web", "s2").remove(0);
    lab.ok(&["exec", &there.name, "--", "/bin/true"]);
    lab.sandbox(&["heal", "s2"]).run().assert_code(0);
}
