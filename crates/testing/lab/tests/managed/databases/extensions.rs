//! Tests pgvector and PostGIS from Debian's packages, as a user without special rights.

use crate::{Login, TIMEOUT, assert_rejected, cluster, ok, words};
use lab::Lab;

const NEAREST: &str = "SELECT id FROM items ORDER BY place <-> '[3,3]' LIMIT 1";
const DISTANCE: &str = "SELECT ST_Distance('POINT(0 0)'::geometry, 'POINT(3 4)'::geometry)";

/// Runs a command that builds an image.
#[track_caller]
fn build(lab: &Lab, line: &str) {
    lab.command(&words(line)).timeout(TIMEOUT * 10).run().assert_code(0);
}

#[test]
#[ignore = "long: builds two images of PostgreSQL from packages"]
fn extensions_reach_every_database_and_outlast_their_instance() {
    let lab = &cluster(1, &["postgresql"]);
    build(lab, "db add postgresql s1 ann shop -n db -p secret --extension pgvector");
    let ann = Login { engine: "postgresql", instance: "db", user: "ann", password: "secret", database: "shop" };
    ann.query(lab, "s1", "CREATE EXTENSION IF NOT EXISTS vector; CREATE TABLE items (id int, place vector(2))");
    ann.query(lab, "s1", "INSERT INTO items VALUES (1, '[0,0]'), (2, '[3,4]')");
    assert_rejected(
        lab,
        &[
            ("db add mysql s1 a b --extension postgis", 2, "is an extension of postgresql"),
            ("db add postgresql s1 a b --engine-version 15 --extension pgvector", 2, "has no package of pgvector"),
            ("db extensions db citus", 2, "only the extensions pgvector and postgis"),
        ],
    );

    build(lab, "db extensions db postgis");
    ok(lab, "db grant db ann maps");
    let maps = Login { database: "maps", ..ann };
    assert_eq!([ann.query(lab, "s1", NEAREST), ann.query(lab, "s1", DISTANCE), maps.query(lab, "s1", DISTANCE)], ["2", "5", "5"]);

    ok(lab, "db delete db");
    ok(lab, "db add postgresql s1 ann shop -n db -p secret");
    assert_eq!([ann.query(lab, "s1", NEAREST), ann.query(lab, "s1", DISTANCE)], ["2", "5"]);
}
