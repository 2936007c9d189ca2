//! Gives the [inventory of data](plan::storage::inventory) what only the manager knows: the claims and PersistentVolumes of
//! Kubernetes, the directories of stacks, conflicts, and the results of backups.

use api::{
    ClusterState, Name,
    object::{ObjectKind, ObjectRef},
    project::{ProjectId, ProjectScope},
    resource::{Backup, Kind, Manifest, Record, Spec},
    stack::directories::StackDirectory,
    view::VolumeView,
};
use cluster::CachedState;
use kubemap::{
    claims::{Backing, Claim, PersistentVolume},
    status::Snapshot,
};
use plan::storage::{
    conflicts,
    inventory::{Inventory, References, Tie, volume_names},
};
use std::collections::BTreeSet;

/// Returns the inventory. It is complete for the data in `scope`.
pub fn inventory(cached: &CachedState, scope: ProjectScope) -> Inventory<'_> {
    let (state, mut references) = (&cached.state, References::default());
    let mut projects = vec![scope.project()];
    if scope == ProjectScope::All {
        projects.extend(state.projects.all().map(|project| project.id).filter(|id| *id != scope.project()));
    }
    // The deletion of a project covers all of its data.
    for project in projects.into_iter().filter(|id| state.projects.get(*id).is_none_or(|own| !own.deleting)) {
        add_claims(&mut references, state, project);
    }
    let copies = Vec::from_iter(volume_names(state, scope).into_iter().filter(|name| name.contains("_dir")));
    for (stack, list) in scope.entries(&cached.stack_directories) {
        for volume in copies.iter().filter(|volume| stack.project().owns(volume)) {
            if list.directories.iter().any(|one| one.host.is_none() && directory_owner(volume, one).is_some()) {
                references.add(volume, Tie::Declares, ObjectRef::new(ObjectKind::Stack, stack));
            }
        }
    }
    for conflict in conflicts::active(state) {
        for volume in &conflict.volumes {
            references.add(volume, Tie::Holds, ObjectRef::new(ObjectKind::Server, &conflict.server));
        }
    }
    for (name, status) in scope.entries(&cached.backups) {
        let record = name.parse::<Name>().ok().and_then(|name| state.records.get(Kind::Backup, &name));
        let is_current =
            record.is_some_and(|record| matches!(&record.spec, Spec::Backup(spec) if status.of == backup_identity(record, spec)));
        references.backups.extend(status.saved.filter(|_| is_current).map(|saved| (name.clone(), saved)));
    }
    Inventory::new(state, references)
}

/// Returns the volumes that nothing owns or retains, which are the ones that a prune covers.
pub fn unowned_volumes(cached: &CachedState, scope: ProjectScope) -> Vec<VolumeView> {
    let pieces = inventory(cached, scope).list(scope).into_iter().filter(|piece| piece.is_volume() && piece.owners.is_empty());
    let unowned = BTreeSet::from_iter(pieces.map(|piece| (piece.name, piece.server)));
    let names = BTreeSet::from_iter(unowned.iter().map(|(name, _)| name));
    let views = names.into_iter().flat_map(|name| admit::volume::views_named(&cached.state, name));
    views.filter(|view| unowned.contains(&(view.name.clone(), view.server.clone()))).collect()
}

/// Returns the text by which a backup's status names the backup, the saved object and the repository that it describes.
pub(crate) fn backup_identity(record: &Record, spec: &Backup) -> String {
    format!("{} {} {}", record.created.0, spec.subject, spec.to)
}

/// Adds the claims of a project, and the PersistentVolumes that have its volumes.
fn add_claims(references: &mut References, state: &ClusterState, project: ProjectId) {
    let namespace = state.projects.name_of(project).unwrap_or(api::project::DEFAULT);
    let snapshot = Snapshot { state, project, namespace, now: cluster::clock::now() };
    for claim in Claim::all(snapshot).filter(|claim| claim.is_bound) {
        let tie = if claim.keeps_data(snapshot) { Tie::Retains } else { Tie::Claims };
        references.add(&claim.volume, tie, manifest(kubeobject::Kind::PersistentVolumeClaim, &claim.name, project));
    }
    for one in PersistentVolume::all(snapshot) {
        if let Backing::Volume(volume) = one.backing()
            && project.owns(&volume)
        {
            let tie = if one.is_retained() { Tie::Retains } else { Tie::Declares };
            references.add(&volume, tie, manifest(kubeobject::Kind::PersistentVolume, one.name(), ProjectId::DEFAULT));
        }
    }
}

fn manifest(kind: kubeobject::Kind, name: &str, project: ProjectId) -> ObjectRef {
    let record = Manifest::record_name(kind.record_key(), name).ok().and_then(|local| local.stored(project).ok());
    ObjectRef::new(Kind::Manifest, record.as_ref().map_or(name, Name::as_str))
}

/// Returns the start of a volume's name, if the rest is what a Compose project appends for this directory.
pub(crate) fn directory_owner<'a>(volume: &'a str, directory: &StackDirectory) -> Option<&'a str> {
    // The name of a path with other characters than these ends with a hash.
    let is_kept = |c: char| c.is_ascii_alphanumeric() || "_-".contains(c);
    let is_plain = directory.path.chars().all(|c| is_kept(c) || c == '/');
    let name = volume.rsplit_once('-').filter(|_| !is_plain).map_or(volume, |(head, _)| head);
    let separator = if directory.path.is_empty() { "" } else { "_" };
    name.strip_suffix(&format!("_dir{separator}{}", directory.path.replace(|c| !is_kept(c), ".")))
}
