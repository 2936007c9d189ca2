//! Admission webhooks. A transaction cannot wait for the network, and a webhook may itself write to the API.
//!
//! A transaction therefore looks up the answer to each review that it would send. If one is missing, the attempt fails, the webhook
//! is called, and the transaction starts again. An answer counts only for exactly the same review, so an object, a namespace or a
//! configuration that has changed meanwhile is reviewed again.

mod call;
mod rounds;

pub(super) use rounds::has_refused;
pub(crate) use rounds::in_batch;
pub use rounds::with_webhook_warnings;

use super::{Manifests, stored::ManifestId};
use crate::kubernetes::errors::api_error;
use api::{ClusterState, Name};
use cluster::{CachedState, Transaction};
use kubemap::names::VERSION_SHIFT;
use kubeobject::{
    Failure, Resource, Result,
    selector::Labels,
    webhook::Request,
    write::{Write, Written},
};
use serde_json::{Value, json};

/// A change of one object, as its webhooks see it.
pub(super) struct Review<'a> {
    /// The cluster before the change.
    before: CachedState,
    id: &'a ManifestId,
    resource: &'static Resource,
    subresource: &'static str,
    old: Option<&'a Value>,
    options: Value,
}

fn has_webhooks(state: &ClusterState) -> bool {
    !admit::webhooks::all(state).is_empty()
}

impl<'a> Review<'a> {
    pub fn new(txn: &Transaction, id: &'a ManifestId, old: Option<&'a Value>) -> Self {
        Self { before: txn.cached(), id, resource: id.kind.preferred(), subresource: "", old, options: Value::Null }
    }

    /// Like [`ManifestId::written`], with the changes of mutating webhooks.
    pub fn written(&mut self, txn: &mut Transaction, write: Write) -> Result<Written> {
        (self.resource, self.subresource) = (write.resource, if write.is_status { "status" } else { "" });
        self.options = json!({"fieldManager": write.manager});
        let (write, now) = (self.id.addressed(&self.before.state, write)?, format!("{:.19}Z", rounds::time()));
        write.apply_with(self.old, &now, &mut |object| self.run(txn, &|chain| chain.mutate(object)))
    }

    /// Passes the object that is about to be staged through the validating webhooks.
    pub fn validate(&self, txn: &mut Transaction, object: &Value) -> Result<()> {
        self.run(txn, &|chain| chain.validate(object).map(|()| None)).map(drop)
    }

    /// Reviews a change of the subresource `scale` from one number to another, and returns the number to store.
    pub fn scale(self, txn: &mut Transaction, from: u64, to: u32) -> Result<u32> {
        let Some(object) = self.old.filter(|_| has_webhooks(&self.before.state)) else { return Ok(to) };
        let keys = ["name", "namespace", "uid", "creationTimestamp"].into_iter();
        let metadata = Value::from_iter(keys.filter_map(|key| Some((key, object["metadata"].get(key)?.clone()))));
        // The status repeats the wanted number, because that of the running pods could change from one attempt to the next.
        let status = json!({"replicas": from, "selector": Labels::of_value(&object["spec"]["selector"]).to_string()});
        let [old, new] = [from, to.into()].map(|replicas| {
            let spec = json!({"replicas": replicas});
            json!({"apiVersion": "autoscaling/v1", "kind": "Scale", "metadata": metadata, "spec": spec, "status": status})
        });
        let review = Review { subresource: "scale", old: Some(&old), ..self };
        let new = review.run(txn, &|chain| chain.mutate(&new))?.unwrap_or(new);
        let replicas = new["spec"].get("replicas").map_or(Some(0), Value::as_u64).and_then(|number| i32::try_from(number).ok());
        let replicas = replicas.ok_or_else(|| Failure::bad_request("an admission webhook has made spec.replicas invalid"))?;
        review.validate(txn, &new).map(|()| replicas.unsigned_abs())
    }

    fn run(&self, txn: &mut Transaction, phase: rounds::Phase<'_>) -> Result<Option<Value>> {
        let (state, id) = (&self.before.state, self.id);
        let webhooks = admit::webhooks::all(state);
        if webhooks.is_empty() {
            return Ok(None);
        }
        let request = Request {
            resource: self.resource,
            subresource: self.subresource,
            name: &id.name,
            old: self.old.unwrap_or(&Value::Null),
            version: self.before.revisions.get(&id.key()).map(|revision| (revision << VERSION_SHIFT).to_string()),
            options: self.options.clone(),
            dry_run: txn.is_dry_run(),
            ..admit::webhooks::request(state, txn.actor(), id.project(), id.kind)
        };
        rounds::run(txn, &request, &webhooks, phase)
    }
}

impl Manifests {
    /// Reviews a deletion once it has been staged, and so has been authorised. `review` was created before that.
    pub(super) fn review_deletion(&self, txn: &mut Transaction, review: Review<'_>, options: &Value) -> Result<()> {
        if !has_webhooks(&review.before.state) {
            return Ok(());
        }
        // A Secret whose key is lost can still be deleted.
        let (state, id) = (&review.before.state, review.id);
        let Some(old) = self.current(state, id).unwrap_or_else(|_| id.rendered(state)) else { return Ok(()) };
        let review = Review { old: Some(&old), options: options.clone(), ..review };
        review.run(txn, &|chain| chain.mutate(&Value::Null))?;
        review.validate(txn, &Value::Null)
    }

    /// Like [`Self::stage_remove`], for a stack or a route of resources.
    pub(crate) fn stage_reviewed_removal(&self, txn: &mut Transaction, name: &Name) -> api::Result<()> {
        let id = ManifestId::of_record(&txn.state(), name);
        let review = id.as_ref().map(|id| Review::new(txn, id, None));
        self.stage_remove(txn, name)?;
        review.map_or(Ok(()), |review| self.review_deletion(txn, review, &Value::Null).map_err(api_error))
    }
}
