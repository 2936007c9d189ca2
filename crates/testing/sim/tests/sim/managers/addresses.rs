//! Managers whose addresses change.

use super::fixtures::*;
use std::net::IpAddr;

#[test]
fn a_follower_changes_its_address_without_a_pause() {
    sim::test_with_managers(3, 3, async |cluster| {
        let ([leader, moved, _], epoch) = (roles(cluster), cluster.epoch());
        let change = async {
            cluster.server(moved).change_address(20);
            let is_listed = || etcd(cluster).members().iter().any(|member| member.address == IpAddr::from([192, 0, 2, 20]));
            cluster.wait_until(async || require(is_listed(), "etcd has the new address")).await.unwrap();
            converge_all(cluster).await;
        };
        let pause = longest_pause(cluster, || leader, SECOND / 4, change).await;
        assert!(pause < SECOND && cluster.epoch() == epoch, "writes paused for {pause:?}");
        cluster.server(leader).power_off();
        wait_for_write(cluster, moved).await;
    });
}

#[test]
fn a_recovery_works_after_all_managers_have_changed_their_addresses() {
    sim::test_with_managers(4, 3, async |cluster| {
        add_job(cluster, "web", 4).await;
        let before = pods(cluster);
        (1..=3).for_each(|number| cluster.server(number).change_address(20 + number as u8));
        cluster.advance(10 * SECOND).await;
        assert_read_only(cluster, 1).await;
        assert_eq!(pods(cluster), before);
        cluster.recover(1).await.unwrap();
        // The leader can announce itself only to the server that has kept its address.
        wait_for_write(cluster, 4).await;
        wait_for_agent(cluster, 4).await;
        for server in [cluster.server(2), cluster.server(3)] {
            server.power_off();
            server.role.redirect(([192, 0, 2, 21], api::path::MANAGER_PORT).into());
            server.power_on();
            cluster.wait_until(async || require(server.role.etcd().is_none(), "the former manager has retired")).await.unwrap();
        }
        cluster.wait_until(async || cluster.all_alive().await).await.unwrap();
    });
}
