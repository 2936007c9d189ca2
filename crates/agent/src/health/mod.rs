//! Health: what the results of checks amount to. Pure; they are tried by [`crate::probe`].

pub mod probe;
pub mod service_probe;
pub mod service_status;

use api::{
    primitives::name::Name,
    report::Health,
    spec::{ContainerTemplate, HealthCheck, PodTemplate},
};
use driver::runtime::{PodStatus, StartState};
use std::time::Duration;

/// What a check is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// All of it: while it fails nothing leads to an instance, and in the end that is replaced.
    Health,
    /// Says when the others may begin, once, and that a start has failed.
    Startup,
    /// Says whether names and ports lead there.
    Readiness,
    /// Says that only a new start helps.
    Liveness,
}

/// One check of one container and what its results amount to so far.
#[derive(Clone, Debug)]
pub struct Tracker {
    /// Which container.
    pub container: Name,
    /// What for.
    pub role: Role,
    /// What is tried, and how often.
    pub check: HealthCheck,
    /// Verdict.
    pub state: Health,
    /// Why the last try failed.
    pub error: Option<String>,
    /// The container's last lines of output, while tries fail.
    pub lines: Vec<String>,
    failures: u32,
    ever_passed: bool,
    /// Tries began so long after the start.
    start_offset: Duration,
}

impl Tracker {
    /// Before the first try; `healthy`: a former agent saw it pass.
    pub fn new(container: Name, role: Role, check: HealthCheck, healthy: bool) -> Self {
        let state = if healthy { Health::Healthy } else { Health::Starting };
        let start_offset = Duration::ZERO;
        Self { container, role, check, state, error: None, lines: Vec::new(), failures: 0, ever_passed: healthy, start_offset }
    }

    /// Nothing is left to find out: it has started.
    pub fn is_finished(&self) -> bool {
        self.role == Role::Startup && self.state == Health::Healthy
    }

    /// Why the last try failed, and whose it was.
    pub fn failure_message(&self) -> Option<String> {
        let error = self.error.as_ref()?;
        Some(match self.role {
            Role::Health => error.clone(),
            Role::Startup => format!("startup probe: {error}"),
            Role::Readiness => format!("readiness probe: {error}"),
            Role::Liveness => format!("liveness probe: {error}"),
        })
    }

    /// Takes one result, so long after the start. True when the verdict changed.
    ///
    /// Tries of a container that was never healthy come much more often than `interval`, so it is given the time that
    /// `retries` tries at that interval would take, after its start period, before it is called unhealthy.
    pub fn record(&mut self, result: Result<(), String>, since_start: Duration) -> bool {
        let before = self.state;
        match result {
            Ok(()) => {
                (self.ever_passed, self.failures, self.state, self.error) = (true, 0, Health::Healthy, None);
            }
            Err(why) => {
                self.failures = self.failures.saturating_add(1);
                self.error = Some(why);
                if self.failures >= self.check.retries
                    && (self.ever_passed || since_start >= self.start_offset + self.startup_allowance())
                {
                    self.state = Health::Unhealthy;
                }
            }
        }
        self.state != before
    }

    /// Time until the next try, so long after the start. However rare the first ones shall be, one comes when the time to start is over.
    pub fn next_delay(&self, since_start: Duration) -> Duration {
        // Nobody waits for a first sign of life.
        if self.ever_passed || self.role == Role::Liveness {
            self.check.interval.duration()
        } else {
            let first = self.check.start_interval.unwrap_or(HealthCheck::STARTING_INTERVAL.min(self.check.interval)).duration();
            let opens = self.start_offset + self.check.start_period.duration();
            first.min(opens.saturating_sub(since_start) + self.check.interval.duration())
        }
    }

    const fn startup_allowance(&self) -> Duration {
        let tries = self.check.interval.0.saturating_mul(self.check.retries as u64);
        Duration::from_millis(self.check.start_period.0.saturating_add(tries))
    }
}

/// A tracker for each check of a pod, but for those of containers that end while it goes on.
pub fn trackers(template: &PodTemplate, healthy: bool) -> Vec<Tracker> {
    let of = |container: &ContainerTemplate| {
        let probes = &container.probes;
        let all = [
            (Role::Startup, probes.startup.as_ref()),
            (Role::Health, container.check()),
            (Role::Readiness, probes.readiness.as_ref()),
            (Role::Liveness, probes.liveness.as_ref()),
        ];
        let checks = all.into_iter().filter_map(|(role, check)| Some((role, check?.clone())));
        checks.map(|(role, check)| Tracker::new(container.name.clone(), role, check, healthy)).collect::<Vec<_>>()
    };
    template.containers.iter().filter(|container| !template.ends_early(container)).flat_map(of).collect()
}

