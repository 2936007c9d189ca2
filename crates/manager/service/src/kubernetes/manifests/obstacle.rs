//! Decides whether the objects of a manifest must wait, and checks them as far as possible if they must.

use super::{
    claims::pool_storage,
    objects::{Objects, has_same_source},
    stored::{ManifestId, containers},
};
use crate::state::objects::members::{assumed_image, is_stopping, lacks_image};
use admit::manifests::{is_mounted, is_released, owner_of};
use api::{
    ClusterState, Result,
    image::normalise,
    object::{ObjectKind, ObjectRef},
    project::local_name,
    resource::{
        Spec,
        manifest::{ManifestWait, ManifestWaitCause},
    },
    spec::{ImageRef, JobSpec},
    volume::Volume,
};
use cluster::{CachedState, Transaction};
use kubemap::claims::{Claim, Supply, supply};
use kubeobject::Kind;
use plan::storage::inventory::holders;
use serde_json::json;
use std::{collections::BTreeSet, sync::Arc};

/// What keeps the objects of a manifest from being stored.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Obstacle {
    /// Another object must appear or disappear, as the sentence says.
    Dependency(String),
    /// This image is missing, and may not be pulled.
    MissingImage(String),
    /// These images must be pulled.
    Pull(BTreeSet<String>),
    /// A server must enlarge the volume, or create it in a share or pool.
    Volume,
    /// The StorageClass or the PersistentVolume of a claim may still follow.
    UnknownClass,
}

impl Obstacle {
    pub fn message(&self) -> String {
        match self {
            Self::Dependency(message) => message.clone(),
            Self::MissingImage(image) => format!("image {} is not present, and its pull policy is Never", local_name(image)),
            Self::Pull(images) => format!("pulling {}", Vec::from_iter(images.iter().map(|image| local_name(image))).join(", ")),
            Self::Volume => "a server is preparing the volume".to_owned(),
            Self::UnknownClass => "its StorageClass is unknown, so it gets a volume on a server shortly".to_owned(),
        }
    }

    /// Returns a wait that begins with this transaction.
    pub fn wait(&self, txn: &Transaction) -> ManifestWait {
        let cause = match self {
            Self::Dependency(_) | Self::Volume | Self::UnknownClass => ManifestWaitCause::Dependency,
            Self::MissingImage(_) => ManifestWaitCause::PullFailed,
            Self::Pull(_) => ManifestWaitCause::Pulling,
        };
        ManifestWait { cause, message: self.message(), since: txn.now(), actor: Some(json!(txn.actor())), job: None }
    }
}

fn is_missing(state: &ClusterState, image: &ImageRef) -> bool {
    image.digest.is_none() && lacks_image(state, &image.name)
}

/// Whether a server has a volume without a record. A claim that took it over would delete data that is not its own.
fn is_unrecorded(state: &ClusterState, volume: &str) -> bool {
    !state.volumes.contains_key(volume) && !admit::volume::views_named(state, volume).is_empty()
}

/// Returns why a workload cannot mount the claim with this name.
fn claim_problem(state: &ClusterState, workload: &ManifestId, name: &str) -> Option<&'static str> {
    let Some(claim) = Claim::find(workload.snapshot(state), name) else { return Some("not found") };
    // A second server would create another volume of that name.
    let is_being_created =
        claim.has_slot_volume() && holders(state, &claim.volume).is_empty() && is_mounted(state, &claim.volume);
    if claim.is_terminating { Some("is being deleted") } else { (!claim.is_bound || is_being_created).then_some("is not ready") }
}

/// Whether a wait was begun with an API token that no longer exists.
pub(super) fn is_revoked(cached: &CachedState, wait: &ManifestWait) -> bool {
    let writer = wait.actor.clone().and_then(|actor| api::json::from_value::<admit::Actor>(actor).ok());
    let Some(admit::access::Caller::Token(id)) = writer.map(|actor| actor.caller) else { return false };
    // The signed token of an instance is not stored, and its id is not part of a hash.
    id.bytes().all(|byte| byte.is_ascii_hexdigit()) && !cached.api_tokens.keys().any(|hash| hash.starts_with(id.as_str()))
}

