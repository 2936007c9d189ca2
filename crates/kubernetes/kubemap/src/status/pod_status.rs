//! The status of a pod: its phase, its conditions and the states of its containers.

use std::collections::BTreeMap;
use std::net::IpAddr;

use api::cluster::server::Liveness;
use api::plan::WaitReasons;
use api::report::{ContainerExit, ContainerReport, Phase};
use api::resource::manifest::ManifestWaitCause;
use api::spec::NetworkMode;
use api::{InstanceId, Name, Timestamp};
use kubeobject::Kind;
use serde_json::{Value, json};

use super::pods::Pod;
use crate::document::{condition, entries, explained, text, time, without_nulls};

/// The exit code that Kubernetes shows for a container that did not start.
const START_ERROR: i32 = 128;

/// The exit code of a program that SIGKILL ended.
const KILLED: i32 = 137;

/// Everything in a pod's status that can change while its template stays the same. Its hash is part of the pod's fingerprint.
#[derive(Default, Hash)]
pub(super) struct Observed<'a> {
    /// When the pod was placed, or began to wait.
    pub since: Timestamp,
    instance: Option<InstanceId>,
    phase: Option<Phase>,
    is_ready: bool,
    is_lost: bool,
    was_starved: bool,
    awaits_bundle: bool,
    host: Option<IpAddr>,
    address: Option<IpAddr>,
    /// The reason that the containers of a waiting manifest show.
    blocked: Option<&'static str>,
    unschedulable: Option<&'a WaitReasons>,
    message: Option<&'a str>,
    started: Option<Timestamp>,
    previous_start: Option<Timestamp>,
    ended: Option<Timestamp>,
    exit_code: Option<i32>,
    restarts: u32,
    crash: Option<(Timestamp, i32)>,
    containers: Option<&'a BTreeMap<Name, ContainerReport>>,
}

impl<'a> Observed<'a> {
    pub fn of(pod: &Pod<'a>) -> Self {
        let (workload, state) = (&pod.workload, pod.workload.snapshot.state);
        let since = pod.placement.map_or_else(|| workload.changed(), |placement| placement.placed);
        let mut seen = Self { since, is_ready: pod.is_ready(), unschedulable: pod.reasons, ..Self::default() };
        if let Some(placement) = pod.placement {
            seen.instance = Some(placement.id);
            seen.is_lost = state.liveness(&placement.server) == Liveness::Lost;
            seen.host = state.servers.get(&placement.server).map(|server| server.address);
            seen.address = match pod.template().map(|template| template.network).unwrap_or_default() {
                NetworkMode::Host => seen.host,
                NetworkMode::None => None,
                mode => placement.primary_address(mode).map(IpAddr::V4),
            };
        } else if let Some(planned) = workload.container.and_then(|container| state.container_plans.get(&container.name)) {
            seen.message = planned.waiting.first().map(String::as_str);
        }
        if let Some(wait) =
            workload.waiting().filter(|_| pod.placement.is_none() || (workload.kind == Kind::Pod && !pod.is_updated()))
        {
            return Self { since: wait.since, blocked: Some(wait_reason(wait.cause)), message: Some(&wait.message), ..seen };
        }
        if let Some(report) = pod.report {
            (seen.phase, seen.message, seen.exit_code) = (Some(report.phase), report.message.as_deref(), report.exit_code);
            (seen.started, seen.previous_start, seen.restarts) = (report.started, report.previous_start, report.restarts);
            seen.crash = report.last_crash.as_ref().map(|crash| (crash.at, crash.exit_code));
            seen.containers = Some(&report.containers).filter(|all| !all.is_empty());
            seen.was_starved = report.starved > 0;
            seen.awaits_bundle = report.awaits_bundle;
        }
        let completed = workload.plan().map(|planned| planned.completed.as_slice()).unwrap_or_default();
        let done = completed.binary_search_by_key(&pod.slot, |done| done.slot).ok().map(|at| completed[at].at);
        seen.ended = done.max(seen.crash.map(|(at, _)| at));
        // A bare Pod keeps its result after its instance has been removed.
        if let Some(task) = workload.task().filter(|task| workload.kind == Kind::Pod && task.ended.is_some()) {
            (seen.phase, seen.is_ready, seen.is_lost) = (Some(Phase::Exited), false, false);
            (seen.started, seen.ended) = (seen.started.or(task.started), task.ended);
            (seen.exit_code, seen.message) = (task.exit_code.or(task.timed_out.then_some(KILLED)), task.failure.as_deref());
        }
        seen
    }

    /// Whether each container restarts by itself.
    fn is_independent(&self) -> bool {
        self.containers.is_some_and(|all| all.values().any(|one| one.restarts.is_some()))
    }

    /// Returns the number of restarts to show for a container that is not in the report.
    fn pod_restarts(&self) -> u32 {
        if self.is_independent() { 0 } else { self.restarts }
    }

