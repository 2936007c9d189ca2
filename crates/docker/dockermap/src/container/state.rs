//! Describes a container's state with Docker's exact terms, because scripts compare against them. Performs no I/O.

use api::{
    Span,
    report::{Health, Phase},
    view::{ContainerView, InstanceState},
};

/// Returns Docker's name for the container's state: `created`, `running`, `paused`, `restarting`, `exited` or `removing`. Returns
/// `unknown`, which Docker does not have, if the container's server is unreachable.
pub fn state(view: &ContainerView) -> &'static str {
    match (view.state, view.phase) {
        (InstanceState::Unknown, _) => "unknown",
        (InstanceState::Removing, _) => "removing",
        (_, Some(Phase::Running | Phase::Stopping)) => "running",
        (_, Some(Phase::Frozen)) => "paused",
        (_, Some(Phase::BackOff)) => "restarting",
        (_, Some(Phase::Exited | Phase::Failed)) if view.started.is_some() || view.exit_code.is_some() => "exited",
        _ => "created",
    }
}

/// Returns `healthy`, `unhealthy` or `starting`, or `None` if the container has no health check or is not running.
pub fn health(view: &ContainerView) -> Option<&'static str> {
    view.health.filter(|_| view.checked && state(view) == "running").map(|health| match health {
        Health::Healthy => "healthy",
        Health::Unhealthy => "unhealthy",
        // Docker has no readiness probes, so an unready container is reported as starting.
        Health::Starting | Health::Unready => "starting",
    })
}

/// Returns the status text of `docker ps`, such as `Up 5 minutes (healthy)` or `Exited (0)`. `up` is the container's uptime.
pub fn status(view: &ContainerView, up: Span) -> String {
    let code = view.exit_code.unwrap_or_default();
    match state(view) {
        "running" => match health(view) {
            Some("starting") => format!("Up {} (health: starting)", human_duration(up)),
            Some(health) => format!("Up {} ({health})", human_duration(up)),
            None => format!("Up {}", human_duration(up)),
        },
        "paused" => format!("Up {} (Paused)", human_duration(up)),
        "restarting" => format!("Restarting ({code})"),
        "exited" => format!("Exited ({code})"),
        "removing" => "Removal In Progress".to_owned(),
        "unknown" => "Unknown".to_owned(),
        _ => "Created".to_owned(),
    }
}

/// Formats a duration like Docker: `Less than a second`, `5 minutes`, `About an hour`.
pub fn human_duration(span: Span) -> String {
    const UNITS: [(u64, u64, &str); 6] = [
        (60, 1, "seconds"),
        (60 * 60, 60, "minutes"),
        (48 * 60 * 60, 60 * 60, "hours"),
        (14 * 86_400, 86_400, "days"),
        (60 * 86_400, 7 * 86_400, "weeks"),
        (730 * 86_400, 30 * 86_400, "months"),
    ];
    let seconds = span.0 / 1000;
    match seconds {
        0 => return "Less than a second".to_owned(),
        1 => return "1 second".to_owned(),
        60..120 => return "About a minute".to_owned(),
        3600..7200 => return "About an hour".to_owned(),
        _ => {}
    }
    let unit = UNITS.iter().find(|(below, _, _)| seconds < *below);
    unit.map_or_else(|| format!("{} years", seconds / (365 * 86_400)), |(_, one, name)| format!("{} {name}", seconds / one))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn view(change: serde_json::Value) -> ContainerView {
        let mut all = json!({
            "name": "c1", "slot": 0, "kind": "app", "image": "web", "state": "running", "revision": 0, "restarts": 0, "publish": [],
            "labels": {}, "limits": {}, "started": 1, "health": "healthy",
        });
        all.as_object_mut().unwrap().extend(change.as_object().unwrap().clone());
        api::json::from_value(all).unwrap()
    }

    #[test]
    fn states_have_dockers_words() {
        for (change, said) in [
            (json!({ "phase": "running" }), "running: Up 5 minutes"),
            (json!({ "phase": "running", "checked": true }), "running: Up 5 minutes (healthy)"),
            (json!({ "phase": "running", "checked": true, "health": "starting" }), "running: Up 5 minutes (health: starting)"),
            (json!({ "phase": "frozen", "state": "frozen" }), "paused: Up 5 minutes (Paused)"),
            (json!({ "phase": "exited", "exit_code": 3 }), "exited: Exited (3)"),
            (json!({ "phase": "exited", "started": null }), "created: Created"),
            (json!({ "phase": "back_off", "exit_code": 1 }), "restarting: Restarting (1)"),
            (json!({ "phase": "running", "state": "unknown" }), "unknown: Unknown"),
            (json!({ "phase": null, "state": "waiting" }), "created: Created"),
        ] {
            let view = view(change);
            assert_eq!(format!("{}: {}", state(&view), status(&view, Span::seconds(300))), said);
        }
    }

    #[test]
    fn durations_are_formatted_like_docker() {
        let said = |seconds| human_duration(Span::seconds(seconds));
        assert_eq!([0, 1, 59, 61].map(said), ["Less than a second", "1 second", "59 seconds", "About a minute"]);
        assert_eq!([3700, 7200, 2 * 86_400, 21 * 86_400].map(said), ["About an hour", "2 hours", "2 days", "3 weeks"]);
        assert_eq!([90 * 86_400, 1000 * 86_400].map(said), ["3 months", "2 years"]);
    }
}