/// The verdict on a pod that runs: the worst of its checks; healthy without any. Of one that is only not ready, nothing else is wrong.
pub fn pod_health(trackers: &[Tracker]) -> Health {
    let any = |role, state| trackers.iter().any(|tracker| tracker.role == role && tracker.state == state);
    match () {
        () if any(Role::Health, Health::Unhealthy) => Health::Unhealthy,
        () if any(Role::Health, Health::Starting) => Health::Starting,
        () if trackers.iter().any(|tracker| tracker.role == Role::Startup && !tracker.is_finished()) => Health::Starting,
        () if any(Role::Readiness, Health::Starting) => Health::Starting,
        () if any(Role::Readiness, Health::Unhealthy) => Health::Unready,
        () => Health::Healthy,
    }
}

/// Whether one container is healthy, for others that wait for that.
pub fn is_healthy(trackers: &[Tracker], container: &Name) -> bool {
    let mut own = trackers.iter().filter(|tracker| tracker.container == *container && tracker.role != Role::Liveness);
    own.all(|tracker| tracker.state == Health::Healthy)
}

/// Whether a pod has shown that it works: by checks that pass, all of them, and not by having none.
pub fn all_passing(trackers: &[Tracker]) -> bool {
    !trackers.is_empty() && trackers.iter().all(|tracker| tracker.state == Health::Healthy)
}

/// Why only a new start helps a pod, if that is so.
pub fn restart_reason(trackers: &[Tracker]) -> Option<String> {
    let causes_restart = |tracker: &&Tracker| matches!(tracker.role, Role::Startup | Role::Liveness);
    trackers.iter().filter(causes_restart).find(|tracker| tracker.state == Health::Unhealthy).and_then(Tracker::failure_message)
}

/// Whether a check is not tried yet, since its container has not started.
pub fn awaits_startup(trackers: &[Tracker], one: &Tracker) -> bool {
    let starts = |other: &Tracker| other.role == Role::Startup && other.container == one.container && !other.is_finished();
    one.role != Role::Startup && trackers.iter().any(starts)
}

/// This check has another verdict. If it says that its container has started, the time of the others begins.
pub fn activate_after_startup(trackers: &mut [Tracker], index: usize, age: Duration) {
    let Some(started) = trackers.get(index).filter(|tracker| tracker.is_finished()).map(|tracker| tracker.container.clone())
    else {
        return;
    };
    trackers.iter_mut().filter(|tracker| tracker.container == started).for_each(|tracker| tracker.start_offset = age);
}

