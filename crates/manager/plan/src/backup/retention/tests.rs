//! Example and property tests for retention: the rules by count and period, and holds.

use super::*;
use api::{
    Bytes,
    backup::{Loss, Subject, VolumeStats},
};
use proptest::{collection::vec, prelude::*};

const HOUR: u64 = 3_600_000;
const DAY: u64 = 24 * HOUR;

fn series(cluster: u64, subject: &str) -> Series {
    Series { cluster: Timestamp(cluster), backup: "b".into(), subject: subject.into() }
}

fn retention_spec(keep: u32, [keep_daily, keep_weekly, keep_monthly]: [u32; 3]) -> Backup {
    Backup { keep, keep_daily, keep_weekly, keep_monthly, ..Backup::new(Subject::Cluster, "/b".into()) }
}

fn saved_snapshot(series: &Series, time: u64, parts: Option<usize>) -> ResticSnapshot {
    let tags = series.tags(Timestamp(time)).into_iter().chain(parts.map(Point::closing_tag)).collect();
    ResticSnapshot { id: format!("{time:08}"), hostname: "s1".into(), tags }
}

/// Returns the stats of a volume named `data` with one file, or none if `size` is 0. `History` later gives it a digest that is
/// unique to the run.
fn volume(born: u64, size: u64) -> VolumeStats {
    let files = Some(u64::from(size > 0));
    VolumeStats { name: "data".into(), size: Bytes(size), files, born: Some(born), ..VolumeStats::default() }
}

/// A repository that is pruned after every run. Run `n` has the time `n`.
struct History {
    series: Series,
    spec: Backup,
    status: Status,
    snapshots: Vec<ResticSnapshot>,
    now: u64,
}

impl History {
    fn new(subject: &str, keep: u32) -> Self {
        Self {
            series: series(1, subject),
            spec: retention_spec(keep, [0; 3]),
            status: Status::default(),
            snapshots: Vec::new(),
            now: 0,
        }
    }

    fn run_on(&mut self, server: &str, parts: usize, mut volume: Option<VolumeStats>) {
        self.now += 1;
        volume.iter_mut().filter(|one| one.digest.is_empty()).for_each(|one| one.digest = self.now.to_string());
        let mut snapshot = ResticSnapshot { hostname: server.into(), ..saved_snapshot(&self.series, self.now, Some(parts)) };
        snapshot.tags.extend(VolumeStats::tags(volume.as_slice()));
        self.snapshots.push(snapshot);
        self.prune(self.now);
    }

    fn run(&mut self, volumes: impl IntoIterator<Item = VolumeStats>) {
        volumes.into_iter().for_each(|volume| self.run_on("s1", 1, Some(volume)));
    }

    fn prune(&mut self, now: u64) {
        let retention = Retention { series: &self.series, spec: &self.spec, status: &self.status, now: Timestamp(now) };
        let expiry = retention.apply(&self.snapshots);
        self.snapshots.retain(|saved| !expiry.expired.contains(&saved.id));
        self.status.held = expiry.held;
    }

    fn retained_times(&self) -> Vec<u64> {
        Point::from_snapshots(&self.snapshots).iter().map(|point| point.time.0).collect()
    }

    fn holds(&self) -> Vec<(u64, Loss)> {
        self.status.held.iter().map(|hold| (hold.time.0, hold.loss)).collect()
    }
}

#[test]
fn foreign_proven_and_newest_complete_points_do_not_expire() {
    let (own, spec) = (series(1, "cluster"), retention_spec(1, [0; 3]));
    let foreign = [ResticSnapshot::default(), saved_snapshot(&series(2, "cluster"), 1, Some(1))];
    let runs = [(2, Some(1)), (3, Some(1)), (4, Some(1)), (5, Some(2)), (6, Some(2)), (7, None)];
    let all = [&foreign[..], &runs.map(|(time, parts)| saved_snapshot(&own, time, parts))].concat();
    let status = Status { proven_point: Some("00000002".into()), ..Status::default() };
    let expiry = Retention { series: &own, spec: &spec, status: &status, now: Timestamp(9) }.apply(&all);
    assert_eq!(expiry.expired, ["00000003", "00000005", "00000007"]);
}

