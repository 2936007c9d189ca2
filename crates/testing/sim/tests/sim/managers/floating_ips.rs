//! A provider routes a floating IP while servers, the provider and the leader fail.

use super::fixtures::*;
use api::{
    Kind, Result, Span,
    network::request_chain::Chain,
    readiness::{Goal, verdict},
    resource::RecordView,
};
use http::Method;
use serde_json::{Value, json};
use sim::{Cluster, IMAGE, cluster::AssignFault, os};
use std::time::Duration;

/// The longest time from a server's loss of power until the provider is called.
const LIMIT: Duration = Duration::from_secs(5);

fn spec(provider: &str, servers: [usize; 2]) -> Value {
    let servers = servers.map(|number| format!("s{number}"));
    json!({ "servers": servers, "address": "203.0.113.7", "provider": provider, "image": { "name": IMAGE } })
}

async fn put(cluster: &Cluster, spec: Value) -> Result<Value> {
    cluster.send(Method::PUT, "/v1/vips/front", spec).await
}

async fn wait_for_holder(cluster: &Cluster, number: usize) {
    cluster.wait_until(async || require(cluster.cloud.routing.leads_to(number), "the address has moved")).await.unwrap();
}

/// Adds the floating IP, and waits until the manager repeats its call only rarely.
async fn add(cluster: &Cluster, servers: [usize; 2]) {
    put(cluster, spec("cloud", servers)).await.unwrap();
    wait_for_holder(cluster, servers[0]).await;
    cluster.advance(16 * SECOND).await;
}

/// Returns how long after `began` each later call for a server was made.
fn calls_for(cluster: &Cluster, number: usize, began: Duration) -> Vec<Duration> {
    let calls = cluster.cloud.routing.calls().into_iter().filter(|(_, call)| call.server.as_str() == format!("s{number}"));
    calls.filter_map(|(at, _)| at.checked_sub(began)).collect()
}

async fn chain(cluster: &Cluster) -> Chain {
    cluster.root.get("/v1/chains/front").await.unwrap()
}

#[track_caller]
fn assert_epochs_never_fall(cluster: &Cluster) {
    let epochs: Vec<u64> = cluster.cloud.routing.calls().iter().map(|(_, call)| call.epoch).collect();
    assert!(epochs.is_sorted() && epochs.first() < epochs.last(), "{epochs:?}");
}

#[test]
fn the_provider_is_called_within_five_seconds_of_a_power_cut_and_is_retried() {
    sim::test(3, async |cluster| {
        add(cluster, [2, 3]).await;
        cluster.cloud.routing.inject([AssignFault::Fails(None), AssignFault::Fails(Some(Span::seconds(7)))]);
        let began = os::elapsed();
        cluster.server(2).power_off();
        cluster.advance(LIMIT).await;
        let failing = chain(cluster).await;
        let fault = failing.links[0].fault.as_deref().unwrap_or_default();
        assert!(failing.holders.is_empty() && fault.contains("the API is down"), "{failing:?}");
        wait_for_holder(cluster, 3).await;
        let calls = calls_for(cluster, 3, began);
        assert!(calls[0] <= LIMIT && calls[1] - calls[0] <= SECOND && calls[2] - calls[1] >= 7 * SECOND, "{calls:?}");
        cluster.advance(SECOND).await;
        assert_eq!(json!(chain(cluster).await.holders), json!(["s3"]));
        cluster.server(2).power_on();
        wait_for_holder(cluster, 2).await;
    });
}

#[test]
fn the_address_leaves_a_server_whose_checks_fail_and_a_late_call_is_undone() {
    sim::test(3, async |cluster| {
        add(cluster, [2, 3]).await;
        let set_check = |code: i32| cluster.server(2).fakes.runtime.set_script(Box::new(move |_, _| (code, Vec::new())));
        let (began, delay) = (os::elapsed(), 10 * SECOND);
        cluster.cloud.routing.inject([AssignFault::Late(delay)]);
        set_check(1);
        cluster.wait_until(async || require(!calls_for(cluster, 3, began).is_empty(), "s3 is chosen")).await.unwrap();
        let repaired = os::elapsed();
        set_check(0);
        cluster.advance(delay + SECOND).await;
        assert!(calls_for(cluster, 2, repaired)[0] <= LIMIT, "a call in progress delays the next one");
        cluster.advance(delay).await;
        assert!(cluster.cloud.routing.leads_to(2));
    });
}

#[test]
fn a_new_leader_moves_the_address_of_its_predecessor_within_five_seconds() {
    sim::test_with_managers(3, 3, async |cluster| {
        let [leader, follower, _] = roles(cluster);
        add(cluster, [leader, follower]).await;
        let began = os::elapsed();
        cluster.server(leader).power_off();
        wait_for_holder(cluster, follower).await;
        let calls = calls_for(cluster, follower, began);
        assert!(calls[0] <= LIMIT, "{calls:?}");
    });
}

