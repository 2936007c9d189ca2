//! The images that managed services run unless they name one. Roost builds them from the packages of catalogue apps.

use api::{
    Error, Result,
    project::local_name,
    resource::{Kind, db::Engine},
    spec::ImageRef,
    stack::StackObject,
};
use catalogue::{App, Catalogue, Packages};
use std::sync::LazyLock;

const APPS: [&str; 5] = ["haproxy", "keepalived", "mariadb", "nginx", "postgresql"];
/// The default images of earlier releases that this one does not build. Services keep them, but other clusters lack them.
const FORMER_IMAGES: [&str; 1] = ["app/nginx:ad820a451e21"];

/// Each of [`APPS`] for each Debian release, with the name of its image.
static IMAGES: LazyLock<Vec<(String, App)>> = LazyLock::new(|| {
    let for_release = |id: &str, release| {
        let mut app = Catalogue::builtin_app(id)?;
        app.packages.as_mut()?.release = release;
        Some((app.packages.as_ref()?.image(id), app))
    };
    APPS.into_iter().flat_map(|id| Packages::RELEASES.map(|release| for_release(id, release))).flatten().collect()
});

fn has_release(app: &App, release: &str) -> bool {
    app.packages.as_ref().is_some_and(|packages| packages.release == release)
}

fn of_release(id: &str, release: &str) -> Result<ImageRef> {
    let found = IMAGES.iter().find(|(_, app)| app.id == id && has_release(app, release));
    let (name, _) = found.ok_or_else(|| Error::failed(format!("Roost builds no image of {id}")))?;
    Ok(ImageRef { name: name.clone(), digest: None })
}

/// Returns the default image of a program such as `nginx`.
pub fn of_app(id: &str) -> Result<ImageRef> {
    of_release(id, Packages::NEWEST)
}

/// Returns an engine's app, and its major versions in the order of [`Packages::RELEASES`].
const fn app_and_versions(engine: Engine) -> (&'static str, [&'static str; 2]) {
    match engine {
        Engine::Mysql => ("mariadb", ["10.11", "11.8"]),
        Engine::Postgresql => ("postgresql", ["15", "17"]),
    }
}

/// Returns the image of a database engine from a Debian release.
pub fn of_engine_in(engine: Engine, release: &str) -> Result<ImageRef> {
    of_release(app_and_versions(engine).0, release)
}

/// Returns the image of a major version of a database engine, or of its newest version.
pub fn of_engine(engine: Engine, version: Option<&str>) -> Result<ImageRef> {
    let (app, versions) = app_and_versions(engine);
    let is_meant = |known: &str| version.is_none_or(|asked| known == asked || known.split('.').next() == Some(asked));
    let Some((_, release)) = versions.into_iter().zip(Packages::RELEASES).rfind(|(known, _)| is_meant(known)) else {
        let error = Error::usage(format!("Roost builds images of {} {} only", engine.as_str(), versions.join(" and ")));
        return Err(error.hint("name an image of another version with --image"));
    };
    of_release(app, release)
}

/// Returns the app from which an image is built, if it is one of these images.
pub fn app_of(image: &str) -> Option<&'static App> {
    // Testing the prefix first avoids parsing the catalogue.
    let image = Some(local_name(image)).filter(|image| image.starts_with("app/"))?;
    IMAGES.iter().find(|(name, _)| name == image).map(|(_, app)| app)
}

/// Removes the default images from the managed services among exported objects. A database on an older release keeps its
/// image, so that the export creates the same version elsewhere.
pub fn omit(objects: &mut [StackObject]) {
    for object in objects.iter_mut().filter(|object| Kind::MANAGED.iter().any(|kind| object.kind == (*kind).into())) {
        let has_data = object.kind == Kind::Db.into();
        for pointer in ["", "/vip"] {
            let Some(fields) = object.spec.pointer_mut(pointer).and_then(serde_json::Value::as_object_mut) else { continue };
            let image = fields.get("image").and_then(|image| image["name"].as_str()).unwrap_or_default();
            let is_default = app_of(image).is_some_and(|app| !has_data || has_release(app, Packages::NEWEST));
            if is_default || FORMER_IMAGES.contains(&local_name(image)) {
                fields.remove("image");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn an_export_leaves_out_only_the_default_image() {
        assert!(APPS.iter().all(|id| app_of(&of_app(id).unwrap().name).unwrap().id == *id));
        let [new, old] = [None, Some("15")].map(|version| of_engine(Engine::Postgresql, version).unwrap().name);
        let images = [old.as_str(), new.as_str(), "postgres:17"];
        let mut objects = images.map(|name| StackObject::new(Kind::Db, "db", json!({"image": {"name": name}})));
        omit(&mut objects);
        assert_eq!(objects.map(|object| object.spec["image"]["name"].clone()), [json!(old), json!(null), json!("postgres:17")]);
        let mut former = FORMER_IMAGES.map(|name| StackObject::new(Kind::Webserver, "web", json!({"image": {"name": name}})));
        omit(&mut former);
        assert_eq!(former[0].spec, json!({}));
    }
}
