//! The verdicts on the containers of a managed service: a load balancer, a web server or a database.

use super::{Verdict, first_unready};
use crate::{Error, Span, resource::ResourceContainer, view::InstanceState};

/// Whether a container has failed, crashes or is unhealthy.
pub(super) const fn is_down(container: &ResourceContainer) -> bool {
    matches!(container.state, InstanceState::Failed | InstanceState::BackOff | InstanceState::Unhealthy)
}

/// Returns a container's problem, or else its state.
pub(super) fn reason(container: &ResourceContainer) -> String {
    container.message.clone().unwrap_or_else(|| container.state.to_string())
}

pub(super) fn starting(container: &ResourceContainer) -> Verdict {
    Verdict::pending(format!("{} is starting", container.name), None)
}

pub(super) fn does_not_start(container: &ResourceContainer) -> Verdict {
    let (name, why) = (&container.name, reason(container));
    Verdict::Failed(Error::not_placed(format!("{name} does not start: {why}")).hint(format!("see: roost logs {name}")))
}

pub(super) fn serving(container: &ResourceContainer) -> Verdict {
    if container.serves {
        Verdict::Ready(container.state.to_string())
    } else if is_down(container) {
        does_not_start(container)
    } else if container.state == InstanceState::Unknown {
        Verdict::Blocked(Error::unreachable(format!("the server of {} does not answer", container.name)))
    } else {
        starting(container)
    }
}

/// Returns the containers whose servers are not lost, or all containers if there are none.
fn reachable(containers: &[ResourceContainer]) -> impl Iterator<Item = &ResourceContainer> {
    let are_all_lost = containers.iter().all(|one| one.state == InstanceState::Unknown);
    containers.iter().filter(move |one| are_all_lost || one.state != InstanceState::Unknown)
}

pub(super) fn proxy(containers: &[ResourceContainer]) -> Verdict {
    first_unready(reachable(containers).map(serving))
}

pub(super) fn moved_proxy(containers: &[ResourceContainer]) -> Verdict {
    let failure = reachable(containers).find_map(|one| match serving(one) {
        // A failed move removes the container, so a hint at its log would be of no use.
        Verdict::Failed(error) | Verdict::Blocked(error) => Some(Error { hint: None, ..error }),
        _ => None,
    });
    failure.map_or_else(|| proxy(containers), Verdict::Failed)
}

pub(super) fn in_stack(containers: &[ResourceContainer]) -> Verdict {
    if let Some(failed) = containers.iter().find(|one| one.state == InstanceState::Failed) {
        let why = failed.message.as_deref().unwrap_or("it did not start");
        return Verdict::Failed(Error::failed(format!("{} failed: {why}", failed.name)));
    }
    let count = containers.iter().filter(|one| one.serves).count();
    let text = if containers.is_empty() { String::new() } else { format!("{count}/{} healthy", containers.len()) };
    if count == containers.len() { Verdict::Ready(text) } else { Verdict::pending(text, Some(Span(0))) }
}
