//! A job's revisions: the template and the settings of each, and the step from one to the next.

use super::{Follow, JobDefinition, JobSpec, PlacementRules, PodTemplate, Schedule, TaskRules, UpdateRules, Vip};
use crate::primitives::quantity::{Span, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// An earlier template of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JobRevision {
    /// The revision number.
    pub revision: u32,
    /// The pod template of this revision.
    pub template: Arc<PodTemplate>,
    /// The time at which this revision was replaced.
    pub until: Timestamp,
    /// Whether the upgrade to this revision was rolled back. A rollback returns to such a revision only if the user names it.
    #[serde(default)]
    pub failed: bool,
    /// The revision's settings outside the template. Older releases did not record them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub settings: Option<JobSettings>,
}

/// The settings outside a job's template that belong to a revision, and that a rollback therefore restores.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct JobSettings {
    /// The constraints and strategy for placing instances.
    pub placement: PlacementRules,
    /// The settings for rolling upgrades.
    pub update: UpdateRules,
    /// The virtual address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub vip: Option<Vip>,
    /// The rules for running to completion.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub task: Option<TaskRules>,
    /// The times at which the job runs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schedule: Option<Schedule>,
}

impl JobSettings {
    /// Whether a job with these settings runs to completion.
    pub const fn is_task(&self) -> bool {
        self.task.is_some() || self.schedule.is_some()
    }
}

impl JobDefinition {
    /// Returns the settings that belong to a revision.
    pub fn settings(&self) -> JobSettings {
        JobSettings {
            placement: self.placement.clone(),
            update: self.update.clone(),
            vip: self.vip.clone(),
            task: self.task.clone(),
            schedule: self.schedule.clone(),
        }
    }
}

impl JobSpec {
    /// Returns the job's current settings.
    pub fn settings(&self) -> JobSettings {
        JobSettings {
            placement: self.placement.clone(),
            update: self.update.clone(),
            vip: self.vip.clone(),
            task: self.task.clone(),
            schedule: self.schedule.clone(),
        }
    }

    /// Replaces the job's current settings.
    pub fn set_settings(&mut self, settings: JobSettings) {
        let JobSettings { placement, update, vip, task, schedule } = settings;
        (self.placement, self.update, self.vip, self.task, self.schedule) = (placement, update, vip, task, schedule);
    }

    /// Returns an earlier revision, if it is still in the history.
    pub fn past(&self, revision: u32) -> Option<&JobRevision> {
        self.history.iter().rev().find(|past| past.revision == revision && revision != self.revision)
    }

    /// Returns the settings that apply while the instances run the revision `active`.
    pub fn settings_in_force(&self, active: u32) -> JobSettings {
        let earlier = self.past(active).filter(|_| self.failed_settings.is_none()).and_then(|past| past.settings.clone());
        earlier.unwrap_or_else(|| self.settings())
    }

    /// Returns every setting of the job, with the template of its newest revision.
    pub fn definition(&self) -> JobDefinition {
        self.definition_in_force(self.revision)
    }

    /// Returns every setting of the job while its instances run the revision `active`.
    pub fn definition_in_force(&self, active: u32) -> JobDefinition {
        let JobSettings { placement, update, vip, task, schedule } = self.settings_in_force(active);
        JobDefinition {
            count: (!placement.global).then_some(self.count),
            template: PodTemplate::clone(self.past(active).map_or(&self.template, |past| &past.template)),
            placement,
            update,
            vip,
            offers: self.offers.clone(),
            follow: self.follow.clone().map(|follow| Follow { rejected: Vec::new(), ..follow }),
            task,
            schedule,
            stopped: self.stopped,
        }
    }

    /// Whether the job's newest revision runs to completion.
    pub const fn is_task(&self) -> bool {
        self.task.is_some() || self.schedule.is_some()
    }

    /// Whether the instances of a revision are those of a task.
    pub fn is_task_at(&self, revision: u32) -> bool {
        if revision == self.revision {
            return self.is_task();
        }
        self.past(revision).and_then(|past| past.settings.as_ref()).is_some_and(JobSettings::is_task)
    }

    /// Returns the number for a new revision, which no kept revision has.
    pub fn next_revision(&self) -> u32 {
        self.history.iter().map(|past| past.revision).fold(self.revision, u32::max).saturating_add(1)
    }

    /// Returns the time at which the job got its newest revision.
    pub fn revised(&self) -> Timestamp {
        self.history.last().map_or(self.created, |past| past.until)
    }

    /// Returns how long the instances of the newest revision are monitored in its rollout.
    pub fn monitor_time(&self) -> Span {
        if self.unmonitored { Span(0) } else { self.update.monitor_time(&self.template) }
    }

    /// Returns the guard of the newest revision's rollout. A return to a template that has run before has none.
    pub fn guard(&self) -> Option<super::Guard> {
        self.update.guard.filter(|_| !self.unmonitored && !self.unguarded)
    }

    /// Moves the newest revision to the history, and makes `revision` with `template` the newest. That number may be one from the
    /// history. The settings stay as they are.
    pub fn revise(&mut self, revision: u32, template: Arc<PodTemplate>, has_failed: bool, now: Timestamp) {
        let settings = Some(self.failed_settings.take().unwrap_or_else(|| self.settings()));
        let former = std::mem::replace(&mut self.template, template);
        self.history.retain(|past| past.revision != revision);
        self.history.push(JobRevision { revision: self.revision, template: former, until: now, failed: has_failed, settings });
        (self.revision, self.paused, self.guard_failure) = (revision, false, None);
        (self.unmonitored, self.unguarded, self.awaits_pages) = (false, false, None);
    }
}
