//! Roost's events as Events of the objects that clients see, and warnings for what waits at present. The Events that clients
//! have written are listed with them.

use std::collections::BTreeMap;

use api::{
    cluster::event::{Event, EventReason},
    object::{ObjectKind, Uid},
    plan::Owner,
    project::local_name,
    resource::{self, Manifest, Spec, manifest::ManifestWaitCause},
    spec::instance_uid,
};
use cluster::Cluster;
use kubemap::{
    names,
    status::{self, Item, Snapshot, time},
};
use kubeobject::Kind;
use serde_json::{Value, json};

/// How long an event is shown, in milliseconds. Kubernetes has the same default.
const LIFETIME: u64 = 3_600_000;
/// The number of events that the log has in memory.
const IN_MEMORY: u64 = 500;

/// What an Event says about its object.
struct Note<'a> {
    /// What distinguishes the Event from the object's others.
    id: String,
    is_warning: bool,
    reason: String,
    message: &'a str,
    at: String,
}

impl<'a> Note<'a> {
    fn of(event: &'a Event) -> Self {
        use EventReason as R;
        let (is_warning, reason) = match event.reason {
            R::Placed => (false, "Scheduled".to_owned()),
            R::TaskCompleted => (false, "Completed".to_owned()),
            R::Restarting => (true, "BackOff".to_owned()),
            R::Unhealthy | R::Unready => (true, "Unhealthy".to_owned()),
            R::Failed
            | R::RolloutFailed
            | R::TaskFailed
            | R::ScalingLimited
            | R::RunSkipped
            | R::OutOfMemory
            | R::FollowFailed => (true, format!("{:?}", event.reason)),
            other => (false, format!("{other:?}")),
        };
        Self { id: format!("{:012x}", event.sequence), is_warning, reason, message: &event.message, at: time(event.at) }
    }

    fn waiting(reason: &str, message: &'a str, at: String) -> Self {
        Self { id: "waiting".to_owned(), is_warning: true, reason: reason.to_owned(), message, at }
    }

