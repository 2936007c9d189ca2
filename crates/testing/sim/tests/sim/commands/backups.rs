//! Tests backups that cannot save everything, and the commands that maintain a repository.

use super::harness::{Lab, TIMEOUT, block_on, eventually, fails, ok, up, with_tiny, words};
use api::{backup::Point, cluster::server::Liveness};
use serde_json::json;
use sim::stand_ins::backup_worker;
use std::{fs, path::PathBuf};

const REPOSITORY: &str = "/backups";

fn volume_dir(lab: &Lab, name: &str) -> PathBuf {
    lab.server("s1").layout.volumes().join(name)
}

/// Creates a volume on s1, with a file that has the volume's name as its content.
fn add_volume(lab: &Lab, name: &str) {
    ok(lab, &format!("volume add {name} --server s1"));
    eventually(TIMEOUT, "the volume exists", || volume_dir(lab, name).is_dir());
    fs::write(volume_dir(lab, name).join("index"), name).unwrap();
}

/// Creates the backup `daily`, which has no schedule.
fn add_backup(lab: &Lab, subject: &str) {
    let passphrase = lab.files().join("passphrase");
    fs::write(&passphrase, "correct horse battery").unwrap();
    ok(lab, &format!("backup add {subject} -n daily --paused --to {REPOSITORY} --passphrase-file {}", passphrase.display()));
}

fn points(lab: &Lab) -> Vec<Point> {
    lab.get(&words("backup points daily"))
}

fn point_ids(lab: &Lab) -> Vec<String> {
    points(lab).into_iter().map(|point| point.id).collect()
}

/// Saves the volume `pages` this many times, and returns the ids of the restore points.
fn save_pages(lab: &Lab, times: usize) -> Vec<String> {
    add_volume(lab, "pages");
    add_backup(lab, "volume/pages");
    (0..times).for_each(|_| drop(ok(lab, "backup run daily")));
    point_ids(lab)
}

#[track_caller]
fn assert_restores_pages(lab: &Lab, flags: &str) {
    ok(lab, &format!("backup restore daily --as back {flags}"));
    assert_eq!(fs::read_to_string(volume_dir(lab, "back").join("index")).unwrap(), "pages");
}

#[test]
fn a_share_that_is_down_does_not_keep_the_clusters_other_volumes_from_being_saved() {
    up(1, |lab| {
        add_volume(lab, "pages");
        // The simulation mounts no share.
        block_on(lab.cluster.send(http::Method::PUT, "/v1/shares/media", json!({"server": "s1", "path": "/srv/media"}))).unwrap();
        add_backup(lab, "cluster");
        fails(lab, "backup run daily", 1, "volume media on s1 is not saved");
        let point = points(lab).remove(0);
        assert!(!point.complete);
        fails(lab, "backup restore daily --only volume/pages --as back", 2, "is incomplete");
        fails(lab, &format!("backup restore daily --only volume/media --as back --point {}", point.id), 3, "has no volume/media");
        assert_restores_pages(lab, &format!("--only volume/pages --point {}", point.id));
    });
}

#[test]
fn a_container_is_saved_without_a_volume_that_has_vanished() {
    with_tiny(1, |lab| {
        ["pages", "media"].into_iter().for_each(|name| add_volume(lab, name));
        ok(lab, "run -d --name blog -v pages:/pages -v media:/media tiny -- /bin/sleep 600");
        add_backup(lab, "container/blog");
        ok(lab, "backup run daily");
        fs::remove_dir_all(volume_dir(lab, "media")).unwrap();
        fails(lab, "backup run daily", 1, "volume media on s1 is not saved");
        let all = points(lab);
        assert_eq!(all.iter().map(|point| (point.complete, point.held)).collect::<Vec<_>>(), [(true, true), (false, false)]);
        assert_restores_pages(lab, &format!("--only volume/pages --point {}", all[1].id));
    });
}

#[test]
fn points_are_removed_from_a_full_repository() {
    up(1, |lab| {
        let ids = save_pages(lab, 3);
        backup_worker::fill(REPOSITORY).unwrap();
        fails(lab, "backup run daily", 1, "no space left");
        fails(lab, &format!("backup forget daily {}", ids[2]), 4, "--force");
        let planned = lab.roost(&words(&format!("backup forget daily {} --dry-run", ids[1]))).assert_code(2);
        assert!(planned.stdout.contains(&format!("remove restore point {}", ids[1])), "{planned}");
        assert_eq!(point_ids(lab), ids);
        ok(lab, &format!("backup forget daily {}", ids[1]));
        assert_eq!(point_ids(lab), [ids[0].as_str(), ids[2].as_str()]);

        backup_worker::fill(REPOSITORY).unwrap();
        ok(lab, "backup set daily --keep 1");
        ok(lab, "backup prune daily");
        assert_eq!(point_ids(lab), [ids[2].as_str()]);
        ok(lab, "backup run daily");
        ok(lab, "backup list");
    });
}

#[test]
fn a_lock_is_removed_only_if_its_server_is_lost_or_on_request() {
    up(2, |lab| {
        save_pages(lab, 1);
        backup_worker::lock(REPOSITORY, "s2").unwrap();
        fails(lab, "backup prove daily", 1, "already locked by s2");
        lab.server("s2").power_off();
        eventually(TIMEOUT, "s2 is lost", || lab.server_views().iter().any(|view| view.liveness == Liveness::Lost));
        ok(lab, "backup prove daily");

        backup_worker::lock(REPOSITORY, "laptop").unwrap();
        fails(lab, "backup repair daily", 1, "already locked by laptop");
        ok(lab, "backup repair daily --unlock");
        ok(lab, "backup prove daily");
    });
}

#[test]
fn the_run_after_a_failed_check_repairs_the_repository() {
    up(1, |lab| {
        save_pages(lab, 1);
        backup_worker::damage(REPOSITORY).unwrap();
        fails(lab, "backup run daily", 1, "fails its check");
        let (lost, repaired) = (point_ids(lab).join(" "), ok(lab, "backup run daily"));
        assert!(repaired.stderr.contains(&format!("roost backup forget daily {lost}")), "{repaired}");
        assert_eq!(points(lab).iter().map(|point| point.damaged).collect::<Vec<_>>(), [true, true, false]);
        assert_restores_pages(lab, "");

        ok(lab, &format!("backup forget daily {lost}"));
        assert!(!ok(lab, "backup run daily").stderr.contains("damaged"));
    });
}
