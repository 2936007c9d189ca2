//! Tracks the results of the checks of services that pods register for discovery, without side effects. [`crate::health::service_probe`] runs
//! the checks.

use crate::health::{Role, Tracker};
use model::{
    collections::CollectMap as _,
    primitives::name::{InstanceId, Name},
    report::{CheckReport, CheckState, Health},
    spec::HealthCheck,
};
use std::{collections::BTreeMap, time::Duration};

/// Identifies a service check by pod, run and name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ServiceCheckKey {
    pub id: InstanceId,
    /// The pod's run number, which changes at each start.
    pub run: u64,
    /// The check's name.
    pub name: Name,
}

/// The active service checks and their results.
#[derive(Default)]
pub struct ServiceChecks(BTreeMap<ServiceCheckKey, Tracker>);

impl ServiceChecks {
    /// Replaces the set of checks with `wanted`, and returns those that are new or changed and must be started.
    pub fn set_desired(&mut self, wanted: BTreeMap<ServiceCheckKey, (Name, HealthCheck)>) -> Vec<ServiceCheckKey> {
        self.0.retain(|key, tracker| wanted.get(key).is_some_and(|(_, check)| *check == tracker.check));
        let fresh = wanted.into_iter().filter(|(key, _)| !self.0.contains_key(key)).collect::<Vec<_>>();
        let begin = |(key, (container, check)): (ServiceCheckKey, (Name, HealthCheck))| {
            self.0.insert(key.clone(), Tracker::new(container, Role::Readiness, check, false));
            key
        };
        fresh.into_iter().map(begin).collect()
    }

    /// Returns the tracker of a check, or `None` once the check has been removed.
    pub fn get(&self, key: &ServiceCheckKey) -> Option<&Tracker> {
        self.0.get(key)
    }

    /// Records a result, and returns whether the check's state changed.
    pub fn record(&mut self, key: &ServiceCheckKey, result: Result<(), String>, age: Duration) -> bool {
        let Some(tracker) = self.0.get_mut(key) else { return false };
        let before = check_state(tracker);
        tracker.record(result, age);
        before != check_state(tracker)
    }

    /// Returns the reports of one pod's checks, by name.
    pub fn reports(&self, id: InstanceId) -> BTreeMap<Name, CheckReport> {
        let own = self.0.iter().filter(|(key, _)| key.id == id);
        own.map(|(key, tracker)| (key.name.clone(), CheckReport { state: check_state(tracker), output: tracker.error.clone() }))
            .collect_map()
    }
}

/// Converts a tracker's health to a check state. A check that has never passed is critical, so no clients are sent to the
/// service.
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
    use model::spec::Probe;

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
