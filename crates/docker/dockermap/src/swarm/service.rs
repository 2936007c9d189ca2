//! A job as a service: its JSON, and the changes that create it, update it and roll it back.

use super::{References, ServiceSpec, job, keys, labels, networks, spec::Labels, spelling::Spellings};
use crate::{identifier, time};
use api::{
    Error, Name, Result, Timestamp,
    object::{MetadataPatch, ObjectMeta},
    plan::RolloutState,
    spec::{ImageRef, JobDefinition},
    view::JobView,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// The annotation with a service's [`Notes`].
const NOTES_ANNOTATION: &str = "docker/service";

/// What a job cannot tell about the latest change by a Docker client.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
struct Notes {
    updated: Timestamp,
    spellings: Spellings,
    /// The revision that ran before the change, with the spec of that time.
    previous: Option<(u32, Spellings)>,
    /// The job's newest revision before the change.
    from: u32,
    /// The job's newest revision after the change. A later one comes from Roost's own commands.
    to: u32,
    is_rollback: bool,
    /// Whether the client has asked for a rollback if the update fails.
    expects_rollback: bool,
}

pub struct Service {
    pub id: String,
    pub name: String,
    pub job: JobView,
    pub metadata: ObjectMeta,
    notes: Notes,
}

/// A new or changed job.
pub struct Change {
    pub name: Name,
    pub definition: JobDefinition,
    pub warnings: Vec<String>,
    /// Whether nothing changes but the number of instances.
    pub only_scales: bool,
    metadata: MetadataPatch,
    restart: bool,
    notes: Notes,
}

impl Change {
    pub fn create(spec: ServiceSpec, references: &References) -> Result<Self> {
        let name = identifier::to_name("service", &spec.name)?;
        let mut change = Self::new(name, job::blank(&spec.name)?);
        change.apply(None, &ServiceSpec::default(), spec, references)?;
        Ok(change)
    }

    fn new(name: Name, definition: JobDefinition) -> Self {
        let (warnings, only_scales, metadata, restart, notes) = Default::default();
        Self { name, definition, warnings, only_scales, metadata, restart, notes }
    }

    fn apply(
        &mut self,
        before: Option<&ObjectMeta>,
        old: &ServiceSpec,
        mut new: ServiceSpec,
        references: &References,
    ) -> Result<()> {
        self.warnings = job::apply(&mut self.definition, old, &mut new, references)?;
        self.notes.spellings = Spellings::between(&job::describe(&self.definition, references), &new);
        self.metadata = labels::patch(before, &new.name, &new.labels, &self.definition.template.labels);
        self.notes.expects_rollback = new.update.as_ref().is_some_and(|update| update.failure_action == "rollback");
        self.restart = new.task.force_update != old.task.force_update;
        self.only_scales = new.mode.replicated != old.mode.replicated && ServiceSpec { mode: old.mode.clone(), ..new } == *old;
        Ok(())
    }

    /// Returns the image if its tag has to be looked up. Scaling and a rollback keep the image that has run.
    pub fn image_to_resolve(&mut self) -> Option<&mut ImageRef> {
        let main = self.definition.template.containers.first_mut()?;
        (!self.only_scales && !self.notes.is_rollback).then_some(&mut main.image)
    }

    /// Returns the body of `PUT /v1/jobs/{name}`, which fails if the job is no longer as in `before`.
    pub fn to_request(&self, before: Option<&Service>, now: Timestamp) -> Value {
        let (mut notes, mut metadata) = (Notes { updated: now, ..self.notes.clone() }, self.metadata.clone());
        let mut definition = self.definition.clone();
        if let Some(service) = before {
            let (spec, current) = (&service.job.spec, service.definition());
            let replaces = self.restart || current.template != definition.template;
            (notes.from, notes.to) = (spec.revision, if replaces { spec.next_revision() } else { spec.revision });
            definition.count.take_if(|count| Some(*count) == current.count);
        }
        metadata.annotations.insert(NOTES_ANNOTATION.to_owned(), serde_json::to_string(&notes).ok());
        json!({
            "definition": api::json::to_value(&definition).unwrap_or_default(),
            "metadata": metadata,
            "if_revision": before.map_or(0, |service| service.metadata.revision),
            "restart": self.restart,
        })
    }
}

impl Service {
    pub fn new(mut job: JobView) -> Option<Self> {
        let metadata = job.metadata.take()?;
        let notes = metadata.annotations.get(NOTES_ANNOTATION).and_then(|text| api::json::from_str(text).ok());
        let (id, name) = keys(&metadata);
        Some(Self { id, name, job, metadata, notes: notes.unwrap_or_default() })
    }

    /// Returns the revision that is meant to run, which is not the newest after a failed upgrade.
    pub(super) fn active_revision(&self) -> u32 {
        let (spec, failed) = (&self.job.spec, [RolloutState::RollingBack, RolloutState::RolledBack]);
        let rollout = self.job.rollout.as_ref().filter(|rollout| rollout.to == spec.revision && failed.contains(&rollout.state));
        rollout.map_or(spec.revision, |rollout| rollout.from)
    }

    fn definition(&self) -> JobDefinition {
        self.job.spec.definition_in_force(self.active_revision())
    }

    /// Returns the service's labels. Until a Docker client sets them, they include those of the job's containers.
    pub fn labels(&self) -> Labels {
        let inherited = self.metadata.annotations.contains_key(NOTES_ANNOTATION).then_some(&self.job.spec.template.labels);
        labels::read(&self.metadata, inherited.unwrap_or(&Labels::new()))
    }

    /// Returns the mode as the filter of a list names it.
    pub fn mode(&self) -> String {
        let spec = &self.job.spec;
        [if spec.placement.global { "global" } else { "replicated" }, if spec.is_task() { "-job" } else { "" }].concat()
    }

    fn describe(&self, definition: &JobDefinition, references: &References) -> ServiceSpec {
        ServiceSpec { name: self.name.clone(), labels: self.labels(), ..job::describe(definition, references) }
    }

    pub fn spec(&self, references: &References) -> ServiceSpec {
        let (derived, newest) = (self.describe(&self.definition(), references), self.job.spec.revision);
        let has_failed = self.active_revision() != newest && self.notes.from != newest && self.notes.to == newest;
        match &self.notes.previous {
            // A failed upgrade keeps its count.
            Some((_, previous)) if has_failed => ServiceSpec { mode: derived.mode.clone(), ..previous.apply(derived) },
            _ => self.notes.spellings.apply(derived),
        }
    }

    /// Returns what a rollback goes back to.
    fn previous(&self, references: &References) -> Option<(JobDefinition, ServiceSpec)> {
        let spec = &self.job.spec;
        let (revision, spellings) = match &self.notes.previous {
            Some((revision, spellings)) if spec.revision <= self.notes.to => (*revision, spellings),
            _ => (spec.history.iter().rfind(|past| !past.failed)?.revision, &self.notes.spellings),
        };
        let definition = spec.definition_in_force(revision);
        let described = spellings.apply(self.describe(&definition, references));
        Some((definition, described))
    }

    fn change_from(&self, definition: JobDefinition, current: &ServiceSpec, references: &References) -> Change {
        let spellings = Spellings::between(&self.describe(&self.definition(), references), current).with_unrevised(current);
        let mut change = Change::new(self.job.spec.name.clone(), definition);
        change.notes.previous = Some((self.active_revision(), spellings));
        change
    }

    pub fn update(&self, spec: ServiceSpec, references: &References) -> Result<Change> {
        if spec.name != self.name {
            return Err(Error::usage("renaming services is not supported"));
        }
        let current = self.spec(references);
        let mut change = self.change_from(self.definition(), &current, references);
        change.apply(Some(&self.metadata), &current, spec, references)?;
        Ok(change)
    }

    pub fn roll_back(&self, references: &References) -> Result<Change> {
        let none = || Error::conflict(format!("service {} does not have a previous spec", self.name));
        let (definition, previous) = self.previous(references).ok_or_else(none)?;
        let derived = self.describe(&definition, references);
        let mut change = self.change_from(definition, &self.spec(references), references);
        change.apply(Some(&self.metadata), &derived, previous, references)?;
        (change.notes.is_rollback, change.restart, change.only_scales) = (true, false, false);
        Ok(change)
    }

    /// Returns the service. With `defaults`, its spec also has the settings that its author left out.
    pub fn to_json(&self, references: &References, defaults: bool) -> Value {
        let (mut spec, definition) = (self.spec(references), self.definition());
        if defaults {
            let derived = job::describe(&definition, references);
            spec.update = spec.update.or(derived.update.clone());
            spec.rollback = spec.rollback.or(derived.update);
            spec.task.restart = super::given(&spec.task.restart).unwrap_or(derived.task.restart);
            spec.task.container.stop_grace = Some(super::spec::nanos(definition.template.stop_grace));
        }
        let address = definition.vip.and_then(|vip| vip.address).zip(references.networks.find("bridge").ok());
        let address = address.map(|(address, network)| json!({ "NetworkID": network.id, "Addr": format!("{address}/32") }));
        let ports = networks::describe_ports(&definition.template);
        let mut service = json!({
            "Spec": encode(&spec),
            "Endpoint": { "Spec": spec.endpoint, "Ports": ports, "VirtualIPs": address.as_slice() },
        });
        if let Some((_, previous)) = self.previous(references) {
            service["PreviousSpec"] = encode(&previous);
        }
        let job = &self.job.spec;
        if job.is_task() {
            service["JobStatus"] =
                json!({ "JobIteration": { "Index": job.revision }, "LastExecution": time::format(job.revised()) });
        } else if let Some(status) = self.update_status() {
            service["UpdateStatus"] = status;
        }
        super::with_header(service, &self.id, &self.metadata, self.notes.updated.max(job.revised()))
    }

    /// Returns the state of the latest rollout. As in Swarm, the next change clears it, because clients take it for their own.
    fn update_status(&self) -> Option<Value> {
        let newest = self.job.spec.revision;
        let rollout = self.job.rollout.as_ref().filter(|rollout| rollout.to == newest)?;
        if newest <= self.notes.from && rollout.state != RolloutState::Running {
            return None;
        }
        let (state, message) = match (rollout.state, self.notes.is_rollback && newest == self.notes.to) {
            (RolloutState::Running, _) if self.job.spec.paused => ("paused", "update paused"),
            (RolloutState::Running, false) => ("updating", "update in progress"),
            (RolloutState::Running, true) => ("rollback_started", "manually requested rollback"),
            (RolloutState::Done, false) => ("completed", "update completed"),
            (RolloutState::Done, true) => ("rollback_completed", "rollback completed"),
            (_, true) => ("rollback_paused", "rollback failed"),
            // Docker's client fails only for this state, and scripts rely on that.
            _ if !self.notes.expects_rollback => ("paused", "update failed and was rolled back"),
            (RolloutState::RollingBack, _) => ("rollback_started", "update failed"),
            (RolloutState::RolledBack, _) => ("rollback_completed", "rollback completed"),
        };
        let message = rollout.message.as_ref().map_or(message.to_owned(), |cause| format!("{message}: {cause}"));
        let ended = state.ends_with("completed").then(|| time::format(rollout.healthy_since.unwrap_or(rollout.last_batch)));
        Some(json!({ "State": state, "Message": message, "StartedAt": time::format(rollout.started), "CompletedAt": ended }))
    }

    /// Returns the counts of `docker service ls`.
    pub fn status(&self) -> Value {
        let JobView { spec, running, completed, .. } = &self.job;
        let desired = match &spec.task {
            _ if spec.is_idle() => 0,
            Some(task) => task.parallelism.unwrap_or(spec.count.saturating_sub(*completed)),
            None => spec.count,
        };
        json!({ "RunningTasks": running, "DesiredTasks": desired, "CompletedTasks": completed })
    }
}

/// Encodes a spec with the empty objects that clients expect.
fn encode(spec: &ServiceSpec) -> Value {
    let mut encoded = json!(spec);
    encoded["Labels"] = json!(spec.labels);
    encoded["TaskTemplate"]["Resources"] = json!(spec.task.resources);
    encoded["TaskTemplate"]["Placement"] = json!(spec.task.placement);
    encoded
}
