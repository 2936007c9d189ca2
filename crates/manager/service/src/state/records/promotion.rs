//! Detects that a change to a database's record promotes its replica, and refuses a promotion that was not checked.
//!
//! The check contacts both servers, so it runs before the commit. The commit then verifies that the check still applies.

use super::db_spec;
use api::{
    ClusterState, Error, Name, Result,
    cluster::{generations::ConflictSubject, server::Liveness},
    resource::{Db, Record, db::Engine},
    view::SummaryLine,
};
use serde::{Deserialize, Serialize};

/// The state of a database just before its replica is promoted to primary.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Promotion {
    /// The generation of the database's record. It changes when the primary is started.
    generation: u64,
    /// The primary's server.
    pub(crate) from: Name,
    /// Whether the primary's server is lost, has left the cluster or no longer has the recorded data.
    pub(crate) is_lost: bool,
    pub(crate) engine: Engine,
}

impl Promotion {
    /// Returns the promotion that storing this record would cause, if any.
    pub fn detect(state: &ClusterState, next: &Record) -> Option<Self> {
        let (to, current) = (&db_spec(next)?.server, state.records.get(next.spec.kind(), &next.name)?);
        let Db { server: from, engine, .. } = db_spec(current).filter(|db| db.server != *to)?;
        let is_disputed = plan::storage::conflicts::find(state, ConflictSubject::Database, next.name.as_str()).is_some();
        let is_lost = !state.servers.contains_key(from) || state.liveness(from) == Liveness::Lost || is_disputed;
        Some(Self { generation: current.generation, from: from.clone(), is_lost, engine: *engine })
    }

    /// Returns this promotion for a synchronous replica, which has every acknowledged commit even if the primary is lost.
    #[must_use]
    pub fn without_loss(self) -> Self {
        Self { is_lost: false, ..self }
    }

    /// Returns a warning if the primary's server is lost, so that the replica cannot be compared with it.
    pub fn warning(&self) -> Option<SummaryLine> {
        let from = &self.from;
        self.is_lost.then(|| {
            SummaryLine::warning(format!(
                "{from} cannot be asked. If the replica was away when {from} failed, it lacks all writes since then"
            ))
        })
    }
}

/// Refuses to store a record that promotes a replica, unless exactly this promotion was checked.
pub fn require_checked(state: &ClusterState, next: &Record, checked: Option<&Promotion>) -> Result<()> {
    let name = &next.name;
    match Promotion::detect(state, next) {
        Some(promotion) if Some(&promotion) != checked => {
            let error =
                format!("this change would promote the replica of {name}, which was not compared with the primary as it is now");
            Err(Error::conflict(error).hint(format!("to promote it: roost db promote {name}")))
        }
        _ => Ok(()),
    }
}
