//! Turns the differences between two reports of a server into events.

use admit::{Actor, access::Caller};
use api::{
    Name,
    cluster::event::EventReason,
    object::{ObjectKind, ObjectRef},
    report::{Health, InstanceReport, Phase, Report},
};
use cluster::Cluster;

/// Records events for the instance changes between a server's previous report and its cached one.
pub fn record(cluster: &Cluster, server: &Name, previous: Option<&Report>) {
    let (state, actor) = (cluster.state(), Actor::admin(Caller::Server(server.clone())));
    let Some(report) = state.reports.get(server) else { return };
    for (owner, placement) in state.placements().filter(|(_, placement)| placement.server == *server) {
        let Some(now) = report.instances.get(&placement.id) else { continue };
        let before = previous.and_then(|former| former.instances.get(&placement.id));
        if let Some((reason, message)) = transition(before, now) {
            let uid = state.instance_metadata(owner, placement).map(|metadata| metadata.uid);
            let object = ObjectRef { uid, ..ObjectRef::new(ObjectKind::Container, owner.instance_name(placement)) };
            let message =
                if now.phase == Phase::Running { format!("{message} on {server} at {}", placement.address) } else { message };
            cluster.record(&actor, object, reason, message);
        }
    }
}

/// Returns the event for an instance's new state, or `None` if the change is not worth an event.
fn transition(before: Option<&InstanceReport>, now: &InstanceReport) -> Option<(EventReason, String)> {
    let (phase, health) = before.map_or((None, None), |before| (Some(before.phase), Some(before.health)));
    let because = now.message.as_deref().map(|why| format!(": {why}")).unwrap_or_default();
    if phase != Some(now.phase) {
        return match now.phase {
            Phase::Running => Some((EventReason::Started, "running".to_owned())),
            Phase::Failed => Some((EventReason::Failed, format!("failed{because}"))),
            Phase::BackOff => Some((EventReason::Restarting, format!("ended, will be started again{because}"))),
            Phase::Exited => Some((
                EventReason::Exited,
                now.exit_code.map_or_else(|| "stopped".to_owned(), |code| format!("ended with exit code {code}")),
            )),
            Phase::Frozen => Some((EventReason::Frozen, "frozen".to_owned())),
            Phase::Pending | Phase::Pulling | Phase::Starting | Phase::Stopping => None,
        };
    }
    // The count of out-of-memory kills restarts with each run, so only reports of the same run are compared.
    let starved =
        before.filter(|before| before.started == now.started).map_or(0, |before| now.starved.saturating_sub(before.starved));
    if starved > 0 {
        let message = match starved {
            1 => "a process beside its program was killed for want of memory".to_owned(),
            several => format!("{several} processes beside its program were killed for want of memory"),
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
