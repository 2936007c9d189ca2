//! Snapshot tests of the rendered rules, and property tests of incremental changes.

use super::*;
use model::{
    assignment::Route,
    network::dataplane::{Bridge, Overlay, Remote, tunnel_mac},
};
use proptest::prelude::*;
use std::net::SocketAddrV4;

fn route(protocol: Protocol, port: u16, targets: &[&str]) -> Route {
    Route {
        port,
        protocol,
        address: None,
        vip: None,
        count: 1,
        except: Vec::new(),
        exclusive: false,
        spread: Default::default(),
        targets: targets.iter().map(|t| t.parse().unwrap()).collect(),
    }
}

#[test]
fn only_connections_through_an_exclusive_route_have_its_backend() {
    let rules = |targets: &[&str]| {
        let published = Route { exclusive: true, ..route(Protocol::Tcp, 5432, targets) };
        ruleset(vec![], vec![Route { vip: Some([10, 88, 0, 9].into()), ..published.clone() }, published])
    };
    let (vacant, served) = (rules(&[]), rules(&["10.88.2.2:5432"]));
    for (to, led_to, is_routed) in [
        ("10.88.0.9:5432", "10.88.3.2:5432", true),
        ("192.168.0.1:5432", "10.88.3.2:5432", true),
        ("10.88.1.1:5432", "10.88.3.2:5432", true),
        ("10.88.0.9:5432", "10.88.2.2:5432", true),
        ("10.88.0.8:5432", "10.88.3.2:5432", false),
        ("10.88.3.2:5432", "10.88.3.2:5432", false),
        ("192.168.0.1:80", "10.88.3.2:80", false),
        ("192.168.0.7:5432", "192.168.0.7:5432", false),
        ("192.168.0.1:5432", "172.17.0.2:5432", false),
    ] {
        let (to, led_to) = (to.parse().unwrap(), led_to.parse().unwrap());
        assert_eq!(served.exclusive_backend(to, led_to), is_routed.then(|| [10, 88, 2, 2].into()), "{to} to {led_to}");
        assert_eq!(vacant.exclusive_backend(to, led_to), None);
    }
    assert!(served.has_new_exclusive_backend(None) && served.has_new_exclusive_backend(Some(&vacant)));
    assert!(!served.has_new_exclusive_backend(Some(&served)) && !vacant.has_new_exclusive_backend(Some(&served)));
    assert!(render_whole(&vacant).contains("add element inet roost exclusive { 10.88.0.9 }"));
}

fn remote(number: u16) -> Remote {
    let low = number as u8;
    Remote {
        number,
        underlay: [192, 168, 0, low].into(),
        address: [10, 88, low, 0].into(),
        mac: tunnel_mac(number),
        subnet: format!("10.88.{low}.0/24").parse().unwrap(),
        key: None,
    }
}

fn dataplane(remotes: Vec<Remote>, routes: Vec<Route>) -> Dataplane {
    Dataplane {
        ipv6: None,
        policies: Default::default(),
        replicated_store: false,
        exposed_console: false,
        public_ipv6: None,
        block_link_local: false,
        redirects: Default::default(),
        fences: Default::default(),
        projects: None,
        bridge: Bridge { name: "roost0".into(), address: [10, 88, 1, 1].into(), subnet: "10.88.1.0/24".parse().unwrap() },
        overlay: Some(Overlay {
            name: "roost-vx".into(),
            vni: 7,
            port: 4789,
            local: [192, 168, 0, 1].into(),
            address: [10, 88, 1, 0].into(),
            mac: tunnel_mac(1),
            number: 1,
            kind: Default::default(),
            also_accepts: None,
            remotes: remotes.into(),
        }),
        range: "10.88.0.0/16".parse().unwrap(),
        routes,
        segments: Vec::new(),
        mesh: Default::default(),
        speaker: None,
    }
}

fn ruleset(remotes: Vec<Remote>, routes: Vec<Route>) -> Ruleset {
    Ruleset::new(&dataplane(remotes, routes), &[7443, 7444, 7447])
}

