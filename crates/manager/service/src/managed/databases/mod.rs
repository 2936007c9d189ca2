//! Database instances: their settings, grants and passwords, and the operations that change, promote, upgrade, dump and restore
//! them.

mod change;
mod consumers;
mod dump;
mod existing_data;
mod failover;
mod grant;
mod handover;
mod kept_dump;
mod kept_users;
mod promotion;
mod readiness;
mod removal;
mod restore;
pub(crate) mod rotation;
mod settings;
mod standby_wait;
#[cfg(test)]
mod tests;
mod upgrade;

pub(crate) use change::stage_change_operation;
pub use dump::Dump;
pub(crate) use existing_data::check_existing_data;
pub use failover::Watch;
pub use grant::{GrantRequest, PasswordRequest};
pub(crate) use kept_dump::DeletedDatabase;
pub(crate) use kept_users::{Inherited, inherit_users};
pub use restore::RestoreOptions;
pub(crate) use settings::Restart;
pub(crate) use standby_wait::{SYNCHRONOUS_GRACE, standby_warning};
pub(crate) use upgrade::stage_upgrade_operation;

use crate::{
    infrastructure::agents::{Agents, with_server_name},
    managed::managed_services::{self, ManagedServices, certificates::renewal_time},
    state::records::{self, stored_db},
};
use admit::{Actor, references::no_resource, secret_values::decrypt_secret};
use api::{
    ClusterState, Error, Name, Result, Timestamp,
    cluster::{event::EventReason, server::Liveness},
    object::ObjectRef,
    resource::{Db, Kind, db::Engine},
};
use cluster::Cluster;
use handover::Handover;
use operation::{Operations, Runner};
use sqldump::InstanceFacts;
use std::{collections::BTreeMap, sync::Arc};
use tokio::{io::DuplexStream, sync::Semaphore};
use wire::Upgraded;

/// The size of each buffer between a client and an instance, in bytes.
const BUFFER_BYTES: usize = 256 << 10;

/// The handle on the cluster's database instances. Cheap to clone.
#[derive(Clone)]
pub struct Databases {
    cluster: Cluster,
    agents: Agents,
    managed: ManagedServices,
    operations: Operations,
    /// The pipes to the clients of dumps that have not started yet.
    downloads: Handover<DuplexStream>,
    /// The dumps of restores that have not started yet.
    uploads: Handover<restore::Upload>,
    /// Limits the number of dumps that are converted at once.
    conversions: Arc<Semaphore>,
    leases: failover::Leases,
}

impl Databases {
    pub fn new(cluster: &Cluster, agents: &Agents, operations: &Operations, managed: &ManagedServices) -> Self {
        Self {
            cluster: cluster.clone(),
            agents: agents.clone(),
            managed: managed.clone(),
            operations: operations.clone(),
            downloads: Handover::default(),
            uploads: Handover::default(),
            conversions: Arc::new(Semaphore::new(restore::MAX_CONVERSIONS)),
            leases: failover::Leases::default(),
        }
    }

    /// Adds the procedures of the operations on databases to a runner.
    pub fn add_procedures(&self, runner: Runner) -> Runner {
        runner
            .with(promotion::Promoting(self.clone()))
            .with(upgrade::Upgrading(self.clone()))
            .with(dump::Dumping(self.clone()))
            .with(restore::Restoring(self.clone()))
            .with(change::Changing(self.clone()))
            .with(removal::Dropping(self.clone()))
    }

    /// Returns the generated passwords that have not been shown yet, by user. If two requests race, only one receives them.
    pub async fn take_passwords(&self, actor: &Actor, name: &Name, only: Option<&str>) -> Result<BTreeMap<String, String>> {
        let taken = self.cluster.transact_with(actor, false, |txn| {
            let (mut db, mut all) = (find_db(&txn.state(), name)?.clone(), BTreeMap::new());
            for (user, account) in &mut db.users {
                if account.unseen && only.is_none_or(|only| only == user) {
                    account.unseen = false;
                    all.insert(user.clone(), decrypt_secret(&account.password, self.cluster.keys())?);
                }
            }
            if all.is_empty() {
                let whose = only.map(|user| format!(" of {user}")).unwrap_or_default();
                let error = Error::not_found(format!("{name} has no generated password{whose} that was not shown yet"));
                return Err(error.hint(format!("make a new one: roost db password {name} <user>")));
            }
            records::stage_upsert(txn, &self.cluster, name, db.into())?;
            Ok(all)
        });
        Ok(taken.await?.0)
    }

