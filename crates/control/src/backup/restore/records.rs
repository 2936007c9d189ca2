//! Restores configs and secrets. One that exists with another value is overwritten only when it was named and `replace` is set.

use super::source::Source;
use crate::records;
use crate::{
    Control,
    backup::{Done, Job, definitions},
    http::write::{Decision, change},
    world::World,
};
use api::{
    Error, Name, Result, Snapshot,
    event::Noun,
    noun::{Secret, Spec},
    spec::PodTemplate,
};
use std::sync::Arc;

/// One saved config or secret, and the name that it gets.
pub struct RecordRestore {
    pub name: Name,
    /// It holds a secret's plain value.
    pub spec: Spec,
    pub replace: bool,
}

impl RecordRestore {
    pub fn summary(&self) -> String {
        format!("{}/{}", self.spec.kind().word(), self.name)
    }

    /// Whether the cluster's record of this name has the saved value. None: there is no such record.
    fn matches(&self, control: &Control, snapshot: &Snapshot) -> Option<bool> {
        Some(match (&snapshot.records.get(self.spec.kind(), &self.name)?.spec, &self.spec) {
            (Spec::Secret(Secret { sealed: Some(sealed), .. }), Spec::Secret(Secret { value: Some(saved), .. })) => {
                control.secrets.open(sealed).is_ok_and(|value| value == saved.as_bytes())
            }
            (present, saved) => present == saved,
        })
    }

    pub fn decide(&self, control: &Control, world: &World) -> Result<Decision> {
        match self.matches(control, &world.snapshot) {
            Some(true) => Ok(Decision::unchanged(self.summary())),
            Some(false) if !self.replace => Err(Error::conflict(format!(
                "{} exists with another value: overwrite it with --replace, or restore beside it with --as",
                self.summary()
            ))),
            _ => records::revise(control, world, &self.name, self.spec.clone()),
        }
    }

    pub async fn run(&self, job: &Job) -> Result<Done> {
        let control = &job.control;
        if change(control, false, |world| self.decide(control, world)).await?.unchanged {
            return Ok(Done::from("; it had that value already".to_owned()));
        }
        control.events.note(Noun::Other(self.spec.kind()), self.name.as_str(), format!("restored from backup {}", job.name));
        Ok(Done::default())
    }

    /// Adds the record to a copy of the cluster, for the admission of what mounts it.
    pub fn assume(&self, snapshot: &mut Snapshot) -> Result<()> {
        snapshot.records.insert(Arc::new(records::succeed(None, &self.name, self.spec.shown(), None)?));
        Ok(())
    }
}

/// The saved configs and secrets of a template that the cluster lacks, and a warning for each that has another value now.
/// Other containers may use those, so the restore of a container or job leaves them as they are.
pub fn missing(job: &Job, source: &Source, template: &PodTemplate) -> Result<(Vec<RecordRestore>, Vec<String>)> {
    let (snapshot, mut missing, mut warnings) = (job.snapshot(), Vec::new(), Vec::new());
    for (kind, name) in definitions::mounted(template) {
        let Some(spec) = source.definitions.spec(kind, name)? else { continue };
        let restore = RecordRestore { name: name.clone(), spec, replace: false };
        match restore.matches(&job.control, &snapshot) {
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
