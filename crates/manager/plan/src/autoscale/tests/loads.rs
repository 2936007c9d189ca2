//! Loads with known answers, in the model of a job whose instances have one CPU and a target of 50 %.

use super::{
    comparison::{Comparison, compare, table},
    model::{Job, Roost},
};
use api::{Span, resource::autoscaler::DownPace};
use proptest::prelude::*;

const SECOND: u64 = 1_000;

/// Returns a job that has run for a while at the load that suits its count.
fn settled(count: usize, phase: u64) -> (Job, Roost) {
    let (mut job, mut roost) = (Job::new(count, 5 * SECOND), Roost::new(phase));
    job.run(&mut roost, count as u64 * 500, 20 * SECOND);
    (job, roost)
}

fn counts(job: &Job) -> Vec<usize> {
    job.changes.iter().map(|(_, count)| *count).collect()
}

fn phases() -> impl Iterator<Item = u64> {
    (0..SECOND).step_by(100)
}

#[test]
fn a_step_is_followed_without_overshoot() {
    for phase in phases() {
        let (mut job, mut roost) = settled(2, phase);
        job.run(&mut roost, 8_000, 60 * SECOND);
        assert_eq!(counts(&job), [4, 8, 16]);
    }
}

#[test]
fn a_step_takes_at_most_half_the_time_of_kubernetes() {
    let Comparison { roost, hpa, hpa_without_metrics_delay: ideal } = compare(8, 5_000);
    assert!(hpa.mean.is_finite() && roost.mean * 2.0 <= hpa.best && roost.mean * 2.0 <= ideal.mean, "{}", table());
    assert_eq!(roost.overshoot, 0);
    // Three runs 15 s apart and one start, if the first run follows the step at once.
    assert_eq!(ideal.best, 35.5);
}

#[test]
fn noise_changes_nothing_for_half_an_hour() {
    let (mut job, mut roost) = settled(8, 0);
    for second in 0..1_800 {
        job.run(&mut roost, 3_680 + second * second * 7_919 % 641, SECOND);
    }
    assert_eq!(counts(&job), [0; 0]);
}

#[test]
fn an_alternating_load_causes_two_changes_in_half_an_hour() {
    let (mut job, mut roost) = settled(4, 300);
    for _ in 0..15 {
        job.run(&mut roost, 2_000, 60 * SECOND);
        job.run(&mut roost, 8_000, 60 * SECOND);
    }
    assert_eq!(counts(&job), [8, 16]);
}

#[test]
fn a_drop_causes_one_change_after_the_delay() {
    for phase in phases() {
        let (mut job, mut roost) = settled(16, phase);
        job.run(&mut roost, 1_000, 300 * SECOND);
        assert_eq!(counts(&job), [0; 0]);
        job.run(&mut roost, 1_000, 12 * SECOND);
        assert_eq!(counts(&job), [2]);
    }
}

#[test]
fn a_pace_limits_each_step_down() {
    for (instances, percent, steps) in [(4, 0, vec![12, 8, 4, 2]), (1, 50, vec![8, 4, 2]), (0, 0, vec![])] {
        let (mut job, mut roost) = settled(16, 0);
        roost.rule.down_pace = Some(DownPace { instances, percent, period: Span::seconds(600) });
        job.run(&mut roost, 1_000, 3_600 * SECOND);
        assert_eq!(counts(&job), steps);
        assert!(job.changes.windows(2).all(|pair| pair[1].0 - pair[0].0 >= 600 * SECOND), "{:?}", job.changes);
    }
}

#[test]
fn the_count_falls_to_the_peak_of_the_delay() {
    let (mut job, mut roost) = settled(16, 0);
    for (load, seconds) in [(1_000, 100), (3_000, 20), (1_000, 200)] {
        job.run(&mut roost, load, seconds * SECOND);
    }
    assert_eq!(counts(&job), [6]);
}

#[test]
fn the_cost_of_starting_is_not_demand() {
    for busy in [10, 30, 60] {
        let (mut job, mut roost) = settled(2, 400);
        (job.busy, roost.rule.warmup) = (busy * SECOND, Span::seconds(busy + 5));
        job.run(&mut roost, 4_000, 200 * SECOND);
        assert_eq!(counts(&job), [4, 8], "{busy} s");
    }
}

#[test]
fn missing_samples_hold_the_count_and_restart_the_delay() {
    let (mut job, mut roost) = settled(8, 0);
    job.run(&mut roost, 1_000, 250 * SECOND);
    roost.has_readings = false;
    job.run(&mut roost, 1_000, 120 * SECOND);
    roost.has_readings = true;
    job.run(&mut roost, 1_000, 300 * SECOND);
    assert_eq!(counts(&job), [0; 0]);
    job.run(&mut roost, 1_000, 10 * SECOND);
    assert_eq!(counts(&job), [2]);
}

#[test]
fn one_missed_sample_now_and_then_does_not_prevent_scaling_down() {
    let (mut job, mut roost) = settled(8, 0);
    for second in 0..315 {
        roost.has_readings = second % 7 != 0;
        job.run(&mut roost, 1_000, SECOND);
    }
    assert_eq!(counts(&job), [2]);
}

#[test]
fn a_new_manager_waits_the_whole_delay() {
    let (mut job, mut roost) = settled(8, 0);
    job.run(&mut roost, 1_000, 200 * SECOND);
    roost.history = None;
    job.run(&mut roost, 1_000, 300 * SECOND);
    assert_eq!(counts(&job), [0; 0]);
    job.run(&mut roost, 1_000, 10 * SECOND);
    assert_eq!(counts(&job), [2]);
}

#[test]
fn a_spike_of_two_seconds_changes_nothing() {
    let (mut job, mut roost) = settled(2, 0);
    job.run(&mut roost, 8_000, 2 * SECOND);
    job.run(&mut roost, 1_000, 20 * SECOND);
    assert_eq!(counts(&job), [0; 0]);
}

#[test]
fn instances_that_never_get_ready_do_not_drive_the_count_up() {
    let (mut job, mut roost) = settled(2, 0);
    job.start = 10_000 * SECOND;
    job.run(&mut roost, 8_000, 600 * SECOND);
    assert_eq!(counts(&job), [4]);
    job.run(&mut roost, 1_000, 320 * SECOND);
    assert_eq!(counts(&job), [4, 2]);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn the_count_never_exceeds_the_maximum_or_what_the_highest_load_needs(
        loads in prop::collection::vec((0u64..12_000, 1u64..40), 1..6),
        start in 1u64..80,
        max in 2u32..30,
    ) {
        let (mut job, mut roost) = settled(2, 0);
        (job.start, roost.rule.max, roost.rule.down_after) = (start * 100, max, Span::seconds(5));
        loads.iter().for_each(|(load, seconds)| job.run(&mut roost, *load, seconds * SECOND));
        let needed = loads.iter().map(|(load, _)| load.div_ceil(500) as usize).max().unwrap();
        prop_assert!(counts(&job).iter().all(|count| (2..=needed.clamp(2, max as usize)).contains(count)), "{:?}", job.changes);
    }
}
