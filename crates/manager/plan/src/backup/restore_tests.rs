//! Tests the choice of a restore point, the advice that comes with it, and the tags that both depend on.

use super::{
    advice::{self, Advice},
    choice::{Reader, Request},
    consolidate::ServerContents,
    lineage::{self, PromotionResult, Promotions, Writer},
    retention::Retention,
};
use api::{
    Bytes, ClusterState, Name, Result, Timestamp,
    backup::{BackupRestore, Loss, Point, ResticSnapshot, Series, Status, Subject, VolumeStats, contents::Contents},
    resource::{Backup, Record, Spec},
};
use std::sync::Arc;

const DB: &str = "db/shop";
const VOLUME: &str = "shop.db";
/// When the backup was added.
const CREATED: Timestamp = Timestamp(15);

fn name(text: &str) -> Name {
    Name::parse("test", text).unwrap()
}

fn series(cluster: u64, subject: &str) -> Series {
    Series { cluster: Timestamp(cluster), backup: subject.replace('/', "-"), subject: subject.to_owned() }
}

/// Returns a complete restore point with the database's volume. Its id is its time.
fn saved(series: &Series, time: u64, server: &str, size: u64) -> ResticSnapshot {
    let stats = VolumeStats { name: VOLUME.into(), size: Bytes(size), digest: time.to_string(), ..VolumeStats::default() };
    let tags = [series.tags(Timestamp(time)), vec![Point::closing_tag(1)], VolumeStats::tags(&[stats])].concat();
    ResticSnapshot { id: format!("{time:08}"), hostname: server.to_owned(), tags }
}

/// Adds a restore point with the tags that a run gives it.
fn run(all: &mut Vec<ResticSnapshot>, mut new: ResticSnapshot, databases: &[Promotions], is_settled: bool) {
    let (_, own) = new.run().unwrap();
    new.tags.extend(lineage::tags(all, Writer { series: &own, created: CREATED, is_settled }, databases));
    all.push(new);
}

fn request<'a>(snapshots: &'a [ResticSnapshot], series: &'a Series, status: &'a Status) -> Request<'a> {
    let backup = Some(Reader { series, status, created: CREATED });
    Request { snapshots, subject: DB, id: None, backup, now: Timestamp(100), command: "restore" }
}

fn choose(snapshots: &[ResticSnapshot], id: Option<&str>, last_saved: Option<u64>) -> Result<u64> {
    let (own, status) = (series(2, DB), Status { saved: last_saved.map(Timestamp), ..Status::default() });
    Request { id, ..request(snapshots, &own, &status) }.choose().map(|point| point.time.0)
}

fn state_with(backups: &[(&str, &str)]) -> ClusterState {
    let mut state = ClusterState::default();
    for (subject, to) in backups {
        let spec = Spec::Backup(Backup::new(subject.parse().unwrap(), (*to).to_owned()));
        let (name, created) = (name(&subject.replace('/', "-")), Timestamp(1));
        state.records.insert(Arc::new(Record {
            name,
            generation: 1,
            created,
            changed: created,
            spec,
            image_changed: None,
            history: Vec::new(),
        }));
    }
    state
}

#[test]
fn a_new_clusters_first_point_does_not_hide_those_of_the_old_cluster() {
    let mut all = vec![saved(&series(1, DB), 10, "s1", 900), saved(&series(1, DB), 11, "s1", 975)];
    assert_eq!(choose(&all, None, None).unwrap(), 11);
    run(&mut all, saved(&series(2, DB), 20, "s1", 1), &[], false);
    let details = choose(&all, None, Some(20)).unwrap_err().details;
    assert_eq!(details.len(), 2);
    assert!(details[0].ends_with("(this cluster): restore --point 00000020"), "{details:?}");
    assert!(details[1].ends_with("(another cluster): restore --point 00000011"), "{details:?}");
    assert_eq!(choose(&all, Some("00000011"), Some(20)).unwrap(), 11);

    run(&mut all, saved(&series(2, DB), 21, "s1", 975), &[], true);
    run(&mut all, saved(&series(2, DB), 22, "s1", 980), &[], false);
    assert_eq!(choose(&all, None, Some(22)).unwrap(), 22);
}

