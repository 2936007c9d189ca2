//! Tests of schedules: their times around clock changes, and the rules for overlapping and missed runs.

use crate::{
    tests::simulation::{Options, name},
    workload::{cron::Times, timetable::decide},
};
use api::{
    Timestamp,
    spec::{CatchUp, JobSpec, Overlap, Schedule},
};
use jiff::civil::DateTime;
use proptest::prelude::*;

const MINUTE: u64 = 60_000;

const EXPRESSIONS: &str =
    "0 3 * * *; 0 2 * * *; 30 2 * * *; 0 1 * * *; 30 1 * * *; 59 1 * * *; 15 2 * * *; 45 1 * * *; 0 0 * * *;
    30 0 * * *; 30 23 * * *; 59 23 * * *; * * * * *; */5 * * * *; */30 * * * *; 0 * * * *; 30 * * * *; 0 */2 * * *; 15 */3 * * *;
    * 2 * * *; */20 1 * * *; */15 0-3 * * *; 0,30 2 * * *; 30 1,2 * * *; 0 0-4 * * *; 10-12 2 * * *; 30 2,14 * * *; 30 2 * * 0;
    30 2 * * 7; 30 1 * * 1-5; 0 2 * * 6,0; 30 2 8 * *; 30 2 25-31 3,10 *; 0 2 1-7 * 1; 45 23 * * 6; 0 12 * 3-4 *; 5 0 * 9 0;
    0 1-5/2 * * *; 20 2 */2 * *; 0 4 * * 0";

/// The clock changes of 2026: the zone, the instant, and the offsets before and after it in minutes. Lord Howe Island shifts by
/// half an hour, and Chile at midnight.
const CHANGES: [(&str, &str, i64, i64); 8] = [
    ("Europe/Berlin", "2026-03-29T01:00:00Z", 60, 120),
    ("Europe/Berlin", "2026-10-25T01:00:00Z", 120, 60),
    ("America/New_York", "2026-03-08T07:00:00Z", -300, -240),
    ("America/New_York", "2026-11-01T06:00:00Z", -240, -300),
    ("Australia/Lord_Howe", "2026-04-04T15:00:00Z", 660, 630),
    ("Australia/Lord_Howe", "2026-10-03T15:30:00Z", 630, 660),
    ("America/Santiago", "2026-04-05T03:00:00Z", -180, -240),
    ("America/Santiago", "2026-09-06T04:00:00Z", -240, -180),
];

fn schedule(cron: &str, zone: &str) -> Schedule {
    Schedule { cron: cron.to_owned(), tz: Some(zone.to_owned()), ..Schedule::default() }
}

/// Whether one field of an expression has a value. `first` is the field's lowest value.
fn has_value(field: &str, first: i8, value: i8) -> bool {
    field.split(',').any(|part| {
        let (range, step) = part.split_once('/').unwrap_or((part, "1"));
        let (low, high) = range.split_once('-').unwrap_or((range, range));
        let (low, high) = if range == "*" { (first, 59) } else { (low.parse().unwrap(), high.parse().unwrap()) };
        (low..=high).contains(&value) && (value - low) % step.parse::<i8>().unwrap() == 0
    })
}

/// Whether an expression names a local time, which is given in minutes since 1970.
fn names(fields: &[&str], local: i64) -> bool {
    let time: DateTime = jiff::tz::Offset::UTC.to_datetime(jiff::Timestamp::from_second(local * 60).unwrap());
    let weekday = time.weekday().to_sunday_zero_offset();
    let (day, weekday) =
        (has_value(fields[2], 1, time.day()), has_value(fields[4], 0, weekday) || weekday == 0 && fields[4] == "7");
    let date = if fields[2] == "*" || fields[4] == "*" { day && weekday } else { day || weekday };
    has_value(fields[0], 0, time.minute())
        && has_value(fields[1], 0, time.hour())
        && has_value(fields[3], 1, time.month())
        && date
}

