//! Restores of a container with a volume and a config, over a container whose data has changed since the backup.

use super::fixtures::{self, BACKUP, REPOSITORY, assert_only_containers, error_text};
use crate::operations::kill_points::{Case, request};
use api::{
    Result,
    operation::{OperationKind, OperationState},
    path,
    spec::{ContainerSpec, Power},
};
use http::Method;
use serde_json::{Value, json};
use sim::{Cluster, IMAGE, stand_ins::backup_worker};
use std::{fs, path::PathBuf, rc::Rc, time::Duration};

const BLOG_KEY: &str = "container/blog";
const CONFIG: &str = "/v1/configs/theme";
const SAVED: [&str; 1] = ["saved"];
const CHANGED: [&str; 1] = ["changed"];

fn posts_dir(cluster: &Cluster) -> PathBuf {
    cluster.server(1).layout.volumes().join("pages/posts")
}

/// Replaces the posts in the volume. Each is a file that contains its name.
fn write_posts(cluster: &Cluster, names: &[&str]) {
    let directory = posts_dir(cluster);
    fs::remove_dir_all(&directory).ok();
    fs::create_dir(&directory).unwrap();
    names.iter().for_each(|name| fs::write(directory.join(name), name).unwrap());
}

fn posts(cluster: &Cluster) -> Vec<String> {
    let files = backup_worker::read_tree(&posts_dir(cluster)).unwrap();
    files.into_values().map(|content| String::from_utf8(content.unwrap()).unwrap()).collect()
}

/// Backs up the container `blog`. Then deletes it and its config, and changes the data in its volume.
async fn set_up(cluster: &Cluster) {
    cluster.send(Method::POST, path::VOLUMES, json!({ "name": "pages", "server": "s1" })).await.unwrap();
    cluster.send(Method::PUT, CONFIG, json!({ "text": "dark" })).await.unwrap();
    let main = json!({
        "name": "main", "image": { "name": IMAGE }, "mounts": [{ "source": "pages", "target": "/data" }],
        "files": [{ "path": "/etc/theme", "from": { "config": "theme" } }],
    });
    let spec = json!({ "name": "blog", "template": { "containers": [main] }, "power": "on", "created": 0 });
    cluster.send(Method::POST, path::CONTAINERS, json!({ "spec": spec })).await.unwrap();
    assert_only_containers(cluster, &["blog"]).await;
    write_posts(cluster, &SAVED);
    fixtures::add_backup(cluster, json!({ "subject": { "kind": "container", "name": "blog" } })).await;
    cluster.send(Method::DELETE, "/v1/containers/blog?force=true", Value::Null).await.unwrap();
    assert_only_containers(cluster, &[]).await;
    cluster.send(Method::DELETE, CONFIG, Value::Null).await.unwrap();
    write_posts(cluster, &CHANGED);
}

async fn start(cluster: &Cluster) -> Result<String> {
    request(cluster, Method::POST, &format!("{BACKUP}/restore"), json!({ "replace": true })).await
}

/// Checks that the container is back with its config and its data, is stopped, and can be started.
async fn assert_restored(cluster: &Cluster) {
    assert_only_containers(cluster, &["blog"]).await;
    assert_eq!(posts(cluster), SAVED);
    assert_eq!(cluster.get(CONFIG).await.unwrap()["spec"]["text"], "dark");
    let spec: ContainerSpec = cluster.store.get(BLOG_KEY).unwrap();
    assert_eq!(spec.power, Power::Off);
    cluster.send(Method::POST, "/v1/containers/blog/start", Value::Null).await.unwrap();
    assert_only_containers(cluster, &["blog"]).await;
    cluster.check_volume_data();
}

#[test]
fn a_restore_brings_back_a_container_with_its_config_and_data() {
    Case::new(OperationKind::Restore, 1).kill_at_every_commit(set_up, start, async |cluster, ended| {
        assert_eq!(ended.state, OperationState::Succeeded, "{ended:?}");
        assert_restored(cluster).await;
    });
}

#[test]
fn a_restore_from_a_damaged_repository_changes_nothing() {
    sim::test(1, async |cluster| {
        set_up(cluster).await;
        backup_worker::damage(REPOSITORY).unwrap();
        let ended = fixtures::wait_for_end(cluster, &start(cluster).await.unwrap()).await;
        assert!(error_text(&ended).contains("is damaged"), "{ended:?}");
        assert_only_containers(cluster, &[]).await;
        assert_eq!(posts(cluster), CHANGED);
        assert_eq!(cluster.get(CONFIG).await.unwrap_err().kind, api::Kind::NotFound);
    });
}

#[test]
#[ignore = "long: starts a cluster for each commit of the undo"]
fn a_restore_that_is_cancelled_late_says_what_it_has_restored() {
    Case::new(OperationKind::Restore, 1).cancelled_in("create").after(Duration::from_millis(500)).kill_at_every_commit(
        async |cluster| {
            set_up(cluster).await;
            // The step cannot end while the agent is paused.
            let agent = Rc::clone(&cluster.server(1).agent);
            cluster
                .store
                .observe(Box::new(move |_, keys| keys.iter().filter(|key| *key == BLOG_KEY).for_each(|_| agent.pause())));
        },
        start,
        async |cluster, ended| {
            cluster.server(1).agent.resume();
            let error = error_text(ended);
            assert_eq!(ended.state, OperationState::Cancelled, "{error}");
            assert!(error.contains("config/theme is restored, volume/pages on s1 is restored"), "{error}");
            assert!(error.contains("container/blog lacks its saved files"), "{error}");
            assert_eq!(cluster.store.get::<ContainerSpec>(BLOG_KEY).unwrap().power, Power::Off);
            assert_eq!(posts(cluster), SAVED);
        },
    );
}
