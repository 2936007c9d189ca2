//! The operation that upgrades a database instance to another image.
//!
//! The phase of an upgrade is in the instance's record, because the containers are generated from it. Each step polls the
//! upgrade's helper container and stores the next phase, as [`plan::advance_upgrade`] decides. The undo returns to the old image
//! and data.

use super::{Databases, db_ref, find_db};
use crate::state::records::{self, stored_db};
use admit::Actor;
use api::{
    ClusterState, Error, Name, Result, Timestamp,
    cluster::event::EventReason,
    operation::{OperationKind, OperationProgress, OperationResult},
    resource::{
        Db, Kind, Record,
        db::{Upgrade, UpgradeAction, UpgradePhase},
    },
    spec::ImageRef,
    view::ChangeSummary,
};
use cluster::{CachedState, Transaction};
use operation::{Context, Procedure, Start};
use serde::{Deserialize, Serialize};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The interval between two queries of a running upgrade. Each query starts a process in a container.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The longest wait for the state of an upgrade's helper container.
const STATE_TIMEOUT: Duration = Duration::from_secs(20);

/// The steps of an upgrade, one for each [`UpgradePhase`] in which it runs. A minor upgrade has nothing to convert.
#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Step {
    Check,
    Convert,
    Start,
}

impl Step {
    /// Whether a running upgrade in this phase has completed the step.
    const fn is_done_in(self, phase: UpgradePhase) -> bool {
        matches!((self, phase), (Self::Check, UpgradePhase::Converting) | (Self::Check | Self::Convert, UpgradePhase::Starting))
    }
}

/// The stored data of an upgrade.
#[derive(Serialize, Deserialize)]
pub struct Data {
    name: Name,
    /// The start time, which identifies the upgrade in the instance's record.
    started: Timestamp,
    /// The upgrade as it ended. The instance's record may move on before the operation has ended.
    ended: Option<Upgrade>,
}

impl Data {
    /// Returns this upgrade, if it is running.
    fn active<'a>(&self, state: &'a ClusterState) -> Option<&'a Upgrade> {
        stored_db(state, &self.name)?.upgrades.active().filter(|upgrade| upgrade.started == self.started)
    }

    /// Copies this upgrade from the instance's record, if it has ended there.
    fn note_end(&mut self, state: &ClusterState) {
        if self.ended.is_none() && self.active(state).is_none() {
            let latest = stored_db(state, &self.name).and_then(|db| db.upgrades.latest.as_ref());
            self.ended = latest.filter(|upgrade| upgrade.started == self.started).cloned();
        }
    }
}

/// Returns the id and the data of each operation that is upgrading this instance.
fn operations_of(cached: &CachedState, name: &Name) -> Vec<(String, Data)> {
    let all = operation::in_progress(cached, OperationKind::DbUpgrade);
    let decoded = all.filter_map(|one| Some((one.view.id.clone(), operation::data_of::<Upgrading>(one).ok()?)));
    decoded.filter(|(_, data)| data.name == *name && data.ended.is_none()).collect()
}

/// Makes the operations agree with an instance's staged record: starts one for a new upgrade, names that of a running upgrade in
/// the summary, and cancels that of an upgrade that the change has ended. `before` is the instance's spec before the change.
pub fn stage_upgrade_operation(txn: &mut Transaction, name: &Name, before: Option<&Db>) -> Result<()> {
    let cached = txn.cached();
    for (id, data) in operations_of(&cached, name) {
        if data.active(&cached.state).is_some() {
            txn.set_operation(&id);
            return Ok(());
        }
        operation::cancel::<Upgrading>(txn, &id)?;
    }
    let Some(upgrades) = stored_db(&cached.state, name).map(|db| &db.upgrades) else { return Ok(()) };
    // A crashing instance gets its new image at once, as a repair.
    let is_new = before.is_some_and(|before| before.upgrades.latest != upgrades.latest);
    let repair = upgrades.latest.as_ref().filter(|upgrade| is_new && upgrade.phase == UpgradePhase::Done);
    let Some(upgrade) = upgrades.active().or(repair) else { return Ok(()) };
    let start = Start {
        target: db_ref(name),
        description: format!("upgrade {name} to {}", upgrade.image.name),
        steps: vec![Step::Check, Step::Convert, Step::Start],
        data: Data { name: name.clone(), started: upgrade.started, ended: repair.cloned() },
        secret: None,
    };
    operation::start::<Upgrading>(txn, start).map(drop)
}

