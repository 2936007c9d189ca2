//! Gives a PostgreSQL instance the image that has the packages of its extensions.
//!
//! Tables may use an extension that the spec no longer lists, so an instance never loses a package. An image that Roost does not
//! build stays as it is.

use super::defaults::{extensions_of, with_extensions};
use api::{
    Error, Result,
    project::local_name,
    resource::{Db, db::Extensions},
    spec::ImageRef,
};
use serde::Deserialize as _;
use serde_json::{Value, json};

/// Returns the image that has to replace `image`, if that lacks a package. `stored` is the instance's present spec.
pub fn replacement(image: &str, wanted: &Extensions, stored: Option<&Db>) -> Result<Option<ImageRef>> {
    let (present, mut needed) = (extensions_of(image), wanted.clone());
    needed.extend(stored.into_iter().flat_map(|db| extensions_of(&db.image.name)));
    if needed.is_subset(&present) {
        return Ok(None);
    }
    needed.extend(present);
    with_extensions(image, &needed)
}

/// Like [`replacement`], but a request that changes neither the image nor the extensions keeps the image. Otherwise any change
/// would repeat an upgrade that has failed.
fn for_request(image: &str, wanted: &Extensions, stored: Option<&Db>) -> Result<Option<ImageRef>> {
    if stored.is_some_and(|db| local_name(&db.image.name) == local_name(image) && wanted.is_subset(&db.extensions)) {
        return Ok(None);
    }
    replacement(image, wanted, stored)
}

/// Replaces the image in a request for an instance if it lacks a package.
pub fn provide(db: &mut Db, stored: Option<&Db>) -> Result<()> {
    if let Some(image) = for_request(&db.image.name, &db.extensions, stored)? {
        db.image = image;
    }
    Ok(())
}

/// Like [`provide`], for the spec of a stack's database. Invalid fields are reported when the spec is parsed.
pub fn provide_in_stack(spec: &mut Value, stored: Option<&Db>) -> Result<()> {
    let wanted = Extensions::deserialize(&spec["extensions"]).unwrap_or_default();
    let named = spec["image"].as_str().or(spec["image"]["name"].as_str()).unwrap_or_default();
    if let Some(image) = for_request(named, &wanted, stored)? {
        spec["image"] = json!({"name": image.name});
    }
    Ok(())
}

/// Refuses an upgrade to one of Roost's images that lacks a package of the instance.
pub fn check_upgrade(image: &str, db: &Db) -> Result<()> {
    match replacement(image, &db.extensions, Some(db))? {
        Some(_) => Err(Error::usage(format!("{image} lacks an extension of this instance")).hint("use --engine-version instead")),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::images::defaults::{of_engine, omit};
    use api::{
        resource::{
            Kind,
            db::{Engine, Extension},
        },
        stack::StackObject,
    };

    fn plain(version: &str) -> String {
        of_engine(Engine::Postgresql, Some(version)).unwrap().name
    }

    fn spec(image: &str, extensions: &[&str]) -> Value {
        json!({"engine": "postgresql", "server": "s1", "image": {"name": image}, "extensions": extensions})
    }

    fn db(image: &str, extensions: &[&str]) -> Db {
        api::json::from_value(spec(image, extensions)).unwrap()
    }

    /// Returns the image that a request gets, which is the same in a stack.
    fn chosen(image: &str, extensions: &[&str], stored: Option<&Db>) -> String {
        let (mut typed, mut listed) = (db(image, extensions), spec(image, extensions));
        provide(&mut typed, stored).unwrap();
        provide_in_stack(&mut listed, stored).unwrap();
        assert_eq!(listed["image"]["name"], typed.image.name);
        typed.image.name
    }

    #[test]
    fn an_instance_gains_packages_and_loses_none() {
        let first = db(&chosen(&plain("17"), &["pgvector"], None), &["pgvector"]);
        assert_eq!(extensions_of(&first.image.name), Extensions::from([Extension::Pgvector]));
        assert_eq!(chosen(&plain("17"), &[], Some(&first)), first.image.name);
        assert_eq!(extensions_of(&chosen(&first.image.name, &["postgis"], Some(&first))), Extensions::from(Extension::ALL));
        assert!(check_upgrade(&plain("17"), &first).is_err() && check_upgrade("postgres:18", &first).is_ok());
        assert_eq!(chosen("postgres:17", &["pgvector"], None), "postgres:17");
    }

    #[test]
    fn an_extension_does_not_change_the_release() {
        let old = db(&chosen(&plain("15"), &["postgis"], None), &["postgis"]);
        assert!(old.image.name != plain("15") && !old.image.name.ends_with("-trixie"), "{}", old.image.name);
        let refused = provide(&mut db(&old.image.name, &["pgvector"]), Some(&old)).unwrap_err();
        assert_eq!(refused.message, "the database needs Debian bookworm, which has no package of pgvector");
        assert_eq!(extensions_of(&chosen(&plain("17"), &[], Some(&old))), Extensions::from([Extension::Postgis]));
    }

    #[test]
    fn a_failed_upgrade_is_not_repeated_by_other_changes() {
        let failed = db(&plain("17"), &["postgis"]);
        assert_eq!(chosen(&plain("17"), &["postgis"], Some(&failed)), plain("17"));
    }

    #[test]
    fn an_export_names_an_image_that_the_extensions_do_not_imply() {
        let image = chosen(&plain("17"), &["postgis"], None);
        let mut objects = [spec(&image, &["postgis"]), spec(&image, &[])].map(|spec| StackObject::new(Kind::Db, "db", spec));
        omit(&mut objects);
        assert_eq!(objects.map(|object| object.spec["image"]["name"].clone()), [json!(null), json!(image)]);
    }
}