#[test]
fn a_leader_that_was_paused_does_not_move_the_address_back() {
    sim::test_with_managers(5, 3, async |cluster| {
        add(cluster, [4, 5]).await;
        let former = cluster.leader();
        cluster.server(former).manager.pause();
        cluster.server(4).power_off();
        wait_for_holder(cluster, 5).await;
        // The former leader's next call for s4 becomes due meanwhile.
        cluster.advance(30 * SECOND).await;
        let began = os::elapsed();
        cluster.server(former).manager.resume();
        cluster.advance(10 * SECOND).await;
        assert!(calls_for(cluster, 4, began).is_empty() && cluster.cloud.routing.leads_to(5));
        assert_epochs_never_fall(cluster);
    });
}

#[test]
fn a_leader_that_is_cut_off_does_not_take_the_address() {
    sim::test_with_managers(3, 3, async |cluster| {
        let [leader, follower, _] = roles(cluster);
        add(cluster, [follower, leader]).await;
        let began = os::elapsed();
        cluster.set_isolated(leader, true);
        cluster.advance(40 * SECOND).await;
        assert!(calls_for(cluster, leader, began).is_empty() && cluster.cloud.routing.leads_to(follower));
        assert_epochs_never_fall(cluster);
    });
}

#[test]
fn a_provider_must_exist_and_is_not_called_while_the_address_is_paused() {
    sim::test(3, async |cluster| {
        assert_refused(put(cluster, spec("missing", [2, 3])).await, Kind::Failed, "no such program");
        let mut paused = spec("cloud", [2, 3]);
        paused["paused"] = json!(true);
        put(cluster, paused).await.unwrap();
        let are_ready =
            async || require(chain(cluster).await.links[1..].iter().all(|link| link.fault.is_none()), "both are ready");
        cluster.wait_until(are_ready).await.unwrap();
        cluster.advance(LIMIT).await;
        assert!(cluster.cloud.routing.calls().is_empty());
        put(cluster, spec("cloud", [2, 3])).await.unwrap();
        wait_for_holder(cluster, 2).await;
    });
}

#[test]
fn only_an_administrator_names_a_provider_of_dns_and_it_must_write_challenges() {
    sim::test(1, async |cluster| {
        let webserver = json!({ "server": "s1", "image": { "name": IMAGE } });
        cluster.send(Method::PUT, "/v1/webservers/edge", webserver).await.unwrap();
        let acme = json!({ "email": "me@example.org", "url": "https://ca.invalid/", "dns_provider": "cloud" });
        let (path, site) = ("/v1/sites/a.example?dry_run=true", json!({ "backend": "192.0.2.9:80", "acme": acme }));
        for route in ["/v1/users/alice", "/v1/users/alice/roles/deployer"] {
            cluster.root.put::<_, Value>(route, &()).await.unwrap();
        }
        let deployer = cluster.client_with_token(json!({ "role": "user", "user": "alice" })).await.unwrap();
        let refused: Result<Value> = deployer.put(path, &site).await;
        assert!(refused.unwrap_err().message.contains("runs the program of a provider"));
        assert_refused(cluster.send(Method::PUT, path, site).await, Kind::Usage, "lacks the capability dns_challenge");
    });
}

#[test]
fn an_ipv6_address_gets_a_warning_while_public_ipv6_is_off() {
    sim::test(3, async |cluster| {
        let warns = |changed: Result<Value>| changed.unwrap()["warnings"].to_string().contains("no published port answers");
        let set = async |enabled: bool| cluster.send(Method::PUT, api::path::PUBLIC_IPV6, json!({ "enabled": enabled })).await;
        let mut floating = spec("cloud", [2, 3]);
        assert!(!warns(cluster.send(Method::PUT, "/v1/vips/front?dry_run=true", floating.clone()).await));
        floating["address"] = json!("2001:db8::7");
        assert!(warns(cluster.send(Method::PUT, "/v1/vips/front?dry_run=true", floating.clone()).await));
        assert!(!warns(set(true).await));
        assert!(!warns(put(cluster, floating).await));
        assert!(warns(set(false).await));
    });
}

#[test]
fn a_standby_whose_checks_fail_delays_no_wait_and_shows_its_fault() {
    sim::test(3, async |cluster| {
        cluster.server(3).fakes.runtime.set_script(Box::new(|_, _| (1, Vec::new())));
        add(cluster, [2, 3]).await;
        let view: RecordView = cluster.root.get("/v1/vips/front").await.unwrap();
        for goal in [Goal::Service(&view.runs), Goal::StackService(&view.runs)] {
            assert!(verdict(goal).is_ready(), "{:?}", view.runs);
        }
        let faults: Vec<bool> = chain(cluster).await.links.iter().map(|link| link.fault.is_some()).collect();
        assert_eq!(faults, [false, false, true]);
    });
}