impl Objects {
    /// Returns the wait to store. The `earlier` one of the same document is kept, unless it was refused to another caller
    /// or its token is revoked.
    pub fn wait(&self, txn: &Transaction, obstacle: &Obstacle, earlier: Option<ManifestWait>) -> ManifestWait {
        let job = self.compiled.job.as_ref().map(|job| (job.name.clone(), Arc::new(job.definition.template.clone())));
        let new = ManifestWait { job, ..obstacle.wait(txn) };
        let earlier = earlier.filter(|old| !is_revoked(&txn.cached(), old));
        earlier.filter(|old| old.cause != ManifestWaitCause::Refused || old.actor == new.actor).unwrap_or(new)
    }

    /// Returns the first obstacle. `is_prepared` says that tags have just been pulled again, and that the volume's data exists.
    pub fn obstacle(&self, state: &ClusterState, is_prepared: bool) -> Option<Obstacle> {
        let dependency = self.dependency(state).map(Obstacle::Dependency);
        let unbound = || self.supply_obstacle(state, is_prepared);
        dependency.or_else(unbound).or_else(|| self.images(state, is_prepared)).or_else(|| {
            let asked = self.compiled.volume.as_ref().filter(|_| !is_prepared)?;
            let volume = state.volumes.get(&asked.name).filter(|volume| volume.holder.is_some())?;
            (volume.storage.size != asked.storage.size).then_some(Obstacle::Volume)
        })
    }

    fn dependency(&self, state: &ClusterState) -> Option<String> {
        let compiled = &self.compiled;
        for (kind, name) in &compiled.needs {
            if *kind == Kind::PersistentVolumeClaim {
                match claim_problem(state, &self.id, name) {
                    Some(problem) => return Some(format!("{} {name:?} {problem}", kind.as_str())),
                    None => continue,
                }
            }
            match ManifestId::new(self.id.project(), *kind, name).ok().and_then(|id| id.manifest(state)) {
                None => return Some(format!("{} {name:?} not found", kind.as_str())),
                Some(needed) if needed.waiting.is_some() => return Some(format!("{} {name:?} is not ready", kind.as_str())),
                Some(_) => {}
            }
        }
        let mut rules = compiled.resources.iter().filter(|(_, spec)| matches!(spec, Spec::Autoscaler(_)));
        let message = if rules.any(|(job, _)| !state.jobs.contains_key(job)) {
            "the workload to scale does not exist"
        } else if compiled.job.as_ref().is_some_and(|job| is_stopping(state, job.name.as_str())) {
            "the pods of an earlier workload of this name are still stopping"
        } else if compiled.volume.as_ref().is_some_and(|volume| is_released(state, &volume.name)) {
            "the volume of an earlier claim of this name is deleted once no pod uses it"
        } else if compiled.volume.as_ref().is_some_and(|volume| is_unrecorded(state, &volume.name)) {
            "a server has a volume of this name that belongs to no claim: delete that volume, or use another name"
        } else {
            return None;
        };
        Some(message.to_owned())
    }

    fn images(&self, state: &ClusterState, is_prepared: bool) -> Option<Obstacle> {
        let job = self.compiled.job.as_ref()?;
        let template = &job.definition.template;
        let is_new = !is_prepared && state.jobs.get(&job.name).is_none_or(|old| !has_same_source(&old.template, template));
        let mut pulls = BTreeSet::new();
        for image in template.containers.iter().map(|container| &container.image).filter(|image| image.digest.is_none()) {
            let (name, is_absent) = (normalise(&image.name).ok()?, is_missing(state, image));
            if is_absent && self.has_policy(&name, "Never") {
                return Some(Obstacle::MissingImage(name));
            }
            // An image that was imported, built or shared is never replaced from a registry.
            let can_move =
                !name.contains('@') && state.images.get(&name).is_some_and(|own| !own.shared && own.upstream().is_some());
            if is_absent || (is_new && can_move && self.has_policy(&name, "Always")) {
                pulls.insert(name);
            }
        }
        (!pulls.is_empty()).then_some(Obstacle::Pull(pulls))
    }

