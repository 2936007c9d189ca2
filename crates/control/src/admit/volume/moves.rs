//! Admission of moves of volumes. The containers and instances that mount a volume move with it.

use crate::admit::{container, place, references, transfer};
use api::{
    Error, Name, Result, Snapshot, Timestamp,
    plan::{ContainerPlan, Owner, Placement},
    transfer::{InstanceFiles, TransferRequest},
    volume::{Departure, Move, request::MoveVolume},
};
use plan::volume::{Group, relocated, users};
use std::sync::Arc;

/// The cluster with a move begun.
pub fn begin(snapshot: &Snapshot, name: &str, asked: &MoveVolume, now: Timestamp) -> Result<Snapshot> {
    let (group, to, mut next) = (plan::volume::group(snapshot, name), &asked.to, snapshot.clone());
    container::present(snapshot, to)?;
    transfer::enough(asked.bandwidth)?;
    if plan::volume::is_shared(snapshot, name) {
        return Err(Error::usage(format!("volume {name} is shared, so it needs no move")));
    }
    if asked.adopt {
        return adopt(snapshot, &group, to);
    }
    let from = super::recorded(snapshot, name, now)?.holder;
    let from = from.ok_or_else(|| Error::conflict(format!("volume {name} has no data to move until a container mounts it")))?;
    super::reachable(snapshot, name, &from)?;
    for member in &group {
        let mut volume = super::recorded(snapshot, member, now)?;
        if volume.holder.as_ref() != Some(&from) {
            return Err(Error::conflict(format!("volume {member} is mounted together with {name}, and is not on {from}")));
        }
        if super::named(snapshot, member).iter().any(|view| view.server.as_ref() == Some(to)) {
            return Err(Error::conflict(format!("server {to} has another volume {member}")));
        }
        (volume.moving, volume.move_error) =
            (Some(Move { id: now.0, to: to.clone(), bandwidth: asked.bandwidth, pause: None }), None);
        next.volumes.insert(member.clone(), Arc::new(volume));
    }
    let request =
        TransferRequest { server: Some(to.clone()), moves: true, skip_binds: asked.skip_binds, ..TransferRequest::default() };
    for owner in users(snapshot, &group) {
        references::unowned(snapshot, owner.name().as_str())?;
        if let Some(spec) = snapshot.containers.get(owner.name()).filter(|_| instance(snapshot, owner).is_some()) {
            transfer::unlocked(snapshot, spec.name.as_str())?;
            transfer::portable(snapshot, &transfer::draft(snapshot, spec, &request, now)?)?;
        }
    }
    switched(&next, &group, to, now).map(|_| next)
}

fn adopt(snapshot: &Snapshot, group: &Group, to: &Name) -> Result<Snapshot> {
    match group.iter().find(|name| !plan::volume::strays(snapshot, name).contains(&to)) {
        Some(name) => {
            Err(Error::conflict(format!("volume {name} can be adopted only if {to} has its data, and its holder has none")))
        }
        None => Ok(plan::volume::adopted(snapshot, group, to)),
    }
}

/// Says so if the holder of a volume has no data, and another server has.
pub fn astray(snapshot: &Snapshot, name: &str) -> Option<Error> {
    let server = *plan::volume::strays(snapshot, name).first()?;
    let error = Error::conflict(format!("the holder of volume {name} has no data, and {server} has a volume of that name"));
    Some(error.hint(format!("if that is the data: roost volume move {name} {server} --adopt")))
}

fn instance<'a>(snapshot: &'a Snapshot, owner: Owner<'_>) -> Option<&'a Placement> {
    if let Owner::Container(name) = owner { transfer::instance(snapshot, name) } else { None }
}

/// The lone containers that move with a group. They keep their writable layers and logs.
pub fn containers(snapshot: &Snapshot, group: &Group) -> Vec<InstanceFiles> {
    let files = |owner: Owner<'_>| {
        let containers =
            snapshot.containers.get(owner.name())?.template.containers.iter().map(|one| (one.name.clone(), one.kind));
        Some(InstanceFiles {
            id: instance(snapshot, owner)?.id,
            containers: containers.collect(),
            volumes: Default::default(),
            moves: true,
        })
    };
    users(snapshot, group).into_iter().filter_map(files).collect()
}

/// The cluster after a move. Refused if a container or job finds no room on the target. Containers keep their ids, by which their
/// files are found.
pub fn switched(snapshot: &Snapshot, group: &Group, to: &Name, now: Timestamp) -> Result<Snapshot> {
    let mut next = relocated(snapshot, group, to, Departure::Moved);
    for owner in users(snapshot, group) {
        let name = owner.name();
        let planned = |next: &Snapshot| Ok::<_, Error>(instance(&plan::apply(next, &place(next, name, now)?), owner).cloned());
        let plan = |placement| Arc::new(ContainerPlan { placement, waiting: Vec::new() });
        let Some((new, old)) = planned(&next)?.zip(instance(snapshot, owner)) else { continue };
        let reason = format!("moved from {} with its volumes", old.server);
        next.container_plans
            .insert(name.clone(), plan(Some(Placement { id: old.id, leases: old.leases.clone(), reason, ..new })));
        // The planner keeps those of its addresses that are valid on the target.
        let settled = plan(planned(&next)?);
        next.container_plans.insert(name.clone(), settled);
    }
    Ok(next)
}
