//! Tests of the commits behind moves and leases, and of the metadata of volumes. No test reaches an agent.

use super::{VolumeMove, Volumes, moving::stage_move, records::stage_state};
use crate::{images::Images, infrastructure::agents::Agents};
use admit::{Actor, access::Caller};
use api::{
    Kind, Name, Span,
    cluster::store_key,
    operation::{OperationState, OperationView},
    view::ChangeSummary,
    volume::{Departure, Move, Replication, Volume, agent_request::Epochs, request::MoveVolume},
};
use base::supervise::Scope;
use cluster::{Cluster, sample};
use operation::{Operations, Runner};
use std::{sync::Arc, time::Duration};
use store::Store;
use wire::identity::{Authority, Subject};

fn name(text: &str) -> Name {
    text.parse().unwrap()
}

fn on_s1() -> Volume {
    Volume { name: "data".to_owned(), holder: Some(name("s1")), epoch: 1, ..Volume::default() }
}

struct Manager {
    cluster: Cluster,
    volumes: Volumes,
    operations: Operations,
    runner: Runner,
    scope: Scope,
}

impl Manager {
    /// Opens a store. Operations do not run until [`Self::run_to_end`] is called.
    async fn open(store: Arc<dyn Store>) -> Self {
        let scope = Scope::new();
        let cluster = sample::open(store, &scope).await;
        let identity = Authority::create("home").unwrap().issue(&Subject::Server(name("s1")), Duration::from_secs(60), &[]);
        let (agents, operations) = (Agents::new(&cluster, identity.unwrap()), Operations::new(&cluster));
        let volumes = Volumes::new(&cluster, &agents, &Images::new(&cluster, &agents, &scope), &scope);
        Self { runner: Runner::new(&operations).with(VolumeMove::new(&volumes)), cluster, volumes, operations, scope }
    }

    async fn with(volume: Volume) -> Self {
        let manager = Self::open(sample::store().await).await;
        manager.put(&volume).await;
        manager
    }

    async fn put(&self, volume: &Volume) {
        self.cluster.transact(&Actor::ROOT, false, |txn| txn.put(volume)).await.unwrap();
    }

    async fn start_move(&self) -> ChangeSummary {
        let asked = MoveVolume { to: name("s2"), bandwidth: None, skip_binds: false, adopt: false };
        self.cluster.transact(&Actor::ROOT, false, |txn| stage_move(txn, "data", &asked)).await.unwrap()
    }

    async fn run_to_end(&self, id: &str) -> OperationView {
        assert!(self.record().moving.is_none(), "a move that is under way would call agents");
        self.runner.start(&self.scope);
        self.operations.wait(id).await.unwrap()
    }

    fn record(&self) -> Volume {
        Volume::clone(&self.cluster.state().volumes["data"])
    }
}

#[tokio::test]
async fn a_repeated_move_names_the_same_operation() {
    let manager = Manager::with(on_s1()).await;
    let (first, again) = (manager.start_move().await, manager.start_move().await);
    assert_eq!(manager.record().moving.unwrap().to, name("s2"));
    assert!(first.operation.is_some() && !first.unchanged && again.unchanged);
    assert_eq!(again.operation, first.operation);
    assert_eq!(manager.operations.list().len(), 1);
}

#[tokio::test]
async fn both_ways_to_cancel_a_move_have_the_same_effect() {
    let mut records = Vec::new();
    for is_by_volume in [true, false] {
        let manager = Manager::with(on_s1()).await;
        let id = manager.start_move().await.operation.unwrap();
        let cancelled = match is_by_volume {
            true => manager.volumes.cancel_move(&Actor::ROOT, "data", false).await,
            false => manager.runner.cancel(&Actor::ROOT, &id, false).await,
        };
        assert_eq!(cancelled.unwrap().operation.as_ref(), Some(&id));
        assert_eq!(manager.run_to_end(&id).await.state, OperationState::Cancelled);
        let again = manager.volumes.cancel_move(&Actor::ROOT, "data", false).await;
        assert_eq!(again.unwrap_err().message, "volume data is not being moved");
        records.push(manager.record());
    }
    assert_eq!(records[0], records[1]);
    assert_eq!(records[0].holder, Some(name("s1")));
    assert_eq!(records[0].move_error.as_ref().unwrap().message, "the move was cancelled");
}