#[test]
fn the_whole_table() {
    let routes = vec![
        route(Protocol::Tcp, 8080, &["10.88.1.2:80", "10.88.2.2:81"]),
        route(Protocol::Udp, 5353, &["10.88.1.3:53"]),
        route(Protocol::Tcp, 9000, &[]),
    ];
    insta::assert_snapshot!(render_whole(&ruleset(vec![remote(2), remote(3)], routes)));
}

#[test]
fn a_transaction_contains_only_the_changes() {
    let old = ruleset(
        vec![remote(2)],
        vec![
            route(Protocol::Tcp, 1, &["10.88.1.2:80"]),
            route(Protocol::Tcp, 2, &["10.88.1.2:80"]),
            route(Protocol::Tcp, 3, &[]),
            route(Protocol::Tcp, 4, &["10.88.1.2:80"]),
            route(Protocol::Tcp, 5, &["10.88.1.2:80"]),
            route(Protocol::Tcp, 6, &[]),
        ],
    );
    let new = ruleset(
        vec![remote(3)],
        vec![
            route(Protocol::Tcp, 1, &["10.88.1.2:80"]),
            route(Protocol::Tcp, 2, &["10.88.1.2:80", "10.88.3.9:80"]),
            route(Protocol::Tcp, 3, &["10.88.1.2:80"]),
            route(Protocol::Tcp, 4, &[]),
            route(Protocol::Udp, 7, &["10.88.1.2:53"]),
        ],
    );
    insta::assert_snapshot!(render_changes(&old, &new).unwrap(), @r"
    delete element inet roost peers { 192.168.0.2 }
    add element inet roost peers { 192.168.0.3 }
    delete element inet roost homes { 192.168.0.2 . 10.88.2.0/24 }
    add element inet roost homes { 192.168.0.3 . 10.88.3.0/24 }
    delete element inet roost entries { 02:52:53:54:00:02 : 0x52530002 }
    add element inet roost entries { 02:52:53:54:00:03 : 0x52530003 }
    flush chain inet roost tcp-2
    add rule inet roost tcp-2 meta l4proto tcp dnat ip addr . port to numgen inc mod 2 map { 0 : 10.88.1.2 . 80, 1 : 10.88.3.9 . 80 }
    add rule inet roost tcp-2 meta l4proto tcp dnat ip to 10.88.1.2:80
    delete element inet roost refused { tcp . 3 }
    add chain inet roost tcp-3
    add rule inet roost tcp-3 meta l4proto tcp dnat ip to 10.88.1.2:80
    add element inet roost routes { tcp . 3 : goto tcp-3 }
    delete element inet roost routes { tcp . 4 }
    flush chain inet roost tcp-4
    delete chain inet roost tcp-4
    add element inet roost refused { tcp . 4 }
    delete element inet roost routes { tcp . 5 }
    flush chain inet roost tcp-5
    delete chain inet roost tcp-5
    delete element inet roost refused { tcp . 6 }
    add chain inet roost udp-7
    add rule inet roost udp-7 meta l4proto udp dnat ip to 10.88.1.2:53
    add element inet roost routes { udp . 7 : goto udp-7 }
    ");
    assert_eq!(render_changes(&new, &new), None);
}

#[test]
fn each_other_server_has_a_zone() {
    let (old, new) = (ruleset(vec![remote(2)], vec![]), ruleset(vec![remote(3)], vec![]));
    insta::assert_snapshot!(new.zone_changes(Some(&old)), @r"
    delete element inet roost zones { 02:52:53:54:00:02 : 2 }
    add element inet roost zones { 02:52:53:54:00:03 : 3 }
    ");
    assert_eq!(new.zone_changes(Some(&new)), "");
    let rebuilt = Ruleset::new(&dataplane(vec![remote(3)], vec![]), &[7443]);
    assert_eq!(rebuilt.zone_changes(Some(&new)), rebuilt.zone_changes(None));
}

#[test]
fn a_new_subnet_replaces_the_whole_table() {
    let old = ruleset(vec![remote(2)], vec![]);
    let mut moved = dataplane(vec![remote(2)], vec![]);
    moved.bridge.subnet = "10.88.9.0/24".parse().unwrap();
    let moved = Ruleset::new(&moved, &[7443, 7444, 7447]);
    assert_eq!(render_changes(&old, &moved), Some(render_whole(&moved)));
}

#[test]
fn only_changed_ports_of_udp_have_flows_to_forget() {
    let old = ruleset(
        vec![],
        vec![
            route(Protocol::Udp, 53, &["10.88.1.2:53", "10.88.1.3:53"]),
            route(Protocol::Udp, 54, &["10.88.1.4:53"]),
            route(Protocol::Udp, 55, &["10.88.1.4:53"]),
            route(Protocol::Tcp, 53, &["10.88.1.4:53"]),
        ],
    );
    let new = ruleset(vec![], vec![route(Protocol::Udp, 53, &["10.88.1.3:53"]), route(Protocol::Udp, 54, &["10.88.1.4:53"])]);
    let left = vec!["10.88.1.3:53".parse().unwrap()];
    assert_eq!(new.udp_changes(Some(&old)), [((None, 53), left), ((None, 55), vec![])].into());
    assert_eq!(new.udp_changes(Some(&new)), [].into());
    assert_eq!(new.udp_changes(None).into_keys().collect::<Vec<_>>(), [(None, 53), (None, 54)]);
    let vip = Some([10, 88, 0, 9].into());
    let at_vip = ruleset(vec![], vec![Route { vip, ..route(Protocol::Udp, 53, &[]) }]);
    assert_eq!(at_vip.udp_changes(None), [((vip, 53), vec![])].into());
}

fn any_routes() -> impl Strategy<Value = Vec<Route>> {
    let targets = proptest::collection::vec((0u8..4, 80u16..82), 0..4);
    proptest::collection::vec((1u16..40, any::<bool>(), targets), 0..30).prop_map(|routes| {
        let target = |(host, port): (u8, u16)| SocketAddrV4::new([10, 88, 1, host].into(), port);
        let protocol = |udp| if udp { Protocol::Udp } else { Protocol::Tcp };
        routes
            .into_iter()
            .map(|(port, udp, targets)| Route {
                port,
                protocol: protocol(udp),
                address: None,
                vip: None,
                count: 1,
                except: Vec::new(),
                exclusive: false,
                spread: Default::default(),
                targets: targets.into_iter().map(target).map(Into::into).collect(),
            })
            .collect()
    })
}

proptest! {
    #[test]
    fn a_change_has_no_line_about_a_route_that_stays(old in any_routes(), extra in 100u16..200) {
        let before = ruleset(vec![], old.clone());
        let mut routes = old;
        routes.push(route(Protocol::Tcp, extra, &["10.88.1.2:80"]));
        let text = render_changes(&before, &ruleset(vec![], routes)).unwrap();
        prop_assert_eq!(text.lines().count(), 3);
        prop_assert!(text.lines().all(|line| line.contains(&format!("tcp-{extra}"))), "{}", text);
    }
}

#[test]
fn an_allow_list_is_not_bypassed_over_ipv6() {
    let fences = [([10, 88, 1, 5].into(), vec!["10.88.2.0/24".parse().unwrap(), "128.0.0.0/1".parse().unwrap()])].into();
    let (ipv6, public_ipv6) = (Some(model::network::ipv6::Prefix("fd00::/64".parse().unwrap())), Some(Default::default()));
    let text = Ruleset::new(&Dataplane { fences, ipv6, public_ipv6, ..dataplane(vec![], vec![]) }, &[]).render_bridge();
    for rule in [
        "ip daddr 10.88.1.5 ip protocol tcp ip saddr 248.0.0.0/8 drop",
        "ip6 daddr fd00::a58:105 meta l4proto tcp ip6 saddr != { fd00::a58:200/120 } drop",
        "ip6 daddr fe80::5253:a58:105 meta l4proto tcp drop",
    ] {
        assert!(text.contains(rule), "{rule}");
    }
}
