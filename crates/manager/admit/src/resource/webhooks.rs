//! Finds the admission webhooks of Kubernetes objects in the cluster state.

use super::manifests::owner_of;
use crate::{Actor, access::kubernetes::user_info, custom};
use api::{
    ClusterState, Error, Name, Result,
    collections::Order as _,
    object::{ObjectKind, ObjectRef},
    project::{self, ProjectId},
    resource::{self, Manifest},
};
use kubeobject::{
    Kind,
    webhook::{CONFIGURATIONS, Request, Webhook},
};
use serde_json::{Value, json};

/// Returns all webhooks, ordered by the names of their configurations.
pub fn all(state: &ClusterState) -> Vec<Webhook<'_>> {
    let stored = CONFIGURATIONS.iter().flat_map(|kind| Manifest::all(state, ProjectId::DEFAULT, kind.as_str()));
    let mut configurations: Vec<_> = stored.map(|(_, manifest)| manifest).collect();
    configurations.order_by(|a, b| a.name().cmp(b.name()));
    configurations.into_iter().flat_map(|manifest| Webhook::all(&manifest.document)).collect()
}

/// Returns the part of a request that follows from the caller, the project and the kind.
pub fn request<'a>(state: &'a ClusterState, actor: &Actor, project: ProjectId, kind: Kind) -> Request<'a> {
    let namespace = state.projects.name_of(project).unwrap_or(project::DEFAULT);
    let mut labels = json!(state.metadata_of(&ObjectRef::new(ObjectKind::Project, namespace)).map(|metadata| metadata.labels));
    labels["kubernetes.io/metadata.name"] = namespace.into();
    Request {
        resource: kind.preferred(),
        definition: custom::definition(state, kind.record_key()),
        subresource: "",
        name: "",
        namespace: kind.preferred().is_namespaced.then_some((namespace, labels)),
        old: &Value::Null,
        version: None,
        user: user_info(actor),
        options: Value::Null,
        dry_run: false,
    }
}

/// Refuses to scale the job of a Kubernetes workload directly, if a webhook reviews its subresource `scale`.
pub fn check_job_scaling(state: &ClusterState, actor: &Actor, job: &Name) -> Result<()> {
    let owner = owner_of(state, &ObjectRef::new(ObjectKind::Job, job));
    let kind = owner.and_then(|name| Kind::parse(Manifest::of(state.records.get(resource::Kind::Manifest, &name)?)?.kind()));
    let (Some(kind), scale) = (kind, json!({})) else { return Ok(()) };
    let request = Request { subresource: "scale", old: &scale, ..request(state, actor, job.project(), kind) };
    all(state).into_iter().find(|webhook| request.version_for(*webhook, &scale).is_some()).map_or(Ok(()), |webhook| {
        let message = format!("admission webhook {:?} must review the scaling of job {job}", webhook.name());
        Err(Error::conflict(message).hint("use kubectl scale"))
    })
}
