//! Computes the order in which system containers start when their server boots, without side effects. Containers with an
//! autostart order start one at a time, lowest number first, each followed by its configured delay. Containers without one start
//! immediately.

use model::{InstanceId, collections::Order as _, spec::system::SystemRules};
use std::time::Duration;

/// How often to check whether an earlier container in the boot order has started.
pub const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long after the agent's start a pod waits at most for the pods that it comes after.
pub const DEPENDENCY_TIMEOUT: Duration = Duration::from_secs(120);
/// The time for the name of a pod that has become ready to reach the DNS server, by way of the manager.
pub const NAME_DELAY: Duration = Duration::from_millis(500);

/// One entry in the boot order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BootEntry {
    pub id: InstanceId,
    /// How long later entries wait after this one has started.
    pub delay: Duration,
}

/// The state of a pod that comes earlier in the boot order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PredecessorState {
    /// The pod is about to be started.
    Starting,
    /// The pod has been running for this long.
    Up(Duration),
    /// The pod cannot start now, has exited or is no longer wanted, so later pods do not wait for it.
    Skipped,
}

/// Sorts the pods that have an autostart order by that number, then by name.
pub fn boot_order<'a>(starting: impl Iterator<Item = (InstanceId, &'a str, &'a SystemRules)>) -> Vec<BootEntry> {
    let mut all: Vec<_> = starting.filter_map(|(id, name, rules)| Some((rules.autostart_order?, name, id, rules))).collect();
    all.order_by_key(|(order, name, id, _)| (*order, *name, *id));
    all.into_iter().map(|(.., id, rules)| BootEntry { id, delay: rules.autostart_delay.duration() }).collect()
}

/// Returns how long a pod must still wait, or `None` if it may start now or is not in the boot order.
pub fn remaining_wait(
    order: &[BootEntry],
    id: InstanceId,
    state_of: impl Fn(InstanceId) -> PredecessorState,
) -> Option<Duration> {
    let own = order.iter().position(|place| place.id == id)?;
    let ahead = order[..own].iter().filter_map(|place| match state_of(place.id) {
        PredecessorState::Starting => Some(POLL_INTERVAL),
        PredecessorState::Up(age) => place.delay.checked_sub(age).filter(|left| !left.is_zero()),
        PredecessorState::Skipped => None,
    });
    ahead.max()
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::Span;

    fn rules(order: Option<u32>, delay: u64) -> SystemRules {
        SystemRules { autostart_order: order, autostart_delay: Span(delay), ..SystemRules::default() }
    }

    #[test]
    fn lower_numbers_come_first_and_unnumbered_pods_are_left_out() {
        let all = [(1, "web", rules(Some(20), 0)), (2, "db", rules(Some(3), 5000)), (3, "free", rules(None, 0))];
        let more = [(4, "a", rules(Some(20), 0))];
        let all = all.iter().chain(&more).map(|(id, name, rules)| (InstanceId(*id), *name, rules));
        let line = boot_order(all);
        assert_eq!(line.iter().map(|place| place.id.0).collect::<Vec<_>>(), [2, 4, 1]);
        assert_eq!(line[0].delay, Duration::from_secs(5));
    }

    #[test]
    fn each_waits_for_those_before_it_and_for_their_pauses() {
        let line: Vec<BootEntry> =
            [(1, 5), (2, 0), (3, 0)].map(|(id, s)| BootEntry { id: InstanceId(id), delay: Duration::from_secs(s) }).into();
        let at = |id: u64, ahead: [PredecessorState; 2]| {
            remaining_wait(&line, InstanceId(id), |other| ahead[usize::try_from(other.0).unwrap() - 1])
        };
        let up = |seconds| PredecessorState::Up(Duration::from_secs(seconds));
        assert_eq!(at(1, [PredecessorState::Starting; 2]), None, "the first pod does not wait");
        assert_eq!(at(2, [PredecessorState::Starting, PredecessorState::Starting]), Some(POLL_INTERVAL));
        assert_eq!(at(2, [up(2), PredecessorState::Starting]), Some(Duration::from_secs(3)));
        assert_eq!(at(2, [up(5), PredecessorState::Starting]), None);
        assert_eq!(at(3, [up(9), PredecessorState::Starting]), Some(POLL_INTERVAL));
        assert_eq!(at(3, [PredecessorState::Skipped, up(0)]), None, "a pod that cannot start is skipped");
        assert_eq!(remaining_wait(&line, InstanceId(9), |_| PredecessorState::Starting), None);
    }
}
