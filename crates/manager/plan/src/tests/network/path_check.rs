//! Tests of how the network path check identifies the broken hop.

use crate::{path_checks, tests::simulation::world};
use api::{
    Target,
    network::connectivity::{ConnectivityProbe, Hop, Outcome, PathCheckQuery, ProbeKind},
};

fn check_paths(ends: [&str; 2], outcome: impl Fn(&ConnectivityProbe) -> Outcome) -> Vec<String> {
    check_paths_in("container a server=s1\ncontainer b server=s2", ends, outcome)
}

fn check_paths_in(commands: &str, ends: [&str; 2], outcome: impl Fn(&ConnectivityProbe) -> Outcome) -> Vec<String> {
    let mut world = world("server s1 1G 1\nserver s2 1G 1");
    world.run(&format!("{commands}\nsettle"));
    let name = |text: &str| text.parse::<Target>().ok();
    let ways = path_checks(&world.state, &PathCheckQuery { from: name(ends[0]), to: name(ends[1]) }).unwrap();
    let judged = ways.iter().map(|check| check.diagnose(Some(&check.probes().map(&outcome).collect::<Vec<_>>())));
    judged.map(|view| format!("{}-{} {}", view.from, view.to, view.broken.map_or("fine", Hop::as_str))).collect()
}

#[test]
fn the_first_broken_hop_is_reported() {
    let silent = |hidden: fn(&ProbeKind) -> bool| {
        move |attempt: &ConnectivityProbe| if hidden(&attempt.what) { Outcome::Silent } else { Outcome::Fine }
    };
    let is_underlay = |trial: &ProbeKind| matches!(trial, ProbeKind::Ping { to, .. } if to.octets()[0] == 192);
    let is_whole = |trial: &ProbeKind| matches!(trial, ProbeKind::Ping { whole: true, .. });
    let is_tunnel = |trial: &ProbeKind| matches!(trial, ProbeKind::Ping { to, .. } if to.octets()[0] == 10);
    assert_eq!(check_paths(["", ""], silent(|_| false)), ["s1-s2 fine", "s2-s1 fine"]);
    assert_eq!(check_paths(["", ""], silent(|_| true)), ["s1-s2 link", "s2-s1 link"]);
    assert_eq!(check_paths(["s1", "s2"], silent(is_underlay)), ["s1-s2 fine", "s2-s1 fine"], "the tunnel works all the same");
    assert_eq!(check_paths(["s1", "s2"], silent(is_tunnel)), ["s1-s2 udp", "s2-s1 udp"]);
    assert_eq!(check_paths(["s1", "s2"], silent(is_whole)), ["s1-s2 mtu", "s2-s1 mtu"]);
    let names = silent(|trial| matches!(trial, ProbeKind::Resolve { .. }));
    assert_eq!(check_paths(["a", "b"], names), ["s1-s2 fine", "a-b dns", "s2-s1 fine", "b-a dns"]);
    let far = silent(|trial| matches!(trial, ProbeKind::Ping { to, .. } if to.octets()[1] == 9));
    let encrypted = "network blue type=wireguard subnet=10.9.0.0/20\ncontainer a server=s1 in=blue network=attached\n\
                     container b server=s2 in=blue network=attached";
    assert_eq!(check_paths_in(encrypted, ["a", "b"], far), ["s1-s2 fine", "a-b udp", "s2-s1 fine", "b-a udp"]);
    let refused = |_: &ConnectivityProbe| Outcome::Refused("no route".to_owned());
    assert_eq!(check_paths(["s1", "s2"], refused), ["s1-s2 route", "s2-s1 route"]);
}