/// The time of each container's checks begins when it has begun.
pub fn update_start_offsets(trackers: &mut [Tracker], status: &PodStatus) {
    for tracker in trackers {
        if let (Some(StartState::Begun(at)), Some(started)) = (status.turns.get(&tracker.container), status.started) {
            tracker.start_offset = tracker.start_offset.max(at.since(started).duration());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing;
    use api::{
        primitives::quantity::{Span, Timestamp},
        spec::Probe,
    };
    use driver::runtime::PodState;

    fn tracker(healthy: bool) -> Tracker {
        let check = HealthCheck { start_period: Span::seconds(2), ..HealthCheck::new(Probe::Tcp(80)) };
        Tracker::new(testing::name("main"), Role::Health, check, healthy)
    }

    fn failed() -> Result<(), String> {
        Err("refused".to_owned())
    }

    #[test]
    fn before_the_first_success_probes_are_frequent_until_the_startup_allowance_ends() {
        let mut tracker = tracker(false);
        assert_eq!(tracker.next_delay(Duration::ZERO), Duration::from_millis(50));
        for _ in 0..10 {
            assert!(!tracker.record(failed(), Duration::from_secs(16)));
        }
        assert_eq!(tracker.state, Health::Starting);
        assert!(tracker.record(failed(), Duration::from_secs(17)));
        assert_eq!(tracker.state, Health::Unhealthy);
        assert_eq!(tracker.next_delay(Duration::from_secs(17)), Duration::from_millis(50));
        assert!(tracker.record(Ok(()), Duration::from_secs(18)));
        assert_eq!((tracker.state, tracker.error.clone()), (Health::Healthy, None));
        assert_eq!(tracker.next_delay(Duration::from_secs(18)), Duration::from_secs(5));
    }

    #[test]
    fn a_long_start_interval_is_cut_short_after_the_start_period() {
        let mut tracker = tracker(false);
        tracker.check.start_interval = Some(Span::seconds(30));
        for (age, pause) in [(0, 7), (1, 6), (2, 5), (60, 5)] {
            assert_eq!(tracker.next_delay(Duration::from_secs(age)), Duration::from_secs(pause), "after {age} s");
        }
        tracker.check.start_interval = Some(Span::seconds(1));
        assert_eq!(tracker.next_delay(Duration::ZERO), Duration::from_secs(1));
    }

    #[test]
    fn once_healthy_only_consecutive_failures_count() {
        let mut tracker = tracker(true);
        let results = [failed(), failed(), Ok(()), failed(), failed(), failed()];
        let changes: Vec<_> = results.into_iter().map(|result| tracker.record(result, Duration::from_secs(60))).collect();
        assert_eq!(changes, [false, false, false, false, false, true]);
    }

    #[test]
    fn a_pod_is_as_healthy_as_its_worst_check() {
        let with = |state| Tracker { state, ..tracker(false) };
        let table = [
            (vec![], Health::Healthy),
            (vec![Health::Healthy, Health::Healthy], Health::Healthy),
            (vec![Health::Healthy, Health::Starting], Health::Starting),
            (vec![Health::Starting, Health::Unhealthy], Health::Unhealthy),
        ];
        for (states, want) in table {
            assert_eq!(pod_health(&states.into_iter().map(with).collect::<Vec<_>>()), want);
        }
    }

    #[test]
    fn a_container_that_starts_later_has_as_long_to_become_healthy() {
        let (started, begun) = (Timestamp(1_000), StartState::Begun(Timestamp(61_000)));
        let status = PodStatus {
            id: api::InstanceId(1),
            state: PodState::Running,
            turns: [(testing::name("main"), begun)].into(),
            pid: None,
            started: Some(started),
            exit_code: None,
            message: None,
        };
        let mut all = [tracker(false)];
        update_start_offsets(&mut all, &status);
        for (age, state) in [(61, Health::Starting), (62, Health::Starting), (76, Health::Starting), (77, Health::Unhealthy)] {
            all[0].record(failed(), Duration::from_secs(age));
            assert_eq!(all[0].state, state, "after {age} s");
        }
    }

    fn probes(text: &str) -> Vec<Tracker> {
        let probe = || HealthCheck { retries: 1, ..HealthCheck::new(Probe::Tcp(80)) };
        let has = |name: &str| text.contains(name).then(probe);
        let mut template = testing::template();
        template.containers[0].probes =
            api::spec::Probes { startup: has("startup"), readiness: has("readiness"), liveness: has("liveness") };
        trackers(&template, false)
    }

    #[test]
    fn each_probe_does_its_own_thing_and_no_other() {
        let late = Duration::from_secs(60);
        let after = |text: &str, result: Result<(), String>| {
            let mut all = probes(text);
            assert!(all[0].record(result, late));
            (pod_health(&all), restart_reason(&all).is_some())
        };
        assert_eq!(pod_health(&probes("readiness")), Health::Starting);
        assert_eq!(after("readiness", Ok(())), (Health::Healthy, false));
        assert_eq!(after("readiness", failed()), (Health::Unready, false));
        assert_eq!(pod_health(&probes("liveness")), Health::Healthy, "it says nothing of that");
        assert_eq!(after("liveness", failed()), (Health::Healthy, true));
        assert_eq!(pod_health(&probes("startup")), Health::Starting);
        assert_eq!(after("startup", failed()), (Health::Starting, true));
        assert_eq!(after("startup", Ok(())), (Health::Healthy, false));
        assert_eq!(
            restart_reason(&{
                let mut all = probes("liveness");
                all[0].record(failed(), late);
                all
            }),
            Some("liveness probe: refused".to_owned())
        );
    }

    #[test]
    fn the_others_wait_for_a_start_and_their_time_begins_with_it() {
        let mut all = probes("startup liveness readiness");
        let roles: Vec<Role> = all.iter().map(|tracker| tracker.role).collect();
        assert_eq!(roles, [Role::Startup, Role::Readiness, Role::Liveness]);
        assert_eq!(all.iter().map(|one| awaits_startup(&all, one)).collect::<Vec<_>>(), [false, true, true]);
        let started = Duration::from_secs(100);
        assert!(all[0].record(Ok(()), started) && all[0].is_finished());
        activate_after_startup(&mut all, 0, started);
        assert!(!all.iter().any(|one| awaits_startup(&all, one)));
        // One interval and one retry: five seconds of patience.
        assert!(!all[2].record(failed(), started + Duration::from_secs(4)));
        assert!(all[2].record(failed(), started + Duration::from_secs(5)));
        assert!(!all_passing(&all) && restart_reason(&all).is_some());
    }
}
