//! The effects of a server's loss on volumes, shares, pools and images.

use super::{effect::Effect, rehearsal::Rehearsal};
use crate::storage::{
    inventory::{Inventory, PieceKind, References, Tie},
    shared,
    volume::mounting,
};
use api::volume::{Volume, shared_health::StorageState};

const VOLUME: &str = "volume";

pub(super) fn effects(rehearsal: &Rehearsal<'_>) -> Vec<Effect> {
    let state = rehearsal.before;
    let recorded =
        state.volumes.values().filter(|volume| !volume.deleting).filter_map(|volume| recorded_volume(rehearsal, volume));
    // The data of a database is judged with the database, which may have a replica.
    let reported = Inventory::new(state, References::default()).volumes_on(rehearsal.server).into_iter();
    let implicit = reported.filter(|piece| matches!(piece.kind, PieceKind::Volume | PieceKind::SlotVolume));
    let implicit = implicit.filter(|piece| !state.volumes.contains_key(&piece.name));
    let implicit = implicit.map(|piece| only_copy(rehearsal, &piece.name, piece.has_tie(Tie::Mounts)));
    recorded.chain(implicit).chain(shared_storage(rehearsal)).chain(images(rehearsal)).collect()
}

fn only_copy(rehearsal: &Rehearsal<'_>, name: &str, is_mounted: bool) -> Effect {
    let reason = format!("its only copy is on {}", rehearsal.server);
    if !is_mounted {
        return Effect::outage(VOLUME, name, format!("{reason}; nothing mounts it"))
            .fix("make sure that it has a backup, or delete it");
    }
    Effect::outage(VOLUME, name, reason).fix("give it copies; with only a backup, it is down until you restore it")
}

fn recorded_volume(rehearsal: &Rehearsal<'_>, volume: &Volume) -> Option<Effect> {
    let (name, server) = (&volume.name, rehearsal.server);
    let is_mounted = || mounting(rehearsal.before, name).next().is_some();
    if rehearsal.loses_lease(volume) && is_mounted() {
        let effect = Effect::outage(VOLUME, name, "its lease needs the manager, or else every server with a copy");
        return Some(effect.fix("keep its copies on other servers than the manager's"));
    }
    if volume.holder.as_ref() != Some(server) {
        return volume
            .copies
            .contains_key(server)
            .then(|| Effect::degraded(VOLUME, name, format!("it loses its copy on {server}")));
    }
    let has_copy = volume.copies.iter().any(|(other, taken)| taken.is_some() && rehearsal.survives(other));
    Some(match rehearsal.failovers.get(name) {
        Some(Ok(chosen)) => Effect::degraded(
            VOLUME,
            name,
            format!("it fails over to {}, and loses up to {} of writes", chosen.server, chosen.loss),
        ),
        Some(Err(error)) => Effect::outage(VOLUME, name, error.message.clone()).maybe_fix(error.hint.clone()),
        None if !has_copy => only_copy(rehearsal, name, is_mounted()),
        None if rehearsal.loses_manager() => Effect::outage(VOLUME, name, "it has a copy, but only the manager can fail it over")
            .fix(format!("move it off the manager's server: roost volume move {name} <server>")),
        None => Effect::degraded(VOLUME, name, "it has a copy, and fails over once something mounts it"),
    })
}

fn shared_storage(rehearsal: &Rehearsal<'_>) -> Vec<Effect> {
    let server = rehearsal.server;
    let mut all = Vec::new();
    for (record, _) in shared::sources(rehearsal.before) {
        let Some(health) = shared::health(&rehearsal.after, record) else { continue };
        let Some(part) = health.parts.iter().find(|part| part.server == *server) else { continue };
        let (kind, what) = (record.spec.kind().as_str(), format!("{server}:{} ({})", part.path, part.role));
        all.push(match health.state {
            StorageState::Down => {
                Effect::outage(kind, &record.name, format!("it is down without {what}")).maybe_fix(health.fix.clone())
            }
            _ => Effect::degraded(kind, &record.name, format!("it continues without {what}")),
        });
    }
    all
}

fn images(rehearsal: &Rehearsal<'_>) -> Vec<Effect> {
    let only = rehearsal.before.images.values().filter(|record| rehearsal.only_images.contains(record.digest.as_str()));
    let effects = only.map(|record| {
        let fix = match record.upstream() {
            Some(_) => format!("after the loss, pull it again: roost image pull {}", record.name),
            None => "add a server with free disk space, and the manager copies the image to it".to_owned(),
        };
        Effect::outage("image", &record.name, format!("its only copy is on {}", rehearsal.server)).fix(fix)
    });
    effects.collect()
}
