//! Tests of expired certificates and of rotations of the CA.

use super::fixtures::*;
use api::{Kind, Result, path};
use serde_json::{Value, json};
use sim::Cluster;
use wire::{client::Client, join_token::JoinToken};

const HOUR_MILLIS: i64 = 3_600_000;

async fn start_rotation(cluster: &Cluster) -> Result<Value> {
    cluster.client(cluster.leader()).post(path::CLUSTER_ROTATE_CA, &()).await
}

async fn wait_for_rotation(cluster: &Cluster) {
    cluster.wait_for_status(|status| status.leader.is_some() && status.rotation.is_none()).await.unwrap();
}

fn issuer(cluster: &Cluster, number: usize) -> String {
    cluster.server(number).role.authority().unwrap().certificate_pem().to_owned()
}

async fn wait_until_all_have_the_leaders_ca(cluster: &Cluster) {
    let wanted = issuer(cluster, cluster.leader());
    let trust = || cluster.servers.iter().all(|server| server.role.identity().current().authority == wanted);
    let sign = || cluster.managers().into_iter().all(|number| issuer(cluster, number) == wanted);
    cluster.wait_until(async || require(trust() && sign(), "all servers have the new CA")).await.unwrap();
    converge_all(cluster).await;
}

#[test]
fn servers_and_managers_with_expired_certificates_return_with_their_pods() {
    for managers in [1, 3] {
        sim::test_with_managers(4, managers, async |cluster| {
            add_job(cluster, "web", 4).await;
            let before = pods(cluster);
            for server in &cluster.servers {
                server.agent.stop();
                server.manager.stop();
                server.machine.set_clock_skew(400 * 24 * HOUR_MILLIS);
                server.power_on();
            }
            wait_for_write(cluster, 4).await;
            cluster.advance(30 * SECOND).await;
            assert_eq!(pods(cluster), before);
        });
    }
}

#[test]
fn a_wrong_clock_does_not_count_as_a_deletion() {
    sim::test_with_managers(2, 1, async |cluster| {
        add_job(cluster, "web", 4).await;
        let (server, before) = (cluster.server(2), pods(cluster));
        for (hours, connects) in [(-2, true), (400 * 24, false)] {
            server.agent.stop();
            server.machine.set_clock_skew(hours * HOUR_MILLIS);
            server.power_on();
            cluster.advance(20 * SECOND).await;
            assert_eq!(write(cluster, 2, "clock", "text").await.is_ok(), connects);
            assert_eq!(pods(cluster)[1], before[1]);
        }
        server.machine.set_clock_skew(0);
        converge_all(cluster).await;
    });
}

#[test]
fn two_rotations_fail_no_request_and_a_server_that_missed_both_returns() {
    for managers in [1, 3] {
        sim::test_with_managers(4, managers, async |cluster| {
            let (token, [leader, _, off]) = (join_token(cluster).await, roles(cluster));
            let context = cluster.client_with_token(json!({ "role": "read" })).await.unwrap();
            let old = cluster.server(4).role.identity().current();
            cluster.server(off).power_off();
            cluster.advance(40 * SECOND).await;
            for _ in 0..2 {
                start_rotation(cluster).await.unwrap();
                for serial in 0..80 {
                    write(cluster, 4, "load", &serial.to_string()).await.unwrap();
                    cluster.advance(SECOND / 5).await;
                }
                wait_for_rotation(cluster).await;
            }
            cluster.server(off).power_on();
            wait_until_all_have_the_leaders_ca(cluster).await;
            wait_for_write(cluster, off).await;
            context.check().await.unwrap();
            assert!(context.replaced_authority().is_some());
            let address = (cluster.server(leader).machine.address, path::MANAGER_PORT).into();
            assert!(Client::tls(address, &*old).unwrap().check().await.is_err());
            cluster.join_with_token(&token, 9).await.unwrap();
        });
    }
}

#[test]
fn another_leader_finishes_a_rotation() {
    for seconds in [0, 3, 6] {
        sim::test_with_managers(4, 3, async move |cluster| {
            let (leader, old) = (cluster.leader(), issuer(cluster, 1));
            start_rotation(cluster).await.unwrap();
            cluster.advance(SECOND * seconds).await;
            cluster.server(leader).power_off();
            wait_for_takeover(cluster, leader).await;
            wait_for_rotation(cluster).await;
            cluster.server(leader).power_on();
            wait_until_all_have_the_leaders_ca(cluster).await;
            assert_ne!(issuer(cluster, 1), old);
        });
    }
}

#[test]
fn an_ordinary_server_is_no_manager_and_renews_only_its_own_certificate() {
    sim::test_with_managers(2, 1, async |cluster| {
        let token: JoinToken = join_token(cluster).await.parse().unwrap();
        let (manager, own) = (token.address, cluster.server(2).role.identity().current());
        Client::renew(manager, &cluster.server(2).name, &own).await.unwrap();
        assert_refused(Client::renew(manager, &cluster.server(1).name, &own).await, Kind::NotAllowed, "with that key");
        let keys: Result<Value> = cluster.client(2).post(path::AGENT_AUTHORITIES, &json!({})).await;
        assert_refused(keys, Kind::NotAllowed, "is not a manager");
        let address = (cluster.server(2).machine.address, path::AGENT_PORT).into();
        assert_refused(Client::join(&JoinToken { address, ..token }).unwrap().check().await, Kind::Unreachable, "not a manager");
    });
}
