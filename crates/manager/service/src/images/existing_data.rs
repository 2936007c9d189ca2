//! Keeps existing services and data on the image or Debian release that they have, where a request names no image.
//!
//! Another release has other major versions and other collations, so only an explicit upgrade may move data to it.

use super::{
    defaults::{app_of, extensions_of, of_engine, of_engine_in, with_extensions},
    extensions,
};
use api::{
    ClusterState, Error, Name, Result,
    primitives::name::database_volume,
    project::local_name,
    resource::{Kind, Spec, db::Engine},
    spec::ImageRef,
    stack::StackObject,
};
use catalogue::Packages;
use plan::storage::data_images::{self, is_built, last_image, owner_of, possible_volumes};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Returns the image of the deleted database that has left its volume, unless it is a default one or the data was replaced.
pub fn own_image_of_deleted(state: &ClusterState, name: &Name, engine: Engine) -> Option<ImageRef> {
    let volume = database_volume(name);
    let kept = data_images::definition(state, &volume)?;
    let ImageRef { name: image, digest } = &kept.passwords.db().filter(|db| db.engine == engine)?.image;
    let digest = digest.clone().filter(|digest| state.visible_images(name.project()).any(|one| one.digest == *digest));
    // No registry has an image that was built from another recipe.
    let is_usable = !is_built(image) || app_of(image).is_none() && digest.is_some();
    let has_its_data = kept.image.as_ref() == Some(image).filter(|image| is_built(image))
        && possible_volumes(state, name.project()).contains(volume.as_str());
    (is_usable && has_its_data).then(|| ImageRef { name: image.clone(), digest })
}

/// Returns the image for a database that does not exist: the one that its volume needs, or else the newest.
pub fn for_new_database(state: &ClusterState, name: &Name, engine: Engine) -> Result<ImageRef> {
    let volume = database_volume(name);
    if !possible_volumes(state, name.project()).contains(volume.as_str()) {
        return of_engine(engine, None);
    }
    let release = last_image(state, &volume).map_or(Packages::OLDEST, Packages::release_of);
    if let Some(own) = own_image_of_deleted(state, name, engine) {
        return Ok(own);
    }
    let (plain, used) = (of_engine_in(engine, release)?, last_image(state, &volume).map(extensions_of).unwrap_or_default());
    Ok(with_extensions(&plain.name, &used)?.unwrap_or(plain))
}

/// Returns the release of each part of an app that has data or is a job built from packages, by its name in the project.
pub fn releases(state: &ClusterState, app: &Name) -> BTreeMap<String, &'static str> {
    let is_part = |name: &str| name.strip_prefix(app.as_str()).is_some_and(|rest| rest.is_empty() || rest.starts_with('-'));
    let jobs = app.project().entries(&state.jobs).filter(|(name, _)| is_part(name.as_str()));
    let mut images: BTreeMap<&str, Option<&str>> =
        jobs.filter_map(|(name, job)| Some((name.as_str(), Some(data_images::built_image(&job.template)?)))).collect();
    for volume in possible_volumes(state, app.project()) {
        let Some(owner) = owner_of(volume).filter(|owner| is_part(owner)) else { continue };
        let known = images.entry(owner).or_default();
        *known = known.or(last_image(state, volume));
    }
    let release = |image: Option<&str>| image.map_or(Packages::OLDEST, Packages::release_of);
    images.into_iter().map(|(name, image)| (local_name(name).to_owned(), release(image))).collect()
}

/// Refuses to put data that the image `saved` wrote into a volume whose workload runs another release.
pub fn check_same_release(state: &ClusterState, volume: &str, saved: &str) -> Result<()> {
    let Some(current) = data_images::current_image(state, volume).filter(|image| is_built(image)) else { return Ok(()) };
    let (owner, [old, new]) = (owner_of(volume).unwrap_or(volume), [saved, current].map(Packages::release_of));
    if old == new {
        return Ok(());
    }
    Err(Error::conflict(format!("the saved data of {owner} needs Debian {old}, and {owner} runs on {new}"))
        .hint(format!("restore beside it with --as, or delete {owner}, repeat the restore, and create it again")))
}