#[tokio::test]
async fn a_fail_over_ends_the_operation_of_a_move() {
    let manager = Manager::with(on_s1()).await;
    let id = manager.start_move().await.operation.unwrap();
    let next =
        plan::storage::volume::relocated(&manager.cluster.state(), &["data".to_owned()].into(), &name("s3"), Departure::Lost);
    manager.cluster.transact(&Actor::ROOT, false, |txn| stage_state(txn, &next)).await.unwrap();
    let failed_over = manager.record();
    let ended = manager.run_to_end(&id).await;
    assert_eq!((ended.state, ended.error.unwrap().message.as_str()), (OperationState::Failed, "it has failed over meanwhile"));
    assert_eq!(manager.record(), failed_over);
}

#[tokio::test]
async fn volumes_that_an_earlier_version_was_moving_together_get_one_operation() {
    let moving = Some(Move { id: 7, to: name("s2"), bandwidth: None, pause: Some(3) });
    let manager = Manager::with(Volume { moving: moving.clone(), ..on_s1() }).await;
    manager.put(&Volume { name: "logs".to_owned(), moving, ..on_s1() }).await;
    manager.volumes.adopt_moves().await.unwrap();
    manager.volumes.adopt_moves().await.unwrap();
    assert_eq!(manager.operations.list().len(), 1);
    manager.volumes.cancel_move(&Actor::ROOT, "logs", false).await.unwrap();
    assert!(manager.cluster.state().volumes.values().all(|volume| volume.moving.is_none()));
}

#[tokio::test]
async fn only_the_leader_renews_a_lease_and_only_for_the_current_holder() {
    let store = sample::store().await;
    let manager = Manager::open(Arc::clone(&store)).await;
    let replication = Some(Replication { copies: 2, rpo: Span::seconds(60), lease: Span::seconds(10) });
    manager.put(&Volume { replication, ..on_s1() }).await;
    let (holder, other) = (Actor::admin(Caller::Server(name("s1"))), Actor::admin(Caller::Server(name("s2"))));
    let at = |epoch| Epochs::from([("data".to_owned(), epoch)]);
    assert_eq!(
        manager.volumes.renew(&holder, at(1), Span(0)).await.unwrap(),
        [("data".to_owned(), api::volume::lease::Grant::Normal(1))].into()
    );
    assert!(manager.cluster.get(&store_key::for_name(store_key::RENEWALS, &name("s1"))).await.unwrap().is_some());
    assert!(manager.volumes.renew(&holder, at(0), Span(0)).await.unwrap().is_empty());
    assert!(manager.volumes.renew(&other, at(1), Span(0)).await.unwrap().is_empty());
    assert_eq!(
        manager.volumes.renew(&Actor::ROOT, at(1), Span(0)).await.unwrap_err().message,
        "only an agent may make this request"
    );
    let _successor = Manager::open(store).await;
    assert_eq!(manager.volumes.renew(&holder, at(1), Span(0)).await.unwrap_err().kind, Kind::Unreachable);
}

#[tokio::test]
async fn a_volume_without_a_record_has_metadata_from_its_server() {
    let manager = Manager::with(on_s1()).await;
    manager.cluster.cache().update(|cached| {
        for server in ["s1", "s2"] {
            Arc::make_mut(cached.state.reports.get_mut(server).unwrap()).usage.volumes.insert("mounted".to_owned());
        }
    });
    let all: Vec<_> =
        manager.volumes.list(api::project::ProjectScope::All).await.into_iter().map(|view| view.metadata.unwrap()).collect();
    let owners: Vec<_> = all.iter().map(|metadata| metadata.owner.as_ref().map(|owner| owner.name.as_str())).collect();
    assert_eq!(owners, [None, Some("s1"), Some("s2")]);
    assert_ne!(all[1].uid, all[2].uid);
}

#[tokio::test]
async fn a_round_of_replication_is_not_a_new_version_of_the_volume() {
    let manager = Manager::with(Volume { copies: [(name("s2"), None)].into(), ..on_s1() }).await;
    let (cluster, taken) = (&manager.cluster, Some(api::Timestamp(7)));
    let (metadata, from) = (|| cluster.state().metadata_of(&super::volume_ref("data")).unwrap(), cluster.state().revision);
    let before = metadata();
    manager.volumes.edit("data", 1, |_, volume| volume.copies.values_mut().for_each(|copy| *copy = taken)).await.unwrap();
    assert_eq!(cluster.state().volumes["data"].copies[&name("s2")], taken);
    assert_eq!((&metadata(), cluster.feed().after(from).unwrap().0.len()), (&before, 0));
    manager.volumes.edit("data", 1, |_, volume| volume.copies.clear()).await.unwrap();
    assert_eq!((metadata().generation, cluster.feed().after(from).unwrap().0.len()), (before.generation + 1, 1));
}
