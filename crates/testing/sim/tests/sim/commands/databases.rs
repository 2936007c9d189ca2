//! Tests what the `db` commands wait for and print, with the stand-in for MariaDB.

use super::harness::{Lab, TIMEOUT, eventually, up, words};
use api::image::ImageRecord;
use sim::stand_ins::database::{Engine, Instance};
use std::time::Duration;

pub const ADD: &str = "db add mysql s1 ann shop -n db -p secret --image mariadb";

pub fn with_image(servers: u8, body: impl FnOnce(&Lab) + Send + 'static) {
    up(servers, |lab| {
        lab.import("mariadb");
        let images: Vec<ImageRecord> = super::harness::block_on(lab.cluster.root.get(api::path::IMAGES)).unwrap();
        Engine { version: 10, crashes: false }.install(&images[0].digest).unwrap();
        body(lab);
    });
}

fn primary(lab: &Lab) -> Instance {
    Instance::in_runtime(&lab.server("s1").fakes.runtime).unwrap()
}

#[track_caller]
fn assert_says(lab: &Lab, line: &str, code: i32, expected: &str) {
    let out = lab.command(&words(line)).start().wait(TIMEOUT * 6).assert_code(code);
    assert!(out.stderr.contains(expected), "{out}");
}

#[test]
fn the_commands_report_the_verdict_on_settings() {
    with_image(1, |lab| {
        assert_says(lab, &format!("{ADD} --set refused=1"), 7, "db refuses these settings, and runs without them");
        assert!(!lab.ok(&words("db settings db")).stdout.contains("refused"));
        for _ in 0..2 {
            assert_says(lab, "db set db kept=1", 0, "db runs with the change, without a restart");
        }
        assert_says(lab, "db set db fixed=1", 0, "  restarting db, because the engine cannot apply this change while it runs");
        assert_says(lab, "db set db refused=1", 7, "unknown variable 'refused'");
        lab.ok(&words("db stop db"));
        assert_says(lab, "db set db refused=1", 0, "db is stopped: it checks and uses the change when it starts");
        assert_says(lab, "db start db", 7, "db refuses its settings, and runs with the last good ones");
        lab.ok(&words("db grant db ann shop"));
        assert_says(lab, "db set db --unset refused", 0, "db runs with the change");
        assert_eq!(primary(lab).settings(), "fixed=1\nkept=1\n");
    });
}

#[test]
fn a_change_of_users_waits_for_a_slow_instance_or_fails() {
    with_image(1, |lab| {
        lab.ok(&words(ADD));
        let has_bob = || primary(lab).users_sql().contains("bob");
        primary(lab).set_apply_time(Duration::from_secs(12)).unwrap();
        assert_says(lab, "db grant db bob shop", 0, "the password of bob is shown once");
        assert!(has_bob());
        assert_says(lab, "db revoke db bob", 0, "");
        assert!(!has_bob());
        // The agent gives up on the script after 30 s. The second command changes nothing, and must fail too.
        primary(lab).set_apply_time(Duration::from_secs(40)).unwrap();
        for _ in 0..2 {
            assert_says(lab, "db grant db bob shop", 1, "the change is kept");
        }
        primary(lab).set_apply_time(Duration::ZERO).unwrap();
        eventually(TIMEOUT * 6, "the change takes effect", has_bob);
    });
}

#[test]
fn a_change_of_users_fails_if_only_the_replica_answers() {
    with_image(2, |lab| {
        lab.ok(&words("db add mysql s2 ann shop -n db -p secret --image mariadb --replica s1"));
        lab.server("s2").power_off();
        assert_says(lab, "db revoke db ann", 8, "the server of db does not answer: the change is kept");
    });
}

#[test]
fn a_database_with_an_encoding_is_created_only_for_a_valid_grant() {
    with_image(1, |lab| {
        lab.ok(&words(ADD));
        assert_says(lab, "db grant db root old --encoding latin1", 2, "root is reserved");
        assert_says(lab, "db grant db ann a`b --encoding latin1", 2, "is not a name for a database");
        assert_says(lab, "db grant db ann old --encoding a;b", 2, "is not the name of a locale or an encoding");
        assert_eq!(lab.roost(&words("db grant db ann old --encoding latin1 --dry-run")).assert_code(2).stdout, "change db db\n");
        assert_eq!(primary(lab).statements(), "");
        lab.ok(&words("db grant db ann old --encoding latin1"));
        assert!(primary(lab).users_sql().contains("GRANT ALL ON `old`.* TO `ann`"));
        lab.ok(&words("db drop db old -y"));
        assert_eq!(primary(lab).statements(), "CREATE DATABASE `old` CHARACTER SET latin1\nDROP DATABASE old\n");
        assert!(!primary(lab).users_sql().contains("`old`"));
    });
}

#[test]
fn a_new_instance_must_not_miss_the_data_of_an_earlier_one() {
    with_image(2, |lab| {
        lab.ok(&words(ADD));
        lab.ok(&words("db delete db"));
        assert_says(lab, &ADD.replace("s1", "s2"), 4, "the data of an earlier db is on s1");
        assert_says(lab, ADD, 0, "  db takes over the mysql data in volume db.db");
    });
}
