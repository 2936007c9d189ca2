//! Tests what the `db` commands wait for and print, with the stand-in for MariaDB.

use super::harness::{Lab, TIMEOUT, eventually, fails, ok, up, words};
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

/// Returns the command that adds `db` on a server.
fn add_on(server: &str) -> String {
    ADD.replace("s1", server)
}

fn instance_on(lab: &Lab, server: &str) -> Instance {
    Instance::in_runtime(&lab.server(server).fakes.runtime).unwrap()
}

/// Deletes a database whose primary on `s2` has a row that its replica on `s1` lacks.
fn leave_two_volumes(lab: &Lab) {
    ok(lab, &format!("{} --replica s1", add_on("s2")));
    instance_on(lab, "s1").disconnect().unwrap();
    instance_on(lab, "s2").insert("newest").unwrap();
    ok(lab, "db delete db");
    eventually(TIMEOUT * 6, "the containers are gone", || lab.pods("s1").is_empty() && lab.pods("s2").is_empty());
}

#[test]
fn a_new_instance_gets_the_data_of_the_last_primary() {
    with_image(3, |lab| {
        leave_two_volumes(lab);
        for flags in ["", " --replica s2"] {
            fails(lab, &format!("{ADD}{flags}"), 4, "the newest data of an earlier db is on s2");
        }
        fails(lab, &add_on("s3"), 4, "the data of an earlier db is on s2:");
        assert_eq!(ok(lab, "db list -q").stdout, "");
        ok(lab, &add_on("s2"));
        assert_eq!(instance_on(lab, "s2").data().unwrap().rows, ["newest"]);
        assert!(lab.cluster.store.keys("deleted/db/").is_empty());
        let planned = lab.roost(&words("db replica db s1 --dry-run")).assert_code(2);
        assert!(planned.to_string().contains("s1 has earlier data in volume db.db"), "{planned}");
    });
}

#[test]
fn the_published_ports_of_a_database_must_be_free_on_its_replicas_server() {
    with_image(3, |lab| {
        assert_says(lab, &format!("{ADD} --replica s2 --failover auto"), 0, "");
        lab.ok(&words("run -d --name s2:other -p 3306:80 mariadb"));
        fails(lab, "publish db 3306", 4, "taken on s2 by container other");
        lab.ok(&words("publish db 3307:3306"));
        fails(lab, "run -d --name s2:late -p 3307:80 mariadb", 4, "taken on s2 by the replica of db db");
        lab.ok(&words("run -d --name s3:late -p 3307:80 mariadb"));
    });
}

#[test]
fn a_change_waits_for_a_synchronous_replica_and_warns_without_one() {
    with_image(3, |lab| {
        assert_says(lab, &format!("{ADD} --replica s2 --failover auto"), 0, "");
        assert!(ok(lab, "db list").stdout.contains("auto (synchronous)"));
        assert_says(lab, "db set db --failover manual", 0, "");
        assert_says(lab, "db set db --failover auto", 0, "");
        assert!(ok(lab, "db list").stdout.contains("auto (synchronous)"));
        assert_says(lab, "db replica db s3", 0, "");
        assert!(ok(lab, "db list").stdout.contains("auto (synchronous)"));
        assert_says(lab, "db set db --failover manual", 0, "");
        instance_on(lab, "s3").disconnect().unwrap();
        assert_says(lab, "db set db --failover auto", 0, "the replica of db db is not synchronous yet");
    });
}

#[test]
fn a_switch_needs_automatic_failover() {
    with_image(2, |lab| {
        assert_says(lab, ADD, 0, "");
        fails(lab, "db switch db", 4, "db has no synchronous replica");
        assert_says(lab, "db set db --failover auto", 0, "restarting db");
        fails(lab, "db replica db none", 4, "needs its replica for automatic fail-over");
        fails(lab, "db set db rpl_semi_sync_master_timeout=1", 2, "a fail-over could lose commits");
        eventually(TIMEOUT * 6, "the replica is synchronous", || lab.roost(&words("db switch db --dry-run")).code == 2);
        for line in ["db list", "db show db"] {
            assert!(ok(lab, line).stdout.contains("auto (synchronous)"), "{line}");
        }
        assert_says(lab, "db switch db", 0, "db running on s2, replica on s1");
    });
}

#[test]
fn a_new_instance_follows_a_promotion() {
    with_image(2, |lab| {
        for line in [format!("{ADD} --replica s2").as_str(), "db stop db", "db promote db"] {
            assert_says(lab, line, 0, "");
        }
        instance_on(lab, "s2").insert("newest").unwrap();
        ok(lab, "db delete db");
        fails(lab, &format!("{ADD} --replica s2"), 4, "the newest data of an earlier db is on s2");
        assert_says(lab, &format!("{} --replica s1", add_on("s2")), 0, "s1 has earlier data in volume db.db");
        assert_eq!(instance_on(lab, "s2").data().unwrap().rows, ["newest"]);
    });
}

