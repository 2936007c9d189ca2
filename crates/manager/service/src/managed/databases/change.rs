//! The operation that waits until an instance runs with a changed spec, and rolls back settings that its engine rejects.
//!
//! *Invariant:* an instance has at most one operation that may still roll its settings back. Later changes of the settings join
//! that operation, so a rollback returns to settings from before all of them, and all of their clients learn of it. The verdict and
//! the rollback are one commit, which requires the settings to be those that were judged.

use super::{Databases, Restart, db_ref, find_db, readiness::InstanceRef};
use crate::state::{records, view};
use admit::Actor;
use api::{
    ClusterState, Error, Kind, Name, Result,
    cluster::event::EventReason,
    operation::{OperationKind, OperationProgress, OperationResult, OperationState},
    readiness::{KEPT, Needed},
    resource::{
        Db, Record,
        db::{Limits, Settings, TlsMode, settings::TABLE_NAME_CASE},
    },
    view::ChangeSummary,
};
use cluster::Transaction;
use operation::{Context, Procedure, Start};
use serde::{Deserialize, Serialize};
use std::{sync::Arc, time::Duration};
use tokio::time::{sleep, timeout};

/// The longest wait for the primary's verdict, which may include a trial start of the engine.
const VERDICT_TIMEOUT: Duration = Duration::from_secs(240);
/// The maximum number of attempts to get the primary's verdict. The container may restart just when it is asked.
const MAX_QUERIES: u32 = 3;
/// The pause between those attempts.
const QUERY_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum number of times that the settings are judged, because other requests changed them meanwhile.
const MAX_ROUNDS: u32 = 100;

/// The only step of a change. Its undo waits until the instance runs with the restored settings.
#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Step {
    Apply,
}

/// The part of a spec that a rollback restores. It has no secrets.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Fallback {
    settings: Settings,
    limits: Limits,
    tls: TlsMode,
    /// The user's own certificate, without its key.
    certificate: Option<Arc<str>>,
}

impl Fallback {
    fn of(db: &Db) -> Self {
        let certificate = db.tls.custom.as_ref().map(|custom| Arc::clone(&custom.certificate));
        Self { settings: db.settings.clone(), limits: db.limits, tls: db.tls.mode, certificate }
    }

    fn applied_to(&self, mut db: Db) -> Db {
        (db.settings, db.limits, db.tls.mode) = (self.settings.clone(), self.limits, self.tls);
        // The key of a replaced custom certificate is gone, so fall back to the certificate that the instance's CA issues.
        db.tls.custom.take_if(|custom| self.certificate.as_ref() != Some(&custom.certificate));
        db
    }
}

/// What the operation confirms.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Subject {
    /// The users, databases and allowed clients. They are never rolled back, so that a revoked right does not return.
    Access,
    /// Settings that were stored earlier, for example while the instance was stopped. They are not rolled back.
    StoredSettings,
    /// The settings of a new instance.
    FirstSettings(Fallback),
    /// Changed settings, limits or TLS.
    Settings(Fallback),
}

impl Subject {
    /// Returns what must be confirmed after a change from `before` to `after`. An upgrade checks the settings itself.
    fn of_change(before: Option<&Db>, after: &Db) -> Option<Self> {
        if after.stopped {
            return None;
        }
        let Some(before) = before else {
            let mut fallback = Fallback::of(after);
            fallback.settings.retain(|setting, _| setting == TABLE_NAME_CASE);
            let first_settings = (!after.settings.is_empty()).then_some(Self::FirstSettings(fallback));
            return first_settings.or(after.failover.is_automatic().then_some(Self::StoredSettings));
        };
        if before.upgrades != after.upgrades {
            return None;
        }
        if !has_same_settings(before, after) {
            return Some(Self::Settings(Fallback::of(before)));
        }
        if before.failover != after.failover {
            return Some(Self::StoredSettings);
        }
        let has_same_clients = before.allow == after.allow && before.clients == after.clients;
        let has_same_databases = before.databases == after.databases && before.extensions == after.extensions;
        (!has_same_clients || before.users != after.users || !has_same_databases).then_some(Self::Access)
    }

    const fn fallback(&self) -> Option<&Fallback> {
        match self {
            Self::Access | Self::StoredSettings => None,
            Self::FirstSettings(fallback) | Self::Settings(fallback) => Some(fallback),
        }
    }

