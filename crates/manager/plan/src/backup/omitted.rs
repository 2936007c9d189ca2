//! Warns about data and dependencies that a backed-up object needs, but that the backup does not save.

use super::{contents::Part, job};
use api::{
    ClusterState, Name,
    backup::{PROOF_LABEL, Subject, contents::Contents},
    error::sanitise_message,
    object::{ObjectKind, ObjectRef},
    plan::Owner,
    resource::{Kind, Share, Spec},
    spec::{ContainerTemplate, Mount, PodTemplate},
    volume::anonymous::Slot,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

/// The maximum number of warnings per run. Warnings are stored in the backup's status, whose size is limited.
const WARNINGS_MAX: usize = 50;
/// The directory of a share that holds the volumes which were added to it.
const SHARE_VOLUMES_DIR: &str = ".volumes";

/// Returns the warnings for a backup run that saves `parts`.
pub fn warnings(state: &ClusterState, subject: &Subject, parts: &BTreeMap<Name, Part>) -> Vec<String> {
    let containers = state.containers.iter().map(|(name, spec)| (Owner::Container(name), spec.template.as_ref()));
    let jobs = state.jobs.keys().filter_map(|name| Some((Owner::Job(name), job::template(state, name)?.as_ref())));
    let mut all = Vec::new();
    let workers = state.servers.values().filter(|server| server.worker && *subject == Subject::Cluster);
    all.extend(workers.map(|server| format!("the data on the worker {} is not saved: give it a backup of its own", server.name)));
    for (owner, template) in containers.chain(jobs) {
        let is_covered = match subject {
            Subject::Cluster => !state.owners.contains_key(owner.name()) && !template.labels.contains_key(PROOF_LABEL),
            one => *one == as_subject(owner),
        };
        if !is_covered {
            continue;
        }
        let servers = crate::storage::volume::servers_of(state, owner);
        let is_saved = |volume: &str| {
            let has = |(server, part): (&Name, &Part)| {
                part.contents.volumes.contains(volume) && (servers.contains(server) || state.volumes.contains_key(volume))
            };
            parts.iter().any(has)
        };
        all.extend(unsaved_data(state, owner, template, is_saved));
        if *subject != Subject::Cluster {
            all.extend(dependencies(state, owner, template));
        }
    }
    truncate(all)
}

/// Returns the shares that hold any of these volumes.
pub fn shares<'a>(state: &'a ClusterState, volumes: &BTreeSet<String>) -> BTreeMap<&'a Name, &'a Share> {
    let sources = volumes.iter().filter_map(|name| state.volumes.get(name)?.storage.source.as_ref());
    let share = |name: &'a Name| match &state.records.get(Kind::Share, name)?.spec {
        Spec::Share(share) => Some((name, share)),
        _ => None,
    };
    sources.filter_map(share).collect()
}

/// Whether a mount point, given relative to a share's directory, is in one of these volumes or covers one.
pub fn hides_data(share: &Name, mount_point: &str, volumes: &BTreeSet<String>) -> bool {
    let point = Path::new(mount_point);
    let overlaps = |directory: PathBuf| point.starts_with(&directory) || directory.starts_with(point);
    volumes.contains(share.as_str()) || volumes.iter().any(|name| overlaps(Path::new(SHARE_VOLUMES_DIR).join(name)))
}

/// Returns a warning for each item that a server could not save.
pub fn skipped(server: &Name, contents: &Contents) -> Vec<String> {
    let describe = |item: &String| format!("{} on {server} is not saved", api::backup::contents::describe(item));
    contents.skipped.iter().map(describe).collect()
}

/// Truncates a list of warnings so that it fits into the backup's status.
pub fn truncate(mut warnings: Vec<String>) -> Vec<String> {
    if warnings.len() > WARNINGS_MAX {
        let more = warnings.split_off(WARNINGS_MAX).len();
        warnings.push(format!("there are {more} more warnings like these"));
    }
    warnings
}

fn as_subject(owner: Owner<'_>) -> Subject {
    match owner {
        Owner::Container(name) => Subject::Container(name.clone()),
        Owner::Job(name) => Subject::Job(name.clone()),
    }
}

