//! Restores configs and secrets. An existing one with a different value is overwritten only if the user asked to restore it by
//! name and set `replace`.

use super::source::Source;
use crate::{
    Control,
    backup::{BackupContext, Completion, definitions},
    http::write::{Decision, change},
    resource_records,
    state_cache::CachedState,
};
use api::{
    ClusterState, Error, Name, Result,
    cluster::event::ObjectKind,
    resource::{Secret, Spec},
    spec::PodTemplate,
};
use std::sync::Arc;

/// The restore of one saved config or secret under `name`.
pub struct RecordRestore {
    pub name: Name,
    /// The saved spec. For a secret, this holds the plain value.
    pub spec: Spec,
    pub replace: bool,
}

impl RecordRestore {
    pub fn summary(&self) -> String {
        format!("{}/{}", self.spec.kind().as_str(), self.name)
    }

    /// Whether the cluster's record of this name has the saved value. Returns `None` if there is no such record.
    fn matches(&self, control: &Control, state: &ClusterState) -> Option<bool> {
        Some(match (&state.records.get(self.spec.kind(), &self.name)?.spec, &self.spec) {
            (Spec::Secret(Secret { sealed: Some(sealed), .. }), Spec::Secret(Secret { value: Some(saved), .. })) => {
                control.secrets.open(sealed).is_ok_and(|value| value == saved.as_bytes())
            }
            (present, saved) => present == saved,
        })
    }

    pub fn decide(&self, control: &Control, cached: &CachedState) -> Result<Decision> {
        match self.matches(control, &cached.state) {
            Some(true) => Ok(Decision::unchanged(self.summary())),
            Some(false) if !self.replace => Err(Error::conflict(format!(
                "{} exists with another value: overwrite it with --replace, or restore beside it with --as",
                self.summary()
            ))),
            _ => resource_records::upsert(control, cached, &self.name, self.spec.clone()),
        }
    }

    pub async fn run(&self, job: &BackupContext) -> Result<Completion> {
        let control = &job.control;
        if change(control, false, |cached| self.decide(control, cached)).await?.unchanged {
            return Ok(Completion::from("; it had that value already".to_owned()));
        }
        control.events.record(
            ObjectKind::Other(self.spec.kind()),
            self.name.as_str(),
            format!("restored from backup {}", job.name),
        );
        Ok(Completion::default())
    }

    /// Adds the record to a copy of the cluster state, so that a container or job that mounts it passes admission.
    pub fn add_to_state(&self, state: &mut ClusterState) -> Result<()> {
        state.records.insert(Arc::new(resource_records::next_version(None, &self.name, self.spec.redacted(), None)?));
        Ok(())
    }
}

/// Returns the saved configs and secrets that a template uses and the cluster lacks. Also returns a warning for each whose value
/// has changed since the backup. Those are not restored, because other containers may use them.
pub fn missing(job: &BackupContext, source: &Source, template: &PodTemplate) -> Result<(Vec<RecordRestore>, Vec<String>)> {
    let (state, mut missing, mut warnings) = (job.cluster_state(), Vec::new(), Vec::new());
    for (kind, name) in definitions::mounted_resources(template) {
        let Some(spec) = source.definitions.spec(kind, name)? else { continue };
        let restore = RecordRestore { name: name.clone(), spec, replace: false };
        match restore.matches(&job.control, &state) {
            None => missing.push(restore),
            Some(true) => {}
            Some(false) => warnings.push(format!(
                "{0} differs from the saved one and is left as it is; to overwrite it, restore point {1} again with --only {0} --replace",
                restore.summary(),
                source.point.id
            )),
        }
    }
    Ok((missing, warnings))
}
