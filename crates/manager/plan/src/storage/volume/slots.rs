//! Finds the slots of a job that mount a volume.

use api::{
    ClusterState,
    plan::{Owner, Placement},
    spec::{JobSpec, PodTemplate},
    volume::anonymous::Slot,
};

/// Returns the slot that mounts a volume as its own or as a substitute.
pub fn slot_of(job: &JobSpec, template: &PodTemplate, volume: &str) -> Option<u32> {
    if let Some(substitute) = job.claimed.substitutes.iter().find(|one| one.volume == volume) {
        return Some(substitute.slot);
    }
    let slot = Slot::from_volume_name(volume).filter(|slot| slot.job == job.name.as_str())?;
    let is_replaced = job.claimed.in_slot(slot.number).next().is_some()
        && job.slot_volumes(template, slot.number).values().all(|own| own != volume);
    (!is_replaced).then_some(slot.number)
}

/// Whether a slot mounts a volume with this template.
pub fn is_in_slot(job: &JobSpec, template: &PodTemplate, slot: u32, volume: &str) -> bool {
    template.volumes().any(|own| own == volume) || slot_of(job, template, volume) == Some(slot)
}

/// Returns the instances that mount a volume, including those that are stopping.
pub fn instances<'a>(state: &'a ClusterState, volume: &'a str) -> impl Iterator<Item = (Owner<'a>, &'a Placement)> {
    crate::workload::workloads(state).flat_map(move |workload| {
        let mounts = move |one: &&Placement| match (workload.job(), workload.template_of(one)) {
            (Some(job), Some(template)) => is_in_slot(job, template, one.slot, volume),
            (_, template) => template.is_some_and(|template| template.volumes().any(|own| own == volume)),
        };
        workload.placements().iter().filter(mounts).map(move |one| (workload.owner(), one))
    })
}
