//! Chooses the tone in which the manager's diagnoses are shown.

use api::{
    network::request_chain::Link,
    resource::RecordView,
    view::{InstanceDiagnosis, InstanceState, JobDiagnosis, JobState, ProblemKind},
};
use web::{Text, Tone};

pub const fn problem_tone(problem: ProblemKind) -> Tone {
    if matches!(problem, ProblemKind::Failing) { Tone::Bad } else { Tone::Warning }
}

pub fn instance_tone(diagnosis: InstanceDiagnosis) -> Tone {
    diagnosis.problem.map(problem_tone).unwrap_or(match diagnosis.state {
        InstanceState::Running => Tone::Good,
        InstanceState::NotReady => Tone::Warning,
        InstanceState::Draining | InstanceState::Stopping | InstanceState::Removing => Tone::Busy,
        _ if diagnosis.is_starting() => Tone::Busy,
        _ => Tone::Neutral,
    })
}

pub fn instance(diagnosis: InstanceDiagnosis) -> Text {
    Text::status(instance_tone(diagnosis), diagnosis.state.as_str())
}

pub fn job(diagnosis: JobDiagnosis) -> (Tone, &'static str) {
    let tone = diagnosis.problem.map(problem_tone).unwrap_or(match diagnosis.state {
        JobState::Running | JobState::Completed | JobState::Scheduled => Tone::Good,
        JobState::Starting | JobState::Upgrading => Tone::Busy,
        _ => Tone::Neutral,
    });
    (tone, diagnosis.state.as_str())
}

/// Returns the status of a database, web server or load balancer.
pub fn service(view: &RecordView) -> (Tone, &'static str) {
    (if view.is_degraded() { Tone::Warning } else { instance_tone(view.diagnosed()) }, view.state())
}

pub const fn hop_tone(hop: &Link) -> Tone {
    match hop.fault {
        None => Tone::Good,
        Some(_) if hop.starting => Tone::Busy,
        Some(_) => Tone::Bad,
    }
}