#[test]
fn points_from_the_future_displace_no_others() {
    let mut history = History::new("volume/data", 2);
    history.snapshots = [900, 901].map(|time| saved_snapshot(&history.series, time, Some(1))).to_vec();
    history.run(vec![volume(1, 5); 3]);
    assert_eq!(history.retained_times(), [2, 3, 900, 901]);
}

#[test]
fn a_hold_lasts_after_the_volume_has_filled_up_again_and_until_it_is_released() {
    let mut history = History::new("volume/data", 1);
    history.run([5 << 20, 6 << 20, 100, 100].map(|size| volume(1, size)));
    assert_eq!((history.retained_times(), history.holds()), (vec![2, 4], vec![(2, Loss::Emptied)]));
    history.run([7 << 20, 8 << 20].map(|size| volume(1, size)));
    assert_eq!((history.retained_times(), history.holds()), (vec![2, 4, 6], vec![(2, Loss::Emptied)]));
    history.status.released = Some(Timestamp(2));
    history.run([volume(1, 8 << 20)]);
    assert_eq!((history.retained_times(), history.holds()), (vec![7], vec![]));
}

#[test]
fn edits_moves_and_restores_hold_nothing() {
    let mut history = History::new("volume/data", 1);
    history.run([900, 2, 1 << 20, 1 << 18].map(|size| volume(1, size)));
    let recorded = |born| VolumeStats { record: Some(Timestamp(7)), digest: format!("at{born}"), ..volume(born, 1 << 18) };
    history.run([recorded(1)]);
    history.run_on("s2", 1, Some(recorded(2)));
    assert_eq!((history.retained_times(), history.holds()), (vec![6], vec![]));
    history.run([volume(3, 0)]);
    assert_eq!(history.holds(), [(6, Loss::Replaced)]);
    history.run([VolumeStats { digest: "at2".into(), ..volume(4, 1 << 18) }]);
    assert_eq!((history.retained_times(), history.holds()), (vec![8], vec![]));
}

#[test]
fn a_queue_holds_only_its_largest_and_its_newest_point() {
    let mut history = History::new("volume/data", 1);
    history.run([5, 0, 9, 0, 7, 0, 6, 0].map(|size| volume(1, size)));
    assert_eq!(history.holds(), [(3, Loss::Emptied), (7, Loss::Emptied)]);
}

#[test]
fn a_cluster_holds_a_deleted_volume_for_thirty_days_and_a_recreated_one_forever() {
    for (is_recreated, held) in [(false, vec![]), (true, vec![(1, Loss::Replaced)])] {
        let mut history = History::new("cluster", 1);
        history.run([volume(1, 5)]);
        history.run_on("s2", 2, None);
        assert_eq!(history.holds(), [], "an incomplete point that lacks the server shows no loss");
        history.run_on("s1", 1, None);
        history.prune(30 * DAY);
        assert_eq!(history.holds(), [(1, Loss::Gone)]);
        history.run_on("s2", 1, is_recreated.then(|| volume(2, 0)));
        history.prune(31 * DAY);
        assert_eq!(history.holds(), held);
    }
}

#[test]
fn weeks_begin_on_monday_and_months_follow_the_calendar() {
    let number = |period: Period, text: &str| period.number(Timestamp::parse(text).unwrap());
    assert_eq!(number(Period::Week, "2020-12-28T00:00:00Z"), number(Period::Week, "2021-01-03T23:59:59Z"));
    assert_eq!(number(Period::Week, "2021-01-03T23:59:59Z") + 1, number(Period::Week, "2021-01-04T00:00:00Z"));
    assert_eq!(number(Period::Month, "2024-02-01T00:00:00Z"), number(Period::Month, "2024-02-29T23:59:59Z"));
    assert_eq!(number(Period::Month, "2023-12-31T23:59:59Z") + 1, number(Period::Month, "2024-01-01T00:00:00Z"));
}

