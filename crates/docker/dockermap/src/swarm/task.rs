//! Tasks: a job's instances, and its slots that wait for a server.

use super::{References, Service, job, networks};
use crate::{identifier, time};
use api::{
    InstanceId, Name,
    plan::{Waiting, Wanted},
    report::Health,
    view::{ContainerDetail, ContainerView, InstanceState},
};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// A task, with the facts that filters test and that its JSON lacks.
pub struct Task {
    pub json: Value,
    /// The service's name and the slot, as in `web.3`.
    pub name: String,
    /// Whether the task has the service's current spec.
    pub is_current: bool,
}

/// Returns the labels that Swarm gives to a task's container. Only the instances of jobs outside Compose projects have them.
pub fn task_labels(ContainerDetail { view, .. }: &ContainerDetail) -> Vec<(String, String)> {
    let job = view.job.as_ref().filter(|_| !view.labels.contains_key("com.docker.compose.project"));
    let (Some(job), Some((service, task)), Some(server)) = (job, identifier::of_service_and_task(view), &view.server) else {
        return Vec::new();
    };
    let name = view.labels.get(identifier::SERVICE_LABEL).map_or(job.as_str(), String::as_str);
    let all = [
        ("node.id", identifier::of_node(server)),
        ("service.id", service),
        ("service.name", name.to_owned()),
        ("task", String::new()),
        ("task.name", format!("{name}.{}.{task}", view.slot)),
        ("task.id", task),
    ];
    all.map(|(key, value)| (format!("com.docker.swarm.{key}"), value)).into()
}

/// Returns the attributes by which a client finds the origin of a line in a service's log.
pub fn log_details(service: &str, task: &str, server: &Name) -> String {
    let node = identifier::of_node(server);
    format!("com.docker.swarm.node.id={node},com.docker.swarm.service.id={service},com.docker.swarm.task.id={task} ")
}

/// Returns Swarm's state of an instance. A task runs only once it is healthy, because proxies then send it requests.
fn state(view: &ContainerView) -> &'static str {
    use InstanceState::*;
    match view.state {
        Waiting => "pending",
        Placed | Pending => "assigned",
        Pulling => "preparing",
        Running if view.checked && view.health == Some(Health::Starting) => "starting",
        Starting | NotReady | Unhealthy | Frozen | Recovering => "starting",
        Draining | Stopping if view.pid.is_none() => "shutdown",
        Running | Draining | Stopping | Unknown => "running",
        Stopped | Removing => "shutdown",
        Exited | Failed if view.exit_code == Some(0) => "complete",
        Exited | Failed | BackOff => "failed",
    }
}

impl Service {
    /// Returns the tasks that exist. Roost keeps no record of replaced ones.
    pub fn tasks(&self, references: &References) -> Vec<Task> {
        let (active, mut specs) = (self.active_revision(), BTreeMap::new());
        let mut complete = |mut json: Value, slot: u32, revision: u32| {
            let describe = || json!(job::describe(&self.job.spec.definition_in_force(revision), references).task);
            json["Spec"] = specs.entry(revision).or_insert_with(describe).clone();
            if self.job.spec.is_task() {
                json["JobIteration"] = json!({ "Index": revision });
            }
            Task { json, name: format!("{}.{slot}", self.name), is_current: revision == active }
        };
        let placed = self.job.instances.iter().filter(|view| view.id.is_some());
        let mut all = Vec::from_iter(placed.map(|view| complete(self.placed_task(view, references), view.slot, view.revision)));
        all.extend(self.job.waiting.iter().map(|waiting| complete(self.pending_task(waiting), waiting.slot, active)));
        all
    }

    /// Returns what an id tells about a task that is gone. Clients look up the task of every line in a service's log.
    pub fn removed_task(&self, id: &str, slot: u32) -> Value {
        let (spec, at) = (&self.job.spec, self.job.spec.revised());
        let task = json!({
            "ServiceID": self.id,
            // Swarm counts the slots of a job from 0, and a global service has none.
            "Slot": if spec.placement.global { 0 } else { slot.saturating_sub(spec.is_task().into()) },
            "Labels": {},
            "Spec": { "ContainerSpec": {} },
            "DesiredState": "shutdown",
            "Status": { "Timestamp": time::format(at), "State": "shutdown", "Message": "removed", "PortStatus": {} },
        });
        super::with_header(task, id, &self.metadata, at)
    }

    fn pending_task(&self, waiting: &Waiting) -> Value {
        let unplaced = InstanceId(u64::MAX - u64::from(waiting.slot));
        let mut task = self.removed_task(&identifier::of_task(&self.id, waiting.slot, unplaced), waiting.slot);
        task["DesiredState"] = "running".into();
        let (status, reasons) = (&mut task["Status"], &waiting.reasons);
        (status["State"], status["Message"], status["Err"]) = ("pending".into(), "waiting".into(), reasons.join("; ").into());
        task
    }

    fn placed_task(&self, view: &ContainerView, references: &References) -> Value {
        let (instance, state) = (view.id.unwrap_or(InstanceId(0)), state(view));
        let mut task = self.removed_task(&identifier::of_task(&self.id, view.slot, instance), view.slot);
        let has_ended = matches!(view.state, InstanceState::Exited | InstanceState::Failed | InstanceState::Stopped);
        if view.wanted == Some(Wanted::Run) && (self.job.spec.is_task() || !has_ended) {
            task["DesiredState"] = if self.job.spec.is_task() { "complete" } else { "running" }.into();
        }
        let created = view.created.unwrap_or_default();
        task["CreatedAt"] = time::format(created).into();
        task["UpdatedAt"] = time::format(view.started.unwrap_or(created)).into();
        task["NodeID"] = view.server.as_ref().map(identifier::of_node).into();
        task["NetworksAttachments"] = self.attachments(view, references).into();
        let template = &self.job.spec.template;
        let exit = view.exit_code.map(|code| format!("task: exit ({code})"));
        task["Status"] = json!({
            "Timestamp": task["UpdatedAt"],
            "State": state,
            "Message": view.state.as_str(),
            "Err": view.message.clone().or(exit).filter(|_| state == "failed" || view.state == InstanceState::Unhealthy),
            "ContainerStatus": {
                "ContainerID": identifier::of_container(view),
                "PID": view.pid.unwrap_or_default(),
                "ExitCode": view.exit_code.unwrap_or_default(),
            },
            "PortStatus": { "Ports": template.publish_locally.then(|| networks::describe_ports(template)) },
        });
        task
    }

    fn attachments(&self, view: &ContainerView, references: &References) -> Vec<Value> {
        let template = self.job.spec.past(view.revision).map_or(&self.job.spec.template, |past| &past.template);
        let default = view.address.filter(|_| networks::wants_default(template));
        let default = default.map(|address| (api::resource::network::DEFAULT, address));
        let all = view.leases.iter().map(|lease| (lease.network.as_str(), lease.address)).chain(default);
        let described = all.filter_map(|(name, address)| {
            let network = references.networks.by_roost_name(name)?;
            let spec = json!({ "Name": network.name, "Labels": {}, "Scope": "swarm" });
            Some(json!({ "Network": { "ID": network.id, "Spec": spec }, "Addresses": [network.subnet_of(address)?] }))
        });
        described.collect()
    }
}
