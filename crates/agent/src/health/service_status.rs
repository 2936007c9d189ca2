//! What was found out about services that pods offer to others. Pure; the checks are tried by [`crate::checks`].

use crate::health::{Role, Tracker};
use api::{
    primitives::name::{InstanceId, Name},
    report::{CheckReport, CheckState, Health},
    spec::HealthCheck,
};
use std::{collections::BTreeMap, time::Duration};

/// One check: of which run of which pod, and its name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ServiceCheckKey {
    /// The pod.
    pub id: InstanceId,
    /// Each start of it has another number.
    pub run: u64,
    /// The check's name.
    pub name: Name,
}

/// The checks that are being tried, and what they amount to.
#[derive(Default)]
pub struct ServiceChecks(BTreeMap<ServiceCheckKey, Tracker>);

impl ServiceChecks {
    /// Takes over which checks there are to be. Those that are new, or were changed, are to be begun.
    pub fn set_desired(&mut self, wanted: BTreeMap<ServiceCheckKey, (Name, HealthCheck)>) -> Vec<ServiceCheckKey> {
        self.0.retain(|key, tracker| wanted.get(key).is_some_and(|(_, check)| *check == tracker.check));
        let fresh = wanted.into_iter().filter(|(key, _)| !self.0.contains_key(key)).collect::<Vec<_>>();
        let begin = |(key, (container, check)): (ServiceCheckKey, (Name, HealthCheck))| {
            self.0.insert(key.clone(), Tracker::new(container, Role::Readiness, check, false));
            key
        };
        fresh.into_iter().map(begin).collect()
    }

    /// What is to be tried, as long as it is.
    pub fn get(&self, key: &ServiceCheckKey) -> Option<&Tracker> {
        self.0.get(key)
    }

    /// Takes a result. True when it says something else than the one before.
    pub fn record(&mut self, key: &ServiceCheckKey, result: Result<(), String>, age: Duration) -> bool {
        let Some(tracker) = self.0.get_mut(key) else { return false };
        let before = check_state(tracker);
        tracker.record(result, age);
        before != check_state(tracker)
    }

    /// Those of one pod, by name.
    pub fn reports(&self, id: InstanceId) -> BTreeMap<Name, CheckReport> {
        let own = self.0.iter().filter(|(key, _)| key.id == id);
        own.map(|(key, tracker)| (key.name.clone(), CheckReport { state: check_state(tracker), output: tracker.error.clone() }))
            .collect()
    }
}

/// One that was never well leads nobody anywhere.
const fn check_state(tracker: &Tracker) -> CheckState {
    match tracker.state {
        Health::Healthy => CheckState::Passing,
        Health::Starting | Health::Unhealthy | Health::Unready => CheckState::Critical,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::name;
    use api::spec::Probe;

    #[test]
    fn checks_start_once_and_restart_when_changed() {
        let key = |run| ServiceCheckKey { id: InstanceId(1), run, name: name("up") };
        let want =
            |run, port| [(key(run), (name("main"), HealthCheck { retries: 1, ..HealthCheck::new(Probe::Tcp(port)) }))].into();
        let mut offered = ServiceChecks::default();
        assert_eq!(offered.set_desired(want(1, 80)), [key(1)]);
        assert_eq!(offered.set_desired(want(1, 80)), []);
        let found =
            |offered: &ServiceChecks| offered.reports(InstanceId(1)).into_values().map(|check| check.state).collect::<Vec<_>>();
        assert_eq!(found(&offered), [CheckState::Critical]);
        assert!(offered.record(&key(1), Ok(()), Duration::ZERO));
        assert!(!offered.record(&key(1), Ok(()), Duration::ZERO));
        assert_eq!(found(&offered), [CheckState::Passing]);
        assert!(offered.record(&key(1), Err("refused".to_owned()), Duration::from_secs(9)));
        assert_eq!(offered.set_desired(want(1, 81)), [key(1)]);
        assert_eq!(offered.set_desired(want(2, 81)), [key(2)]);
        assert_eq!(offered.set_desired(BTreeMap::new()), []);
        assert_eq!(found(&offered), []);
    }
}
