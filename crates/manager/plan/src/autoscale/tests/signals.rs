//! Tests of memory, connections, requests and sleeping, with readings that each test sets.

use super::{History, ObservedJob, Readings, decide, model::instance};
use crate::{autoscale::Decision, traffic::RequestCounter};
use api::{
    Bytes, InstanceId, Span, Timestamp,
    resource::{
        Autoscaler,
        autoscaler::{LoadReading, Metric, ScalingState},
    },
};

/// A job whose count stays as it is, whatever is decided.
struct Fixture {
    rule: Autoscaler,
    job: ObservedJob,
    history: History,
    now: Timestamp,
    /// The reading of every instance.
    reading: LoadReading,
    /// The counter of the job's only proxy, if that answers.
    total: Option<u64>,
}

impl Fixture {
    fn new(rule: Autoscaler, count: u32) -> Self {
        let mut serving: Vec<_> = (0..count).map(|id| instance(id.into(), Timestamp(0))).collect();
        serving.iter_mut().for_each(|one| one.memory_limit = Some(Bytes(1_000)));
        let (job, now) = (ObservedJob { count, serving, ..ObservedJob::default() }, Timestamp(1_000_000));
        let reading = LoadReading { connections: Some(0), ..LoadReading::default() };
        Self { rule, job, history: History::new(count, now), now, reading, total: Some(0) }
    }

    /// Samples for some seconds, with `rate` requests in each, and returns the last decision.
    fn run(&mut self, seconds: u64, rate: u64) -> Decision {
        for _ in 0..seconds {
            (self.now, self.total) = (self.now.after(Span::seconds(1)), self.total.map(|total| total + rate));
            let reading = LoadReading { uptime: self.now.0, ..self.reading };
            let readings = Readings {
                instances: self.job.serving.iter().map(|one| (one.id, reading)).collect(),
                requests: self.total.map(|total| vec![RequestCounter { source: InstanceId(99), total }]),
            };
            self.history.record(&self.rule, &self.job, &readings, self.now);
        }
        decide(&self.rule, &self.job, Some(&self.history), self.now)
    }
}

fn sleepy() -> Autoscaler {
    Autoscaler { zero_after: Some(Span::seconds(20)), ..Autoscaler::new(0, 1) }
}

#[test]
fn the_metric_that_needs_the_most_instances_wins() {
    let rule = Autoscaler { memory: Some(50), connections: Some(10), requests: Some(100), ..Autoscaler::new(1, 20) };
    let mut fixture = Fixture::new(rule, 4);
    for (memory, connections, rate, count, metric) in
        [(750, 10, 100, 6, Metric::Memory), (100, 17, 100, 7, Metric::Connections), (100, 1, 500, 5, Metric::Requests)]
    {
        (fixture.reading.memory, fixture.reading.connections) = (Bytes(memory), Some(connections));
        let decision = fixture.run(5, rate);
        assert_eq!((decision.count, decision.load[0].metric), (count, metric), "{decision:?}");
    }
}

#[test]
fn a_step_and_the_maximum_limit_a_rise_and_are_named() {
    let rule = Autoscaler { requests: Some(10), ..Autoscaler::new(1, 20) };
    let decision = Fixture::new(rule.clone(), 2).run(5, 500);
    assert_eq!((decision.count, decision.desired), (6, Some(50)));
    let decision = Fixture::new(rule, 20).run(5, 500);
    assert_eq!((decision.count, decision.state), (20, ScalingState::AtMaximum));
    assert!(decision.message.ends_with("which needs 50 instances, but the maximum is 20"), "{decision:?}");
}

#[test]
fn a_metric_that_is_missing_allows_a_rise_but_no_fall() {
    let rule = Autoscaler { connections: Some(10), requests: Some(10), down_after: Span::seconds(5), ..Autoscaler::new(1, 20) };
    let mut fixture = Fixture::new(rule, 4);
    fixture.total = None;
    let decision = fixture.run(30, 0);
    assert_eq!((decision.count, decision.state), (4, ScalingState::NoSamples));
    fixture.reading.connections = Some(15);
    assert_eq!(fixture.run(3, 0).count, 6);
}

#[test]
fn a_proxy_that_restarts_causes_no_spike() {
    let mut fixture = Fixture::new(Autoscaler { requests: Some(10), ..Autoscaler::new(1, 20) }, 2);
    fixture.total = Some(1_000_000);
    fixture.run(5, 20);
    for _ in 0..4 {
        fixture.total = Some(0);
        assert_eq!(fixture.run(2, 20).desired, Some(2));
    }
}

#[test]
fn slots_without_room_do_not_prevent_scaling_down() {
    let rule = Autoscaler { connections: Some(10), down_after: Span::seconds(5), ..Autoscaler::new(1, 20) };
    let mut fixture = Fixture::new(rule, 3);
    (fixture.job.count, fixture.job.unplaced, fixture.reading.connections) = (7, 4, Some(100));
    let decision = fixture.run(5, 0);
    assert_eq!((decision.count, decision.state), (7, ScalingState::NoRoom));
    fixture.reading.connections = Some(0);
    assert_eq!(fixture.run(20, 0).count, 1);
}

#[test]
fn requests_and_open_connections_keep_a_job_awake_but_health_checks_do_not() {
    let mut fixture = Fixture::new(sleepy(), 1);
    assert_eq!(fixture.run(30, 1).count, 1);
    fixture.reading.connections = Some(1);
    assert_eq!(fixture.run(30, 0).count, 1);
    for second in 1..=20 {
        fixture.reading.connections = Some(u32::from(second % 2 == 0));
        assert_eq!(fixture.run(1, 0).count, u32::from(second < 20));
    }
}

#[test]
fn a_job_stays_awake_unless_it_is_known_to_be_idle_and_can_be_woken() {
    let changes: [fn(&mut Fixture); 5] = [
        |fixture| fixture.total = None,
        |fixture| fixture.reading.connections = None,
        |fixture| fixture.job.rolling_out = true,
        |fixture| fixture.job.held_connections = 1,
        |fixture| fixture.job.sleep_obstacle = Some("no proxy".to_owned()),
    ];
    for change in changes {
        let mut fixture = Fixture::new(sleepy(), 1);
        change(&mut fixture);
        assert_eq!(fixture.run(60, 0).count, 1);
    }
}

#[test]
fn the_idle_time_starts_when_an_upgrade_has_ended() {
    let mut fixture = Fixture::new(sleepy(), 1);
    fixture.job.rolling_out = true;
    fixture.run(60, 0);
    fixture.job.rolling_out = false;
    assert_eq!([fixture.run(19, 0).count, fixture.run(1, 0).count], [1, 0]);
}

#[test]
fn a_waiting_request_wakes_a_job_unless_it_is_stopped() {
    let (rule, asleep) = (Autoscaler { min: 2, max: 5, ..sleepy() }, ObservedJob::default());
    let count = |job: ObservedJob| decide(&rule, &job, None, Timestamp(0)).count;
    assert_eq!(count(asleep.clone()), 0);
    assert_eq!(count(ObservedJob { held_connections: 1, ..asleep.clone() }), 2);
    assert_eq!(count(ObservedJob { sleep_obstacle: Some("no proxy".to_owned()), ..asleep.clone() }), 2);
    assert_eq!(count(ObservedJob { held_connections: 1, stopped: true, ..asleep }), 0);
}
