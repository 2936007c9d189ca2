//! Creates and changes manifests, for the Kubernetes API and for Roost's routes of resources.

use super::{
    Manifests, Outcome, claims, lifecycle,
    objects::is_orphan,
    own::own_write,
    staging::Admitted,
    stored::{ManifestId, set, take},
    webhooks::Review,
};
use crate::kubernetes::errors::{api_error, derived, failure};
use admit::{Actor, Verb};
use api::{ClusterState, Error, Name, Result, Timestamp, project::ProjectId, resource::Manifest};
use cluster::{Transaction, clock};
use kubemap::names::VERSION_SHIFT;
use kubeobject::{
    Failure, Kind, Reason,
    patch::PatchType,
    resource::Origin,
    write::{Change, Write, Written},
};
use serde_json::Value;

/// The characters of a generated suffix. Without vowels, it cannot be a word.
const SUFFIX_LETTERS: &[u8] = b"bcdfghjklmnpqrstvwxz2456789";
const SUFFIX_LEN: usize = 5;
/// The longest `generateName` that leaves room for the suffix in a DNS label.
const NAME_PREFIX_MAX: usize = 63 - SUFFIX_LEN;
/// How many random names are tried for an object with `generateName` before its creation fails with a conflict.
const NAME_ATTEMPTS: usize = 8;

/// Formats a time as Kubernetes does, in whole seconds.
pub(super) fn rfc3339(time: Timestamp) -> String {
    format!("{time:.19}Z")
}

/// Returns `prefix` with a random suffix. Tries again if that name is taken, and returns the last attempt unchecked.
fn generate_name(prefix: &str, mut is_used: impl FnMut(&str) -> bool) -> String {
    let letter = |byte: u8| char::from(SUFFIX_LETTERS[usize::from(byte) % SUFFIX_LETTERS.len()]);
    let suffix = || base::env::random_bytes::<SUFFIX_LEN>().map(letter);
    let random = || prefix.chars().take(NAME_PREFIX_MAX).chain(suffix()).collect::<String>();
    std::iter::repeat_with(random).take(NAME_ATTEMPTS - 1).find(|name| !is_used(name)).unwrap_or_else(random)
}

/// Returns the name of the object to write, which may be a generated one.
fn name_of(state: &ClusterState, project: ProjectId, write: &Write) -> String {
    let (Change::Create(body) | Change::Replace(body) | Change::Patch(_, body)) = &write.change;
    let field = |key: &str| body["metadata"][key].as_str().filter(|text| !text.is_empty());
    match (write.name.as_deref().or_else(|| field("name")), field("generateName")) {
        (None, Some(prefix)) => generate_name(prefix, |name| {
            ManifestId::new(project, write.resource.kind, name).is_ok_and(|id| id.stored(state).is_some())
        }),
        (name, _) => name.unwrap_or_default().to_owned(),
    }
}

/// Returns the built-in object that a write without a stored one starts from. Refuses to write any other derived object.
fn built_in(state: &ClusterState, id: &ManifestId, change: &Change) -> Result<Option<Value>, Failure> {
    let is_creation = matches!(change, Change::Create(_));
    if matches!(id.kind, Kind::ServiceAccount | Kind::StorageClass | Kind::IngressClass) {
        return Ok(id.rendered(state).filter(|_| !is_creation).map(|mut document| {
            take(&mut document, "", "status");
            document
        }));
    }
    let may_be_derived = match id.kind.pod_template() {
        None if super::accounts::is_provided(id) => true,
        Some(_) => !id.job().is_ok_and(|job| is_orphan(state, job.as_str())),
        None if id.kind == Kind::ClusterRole => true,
        None => matches!(id.kind, Kind::PersistentVolumeClaim | Kind::PersistentVolume | Kind::Endpoints | Kind::EndpointSlice),
    };
    match may_be_derived && id.rendered(state).is_some() {
        true if is_creation => Err(Failure::about(Reason::AlreadyExists, id.kind, &id.name, "already exists")),
        true => Err(derived(id.kind, &id.name)),
        false => Ok(None),
    }
}

/// Checks that the caller may write or delete the manifests of a kind.
pub(super) fn authorise(actor: &Actor, kind: Kind) -> Result<()> {
    actor.may(if kind.preferred().is_namespaced || actor.writes_cluster_wide() { Verb::Deploy } else { Verb::Administer })
}

impl ManifestId {
    /// Returns the document that a write makes of the `current` one, with its defaults, if it is valid.
    pub(super) fn written(&self, state: &ClusterState, write: Write, current: Option<&Value>) -> Result<Written, Failure> {
        self.addressed(state, write)?.apply(current, &rfc3339(clock::now()))
    }

    /// Returns a write with this object's name, namespace and definition.
    pub(super) fn addressed(&self, state: &ClusterState, write: Write) -> Result<Write, Failure> {
        let namespace = Some(self.snapshot(state).namespace.to_owned());
        Ok(Write { name: Some(self.name.clone()), namespace, definition: super::custom::definition_for(state, self)?, ..write })
    }
}

