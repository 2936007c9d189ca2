//! Tests of planning an app's installation: its containers, their settings, and conflicts with existing containers.

use crate::{Catalogue, ConfiguredPart, Installation, Part};
use api::{
    Name,
    cluster::app::{AppRecord, GetRequest},
};
use std::collections::BTreeSet;

fn name(text: &str) -> Name {
    Name::parse("test", text).unwrap()
}

fn request(app: &str) -> GetRequest {
    GetRequest { app: app.into(), url: Some("blog.example".into()), ..GetRequest::default() }
}

fn parts(request: &GetRequest, called: &str) -> Result<Vec<Part>, api::Error> {
    let catalogue = Catalogue::builtin().unwrap();
    Installation { catalogue: &catalogue, name: &name(called), request, record: None, domain: "internal" }.parts()
}

fn configure_wordpress(overrides: &[(&str, &str)], record: Option<&AppRecord>) -> (Vec<ConfiguredPart>, AppRecord) {
    let settings = overrides.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    let request = GetRequest { settings, ..request("wordpress") };
    let catalogue = Catalogue::builtin().unwrap();
    let order = Installation { catalogue: &catalogue, name: &name("my-blog"), request: &request, record, domain: "internal" };
    let mut next = b'a'..=b'z';
    let mut secrets = |length: usize| char::from(next.next().unwrap_or(b'z')).to_string().repeat(length);
    let furnished = order.resolve_settings(order.parts().unwrap(), &mut secrets).unwrap();
    let record = order.record(&furnished, &[]);
    (furnished, record)
}

#[test]
fn a_database_is_made_first_with_a_user_of_its_own() {
    let (made, _) = configure_wordpress(&[], None);
    let [db, app] = made.as_slice() else { panic!("{} parts", made.len()) };
    assert_eq!((db.part.container.as_str(), db.part.app.id.as_str()), ("my-blog-db", "mariadb"));
    assert_eq!((db.instance.env["MARIADB_DATABASE"].as_str(), db.instance.env["MARIADB_USER"].as_str()), ("my_blog", "my_blog"));
    assert_eq!(app.instance.env["WORDPRESS_DB_HOST"], "my-blog-db.internal:3306");
    assert_eq!(app.instance.env["WORDPRESS_DB_PASSWORD"], db.instance.env["MARIADB_PASSWORD"]);
    assert_eq!(app.part.database, Some(name("my-blog-db")));
    assert_eq!(db.record.volumes, [("my-blog-db.var.lib.mysql".to_owned(), "/var/lib/mysql".to_owned())].into());
    // Values derived from other settings are not stored. Generated values are stored, as secrets.
    assert!(app.record.secrets.is_empty(), "{:?}", app.record);
    let secrets: Vec<&str> = db.record.secrets.keys().map(String::as_str).collect();
    assert_eq!(secrets, ["MARIADB_PASSWORD", "MARIADB_ROOT_PASSWORD"]);
    assert!(db.generated.contains("MARIADB_ROOT_PASSWORD"));
}

#[test]
fn stored_settings_are_reused() {
    let (first, record) = configure_wordpress(&[("WORDPRESS_TABLE_PREFIX", "x_")], None);
    let (again, next) = configure_wordpress(&[], Some(&record));
    assert_eq!((record.generation, next.generation), (1, 2));
    for (before, after) in first.iter().zip(&again) {
        assert_eq!(before.instance, after.instance);
        assert!(after.generated.is_empty());
    }
    let (changed, _) = configure_wordpress(&[("WORDPRESS_TABLE_PREFIX", "y_")], Some(&record));
    assert_eq!(changed[1].instance.env["WORDPRESS_TABLE_PREFIX"], "y_");
    assert_eq!(changed[1].instance.env["WORDPRESS_DB_PASSWORD"], first[0].instance.env["MARIADB_PASSWORD"]);
}

#[test]
fn dependencies_become_parts() {
    let names: Vec<String> =
        parts(&request("immich"), "photos").unwrap().into_iter().map(|part| part.container.to_string()).collect();
    assert_eq!(names, ["photos-db", "photos-redis", "photos"]);
}

#[test]
fn kinds_of_databases() {
    let of = |app: &str, database: Option<&str>| {
        let request = GetRequest { database: database.map(str::to_owned), ..request(app) };
        parts(&request, "a").map(|parts| parts.len()).map_err(|error| error.message)
    };
    assert_eq!(of("roundcube", None), Ok(1));
    assert_eq!(of("roundcube", Some("mysql")), Ok(2));
    assert_eq!(of("redis", Some("mysql")), Err("redis cannot use mysql: it uses no database".into()));
    assert!(of("redis", Some("oracle")).unwrap_err().starts_with("\"oracle\" is not a kind of database"));
    assert!(parts(&request("wordpress"), &"a".repeat(63)).is_err());
}

#[test]
fn existing_containers_are_reused_or_conflict() {
    let (made, record) = configure_wordpress(&[], None);
    let all: Vec<Part> = made.into_iter().map(|one| one.part).collect();
    let (catalogue, request, called) = (Catalogue::builtin().unwrap(), request("wordpress"), name("my-blog"));
    let standing = |record: Option<&AppRecord>, there: &[&str]| {
        let order = Installation { catalogue: &catalogue, name: &called, request: &request, record, domain: "internal" };
        order.existing_containers(&all, |name| there.contains(&name.as_str())).map_err(|error| error.message)
    };
    assert_eq!(standing(None, &["other"]), Ok(BTreeSet::new()));
    assert_eq!(standing(Some(&record), &["my-blog-db"]), Ok([name("my-blog-db")].into()));
    let refused = |record, names: &[&str]| standing(record, names).unwrap_err();
    // The database is checked first and is reused, so the error is about the main container.
    assert_eq!(refused(Some(&record), &["my-blog", "my-blog-db"]), "app my-blog is there already");
    assert_eq!(refused(None, &["my-blog"]), "there is a container my-blog already");
    assert_eq!(refused(None, &["my-blog-db"]), "there is a container my-blog-db already, and a part of the app needs that name");
}
