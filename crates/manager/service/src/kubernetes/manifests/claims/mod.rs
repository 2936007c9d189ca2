//! The life cycle of claims and PersistentVolumes: binding, growth, deletion and reclaiming.

mod binding;
mod deletion;
mod derived;
mod growth;
mod ids;
mod jobs;
mod steps;

pub(super) use binding::{BOUND_BY_CONTROLLER, Unbound, pool_storage, prepare_claim, substitute_volumes};
pub(super) use deletion::{check_nothing_retained, stage_condemned, stage_retention};
pub(super) use derived::stage_stored;
pub(super) use jobs::{stage_job, stage_jobs};
pub(super) use steps::Progress;

use ids::{claim_id, snapshot, volume_id};
