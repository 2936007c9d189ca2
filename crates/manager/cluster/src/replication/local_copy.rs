//! This server's copy of the store, for reads without a quorum. An etcd that starts without a quorum serves nothing, so each
//! manager also keeps a mirror in a file.

use super::{Replication, heartbeat::Heartbeat};
use crate::codec::store_error;
use api::{Error, Result, Timestamp, cluster::store_key};
use base::supervise::Scope;
use std::time::Duration;
use store::{Revision, dump::Dump};

/// How often the store is checked for changes that the mirror lacks.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The pause after saving the mirror is this many times as long as that took, so a large store is saved less often.
const PAUSE_FACTOR: u32 = 200;
/// The number of checks after which the mirror is saved even if no object or placement is new.
const CHECKS_PER_SAVE: u32 = 120;

/// The contents of the store, which may be out of date.
pub struct LocalCopy {
    pub dump: Dump,
    /// When the leader last wrote to it.
    pub written: Timestamp,
}

impl Replication {
    /// Returns the member's data, or else the mirror.
    pub async fn local_copy(&self) -> Result<LocalCopy> {
        let mirror = self.mirror.clone();
        let dump = match self.read_member().await {
            Ok(dump) => dump,
            Err(_) => Scope::blocking(move || Dump::load(&mirror)).await.map_err(Error::failed)?.map_err(store_error)?,
        };
        Ok(LocalCopy { written: Heartbeat::among(&dump.entries).unwrap_or_default().at, dump })
    }

    async fn read_member(&self) -> Result<Dump> {
        let (revision, entries) = self.replica.read_local("").await.map_err(store_error)?;
        // The first heartbeat is written after the whole state has been copied to etcd.
        Heartbeat::among(&entries).ok_or_else(|| Error::unreachable("this member has not received the store yet"))?;
        Ok(Dump { revision, entries })
    }

    /// Keeps the mirror up to date until shutdown.
    pub async fn keep_mirror(self) -> Result<(), String> {
        let (mut saved, mut checks) = (Vec::new(), 0_u32);
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            checks = (checks + 1) % CHECKS_PER_SAVE;
            let Some(latest) = self.latest_changes().await.filter(|latest| *latest != saved || checks == 0) else { continue };
            let began = base::env::timer();
            match self.save_mirror().await {
                Ok(()) => saved = latest,
                Err(error) => tracing::warn!(%error, "cannot save the mirror of the store"),
            }
            tokio::time::sleep((began.elapsed() * PAUSE_FACTOR).min(CHECK_INTERVAL * CHECKS_PER_SAVE)).await;
        }
    }

    /// Returns the revisions of the last change to an object, and of the last placement.
    async fn latest_changes(&self) -> Option<Vec<Revision>> {
        let mut revisions = Vec::new();
        for key in [store_key::LAST_CHANGE, store_key::NEXT_INSTANCE] {
            revisions.push(self.replica.read_local(key).await.ok()?.1.first()?.revision);
        }
        Some(revisions)
    }

    async fn save_mirror(&self) -> Result<()> {
        let (dump, mirror) = (self.read_member().await?, self.mirror.clone());
        Scope::blocking(move || dump.save(&mirror)).await.map_err(Error::failed)?.map_err(store_error)
    }
}
