//! Decides which namespaces a caller may read, and hides the parts of objects that may contain passwords.

use super::Manifests;
use admit::access::{Actor, Verb, kubernetes};
use api::{
    ClusterState,
    project::ProjectId,
    reader::HIDDEN,
    resource::{Record, Spec},
};
use cluster::clock;
use kubeobject::Kind;
use serde_json::{Value, json};

/// The annotation in which kubectl repeats the object that it has applied.
pub(super) const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";
/// The annotation in which kapp does the same.
pub(super) const KAPP_ORIGINAL: &str = "kapp.k14s.io/original";
/// The annotations in which clients repeat an object, or the command line that changed it.
const REPEATING: [&str; 3] = [LAST_APPLIED, "kubernetes.io/change-cause", KAPP_ORIGINAL];

impl Manifests {
    /// Returns the projects in the actor's scope in which it may now read a kind, each with its namespace and the actor's rights
    /// there. For Namespaces, these are the visible ones. Other kinds without a namespace have the default project and no name.
    pub fn readable_projects(&self, actor: &Actor, kind: Kind) -> Vec<(ProjectId, String, Actor)> {
        let state = self.cluster.state();
        let mut readers = kubernetes::readers(&state, actor, kind, clock::now()).into_iter();
        if !kind.preferred().is_namespaced && kind != Kind::Namespace {
            return readers.next().map(|_| (ProjectId::DEFAULT, String::new(), actor.clone())).into_iter().collect();
        }
        let named =
            |there: Actor| Some((there.scope.project(), state.projects.name_of(there.scope.project())?.to_owned(), there));
        readers.filter_map(named).collect()
    }
}

/// Reduces a webhook configuration, or a custom resource without a namespace, to its kind and name. They are stored in the default
/// project, whose deployers may not read them, so only the Kubernetes API shows their content.
pub fn without_cluster_content(state: &ClusterState, mut record: Record) -> Record {
    let is_hidden = |kind: Kind| match kind {
        Kind::MutatingWebhookConfiguration | Kind::ValidatingWebhookConfiguration => true,
        _ => kind.is_custom() && !kind.preferred().is_namespaced,
    };
    if let Spec::Manifest(manifest) = &mut record.spec
        && admit::custom::kind_of(state, manifest).is_none_or(is_hidden)
    {
        let (version, kind) = (&manifest.document["apiVersion"], &manifest.document["kind"]);
        manifest.document = json!({"apiVersion": version, "kind": kind, "metadata": {"name": manifest.name()}}).into();
    }
    record
}

/// Whether objects must pass [`redact`] before this actor sees them.
pub fn needs_redaction(actor: &Actor) -> bool {
    actor.may(Verb::Secrets).is_err()
}

/// Hides what is sensitive in a job too: the values of variables, commands, and the requests of probes and hooks. Termination
/// messages are hidden as well, because programs write them.
pub fn redact(kind: Kind, object: &mut Value) {
    let revision = (kind == Kind::ControllerRevision).then_some("/data/spec/template");
    let Some(template) = kind.pod_template().or(revision) else { return };
    for holder in ["", template] {
        if let Some(Value::Object(annotations)) = object.pointer_mut(&format!("{holder}/metadata/annotations")) {
            annotations.retain(|key, _| !REPEATING.contains(&key.as_str()));
        }
    }
    for list in ["containers", "initContainers", "ephemeralContainers"] {
        if let Some(containers) = object.pointer_mut(&format!("{template}/spec/{list}")) {
            hide(containers, false);
        }
    }
    for list in ["/status/containerStatuses", "/status/initContainerStatuses", "/status/ephemeralContainerStatuses"] {
        for container in object.pointer_mut(list).and_then(Value::as_array_mut).into_iter().flatten() {
            for state in ["/state/terminated/message", "/lastState/terminated/message"] {
                container.pointer_mut(state).into_iter().for_each(|message| hide(message, true));
            }
        }
    }
}

/// Replaces the sensitive strings in a part of a container.
fn hide(value: &mut Value, is_sensitive: bool) {
    match value {
        Value::String(text) if is_sensitive => HIDDEN.clone_into(text),
        Value::Array(items) => items.iter_mut().for_each(|item| hide(item, is_sensitive)),
        Value::Object(fields) => {
            for (key, field) in fields {
                let has_query = key == "path" && field.as_str().is_some_and(|path| path.contains('?'));
                hide(field, has_query || matches!(key.as_str(), "command" | "args" | "value"));
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn no_kind_with_a_pod_template_keeps_a_password() {
        let request = json!({"httpGet": {"path": "/?key=hunter2", "httpHeaders": [{"name": "Key", "value": "hunter2"}]}});
        let container = json!({
            "image": "nginx", "args": ["hunter2"], "env": [{"name": "PASSWORD", "value": "hunter2"}],
            "livenessProbe": request, "lifecycle": {"preStop": {"exec": {"command": ["hunter2"]}}},
        });
        let pod = json!({"spec": {"containers": [container], "initContainers": [container]}});
        let job = json!({"spec": {"template": pod}});
        for (kind, mut object) in [
            (Kind::CronJob, json!({"spec": {"jobTemplate": job}})),
            (Kind::ControllerRevision, json!({"data": job})),
            (Kind::ReplicaSet, job),
            (Kind::Pod, pod),
        ] {
            object["metadata"]["annotations"][LAST_APPLIED] = json!("hunter2");
            redact(kind, &mut object);
            let text = object.to_string();
            assert!(!text.contains("hunter2") && text.contains("PASSWORD") && text.contains("nginx"), "{text}");
        }
    }
}
