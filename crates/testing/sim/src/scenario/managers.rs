//! The faults that concern the managers' copies of the store: a leader that is lost while the managers are being changed, and a
//! member whose disk is reverted to a snapshot.

use crate::{cluster::Cluster, os, random::Random};
use api::{Error, Result, cluster::managers::MemberRole};
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::sleep;

/// The longest time from a request for a role to the loss of the leader, in milliseconds. It covers all steps of one change.
const CHANGE_MILLIS: u64 = 1_200;
/// How long the others get to elect a leader before the cluster is recovered.
const TAKEOVER_TIME: Duration = Duration::from_secs(12);
const LAST_WRITE: &str = "/v1/configs/before-the-change";

/// Sometimes injects one of the faults within `period`, beside the workload and the other faults.
pub async fn inject(cluster: &Cluster, random: &Random, period: Duration) {
    if cluster.managers().len() < 3 {
        return;
    }
    sleep(random.millis(0..=period.as_millis() as u64)).await;
    if random.chance(35) {
        let leader = lose_leader_during_change(cluster, random).await;
        sleep(random.millis(500..=8_000)).await;
        cluster.server(leader).power_on();
    } else if random.chance(50) {
        revert_member(cluster, random).await;
    }
}

/// Promotes or demotes a server, and switches the leader off at a random step of that change. Returns the leader's number.
async fn lose_leader_during_change(cluster: &Cluster, random: &Random) -> usize {
    let number = random.within(1..=cluster.servers.len() as u64) as usize;
    let role = (!cluster.managers().contains(&number)).then_some(MemberRole::Manager);
    if let Err(error) = cluster.request_role(number, role).await {
        os::note(format_args!("the request fails: {}", error.message));
    }
    sleep(random.millis(0..=if random.chance(50) { CHANGE_MILLIS } else { CHANGE_MILLIS / 6 })).await;
    let leader = cluster.leader();
    os::note(format_args!("fault LeaderLostDuringChange at s{leader}"));
    cluster.server(leader).power_off();
    leader
}

/// Reverts a member's disk. A revert of which no reachable member has any evidence cannot be detected, and is left out.
async fn revert_member(cluster: &Cluster, random: &Random) {
    let Some(server) = random.pick(cluster.managers()).map(|number| cluster.server(number)) else { return };
    let Some(snapshot) = server.role.snapshot_member() else { return };
    sleep(random.millis(500..=4_000)).await;
    if server.role.is_known_to_be_past(&snapshot) {
        os::note(format_args!("fault RevertedMember at {}", server.name));
        server.power_off();
        server.role.revert_member(snapshot);
        server.power_on();
    }
}

/// Loses the leader of a cluster at rest during a change, and recovers the cluster without it if the others have no quorum. Every
/// write that was acknowledged before the change must survive, which the workload's expectations check too.
pub async fn recover_during_change(cluster: &Cluster, random: &Random) -> Result<()> {
    let put = async || cluster.client(cluster.leader()).put::<_, Value>(LAST_WRITE, &json!({ "text": "kept" })).await;
    cluster.wait_until(put).await?;
    let former = lose_leader_during_change(cluster, random).await;
    sleep(TAKEOVER_TIME).await;
    let survivors = cluster.managers().into_iter().filter(|number| *number != former);
    let survivor = survivors.filter_map(|number| Some((cluster.server(number).role.copied_commits()?, number))).max();
    let has_leader = cluster.status().await.is_ok_and(|status| status.leader.is_some());
    if let Some((_, survivor)) = survivor.filter(|_| !has_leader) {
        cluster.recover(survivor).await?;
    }
    cluster.server(former).power_on();
    let kept = cluster.wait_until(async || cluster.client(cluster.leader()).get::<Value>(LAST_WRITE).await).await;
    kept.map(drop).map_err(|error| Error::failed(format!("the last write before the change is lost: {}", error.message)))
}
