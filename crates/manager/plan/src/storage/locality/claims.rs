//! Finds the servers to which its claims tie the slot of a job.

use crate::storage::{
    inventory::holders,
    volume::{VolumeAffinity, accessible_from, slots::is_in_slot},
};
use api::{
    ClusterState,
    spec::{JobSpec, PodTemplate},
    volume::anonymous::Slot,
};

/// Returns the volumes that restrict the servers of a slot's next instance. Slot 0 stands for any slot without substitutes.
pub(crate) fn slot_affinities<'a>(
    state: &ClusterState,
    job: &'a JobSpec,
    template: &'a PodTemplate,
    slot: u32,
) -> Vec<VolumeAffinity<'a>> {
    let claimed = &job.claimed;
    let unavailable = claimed.unavailable.iter().filter(|volume| is_in_slot(job, template, slot, volume)).map(String::as_str);
    let mut sources = template.containers.iter().flat_map(|container| &container.slot_mounts);
    let unclaimed = sources.next().filter(|_| claimed.first_unclaimed.is_some_and(|first| slot >= first));
    let nowhere = unavailable.chain(unclaimed.map(|mount| mount.source.as_str()));
    let named = template.volumes().chain(claimed.in_slot(slot).map(|one| one.volume.as_str())).filter_map(|volume| {
        let servers = match state.volumes.get(volume) {
            Some(record) => accessible_from(state, record)?,
            // Another server would create an empty volume in place of that of the other job's slot.
            None => Slot::from_volume_name(volume)
                .map(|_| holders(state, volume).into_iter().cloned().collect::<Vec<_>>())
                .filter(|servers| !servers.is_empty())?,
        };
        Some(VolumeAffinity { volume, servers })
    });
    nowhere.map(|volume| VolumeAffinity { volume, servers: Vec::new() }).chain(named).collect()
}
