//! Tests a power cut of all managers, the loss of their majority, and recovery from the one that is left.

use super::fixture::{Cluster, MANAGERS, TIMEOUT, WORKER, check_duration, others};
use api::{path, report::strays::Stray, view::Version};
use lab::{Rng, command_line::words, eventually, is_long};
use std::time::Duration;

/// Powers all managers off, and starts them in a random order. The last one starts when the others work again.
fn cut_power(cluster: &Cluster, delay_of_last: Duration) {
    cluster.write("s1", "early", 1);
    MANAGERS.into_iter().for_each(|manager| cluster.sandbox("kill", manager));
    let mut rng = Rng(lab::seed());
    let last = *rng.choose(&MANAGERS);
    let mut first = others(last);
    first.rotate_left(rng.next_below(2) as usize);
    eprintln!("starting {first:?}, and then {last}");
    first.into_iter().for_each(|manager| cluster.sandbox("start", manager));
    assert_eq!(cluster.read(cluster.leader(&first), "early"), 1);
    std::thread::sleep(delay_of_last);
    cluster.sandbox("start", last);
    cluster.leader(&MANAGERS);
}

fn check_service_without_quorum(cluster: &Cluster, survivor: &str) {
    cluster.assert_no_quorum(survivor);
    assert_eq!(cluster.ok(survivor, "job list -q").text(), "site");
    eventually(TIMEOUT, "exec works", || cluster.run(survivor, "exec site/1 cat /www/index.html").text() == "tiny");
    for server in [survivor, WORKER] {
        assert_eq!(cluster.lab.dig(server, "site.internal").len(), 2);
        cluster.wait_for_page(server, 8090);
    }
    cluster.wait_for_page(WORKER, 8000);
}

fn recover(cluster: &Cluster, survivor: &str, name: &str) {
    for flags in ["", "--confirm another", "--dry-run"] {
        assert_ne!(cluster.run(survivor, &format!("cluster recover {flags}")).code, 0, "{flags}");
    }
    cluster.assert_no_quorum(survivor);
    check_duration("recovery", cluster.ok(survivor, &format!("cluster recover --confirm {name}")).elapsed, 60);
}

fn remove_stray(cluster: &Cluster, manager: &str) {
    let strays = || cluster.get::<Vec<Stray>>(manager, path::CLUSTER_STRAYS);
    eventually(TIMEOUT, "the stray runs", || matches!(&strays()[..], [one] if one.name == "missed/1" && one.running));
    cluster.run(manager, "cluster strays --remove").assert_code(2);
    cluster.run(manager, "cluster strays --remove -y site").assert_code(3);
    assert!(cluster.ok(manager, "cluster strays").stdout.contains("missed/1"));
    cluster.ok(manager, "cluster strays --remove -y missed");
    eventually(TIMEOUT, "the stray is removed", || strays().is_empty());
}

#[test]
fn a_cluster_survives_a_power_cut_and_is_recovered_from_its_oldest_copy() {
    let cluster = &Cluster::up(4);
    let name = cluster.get::<Version>("s1", "/v1/version").cluster;
    cluster.lab.command(&words("secret add word")).stdin("sesame").run().assert_code(0);
    cluster.add_site("2 --on s4");
    cluster.ok("s1", "addlb l4 s4 -n front --port 8000 -b site.app:80");
    // This caches the addresses of the DNS servers while s1 can still be asked.
    cluster.lab.resolver(WORKER);
    let instances = cluster.instances("s1", "site");
    cut_power(cluster, Duration::from_secs(if is_long() { 600 } else { 0 }));
    assert_eq!(cluster.instances("s1", "site"), instances);

    // The survivor misses the last changes of the majority.
    let survivor = others(cluster.leader(&MANAGERS))[1];
    let majority = others(survivor);
    cluster.partition(survivor, &majority);
    cluster.write(majority[0], "missed", 1);
    cluster.ok(cluster.leader(&majority), "job add tiny 1 --name missed --on s4 --stop-timeout 0 -- /bin/sleep 600");
    let missed = cluster.instances(majority[0], "missed");
    majority.into_iter().for_each(|manager| cluster.sandbox("kill", manager));
    cluster.reconnect(survivor);
    check_service_without_quorum(cluster, survivor);

    recover(cluster, survivor, name.as_str());
    cluster.write(WORKER, "recovered", 1);
    assert_eq!(cluster.instances(survivor, "site"), instances);
    cluster.ok(survivor, "job add tiny 1 --name new --on s4 --secret word -- /bin/sleep 600");
    assert_eq!(cluster.ok(survivor, "exec new/1 cat /run/secrets/word").stdout, "sesame");
    assert!(cluster.instances(survivor, "new").keys().min() > missed.keys().max(), "an id was used again");
    remove_stray(cluster, survivor);

    majority.into_iter().for_each(|manager| cluster.sandbox("start", manager));
    cluster.assert_only_manager(survivor, &majority);
    for server in cluster.lab.servers() {
        assert_eq!(["early", "missed", "recovered"].map(|config| cluster.read(&server, config)), [1, 0, 1], "{server}");
    }
    assert_eq!(cluster.instances(survivor, "site"), instances);
}

#[test]
#[ignore = "long: keeps a manager off for ten minutes"]
fn a_cluster_without_a_quorum_refuses_and_recovers_in_time() {
    lab::long_form(a_cluster_survives_a_power_cut_and_is_recovered_from_its_oldest_copy);
}