impl Manifests {
    /// Creates, replaces or patches an object in the actor's project. Returns once the cached state has the change.
    pub async fn write(&self, actor: &Actor, write: Write, dry_run: bool) -> Result<Outcome, Failure> {
        let kind = write.resource.kind;
        lifecycle::check_status(&write)?;
        match kind {
            Kind::Namespace => return Box::pin(self.write_namespace(actor, write, dry_run)).await,
            Kind::Node => return Box::pin(self.write_node(actor, write, dry_run)).await,
            // The locations of volumes come from the servers' reports.
            Kind::StatefulSet | Kind::PersistentVolumeClaim => self.cluster.wait_for_reports().await,
            _ => {}
        }
        authorise(actor, kind).map_err(failure)?;
        if kind == Kind::PersistentVolumeClaim {
            Box::pin(self.grow_slot_claim(actor, &write, dry_run)).await?;
        }
        if let Some(name) = write.name.as_deref().filter(|_| kind == Kind::Pod && !matches!(write.change, Change::Create(_))) {
            let (state, id) = (self.cluster.state(), ManifestId::new(actor.scope.project(), kind, name).map_err(failure)?);
            if id.stored(&state).is_none() && kubemap::status::find_pod(id.snapshot(&state), name).is_some() {
                return Box::pin(self.write_derived_pod(actor, &id, &write, dry_run)).await;
            }
        }
        let _blocker = if kind.pod_template().is_some() { Some(self.images.block_pruning().await) } else { None };
        // Webhooks must see the same generated name in each attempt.
        let write = Write { name: Some(name_of(&self.cluster.state(), actor.scope.project(), &write)), ..write };
        let written = self.transact(actor, dry_run, |txn| self.stage_write(txn, actor.scope.project(), &write));
        let (mut outcome, revision) = written.await?;
        set_version(&mut outcome.document, revision);
        Ok(outcome)
    }

    /// Adds a write to the transaction. The caller must have checked the permissions and set `write.name`.
    pub(super) fn stage_write(&self, txn: &mut Transaction, project: ProjectId, write: &Write) -> Result<Outcome, Failure> {
        let id = ManifestId::new(project, write.resource.kind, write.name.as_deref().unwrap_or_default()).map_err(failure)?;
        if !matches!(write.change, Change::Create(_)) {
            claims::stage_stored(txn, &id).map_err(failure)?;
        }
        let state = txn.state();
        if write.resource.origin != Origin::Stored {
            return Err(derived(id.kind, &id.name));
        }
        lifecycle::check_request(&state, &id, write)?;
        let version = txn.cached().revisions.get(&id.key()).copied();
        let current = match self.current(&state, &id).map_err(failure)? {
            None => built_in(&state, &id, &write.change)?,
            stored => stored,
        };
        let mut review = Review::new(txn, &id, current.as_ref());
        let Written { mut document, mut warnings } = review.written(txn, write.clone())?;
        id.check_version(txn, take(&mut document, "/metadata", "resourceVersion").as_ref().and_then(Value::as_str))?;
        if write.is_status && !id.kind.is_custom() {
            review.validate(txn, &document)?;
            Self::stage_status(txn, &id, &document).map_err(failure)?;
        } else {
            let admitted = Admitted::new(&state, &id, document, current.as_ref())?;
            review.validate(txn, &admitted.document)?;
            warnings.extend(self.stage_admitted(txn, admitted, None).map_err(failure)?);
        }
        super::custom::check_write(&state, txn, &id)?;
        let mut document = self.current(&txn.state(), &id).map_err(failure)?.unwrap_or_default();
        self.stage_finalized(txn, &id).map_err(failure)?;
        set_version(&mut document, version.unwrap_or(0));
        Ok(Outcome { document, warnings, created: current.is_none() })
    }

    /// Stages a document in any served version as the record with this stored name, and adds the warnings to the summary. It is a
    /// forced server-side apply, so fields that only other clients have set stay. `revisions` and `waiting` are ignored.
    pub fn stage_document(&self, txn: &mut Transaction, name: &Name, given: &Manifest) -> Result<Outcome> {
        let (id, resource) = ManifestId::of_document(name, &given.document)?;
        authorise(txn.actor(), id.kind)?;
        if !resource.is_namespaced && !id.project().is_default() {
            return Err(Error::usage("a kind without a namespace belongs in default"));
        }
        let (state, mut document) = (txn.state(), Value::clone(&given.document));
        take(&mut document, "/metadata", "managedFields");
        // A Secret that is sent back as the API has shown it keeps its data.
        if let Some(before) = id.manifest(&state).filter(|_| given.confidential.is_some() && document["data"].is_null()) {
            set(&mut document, &["data"], self.confidential(before)?["data"].clone());
        }
        let write = own_write(resource, &id, Change::Patch(PatchType::Apply, document));
        let outcome = self.stage_write(txn, id.project(), &write).map_err(api_error)?;
        outcome.warnings.iter().for_each(|warning| txn.warn(warning));
        Ok(outcome)
    }
}

/// Sets the `resourceVersion` for a revision of the store, unless that is 0.
fn set_version(document: &mut Value, revision: u64) {
    if revision > 0 {
        set(document, &["metadata", "resourceVersion"], (revision << VERSION_SHIFT).to_string().into());
    }
}

#[cfg(test)]
mod tests {
    use super::generate_name;

    #[test]
    fn a_generated_name_that_is_in_use_is_replaced() {
        let mut tried = Vec::new();
        let name = generate_name("web-", |name| {
            tried.push(name.to_owned());
            tried.len() <= 3
        });
        assert_eq!(tried[3..], [name]);
    }

    #[test]
    fn generating_a_name_ends_if_all_are_in_use() {
        assert_eq!(generate_name(&"a".repeat(100), |_| true).len(), 63);
    }
}
