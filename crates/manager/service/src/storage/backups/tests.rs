//! Tests of backup operations. All servers are lost, so no test reaches an agent.

use super::*;
use crate::state::records;
use api::operation::{OperationState, OperationView};
use base::supervise::Scope;
use cluster::{Config, sample};
use std::time::Duration;
use store::Store;
use wire::{
    encryption::{Keys, SealKey},
    identity,
};

pub const ROOT: &Actor = &Actor::ROOT;

pub fn name(text: &str) -> Name {
    text.parse().unwrap()
}

/// A manager with the backup `data`, whose volume does not exist. Its operations do not run before [`Self::ended`] is called.
pub struct Manager {
    pub backups: Backups,
    pub cluster: Cluster,
    store: Arc<dyn Store>,
    scope: Scope,
}

impl Manager {
    pub async fn new() -> Self {
        let manager = Self::open(sample::store().await, SealKey::random().into()).await;
        let spec = Spec::from(Backup::new(Subject::Volume("data".into()), "/backups".into()));
        let record = records::next_version(None, &name("data"), spec, None).unwrap();
        manager.cluster.transact(ROOT, false, |txn| txn.put(&record)).await.unwrap();
        manager
    }

    async fn open(store: Arc<dyn Store>, keys: Keys) -> Self {
        let (scope, config) = (Scope::new(), Config { server: name("s1"), keys, events: "none".into() });
        let cluster = Cluster::open(config, Arc::clone(&store), &scope).await.unwrap();
        for server in cluster.state().servers.keys() {
            cluster.cache().set_liveness(server, Liveness::Lost);
        }
        let authority = identity::Authority::create("home").unwrap();
        let own = authority.issue(&identity::Subject::Server(name("s1")), Duration::from_secs(60), &[]).unwrap();
        let authority = Arc::new(wire::identity::ClusterAuthority::in_memory(&own, authority).unwrap());
        let backups = Backups::new(&cluster, &Agents::new(&cluster, own), &Operations::new(&cluster), &authority);
        Self { backups, cluster, store, scope }
    }

    pub async fn restart(self) -> Self {
        self.scope.stop();
        Self::open(self.store, self.cluster.keys().clone()).await
    }

    /// Starts the runner, and waits until an operation has ended.
    pub async fn ended(&self, id: &str) -> OperationView {
        let (operations, scope) = (&self.backups.operations, Scope::new());
        self.backups.register(Runner::new(operations)).start(&scope);
        let view = operations.wait(id).await.unwrap();
        scope.stop();
        view
    }

    pub fn view(&self) -> BackupView {
        self.backups.views_in(ProjectScope::All).remove(0)
    }

    async fn run(&self) -> String {
        self.backups.run(ROOT, &name("data"), false).await.unwrap().operation.unwrap()
    }
}

#[tokio::test(start_paused = true)]
async fn a_backup_is_busy_until_its_operation_is_cancelled() {
    let (manager, data) = (Manager::new().await, &name("data"));
    assert!(manager.backups.cancel(ROOT, data, false).await.unwrap().unchanged);
    let id = manager.run().await;
    let busy = "backup data is busy: waiting for the repository";
    assert_eq!(manager.backups.prove(ROOT, data, false).await.unwrap_err().message, busy);
    assert_eq!(manager.backups.release(ROOT, data, false).await.unwrap_err().message, busy);
    assert_eq!(manager.backups.prove(ROOT, data, true).await.unwrap().summary, ["prove backup data"]);
    assert_eq!(manager.backups.cancel(ROOT, data, false).await.unwrap().summary, ["cancel the work of backup data"]);
    assert_eq!(manager.ended(&id).await.state, OperationState::Cancelled);
    let BackupView { activity, status, .. } = manager.view();
    assert_eq!((activity, status.proof), (None, None));
    assert_eq!(status.run.unwrap().error.unwrap().message, "the run was cancelled");
}

#[tokio::test(start_paused = true)]
async fn a_scheduled_run_that_fails_is_recorded_and_not_repeated_at_once() {
    let manager = Manager::new().await;
    for _ in 0..2 {
        assert_eq!(manager.backups.start_due().await.unwrap(), None);
    }
    let [started] = &manager.backups.operations.list()[..] else { panic!("not one operation") };
    let ended = manager.ended(&started.id).await;
    assert_eq!((ended.state, ended.actor.as_str()), (OperationState::Failed, "system:backups"));
    assert_eq!(ended.error.as_ref().unwrap().message, "there is no volume/data on any server");
    assert_eq!(manager.view().status.run.unwrap().error, ended.error);
    assert!(manager.backups.start_due().await.unwrap().is_some());
    assert_eq!(manager.view().activity, None);

    manager.cluster.transact(ROOT, false, |txn| txn.delete(store_key::for_resource(Kind::Backup, &name("data")))).await.unwrap();
    assert_eq!(manager.cluster.cached().backups.len(), 1);
    manager.backups.forget_deleted().await.unwrap();
    assert!(manager.cluster.cached().backups.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_run_that_a_restart_interrupts_is_still_due() {
    let manager = Manager::new().await;
    let id = manager.run().await;
    let manager = manager.restart().await;
    assert!(manager.ended(&id).await.error.unwrap().message.contains("interrupted by a restart"));
    assert_eq!((manager.view().activity, manager.view().status.run), (None, None));
    manager.backups.start_due().await.unwrap();
    assert!(manager.view().activity.is_some());
}

#[tokio::test(start_paused = true)]
async fn a_cluster_backup_has_no_operations() {
    let manager = Manager::new().await;
    let id = manager.run().await;
    let saved = save::export_store(&manager.backups).await.unwrap().store;
    assert!(saved.contains_key("meta/backup/data") && saved.keys().all(|key| !key.contains(&id)));
}

#[tokio::test(start_paused = true)]
async fn a_cluster_backup_has_no_events_and_no_heartbeat() {
    let (manager, keys) = (Manager::new().await, ["event/1", store_key::LEADER_HEARTBEAT]);
    let writes = keys.map(|key| cluster::Write::Put { key: key.to_owned(), value: "[]".into() });
    manager.cluster.write_bookkeeping(writes.into(), None).await.unwrap();
    let saved = save::export_store(&manager.backups).await.unwrap().store;
    assert!(keys.iter().all(|key| !saved.contains_key(*key)));
}