#[test]
fn a_backup_that_is_no_longer_new_takes_its_own_point_and_names_the_other_clusters() {
    let (own, status) = (series(2, DB), Status::default());
    let all = [saved(&series(1, DB), 10, "s1", 975), saved(&own, 20, "s1", 1)];
    let later = Request { now: Timestamp(31 * 86_400_000), ..request(&all, &own, &status) };
    let point = later.choose().unwrap();
    assert_eq!(point.time, Timestamp(20));
    assert!(later.warning(&point).unwrap().ends_with("use --point 00000010"));
    assert_eq!(Request { id: Some("00000020"), ..later }.warning(&point), None);
}

#[test]
fn a_second_deployments_first_point_does_not_hide_those_of_the_first() {
    let (own, spec) = (series(2, DB), Backup::new(Subject::Cluster, "/b".into()));
    let mut all = vec![saved(&own, 10, "s1", 975)];
    all[0].tags.push(lineage::settled_tag(Timestamp(1)));
    run(&mut all, saved(&own, 20, "s1", 0), &[], false);
    let held = Retention { series: &own, spec: &spec, status: &Status::default(), now: Timestamp(100) }.apply(&all).held;
    let status = Status { held, ..Status::default() };
    let details = request(&all, &own, &status).choose().unwrap_err().details;
    assert_eq!(details.len(), 2);
    assert!(details[1].ends_with("(before the backup was added again): restore --point 00000010"), "{details:?}");
    assert_eq!(choose(&all, None, None).unwrap(), 20, "the hold was released");

    run(&mut all, saved(&own, 21, "s1", 975), &[], true);
    assert_eq!(request(&all, &own, &status).choose().unwrap().time, Timestamp(21));
}

#[test]
fn an_older_point_is_not_taken_for_one_that_is_missing() {
    let all = [saved(&series(2, DB), 10, "s1", 226), saved(&series(2, DB), 900, "s1", 226)];
    assert_eq!(choose(&all, None, Some(10)).unwrap(), 10);
    assert_eq!(choose(&all, None, Some(900)).unwrap(), 10, "a point from the future is not the newest");
    assert!(choose(&all, None, Some(20)).unwrap_err().message.contains("is not in the repository"));
}

/// Returns the losses that are found when `s1` saves at time 10, and `s2` saves `size` bytes at times 20 and 21.
fn losses_after(promotions: &[(u64, &str, bool)], created: u64, size: u64) -> Vec<Loss> {
    let result = |from: &str, lossless: bool| Some(PromotionResult { from: name(from), lossless });
    let finished = promotions.iter().map(|&(at, from, lossless)| (Timestamp(at), result(from, lossless))).collect();
    let (own, databases) = (series(2, DB), [Promotions { volume: VOLUME.into(), created: Timestamp(created), finished }]);
    let mut all = vec![saved(&own, 10, "s1", 226)];
    run(&mut all, saved(&own, 20, "s2", size), &databases, false);
    run(&mut all, saved(&own, 21, "s2", size), &[], false);
    // The first point after the promotion may expire before the last one of the former primary.
    all.remove(1);
    let (spec, status) = (Backup::new(Subject::Cluster, "/b".into()), Status::default());
    let expiry = Retention { series: &own, spec: &spec, status: &status, now: Timestamp(100) }.apply(&all);
    expiry.held.iter().map(|hold| hold.loss).collect()
}

#[test]
fn only_a_lossless_promotion_continues_the_data_of_the_former_primary() {
    assert!(losses_after(&[(15, "s1", true)], 1, 975).is_empty());
    assert!(losses_after(&[(5, "s2", false), (15, "s1", true)], 1, 975).is_empty());
    assert_eq!(losses_after(&[(15, "s1", true)], 1, 0), [Loss::Emptied]);
    assert_eq!(losses_after(&[(15, "s1", true)], 16, 975), [Loss::Replaced], "the database was created again");
    assert_eq!(losses_after(&[], 1, 975), [Loss::Replaced]);
    assert_eq!(losses_after(&[(15, "s3", true)], 1, 975), [Loss::Replaced]);
    assert_eq!(losses_after(&[(15, "s1", true), (16, "s3", false)], 1, 975), [Loss::Replaced]);
}

