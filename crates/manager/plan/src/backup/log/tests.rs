//! Tests of the windows, downloads and expiry of logs. Times are in seconds.

use super::*;
use api::Bytes;

const fn time(seconds: u64) -> Timestamp {
    Timestamp(seconds * 1000)
}

fn series(cluster: u64) -> Series {
    Series { cluster: Timestamp(cluster), backup: "shop".into(), subject: "db/shop".into() }
}

/// Returns a restore point of s1 whose copy took 1.5 seconds. Its id is its time.
fn point(cluster: u64, at: u64) -> ResticSnapshot {
    let own = vec![Point::closing_tag(1), log::copied_tag(time(at).after(Span(1500)))];
    ResticSnapshot { id: format!("{at:08}"), hostname: "s1".into(), tags: [series(cluster).tags(time(at)), own].concat() }
}

/// Returns a batch of s1. Its id is `log-UNTIL`.
fn batch(cluster: u64, chain: u64, shipments: RangeInclusive<u64>, times: RangeInclusive<u64>) -> ResticSnapshot {
    let (first, last, from, until) = (*shipments.start(), *shipments.end(), time(*times.start()), time(*times.end()));
    let tags = LogBatch { series: series(cluster), chain: time(chain), first, last, from, until }.tags();
    ResticSnapshot { id: format!("log-{}", times.end()), hostname: "s1".into(), tags }
}

/// Returns two points in one chain. Shipment 9 was repeated, and the first batch has a superseded snapshot.
fn history() -> Vec<ResticSnapshot> {
    let log = [(1..=2, 100..=130), (1..=4, 100..=200), (5..=9, 200..=400), (9..=12, 370..=600)];
    log.into_iter().map(|(shipments, times)| batch(1, 100, shipments, times)).chain([point(1, 100), point(1, 300)]).collect()
}

fn chosen(snapshots: &[ResticSnapshot], at: Option<u64>) -> Result<(Timestamp, Timestamp)> {
    Archive::new(snapshots, &RepositoryDamage::default())
        .choose("db/shop", at.map(time), None)
        .map(|(point, at)| (point.time, at))
}

#[test]
fn the_newest_point_that_was_copied_before_the_time_is_chosen() {
    let all = history();
    assert_eq!(chosen(&all, Some(301)).unwrap(), (time(100), time(301)));
    assert_eq!(chosen(&all, Some(302)).unwrap(), (time(300), time(302)));
    assert_eq!(chosen(&all, None).unwrap(), (time(300), time(600)));
    for at in [101, 601] {
        assert_eq!(chosen(&all, Some(at)).unwrap_err().details, [format!("it can restore {} to {}", time(102), time(600))]);
    }
}

#[test]
fn a_replay_gets_each_shipment_once() {
    let (all, damage) = (history(), RepositoryDamage::default());
    let (archive, points) = (Archive::new(&all, &damage), Point::from_snapshots(&all));
    let downloads = |point: usize, at| -> Vec<_> {
        let found = archive.downloads(&points[point], time(at)).unwrap();
        found.iter().map(|one| format!("{} {:?}", one.snapshot, one.shipments)).collect()
    };
    assert_eq!(downloads(0, 500), ["log-200 1..=4", "log-400 5..=8", "log-600 9..=12"]);
    assert_eq!(downloads(1, 400), ["log-400 5..=9"]);
    assert!(archive.downloads(&points[1], time(601)).is_err());
}

#[test]
fn no_window_crosses_a_gap() {
    let mut all = history();
    all.extend([batch(1, 700, 1..=3, 700..=800), point(1, 750)]);
    assert!(chosen(&all, Some(650)).is_err() && chosen(&all, Some(720)).is_err());
    assert_eq!(chosen(&all, Some(760)).unwrap().0, time(750));
    let damage = RepositoryDamage { snapshots: ["log-400".to_owned()].into(), ..RepositoryDamage::default() };
    let archive = Archive::new(&all, &damage);
    let ends: Vec<_> = Point::from_snapshots(&all).iter().map(|point| archive.window(point).map(|window| window.until)).collect();
    assert_eq!(ends, [Some(time(200)), None, Some(time(800))]);
}

#[test]
fn a_point_from_just_before_a_promotion_is_not_used() {
    let promoted = ResticSnapshot { hostname: "s2".into(), ..batch(1, 100, 5..=9, 290..=400) };
    let all = [batch(1, 100, 1..=4, 100..=290), promoted, point(1, 100), point(1, 300)];
    assert_eq!(chosen(&all, Some(350)).unwrap().0, time(100));
}

#[test]
fn the_user_chooses_between_clusters() {
    let (mut all, damage) = (history(), RepositoryDamage::default());
    all.extend([batch(2, 900, 1..=2, 900..=930), point(2, 900)]);
    assert_eq!(chosen(&all, Some(500)).unwrap().0, time(300));
    assert_eq!(chosen(&all, None).unwrap_err().details.len(), 2);
    assert_eq!(Archive::new(&all, &damage).choose("db/shop", None, Some("00000300")).unwrap().1, time(600));
}

#[test]
fn the_log_expires_with_its_points() {
    let (all, damage) = (history(), RepositoryDamage::default());
    let archive = Archive::new(&all, &damage);
    assert_eq!(archive.expired(&series(1), None), ["log-130"]);
    assert_eq!(archive.expired(&series(1), Some(time(300))), ["log-130", "log-200"]);
    assert!(archive.expired(&series(2), Some(time(900))).is_empty());
}

#[test]
fn a_chain_continues_only_where_the_repository_ends() {
    let (all, damage) = (history(), RepositoryDamage::default());
    let continues = |shipments| {
        Archive::new(&all, &damage).continues(&series(1), &LogStatus { since: time(100), shipments, ..LogStatus::default() })
    };
    assert_eq!([10, 11, 12, 13].map(continues), [false, true, true, false]);
}

#[test]
fn only_the_first_gaps_bring_a_run_forward() {
    let (mut status, mut due) = (Status { saved: Some(time(1)), ..Status::default() }, Vec::new());
    for at in 2..7 {
        let export = LogExport { cursor: "a".into(), until: time(at), continues: false, size: Bytes(0) };
        status.log = Some(after_shipment(&status.log.take().unwrap_or_default(), &export, time(at)));
        due.push(run_due(&status, time(1)).is_some());
    }
    assert_eq!(due, [true, true, true, true, false]);
    assert!(unusable(&status).is_some());
    assert!(unusable(&Status { saved: Some(time(7)), ..status }).is_none());
}