/// Gives the managed services of a stack that name no image the one that they or their data have.
///
/// A proxy or floating IP keeps only an image that was built from packages, so one whose own image leaves the files returns to
/// the default. Released command lines built such images from the user's own app files too.
pub fn keep_images(state: &ClusterState, objects: &mut [StackObject]) -> Result<()> {
    for object in objects.iter_mut().filter(|object| Kind::MANAGED.iter().any(|kind| object.kind == (*kind).into())) {
        let Ok(name) = object.name.parse::<Name>() else { continue };
        if object.kind == Kind::Db.into() {
            keep_database_image(state, &name, &mut object.spec)?;
            let stored = state.records.get(Kind::Db, &name).map(|record| &record.spec);
            extensions::provide_in_stack(&mut object.spec, if let Some(Spec::Db(db)) = stored { Some(db) } else { None })?;
            continue;
        }
        let record = state.records.managed(&name).filter(|record| object.kind == record.spec.kind().into());
        let Some(stored) = record.and_then(|record| api::json::to_value(&record.spec).ok()) else { continue };
        for pointer in ["", "/vip"] {
            let (Some(old), Some(new)) = (stored["spec"].pointer(pointer), object.spec.pointer_mut(pointer)) else { continue };
            let image = old["image"]["name"].as_str().unwrap_or_default();
            if is_built(image) && omits_image(new) && new["engine"] == old["engine"] {
                new["image"] = json!({"name": image});
            }
        }
    }
    Ok(())
}

fn omits_image(spec: &Value) -> bool {
    spec.is_object() && spec["image"]["name"].as_str().is_none_or(str::is_empty) && !spec["image"].is_string()
}

