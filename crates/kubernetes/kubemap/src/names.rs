//! The local names of the objects that Roost runs for a manifest. Stored objects have these names, so they must not change.

use api::Result;
use api::project::{LocalName, PREFIX_LEN};
use api::resource::manifest::{PROJECT_NAME_MAX, fitting_name};
use api::spec::{JobSpec, Schedule};
use kubeobject::Kind;
use serde_json::Value;
use sha2::{Digest, Sha256};

/// The label by which an instance names its revision of the pod template.
pub const HASH_LABEL: &str = "pod-template-hash";

/// A `resourceVersion` is a revision of the store shifted by this many bits, plus a counter of the changes of status.
pub const VERSION_SHIFT: u32 = 22;

/// Returns the name of a workload's job. Workloads of different kinds can have the same name, so all but Deployments get a suffix.
pub fn job(kind: Kind, name: &str) -> Result<LocalName> {
    let suffix = match kind {
        Kind::Pod => "--pod",
        Kind::ReplicationController => "--rc",
        Kind::ReplicaSet => "--rs",
        Kind::StatefulSet => "--sts",
        Kind::DaemonSet => "--ds",
        Kind::Job => "--job",
        Kind::CronJob => "--cron",
        // Roost reserves these names for hosts.
        _ if matches!(name, "gateway" | "internal" | "localhost") => "--deploy",
        _ => "",
    };
    let limit = if kind == Kind::CronJob { Schedule::NAME_MAX } else { JobSpec::NAME_MAX };
    fitting_name(&format!("{name}{suffix}"), limit - PREFIX_LEN)
}

/// Returns the name of the config, secret, volume, virtual service or policy for a Kubernetes object.
pub fn object(name: &str) -> Result<LocalName> {
    fitting_name(name, PROJECT_NAME_MAX)
}

/// Returns the hash of a pod template. For a Pod, whose metadata can change while it runs, only the spec counts.
pub fn template_hash(template: &Value) -> String {
    let mut counted = if template["kind"] == "Pod" { template["spec"].clone() } else { template.clone() };
    counted.sort_all_objects();
    hex::encode(&Sha256::digest(counted.to_string())[..5])
}
