//! Chooses among the PersistentVolumes that match a claim.

use api::Name;
use api::spec::PlacementRules;
use plan::storage::inventory::holders;
use plan::storage::volume::{accessible_from, external};

use super::supply::{candidates, class_of};
use super::{Backing, Claim, ClaimTemplate, PersistentVolume, TemplateSlot, named_claims};
use crate::compile::{self, Input};
use crate::snapshot::{Snapshot, Stored};

/// The first pod that is to mount a claim.
struct Consumer {
    rules: PlacementRules,
    /// The pod's claims.
    together: Vec<String>,
    /// The claims from the same template of a StatefulSet.
    peers: Vec<String>,
}

impl Consumer {
    fn find(snapshot: Snapshot<'_>, claim: &str) -> Option<Self> {
        let (workload, together, peers) = if let Some(slot) = TemplateSlot::of_claim(snapshot, claim) {
            let templates = ClaimTemplate::all(snapshot, slot.template.set);
            let together = templates.iter().map(|template| template.slot(slot.number).claim_name()).collect();
            let peers = Claim::all(snapshot).map(|one| one.name).filter(|name| slot.template.slot_of(name).is_some());
            (slot.template.set, together, peers.collect())
        } else {
            let names =
                |stored: Stored<'_>| Vec::from_iter(named_claims(stored.kind, &stored.manifest.document).map(str::to_owned));
            let workload = snapshot.all_manifests().find(|stored| names(*stored).iter().any(|name| name == claim))?;
            (workload, names(workload), Vec::new())
        };
        let (kind, name, document) = (workload.kind, workload.manifest.name(), &*workload.manifest.document);
        let job = compile::compile(&Input { kind, name, namespace: snapshot.namespace, document }).ok()?.job?;
        Some(Self { rules: job.definition.placement, together, peers })
    }
}

/// Returns the only servers that can mount each of these claims.
fn servers_of_claims(snapshot: Snapshot<'_>, names: &[String]) -> Vec<Vec<Name>> {
    let bound = names.iter().filter_map(|name| Claim::find(snapshot, name)).filter(|claim| claim.is_bound);
    bound.filter_map(|claim| servers_of_volume(snapshot, &claim.volume)).collect()
}

fn servers_of_volume(snapshot: Snapshot<'_>, volume: &str) -> Option<Vec<Name>> {
    match snapshot.state.volumes.get(volume) {
        Some(record) => accessible_from(snapshot.state, record),
        None => Some(Vec::from_iter(holders(snapshot.state, volume).into_iter().cloned())).filter(|all| !all.is_empty()),
    }
}

/// Chooses the PersistentVolume for a waiting claim: the smallest that its pod can reach, on the server with the fewest of its peers.
pub fn choose_volume<'a>(snapshot: Snapshot<'a>, claim: &Claim<'_>) -> Option<PersistentVolume<'a>> {
    let all = candidates(snapshot, &claim.name, claim.spec);
    let is_chosen = |volume: &PersistentVolume<'_>| !volume.is_free() || claim.spec["volumeName"] == volume.name();
    if all.first().is_none_or(is_chosen) {
        return all.first().copied();
    }
    let waits = class_of(snapshot, claim.spec).1["volumeBindingMode"] == "WaitForFirstConsumer";
    let Some(consumer) = Consumer::find(snapshot, &claim.name) else {
        return all.into_iter().filter(|_| !waits).min_by_key(|volume| volume.capacity());
    };
    let (together, peers) = (servers_of_claims(snapshot, &consumer.together), servers_of_claims(snapshot, &consumer.peers));
    let ranked = all.into_iter().map(|volume| {
        let servers = match volume.backing() {
            Backing::Directory(directory) => Some(external::servers(snapshot.state, &directory)),
            Backing::Volume(name) => servers_of_volume(snapshot, &name),
            Backing::Unknown => None,
        };
        let is_open =
            |name: &Name| servers.as_ref().is_none_or(|own| own.contains(name)) && together.iter().all(|one| one.contains(name));
        let open = snapshot
            .state
            .servers
            .values()
            .filter(|server| is_open(&server.name) && plan::allows_server(&consumer.rules, server));
        let crowd = open.map(|server| peers.iter().filter(|one| one.contains(&server.name)).count()).min();
        ((crowd.is_none(), crowd, volume.capacity()), volume)
    });
    ranked.filter(|((is_unreachable, ..), _)| !(*is_unreachable && waits)).min_by_key(|(rank, _)| *rank).map(|(_, volume)| volume)
}
