//! Tests the entries of deleted pools in the trash.

use super::harness::{Lab, advance, block_on, fails, ok, up, words};
use api::{
    resource::{Record, RecordView},
    trash::{TrashEntry, TrashKind},
};
use http::Method;
use serde_json::{Value, json};
use std::time::Duration;

/// Creates a pool through the API, because the command would wait for it to be mounted.
fn add_pool(lab: &Lab, name: &str, path: &str) -> Record {
    let parts = ["s1", "s2"].map(|server| json!({"server": server, "path": path}));
    let spec = json!({"type": "moosefs", "replicas": 2, "parts": parts});
    let _: Value = block_on(lab.cluster.send(Method::PUT, &format!("/v1/pools/{name}"), spec)).unwrap();
    record(lab, name)
}

fn record(lab: &Lab, name: &str) -> Record {
    lab.get::<RecordView>(&["pool", "show", name]).record
}

fn entries(lab: &Lab) -> Vec<TrashEntry> {
    lab.get(&["trash", "list"])
}

#[test]
fn a_deleted_pool_returns_as_it_was_once_its_name_and_directories_are_free() {
    up(2, |lab| {
        let before = add_pool(lab, "tank", "/srv/tank");
        ok(lab, "pool delete tank");
        let entry = entries(lab).remove(0);
        assert_eq!((entry.kind, entry.name.as_str(), &entry.server), (TrashKind::Pool, "tank", &None));
        let restore = format!("trash restore {}", entry.id);
        fails(lab, "trash restore tank --as other", 2, "leave out --as");
        add_pool(lab, "tank", "/srv/second");
        fails(lab, &restore, 4, "pool tank exists already");
        ok(lab, "pool delete tank");
        add_pool(lab, "inner", "/srv/tank/inner");
        fails(lab, &restore, 4, "which belongs to inner");
        ok(lab, "pool delete inner");
        // This pool stays, so the restore shows that it has got other ports.
        add_pool(lab, "other", "/srv/other");
        lab.roost(&words(&format!("{restore} --dry-run"))).assert_code(2);
        ok(lab, &restore);
        let after = record(lab, "tank");
        assert!(after.changed > before.changed);
        assert_eq!((after.created, after.spec), (before.created, before.spec));
        assert!(entries(lab).iter().all(|left| left.id != entry.id));
    });
}

#[test]
fn a_pool_returns_without_the_part_of_a_lost_server() {
    up(2, |lab| {
        add_pool(lab, "tank", "/srv/tank");
        ok(lab, "pool delete tank");
        let id = entries(lab).remove(0).id;
        lab.server("s2").power_off();
        advance(Duration::from_secs(60));
        let said = ok(lab, &format!("trash restore {id}")).stderr;
        assert!(said.contains("the part s2:/srv/tank may stay down: server s2 is down"), "{said}");
        assert_eq!(record(lab, "tank").name.as_str(), "tank");
    });
}

#[test]
fn a_pools_entry_is_for_administrators_and_follows_the_settings() {
    up(2, |lab| {
        for name in ["emptied", "expired"] {
            add_pool(lab, name, &format!("/srv/{name}"));
            ok(lab, &format!("pool delete {name}"));
        }
        for line in ["project add shop", "user add alice", "user grant alice deployer --project default"] {
            ok(lab, line);
        }
        fails(lab, "--project shop trash restore emptied", 3, "no entry");
        lab.laptop("context add").stdin(ok(lab, "token create --user alice --link").stdout).run().assert_code(0);
        lab.laptop("trash restore emptied").run().assert_code(5);
        lab.laptop("trash empty emptied -y").run().assert_code(5);
        lab.laptop("trash empty -y").run().assert_code(0);
        assert_eq!(entries(lab).len(), 2);
        assert!(lab.roost(&words("trash empty emptied --dry-run")).stdout.contains("its files stay"));
        ok(lab, "trash empty emptied -y");
        assert_eq!(entries(lab).len(), 1);
        ok(lab, "trash settings --off --keep 1m");
        advance(Duration::from_secs(75));
        add_pool(lab, "final", "/srv/final");
        ok(lab, "pool delete final");
        assert_eq!(entries(lab), []);
    });
}
