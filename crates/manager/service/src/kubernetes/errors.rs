//! Converts errors between Roost's API and that of Kubernetes.

use api::{Error, project::local_name};
use kubeobject::{Failure, Kind, Reason};

/// Returns an error as Kubernetes clients expect it.
pub fn failure(error: Error) -> Failure {
    let reason = match error.kind {
        // For `Invalid`, kubectl prints only the causes, and Roost's errors name no field.
        api::Kind::Usage => Reason::BadRequest,
        api::Kind::NotFound => Reason::NotFound,
        api::Kind::Conflict if error.reason == Some(api::Reason::Outdated) => Reason::Conflict,
        api::Kind::Conflict => Reason::Refused,
        api::Kind::NotAllowed | api::Kind::NotPlaced => Reason::Forbidden,
        api::Kind::Unreachable | api::Kind::Interrupted => Reason::ServiceUnavailable,
        api::Kind::Failed | api::Kind::RolledBack => Reason::InternalError,
    };
    let parts: Vec<_> = [error.message].into_iter().chain(error.details).chain(error.hint).collect();
    Failure::new(reason, without_prefixes(&parts.join("; ")))
}

/// Returns a failure as an error of Roost's API.
pub fn api_error(failure: Failure) -> Error {
    let kind = match failure.reason {
        Reason::NotFound => api::Kind::NotFound,
        Reason::AlreadyExists | Reason::Conflict | Reason::Refused => api::Kind::Conflict,
        Reason::Unauthorized | Reason::Forbidden => api::Kind::NotAllowed,
        Reason::ServiceUnavailable => api::Kind::Unreachable,
        Reason::InternalError => api::Kind::Failed,
        _ => api::Kind::Usage,
    };
    Error::new(kind, failure.message)
}

/// Replaces the stored names in a text with local ones.
fn without_prefixes(text: &str) -> String {
    text.split_inclusive(|c: char| !c.is_ascii_alphanumeric() && c != '-').map(local_name).collect()
}

/// Refuses to change or delete an object that clients see, but that has no manifest.
pub(super) fn derived(kind: Kind, name: &str) -> Failure {
    let why = match kind {
        Kind::Pod => "follows the pod template of its workload, also in its labels and annotations: change the workload instead",
        Kind::ReplicaSet | Kind::ControllerRevision => "is a revision of a workload: change or delete the workload instead",
        Kind::Job => "is a run of a CronJob or one of Roost's own jobs: change the CronJob, or use Roost's commands",
        Kind::PersistentVolumeClaim => {
            "follows a claim template of a StatefulSet, and can only be deleted, or enlarged if it has a size limit"
        }
        Kind::ClusterRole => "is built in: add rules to admin, edit or view with a ClusterRole that they aggregate",
        Kind::PersistentVolume => "belongs to a claim: change or delete the claim instead",
        _ if kind.pod_template().is_some() => "is one of Roost's own jobs: change or delete it with Roost's commands",
        _ => "is derived from the cluster, and cannot be changed or deleted",
    };
    Failure::about(Reason::Forbidden, kind, name, why)
}