fn keep_database_image(state: &ClusterState, name: &Name, spec: &mut Value) -> Result<()> {
    // An invalid engine is reported when the spec is parsed.
    let engine = [Engine::Mysql, Engine::Postgresql].into_iter().find(|engine| spec["engine"] == engine.as_str());
    let Some(engine) = engine.filter(|_| omits_image(spec)) else { return Ok(()) };
    let image = match state.records.get(Kind::Db, name).map(|record| &record.spec) {
        Some(Spec::Db(db)) => db.upgrades.active().map_or(&db.image, |upgrade| &upgrade.image).clone(),
        _ => for_new_database(state, name, engine)?,
    };
    spec["image"] = json!({"name": image.name, "digest": image.digest});
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::records::next_version;
    use api::{
        resource::Record,
        trash::{Definition, DefinitionKey, Passwords},
        volume::Volume,
    };

    fn name() -> Name {
        "shop".parse().unwrap()
    }

    fn image_of(release: &str) -> String {
        of_engine_in(Engine::Postgresql, release).unwrap().name
    }

    fn database(image: &str) -> Record {
        let spec = json!({"engine": "postgresql", "server": "s1", "image": {"name": image}, "replication": {}});
        next_version(None, &name(), Spec::Db(api::json::from_value(spec).unwrap()), None).unwrap()
    }

    /// Returns a cluster with the volume of `shop`, the image of the deleted database, and the one that wrote the volume.
    fn with_volume(deleted: Option<&str>, writer: Option<&str>) -> ClusterState {
        let (mut state, volume) = (ClusterState::default(), "shop.db".to_owned());
        let passwords = Passwords { database: deleted.map(|image| Box::new(database(image))), ..Passwords::default() };
        if deleted.or(writer).is_some() {
            let kept = Definition { name: volume.clone(), passwords, image: writer.map(str::to_owned), ..Definition::default() };
            state.trash.insert(DefinitionKey::Volume(&volume).key(), kept.into());
        }
        state.volumes.insert(volume.clone(), Volume { name: volume, ..Volume::default() }.into());
        state
    }

    #[test]
    fn only_a_database_without_data_gets_the_newest_release() {
        let [old, new] = Packages::RELEASES.map(image_of);
        let (old, new) = (old.as_str(), new.as_str());
        let chosen = |state: &ClusterState| for_new_database(state, &name(), Engine::Postgresql).unwrap().name;
        assert_eq!(chosen(&ClusterState::default()), new);
        for (deleted, writer, expected) in [
            (None, None, old),
            (Some(old), Some(old), old),
            (Some(new), Some(new), new),
            (Some("postgres:16"), None, "postgres:16"),
            (Some("app/postgresql:gone-trixie"), Some("app/postgresql:gone-trixie"), new),
            // In these cases the data comes from a backup.
            (None, Some(new), new),
            (Some(new), Some(old), old),
            (Some(new), None, old),
            (Some("postgres:16"), Some(new), new),
        ] {
            assert_eq!(chosen(&with_volume(deleted, writer)), expected, "{deleted:?} {writer:?}");
        }
    }

    #[test]
    fn kept_data_keeps_the_packages_of_its_extensions() {
        let extended = with_extensions(&image_of("trixie"), &api::resource::db::Extension::ALL.into()).unwrap().unwrap();
        let state = with_volume(None, Some(extended.name.as_str()));
        assert_eq!(for_new_database(&state, &name(), Engine::Postgresql).unwrap(), extended);
    }

    #[test]
    fn the_parts_of_an_app_have_the_releases_of_their_volumes() {
        assert_eq!(releases(&with_volume(None, None), &name())["shop"], "bookworm");
        assert_eq!(releases(&with_volume(None, Some("app/redis:1-trixie")), &name())["shop"], "trixie");
        assert!(releases(&with_volume(None, None), &"sho".parse().unwrap()).is_empty());
    }

    #[test]
    fn saved_data_does_not_go_into_a_database_of_another_release() {
        let ([old, new], mut state) = (Packages::RELEASES.map(image_of), ClusterState::default());
        assert!(check_same_release(&state, "shop.db", &old).is_ok());
        state.records.insert(database(&new).into());
        assert!(check_same_release(&state, "shop.db", &new).is_ok());
        let refused = check_same_release(&state, "shop.db", &old).unwrap_err();
        assert_eq!(refused.message, "the saved data of shop needs Debian bookworm, and shop runs on trixie");
    }

    #[test]
    fn a_database_in_a_stack_keeps_any_image() {
        for stored in [image_of("bookworm"), "postgres:16".to_owned()] {
            let mut state = ClusterState::default();
            state.records.insert(database(&stored).into());
            let mut objects = [StackObject::new(Kind::Db, "shop", json!({"engine": "postgresql"}))];
            keep_images(&state, &mut objects).unwrap();
            assert_eq!(objects[0].spec["image"]["name"], stored);
        }
    }

    #[test]
    fn a_balancer_in_a_stack_keeps_only_a_built_image() {
        let own = "app/nginx:own";
        for (stored, engine, named, result) in [
            (own, "nginx", None, Some(own)),
            (own, "nginx", Some("mine"), Some("mine")),
            (own, "haproxy", None, None),
            ("app/haproxy:da79c19e0fba", "nginx", None, Some("app/haproxy:da79c19e0fba")),
            ("nginx:1", "nginx", None, None),
        ] {
            let spec = |engine: &str, image: Option<&str>| json!({"engine": engine, "servers": ["s1"], "port": 80, "image": image.map(|name| json!({"name": name}))});
            let before = Spec::Lb(api::json::from_value(spec("nginx", Some(stored))).unwrap());
            let mut state = ClusterState::default();
            state.records.insert(next_version(None, &name(), before, None).unwrap().into());
            let mut objects = [StackObject::new(Kind::Lb, "shop", spec(engine, named))];
            keep_images(&state, &mut objects).unwrap();
            assert_eq!(objects[0].spec["image"]["name"].as_str(), result, "{stored} {engine}");
        }
    }
}
