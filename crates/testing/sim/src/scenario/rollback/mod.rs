//! The seeded run in which a disk or the store goes back in time, on three servers with one manager.
//!
//! *Invariant:* no acknowledged write is hidden or deleted, unless a command has said so beforehand. Such a command is needed only
//! if the fault has destroyed the only copy.

mod application;

pub use application::Storage;

use crate::{cluster::Cluster, os, random::Random};
use api::{
    Error, Result,
    cluster::generations::{ConflictCause, ConflictSubject, DataConflictView},
    path,
};
use application::{Application, require};
use http::Method;
use serde_json::{Value, json};
use std::{cell::RefCell, rc::Rc, time::Duration};

/// How often the application's data is read.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// How long nothing is resolved after a fault. It is longer than an agent waits for the manager.
const OBSERVATION: Duration = Duration::from_secs(12);
/// The last byte of the address of a clone.
const CLONE_NUMBER: u8 = 9;

/// What goes back in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The manager's store is restored from an older backup.
    RestoredStore,
    /// The manager's disk is reverted to a snapshot.
    RevertedManager,
    /// The disk of an ordinary server is reverted to a snapshot.
    RevertedServer,
    /// A server is wiped and deleted, and joins again under its name.
    RejoinedServer,
    /// A clone of a server's disk boots beside the original.
    ClonedServer,
}

/// One run.
#[derive(Clone, Copy, Debug)]
pub struct Case {
    pub storage: Storage,
    pub fault: Fault,
    /// The number of the application's first server. A fault of an ordinary server hits that one, or `s2` in place of `s1`.
    pub home: usize,
    /// Whether the application moves to another server between the snapshot and the fault.
    pub moves: bool,
}

impl Case {
    pub fn choose(random: &Random) -> Self {
        use Fault::{ClonedServer, RejoinedServer, RestoredStore, RevertedManager, RevertedServer};
        let storage = random.pick([Storage::Database, Storage::Container, Storage::Job, Storage::Replicated]);
        let fault = random.pick([RestoredStore, RevertedManager, RevertedServer, RejoinedServer, ClonedServer]);
        let (home, moves) = (random.within(1..=3) as usize, random.chance(50));
        Self { storage: storage.unwrap_or(Storage::Database), fault: fault.unwrap_or(RestoredStore), home, moves }
    }

    const fn servers(self) -> [usize; 2] {
        [self.home, if self.home == 2 { 3 } else { 2 }]
    }

    fn target(self) -> usize {
        if matches!(self.fault, Fault::RestoredStore | Fault::RevertedManager) { 1 } else { self.home.max(2) }
    }

    /// Whether the fault destroys writes of which no other server has a copy.
    fn destroys_only_copy(self) -> bool {
        let has_copy = self.storage == Storage::Replicated || self.storage == Storage::Database && !self.moves;
        let is_destructive = !matches!(self.fault, Fault::RestoredStore | Fault::ClonedServer);
        is_destructive && !has_copy && self.servers()[usize::from(self.moves)] == self.target()
    }

    /// Plays the case on a new cluster of three servers. Returns the conflicts that an operator had to resolve.
    pub async fn run(self, cluster: &Cluster) -> Result<Vec<DataConflictView>> {
        os::note(format_args!("{self:?}"));
        let (rejoined, acknowledged) = (RefCell::default(), RefCell::default());
        let application = Application { cluster, storage: self.storage, servers: self.servers(), rejoined, acknowledged };
        let watch = async {
            while !os::has_failed() {
                application.check();
                cluster.advance(CHECK_INTERVAL).await;
            }
        };
        let outcome = tokio::select! {
            biased;
            () = watch => Ok(Vec::new()),
            outcome = Box::pin(self.play(&application)) => outcome,
        };
        application.check();
        outcome
    }