/// Walks through the minutes around a clock change as a cron daemon does, without croner or a time zone database.
fn expected(cron: &str, minutes: std::ops::Range<i64>, local: impl Fn(i64) -> i64) -> Vec<Timestamp> {
    let fields: Vec<&str> = cron.split(' ').collect();
    let is_fixed = !fields[..2].concat().contains(['*', '/']);
    let mut latest = local(minutes.start - 1);
    let is_due = |minute: &i64| {
        let (seen, now) = (latest, local(*minute));
        latest = latest.max(now);
        if is_fixed { (seen + 1..=now).any(|passed| names(&fields, passed)) } else { names(&fields, now) }
    };
    minutes.filter(is_due).map(|minute| Timestamp(minute as u64 * MINUTE)).collect()
}

#[test]
fn a_run_does_not_start_after_its_start_deadline() {
    let hourly = Schedule { cron: "0 * * * *".to_owned(), start_deadline: Some(api::Span::seconds(20)), ..Schedule::default() };
    let mut spec =
        JobSpec { schedule: Some(hourly), ..JobSpec::new(name("report"), Options::parse(&[]).template(), Timestamp(0)) };
    spec.timetable = decide(&spec, 0, Timestamp(MINUTE)).map(|decision| decision.timetable);
    let starts = |late: u64| decide(&spec, 0, Timestamp(60 * MINUTE + late)).unwrap().start.len();
    assert_eq!((starts(20_000), starts(21_000)), (1, 0));
}

#[test]
fn forty_expressions_give_the_right_times_across_both_clock_changes_in_four_zones() {
    let all: Vec<&str> = EXPRESSIONS.split(';').map(str::trim).collect();
    assert_eq!(all.len(), 40);
    for cron in all {
        for (zone, instant, before, after) in CHANGES {
            let change = (Timestamp::parse(instant).unwrap().0 / MINUTE) as i64;
            let minutes = change - 1_500..change + 1_500;
            let (first, end) = (Timestamp(minutes.start as u64 * MINUTE), Timestamp(minutes.end as u64 * MINUTE));
            let wanted = expected(cron, minutes, |minute| minute + if minute < change { before } else { after });
            let times = Times::parse(&schedule(cron, zone)).unwrap();
            let forwards: Vec<_> = times.following(Timestamp(first.0 - 1)).take_while(|at| *at < end).collect();
            assert_eq!(forwards, wanted, "{cron} in {zone} at {instant}");
            let backwards: Vec<_> = times.preceding(Timestamp(end.0 - 1)).take_while(|at| *at >= first).collect();
            assert!(backwards.iter().rev().eq(&wanted), "{cron} in {zone} at {instant}, backwards: {backwards:?}");
        }
    }
}

#[test]
fn a_fixed_time_runs_once_in_a_skipped_and_in_a_repeated_hour() {
    let times = Times::parse(&schedule("30 2 * * *", "Europe/Berlin")).unwrap();
    let two_after =
        |text| times.following(Timestamp::parse(text).unwrap()).take(2).map(|at| times.format(at)).collect::<Vec<_>>();
    assert_eq!(two_after("2026-03-28T12:00:00Z"), ["Sun 2026-03-29 03:00 CEST", "Mon 2026-03-30 02:30 CEST"]);
    assert_eq!(two_after("2026-10-24T12:00:00Z"), ["Sun 2026-10-25 02:30 CEST", "Mon 2026-10-26 02:30 CET"]);
}

#[test]
fn invalid_schedules_are_refused() {
    let now = Timestamp::parse("2026-01-01T00:00:00Z").unwrap();
    for cron in [
        "",
        "0 3 * *",
        "0 0 3 * * *",
        "60 * * * *",
        "*/0 * * * *",
        "@reboot",
        "@every 59s",
        "@every",
        "0 0 30 2 *",
        "ä * * * *",
        &"1,".repeat(300),
    ] {
        assert!(Times::check(&schedule(cron, "UTC"), now).is_err(), "{cron}");
    }
    let every = Times::parse(&schedule("@every 90m", "UTC")).unwrap();
    let minutes = |at: Timestamp| now.since(at).0 / 60_000;
    assert_eq!(every.preceding(Timestamp(now.0 - 1)).take(2).map(minutes).collect::<Vec<_>>(), [90, 180]);
    for zone in ["", "Mars/Olympus", "../etc/passwd", "Etc/Unknown"] {
        assert!(Times::check(&schedule("0 3 * * *", zone), now).is_err(), "{zone}");
    }
    assert!(["@daily", "0 0 29 2 *", "0 9 * JAN MON-FRI"].iter().all(|cron| Times::check(&schedule(cron, "UTC"), now).is_ok()));
}