/// Returns one warning for each mount, device or volume of a container or job whose data is not in the restore point.
pub fn unsaved_data(
    state: &ClusterState,
    owner: Owner<'_>,
    template: &PodTemplate,
    is_saved: impl Fn(&str) -> bool,
) -> Vec<String> {
    let mut places = BTreeSet::new();
    for member in &template.containers {
        let binds = member.mounts.iter().filter(|mount| mount.source.starts_with('/'));
        places.extend(binds.map(|mount| format!("the bind mount {}:{}", mount.source, mount.target)));
        places.extend(member.rights.devices.iter().map(|device| format!("the device {}", device.source)));
        places.extend(member.copied_volumes.iter().map(|copy| format!("the volume {} from {}", copy.path, copy.from)));
        let unsaved = anonymous_volumes(state, owner, member).into_iter().filter(|mount| !is_saved(&mount.source));
        places.extend(unsaved.map(|mount| format!("the anonymous volume {}", mount.target)));
    }
    places.extend(template.volumes().filter(|volume| !is_saved(volume)).map(|volume| format!("the volume {volume}")));
    places.into_iter().map(|place| sanitise_message(format!("{place} of {} is not saved", as_subject(owner)))).collect()
}

/// Returns the anonymous volumes that a job's instances should have. An instance started by an earlier release keeps that data in
/// its writable layer instead, which is not saved. The list is empty for a standalone container, whose writable layer is saved.
fn anonymous_volumes(state: &ClusterState, owner: Owner<'_>, member: &ContainerTemplate) -> Vec<Mount> {
    let Owner::Job(name) = owner else { return Vec::new() };
    let image = state.images.values().find(|image| member.image.digest.as_ref() == Some(&image.digest));
    let declared = image.map(|image| image.config.volumes.as_slice()).unwrap_or_default();
    let mounts = |number: u32| {
        let slot = Slot { job: name.as_str(), number };
        let substitutes = state.jobs.get(name).into_iter().flat_map(move |spec| spec.claimed.in_slot(number));
        let mut mounts = slot.mounts(member, declared);
        for substitute in substitutes {
            let replaced = mounts.iter_mut().filter(|mount| mount.source == slot.volume(&substitute.source));
            replaced.for_each(|mount| mount.source.clone_from(&substitute.volume));
        }
        mounts
    };
    job::homes(state, name).into_keys().flat_map(mounts).collect()
}

/// Returns a warning for each network, container or job that must exist before this container or job can be restored. The
/// parts of its own stack are left out, because a deployment creates them together.
fn dependencies(state: &ClusterState, owner: Owner<'_>, template: &PodTemplate) -> Vec<String> {
    let workloads = [ObjectKind::Job, ObjectKind::Container, Kind::Db.into()];
    let stack_of = |kinds: &[ObjectKind], name: &str| {
        let owner_of = |kind: &ObjectKind| state.metadata.get(&ObjectRef::new(*kind, name).path())?.owner.as_ref();
        kinds.iter().filter_map(owner_of).find(|owner| owner.kind == ObjectKind::Stack)
    };
    let own = stack_of(&workloads, owner.name().as_str());
    let is_outside = |kinds: &[ObjectKind], name: &str| own.is_none() || stack_of(kinds, name) != own;
    let networks = template.attachments.iter().filter(|one| is_outside(&[Kind::Network.into()], one.network.as_str()));
    let networks = networks.map(|attachment| format!("the network {}", attachment.network));
    let earlier = template.after.iter().filter(|after| is_outside(&workloads, after.name.as_str()));
    let earlier = earlier.map(|after| format!("the container or job {}", after.name));
    let subject = as_subject(owner);
    networks
        .chain(earlier)
        .map(|needed| format!("{needed} is not saved, and must exist before {subject} can be restored"))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mount_concerns_the_whole_share_and_the_volume_that_it_overlaps() {
        let share = Name::parse("share", "media").unwrap();
        let hides = |point: &str, volume: &str| hides_data(&share, point, &[volume.to_owned()].into());
        assert!(hides("photos", "media") && hides(SHARE_VOLUMES_DIR, "films"));
        assert!(hides(&format!("{SHARE_VOLUMES_DIR}/films/old"), "films"));
        assert!(!hides("photos", "films") && !hides(&format!("{SHARE_VOLUMES_DIR}/films2"), "films"));
    }
}
