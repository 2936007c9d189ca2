//! A broken path between servers is one problem and one alert, and a subnet avoids the routes that servers have just gained.

use super::{Inbox, run_for};
use crate::commands::harness::{ok, with_tiny};
use api::view::ServerView;

#[test]
fn a_blocked_tunnel_is_one_alert_that_names_the_port() {
    with_tiny(3, |lab| {
        let inbox = Inbox::new(lab, "default");
        let servers: Vec<ServerView> = lab.get(&["server", "list"]);
        let limit = |bytes: Option<u32>| {
            for other in &servers[..2] {
                lab.server(other.spec.name.as_str()).fakes.network.limit_packets(servers[2].spec.gateway(), bytes);
                lab.server("s3").fakes.network.limit_packets(other.spec.gateway(), bytes);
            }
        };
        limit(Some(0));
        run_for(lab, 105);
        let fired = inbox.expect("firing", &["path_broken s3"]);
        assert!(fired[0].to_string().contains("UDP port 4789"), "{fired:?}");
        limit(Some(1_250));
        run_for(lab, 15);
        assert!(lab.ok(&["server", "show", "s3"]).stdout.contains("MTU of 1300"));
        limit(None);
        run_for(lab, 165);
        inbox.expect("resolved", &["path_broken s3"]);
    });
}

#[test]
fn a_new_network_avoids_a_vpn_that_has_just_connected() {
    with_tiny(2, |lab| {
        lab.server("s2").fakes.network.set_host_routes(vec!["10.128.0.0/16".parse().unwrap()]);
        ok(lab, "network add blue");
        assert!(lab.ok(&["network", "list"]).stdout.contains("10.129.0.0/24"));
    });
}
