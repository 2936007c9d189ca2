//! Protects the objects that Kubernetes manifests own, and decides when the volume of a claim can be deleted.

use api::{
    ClusterState, Error, Name, Result,
    object::{ObjectKind, ObjectRef},
    plan::Placement,
    project::ProjectId,
    resource::Kind,
    spec::JobSpec,
    volume::anonymous::Slot,
};
use plan::storage::volume::{mounting, slots};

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

/// Whether `user` is a job of a manifest that names a volume, but starts no instance with it: it has ended, has been scaled below
/// the slot that mounts it, or has lost its claim.
pub fn is_idle_user(state: &ClusterState, user: &Name, volume: &str) -> bool {
    let Some(job) = state.jobs.get(user) else { return false };
    let first_slot = slots::slot_of(job, &job.template, volume).unwrap_or(1);
    job.claimed.unavailable.contains(volume)
        || owner_of(state, &ObjectRef::new(ObjectKind::Job, user)).is_some()
            && ((!job.placement.global && job.count < first_slot) || has_ended(state, job))
}

fn has_ended(state: &ClusterState, job: &JobSpec) -> bool {
    plan::task_status(state, job).is_some_and(|status| status.ended.is_some())
}

/// Whether a workload wants an instance that mounts a volume.
pub fn is_needed(state: &ClusterState, volume: &str) -> bool {
    mounting(state, volume).any(|(user, _)| !is_idle_user(state, user.name(), volume))
}

/// Whether an instance may have a volume mounted. That includes one that is stopping or has ended, for which its agent keeps the
/// volume.
pub fn is_mounted(state: &ClusterState, volume: &str) -> bool {
    // The template of a deleted job is unknown, so each of its instances on a server with the volume counts.
    let (servers, slot) = (plan::storage::inventory::holders(state, volume), Slot::from_volume_name(volume));
    let may_mount = |job: &Name, one: &Placement| match slot.filter(|slot| slot.job == job.as_str()) {
        Some(slot) => slot.number == one.slot,
        None => servers.contains(&one.server) || (servers.is_empty() && slot.is_none()),
    };
    let mut deleted = ProjectId::of(volume).entries(&state.job_plans).filter(|(name, _)| !state.jobs.contains_key(*name));
    deleted.any(|(job, plan)| plan.placements.iter().any(|one| may_mount(job, one)))
        || slots::instances(state, volume).next().is_some()
}
