//! A database with automatic fail-over under random faults, with a client on each server.
//!
//! *Invariant:* at most one primary runs, and a primary that acknowledges a row has all rows that were acknowledged before.

use super::faults;
use crate::{
    cluster::Cluster,
    os::{self, DiskFault, Trace},
    random::Random,
    stand_ins::database::{Engine, Instance},
};
use api::{
    Error, Result,
    cluster::store_key,
    image::ImageRecord,
    resource::{Db, Record, Spec, db::StandbyState},
};
use http::Method;
use serde_json::{Value, json};
use std::{cell::RefCell, collections::BTreeSet, io, time::Duration};
use tokio::time::sleep;

/// The path of the database in the API.
pub const DB: &str = "/v1/dbs/db";
const IMAGE: &str = "mariadb";
/// The time between two rows.
const WRITE_INTERVAL: Duration = Duration::from_millis(250);

/// Creates the database `db` on `s2` with its replica on `s3`, and waits until that is synchronous.
pub async fn add_database(cluster: &Cluster, failover: &str) -> Result<Db> {
    cluster.pull(IMAGE).await?;
    let images: Vec<ImageRecord> = cluster.root.get(api::path::IMAGES).await?;
    for image in images.iter().filter(|image| image.name.starts_with(IMAGE)) {
        Engine { version: 10, crashes: false }.install(&image.digest).map_err(|error| Error::failed(error.to_string()))?;
    }
    let spec = json!({
        "engine": "mysql", "server": "s2", "replica": "s3", "failover": failover, "image": { "name": IMAGE },
        "replication": { "value": "cGFzc3dvcmQ=" },
    });
    cluster.send(Method::PUT, DB, spec).await?;
    wait_for(cluster, is_synchronous).await
}

pub fn is_synchronous(db: &Db) -> bool {
    db.standby().state == StandbyState::Synchronous
}

/// Returns the stored spec of the database.
pub fn stored(cluster: &Cluster) -> Option<Db> {
    let Spec::Db(db) = cluster.store.get::<Record>(&format!("{}db/db", store_key::RESOURCES))?.spec else { return None };
    Some(db)
}

/// Waits until the stored spec meets a condition, and returns it.
pub async fn wait_for(cluster: &Cluster, holds: impl Fn(&Db) -> bool) -> Result<Db> {
    let check = async || match stored(cluster) {
        Some(db) if holds(&db) => Ok(db),
        other => Err(Error::failed(format!("the database is at {:?}", other.map(|db| (db.standby(), db.server, db.replica))))),
    };
    cluster.wait_until(check).await
}

/// The clients, which reach the primary on their own server whatever the state of the network.
#[derive(Default)]
pub struct Clients {
    acknowledged: RefCell<Vec<String>>,
}

impl Clients {
    /// Tries to write one row, checks the invariants, and returns whether the row was acknowledged.
    pub fn write(&self, cluster: &Cluster) -> bool {
        let running = cluster.servers.iter().filter_map(|server| Some((server, Instance::in_runtime(&server.fakes.runtime)?)));
        let primaries: Vec<_> = running.filter(|(_, instance)| instance.role() == "primary").collect();
        if primaries.len() > 1 {
            os::fail("two primaries run at once");
        }
        let Some((server, primary)) = primaries.first() else { return false };
        let row = format!("{} at {:?}", self.acknowledged.borrow().len(), os::elapsed());
        if server.machine.disk_fault().is_some() || primary.insert(&row).is_err() {
            return false;
        }
        let present = BTreeSet::from_iter(primary.data().unwrap_or_default().rows);
        if let Some(lost) = self.acknowledged.borrow().iter().find(|row| !present.contains(*row)) {
            os::fail(format!("the primary on {} lacks the acknowledged row {lost}", server.name));
        }
        self.acknowledged.borrow_mut().push(row);
        true
    }

    /// Waits until a row is acknowledged.
    pub async fn wait_for_commit(&self, cluster: &Cluster) -> Result<()> {
        cluster.wait_until(async || if self.write(cluster) { Ok(()) } else { Err(Error::failed("no row is acknowledged")) }).await
    }

    /// Writes rows until `work` has ended.
    pub async fn during<T>(&self, cluster: &Cluster, work: impl Future<Output = T>) -> T {
        let mut work = Box::pin(work);
        loop {
            self.write(cluster);
            if let Ok(result) = tokio::time::timeout(WRITE_INTERVAL, &mut work).await {
                return result;
            }
        }
    }
}

/// Runs the scenario of one seed. Every fourth has three managers, and every fifth the strict mode.
pub fn run(seed: u64) -> io::Result<Trace> {
    let ((), trace) = os::simulate(seed, async || play(seed).await.unwrap_or_else(|error| os::fail(error.message)))?;
    Ok(trace)
}

async fn play(seed: u64) -> Result<()> {
    let (random, clients) = (Random::new(!seed), Clients::default());
    let cluster = Cluster::start_with_managers(3, if seed % 4 == 3 { 3 } else { 1 }).await?;
    add_database(&cluster, if seed % 5 == 4 { "strict" } else { "auto" }).await?;
    let (further, count) = (Random::new(random.bits()), random.within(0..=4));
    let faults =
        async { tokio::join!(harm_database(&cluster, &random), faults::run(&cluster, &further, count, Duration::from_secs(15))) };
    clients.during(&cluster, faults).await;
    os::note("the faults have ended");
    clients.wait_for_commit(&cluster).await?;
    wait_for(&cluster, is_synchronous).await?;
    clients.wait_for_commit(&cluster).await
}

/// Sometimes disturbs the replica first, and then takes the primary away for about as long as a fail-over needs.
async fn harm_database(cluster: &Cluster, random: &Random) {
    let Some(db) = stored(cluster) else { return };
    let number =
        |name: Option<&api::Name>| (1..=cluster.servers.len()).find(|number| Some(&cluster.server(*number).name) == name);
    let Some((primary, replica)) = number(Some(&db.server)).zip(number(db.replica.as_ref())) else { return };
    match random.within(0..=3) {
        0 => cluster.set_cut(primary, replica, true),
        1 => cluster.server(replica).power_off(),
        _ => {}
    }
    sleep(random.millis(500..=9_000)).await;
    cluster.server(replica).power_on();
    let server = cluster.server(primary);
    match random.within(0..=4) {
        0 => cluster.set_isolated(primary, true),
        1 => server.machine.set_disk_fault(Some(DiskFault::ReadOnly)),
        2 => drop(cluster.send(Method::POST, &format!("{DB}/switch"), Value::Null).await),
        _ => server.power_off(),
    }
    sleep(random.millis(2_000..=14_000)).await;
    server.machine.set_disk_fault(None);
    cluster.set_isolated(primary, false);
    server.power_on();
}
