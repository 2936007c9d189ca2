//! The documents of workloads without a manifest: Roost's own jobs and containers, and the runs of a CronJob. Those of Roost's
//! own omit variables and commands, which can hold secrets.

use api::resource::vservice::JOB_LABEL;
use api::spec::{ContainerTemplate, JobSpec, Overlap, PodTemplate, Restart};
use api::{Bytes, Cpu};
use kubeobject::{Kind, quantity};
use serde_json::{Value, json};

use super::workload::Workload;
use crate::document::{Item, fingerprint, set, without_nulls};

/// The label by which a Job selects its pods.
pub(super) const JOB_NAME_LABEL: &str = "batch.kubernetes.io/job-name";

pub(super) fn item(workload: Workload<'_>, status: Value) -> Item<'_> {
    let version = (workload.generation(), workload.desired(), workload.stored.map(|one| one.version()));
    let fingerprint = fingerprint(&(&workload.identity, &workload.parent, &workload.hash, version, &status));
    let name = workload.identity.name.clone();
    let render = move || {
        let mut document = workload.job.map(|job| document(&workload, job)).unwrap_or_default();
        set(&mut document, &["metadata", "generation"], workload.generation());
        set(&mut document, &["metadata", "ownerReferences"], workload.parent.as_ref().map(|parent| parent.owner_references()));
        set(&mut document, &["status"], status.clone());
        without_nulls(workload.identity.object(workload.snapshot.namespace, document))
    };
    Item { name, fingerprint, render: Box::new(render) }
}

fn document(workload: &Workload<'_>, job: &JobSpec) -> Value {
    let mut template = template(workload, &workload.hash, Some(&*job.template));
    let mut document = match workload.stored {
        Some(cron_job) => cron_job.spec()["jobTemplate"].clone(),
        None => json!({"metadata": {"labels": template["metadata"]["labels"]}}),
    };
    let mut field = |key: &str, value: Value| set(&mut document, &["spec", key], value);
    if let Some(schedule) = &job.schedule {
        let policy = match schedule.overlap {
            Overlap::Allow => "Allow",
            Overlap::Replace => "Replace",
            Overlap::Skip | Overlap::Queue => "Forbid",
        };
        field("schedule", json!(schedule.cron));
        field("timeZone", json!(schedule.tz));
        field("concurrencyPolicy", json!(policy));
        field("suspend", json!(job.stopped));
        field("jobTemplate", json!({"spec": {"template": template}}));
        return document;
    }
    let limits = job.update.limits(job.count, job.placement.global);
    let strategy =
        json!({"type": "RollingUpdate", "rollingUpdate": {"maxSurge": limits.surge, "maxUnavailable": limits.unavailable}});
    match workload.kind {
        Kind::Job => {
            set(&mut template, &["metadata", "labels", JOB_NAME_LABEL], workload.identity.name.as_str());
            field("completions", json!(job.count));
            field("parallelism", json!(job.task.as_ref().and_then(|task| task.parallelism).unwrap_or(job.count)));
            field("suspend", json!(job.stopped));
        }
        Kind::DaemonSet => field("updateStrategy", strategy),
        _ => {
            field("replicas", json!(workload.desired()));
            field("strategy", strategy);
        }
    }
    field("selector", selector(workload));
    field("template", template);
    document
}

/// Returns the selector of a workload without a manifest.
pub(super) fn selector(workload: &Workload<'_>) -> Value {
    let key = if workload.kind == Kind::Job { JOB_NAME_LABEL } else { JOB_LABEL };
    json!({"matchLabels": {key: workload.identity.name}})
}

/// Returns the manifest's pod template with this hash, or else a summary of Roost's template.
pub(super) fn template(workload: &Workload<'_>, hash: &str, own: Option<&PodTemplate>) -> Value {
    if let Some(declared) = workload.declared_template(hash) {
        return declared.clone();
    }
    let Some(own) = own.or(workload.job.map(|job| &*job.template)) else { return json!({"spec": {"containers": []}}) };
    let mut labels = own.labels.clone();
    labels.extend(workload.job.map(|_| (JOB_LABEL.to_owned(), workload.identity.name.clone())));
    let containers = |is_init: bool| -> Vec<Value> {
        let chosen = own.containers.iter().filter(|one| (one.init_container || one.sidecar) == is_init);
        chosen.map(|one| container(workload, one)).collect()
    };
    let policy = match (workload.kind, own.containers.first().map(|first| first.restart)) {
        (Kind::Job | Kind::CronJob, _) | (Kind::Pod, Some(Restart::No)) => "Never",
        (_, Some(Restart::OnFailure)) => "OnFailure",
        _ => "Always",
    };
    let spec = json!({
        "containers": containers(false), "initContainers": Some(containers(true)).filter(|all| !all.is_empty()),
        "restartPolicy": policy, "terminationGracePeriodSeconds": own.stop_grace.0 / 1000,
    });
    without_nulls(json!({"metadata": {"labels": labels}, "spec": spec}))
}

fn container(workload: &Workload<'_>, container: &ContainerTemplate) -> Value {
    let limits = &container.limits;
    json!({
        "name": container.name, "image": workload.snapshot.message(&container.image.name),
        "stdin": container.stdin.then_some(true), "tty": container.terminal.then_some(true),
        "restartPolicy": container.sidecar.then_some("Always"),
        "resources": {
            "limits": amounts(limits.cpu.unwrap_or_default(), limits.memory.unwrap_or_default()),
            "requests": amounts(limits.reserved_cpu(), limits.reserved_memory()),
        },
    })
}

/// Returns a list of resources, in which an amount of 0 is null.
pub(super) fn amounts(cpu: Cpu, memory: Bytes) -> Value {
    let amount = |number: u64, unit: &str| quantity::canonical(&Value::from(format!("{number}{unit}"))).filter(|_| number > 0);
    json!({"cpu": amount(cpu.0.into(), "m"), "memory": amount(memory.0 / 1024, "Ki")})
}
