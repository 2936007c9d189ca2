//! What a single manager keeps on its own disk survives the loss of the leader's server.

use super::fixtures::*;
use api::{
    cluster::{event::Event, keyring::KeyringView, server::Liveness},
    path,
    view::ServerView,
};
use http::Method;
use serde_json::{Value, json};
use sim::{Cluster, IMAGE};
use wire::client::Client;

/// Switches off the leader's server, and returns a client of the next leader.
async fn lose_leader(cluster: &Cluster) -> Client {
    let former = cluster.leader();
    cluster.server(former).power_off();
    wait_for_write(cluster, wait_for_takeover(cluster, former).await).await;
    cluster.client(cluster.leader())
}

/// Returns the content of the file `/run/secrets/db` in a running pod.
fn mounted_secret(cluster: &Cluster) -> Option<String> {
    let mut all = cluster.servers.iter().flat_map(|server| server.fakes.runtime.pods().into_values());
    let (pod, _) = all.find(|(_, status)| status.pid.is_some())?;
    pod.containers[0].mounts.iter().find_map(|mount| {
        let inside = std::path::Path::new("/run/secrets/db").strip_prefix(&mount.target).ok()?;
        std::fs::read_to_string(mount.source.components().chain(inside.components()).collect::<std::path::PathBuf>()).ok()
    })
}

#[test]
fn secrets_are_readable_after_a_key_rotation_and_a_takeover() {
    sim::test_with_managers(3, 3, async |cluster| {
        cluster.send(Method::PUT, "/v1/secrets/db", json!({ "value": "c2VjcmV0" })).await.unwrap();
        let old: KeyringView = cluster.root.get(path::KEYRING).await.unwrap();
        cluster.send(Method::POST, "/v1/keyring/rotate", Value::Null).await.unwrap();
        let has_rotated = async || {
            let ring: KeyringView = cluster.root.get(path::KEYRING).await?;
            require(!ring.rotating && ring.keys != old.keys, "the rotation has ended")
        };
        cluster.wait_until(has_rotated).await.unwrap();
        let client = lose_leader(cluster).await;
        let ring: KeyringView = client.get(path::KEYRING).await.unwrap();
        assert!(!ring.locked && ring.unreadable.is_empty() && ring.records > 0, "{ring:?}");
        let files = json!([{ "path": "/run/secrets/db", "from": { "secret": "db" } }]);
        let template = json!({ "containers": [{ "name": "main", "image": { "name": IMAGE }, "files": files }] });
        let job = json!({ "base": IMAGE, "name": "web", "count": 1, "template": template });
        client.post::<_, Value>(path::JOBS, &job).await.unwrap();
        cluster.wait_until(async || require(mounted_secret(cluster).is_some(), "a pod has the secret")).await.unwrap();
        assert_eq!(mounted_secret(cluster).unwrap(), "secret");
    });
}

#[test]
fn events_keep_their_numbers_after_a_takeover() {
    sim::test_with_managers(3, 3, async |cluster| {
        add_job(cluster, "web", 1).await;
        let before: Vec<Event> = cluster.root.get(path::EVENTS).await.unwrap();
        cluster.advance(2 * SECOND).await;
        let client = lose_leader(cluster).await;
        cluster.advance(2 * SECOND).await;
        let after: Vec<Event> = client.get(path::EVENTS).await.unwrap();
        assert!(before.iter().any(|event| event.name == "web"), "{before:#?}");
        assert!(after.len() > before.len() && after.starts_with(&before), "{before:#?}\n{after:#?}");
        assert!(after.is_sorted_by(|a, b| a.sequence < b.sequence), "{after:#?}");
    });
}

#[test]
fn a_server_joins_with_a_token_of_the_former_leader() {
    sim::test_with_managers(3, 3, async |cluster| {
        let token = join_token(cluster).await;
        let client = lose_leader(cluster).await;
        let server = cluster.join_with_token(&token, 4).await.unwrap();
        server.power_on();
        let is_alive =
            async || require(client.get::<ServerView>("/v1/servers/s4").await?.liveness == Liveness::Alive, "s4 is alive");
        cluster.wait_until(is_alive).await.unwrap();
    });
}