impl Databases {
    /// Starts to upgrade an instance to an image of the cluster. If that upgrade is running already, the summary names its
    /// operation. It names none if the instance has this image.
    pub async fn upgrade(&self, actor: &Actor, name: &Name, image: &str, dry_run: bool) -> Result<ChangeSummary> {
        self.cluster.wait_for_reports().await;
        let started = self.cluster.transact(actor, dry_run, |txn| {
            let state = txn.state();
            let before = find_db(&state, name)?;
            crate::images::extensions::check_upgrade(image, before)?;
            let spec = Db { image: ImageRef { name: name.project().qualify(image)?, digest: None }, ..before.clone() };
            let record = records::upserted(&self.cluster, &state, name, spec.into())?;
            if records::db_spec(&record) == Some(before) {
                txn.note(format!("db {name} needs no change"));
            } else {
                txn.note(format!("upgrade {name} to {image}"));
                txn.event(db_ref(name), EventReason::Changed, "made or changed");
                txn.put(&record)?;
            }
            stage_upgrade_operation(txn, name, Some(before))
        });
        started.await
    }

    /// Starts an operation for each running upgrade that has none, such as one that an older manager began.
    pub async fn adopt_upgrades(&self, actor: &Actor) -> Result<()> {
        let cached = self.cluster.cached();
        let is_unattended = |name: &Name| {
            stored_db(&cached.state, name).is_some_and(|db| db.upgrades.active().is_some())
                && operations_of(&cached, name).iter().all(|(_, data)| data.active(&cached.state).is_none())
        };
        let names: Vec<Name> = cached.state.records.of_kind(Kind::Db).map(|one| one.name.clone()).filter(is_unattended).collect();
        for name in &names {
            self.cluster.transact(actor, false, |txn| stage_upgrade_operation(txn, name, None)).await?;
        }
        Ok(())
    }
}

/// The procedure of [`OperationKind::DbUpgrade`].
pub struct Upgrading(pub Databases);

impl Upgrading {
    async fn helper_state(&self, name: &Name) -> Option<String> {
        let helper = plan::upgrade_helper(name).ok()?;
        let (ended, output) = timeout(STATE_TIMEOUT, self.0.managed.run(&helper, "upgrade_state", &[])).await.ok()?.ok()?;
        (ended.code == 0).then(|| String::from_utf8_lossy(&output).into_owned())
    }

    /// Queries the helper container, and stores what follows from its state.
    async fn advance(&self, ctx: &Context<Data>, name: &Name) -> Result<()> {
        let seen = records::find(&self.0.cluster.state(), Kind::Db, name)?;
        let helper = self.helper_state(name).await;
        let advanced = ctx.transact(|txn, data| {
            let state = txn.state();
            // The state of the helper container is valid only if the instance's record has not changed since it was read.
            let current = state.records.get(Kind::Db, name).filter(|now| now.changed == seen.changed);
            let Some((current, upgrade)) = current.zip(data.active(&state)) else { return Ok(()) };
            let Some(next) = plan::advance_upgrade(&state, current, helper.as_deref(), txn.now()) else { return Ok(()) };
            if let Some(phase) = next.upgrades.latest.as_ref().map(|next| next.phase).filter(|phase| *phase != upgrade.phase) {
                stage_phase_event(txn, name, phase);
            }
            txn.put(&records::next_version(Some(current.as_ref()), name, next.into(), None)?)?;
            data.note_end(&txn.state());
            Ok(())
        });
        advanced.await
    }
}

