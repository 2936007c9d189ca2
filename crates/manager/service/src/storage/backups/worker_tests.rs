//! Tests that backups and reported volumes give a worker nothing beyond what its instances have.

use super::tests::name;
use api::{ClusterState, backup::Subject, spec::PodTemplate};
use plan::backup::{contents::servers, restored_container::isolated_template};
use serde_json::json;
use std::sync::Arc;

async fn with_worker(server: &str) -> ClusterState {
    let mut state = cluster::sample::cluster().await.state();
    Arc::make_mut(state.servers.get_mut(server).unwrap()).worker = true;
    state
}

#[tokio::test]
async fn a_worker_is_not_chosen_by_its_name_or_its_report() {
    let mut state = with_worker("s1").await;
    state.job_plans = Default::default();
    let job = state.jobs.keys().next().unwrap().clone();
    assert_eq!(servers(&state, &Subject::Job(job)).unwrap(), [name("s2")]);
    for server in ["s1", "s2"] {
        Arc::make_mut(state.reports.get_mut(server).unwrap()).usage.volumes.insert("ledger".to_owned());
        assert_eq!(servers(&state, &Subject::Volume("ledger".into())).unwrap(), [name(server)]);
    }
}

#[tokio::test]
async fn a_saved_template_gains_no_secret_and_no_directory_in_a_proof() {
    let saved: PodTemplate = api::json::from_value(json!({"containers": [{
        "name": "main", "image": {"name": "web"}, "files": [{"path": "/key", "from": {"secret": "other"}}],
        "variables": [{"bundle": {"bundle": {"secret": "other"}}}],
        "bundle_mounts": [{"target": "/keys", "sources": [{"keys": {"bundle": {"secret": "other"}}}]}],
        "mounts": [{"source": "data", "target": "/a"}, {"source": "../../other", "target": "/b"}],
    }]}))
    .unwrap();
    let volumes = ["data".to_owned(), "../../other".to_owned()].into();
    let (state, mut copy) = (with_worker("s2").await, isolated_template(&saved, &name("data"), &volumes, "/scratch"));
    assert_eq!(copy.containers[0].mounts.len(), 1);
    for (server, files) in [("s1", 1), ("s2", 0)] {
        admit::worker::limit_files(&state, &name(server), &mut copy);
        assert_eq!(copy.containers[0].files.len(), files);
        assert_eq!(copy.bundles().count(), 2 * files);
    }
}

#[tokio::test]
async fn a_reported_volume_brings_no_workload_to_a_worker_unless_the_user_names_it() {
    use plan::storage::locality::{check_container, initial_homes};
    let mut state = with_worker("s2").await;
    Arc::make_mut(state.reports.get_mut("s2").unwrap()).usage.volumes.insert("ledger".to_owned());
    let main = json!({"name": "main", "image": {"name": "web"}, "mounts": [{"source": "ledger", "target": "/a"}]});
    let mut container: api::spec::ContainerSpec =
        api::json::from_value(json!({"name": "new", "template": {"containers": [main]}, "power": "on", "created": 0})).unwrap();
    let mut job = api::spec::JobSpec::clone(state.jobs.values().next().unwrap());
    (job.name, job.template, job.placement) = (name("new"), Arc::clone(&container.template), Default::default());
    for error in [check_container(&state, &container).unwrap_err(), initial_homes(&state, &job, None).unwrap_err()] {
        assert!(error.message.starts_with("the worker s2 reports a volume ledger"), "{error}");
    }
    container.server = Some(name("s2"));
    job.placement.servers.extend([name("s2")]);
    check_container(&state, &container).unwrap();
    assert_eq!(initial_homes(&state, &job, None).unwrap()[0].server, name("s2"));
}

#[tokio::test]
async fn an_upgrade_follows_no_reported_volume_to_a_worker_unless_the_job_names_it() {
    let mut state = with_worker("s2").await;
    state.job_plans = Default::default();
    Arc::make_mut(state.reports.get_mut("s2").unwrap()).usage.volumes.insert("ledger".to_owned());
    let mut job = api::spec::JobSpec::clone(state.jobs.values().next().unwrap());
    job.placement = Default::default();
    let (before, mount) = (Arc::clone(&job.template), json!({"source": "ledger", "target": "/a"}));
    Arc::make_mut(&mut job.template).containers[0].mounts = vec![api::json::from_value(mount).unwrap()];
    let check = plan::storage::locality::check_added_volumes;
    assert!(check(&state, &job, &before).unwrap_err().message.starts_with("the worker s2 reports a volume ledger"));
    check(&state, &job, &job.template).unwrap();
    job.placement.servers.extend([name("s2")]);
    check(&state, &job, &before).unwrap();
}

#[tokio::test]
async fn a_lock_is_dead_only_if_every_server_with_its_host_name_is_lost_or_deleted() {
    use api::{
        Timestamp,
        backup::{ResticSnapshot, Series},
        cluster::server::Liveness,
    };
    use plan::backup::maintenance::{LockHolder, lock_holder};
    let mut state = with_worker("s2").await;
    state.liveness.insert(name("s1"), Liveness::Alive);
    state.liveness.insert(name("s2"), Liveness::Alive);
    assert_eq!(lock_holder(&state, "s1", &[]), LockHolder::Servers(vec![name("s1")]));
    assert_eq!(lock_holder(&state, "s2", &[]), LockHolder::Servers(Vec::new()), "a worker is not asked");
    state.liveness.insert(name("s2"), Liveness::Lost);
    assert_eq!(lock_holder(&state, "s2", &[]), LockHolder::Dead);
    Arc::make_mut(state.servers.get_mut("s1").unwrap()).facts.hostname = Some("s2".to_owned());
    assert_eq!(lock_holder(&state, "s2", &[]), LockHolder::Servers(vec![name("s1")]));

    let founded = state.cluster.as_ref().unwrap().created;
    let saved = |cluster| {
        let tags = Series { cluster, backup: "b".into(), subject: "cluster".into() }.tags(Timestamp(1));
        ResticSnapshot { id: "00000001".into(), hostname: "former".into(), tags }
    };
    assert_eq!(lock_holder(&state, "former", &[saved(founded)]), LockHolder::Dead);
    for snapshots in [vec![], vec![saved(founded), saved(Timestamp(founded.0 + 1))]] {
        assert_eq!(lock_holder(&state, "former", &snapshots), LockHolder::Servers(Vec::new()));
    }
}
