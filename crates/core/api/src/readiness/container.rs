//! The verdicts on a single container.

use super::{Verdict, allowance};
use crate::{
    Error,
    report::Phase,
    spec::{ContainerSpec, Power},
    view::{ContainerView, InstanceState},
};

/// Returns the error for a container whose server is lost. It explains that the change applies when the server is back.
pub fn server_unreachable(view: &ContainerView) -> Error {
    let server = view.server.as_ref().map_or_else(String::new, |server| format!(" {server}"));
    let error = Error::unreachable(format!("server{server} does not answer: {} changes as soon as it does", view.name));
    error.hint("see: roost server list")
}

fn ready(view: &ContainerView) -> Verdict {
    Verdict::Ready(view.state.to_string())
}

pub(super) fn healthy(view: &ContainerView) -> Verdict {
    match view.outcome() {
        _ if view.is_server_lost() => Verdict::Blocked(server_unreachable(view)),
        Some(Ok(())) => ready(view),
        Some(Err(error)) => Verdict::Failed(error),
        None => Verdict::pending(view.message.clone().unwrap_or_else(|| view.state.to_string()), None),
    }
}

pub(super) fn running(view: &ContainerView) -> Verdict {
    if view.phase == Some(Phase::Running) && !view.is_server_lost() { ready(view) } else { healthy(view) }
}

pub(super) fn started(view: &ContainerView) -> Verdict {
    let has_started = matches!(view.phase, Some(Phase::Running | Phase::Exited | Phase::BackOff));
    if has_started && !view.is_server_lost() { ready(view) } else { healthy(view) }
}

pub(super) fn in_stack(view: &ContainerView, spec: &ContainerSpec, is_outdated: bool) -> Verdict {
    let outcome = match spec.power {
        _ if is_outdated => None,
        Power::On => view.outcome(),
        Power::Off => (view.state == InstanceState::Stopped).then_some(Ok(())),
        Power::Frozen => Some(Ok(())),
    };
    match outcome {
        Some(Ok(())) => ready(view),
        Some(Err(error)) => Verdict::Failed(error),
        None => Verdict::pending(view.state.to_string(), Some(allowance(&spec.template))),
    }
}