fn stage_phase_event(txn: &mut Transaction, name: &Name, phase: UpgradePhase) {
    let reason = if phase == UpgradePhase::Failed { EventReason::RolledBack } else { EventReason::Changed };
    txn.event(db_ref(name), reason, format!("upgrade: {}", phase.as_str()));
}

/// Returns the instance's record with its running upgrade cancelled.
fn cancelled_record(state: &ClusterState, name: &Name) -> Result<Record> {
    let (before, mut spec) = (records::find(state, Kind::Db, name)?, find_db(state, name)?.clone());
    spec.upgrades.action = Some(UpgradeAction::Cancel);
    plan::admit_record(state, records::next_version(Some(before.as_ref()), name, spec.into(), None)?, Some(before.as_ref()))
}

fn outcome(name: &Name, ended: &Upgrade) -> Result<()> {
    if ended.phase != UpgradePhase::Failed {
        return Ok(());
    }
    let error = Error::new(api::Kind::RolledBack, format!("{name} was not upgraded, and keeps its old version and data"));
    Err(ended.message.lines().filter(|line| !line.trim().is_empty()).fold(error, |error, line| error.detail(line)))
}

impl Procedure for Upgrading {
    const KIND: OperationKind = OperationKind::DbUpgrade;
    type Step = Step;
    type Data = Data;

    /// The loop ends because [`plan::advance_upgrade`] fails an upgrade whose containers or server fail or make no progress.
    async fn run(&self, step: Step, ctx: &Context<Data>) -> Result<()> {
        loop {
            let (mut data, state) = (ctx.data()?, self.0.cluster.state());
            data.note_end(&state);
            let name = &data.name;
            if let Some(ended) = &data.ended {
                // A switch ends an upgrade without this operation.
                if ctx.data()?.ended.is_none() {
                    ctx.update(|stored| stored.ended = Some(ended.clone())).await?;
                }
                return outcome(name, ended);
            }
            find_db(&state, name)?;
            let upgrade = data.active(&state).ok_or_else(|| Error::conflict(format!("db {name} was replaced meanwhile")))?;
            if step.is_done_in(upgrade.phase) {
                return Ok(());
            }
            if !upgrade.message.is_empty() {
                ctx.progress(OperationProgress::message(&upgrade.message));
            }
            sleep(POLL_INTERVAL).await;
            if let Err(error) = self.advance(ctx, name).await {
                tracing::warn!(%error, "the next step of a database upgrade is not stored");
            }
        }
    }

    async fn undo(&self, _: Step, ctx: &Context<Data>) -> Result<()> {
        let undone = ctx.transact(|txn, data| {
            let state = txn.state();
            if data.active(&state).is_some() {
                txn.put(&cancelled_record(&state, &data.name)?)?;
                stage_phase_event(txn, &data.name, UpgradePhase::Failed);
            }
            data.note_end(&txn.state());
            Ok(())
        });
        undone.await
    }

    fn on_cancel(_: &mut Transaction, _: Step, data: &Data) -> Result<()> {
        match data.ended {
            Some(_) => Err(Error::conflict(format!("no upgrade of {} is running", data.name))),
            None => Ok(()),
        }
    }

    /// The value is the [`Upgrade`] as it ended.
    fn result(data: &Data) -> OperationResult {
        let done = data.ended.iter().filter(|upgrade| upgrade.phase == UpgradePhase::Done);
        OperationResult {
            summary: done.map(|upgrade| format!("{} is upgraded to {}", data.name, upgrade.image.name)).collect(),
            warnings: Vec::new(),
            value: data.ended.as_ref().and_then(|upgrade| api::json::to_value(upgrade).ok()),
        }
    }
}
