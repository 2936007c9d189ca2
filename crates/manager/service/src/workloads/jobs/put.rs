//! Creates or changes a job from its whole definition, together with its metadata.

use super::{DefineMode, Jobs, Rollout, stage_definition};
use crate::state::objects::edit::stage_patch;
use admit::{Actor, Verb};
use api::{
    Error, Name, Reason, Result,
    object::{MetadataPatch, ObjectKind, ObjectRef},
    project::{NameAction, ObjectNames},
    spec::JobDefinition,
    view::ChangeSummary,
};
use cluster::Transaction;
use schemars::JsonSchema;
use serde::Deserialize;

/// A request to make a job equal to a definition. Only a changed template replaces instances.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PutJobRequest {
    /// Every setting of the job.
    pub definition: JobDefinition,
    /// The labels and annotations to change in the same commit.
    #[serde(default)]
    pub metadata: MetadataPatch,
    /// Write only if the job's metadata has this `revision`; 0 means that the job must not exist yet. Default: no condition.
    #[serde(default)]
    pub if_revision: Option<u64>,
    /// Replaces the instances even if the template is unchanged.
    #[serde(default)]
    pub restart: bool,
}

impl ObjectNames for PutJobRequest {
    fn visit_names(&mut self, action: NameAction) -> Result<()> {
        self.definition.visit_names(action)
    }
}

impl Jobs {
    /// Creates or changes a job. The summary's first line is the action, and any others are advice.
    pub async fn put(&self, actor: &Actor, name: &Name, request: &PutJobRequest, dry_run: bool) -> Result<ChangeSummary> {
        actor.may(Verb::Deploy)?;
        self.cluster.wait_for_reports().await;
        self.agents.refresh_ports(&request.definition.template.publish, None).await;
        let _blocker = self.images.block_pruning().await;
        self.cluster.transact(actor, dry_run, |txn| stage(txn, name, request)).await
    }
}

fn stage(txn: &mut Transaction, name: &Name, request: &PutJobRequest) -> Result<()> {
    let (state, object) = (txn.state(), ObjectRef::new(ObjectKind::Job, name));
    let before = state.jobs.get(name);
    match request.if_revision {
        Some(0) if before.is_some() => return Err(Error::conflict(format!("there is a job {name} already"))),
        Some(expected @ 1..) if state.find_metadata(&object)?.revision != expected => {
            return Err(Error::conflict(format!("job {name} was changed meanwhile")).with_reason(Reason::Outdated));
        }
        _ => {}
    }
    admit::references::check_not_owned(&state, name.as_str())?;
    admit::manifests::check_not_owned(&state, &object)?;
    txn.note(format!("{} job {name}", if before.is_some() { "update" } else { "make" }));
    let mut spec = stage_definition(txn, name, &request.definition, DefineMode::Apply)?;
    let next = before.map(|job| job.next_revision());
    if request.restart && !spec.stopped && next.is_some_and(|next| next != spec.revision) {
        spec = admit::job::restart(&txn.state(), &spec, txn.now())?;
        txn.put(&spec)?;
    }
    if next == Some(spec.revision) {
        Rollout::stage(txn, &spec)?;
    }
    stage_patch(txn, &object, &request.metadata)
}
