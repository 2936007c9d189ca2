//! Databases: advances their upgrades, and renews their certificates.

use crate::{
    Control, clock, database,
    http::write::{Decision, change, wait_for_reports},
    managed_services, resource_records,
};
use api::{
    Name, Result,
    cluster::{event::ObjectKind, store_key},
    resource::{Kind, Record},
};
use base::reconcile::{Outcome, run};
use futures_util::future::join_all;
use std::time::Duration;
use tokio::time::timeout;

/// The longest time between two passes. Certificates are renewed months before they expire.
const PERIOD: Duration = Duration::from_secs(600);
/// The interval between two queries of a running upgrade.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The longest wait for the state of an upgrade's helper container.
const STATE_TIMEOUT: Duration = Duration::from_secs(20);

pub fn start(control: &Control) {
    let own = control.clone();
    control.scope.component("database upgrades", async move { run(&own.wake_planner, PERIOD, || advance_all(&own)).await });
    let own = control.clone();
    control.scope.component("database certificates", async move { run(&own.wake_planner, PERIOD, || renew_all(&own)).await });
}

async fn advance_all(control: &Control) -> Outcome {
    let state = control.cache.current().state;
    let is_upgrading = |record: &Record| database::db_spec(record).is_some_and(|db| db.upgrades.active().is_some());
    let records: Vec<_> = state.records.of_kind(Kind::Db).filter(|record| is_upgrading(record)).cloned().collect();
    if records.is_empty() {
        return Outcome::Done;
    }
    // Every change in the cluster wakes this reconciler, and each query starts a process in a container.
    tokio::time::sleep(POLL_INTERVAL).await;
    wait_for_reports(control).await;
    for error in join_all(records.iter().map(|record| advance(control, record))).await.into_iter().filter_map(Result::err) {
        tracing::warn!(%error, "the next step of a database upgrade is not stored");
    }
    Outcome::RequeueAfter(Duration::ZERO)
}

async fn helper_state(control: &Control, name: &Name) -> Option<String> {
    let helper = plan::upgrade_helper(name).ok()?;
    let (ended, output) =
        timeout(STATE_TIMEOUT, managed_services::run(control, &helper, "upgrade_state", &[])).await.ok()?.ok()?;
    (ended.code == 0).then(|| String::from_utf8_lossy(&output).into_owned())
}

async fn advance(control: &Control, seen: &Record) -> Result<()> {
    let name = &seen.name;
    let state = helper_state(control, name).await;
    let changed = change(control, false, |cached| {
        // The state read from the upgrade's helper container is valid only if the database's record has not changed since.
        let current = cached.state.records.get(Kind::Db, name).filter(|now| now.changed == seen.changed);
        let next = current.and_then(|record| plan::advance_upgrade(&cached.state, record, state.as_deref(), clock::now()));
        let Some(next) = next else { return Ok(Decision::unchanged("")) };
        let phase = |db: &api::resource::Db| db.upgrades.latest.as_ref().map(|upgrade| upgrade.phase);
        let entered = phase(&next).filter(|new| database::db_spec(seen).and_then(phase) != Some(*new));
        let summary = entered.map(|phase| format!("upgrade: {}", phase.as_str())).into_iter().collect();
        let record = resource_records::next_version(current.map(AsRef::as_ref), name, next.into(), None)?;
        Decision { guards: vec![control.leader.guard()], summary, ..Decision::default() }.put(
            cached,
            store_key::for_resource(Kind::Db, name),
            &record,
        )
    });
    let changed = changed.await?;
    for line in changed.summary.iter().filter(|_| !changed.unchanged) {
        control.events.record(ObjectKind::Other(Kind::Db), name.as_str(), line);
    }
    Ok(())
}

async fn renew_all(control: &Control) -> Outcome {
    let is_due = |record: &Record| {
        database::db_spec(record).and_then(|db| database::renewal_time(&db.tls)).is_some_and(|at| at <= clock::now())
    };
    let state = control.cache.current().state;
    let due: Vec<Name> =
        state.records.of_kind(Kind::Db).filter(|record| is_due(record)).map(|record| record.name.clone()).collect();
    let mut outcome = Outcome::Done;
    for name in &due {
        // Storing the unchanged spec renews the certificate, because admission replaces one that is due.
        let renewed = change(control, false, |cached| match cached.state.records.get(Kind::Db, name) {
            Some(record) if is_due(record) => resource_records::upsert(control, cached, name, record.spec.clone()),
            _ => Ok(Decision::unchanged("")),
        });
        match renewed.await {
            Ok(changed) if changed.unchanged => {}
            Ok(_) => control.events.record(ObjectKind::Other(Kind::Db), name.as_str(), "certificate renewed"),
            Err(error) => {
                tracing::warn!(%error, %name, "the certificate of a database is not renewed");
                outcome = Outcome::Failed;
            }
        }
    }
    outcome
}
