//! Scales workloads. Scaling never changes a template, so operators may do it.

use super::{
    Manifests, Scaling, objects::Objects, obstacle::Obstacle, own::own_write, staging::Admitted, stored::ManifestId,
    webhooks::Review, write::rfc3339,
};
use crate::kubernetes::errors::{derived, failure};
use admit::{Actor, Verb};
use api::{Name, Result, resource::Manifest, view::ScaleRequest};
use cluster::Transaction;
use kubeobject::{Failure, Kind, patch::PatchType, write::Change};
use serde_json::json;

impl Manifests {
    /// Sets the number of pods of a workload, or of one of Roost's own jobs. Pods that do not fit wait.
    pub async fn scale(&self, actor: &Actor, scaling: Scaling, dry_run: bool) -> Result<(), Failure> {
        actor.may(Verb::Operate).map_err(failure)?;
        if !scaling.kind.is_scalable() && !scaling.kind.is_custom() {
            return Err(Failure::bad_request(format!("a {} cannot be scaled", scaling.kind.as_str())));
        }
        api::spec::validate::count(i64::from(scaling.replicas)).map_err(failure)?;
        let id = ManifestId::new(actor.scope.project(), scaling.kind, &scaling.name).map_err(failure)?;
        self.transact(actor, dry_run, |txn| self.stage_scaling(txn, &id, &scaling)).await.map(drop)
    }

    fn stage_scaling(&self, txn: &mut Transaction, id: &ManifestId, scaling: &Scaling) -> Result<(), Failure> {
        let state = txn.state();
        let Some(current) = self.current(&state, id).map_err(failure)? else {
            id.rendered(&state).ok_or_else(|| Failure::not_found(id.kind, &id.name))?;
            if id.kind != Kind::Deployment {
                return Err(derived(id.kind, &id.name));
            }
            let job = api::project::LocalName::parse("job", &id.name).and_then(|name| name.stored(id.project()));
            return job.and_then(|job| stage_count(txn, &job, scaling.replicas)).map_err(failure);
        };
        id.check_version(txn, scaling.version.as_deref())?;
        let path = scaling.replicas_path.as_deref().unwrap_or(".spec.replicas").trim_start_matches('.');
        let before = path.split('.').fold(&current, |value, key| &value[key]).as_u64().unwrap_or(0);
        let replicas = Review::new(txn, id, Some(&current)).scale(txn, before, scaling.replicas)?;
        let patch = Change::Patch(PatchType::Merge, path.rsplit('.').fold(json!(replicas), |inner, key| json!({key: inner})));
        if id.kind.is_custom() {
            let document = id.written(&state, own_write(id.kind.preferred(), id, patch), Some(&current))?.document;
            let admitted = Admitted::new(&state, id, document, Some(&current))?;
            return self.stage_admitted(txn, admitted, None).map(drop).map_err(failure);
        }
        let document = own_write(id.kind.preferred(), id, patch).apply(Some(&current), &rfc3339(txn.now()))?.document;
        if document == current {
            return Ok(());
        }
        if kubemap::finalizers::is_terminating(&current) {
            return Err(Failure::about(kubeobject::Reason::Refused, id.kind, &id.name, "has been deleted, and cannot be scaled"));
        }
        let objects = Objects::compile(&state, id, &document)?;
        let manifest = self.stored_form(document, id.manifest(&state));
        manifest.and_then(|manifest| stage_scaled(txn, manifest, &objects, replicas)).map_err(failure)
    }
}

fn stage_scaled(txn: &mut Transaction, mut manifest: Manifest, objects: &Objects, count: u32) -> Result<()> {
    // A claim may have been deleted since the last write.
    let dependency = objects.obstacle(&txn.state(), true).filter(|obstacle| matches!(obstacle, Obstacle::Dependency(_)));
    manifest.waiting = manifest.waiting.or_else(|| dependency.map(|obstacle| objects.wait(txn, &obstacle, None)));
    if manifest.waiting.is_some() {
        objects.stage_count(txn)?;
    } else {
        stage_count(txn, &objects.id.job()?, count)?;
    }
    objects.id.stage(txn, manifest)?;
    super::claims::stage_condemned(txn, &objects.id)
}

fn stage_count(txn: &mut Transaction, job: &Name, count: u32) -> Result<()> {
    let state = txn.state();
    let spec = state.jobs.get(job).ok_or_else(|| crate::workloads::jobs::no_job(&state, job))?;
    let request = ScaleRequest { count: count.into(), relative: false, group: None, per_server: None, dry_run: false };
    let fresh = admit::job::scale(&state, spec, &request)?;
    if fresh == **spec { Ok(()) } else { txn.put(&fresh) }
}
