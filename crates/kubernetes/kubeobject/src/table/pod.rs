//! The cells that summarise a pod's containers.

use serde_json::Value;

use super::format::{NONE, duration, holds, is_deleted, items, number, or, seconds, shown, text};

fn sidecars(pod: &Value) -> impl Iterator<Item = &Value> {
    items(&pod["spec"]["initContainers"]).filter(|container| container["restartPolicy"] == "Always")
}

fn is_sidecar(pod: &Value, status: &Value) -> bool {
    sidecars(pod).any(|container| container["name"] == status["name"])
}

/// Returns the statuses of the sidecars and the main containers.
fn lasting(pod: &Value) -> impl Iterator<Item = &Value> {
    let init = items(&pod["status"]["initContainerStatuses"]);
    init.filter(move |status| is_sidecar(pod, status)).chain(items(&pod["status"]["containerStatuses"]))
}

/// Returns the position and status of the init container that the pod waits for.
fn initialising(pod: &Value) -> Option<(usize, &Value)> {
    let is_done = |own: &Value| own["state"]["terminated"]["exitCode"] == 0 || is_sidecar(pod, own) && own["started"] == true;
    items(&pod["status"]["initContainerStatuses"]).enumerate().find(|(_, own)| !is_done(own) && !holds(pod, "Initialized"))
}

/// Returns why a container does not run.
fn reason(status: &Value) -> Option<String> {
    match status["state"].get("terminated") {
        Some(end) if number(&end["signal"]) != 0 => Some(shown(&end["reason"], &format!("Signal:{}", end["signal"]))),
        Some(end) => Some(shown(&end["reason"], &format!("ExitCode:{}", number(&end["exitCode"])))),
        None => status["state"]["waiting"]["reason"].as_str().map(str::to_owned),
    }
}

fn status(pod: &Value) -> String {
    let phase = text(&pod["status"]["phase"]);
    if is_deleted(pod) && phase != "Succeeded" && phase != "Failed" {
        return "Terminating".to_owned();
    }
    if let Some((at, own)) = initialising(pod) {
        let progress = format!("{at}/{}", items(&pod["spec"]["initContainers"]).count());
        return format!("Init:{}", reason(own).filter(|reason| reason != "PodInitializing").unwrap_or(progress));
    }
    let containers = || items(&pod["status"]["containerStatuses"]);
    match containers().filter_map(reason).min_by_key(|reason| reason == "Completed") {
        Some(reason) if reason == "Completed" && containers().any(|own| own["ready"] == true) => {
            String::from(if holds(pod, "Ready") { "Running" } else { "NotReady" })
        }
        reason => or(reason.unwrap_or_default(), &shown(&pod["status"]["reason"], &phase)),
    }
}

fn restarts(pod: &Value, now: i64) -> String {
    let counted: Vec<_> = if initialising(pod).is_some() {
        items(&pod["status"]["initContainerStatuses"]).collect()
    } else {
        lasting(pod).collect()
    };
    let count: i64 = counted.iter().map(|own| number(&own["restartCount"])).sum();
    match counted.iter().filter_map(|own| seconds(&own["lastState"]["terminated"]["finishedAt"])).max() {
        Some(last) if count > 0 => format!("{count} ({} ago)", duration(now - last)),
        _ => count.to_string(),
    }
}

pub fn cell(column: &str, pod: &Value, now: i64) -> Option<String> {
    let gates = || items(&pod["spec"]["readinessGates"]);
    Some(match column {
        "Ready" => {
            let total = items(&pod["spec"]["containers"]).chain(sidecars(pod)).count();
            format!("{}/{total}", lasting(pod).filter(|own| own["ready"] == true).count())
        }
        "Status" => status(pod),
        "Restarts" => restarts(pod, now),
        "IP" => shown(&pod["status"]["podIP"], NONE),
        "Node" => shown(&pod["spec"]["nodeName"], NONE),
        "Nominated Node" => shown(&pod["status"]["nominatedNodeName"], NONE),
        "Readiness Gates" => match gates().count() {
            0 => NONE.to_owned(),
            total => format!("{}/{total}", gates().filter(|gate| holds(pod, &text(&gate["conditionType"]))).count()),
        },
        _ => return None,
    })
}