/// A reference implementation of the rule in restic's manual. A point is kept if it is the last of its period and fewer than
/// `count` later periods have a point. The oldest point is kept while fewer than `count` periods have one. Days and months are
/// taken from the formatted date.
fn restic_keeps(time: Timestamp, times: &[Timestamp], spec: &Backup) -> bool {
    let day = |time: Timestamp| time.to_string()[..10].to_owned();
    let month = |time: Timestamp| time.to_string()[..7].to_owned();
    let first_monday = Timestamp::parse("1970-01-05T00:00:00Z").unwrap();
    let week = |time: Timestamp| (time.since(first_monday).0 / (7 * DAY)).to_string();
    let rules: [(&dyn Fn(Timestamp) -> String, u32); 3] =
        [(&day, spec.keep_daily), (&week, spec.keep_weekly), (&month, spec.keep_monthly)];
    let later: Vec<_> = times.iter().copied().filter(|other| *other > time).collect();
    let by_period = rules.into_iter().any(|(period, count)| {
        let periods: BTreeSet<_> = later.iter().copied().map(period).collect();
        periods.len() < count as usize && (!periods.contains(&period(time)) || later.len() + 1 == times.len())
    });
    by_period || later.len() < spec.keep as usize
}

/// Generates times from late 2023 onwards, newest first, between one hour and six weeks apart.
fn times() -> impl Strategy<Value = Vec<Timestamp>> {
    vec(prop_oneof![1..30u64, 1..200u64, 1..1000u64], 0..40).prop_map(|gaps| {
        let hours = gaps.into_iter().scan(473_000, |hour, gap| {
            *hour += gap;
            Some(Timestamp(*hour * HOUR))
        });
        hours.collect::<Vec<_>>().into_iter().rev().collect()
    })
}

fn policies() -> impl Strategy<Value = Backup> {
    (1..4u32, [0..9u32, 0..6u32, 0..6u32]).prop_map(|(keep, periods)| retention_spec(keep, periods))
}

proptest! {
    #[test]
    fn the_policy_keeps_what_restic_would_keep(times in times(), spec in policies()) {
        let expected: BTreeSet<_> = times.iter().copied().filter(|time| restic_keeps(*time, &times, &spec)).collect();
        prop_assert_eq!(retained_by_policy(&times, &spec), expected);
    }

    #[test]
    fn pruning_after_every_run_loses_nothing_that_pruning_once_would_keep(times in times(), spec in policies()) {
        let mut kept = BTreeSet::new();
        for time in times.iter().rev() {
            kept.insert(*time);
            kept = retained_by_policy(&kept.into_iter().rev().collect::<Vec<_>>(), &spec);
        }
        prop_assert_eq!(kept, retained_by_policy(&times, &spec));
    }

    /// Each step may replace the volume, and leaves it empty or with data.
    #[test]
    fn the_last_point_with_a_volumes_data_never_expires(keep in 1..4u32, steps in vec((0..4u8, 0..3u64), 1..25)) {
        let (mut history, mut born, mut runs) = (History::new("container/app", keep), 1, Vec::new());
        for (change, megabytes) in steps {
            born += u64::from(change == 0);
            runs.push((born, megabytes));
            history.run([volume(born, megabytes << 20)]);
            let losses = (1u64..).zip(runs.windows(2)).filter(|(_, pair)| pair[0].1 > 0 && (pair[0].0 != pair[1].0 || pair[1].1 == 0));
            let (replaced, emptied): (Vec<_>, Vec<_>) = losses.partition(|(_, pair)| pair[0].0 != pair[1].0);
            for (time, _) in replaced.iter().chain(emptied.last()) {
                prop_assert!(history.retained_times().contains(time), "point {} expired", time);
                prop_assert!(history.holds().iter().any(|(held, _)| held == time), "point {} has no warning", time);
            }
            prop_assert!(history.retained_times().len() <= keep as usize + 2 * history.holds().len());
        }
    }
}

#[test]
fn a_damaged_point_does_not_take_the_place_of_an_intact_one() {
    let (series, spec) = (series(1, "volume/data"), retention_spec(2, [0; 3]));
    let snapshots = [1, 2, 3, 4].map(|time| saved_snapshot(&series, time, Some(1)));
    let expired = |damaged: usize| {
        let damage = api::backup::RepositoryDamage { snapshots: [snapshots[damaged].id.clone()].into(), ..Default::default() };
        let status = Status { damage: Some(damage), ..Status::default() };
        Retention { series: &series, spec: &spec, status: &status, now: Timestamp(9) }.apply(&snapshots).expired
    };
    assert_eq!(expired(3), ["00000001"]);
    assert_eq!(expired(1), ["00000001", "00000002"]);
}