    /// Returns the error for settings that the engine has rejected. The lines of `reason` become its details.
    fn rejection(&self, name: &Name, reason: &str) -> Error {
        let error = |what: &str| with_reason(Error::new(Kind::RolledBack, format!("{name} {what}")), reason);
        match self {
            Self::Settings(_) => error("cannot run with this change, so it was rolled back"),
            Self::FirstSettings(_) => error("refuses these settings, and runs without them")
                .hint(format!("set corrected ones: roost db set {name} SETTING=VALUE")),
            Self::Access | Self::StoredSettings => error("refuses its settings, and runs with the last good ones")
                .hint(format!("correct them, or remove them with --unset; see: roost db settings {name}")),
        }
    }
}

fn with_reason(error: Error, reason: &str) -> Error {
    reason.lines().filter(|line| !line.trim().is_empty()).fold(error, |error, line| error.detail(line))
}

fn has_same_settings(one: &Db, other: &Db) -> bool {
    one.settings == other.settings && one.limits == other.limits && one.tls == other.tls
}

/// The decision on an instance's settings.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Verdict {
    Accepted { summary: String },
    Rejected { reason: String },
}

/// The stored data of a change.
#[derive(Serialize, Deserialize)]
pub struct Data {
    instance: InstanceRef,
    subject: Subject,
    /// The instance's restart counter before the change.
    restarts: u32,
    /// The verdict. If it is a rejection, the fallback is stored with it.
    verdict: Option<Verdict>,
    /// Set if the replica could not take over when the change ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    warning: Option<String>,
}

impl Data {
    const fn has_restarted(&self, db: &Db) -> bool {
        db.history.restarts != self.restarts
    }
}

/// Stages the operation that confirms an instance's staged record, if the change needs one. `before` is the spec before the change.
pub fn stage_change_operation(txn: &mut Transaction, name: &Name, before: Option<&Db>) -> Result<()> {
    let Some(subject) = Subject::of_change(before, find_db(&txn.state(), name)?) else { return Ok(()) };
    start_or_join(txn, name, subject, before.map_or(0, |before| before.history.restarts))
}

fn start_or_join(txn: &mut Transaction, name: &Name, subject: Subject, restarts: u32) -> Result<()> {
    let cached = txn.cached();
    let instance = InstanceRef::find(&cached.state, name)?;
    for other in operation::in_progress(&cached, OperationKind::DbChange).filter(|_| subject != Subject::Access) {
        let data = operation::data_of::<Changing>(other)?;
        if data.instance != instance || data.subject.fallback().is_none() || data.verdict.is_some() {
            continue;
        }
        if other.cancelled {
            let error = Error::conflict(format!("the last change of {name} is being rolled back"));
            return Err(error.hint("repeat the command"));
        }
        if other.view.state == OperationState::Running {
            txn.set_operation(&other.view.id);
            return Ok(());
        }
    }
    let description =
        format!("apply the {} of {name}", if subject == Subject::Access { "users and clients" } else { "settings" });
    let data = Data { instance, subject, restarts, verdict: None, warning: None };
    let start = Start { target: db_ref(name), description, steps: vec![Step::Apply], data, secret: None };
    operation::start::<Changing>(txn, start).map(drop)
}

impl Databases {
    /// Starts an operation that fails unless an instance runs with its stored spec, or names the one that is judging its settings.
    /// With `access_only`, rejected settings are no failure. A stopped instance gets no operation.
    pub async fn confirm(&self, actor: &Actor, name: &Name, access_only: bool) -> Result<ChangeSummary> {
        let started = self.cluster.transact(actor, false, |txn| {
            let state = txn.state();
            let db = find_db(&state, name)?;
            if db.stopped {
                txn.note(stopped_summary(name));
                return Ok(());
            }
            txn.note(format!("confirm that {name} runs with its spec"));
            start_or_join(txn, name, if access_only { Subject::Access } else { Subject::StoredSettings }, db.history.restarts)
        });
        started.await
    }

    /// Returns the reason why the primary runs with its last working settings instead of the stored ones, or `None` if it does not.
    async fn query_refusal(&self, name: &Name) -> Result<Option<String>> {
        let unknown = || Error::failed(format!("{name} did not report which settings it runs with"));
        let (ended, reason) = timeout(VERDICT_TIMEOUT, self.managed.run(name, "refusal", &[])).await.map_err(|_| unknown())??;
        ended.success_or(unknown())?;
        Ok((!reason.is_empty()).then(|| String::from_utf8_lossy(&reason).into_owned()))
    }
}

