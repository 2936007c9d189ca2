//! Turns the differences between two reports of a server into events.

use admit::{Actor, access::Caller};
use api::{
    Name, Timestamp,
    cluster::event::{EventInstance, EventReason},
    object::{ObjectKind, ObjectRef},
    primitives::diff::changed_keys,
    report::{Health, InstanceReport, Phase, Report, describe_exit_code},
};
use cluster::{Cluster, Subject};

/// Records events for the instance changes between a server's previous report and its cached one. A first report gives
/// none for what an earlier manager has seen.
pub fn record(cluster: &Cluster, server: &Name, previous: Option<&Report>) {
    let (state, actor) = (cluster.state(), Actor::admin(Caller::Server(server.clone())));
    let Some(report) = state.reports.get(server) else { return };
    let (index, known) = (state.index(), previous.map(|former| former.instances.clone()).unwrap_or_default());
    for placed in changed_keys(&known, &report.instances).filter_map(|id| index.get(server, *id)) {
        let (owner, placement) = (placed.workload.owner(), &placed.placement);
        let Some(now) = report.instances.get(&placement.id) else { continue };
        if previous.is_none() && last_change(now, placement.placed).is_some_and(|at| at <= cluster.events().inherited_until()) {
            continue;
        }
        let before = known.get(&placement.id);
        for (reason, message) in missed_crash(before, now).into_iter().chain(transition(before, now)) {
            let uid = state.instance_metadata(owner, placement).map(|metadata| metadata.uid);
            let object = ObjectRef { uid, ..ObjectRef::new(ObjectKind::Container, owner.instance_name(placement)) };
            let is_current = now.phase == Phase::Running && reason != EventReason::Restarting;
            let message = if is_current { format!("{message} on {server} at {}", placement.address) } else { message };
            let exit_code = now.exit_code.or(now.last_crash.as_ref().map(|crash| crash.exit_code));
            cluster.events().record_about(
                &actor,
                Subject { object, instance: Some(EventInstance { id: placement.id, exit_code }) },
                reason,
                message,
            );
        }
    }
}

/// Returns when an instance was last placed, started or crashed. The result is `None` if it may have changed later, because a
/// report has no time for a successful exit or a failed start.
fn last_change(now: &InstanceReport, placed: Timestamp) -> Option<Timestamp> {
    let is_untimed =
        now.phase == Phase::Exited && now.exit_code == Some(0) || now.phase == Phase::Failed && now.last_crash.is_none();
    now.started.max(now.last_crash.as_ref().map(|crash| crash.at)).max(Some(placed)).filter(|_| !is_untimed)
}

/// Returns the event for a crash that no change of phase shows, because the instance was restarted between two reports.
fn missed_crash(before: Option<&InstanceReport>, now: &InstanceReport) -> Option<(EventReason, String)> {
    let (before, crash) = (before?, now.last_crash.as_ref()?);
    let is_shown = matches!(now.phase, Phase::Exited | Phase::Failed) || now.phase == Phase::BackOff && before.phase != now.phase;
    if is_shown || before.last_crash == now.last_crash {
        return None;
    }
    let because = crash.message.as_deref().map(|why| format!(": {why}")).unwrap_or_default();
    let how = describe_exit_code(crash.exit_code);
    Some(match now.phase {
        Phase::Stopping => (EventReason::Exited, format!("ended with {how}{because}")),
        _ => (EventReason::Restarting, format!("ended with {how}, will be started again{because}")),
    })
}

/// Returns the event for an instance's new state, or `None` if the change is not worth an event.
fn transition(before: Option<&InstanceReport>, now: &InstanceReport) -> Option<(EventReason, String)> {
    let (phase, health) = before.map_or((None, None), |before| (Some(before.phase), Some(before.health)));
    let because = now.message.as_deref().map(|why| format!(": {why}")).unwrap_or_default();
    if phase != Some(now.phase) {
        let how = now.exit_code.map(|code| format!(" with {}", describe_exit_code(code))).unwrap_or_default();
        return match now.phase {
            Phase::Running => Some((EventReason::Started, "running".to_owned())),
            Phase::Failed => Some((EventReason::Failed, format!("failed{how}{because}"))),
            Phase::BackOff => Some((EventReason::Restarting, format!("ended{how}, will be started again{because}"))),
            Phase::Exited if now.exit_code.is_none() => Some((EventReason::Exited, "stopped".to_owned())),
            Phase::Exited => Some((EventReason::Exited, format!("ended{how}{because}"))),
            Phase::Frozen => Some((EventReason::Frozen, "frozen".to_owned())),
            Phase::Pending | Phase::Pulling | Phase::Starting | Phase::Stopping => None,
        };
    }
    // The count of out-of-memory kills restarts with each run, so only reports of the same run are compared.
    let starved =
        before.filter(|before| before.started == now.started).map_or(0, |before| now.starved.saturating_sub(before.starved));
    if starved > 0 && now.exit_code.is_none() {
        let message = match starved {
            1 => "a process other than the main one was killed for lack of memory".to_owned(),
            several => format!("{several} processes beside its program were killed for lack of memory"),
        };
        return Some((EventReason::OutOfMemory, message));
    }
    let changed = health != Some(now.health);
    match now.health {
        Health::Unhealthy if changed => Some((EventReason::Unhealthy, format!("unhealthy{because}"))),
        Health::Healthy if changed && health == Some(Health::Unhealthy) => {
            Some((EventReason::Healthy, "healthy again".to_owned()))
        }
        Health::Unready if changed => Some((EventReason::Unready, format!("not ready{because}"))),
        Health::Healthy if changed && health == Some(Health::Unready) => Some((EventReason::Ready, "ready again".to_owned())),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    /// Returns the messages of the events for an instance that ran and is now reported as `now`.
    fn messages(mut now: Value) -> Vec<String> {
        let before: InstanceReport = api::json::from_value(json!({"phase": "running", "health": "healthy"})).unwrap();
        now["health"] = json!("healthy");
        let now: InstanceReport = api::json::from_value(now).unwrap();
        assert_eq!(missed_crash(Some(&now), &now), None, "a crash is recorded once");
        missed_crash(Some(&before), &now).into_iter().chain(transition(Some(&before), &now)).map(|(_, text)| text).collect()
    }

    #[test]
    fn every_crash_gives_one_event_with_its_exit_code_signal_and_cause() {
        let crash = json!({"at": 5, "exit_code": 137, "message": "no memory"});
        let ended =
            |phase: &str| messages(json!({"phase": phase, "exit_code": 137, "message": "no memory", "last_crash": crash}));
        assert_eq!(ended("exited"), ["ended with exit code 137 (SIGKILL): no memory"]);
        assert_eq!(ended("failed"), ["failed with exit code 137 (SIGKILL): no memory"]);
        let again = ["ended with exit code 137 (SIGKILL), will be started again: no memory"];
        assert_eq!(ended("back_off"), again);
        assert_eq!(messages(json!({"phase": "running", "restarts": 1, "last_crash": crash})), again);
        assert_eq!(messages(json!({"phase": "exited", "exit_code": 128})), ["ended with exit code 128"]);
        assert_eq!(messages(json!({"phase": "exited"})), ["stopped"]);
    }
}
