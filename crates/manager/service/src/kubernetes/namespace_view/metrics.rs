//! The usage of pods and nodes, for `kubectl top`.

use std::collections::BTreeMap;

use api::{
    Bytes, Timestamp,
    cluster::server::Liveness,
    collections::CollectMap as _,
    plan::{Owner, Wanted},
    project::ProjectScope,
    view::StatsView,
};
use kubemap::status::{self, Item, Snapshot, time};
use kubeobject::Kind;
use serde_json::{Value, json};

use crate::{Services, workloads::containers::Selection};

/// The age of the oldest sample that is used, in milliseconds. Agents take one every 15 seconds.
const SAMPLE_AGE_MAX: u64 = 45_000;

fn usage(cpu_milli: u32, memory: Bytes) -> Value {
    json!({"cpu": format!("{cpu_milli}m"), "memory": format!("{}Ki", memory.0 >> 10)})
}

/// Returns the metrics of an object without the usage. They have its labels, so that selectors apply.
fn metrics(kind: Kind, object: &Value, at: Timestamp) -> Value {
    let kept = ["name", "namespace", "labels", "creationTimestamp"].into_iter();
    let metadata: Value = kept.filter_map(|key| Some((key, object["metadata"].get(key)?.clone()))).collect();
    json!({
        "apiVersion": kind.preferred().api_version, "kind": kind.as_str(), "metadata": metadata,
        "timestamp": time(at), "window": "15s",
    })
}

pub fn nodes(snapshot: Snapshot<'_>) -> Vec<Value> {
    let of_node = |item: Item<'_>| {
        let name: api::Name = item.name.parse().ok()?;
        let report = snapshot.state.reports.get(&name).filter(|_| snapshot.state.liveness(&name) == Liveness::Alive)?;
        let mut own = metrics(Kind::NodeMetrics, &(item.render)(), snapshot.now);
        own["usage"] = usage(report.usage.cpu_milli, report.usage.memory);
        Some(own)
    };
    status::list(snapshot, Kind::Node).into_iter().filter_map(of_node).collect()
}

pub async fn pods(services: &Services, snapshot: Snapshot<'_>) -> Vec<Value> {
    let selection = Selection::of(ProjectScope::One(snapshot.project), None, None);
    let since = Timestamp(snapshot.now.0.saturating_sub(SAMPLE_AGE_MAX));
    let rows = services.instances().stats(&selection, None, Some(since)).await;
    let by_pod = by_pod(snapshot, &rows);
    let items = status::list(snapshot, Kind::Pod).into_iter();
    items.filter_map(|item| by_pod.get(&item.name).map(|row| of_pod(&(item.render)(), row))).collect()
}

/// Returns the rows by the names of their pods. A row is that of the newest running instance of its slot.
fn by_pod<'a>(Snapshot { state, project, .. }: Snapshot<'_>, rows: &'a [StatsView]) -> BTreeMap<String, &'a StatsView> {
    let jobs = project.entries(&state.jobs).map(|(name, _)| Owner::Job(name));
    let mut names = BTreeMap::new();
    for owner in jobs.chain(project.entries(&state.containers).map(|(name, _)| Owner::Container(name))) {
        for one in state.placements_of(owner).iter().filter(|one| one.wanted == Wanted::Run) {
            names.insert((owner.instance_name(one), one.server.clone()), status::pod_name(state, owner, one));
        }
    }
    rows.iter().filter_map(|row| Some((names.remove(&(row.name.clone(), row.server.clone()))?, row))).collect_map()
}

/// Roost measures whole pods, so all usage is shown at the first container.
fn of_pod(pod: &Value, row: &StatsView) -> Value {
    let used = usage(row.samples.last().map_or(0, |sample| sample.cpu_milli), row.stats.memory);
    let mut own = metrics(Kind::PodMetrics, pod, row.at);
    own["containers"] = json!([{"name": pod["spec"]["containers"][0]["name"], "usage": used}]);
    own
}