    async fn play(self, application: &Application<'_>) -> Result<Vec<DataConflictView>> {
        let (cluster, target) = (application.cluster, application.cluster.server(self.target()));
        application.create().await?;
        application.write().await?;
        cluster.advance(Duration::from_secs(1)).await;
        target.power_off();
        let (snapshot, backup) = (cluster.snapshot_disk(self.target())?, cluster.store.dump().await);
        target.power_on();
        cluster.advance(Duration::from_secs(3)).await;
        cluster.wait_until(async || cluster.all_alive().await).await?;
        application.write().await?;
        if self.moves {
            application.move_away().await?;
            application.write().await?;
        }
        cluster.advance(os::choose(|random| random.millis(1_000..=2_000))).await;
        match self.fault {
            Fault::RestoredStore => cluster.restore_store(backup.map_err(|error| Error::failed(error.to_string()))?).await?,
            Fault::RevertedManager | Fault::RevertedServer => cluster.revert_disk(&snapshot)?,
            Fault::RejoinedServer => self.rejoin(application).await?,
            Fault::ClonedServer => self.run_beside_clone(cluster, &cluster.boot_clone(&snapshot, CLONE_NUMBER)?).await?,
        }
        disturb(cluster).await;
        cluster.advance(OBSERVATION).await;
        let conflicts: Vec<DataConflictView> =
            cluster.wait_until(async || cluster.root.get(path::CLUSTER_CONFLICTS).await).await?;
        require(conflicts.is_empty() || application.read().is_none(), "nothing runs on data that is in conflict")?;
        self.resolve(application, &conflicts).await?;
        application.write().await.map(|()| conflicts)
    }

    async fn rejoin(self, application: &Application<'_>) -> Result<()> {
        let (cluster, number) = (application.cluster, self.target());
        cluster.wipe_disk(number)?;
        cluster.advance(Duration::from_secs(8)).await;
        cluster.send(Method::DELETE, &format!("{}/s{number}?force=true", path::SERVERS), Value::Null).await?;
        application.rejoined.replace(Some(Rc::new(cluster.join_again(number as u8).await?)));
        Ok(())
    }

    /// Checks that a clone runs nothing and never gets the server's place, not even while the original reboots.
    async fn run_beside_clone(self, cluster: &Cluster, clone: &crate::cluster::Server) -> Result<()> {
        let original = cluster.server(self.target());
        cluster.advance(Duration::from_secs(3)).await;
        original.power_off();
        cluster.advance(Duration::from_millis(1_200)).await;
        original.power_on();
        cluster.advance(OBSERVATION).await;
        let view = cluster.get(&format!("{}/{}", path::SERVERS, original.name)).await?;
        require(view["address"] == original.machine.address.to_string(), "the original keeps its address")?;
        require(clone.fakes.runtime.pods().values().all(|(_, status)| status.pid.is_none()), "the clone runs no pod")?;
        clone.power_off();
        cluster.all_alive().await
    }

    /// Runs the command that `roost why` suggests first.
    async fn resolve(self, application: &Application<'_>, conflicts: &[DataConflictView]) -> Result<()> {
        let (cluster, ids) = (application.cluster, Vec::from_iter(conflicts.iter().map(|view| view.conflict.id)));
        let Some(conflict) = conflicts.iter().map(|view| &view.conflict).min_by_key(|one| one.newer.is_some()) else {
            return Ok(());
        };
        let keep = match (conflict.subject, conflict.cause, &conflict.newer) {
            (_, _, None) => {
                require(self.destroys_only_copy(), "data is given up only if the fault has destroyed it")?;
                application.acknowledged.take();
                cluster.give_up_volume(application::NAME);
                "recorded"
            }
            (ConflictSubject::Database, cause, _) if cause != ConflictCause::Superseded => {
                cluster.wait_until(async || application.promote().await).await?;
                return Ok(());
            }
            _ => "newer",
        };
        os::note(format_args!("the operator keeps the {keep} data"));
        cluster.send(Method::POST, path::CLUSTER_RESOLVE_CONFLICTS, json!({ "ids": ids, "keep": keep })).await.map(drop)
    }
}

/// Sometimes kills the manager or an agent while the servers compare their data.
async fn disturb(cluster: &Cluster) {
    let (delay, victim) = os::choose(|random| (random.millis(0..=1_500), random.within(0..=5) as usize));
    cluster.advance(delay).await;
    match victim {
        0 => cluster.manager.crash(),
        1..=3 => cluster.server(victim).agent.crash(),
        _ => {}
    }
}
