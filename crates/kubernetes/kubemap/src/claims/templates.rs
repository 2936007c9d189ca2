//! The claim templates of StatefulSets, and the claim `<template>-<StatefulSet>-<ordinal>` of each slot.

use std::collections::BTreeSet;

use api::Name;
use api::plan::JobPlan;
use api::spec::JobSpec;
use api::volume::anonymous::Slot;
use kubeobject::Kind;
use plan::storage::inventory::holders;
use serde_json::{Value, json};

use super::{Claim, PersistentVolume, Supply, supply};
use crate::document::{entries, set, text, without_nulls};
use crate::names;
use crate::snapshot::{Snapshot, Stored};

/// One entry of `volumeClaimTemplates`.
#[derive(Clone)]
pub struct ClaimTemplate<'a> {
    pub(crate) snapshot: Snapshot<'a>,
    pub(crate) set: Stored<'a>,
    template: &'a Value,
    /// The stored name of the StatefulSet's job.
    pub job: Name,
    /// The source in the job's `slot_mounts`.
    pub(crate) source: String,
}

/// A claim template in one slot.
#[derive(Clone)]
pub struct TemplateSlot<'a> {
    pub template: ClaimTemplate<'a>,
    pub number: u32,
}

/// Returns each way to read a claim's name as a template, a StatefulSet and a slot number.
fn readings(claim: &str) -> impl Iterator<Item = (&str, &str, u32)> {
    let parts = claim.rsplit_once('-').and_then(|(both, ordinal)| {
        Some((both, ordinal.parse::<u32>().ok().filter(|number| number.to_string() == ordinal)?.checked_add(1)?))
    });
    parts
        .into_iter()
        .flat_map(|(both, number)| both.match_indices('-').map(move |(at, _)| (&both[..at], &both[at + 1..], number)))
}

/// Finds the volume of a claim that was stored without a binding when its StatefulSet was deleted.
pub(super) fn former_volume(snapshot: Snapshot<'_>, claim: &str) -> Option<String> {
    let candidates = readings(claim).filter_map(|(template, set, number)| {
        let job = names::job(Kind::StatefulSet, set).ok()?.stored(snapshot.project).ok()?;
        let volume = Slot { job: job.as_str(), number }.volume(names::object(template).ok()?.as_str());
        let is_known = snapshot.state.jobs.contains_key(&job) || snapshot.state.deleted_jobs.contains_key(&job);
        Some(((holders(snapshot.state, &volume).is_empty(), !is_known), volume))
    });
    candidates.min().map(|(_, volume)| volume)
}

impl<'a> ClaimTemplate<'a> {
    /// Returns the templates of the StatefulSet with this name.
    pub fn of_set(snapshot: Snapshot<'a>, name: &str) -> Vec<Self> {
        snapshot.manifest(Kind::StatefulSet, name).map(|set| Self::all(snapshot, set)).unwrap_or_default()
    }

    pub(crate) fn all(snapshot: Snapshot<'a>, set: Stored<'a>) -> Vec<Self> {
        let one = |template: &'a Value| {
            let job = names::job(Kind::StatefulSet, set.manifest.name()).ok()?.stored(snapshot.project).ok()?;
            Some(Self {
                snapshot,
                set,
                template,
                job,
                source: names::object(text(&template["metadata"]["name"])).ok()?.to_string(),
            })
        };
        entries(&set.spec()["volumeClaimTemplates"]).iter().filter_map(one).collect()
    }

    pub fn slot(&self, number: u32) -> TemplateSlot<'a> {
        TemplateSlot { template: self.clone(), number }
    }

    /// Returns the number of the slot whose claim has this name.
    pub fn slot_of(&self, claim: &str) -> Option<u32> {
        let is_own = |template: &str, set: &str| self.template["metadata"]["name"] == template && set == self.set.manifest.name();
        readings(claim).find(|(template, set, _)| is_own(template, set)).map(|(.., number)| number)
    }

    /// Whether a slot without a claim gets a volume of its own. Otherwise it waits until the manager has stored a claim for it.
    pub fn gives_own_volumes(&self) -> bool {
        matches!(supply(self.snapshot, "", &self.template["spec"]), Supply::Server | Supply::UnknownClass)
    }

    /// Whether its class keeps the data of deleted claims.
    pub fn retains(&self) -> bool {
        super::class_retains(self.snapshot, &self.template["spec"])
    }

    pub fn is_deleted_when_scaled(&self) -> bool {
        self.set.spec()["persistentVolumeClaimRetentionPolicy"]["whenScaled"] == "Delete"
    }

    pub(super) fn job_spec(&self) -> Option<&'a JobSpec> {
        self.snapshot.state.jobs.get(&self.job).map(AsRef::as_ref)
    }

    fn plan(&self) -> Option<&'a JobPlan> {
        self.snapshot.state.job_plans.get(&self.job).map(AsRef::as_ref)
    }

    /// Returns the slots that have used their own volume.
    pub fn used_slots(&self) -> BTreeSet<u32> {
        let mut all = BTreeSet::new();
        all.extend(self.plan().iter().flat_map(|plan| &plan.homes).map(|home| home.slot));
        all.extend(self.plan().iter().flat_map(|plan| &plan.placements).map(|one| one.slot));
        for report in self.snapshot.state.reports.values() {
            let volumes = report.usage.volumes.range(format!("{}.", self.job)..format!("{}/", self.job));
            all.extend(volumes.filter_map(|volume| Slot::from_volume_name(volume)).map(|slot| slot.number));
        }
        all.retain(|number| self.slot(*number).has_own_data());
        all
    }
}