/// A job that runs every ten minutes, and whose schedule began at minute 1.
struct Clock(JobSpec);

impl Clock {
    fn new(overlap: Overlap, catch_up: CatchUp) -> Self {
        let schedule = Some(Schedule { overlap, catch_up, ..schedule("*/10 * * * *", "UTC") });
        let mut clock = Self(JobSpec { schedule, ..JobSpec::new(name("j"), Options::parse(&[]).template(), Timestamp(0)) });
        assert_eq!(clock.at(1, 0), (vec![], 0, false));
        clock
    }

    /// Returns the minutes whose runs start, the number of skipped runs, and whether the active ones are stopped.
    fn at(&mut self, minute: u64, active: usize) -> (Vec<u64>, usize, bool) {
        let Some(decision) = decide(&self.0, active, Timestamp(minute * MINUTE)) else { return (Vec::new(), 0, false) };
        self.0.timetable = Some(decision.timetable);
        (decision.start.iter().map(|at| at.0 / MINUTE).collect(), decision.skipped.len(), decision.replaces)
    }
}

#[test]
fn the_overlap_rule_decides_what_happens_while_a_run_is_active() {
    let busy_then_free = |overlap| {
        let mut clock = Clock::new(overlap, CatchUp::Latest);
        (clock.at(10, 1), clock.at(11, 0).0)
    };
    assert_eq!(busy_then_free(Overlap::Skip), ((vec![], 1, false), vec![]));
    assert_eq!(busy_then_free(Overlap::Allow), ((vec![10], 0, false), vec![]));
    assert_eq!(busy_then_free(Overlap::Queue), ((vec![], 0, false), vec![10]));
    assert_eq!(busy_then_free(Overlap::Replace), ((vec![], 0, true), vec![10]));
}

#[test]
fn the_catch_up_rule_decides_which_missed_runs_start() {
    assert_eq!(Clock::new(Overlap::Skip, CatchUp::None).at(35, 0), (vec![], 3, false));
    assert_eq!(Clock::new(Overlap::Skip, CatchUp::None).at(30, 0), (vec![30], 2, false));
    assert_eq!(Clock::new(Overlap::Skip, CatchUp::Latest).at(35, 0), (vec![30], 2, false));
    let mut all = Clock::new(Overlap::Skip, CatchUp::All);
    assert_eq!([all.at(35, 0).0, all.at(36, 1).0, all.at(37, 0).0, all.at(38, 0).0], [vec![10], vec![], vec![20], vec![30]]);
    let after_years = Clock::new(Overlap::Allow, CatchUp::All).at(5_000_000, 0).0;
    assert_eq!((after_years.len(), after_years.last()), (10, Some(&5_000_000)));
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn no_time_starts_twice_however_the_clock_jumps(
        overlap in prop::sample::select(vec![Overlap::Skip, Overlap::Allow, Overlap::Queue, Overlap::Replace]),
        catch_up in prop::sample::select(vec![CatchUp::None, CatchUp::Latest, CatchUp::All]),
        steps in prop::collection::vec((0u64..300, 0usize..2, prop::bool::weighted(0.1)), 1..30),
    ) {
        let (mut clock, mut started) = (Clock::new(overlap, catch_up), Vec::new());
        for (minute, active, stopped) in steps {
            clock.0.stopped = stopped;
            started.extend(clock.at(minute, active).0);
        }
        prop_assert!(started.windows(2).all(|two| two[0] < two[1]), "{started:?}");
    }

    #[test]
    fn any_expression_is_refused_or_gives_increasing_times(cron in "([*0-9,/LW#?+-]{1,4} ){4}[*0-7,/L#?+-]{1,4}") {
        if let Ok(times) = Times::parse(&schedule(&cron, "America/Santiago")) {
            let all: Vec<_> = times.following(Timestamp(1_772_000_000_000)).take(3).collect();
            prop_assert!(all.windows(2).all(|two| two[0].0 + MINUTE <= two[1].0));
        }
    }
}
