//! Shows a project's quota as a ResourceQuota, and its default limits as a LimitRange.

use api::project::{ProjectSettings, Quota};
use api::{Bytes, Cpu};
use kubeobject::{Kind, quantity};
use serde_json::{Value, json};

use crate::document::Item;
use crate::snapshot::Snapshot;

/// Returns the namespace's ResourceQuota or LimitRange, unless the project has no such settings.
pub(super) fn item(snapshot: Snapshot<'_>, kind: Kind) -> Option<Item<'_>> {
    let settings = &snapshot.state.projects.get(snapshot.project)?.settings;
    let document = if kind == Kind::LimitRange { limit_range(settings) } else { resource_quota(snapshot, settings.quota) }?;
    let identity = snapshot.namespace_identity(snapshot.namespace).child(kind, "project".to_owned());
    Some(Item::of(identity.object(snapshot.namespace, document)))
}

fn resource_quota(snapshot: Snapshot<'_>, quota: Quota) -> Option<Value> {
    let usage = (quota != Quota::default()).then(|| plan::quota::usage(snapshot.state, snapshot.project))?;
    let count = |number: u64| Value::from(number.to_string());
    let rows = [
        ("pods", quota.instances.map(count), count(usage.instances)),
        ("limits.cpu", quota.cpu.map(cpu), cpu(usage.cpu)),
        ("limits.memory", quota.memory.map(bytes), bytes(usage.memory)),
        ("requests.storage", quota.storage.map(bytes), bytes(usage.storage)),
        ("services.nodeports", quota.ports.map(count), count(usage.ports)),
    ];
    let (mut hard, mut used) = (json!({}), json!({}));
    for (name, limit, amount) in rows {
        if let Some(limit) = limit {
            (hard[name], used[name]) = (limit, amount);
        }
    }
    Some(json!({"spec": {"hard": hard}, "status": {"hard": hard, "used": used}}))
}

fn limit_range(settings: &ProjectSettings) -> Option<Value> {
    let default = json!({"cpu": settings.default_cpu.map(cpu), "memory": settings.default_memory.map(bytes)});
    let is_set = settings.default_cpu.is_some() || settings.default_memory.is_some();
    is_set.then(|| json!({"spec": {"limits": [{"type": "Container", "default": default}]}}))
}

fn cpu(Cpu(millis): Cpu) -> Value {
    quantity::canonical(&format!("{millis}m").into()).into()
}

pub(super) fn bytes(Bytes(size): Bytes) -> Value {
    let text = if size.is_multiple_of(1024) { format!("{}Ki", size / 1024) } else { size.to_string() };
    quantity::canonical(&text.into()).into()
}
