//! Finds the finished promotions and restores from which a run derives the tags of [`plan::backup::lineage`].

use super::BackupContext;
use api::{
    backup::{Outcome, ResticSnapshot},
    operation::{OperationKind, OperationState, OperationView},
    primitives::name::database_volume,
    resource::Kind,
};
use cluster::CachedState;
use plan::backup::lineage::{self, PromotionResult, Promotions, Writer};
use serde::Deserialize as _;
use serde_json::Value;

/// The field that a restore adds to its outcome in the operation's result if it has put the backup's whole subject in place.
pub const SETTLED_FIELD: &str = "settled";

/// Returns the tags for the restore point that a run adds to these snapshots.
pub fn tags(job: &BackupContext, snapshots: &[ResticSnapshot]) -> Vec<String> {
    let cached = job.cluster().cached();
    // Only the restore in the status counts, because an earlier one may have used another repository.
    let last = job.status_in(&cached).restore.map(|outcome| outcome.at);
    let is_settled = succeeded(&cached, OperationKind::Restore, job.name.as_str())
        .into_iter()
        .filter_map(|view| value_of(view)?.get(0))
        .filter(|outcome| outcome.get(SETTLED_FIELD).is_some())
        .any(|outcome| Outcome::deserialize(outcome).is_ok_and(|outcome| Some(outcome.at) == last));
    lineage::tags(snapshots, Writer { series: &job.series(), created: job.created, is_settled }, &promotions(&cached))
}

fn promotions(cached: &CachedState) -> Vec<Promotions> {
    let mut all = Vec::new();
    for record in cached.state.records.of_kind(Kind::Db) {
        let mut finished = Vec::new();
        for view in succeeded(cached, OperationKind::DbPromotion, record.name.as_str()) {
            let result = value_of(view).and_then(|value| PromotionResult::deserialize(value).ok());
            finished.push((view.finished.unwrap_or(view.started), result));
        }
        all.push(Promotions { volume: database_volume(&record.name), created: record.created, finished });
    }
    all
}

fn succeeded<'a>(cached: &'a CachedState, kind: OperationKind, target: &str) -> Vec<&'a OperationView> {
    let views = cached.operations.values().map(|operation| &operation.view);
    views.filter(|view| view.kind == kind && view.state == OperationState::Succeeded && view.target.name == target).collect()
}

fn value_of(view: &OperationView) -> Option<&Value> {
    view.result.as_ref()?.value.as_ref()
}
