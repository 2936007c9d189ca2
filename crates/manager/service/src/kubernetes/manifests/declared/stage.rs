//! Stages a manifest of a stack. It replaces the stored one, and the stack has fetched its images and prepared its volume.

use super::{Declared, digest_key, is_autoscaled, remove_address};
use crate::kubernetes::{
    errors::api_error,
    manifests::{
        Manifests,
        claims::{BOUND_BY_CONTROLLER, stage_stored},
        lifecycle::added_by_controllers,
        own::own_write,
        revisions::REVISION,
        staging::{Admitted, Staging},
        stored::{set, take},
        webhooks::{Review, has_refused},
        write::authorise,
    },
};
use admit::manifests::is_released;
use api::{ClusterState, Result, volume::Volume};
use cluster::Transaction;
use kubemap::compile::CompiledJob;
use kubeobject::{
    Kind,
    write::{Change, Write},
};
use serde_json::Value;

/// The annotation by which `kubectl rollout restart` changes a pod template.
const RESTARTED_AT: &str = "kubectl.kubernetes.io/restartedAt";

impl Declared {
    fn is_secret_without_data(&self) -> bool {
        self.id.kind == Kind::Secret && self.document["data"].is_null() && self.document["stringData"].is_null()
    }

    /// Returns the document with the current values of what files leave to the cluster.
    fn completed(&self, state: &ClusterState, current: &Value, restores: bool) -> Value {
        let mut document = self.document.clone();
        let restarted = &self.document["spec"]["template"]["metadata"]["annotations"][RESTARTED_AT];
        let is_bound = !current["spec"]["claimRef"]["uid"].is_null();
        let kept: [(&[&str], bool); 7] = [
            (&["metadata", "annotations", BOUND_BY_CONTROLLER], is_bound),
            (&["spec", "claimRef"], is_bound),
            (
                &["spec", "storageClassName"],
                self.id.kind == Kind::PersistentVolumeClaim && self.document["spec"]["storageClassName"].is_null(),
            ),
            (&["metadata", "annotations", REVISION], true),
            (&["spec", "replicas"], !self.has_replicas() || is_autoscaled(state, &self.id)),
            (&["spec", "template", "metadata", "annotations", RESTARTED_AT], !restores && restarted.is_null()),
            (&["data"], self.is_secret_without_data()),
        ];
        for parent in ["/metadata", "/spec/template/metadata"] {
            if document.pointer(parent).is_some_and(|metadata| metadata["annotations"].is_null()) {
                take(&mut document, parent, "annotations");
            }
        }
        for (path, _) in kept.into_iter().filter(|(_, is_kept)| *is_kept) {
            set(&mut document, path, path.iter().fold(current, |value, key| &value[*key]).clone());
        }
        for key in ["finalizers", "ownerReferences"] {
            let declared = self.document["metadata"][key].as_array().map_or(&[][..], Vec::as_slice);
            let added = added_by_controllers(current, key).into_iter().filter(|entry| !declared.contains(entry));
            let all = Vec::from_iter(declared.iter().chain(added).cloned());
            set(&mut document, &["metadata", key], Some(all).filter(|all| all.len() > declared.len()).into());
        }
        document
    }

    fn write(&self, document: Value, exists: bool) -> Write {
        own_write(self.id.kind.preferred(), &self.id, if exists { Change::Replace(document) } else { Change::Create(document) })
    }

