//! Restores configs and secrets. An existing one with a different value is overwritten only if the user asked to restore it by
//! name and set `replace`.

use super::{metadata::SavedMetadata, source::Source};
use crate::{
    state::records,
    storage::backups::{BackupContext, definitions},
};
use api::{
    ClusterState, Error, Name, Result,
    cluster::event::EventReason,
    object::ObjectRef,
    resource::{Secret, Spec},
    spec::PodTemplate,
};
use cluster::Transaction;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The restore of one saved config or secret under `name`.
#[derive(Clone, Serialize, Deserialize)]
pub struct RecordRestore {
    pub name: Name,
    /// The saved spec. For a secret, this holds the plain value.
    pub spec: Spec,
    pub replace: bool,
    pub metadata: SavedMetadata,
}

impl RecordRestore {
    pub fn summary(&self) -> String {
        format!("{}/{}", self.spec.kind().as_str(), self.name)
    }

    /// Whether the cluster's record of this name has the saved value. Returns `None` if there is no such record.
    fn matches(&self, job: &BackupContext, state: &ClusterState) -> Option<bool> {
        Some(match (&state.records.get(self.spec.kind(), &self.name)?.spec, &self.spec) {
            (Spec::Secret(Secret { sealed: Some(sealed), .. }), Spec::Secret(Secret { value: Some(saved), .. })) => {
                job.cluster().keys().open(sealed).is_ok_and(|value| value == saved.as_bytes())
            }
            (present, saved) => present == saved,
        })
    }

    /// Whether the record has to be written. Fails if that would overwrite another value without `replace`.
    fn is_needed(&self, job: &BackupContext, state: &ClusterState) -> Result<bool> {
        match self.matches(job, state) {
            Some(true) => Ok(false),
            Some(false) if !self.replace => Err(Error::conflict(format!(
                "{} exists with another value: overwrite it with --replace, or restore beside it with --as",
                self.summary()
            ))),
            _ => admit::manifests::check_not_owned(state, &ObjectRef::new(self.spec.kind(), &self.name)).map(|()| true),
        }
    }

    /// Fails unless [`Self::stage`] would succeed in this state.
    pub fn check(&self, job: &BackupContext, state: &ClusterState) -> Result<()> {
        if self.is_needed(job, state)? {
            records::upserted(job.cluster(), state, &self.name, self.spec.clone())?;
        }
        Ok(())
    }

    /// Stages the record, and returns whether that changes it. An existing record gets a new version and keeps its metadata.
    pub fn stage(&self, txn: &mut Transaction, job: &BackupContext) -> Result<bool> {
        let (before, object) = (txn.state(), ObjectRef::new(self.spec.kind(), &self.name));
        if !self.is_needed(job, &before)? {
            return Ok(false);
        }
        records::stage_upsert(txn, job.cluster(), &self.name, self.spec.clone())?;
        if before.records.get(self.spec.kind(), &self.name).is_none() {
            self.metadata.stage(txn, &object, None)?;
        }
        txn.event(object, EventReason::Restored, format!("restored from backup {}", job.name));
        Ok(true)
    }

    /// Adds the record to a copy of the cluster state, so that a container or job that mounts it passes admission.
    pub fn add_to_state(&self, state: &mut ClusterState) -> Result<()> {
        state.records.insert(Arc::new(records::next_version(None, &self.name, self.spec.redacted(), None)?));
        Ok(())
    }
}

/// Returns the saved configs and secrets that a template uses and the cluster lacks. Also returns a warning for each whose value
/// has changed since the backup. Those are not restored, because other containers may use them.
pub fn missing(job: &BackupContext, source: &Source, template: &PodTemplate) -> Result<(Vec<RecordRestore>, Vec<String>)> {
    let (state, mut missing, mut warnings) = (job.cluster_state(), Vec::new(), Vec::new());
    for (kind, name) in definitions::mounted_resources(template) {
        let Some(spec) = source.definitions.spec(kind, name)? else { continue };
        let metadata = SavedMetadata::read(source, &ObjectRef::new(kind, name));
        let restore = RecordRestore { name: name.clone(), spec, replace: false, metadata };
        match restore.matches(job, &state) {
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
