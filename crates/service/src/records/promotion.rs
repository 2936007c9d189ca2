//! Checks that promoting a database's replica loses no transactions.
//!
//! The check contacts both servers, so it runs before the commit. The commit then verifies that the check still applies.

use crate::{Control, agents::with_server_name, managed_services, proxy};
use api::{
    ClusterState, Error, Kind, Name, Result,
    cluster::server::Liveness,
    path,
    resource::{
        Db, Record, Spec,
        db::{DATA, Engine},
    },
};
use std::time::Duration;
use tokio::{io::AsyncReadExt as _, time::timeout};

/// The time allowed for the replica to apply the transactions that it has received and to be compared with the primary. Clients
/// time out after five minutes.
const CHECK_TIMEOUT: Duration = Duration::from_secs(120);
/// The maximum size of the archive with a primary's log position, in bytes. PostgreSQL's control file has 8 KiB.
const POSITION_MAX: u64 = 1 << 20;

/// The state of a database just before its replica is promoted to primary.
#[derive(Debug, PartialEq, Eq)]
pub struct Promotion {
    /// The generation of the database's record. It changes when the primary is started.
    generation: u64,
    /// The primary's server.
    from: Name,
    /// Whether the primary's server is lost or has left the cluster.
    is_lost: bool,
    engine: Engine,
}

fn database(record: &Record) -> Option<&Db> {
    if let Spec::Db(db) = &record.spec { Some(db) } else { None }
}

impl Promotion {
    /// Returns the promotion that storing this record would cause, if any.
    pub fn detect(state: &ClusterState, next: &Record) -> Option<Self> {
        let (to, current) = (&database(next)?.server, state.records.get(next.spec.kind(), &next.name)?);
        let Db { server: from, engine, .. } = database(current).filter(|db| db.server != *to)?;
        let is_lost = !state.servers.contains_key(from) || state.liveness(from) == Liveness::Lost;
        Some(Self { generation: current.generation, from: from.clone(), is_lost, engine: *engine })
    }

    /// Returns a warning if the primary's server is lost, so that the replica cannot be compared with it.
    pub fn warning(&self) -> Option<String> {
        let from = &self.from;
        self.is_lost.then(|| {
            format!("warning: {from} cannot be asked. If the replica was away when {from} failed, it lacks all writes since then")
        })
    }

    /// Refuses a replica that has not applied what it received, or that lacks transactions of the stopped primary.
    pub async fn check(&self, control: &Control, name: &Name) -> Result<()> {
        let replica: Name = format!("{name}-replica").parse()?;
        let checks = async {
            let (applied, _) = managed_services::run(control, &replica, "catch_up", &[]).await?;
            applied.success_or(Error::failed("the replica cannot apply what it has received"))?;
            if self.is_lost {
                return Ok(());
            }
            let position = self.position(control, name).await?;
            managed_services::run(control, &replica, "is_level", &position).await?.0.success_or(replica_behind_error(name))
        };
        timeout(CHECK_TIMEOUT, checks).await.unwrap_or_else(|_| {
            let error =
                Error::conflict(format!("the replica of {name} is still applying what it has received, so nothing was changed"));
            Err(error.hint("repeat the command"))
        })
    }

    /// Downloads the file in which the stopped primary recorded its last transaction, as an archive.
    async fn position(&self, control: &Control, name: &Name) -> Result<Vec<u8>> {
        let file = match self.engine {
            Engine::Mysql => "mysql/changes.state",
            Engine::Postgresql => "postgresql/global/pg_control",
        };
        let state = control.cache.current().state;
        let url = format!("{}/{}/archive?path={DATA}/{file}", path::INSTANCES, managed_services::placement(&state, name)?.id);
        let download = proxy::agent(control, &state, &self.from)?.download(&url).await;
        let download = download.map_err(|error| {
            if error.kind == Kind::NotFound { replica_behind_error(name) } else { with_server_name(&self.from, error) }
        })?;
        let mut archive = Vec::new();
        let read = download.take(POSITION_MAX).read_to_end(&mut archive).await;
        read.map_err(|error| Error::unreachable(format!("the position of {name} cannot be read from {}: {error}", self.from)))?;
        Ok(archive)
    }
}

fn replica_behind_error(name: &Name) -> Error {
    Error::conflict(format!("the replica of {name} lacks the primary's last transactions, or the primary did not stop cleanly")).hint(
        format!("let it catch up and stop the primary again, or accept the loss with --force (in the API, force=true): roost db start {name}"),
    )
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