#[test]
fn the_copy_of_a_replica_is_used_once_the_newest_data_is_deleted() {
    with_image(2, |lab| {
        leave_two_volumes(lab);
        fails(lab, ADD, 4, "roost volume delete db.db --server s2");
        ok(lab, "volume delete db.db --server s2");
        assert_eq!(lab.cluster.store.keys("deleted/db/"), ["deleted/db/db/replica/s1"]);
        assert_says(lab, ADD, 0, "db takes over the mysql data");
    });
}

#[test]
fn the_copy_of_a_replica_is_used_only_once_the_lost_server_of_the_primary_is_removed() {
    with_image(2, |lab| {
        leave_two_volumes(lab);
        lab.server("s2").power_off();
        let dry_run = format!("{ADD} --dry-run");
        eventually(TIMEOUT * 6, "the server is lost", || lab.roost(&words(&dry_run)).stderr.contains("s2 does not answer"));
        fails(lab, ADD, 4, "roost server delete s2");
        ok(lab, "server delete s2 --force");
        assert_says(lab, ADD, 0, "db takes over the mysql data");
    });
}

#[test]
fn autopilot_puts_a_new_instance_on_the_newest_data() {
    with_image(2, |lab| {
        lab.import("tiny");
        ok(lab, "db add mysql s2 app app -n blog-db --image mariadb --replica s1");
        instance_on(lab, "s2").insert("newest").unwrap();
        ok(lab, "db delete blog-db");
        assert_says(lab, "autopilot tiny -n blog --port 80 -y --database mysql --database-image mariadb --backup-to none", 0, "");
        assert_eq!(instance_on(lab, "s2").data().unwrap().rows, ["newest"]);
    });
}

#[test]
fn a_new_instance_keeps_the_users_of_its_data() {
    with_image(1, |lab| {
        for line in [ADD, "db grant db bob blog -p other", "db delete db"] {
            ok(lab, line);
        }
        assert_says(lab, &ADD.replace(" -p secret", ""), 0, "db keeps its earlier users: ann, bob");
        assert_eq!(ok(lab, "db show db --password").stdout, "secret");
        assert!(primary(lab).users_sql().contains("GRANT ALL ON `blog`.* TO `bob`"));
    });
}

#[test]
fn a_dropped_database_returns_from_the_trash() {
    with_image(1, |lab| {
        ok(lab, ADD);
        primary(lab).insert("before").unwrap();
        ok(lab, "db drop db shop -y");
        // The stand-in has one table for all databases, which a restore replaces.
        primary(lab).insert("after").unwrap();
        ok(lab, "db grant db bob shop");
        fails(lab, "trash restore db/shop", 4, "db has a database shop already");
        fails(lab, "trash restore db/shop --as a`b", 2, "is not a name for a database");
        ok(lab, "db drop db shop -y --no-trash");
        lab.roost(&words("trash restore db/shop --dry-run")).assert_code(2);
        assert_eq!(primary(lab).data().unwrap().rows, ["before", "after"]);

        ok(lab, "trash restore db/shop");
        assert_eq!(primary(lab).data().unwrap().rows, ["before"]);
        let has_rights = |user| primary(lab).users_sql().contains(&format!("GRANT ALL ON `shop`.* TO `{user}`"));
        assert_eq!(["ann", "bob"].map(has_rights), [true, false]);
        assert_eq!(ok(lab, "trash list -q").stdout, "");
    });
}

#[test]
fn a_restore_keeps_the_data_that_it_replaces() {
    with_image(1, |lab| {
        ok(lab, ADD);
        primary(lab).insert("early").unwrap();
        let file = lab.files().join("shop.sql").display().to_string();
        ok(lab, &format!("db backup db -f {file}"));
        for flag in ["", " --no-trash"] {
            primary(lab).insert("late").unwrap();
            ok(lab, &format!("db restore db -f {file} -y{flag}"));
            assert_eq!(primary(lab).data().unwrap().rows, ["early"]);
        }
        // The stand-in has one table for all databases.
        ok(lab, "trash restore db/shop --as earlier");
        assert_eq!(primary(lab).data().unwrap().rows, ["early", "late"]);
        assert_eq!(ok(lab, "trash list -q").stdout, "");
    });
}

#[test]
fn a_database_is_not_dropped_if_its_dump_fails() {
    with_image(1, |lab| {
        ok(lab, ADD);
        std::fs::remove_dir_all(primary(lab).volume().join("mysql")).unwrap();
        assert_says(lab, "db drop db shop -y", 1, "--no-trash");
        assert_eq!([primary(lab).statements(), ok(lab, "trash list -q").stdout], ["", ""]);
    });
}

#[test]
fn a_locked_table_does_not_hold_up_a_restore_or_a_deletion_for_ever() {
    with_image(1, |lab| {
        ok(lab, ADD);
        let file = lab.files().join("shop.sql").display().to_string();
        ok(lab, &format!("db backup db -f {file}"));
        primary(lab).lock_table().unwrap();
        for (line, code) in [("db drop db shop -y".to_owned(), 1), (format!("db restore db -f {file} -y"), 0)] {
            let out = lab.command(&words(&line)).start().wait(std::time::Duration::from_secs(180)).assert_code(code);
            assert!(out.stderr.contains("a session has locked a table"), "{out}");
        }
        assert_eq!(ok(lab, "trash list -q").stdout, "");
    });
}