#[test]
fn an_older_point_is_named_with_what_it_lacks() {
    let all = [saved(&series(1, DB), 10, "s1", 226), saved(&series(1, DB), 20, "s2", 975)];
    let (state, points) = (ClusterState::default(), Point::from_snapshots(&all));
    let advice = Advice { state: &state, repository: "/b", snapshots: &all, point: &points[1] };
    let notes = advice.earlier_data(&[VOLUME], None);
    assert!(notes[0].contains("lacks everything that was written later") && !notes[0].contains("lost data"), "{notes:?}");
    assert!(advice.earlier_data(&["other"], None).is_empty());
}

#[test]
fn a_clusters_restore_names_newer_backups_of_the_restored_servers() {
    let runs = [(1, "cluster", 10), (1, "volume/old", 9), (1, DB, 11), (1, DB, 12), (1, "job/web", 13), (2, "job/other", 14)];
    let all = runs.map(|(cluster, subject, time)| saved(&series(cluster, subject), time, "s1", 5));
    let (state, points) = (state_with(&[(DB, "/b/"), ("volume/far", "/far")]), Point::from_snapshots(&all));
    let advice = Advice { state: &state, repository: "/b", snapshots: &all, point: &points[1] };
    let endings = [
        "run: roost backup restore db-shop --replace --point 00000012",
        "--name point-00000013 --paused --to /b && roost backup restore point-00000013 --replace --point 00000013",
        "roost backup restore volume-far --replace",
    ];
    let notes = advice.for_cluster(None);
    assert!(notes.len() == 3 && notes.iter().zip(endings).all(|(note, end)| note.ends_with(end)), "{notes:?}");
    let other_server = ServerContents::from([(name("s2"), Contents::default())]);
    assert!(advice.for_cluster(Some(&other_server)).is_empty());
}

#[test]
fn an_objects_restore_names_newer_points_in_any_repository() {
    let all = [saved(&series(1, DB), 10, "s1", 5), saved(&series(1, "cluster"), 11, "s1", 5)];
    let state = state_with(&[("cluster", "/b"), ("volume/far", "/far"), (DB, "/far")]);
    let (points, subject) = (Point::from_snapshots(&all), Subject::Db(name("shop")));
    let advice = Advice { state: &state, repository: "/b", snapshots: &all, point: &points[0] };
    let notes = advice.for_object(&subject, &[VOLUME], &|_| Some(Timestamp(12)));
    assert_eq!(notes.len(), 2, "{notes:?}");
    assert!(notes[0].ends_with("roost backup restore cluster --only db/shop --replace --point 00000011"), "{notes:?}");
    assert!(notes[1].ends_with("roost backup restore db-shop --replace"), "{notes:?}");
    let newest = Advice { point: &points[1], ..advice };
    assert!(newest.for_object(&subject, &[VOLUME], &|_| Some(Timestamp(10))).is_empty());
}

#[test]
fn a_repeated_command_keeps_its_flags() {
    let asked = BackupRestore { path: Some("it's here".into()), replace: true, ..BackupRestore::default() };
    let line = advice::command(&ClusterState::default(), &name("blog"), &asked);
    assert_eq!(line, r"roost backup restore blog --path 'it'\''s here' --replace");
}

#[test]
fn a_damaged_point_is_restored_only_on_request() {
    let own = series(2, DB);
    let all = [saved(&own, 20, "s1", 900), saved(&own, 21, "s1", 900)];
    let damage = api::backup::RepositoryDamage { snapshots: ["00000021".to_owned()].into(), ..Default::default() };
    let status = Status { damage: Some(damage), ..Status::default() };
    let details = request(&all, &own, &status).choose().unwrap_err().details;
    assert_eq!(details.len(), 2);
    assert!(details[0].contains(", damaged") && details[1].ends_with("restore --point 00000020"), "{details:?}");
    assert_eq!(Request { id: Some("00000021"), ..request(&all, &own, &status) }.choose().unwrap().time, Timestamp(21));
}
