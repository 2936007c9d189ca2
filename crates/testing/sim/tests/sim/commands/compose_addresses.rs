//! Tests the addresses and ports of Compose services, and the restarts that follow from a dependency.

use super::{
    compose::{abandon, compose, project},
    harness::{Lab, advance, fails, ok, with_tiny},
};
use std::{collections::BTreeSet, net::Ipv4Addr, time::Duration};

/// Applies the project, and waits until the old instances have gone.
fn up(lab: &Lab) {
    compose(lab, "up -d", 0);
    advance(Duration::from_secs(30));
}

/// Upgrades four services several times, and returns the addresses that each has had.
fn addresses_over_upgrades(lab: &Lab, rest: &str) -> [BTreeSet<Ipv4Addr>; 4] {
    let (names, mut seen) = (["a", "b", "c", "d"], [const { BTreeSet::new() }; 4]);
    for version in 1..=4 {
        let settings = format!("environment: [V={version}]");
        project(lab, &names.map(|name| (name, settings.as_str())), rest);
        up(lab);
        for (name, own) in names.iter().zip(&mut seen) {
            own.insert(lab.container(&format!("shop-{name}/1")).address.unwrap());
        }
    }
    seen
}

#[test]
fn a_service_has_two_addresses_and_never_one_of_another_even_in_a_full_network() {
    for (rest, total) in [("", 8), ("networks: {default: {ipam: {config: [{subnet: 172.20.0.0/29}]}}}", 5)] {
        with_tiny(3, move |lab| {
            let seen = addresses_over_upgrades(lab, rest);
            let distinct: BTreeSet<_> = seen.iter().flatten().collect();
            assert_eq!((seen.iter().flatten().count(), distinct.len()), (total, total), "{seen:?}");
        });
    }
}

#[test]
fn a_port_without_a_host_port_leaves_its_number_to_another_service() {
    with_tiny(1, |lab| {
        project(lab, &[("a", "ports: [80]"), ("b", "ports: ['80:80', '80'], depends_on: [a]")], "");
        up(lab);
        assert_eq!(lab.container("shop-a/1").publish[0].host, 32_768);
        compose(lab, "up --dry-run", 0);
    });
}

#[test]
fn the_wireguard_port_goes_to_its_first_user() {
    with_tiny(1, |lab| {
        project(lab, &[("vpn", "ports: ['51820:51820/udp']")], "");
        up(lab);
        fails(lab, "network add safe --type wireguard", 4, "which shop-vpn publishes");
        compose(lab, "down", 0);
        ok(lab, "network add safe --type wireguard");
        assert!(compose(lab, "up -d", 4).stderr.contains("Roost's own"));
    });
}

#[test]
fn up_restarts_the_services_that_ask_for_it_when_their_dependency_is_replaced() {
    with_tiny(1, |lab| {
        let starts = |settings: &str| {
            let asks = "depends_on: {app: {condition: service_started, restart: true}}";
            project(lab, &[("app", settings), ("proxy", asks), ("other", "depends_on: [app]")], "");
            up(lab);
            ["shop-proxy/1", "shop-other/1"].map(|name| lab.container(name).started)
        };
        let (first, second) = (starts("environment: [V=1]"), starts("environment: [V=2]"));
        assert!(first[0] != second[0] && first[1] == second[1], "{first:?} {second:?}");
        assert_eq!(starts("environment: [V=2]"), second);
    });
}

#[test]
fn up_needs_no_client_to_restart_a_dependant_and_to_keep_the_other_services() {
    with_tiny(1, |lab| {
        let proxy = ("proxy", "depends_on: {app: {condition: service_started, restart: true}}");
        project(lab, &[("app", "environment: [V=1]"), proxy, ("other", "init: true"), ("old", "init: true")], "");
        up(lab);
        let app = lab.container("shop-app/1").id;
        project(lab, &[("app", "environment: [V=2]"), proxy, ("other", "user: '1'")], "");
        let others = || ["proxy", "other", "old"].map(|name| lab.container(&format!("shop-{name}/1")));
        let before = others().map(|one| one.id);
        abandon(lab, "up -d proxy");
        assert_ne!(lab.container("shop-app/1").id, app);
        assert_eq!((others().map(|one| one.id), others().map(|one| one.restarts)), (before, [1, 0, 0]));
    });
}
