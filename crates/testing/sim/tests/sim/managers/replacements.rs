//! New managers after a reinstallation or a recovery, and during a rotation of the CA.

use super::fixtures::*;
use api::path;
use http::Method;
use serde_json::Value;
use sim::{Cluster, os};

async fn delete(cluster: &Cluster, number: usize) {
    let route = format!("{}/s{number}?force=true", path::SERVERS);
    let _: Value = cluster.client(cluster.leader()).send(Method::DELETE, &route, &Value::Null).await.unwrap();
}

/// Promotes a server as soon as the leader accepts that.
async fn promote(cluster: &Cluster, number: usize) {
    cluster.wait_until(async || cluster.set_role(number, MANAGER).await).await.unwrap();
}

async fn start_rotation(cluster: &Cluster) {
    let start = async || cluster.client(cluster.leader()).post::<_, Value>(path::CLUSTER_ROTATE_CA, &()).await;
    cluster.wait_until(start).await.unwrap();
}

async fn wait_for_rotation(cluster: &Cluster) {
    cluster.wait_for_status(|status| status.leader.is_some() && status.rotation.is_none()).await.unwrap();
}

#[test]
fn a_reinstalled_machine_becomes_a_manager_with_its_former_name_and_address() {
    sim::test_with_managers(3, 3, async |cluster| {
        let former = cluster.server(3);
        former.power_off();
        cluster.advance(5 * SECOND).await;
        cluster.set_role(3, None).await.unwrap();
        delete(cluster, 3).await;
        std::fs::remove_dir_all(former.layout.state()).unwrap();
        os::network::set_powered(former.machine.address, true);
        let reinstalled = cluster.join_with_token(&join_token(cluster).await, 3).await.unwrap();
        reinstalled.power_on();
        promote(cluster, 3).await;
        assert!(reinstalled.role.runs_manager());
        cluster.server(cluster.leader()).power_off();
        wait_for_write(cluster, 3).await;
        reinstalled.power_off();
    });
}

#[test]
fn the_former_managers_are_promoted_again_after_a_recovery_and_a_rotation() {
    sim::test_with_managers(3, 3, async |cluster| {
        (1..=2).for_each(|number| cluster.server(number).power_off());
        cluster.recover(3).await.unwrap();
        cluster.wait_until(async || write(cluster, 3, "app", "recovered").await).await.unwrap();
        start_rotation(cluster).await;
        wait_for_rotation(cluster).await;
        (1..=2).for_each(|number| cluster.server(number).power_on());
        promote(cluster, 1).await;
        promote(cluster, 2).await;
        let [leader, follower, _] = roles(cluster);
        cluster.server(leader).power_off();
        wait_for_write(cluster, follower).await;
        assert_eq!(read(cluster, follower, "app").await.unwrap(), "recovered");
    });
}

#[test]
fn the_first_manager_is_deleted_and_replaced_during_a_rotation() {
    sim::test_with_managers(4, 3, async |cluster| {
        let issuer = |number: usize| cluster.server(number).role.authority().unwrap().certificate_pem().to_owned();
        let old = issuer(1);
        cluster.set_role(1, None).await.unwrap();
        cluster.server(1).power_off();
        delete(cluster, 1).await;
        start_rotation(cluster).await;
        promote(cluster, 4).await;
        wait_for_rotation(cluster).await;
        assert!(issuer(4) != old && issuer(4) == issuer(2) && issuer(4) == issuer(3));
        cluster.server(cluster.leader()).power_off();
        wait_for_write(cluster, 4).await;
    });
}