    pub fn status(&self, pod: &Pod<'_>, spec: &Value) -> Value {
        let is_restarted = spec["restartPolicy"] == "Always" && pod.workload.job.is_some_and(|job| !job.is_task());
        let has_ended = matches!(self.phase, Some(Phase::Exited | Phase::Failed)) && !is_restarted;
        let is_scheduled = self.instance.is_some() || has_ended;
        let message = self.unschedulable.map(|reasons| reasons.join("; ")).or(self.message.map(str::to_owned));
        let message = message.map(|message| pod.workload.snapshot.message(&message));
        let view = Containers { seen: self, pod, spec, has_ended, message: message.as_deref() };
        let is_initialised = view.is_initialised();
        let phase = match self.phase {
            _ if has_ended && self.exit_code == Some(0) => "Succeeded",
            _ if has_ended => "Failed",
            _ if self.is_lost => "Unknown",
            Some(Phase::Running | Phase::Frozen) if is_initialised => "Running",
            _ if is_initialised && (self.restarts > 0 || self.exit_code.is_some()) => "Running",
            Some(Phase::Stopping) if self.started.is_some() => "Running",
            _ => "Pending",
        };
        let mut scheduled = condition("PodScheduled", Some(is_scheduled), self.since);
        if let Some(message) = message.as_deref().filter(|_| !is_scheduled) {
            scheduled = explained(scheduled, self.blocked.unwrap_or("Unschedulable"), message);
        }
        let readiness = |name: &str| {
            let plain = condition(name, Some(self.is_ready), self.started.unwrap_or(self.since));
            let reason = if phase == "Succeeded" { "PodCompleted" } else { "ContainersNotReady" };
            if self.is_ready { plain } else { explained(plain, reason, message.as_deref().unwrap_or_default()) }
        };
        let statuses = |field: &str| {
            let all: Vec<_> = entries(&spec[field]).iter().map(|one| view.status(one, field == "initContainers")).collect();
            Some(all).filter(|all| !all.is_empty() && (is_scheduled || self.blocked.is_some()))
        };
        let listed = |address: Option<IpAddr>| address.map(|ip| json!([{"ip": ip}]));
        let initialised = condition("Initialized", Some(is_initialised), self.since);
        without_nulls(json!({
            "phase": phase, "reason": self.is_lost.then_some("NodeLost"), "qosClass": quality_of_service(spec),
            "conditions": [initialised, readiness("Ready"), readiness("ContainersReady"), scheduled],
            "hostIP": self.host, "hostIPs": listed(self.host), "podIP": self.address, "podIPs": listed(self.address),
            "startTime": is_scheduled.then(|| time(self.since)),
            "initContainerStatuses": statuses("initContainers"), "containerStatuses": statuses("containers"),
        }))
    }
}

/// What the states of one pod's containers are made from.
struct Containers<'v, 'a> {
    seen: &'v Observed<'v>,
    pod: &'v Pod<'a>,
    spec: &'v Value,
    has_ended: bool,
    message: Option<&'v str>,
}

impl Containers<'_, '_> {
    fn report(&self, container: &Value) -> Option<&ContainerReport> {
        self.seen.containers?.get(text(&container["name"]))
    }

    fn is_initialised(&self) -> bool {
        let has_run = matches!(self.seen.phase, Some(Phase::Running | Phase::Frozen)) || self.seen.exit_code == Some(0);
        entries(&self.spec["initContainers"]).is_empty()
            || entries(&self.spec["containers"]).iter().any(|one| self.report(one).is_some())
            || (self.seen.containers.is_none() && has_run)
    }

    fn status(&self, container: &Value, is_init: bool) -> Value {
        let (seen, name, own) = (self.seen, text(&container["name"]), self.report(container));
        let runs_once = is_init && container["restartPolicy"] != "Always";
        let state = self.state(own, runs_once);
        let is_running = state.get("running").is_some();
        let is_ready = match runs_once {
            true => state["terminated"]["exitCode"] == 0,
            false => is_running && !seen.is_lost && own.map_or(seen.is_ready, |own| own.ready),
        };
        let last = self.last_state(own).filter(|_| state.get("terminated").is_none());
        let template = self.pod.template().filter(|_| seen.started.is_some());
        let digest =
            template.and_then(|all| all.containers.iter().find(|one| one.name.as_str() == name)?.image.digest.as_deref());
        json!({
            "name": name, "image": text(&container["image"]), "imageID": digest.unwrap_or_default(),
            "containerID": seen.started.and(seen.instance).map(|id| format!("roost://{id}-{name}")),
            "ready": is_ready, "started": is_running,
            "restartCount": own.map_or(seen.pod_restarts(), |own| own.restarts.unwrap_or(seen.restarts)),
            "state": state, "lastState": last.unwrap_or_else(|| json!({})),
        })
    }

