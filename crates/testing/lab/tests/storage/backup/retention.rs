//! Tests retention by age, and restore points that are protected from expiry because a volume has since lost its data.

use super::{
    RESTIC, assert_prints, backup_view, repository, restore_points, retry_until_ok, run_idle, sh, wait_for_content,
    wait_for_volumes,
};
use crate::{ok, script, volume_dir};
use api::{Timestamp, backup::Loss};
use lab::{Lab, Output};
use std::{collections::BTreeSet, fs};

fn holds(lab: &Lab, backup: &str) -> Vec<(String, Loss)> {
    backup_view(lab, backup).status.held.into_iter().map(|hold| (hold.volume, hold.loss)).collect()
}

#[test]
fn the_last_point_with_data_outlives_an_emptied_or_replaced_volume() {
    let lab = &Lab::with_tiny(1);
    let mounts = "-v marks:/marks -v orders:/orders -v notes:/notes";
    run_idle(lab, "shop", mounts, "touch /marks/paid; echo 4711 > /orders/all; echo first > /notes/today");
    wait_for_volumes(lab, 3);
    assert!(
        !assert_prints(lab, &format!("backup add shop --keep 1 --prove-every 1d --to {}", repository(lab)), &[])
            .contains("warning")
    );
    script(lab, "exec shop", "echo 4712 >> /orders/all");
    ok(lab, "backup run shop");
    let last = restore_points(lab, "shop").pop().unwrap().id;

    // One volume is emptied, one is replaced by another with more data, and one is only edited.
    retry_until_ok(lab, &["rm -f shop", "volume delete orders"]);
    run_idle(lab, "shop", mounts, "rm /marks/paid; echo a-new-and-longer-file > /orders/all; echo 2 > /notes/today");
    wait_for_volumes(lab, 3);
    ok(lab, "backup run shop");
    assert_prints(lab, "backup run shop", &["volume marks on s1 lost all", "volume orders on s1 was replaced", &last]);
    assert_eq!(holds(lab, "shop"), [("marks".to_owned(), Loss::Emptied), ("orders".to_owned(), Loss::Replaced)]);
    assert_eq!(restore_points(lab, "shop").iter().map(|point| point.held).collect::<Vec<_>>(), [false, true, false]);
    let list = ok(lab, "backup list");
    assert!(list.stdout.contains(" holding ") && list.stderr.contains("roost backup release shop"), "{list}");
    assert!(ok(lab, "metrics").stdout.contains("roost_backup_held_points{name=\"shop\"} 1"));
    assert_prints(lab, "backup restore shop --only volume/orders --as newest", &[&format!("use --point {last}")]);
    ok(lab, &format!("backup restore shop --point {last} --path /orders/all --replace"));
    wait_for_content(lab, "shop", "/orders/all", "4711\n4712\n");

    assert_prints(lab, "backup release shop", &[&last]);
    assert!(!assert_prints(lab, "backup run shop", &[]).contains("warning"));
    assert!(restore_points(lab, "shop").iter().all(|point| point.id != last));
}

/// The times of simulated earlier backups. They cross week, month and year boundaries.
const TIMES: [&str; 8] = [
    "2020-10-05 08:00:00",
    "2020-11-30 23:59:00",
    "2020-12-20 12:00:00",
    "2020-12-27 23:59:00",
    "2020-12-31 10:00:00",
    "2021-01-03 09:00:00",
    "2021-01-04 00:01:00",
    "2021-01-04 18:00:00",
];

fn snapshot_ids(out: &Output, pointer: &str) -> BTreeSet<String> {
    let json: serde_json::Value = serde_json::from_str(&out.stdout).unwrap();
    json.pointer(pointer).unwrap().as_array().unwrap().iter().map(|one| one["short_id"].as_str().unwrap().to_owned()).collect()
}

#[test]
fn points_of_an_earlier_release_expire_as_restic_would_expire_them_and_are_held_too() {
    let lab = &Lab::with_tiny(1);
    run_idle(lab, "user", "-v data:/data", "echo old > /data/file");
    wait_for_volumes(lab, 1);
    ok(lab, &format!("backup add data --keep 1 --prove-every 1d --to {}", repository(lab)));
    let first = restore_points(lab, "data").remove(0);
    // Save restic snapshots in the format of earlier releases, which wrote only these tags.
    let mut lines = vec![format!("{RESTIC} restore latest --target copy")];
    for time in TIMES {
        let tags = first.series.tags(Timestamp::parse(&format!("{time}Z")).unwrap()).join(",");
        let save = format!("backup --host s1 --time '{time}' --tag {tags},roost.parts=1,roost.size=4 .");
        lines.push(format!("(cd copy; TZ=UTC restic --no-cache --quiet -r ../repository -p ../passphrase {save})"));
    }
    let policy = "--keep-daily 2 --keep-weekly 4 --keep-monthly 4";
    sh(lab, "s1", &lines.join("\n"));
    let forget = format!("TZ=UTC {RESTIC} forget --dry-run --json --group-by host --keep-last 1 {policy}");
    let expected = snapshot_ids(&sh(lab, "s1", &forget), "/0/keep");
    ok(lab, &format!("backup set data {policy}"));
    assert!(ok(lab, "backup list").stdout.contains(" 1+2d+4w+4m "));
    ok(lab, "backup run data");
    let mut kept = restore_points(lab, "data");
    let newest = kept.pop().unwrap();
    assert_eq!(kept.iter().map(|point| point.id.clone()).collect::<BTreeSet<_>>(), expected);
    assert_eq!(kept.len(), 6);

    // Make restic forget the restore points with the current tag format, so that only old-format snapshots still have the data.
    sh(lab, "s1", &format!("{RESTIC} forget {} {}", first.id, newest.id));
    fs::remove_file(volume_dir(lab, "s1", "data").join("file")).unwrap();
    ok(lab, "backup set data --keep-daily 0 --keep-weekly 0 --keep-monthly 0");
    assert_prints(lab, "backup run data", &["volume data on s1 lost all", &kept[4].id]);
    assert_eq!(restore_points(lab, "data").iter().map(|point| point.held).collect::<Vec<_>>(), [true, false]);
}
