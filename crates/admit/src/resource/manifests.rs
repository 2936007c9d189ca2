//! Protects the objects that Kubernetes manifests own, and decides when the volume of a claim can be deleted.

use api::{
    ClusterState, Error, Name, Result,
    object::{ObjectKind, ObjectRef},
    plan::{Owner, Wanted},
    project::ProjectId,
    resource::Kind,
    volume::anonymous::Slot,
};
use plan::storage::volume::mounting;

/// Returns the manifest that an object names as its owner, and whether that still exists.
fn recorded_owner<'a>(state: &'a ClusterState, object: &ObjectRef) -> Option<(&'a ObjectRef, bool)> {
    let owner =
        state.metadata.get(&object.path())?.owner.as_ref().filter(|owner| owner.kind == ObjectKind::Other(Kind::Manifest))?;
    Some((owner, state.metadata.get(&owner.path()).is_some_and(|now| owner.uid == Some(now.uid))))
}

/// Returns the stored name of the existing manifest that owns an object.
pub fn owner_of(state: &ClusterState, object: &ObjectRef) -> Option<Name> {
    recorded_owner(state, object).filter(|(_, exists)| *exists)?.0.parsed_name()
}

/// Rejects a direct change to an object that a manifest owns.
pub fn check_not_owned(state: &ClusterState, object: &ObjectRef) -> Result<()> {
    let Some(owner) = owner_of(state, object) else { return Ok(()) };
    Err(Error::conflict(format!("{object} belongs to manifest {owner}, and changes with it"))
        .hint(format!("change it with kubectl; to remove it: {}", Kind::Manifest.command("delete", &owner))))
}

/// Whether a volume belonged to a claim that has been deleted.
pub fn is_released(state: &ClusterState, volume: &str) -> bool {
    recorded_owner(state, &ObjectRef::new(ObjectKind::Volume, volume)).is_some_and(|(_, exists)| !exists)
}

/// Whether `user` is a job of a manifest that names a volume, but has ended or has been scaled below the instances that mount it.
pub fn is_idle_user(state: &ClusterState, user: &Name, volume: &str) -> bool {
    let Some(job) = state.jobs.get(user) else { return false };
    let first_slot = Slot::from_volume_name(volume).map_or(1, |slot| slot.number);
    owner_of(state, &ObjectRef::new(ObjectKind::Job, user)).is_some()
        && ((!job.placement.global && job.count < first_slot)
            || plan::task_status(state, job).is_some_and(|status| status.ended.is_some()))
}

/// Whether a workload has or wants an instance that mounts a volume.
pub fn is_needed(state: &ClusterState, volume: &str) -> bool {
    mounting(state, volume).any(|(user, _)| !is_idle_user(state, user.name(), volume))
}

/// Whether an instance that is no longer wanted may still have a volume mounted.
pub fn is_unmounting(state: &ClusterState, volume: &str) -> bool {
    if let Some(slot) = Slot::from_volume_name(volume) {
        return state.job_plans.get(slot.job).is_some_and(|plan| plan.placements.iter().any(|one| one.slot == slot.number));
    }
    let is_scaled_away = |user: Owner<'_>| {
        let is_empty = state.jobs.get(user.name()).is_some_and(|job| job.count == 0);
        state.placements_of(user).iter().any(|one| is_empty || one.wanted != Wanted::Run)
    };
    // The template of a deleted job is unknown, so each of its instances on the volume's server counts.
    let holder = state.volumes.get(volume).and_then(|record| record.holder.as_ref());
    let mut deleted = ProjectId::of(volume).entries(&state.job_plans).filter(|(name, _)| !state.jobs.contains_key(*name));
    deleted.any(|(_, plan)| plan.placements.iter().any(|one| holder.is_none_or(|holder| *holder == one.server)))
        || mounting(state, volume).any(|(user, _)| is_scaled_away(user))
}
