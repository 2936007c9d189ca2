//! The verdict on a change to a database instance.

use super::{KEPT, Verdict, first_unready, service};
use crate::{Error, Name, cluster::server::Liveness, resource::ResourceContainer};

/// The containers that a wait needs. A replica that is not needed counts only while it serves, because it reads the spec again
/// when it starts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Needed {
    /// The primary, for a change of users or clients. Such a change does not wait for a primary that cannot be placed.
    Access,
    Primary,
    All,
}

/// A container of a database instance, with the facts that only the manager has.
pub struct DbContainer {
    pub summary: ResourceContainer,
    /// The liveness of the container's server, or `None` if the container is not placed.
    pub liveness: Option<Liveness>,
    /// Whether the container's script has failed to apply its newest files.
    pub has_undelivered_files: bool,
}

pub(super) fn applied(primary: &Name, containers: &[DbContainer], needed: Needed) -> Verdict {
    let is_primary = |one: &DbContainer| one.summary.name == *primary;
    if !containers.iter().any(is_primary) {
        return Verdict::pending(format!("{primary} is starting"), None);
    }
    let serves = |one: &DbContainer| one.summary.serves && one.liveness == Some(Liveness::Alive);
    let counted = containers.iter().filter(|one| is_primary(one) || needed == Needed::All || serves(one));
    first_unready(counted.map(|one| of_container(one, needed)))
}

fn of_container(container: &DbContainer, needed: Needed) -> Verdict {
    let summary = &container.summary;
    let (name, why, is_down) = (&summary.name, service::reason(summary), service::is_down(summary));
    let not_applied = || Error::failed(format!("{name}: {why}")).detail(KEPT).hint(format!("see: roost why {name}"));
    match container.liveness {
        Some(Liveness::Lost | Liveness::AgentAway) => {
            Verdict::Blocked(Error::unreachable(format!("the server of {name} does not answer: {KEPT}")))
        }
        None if needed == Needed::Access && summary.message.is_some() => Verdict::Blocked(not_applied()),
        None | Some(Liveness::Unknown) => service::starting(summary),
        Some(Liveness::Alive) if is_down && needed == Needed::Access => Verdict::Failed(not_applied()),
        Some(Liveness::Alive) if is_down => service::does_not_start(summary),
        Some(Liveness::Alive) if !summary.serves => service::starting(summary),
        Some(Liveness::Alive) if container.has_undelivered_files => Verdict::Blocked(not_applied()),
        Some(Liveness::Alive) => Verdict::Ready(summary.state.to_string()),
    }
}