impl<'a> TemplateSlot<'a> {
    /// Finds the slot of a stored StatefulSet that uses the claim with this name.
    pub fn of_claim(snapshot: Snapshot<'a>, claim: &str) -> Option<Self> {
        let mut templates = readings(claim).flat_map(|(_, set, _)| ClaimTemplate::of_set(snapshot, set));
        templates.find_map(|template| Some(template.slot(template.slot_of(claim)?)))
    }

    pub fn claim_name(&self) -> String {
        let ClaimTemplate { template, set, .. } = &self.template;
        format!("{}-{}-{}", text(&template["metadata"]["name"]), set.manifest.name(), self.number.saturating_sub(1))
    }

    /// Returns the stored name of the volume that the slot has without a substitute.
    pub fn own_volume(&self) -> String {
        Slot { job: self.template.job.as_str(), number: self.number }.volume(&self.template.source)
    }

    /// Returns the claim that the template describes.
    pub fn document(&self) -> Value {
        let ClaimTemplate { template, set: owner, .. } = &self.template;
        let metadata = json!({
            "name": self.claim_name(), "labels": template["metadata"]["labels"], "annotations": template["metadata"]["annotations"],
        });
        let kind = Kind::PersistentVolumeClaim.as_str();
        let mut claim = without_nulls(json!({"apiVersion": "v1", "kind": kind, "metadata": metadata, "spec": template["spec"]}));
        for (key, value) in owner.spec()["selector"]["matchLabels"].as_object().into_iter().flatten() {
            set(&mut claim, &["metadata", "labels", key.as_str()], value.clone());
        }
        claim
    }

    pub fn has_instance(&self) -> bool {
        self.template.plan().is_some_and(|plan| !plan.placements.in_slot(self.number).is_empty())
    }

    /// Whether the slot's own volume exists, or may exist on a server that has not reported it.
    pub fn has_own_data(&self) -> bool {
        let (state, template) = (self.template.snapshot.state, &self.template);
        if template.job_spec().is_some_and(|job| job.claimed.substitute(self.number, &template.source).is_some()) {
            return false;
        }
        let deleted = state.deleted_jobs.get(&template.job).filter(|_| template.plan().is_none());
        let mut homes = template
            .plan()
            .iter()
            .flat_map(|plan| &plan.homes)
            .chain(deleted.iter().flat_map(|job| &job.homes))
            .collect::<Vec<_>>();
        homes.retain(|home| home.slot == self.number && state.servers.contains_key(&home.server));
        self.has_instance()
            || homes.iter().any(|home| !state.reports.contains_key(&home.server))
            || !holders(state, &self.own_volume()).is_empty()
    }

    /// Whether a stored PersistentVolume has the slot's own volume.
    pub(super) fn is_taken(&self) -> bool {
        PersistentVolume::with_volume(self.template.snapshot, &self.own_volume()).is_some()
    }

    /// Whether no claim of the slot is stored, and a derived one can have the slot's own volume.
    pub fn may_be_derived(&self) -> bool {
        self.template.snapshot.manifest(Kind::PersistentVolumeClaim, &self.claim_name()).is_none() && !self.is_taken()
    }

    pub fn derived_claim(&self) -> Claim<'a> {
        Claim {
            name: self.claim_name(),
            spec: &self.template.template["spec"],
            volume: self.own_volume(),
            persistent_volume: None,
            is_stored: false,
            is_bound: true,
            is_terminating: false,
        }
    }
}
