//! Finds the finished promotions and restores from which a run derives the tags of [`plan::backup::lineage`].

use super::BackupContext;
use api::{
    backup::ResticSnapshot,
    operation::{OperationKind, OperationState, OperationView},
    primitives::name::database_volume,
    resource::Kind,
};
use cluster::CachedState;
use plan::backup::lineage::{self, PromotionResult, Promotions};
use serde::Deserialize as _;
use serde_json::Value;

/// The field that a restore adds to its outcome in the operation's result if it has put one of several clusters' data in place.
pub const SETTLED_FIELD: &str = "settled";

/// Returns the tags for the restore point that a run adds to these snapshots.
pub fn tags(job: &BackupContext, snapshots: &[ResticSnapshot]) -> Vec<String> {
    let cached = job.cluster().cached();
    // An earlier restore may have used another repository. The status is reset when the repository changes.
    let is_settled = job.status_in(&cached).restore.is_some()
        && succeeded(&cached, OperationKind::Restore, job.name.as_str())
            .into_iter()
            .filter_map(value_of)
            .any(|outcomes| outcomes[0][SETTLED_FIELD] == Value::Bool(true));
    lineage::tags(snapshots, &job.series(), &promotions(&cached), is_settled)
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