    fn about(&self, snapshot: Snapshot<'_>, object: &Value) -> Value {
        let metadata = &object["metadata"];
        let name = format!("{}.{}.{}", text(&metadata["name"]), text(&object["kind"]).to_lowercase(), self.id);
        let uid = instance_uid(&format!("{}/{name}", metadata["uid"]), api::InstanceId(0));
        json!({
            "apiVersion": "v1", "kind": "Event",
            "metadata": {"name": name, "namespace": snapshot.namespace, "uid": uid, "creationTimestamp": self.at},
            "involvedObject": {
                "apiVersion": object["apiVersion"], "kind": object["kind"],
                "name": metadata["name"], "namespace": snapshot.namespace, "uid": metadata["uid"],
            },
            "type": if self.is_warning { "Warning" } else { "Normal" },
            "reason": self.reason, "message": snapshot.message(self.message),
            "firstTimestamp": self.at, "lastTimestamp": self.at, "count": 1,
            "source": {"component": "roost"}, "reportingComponent": "roost", "reportingInstance": "",
        })
    }
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

pub async fn list(cluster: &Cluster, snapshot: Snapshot<'_>) -> Vec<Value> {
    let is_recent = |event: &Event| event.at.0 + LIFETIME > snapshot.now.0;
    let mut log = cluster.events().after(cluster.events().last().saturating_sub(IN_MEMORY)).await;
    if log.first().is_some_and(|oldest| oldest.sequence > 1 && is_recent(oldest)) {
        log = cluster.events().after(0).await;
    }
    log.retain(|event| is_recent(event) && snapshot.project.owns(&event.name));
    let written = status::list(snapshot, Kind::Event).iter().map(|item| (item.render)()).collect();
    [of_manifests(snapshot, &log), of_workloads(snapshot, &log), of_pods(snapshot, &log), written].into_iter().flatten().collect()
}

/// Returns the events of one kind of object, by the objects' local names.
fn by_name(log: &[Event], kind: ObjectKind) -> BTreeMap<&str, Vec<&Event>> {
    let mut all = BTreeMap::<&str, Vec<&Event>>::new();
    for event in log.iter().filter(|event| event.noun == kind) {
        all.entry(local_name(&event.name)).or_default().push(event);
    }
    all
}

/// Converts an object's events, without those of an earlier object of the same name.
fn converted(snapshot: Snapshot<'_>, object: &Value, events: &[&Event]) -> Vec<Value> {
    let created = text(&object["metadata"]["creationTimestamp"]);
    let notes = events.iter().copied().map(Note::of).filter(|note| note.at.as_str() >= created);
    notes.map(|note| note.about(snapshot, object)).collect()
}

fn of_manifests(snapshot: Snapshot<'_>, log: &[Event]) -> Vec<Value> {
    let (mut events, mut all) = (by_name(log, resource::Kind::Manifest.into()), Vec::new());
    let logged = log.iter().filter_map(|event| snapshot.state.records.get(resource::Kind::Manifest, &event.name.parse().ok()?));
    let custom = logged.filter(|record| Manifest::of(record).is_some_and(|own| own.definition.is_some()));
    for record in Manifest::built_in(snapshot.state, snapshot.project).chain(custom) {
        let Spec::Manifest(manifest) = &record.spec else { continue };
        let mut own = events.remove(record.name.local()).unwrap_or_default();
        // Kubernetes has no events for writes.
        own.retain(|event| !matches!(event.reason, EventReason::Created | EventReason::Changed | EventReason::Deleted));
        if own.is_empty() && manifest.waiting.is_none() {
            continue;
        }
        let object = status::current(snapshot, record);
        all.extend(converted(snapshot, &object, &own));
        all.extend(manifest.waiting.iter().map(|wait| {
            let note = Note::waiting(&format!("{:?}", wait.cause), &wait.message, time(wait.since));
            Note { is_warning: wait.cause != ManifestWaitCause::Pulling, ..note }.about(snapshot, &object)
        }));
    }
    all
}

fn of_workloads(snapshot: Snapshot<'_>, log: &[Event]) -> Vec<Value> {
    let (mut events, mut all) = (by_name(log, ObjectKind::Job), Vec::new());
    let kinds = Kind::ALL.iter().copied().filter(|kind| kind.pod_template().is_some() && !events.is_empty());
    let items: Vec<(Kind, Item<'_>)> =
        kinds.flat_map(|kind| status::list(snapshot, kind).into_iter().map(move |item| (kind, item))).collect();
    let compiled = items.iter().filter_map(|(kind, item)| Some((names::job(*kind, &item.name).ok()?.as_str().to_owned(), item)));
    // A job without a manifest has its own name.
    let native = items.iter().filter(|(kind, _)| *kind != Kind::Pod).map(|(_, item)| (item.name.clone(), item));
    for (job, item) in compiled.chain(native) {
        if let Some(own) = events.remove(job.as_str()) {
            all.extend(converted(snapshot, &(item.render)(), &own));
        }
    }
    all
}

fn of_pods(snapshot: Snapshot<'_>, log: &[Event]) -> Vec<Value> {
    let (Snapshot { state, project, .. }, by_slot) = (snapshot, by_name(log, ObjectKind::Container));
    let (mut events, mut is_ready) = (BTreeMap::<String, Vec<&Event>>::new(), BTreeMap::new());
    let jobs = project.entries(&state.jobs).map(|(name, _)| Owner::Job(name));
    for owner in jobs.chain(project.entries(&state.containers).map(|(name, _)| Owner::Container(name))) {
        for placement in state.placements_of(owner) {
            let pod = status::pod_name(state, owner, placement);
            if let Some(of_slot) = by_slot.get(local_name(&owner.instance_name(placement))) {
                let uid = state.instance_metadata(owner, placement).map(|metadata| metadata.uid);
                events.entry(pod.clone()).or_default().extend(of_slot.iter().copied().filter(|event| uid_of(event) == uid));
            }
            is_ready.insert(pod, state.is_ready(placement));
        }
    }
    let mut all = Vec::new();
    for item in status::list(snapshot, Kind::Pod) {
        if let Some(own) = events.get(&item.name) {
            all.extend(converted(snapshot, &(item.render)(), own));
        }
        match is_ready.get(&item.name) {
            Some(true) => {}
            Some(false) => all.extend(not_started(snapshot, &(item.render)())),
            None => all.extend(unplaced(snapshot, &(item.render)())),
        }
    }
    all
}

fn uid_of(event: &Event) -> Option<Uid> {
    event.object.as_ref()?.uid
}

/// Returns why a pod with a node is still being created. `kubectl describe` omits that message from the states of containers.
fn not_started(snapshot: Snapshot<'_>, pod: &Value) -> Option<Value> {
    let mut states = pod["status"]["containerStatuses"].as_array()?.iter().map(|one| &one["state"]["waiting"]);
    let is_creating = |state: &&Value| matches!(text(&state["reason"]), "ContainerCreating" | "PodInitializing");
    let message = states.find(is_creating).filter(|_| pod["status"]["phase"] == "Pending")?["message"].as_str()?;
    Some(Note::waiting("NotStarted", message, text(&pod["metadata"]["creationTimestamp"]).to_owned()).about(snapshot, pod))
}

fn unplaced(snapshot: Snapshot<'_>, pod: &Value) -> Option<Value> {
    let condition = pod["status"]["conditions"].as_array()?.iter().find(|own| own["type"] == "PodScheduled")?;
    let reason = if condition["reason"] == "Unschedulable" { "FailedScheduling" } else { text(&condition["reason"]) };
    let note = Note::waiting(reason, condition["message"].as_str()?, condition["lastTransitionTime"].as_str()?.to_owned());
    Some(Note { id: "unplaced".to_owned(), ..note }.about(snapshot, pod))
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::{ClusterState, Timestamp, project::ProjectId};

    #[test]
    fn an_event_names_its_object_as_describe_selects_it() {
        let (state, project) = (ClusterState::default(), ProjectId::from_random([1; 3]));
        let snapshot = Snapshot { state: &state, project, namespace: "shop", now: Timestamp(9_000) };
        let message = format!("{}web ended", project.prefix());
        let event = |at| json!({"sequence": 1, "at": Timestamp(at), "noun": "job", "name": "", "message": message, "reason": "restarting"});
        let log = [1_000, 5_000].map(|at| serde_json::from_value::<Event>(event(at)).unwrap());
        let metadata = json!({"name": "web", "uid": "u", "creationTimestamp": "1970-01-01T00:00:05Z"});
        let all = converted(snapshot, &json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata}), &log.each_ref());
        assert_eq!(all.len(), 1);
        assert_eq!(
            all[0]["involvedObject"],
            json!({"apiVersion": "v1", "kind": "Pod", "name": "web", "namespace": "shop", "uid": "u"})
        );
        assert_eq!(["type", "reason", "message"].map(|key| text(&all[0][key])), ["Warning", "BackOff", "web ended"]);
    }
}