fn stopped_summary(name: &Name) -> String {
    format!("{name} is stopped: it checks and uses the change when it starts")
}

/// The procedure of [`OperationKind::DbChange`].
pub struct Changing(pub Databases);

impl Changing {
    /// Waits until the containers run with the stored settings. Returns the primary's reason instead if it rejects them.
    async fn wait_for_refusal(&self, instance: &InstanceRef) -> Result<Option<String>> {
        let mut queries = 0;
        let refusal = loop {
            self.0.wait_until_applied(instance, Needed::Primary).await?;
            if instance.spec(&self.0.cluster.state())?.stopped {
                return Ok(None);
            }
            queries += 1;
            match self.0.query_refusal(&instance.name).await {
                Err(_) if queries < MAX_QUERIES => sleep(QUERY_INTERVAL).await,
                refusal => break refusal?,
            }
        };
        if refusal.is_none() {
            self.0.wait_until_applied(instance, Needed::All).await?;
        }
        Ok(refusal)
    }

    /// Judges the settings of `judged`, which is the stored spec.
    async fn judge(&self, ctx: &Context<Data>, data: &Data, judged: &Db) -> Result<Verdict> {
        let (name, has_restarted) = (&data.instance.name, data.has_restarted(judged));
        if has_restarted {
            let message = format!("restarting {name}, because the engine cannot apply this change while it runs");
            ctx.progress(OperationProgress::message(message));
        }
        Ok(match self.wait_for_refusal(&data.instance).await {
            Ok(None) if judged.stopped => Verdict::Accepted { summary: stopped_summary(name) },
            Ok(None) => {
                let how = if has_restarted { "" } else { ", without a restart" };
                Verdict::Accepted { summary: format!("{name} runs with the change{how}") }
            }
            Ok(Some(reason)) => Verdict::Rejected { reason },
            Err(error) if error.kind == Kind::NotPlaced && has_restarted && data.subject.fallback().is_some() => {
                Verdict::Rejected { reason: error.message }
            }
            Err(error) => return Err(error),
        })
    }

    fn restored_record(&self, state: &ClusterState, data: &Data, fallback: &Fallback) -> Result<Record> {
        let spec = fallback.applied_to(data.instance.spec(state)?.clone());
        records::upserted(&self.0.cluster, state, &data.instance.name, spec.into())
    }

    /// Decides whether the return to the fallback needs a restart. If the engine cannot say, it needs one if the change did.
    async fn restart_for(&self, data: &Data, fallback: &Fallback) -> Result<Restart> {
        let state = self.0.cluster.state();
        let (record, has_restarted) =
            (self.restored_record(&state, data, fallback)?, data.has_restarted(data.instance.spec(&state)?));
        if has_restarted && view::record_containers(&state, &record).iter().any(|one| !one.serves) {
            return Ok(Restart(true));
        }
        Ok(self.0.check_settings(&state, &record).await.unwrap_or(Restart(has_restarted)))
    }

    /// Stores a verdict, and with a rejection the fallback. Stores nothing if the settings are no longer those of `judged`.
    async fn store_verdict(&self, ctx: &Context<Data>, judged: Option<&Db>, verdict: &Verdict) -> Result<()> {
        let data = ctx.data()?;
        let rollback = match (verdict, data.subject.fallback()) {
            (Verdict::Rejected { .. }, Some(fallback)) => Some((fallback, self.restart_for(&data, fallback).await?)),
            _ => None,
        };
        let stored = ctx.transact(|txn, data| {
            let state = txn.state();
            let now = data.instance.spec(&state)?;
            let is_outdated = judged.is_some_and(|judged| !has_same_settings(judged, now) || judged.stopped != now.stopped);
            if is_outdated || data.verdict.is_some() {
                return Ok(());
            }
            if let Some((fallback, restart)) = rollback {
                txn.put(&restart.applied_to(self.restored_record(&state, data, fallback)?))?;
                txn.event(db_ref(&data.instance.name), EventReason::RolledBack, "settings rolled back");
            }
            data.verdict = Some(verdict.clone());
            Ok(())
        });
        stored.await
    }

