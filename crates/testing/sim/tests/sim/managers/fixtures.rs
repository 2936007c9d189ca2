//! The requests and checks that the tests of several managers share.

pub use crate::operations::fixtures::{add_job, converge, require};

use api::{
    Error, InstanceId, Kind, Result,
    cluster::managers::{
        MemberRole,
        status::{ClusterStatus, MemberState},
    },
    path,
    report::Report,
    view::Token,
};
use serde_json::{Value, json};
use sim::{Cluster, cluster::Etcd, os, scenario::convergence};
use std::{cell::Cell, collections::BTreeMap, fmt::Debug, rc::Rc, time::Duration};
use wire::client::Client;

pub const MANAGER: Option<MemberRole> = Some(MemberRole::Manager);
pub const WITNESS: Option<MemberRole> = Some(MemberRole::Witness);
pub const SECOND: Duration = Duration::from_secs(1);

/// Stores a config through root's socket on a server.
pub async fn write(cluster: &Cluster, via: usize, name: &str, text: &str) -> Result<Value> {
    cluster.client(via).put(&format!("/v1/configs/{name}"), &json!({ "text": text })).await
}

/// Returns the text of a config.
pub async fn read(cluster: &Cluster, via: usize, name: &str) -> Result<String> {
    let config: Value = cluster.client(via).get(&format!("/v1/configs/{name}")).await?;
    Ok(config["spec"]["text"].as_str().unwrap().to_owned())
}

pub async fn wait_for_write(cluster: &Cluster, via: usize) {
    cluster.wait_until(async || write(cluster, via, "probe", &format!("{:?}", os::elapsed())).await).await.unwrap();
}

/// Writes through the server that `via` returns while `faults` runs, and checks that every acknowledged write is kept. Returns
/// the longest time between two acknowledgements.
pub async fn longest_pause(
    cluster: &Cluster,
    via: impl Fn() -> usize,
    interval: Duration,
    faults: impl Future<Output = ()>,
) -> Duration {
    const CONFIGS: usize = 10;
    let (has_ended, mut acknowledged) = (Cell::new(false), BTreeMap::new());
    let (mut last, mut longest) = (os::elapsed(), Duration::ZERO);
    let writes = async {
        for (serial, via) in std::iter::repeat_with(via).enumerate().take_while(|_| !has_ended.get()) {
            let (name, text) = (format!("load{}", serial % CONFIGS), serial.to_string());
            let (written, ()) = tokio::join!(write(cluster, via, &name, &text), cluster.advance(interval));
            longest = longest.max(os::elapsed() - last);
            match written {
                Ok(_) => {
                    last = os::elapsed();
                    acknowledged.insert(name, serial);
                }
                Err(error) => os::note(format_args!("a write on s{via} fails: {}", error.message)),
            }
        }
    };
    tokio::join!(writes, async {
        faults.await;
        has_ended.set(true);
    });
    assert!(!acknowledged.is_empty());
    for (name, serial) in acknowledged {
        let found: usize = read(cluster, cluster.leader(), &name).await.unwrap().parse().unwrap();
        assert!(found >= serial, "{name} has write {found}, but write {serial} was acknowledged");
    }
    longest
}

/// Waits until the managers are at rest, and the servers run exactly what was asked for.
pub async fn converge_all(cluster: &Cluster) {
    cluster.wait_until(async || convergence::check_managers(cluster).await).await.unwrap();
    converge(cluster).await;
}

/// Waits until another manager than `former` leads, and returns its number.
pub async fn wait_for_takeover(cluster: &Cluster, former: usize) -> usize {
    cluster.wait_until(async || require(cluster.leader() != former, "another manager leads")).await.unwrap();
    cluster.wait_for_status(|status| status.leader.is_some()).await.unwrap();
    cluster.leader()
}

/// Returns the leader and the two followers among the first three servers.
pub fn roles(cluster: &Cluster) -> [usize; 3] {
    [0, 1, 2].map(|step| (cluster.leader() - 1 + step) % 3 + 1)
}

/// Returns the leader's cluster of etcd.
pub fn etcd(cluster: &Cluster) -> Rc<Etcd> {
    cluster.server(cluster.leader()).role.etcd().unwrap()
}

pub fn state_of(status: &ClusterStatus, number: usize) -> Option<MemberState> {
    status.members.iter().find(|member| member.server.as_str() == format!("s{number}")).map(|member| member.state)
}

/// Returns the process ids of each server's running pods.
pub fn pods(cluster: &Cluster) -> Vec<BTreeMap<InstanceId, u32>> {
    let all = cluster.servers.iter().map(|server| server.fakes.runtime.pods());
    all.map(|pods| pods.into_iter().filter_map(|(id, (_, status))| Some((id, status.pid?))).collect()).collect()
}

/// Returns the epoch of the assignment that a server's agent follows.
pub async fn agent_epoch(cluster: &Cluster, number: usize) -> u64 {
    let address = (cluster.server(number).machine.address, path::AGENT_PORT).into();
    let agent = Client::tls(address, cluster.server(cluster.leader()).role.identity()).unwrap();
    cluster.wait_until(async || agent.get::<Report>(path::REPORT).await).await.unwrap().generation >> 40
}

/// Waits until a server's agent follows the present leader.
pub async fn wait_for_agent(cluster: &Cluster, number: usize) {
    let follows = async || require(agent_epoch(cluster, number).await == cluster.epoch(), "the agent follows the leader");
    cluster.wait_until(follows).await.unwrap();
}

pub async fn join_token(cluster: &Cluster) -> String {
    let token: Token = cluster.client(cluster.leader()).post(path::TOKENS, &json!({ "uses": 1 })).await.unwrap();
    token.token.unwrap()
}

#[track_caller]
pub fn assert_refused(result: Result<impl Debug>, kind: Kind, message: &str) -> Error {
    let error = result.unwrap_err();
    assert!(error.kind == kind && error.message.contains(message), "expected {kind:?} with {message:?}, found {error:?}");
    error
}

/// Checks that a manager lists the job `web` from its own copy, and refuses a write within three seconds.
pub async fn assert_read_only(cluster: &Cluster, number: usize) {
    let began = os::elapsed();
    let error = assert_refused(write(cluster, number, "refused", "text").await, Kind::Unreachable, "the cluster has no quorum");
    assert!(os::elapsed() - began <= 3 * SECOND, "the refusal took {:?}", os::elapsed() - began);
    assert!(error.hint.as_ref().is_some_and(|hint| hint.contains("roost cluster recover")), "{error:?}");
    let client = cluster.client(number);
    client.get::<Value>("/v1/jobs/web").await.unwrap();
    assert!(client.stale_age().is_some_and(|age| age >= SECOND), "{:?}", client.stale_age());
    assert_eq!(client.get::<ClusterStatus>(path::CLUSTER_STATUS).await.unwrap().leader, None);
}