    /// Whether a container with this image has this pull policy.
    fn has_policy(&self, image: &str, policy: &str) -> bool {
        let mut names =
            containers(&self.pod).filter(|one| one["imagePullPolicy"] == policy).filter_map(|one| one["image"].as_str());
        names.any(|name| normalise(name.trim()).is_ok_and(|name| name == local_name(image)))
    }

    /// Returns what keeps Roost from creating a claim's volume now.
    fn supply_obstacle(&self, state: &ClusterState, is_prepared: bool) -> Option<Obstacle> {
        let (id, claim) = (&self.id, self.unbound.as_ref()?);
        let snapshot = id.snapshot(state);
        match supply(snapshot, &id.name, &claim.spec) {
            Supply::Existing => {
                Some(Obstacle::Dependency(match claim.spec["volumeName"].as_str().filter(|name| !name.is_empty()) {
                    Some(name) => {
                        format!("the PersistentVolume {name} is missing or taken, or does not suit the claim or its namespace")
                    }
                    None => "no free PersistentVolume suits the claim, or the claim waits for its first pod".to_owned(),
                }))
            }
            Supply::UnknownClass if !is_prepared && snapshot.now < claim.grace_end => Some(Obstacle::UnknownClass),
            Supply::Pool(name) if pool_storage(state, &name).is_none() => {
                Some(Obstacle::Dependency(format!("its StorageClass names {name}, which is no share or pool")))
            }
            Supply::Pool(_) => Some(Obstacle::Volume),
            // The claim is compiled again.
            _ if matches!(claim.supply, Supply::Pool(_)) => Some(Obstacle::Volume),
            _ => None,
        }
    }

    /// Checks the objects, the caller's rights and the quotas as if the obstacle were gone. Stages nothing.
    pub fn rehearse(&self, txn: &Transaction, obstacle: &Obstacle) -> Result<()> {
        let mut state = txn.state();
        self.compiled.resources.iter().try_for_each(|(_, spec)| api::spec::validate::check(spec.validate()))?;
        if matches!(obstacle, Obstacle::Volume | Obstacle::UnknownClass) {
            return txn.rehearse(state, |trial| self.stage_volume(trial, None));
        }
        let Some(job) = &self.compiled.job else { return Ok(()) };
        if is_stopping(&state, job.name.as_str()) {
            state.job_plans.remove(&job.name);
            state.container_plans.remove(&job.name);
        }
        for volume in job.definition.template.volumes() {
            if is_released(&state, volume) {
                state.volumes.remove(volume);
            }
            // A claim that does not exist yet will count against the quota when it is created.
            if plan::quota::of(&state, self.id.project()).storage.is_some() && !state.volumes.contains_key(volume) {
                state.volumes.insert(volume.to_owned(), Arc::new(Volume { name: volume.to_owned(), ..Volume::default() }));
            }
        }
        for container in &job.definition.template.containers {
            if is_missing(&state, &container.image) {
                let image = assumed_image(&container.image.name)?;
                state.images.insert(image.name.clone(), Arc::new(image));
            }
        }
        txn.rehearse(state, |trial| self.stage_job(trial))
    }

    /// Scales or suspends the existing job of a manifest that waits. A job whose claim is missing gains no instances, because they
    /// would create the volume.
    pub fn stage_count(&self, txn: &mut Transaction) -> Result<()> {
        let state = txn.state();
        let Some(job) = &self.compiled.job else { return Ok(()) };
        let is_own = owner_of(&state, &ObjectRef::new(ObjectKind::Job, &job.name)).as_ref() == Some(&self.id.record);
        let Some(spec) = state.jobs.get(&job.name).filter(|_| is_own) else { return Ok(()) };
        let is_scaled = self.id.kind.is_scalable() && plan::autoscale::rule_of(&state, &job.name).is_none();
        let count = job.definition.count.filter(|count| is_scaled && (*count < spec.count || self.dependency(&state).is_none()));
        let stopped = spec.stopped || job.definition.stopped;
        let fresh = JobSpec { count: count.unwrap_or(spec.count), stopped, ..JobSpec::clone(spec) };
        if fresh == **spec { Ok(()) } else { txn.put(&fresh) }
    }
}