    async fn apply_settings(&self, ctx: &Context<Data>) -> Result<()> {
        for _ in 0..MAX_ROUNDS {
            let data = ctx.data()?;
            let name = &data.instance.name;
            match &data.verdict {
                Some(Verdict::Accepted { .. }) => return Ok(()),
                Some(Verdict::Rejected { reason }) => return Err(data.subject.rejection(name, reason)),
                None => {}
            }
            let judged = data.instance.spec(&self.0.cluster.state())?.clone();
            let verdict = self.judge(ctx, &data, &judged).await?;
            self.store_verdict(ctx, Some(&judged), &verdict).await.map_err(|error| match &verdict {
                Verdict::Accepted { .. } => error,
                Verdict::Rejected { reason } => {
                    let message =
                        format!("{name} cannot run with its settings, and they were not rolled back: {}", error.message);
                    with_reason(Error::failed(message), reason).hint(format!("see: roost db settings {name}"))
                }
            })?;
        }
        Err(Error::conflict(format!("the settings of {} keep changing", ctx.data()?.instance.name)))
    }
}

impl Procedure for Changing {
    const KIND: OperationKind = OperationKind::DbChange;
    type Step = Step;
    type Data = Data;

    async fn run(&self, _: Step, ctx: &Context<Data>) -> Result<()> {
        match ctx.data()? {
            Data { instance, subject: Subject::Access, .. } => self.0.wait_until_applied(&instance, Needed::Access).await,
            Data { instance, .. } => {
                self.apply_settings(ctx).await?;
                let Some(warning) = self.0.wait_for_standby(&instance).await else { return Ok(()) };
                ctx.update(|data| data.warning = Some(warning.clone())).await
            }
        }
    }

    /// A failure without a verdict, such as a lost server, keeps the change.
    async fn undo(&self, _: Step, ctx: &Context<Data>) -> Result<()> {
        let data = ctx.data()?;
        match (data.subject.fallback(), &data.verdict) {
            (None, _) if ctx.is_cancelled() => return ctx.amend_error(|error| error.details = vec![KEPT.to_owned()]).await,
            (Some(_), None) if ctx.is_cancelled() => {
                self.store_verdict(ctx, None, &Verdict::Rejected { reason: String::new() }).await?;
            }
            (Some(_), Some(Verdict::Rejected { .. })) => {}
            _ => return Ok(()),
        }
        self.0.wait_until_applied(&data.instance, Needed::All).await
    }

    fn on_cancel(_: &mut Transaction, _: Step, data: &Data) -> Result<()> {
        match data.verdict {
            Some(Verdict::Accepted { .. }) => {
                Err(Error::conflict(format!("{} has accepted the change already", data.instance.name)))
            }
            _ => Ok(()),
        }
    }

    fn result(data: &Data) -> OperationResult {
        let summary = match &data.verdict {
            Some(Verdict::Accepted { summary }) => vec![summary.clone()],
            _ => Vec::new(),
        };
        OperationResult { summary, warnings: data.warning.iter().cloned().collect(), ..OperationResult::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn db(fields: Value) -> Db {
        let mut spec = json!({"engine": "mysql", "server": "s1", "image": {"name": "a"}, "replication": {}});
        spec.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
        api::json::from_value(spec).unwrap()
    }

    #[test]
    fn only_changes_that_a_running_engine_applies_are_confirmed() {
        let before = db(json!({}));
        let subject = |fields| Subject::of_change(Some(&before), &db(fields));
        assert_eq!(subject(json!({"limits": {"cpu": 500}, "databases": ["a"]})), Some(Subject::Settings(Fallback::of(&before))));
        assert_eq!(subject(json!({"databases": ["a"]})), Some(Subject::Access));
        assert_eq!(subject(json!({"settings": {"a": "1"}, "stopped": true})), None);
        assert_eq!(subject(json!({"replica": "s2"})), None);
        assert_eq!(Subject::of_change(None, &before), None);
    }

    #[test]
    fn a_new_instance_falls_back_to_the_setting_that_cannot_change() {
        let subject = Subject::of_change(None, &db(json!({"settings": {"a": "1", "lower_case_table_names": "1"}}))).unwrap();
        assert_eq!(subject.fallback().unwrap().settings.keys().collect::<Vec<_>>(), [TABLE_NAME_CASE]);
    }

    #[test]
    fn a_fallback_has_no_key_and_keeps_only_an_unchanged_certificate() {
        let with = |certificate: &str| {
            db(json!({"tls": {"mode": "on", "custom": {"certificate": certificate, "key": {"sealed": "KEY"}}}}))
        };
        let fallback = Fallback::of(&with("old"));
        assert!(!serde_json::to_string(&fallback).unwrap().contains("KEY"));
        assert_eq!(fallback.applied_to(with("old")), with("old"));
        assert_eq!(fallback.applied_to(with("new")).tls.custom, None);
    }
}