    /// Returns the instances whose certificates are due for renewal.
    pub fn due_for_renewal(&self) -> Vec<Name> {
        let (state, now) = (self.cluster.state(), cluster::clock::now());
        let due = state.records.of_kind(Kind::Db).filter(|record| records::db_spec(record).is_some_and(|db| is_due(db, now)));
        due.map(|record| record.name.clone()).collect()
    }

    /// Renews an instance's certificate if it is due.
    pub async fn renew_certificate(&self, actor: &Actor, name: &Name) -> Result<()> {
        let renewed = self.cluster.transact(actor, false, |txn| {
            let state = txn.state();
            let Some(db) = stored_db(&state, name).filter(|db| is_due(db, txn.now())) else { return Ok(()) };
            txn.event(db_ref(name), EventReason::CertificateIssued, "certificate renewed");
            // Storing the unchanged spec renews the certificate, because admission replaces one that is due.
            records::stage_upsert(txn, &self.cluster, name, db.clone().into())
        });
        renewed.await.map(drop)
    }

    /// Starts the control script in a container of an instance. Fails at once if the container's server is lost.
    async fn open_script(&self, container: &Name, arguments: &[&str]) -> Result<Upgraded> {
        let state = self.cluster.state();
        let server = &managed_services::placement(&state, container)?.server;
        if state.liveness(server) == Liveness::Lost {
            return Err(Error::unreachable(format!("server {server} does not answer, and {container} is on it")));
        }
        self.managed.open(container, arguments).await.map_err(|error| with_server_name(server, error))
    }

    /// Runs SQL in the primary as the administrator, outside any database, and returns its rows. Returns `failure` if the engine
    /// rejects it.
    async fn query(&self, instance: &Name, engine: Engine, sql: &str, failure: Error) -> Result<String> {
        let bare_rows = if engine == Engine::Mysql { "--skip-column-names" } else { "-XqAt" };
        let (stream, mut rows) = (self.open_script(instance, &["shell", bare_rows]).await?, Vec::new());
        wire::framing::exec::run(stream, sql.as_bytes(), &mut rows).await?.success_or(failure)?;
        Ok(String::from_utf8_lossy(&rows).into_owned())
    }

    /// Queries an instance's capabilities and the locale of a database, whose name must have been validated.
    async fn facts(&self, instance: &Name, engine: Engine, database: &str) -> Result<InstanceFacts> {
        let failure = Error::failed(format!("{instance} does not answer"));
        Ok(InstanceFacts::parse(&self.query(instance, engine, &InstanceFacts::query(engine, database), failure).await?))
    }
}

fn is_due(db: &Db, now: Timestamp) -> bool {
    renewal_time(&db.tls).is_some_and(|at| at <= now)
}

fn db_ref(name: &Name) -> ObjectRef {
    ObjectRef::new(Kind::Db, name)
}

fn find_db<'a>(state: &'a ClusterState, name: &Name) -> Result<&'a Db> {
    stored_db(state, name).ok_or_else(|| no_resource(state, Kind::Db, name))
}

fn require_running(instance: &Name, db: &Db) -> Result<()> {
    if db.stopped {
        return Err(Error::conflict(format!("{instance} is stopped")).hint(format!("start it: roost db start {instance}")));
    }
    Ok(())
}

/// Returns the name of the requested database of a running instance, or else that of its only database.
fn choose_database(state: &ClusterState, instance: &Name, requested: Option<&str>) -> Result<String> {
    let db = find_db(state, instance)?;
    require_running(instance, db)?;
    let names: Vec<&str> = db.databases.iter().map(String::as_str).collect();
    let known = if names.is_empty() { "-".to_owned() } else { names.join(",") };
    match (requested, names.as_slice()) {
        (Some(name), _) if names.contains(&name) => Ok(name.to_owned()),
        (Some(name), _) => Err(Error::not_found(format!("{instance} has no database {name}: it has {known}"))),
        (None, [only]) => Ok((*only).to_owned()),
        (None, _) => Err(Error::usage(format!("specify which database of {instance}: {known}"))),
    }
}