    /// Returns the container's last exit. The pod's last crash stands for it only if the pod restarts as a whole.
    fn last_state(&self, own: Option<&ContainerReport>) -> Option<Value> {
        let seen = self.seen;
        if let Some(exit) = own.and_then(|own| own.last_exit.as_ref()) {
            return Some(self.described(exit));
        }
        let (at, code) = seen.crash.filter(|_| !seen.is_independent())?;
        Some(self.terminated(code, seen.started.filter(|started| *started <= at).or(seen.previous_start), Some(at)))
    }

    fn state(&self, own: Option<&ContainerReport>, runs_once: bool) -> Value {
        let seen = self.seen;
        let waiting = |reason: &str| json!({"waiting": {"reason": reason, "message": self.message}});
        let (started, exit_code) = (own.map(|own| own.started).or(seen.started), own.and_then(|own| own.exit_code));
        let exited = |code: i32| match own.and_then(|own| own.last_exit.as_ref().filter(|exit| exit.started == own.started)) {
            Some(exit) => self.described(exit),
            None => self.terminated(code, started, own.and_then(|own| own.ended).or(seen.ended).max(started)),
        };
        let running = || json!({"running": {"startedAt": time(started.unwrap_or(seen.since))}});
        if let Some(reason) = seen.blocked {
            return waiting(reason);
        }
        let is_up = matches!(seen.phase, Some(Phase::Running | Phase::Frozen | Phase::Stopping));
        match (seen.phase, exit_code) {
            _ if seen.awaits_bundle => waiting("CreateContainerConfigError"),
            _ if own.is_some_and(|own| own.restarting) => waiting("CrashLoopBackOff"),
            _ if runs_once && (exit_code == Some(0) || self.is_initialised()) => exited(0),
            _ if own.is_none() && seen.containers.is_some() => waiting("PodInitializing"),
            _ if self.has_ended => exited(exit_code.or(seen.exit_code).unwrap_or(START_ERROR)),
            (Some(Phase::BackOff | Phase::Failed), _) if seen.exit_code.is_none() && seen.crash.is_none() => {
                waiting("RunContainerError")
            }
            (Some(Phase::BackOff | Phase::Failed), _) => waiting("CrashLoopBackOff"),
            (Some(Phase::Exited), _) => exited(exit_code.or(seen.exit_code).unwrap_or(START_ERROR)),
            (_, Some(code)) => exited(code),
            _ if is_up || own.is_some() => running(),
            _ if self.is_initialised() => waiting("ContainerCreating"),
            _ => waiting("PodInitializing"),
        }
    }

    /// Returns the state for an exit whose cause and message the agent has reported.
    fn described(&self, exit: &ContainerExit) -> Value {
        let mut state = self.terminated(exit.exit_code, Some(exit.started), Some(exit.ended));
        if exit.exit_code != 0 {
            state["terminated"]["reason"] = json!(if exit.oom_killed { "OOMKilled" } else { "Error" });
        }
        if let Some(message) = &exit.message {
            state["terminated"]["message"] = json!(message);
        }
        state
    }

    fn terminated(&self, code: i32, started: Option<Timestamp>, ended: Option<Timestamp>) -> Value {
        let reason = match code {
            0 => "Completed",
            KILLED if self.seen.was_starved && !self.seen.is_independent() => "OOMKilled",
            START_ERROR if self.seen.exit_code.is_none() => "StartError",
            _ => "Error",
        };
        json!({"terminated": {
            "exitCode": code, "reason": reason, "message": self.message.filter(|_| code != 0 && self.has_ended),
            "startedAt": started.map(time), "finishedAt": ended.map(time),
        }})
    }
}

/// Returns Kubernetes' name for the state of a container whose manifest waits.
pub(super) const fn wait_reason(cause: ManifestWaitCause) -> &'static str {
    match cause {
        ManifestWaitCause::Pulling | ManifestWaitCause::Dependency => "ContainerCreating",
        ManifestWaitCause::PullFailed => "ErrImagePull",
        ManifestWaitCause::Refused => "CreateContainerConfigError",
    }
}

fn quality_of_service(spec: &Value) -> &'static str {
    let all = entries(&spec["containers"]).iter().chain(entries(&spec["initContainers"])).map(|one| &one["resources"]);
    let pairs: Vec<_> = all.flat_map(|one| ["cpu", "memory"].map(|key| (&one["requests"][key], &one["limits"][key]))).collect();
    if pairs.iter().all(|(request, limit)| request.is_null() && limit.is_null()) {
        "BestEffort"
    } else if pairs.iter().all(|(request, limit)| !limit.is_null() && (request.is_null() || request == limit)) {
        "Guaranteed"
    } else {
        "Burstable"
    }
}