    fn admit<'a>(&self, txn: &mut Transaction, document: Value, current: Option<&'a Value>) -> Result<Admitted<'a>> {
        let write = self.write(document, current.is_some());
        let document = Review::new(txn, &self.id, current).written(txn, write).map_err(api_error)?.document;
        Admitted::new(&txn.state(), &self.id, document, current).map_err(api_error)
    }

    /// Admits an earlier document as a new object, because it differs in an immutable field or its address is no longer free.
    fn admit_anew<'a>(&self, txn: &mut Transaction, mut document: Value, current: Option<&'a Value>) -> Result<Admitted<'a>> {
        remove_address(&mut document);
        let mut admitted = self.admit(txn, document, None)?;
        let generation = current.and_then(|current| current["metadata"]["generation"].as_u64());
        set(&mut admitted.document, &["metadata", "generation"], generation.map(|number| number + 1).into());
        Ok(Admitted { current, ..admitted })
    }

    /// Gives a job the digests of the revision, as far as they are still known. Any other image follows its tag.
    fn pin_images(&self, state: &ClusterState, job: &mut CompiledJob) {
        let stored = state.jobs.get(&job.name).into_iter();
        let templates = stored.flat_map(|spec| spec.history.iter().map(|past| &past.template).chain([&spec.template]));
        let known: Vec<_> = templates.flat_map(|template| &template.containers).map(|one| &one.image.digest).collect();
        for image in job.definition.template.containers.iter_mut().map(|container| &mut container.image) {
            image.digest = self.digests.get(&digest_key(&image.name)).cloned();
            if state.pinned_image(image).is_none() && !known.contains(&&image.digest) {
                image.digest = None;
            }
        }
    }
}

impl Manifests {
    /// Has a server create or enlarge the volume of a claim, and returns its first record if it has none yet.
    pub(crate) async fn prepare_claim(&self, declared: &Declared, dry_run: bool) -> Result<Option<Volume>> {
        if declared.id.kind != Kind::PersistentVolumeClaim {
            return Ok(None);
        }
        let state = self.cluster.state();
        let current = self.current(&state, &declared.id)?;
        // The transaction reports a claim that is not valid.
        let written = declared.id.written(&state, declared.write(declared.document.clone(), current.is_some()), current.as_ref());
        let admitted = written.and_then(|written| Admitted::new(&state, &declared.id, written.document, current.as_ref())).ok();
        let asked = admitted.and_then(|admitted| admitted.objects.compiled.volume);
        let Some(asked) = asked.filter(|asked| !is_released(&state, &asked.name) && asked.storage.source.is_none()) else {
            return Ok(None);
        };
        self.volumes.prepare_declared(&asked, dry_run).await
    }

    /// Stages a manifest with its objects, or with the object that they wait for. Returns the warnings about it.
    pub(crate) fn stage_declared(&self, txn: &mut Transaction, declared: &Declared, how: Staging<'_>) -> Result<Vec<String>> {
        let id = &declared.id;
        authorise(txn.actor(), id.kind).and_then(|()| stage_stored(txn, id))?;
        let state = txn.state();
        let (before, current) = (id.manifest(&state), self.current(&state, id)?);
        let wanted = declared.completed(&state, current.as_ref().unwrap_or(&Value::Null), how.restores);
        let first_line = txn.summary().len();
        let mut admitted = match declared.admit(txn, wanted.clone(), current.as_ref()) {
            Err(error) if has_refused() => return Err(error),
            Err(error) if how.restores && id.kind == Kind::PersistentVolumeClaim && before.is_some() => {
                return Ok(vec![format!("it stays as it is: {}", error.message)]);
            }
            Err(_) if how.restores && current.as_ref().is_some_and(kubemap::finalizers::is_terminating) => {
                return Ok(vec!["it has been deleted, and waits for its finalizers".to_owned()]);
            }
            Err(_) if how.restores => declared.admit_anew(txn, wanted, current.as_ref())?,
            admitted => admitted?,
        };
        admitted.objects.compiled.job.iter_mut().for_each(|job| declared.pin_images(&state, job));
        if current.as_ref() != Some(&admitted.document) {
            Review::new(txn, id, current.as_ref()).validate(txn, &admitted.document).map_err(api_error)?;
        }
        let mut warnings = Vec::from_iter(txn.summary().iter().skip(first_line).map(api::view::SummaryLine::message));
        warnings.extend(self.stage_admitted(txn, admitted, Some(how))?);
        if before.is_none() && declared.is_secret_without_data() {
            warnings.push("it is created without data".to_owned());
        }
        Ok(warnings)
    }
}
