//! The images that Roost builds from the catalogue for web servers, load balancers and databases.

use super::parts::{add_words, given};
use crate::{action::Change, context::Context};
use api::{
    Error, Result, cluster::app::GetProgress, image::ImageProgress, object::ObjectKind, resource::Kind, stack::StackObject,
};
use base::sync::IgnorePoison as _;
use catalogue::{Catalogue, Packages};
use manifest::DEFAULT_IMAGE_PREFIX;
use serde_json::{Value, json};
use std::{
    collections::BTreeMap,
    sync::{Arc, LazyLock, Mutex},
};
use web::{Field, Input};

const LOG_LINES: usize = 12;

/// The last lines of a build's output. Clones share them.
#[derive(Clone, Default)]
pub struct BuildLog(Arc<Mutex<Vec<String>>>);

impl BuildLog {
    pub fn add(&self, line: &str) {
        let mut lines = self.0.lock().ignore_poison();
        if lines.len() == LOG_LINES {
            lines.remove(0);
        }
        lines.push(line.trim_end().to_owned());
    }

    pub fn text(&self) -> String {
        self.0.lock().ignore_poison().join("\n")
    }
}

/// Returns the built-in catalogue, which is parsed when it is first needed.
pub fn builtin_apps() -> Result<&'static Catalogue> {
    static APPS: LazyLock<Result<Catalogue>> = LazyLock::new(|| Catalogue::builtin().map_err(Error::from));
    LazyLock::force(&APPS).as_ref().map_err(Error::clone)
}

/// Splits `app@release`, in which the Debian release is optional.
fn split(app: &str) -> (&str, Option<&str>) {
    app.split_once('@').map_or((app, None), |(id, release)| (id, Some(release)))
}

/// Returns the name of the image that is built for an app.
pub fn image_of(app: &str) -> Result<String> {
    let (id, release) = split(app);
    let unknown = || Error::usage(format!("Roost builds no image of {app:?}"));
    let mut packages = builtin_apps()?.get(id).and_then(|found| found.packages.clone()).ok_or_else(unknown)?;
    if let Some(release) = release {
        packages.release = Packages::RELEASES.into_iter().find(|known| *known == release).ok_or_else(unknown)?;
    }
    Ok(packages.image(id))
}

pub fn field() -> Field {
    Field::new("image", "Image in the cluster", Input::Line)
        .help("Optional. By default Roost builds one, which takes a few minutes the first time.")
}

/// Returns the image that the form names. Without one, it returns the app's default image, and adds its build to the change.
pub fn choose(cx: &Context, change: &mut Change, app: &str) -> Result<Value> {
    if let Some(image) = given(cx, "image") {
        add_words(&mut change.command, &["--image", image]);
        return Ok(json!({"name": image}));
    }
    change.builds.push(app.to_owned());
    Ok(json!({"name": image_of(app)?}))
}

/// Gives the managed services that name no image their default one. Returns these images by app.
pub fn fill_in(objects: &mut [StackObject]) -> Result<BTreeMap<String, String>> {
    let mut images = BTreeMap::new();
    for object in objects {
        let implied = match object.kind {
            ObjectKind::Other(Kind::Db) if object.spec["engine"] == "mysql" => Some("mariadb"),
            ObjectKind::Other(Kind::Db) => Some("postgresql"),
            ObjectKind::Other(Kind::Webserver) => Some("nginx"),
            ObjectKind::Other(_) => None,
            _ => continue,
        };
        for pointer in ["/image/name", "/vip/image/name"] {
            let Some(Value::String(name)) = object.spec.pointer_mut(pointer) else { continue };
            let app = if name.is_empty() { implied } else { name.strip_prefix(DEFAULT_IMAGE_PREFIX) };
            if let Some(app) = app.map(str::to_owned) {
                *name = image_of(&app)?;
                images.insert(app, name.clone());
            }
        }
    }
    Ok(images)
}

/// Builds the images of these apps, unless the cluster has them.
pub async fn build_images(cx: &Context, apps: &[String], log: &BuildLog) -> Result<()> {
    for app in apps {
        let (id, release) = split(app);
        let (client, request) = (cx.client(), json!({"app": id, "from": "packages", "release": release}));
        let mut lines = client.post_lines::<_, GetProgress>("/v1/images:app", &request).await?;
        let mut is_done = false;
        while let Some(line) = lines.next().await {
            match line? {
                GetProgress::Failed(error) => return Err(build_failure(id, error, &log.text())),
                GetProgress::Note(note) => log.add(&note),
                GetProgress::Image { progress, .. } => {
                    is_done = matches!(progress, ImageProgress::Done { .. });
                    if let Some(text) = describe(progress) {
                        log.add(&format!("{id}: {text}"));
                    }
                }
                _ => {}
            }
        }
        if !is_done {
            return Err(Error::unreachable(format!("the build of the image of {id} was interrupted")));
        }
    }
    Ok(())
}

/// Names the image in the message, because the user has not seen its Dockerfile. Drops the details that the log already shows.
fn build_failure(id: &str, mut error: Error, log: &str) -> Error {
    error.details.retain(|line| !log.contains(line.trim()));
    let cause = std::mem::replace(&mut error.message, format!("the image of {id} could not be built"));
    error.details.insert(0, cause);
    error
}

fn describe(progress: ImageProgress) -> Option<String> {
    match progress {
        ImageProgress::Fetching { what, done, .. } => Some(format!("received {} of {what}", api::Bytes(done))),
        ImageProgress::Working { message } | ImageProgress::Waiting { message } => Some(message),
        ImageProgress::Step { number, of, text, .. } => Some(format!("step {number} of {of}: {text}")),
        ImageProgress::Output { line, .. } => Some(line),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_services_without_an_image_get_the_default_one() {
        let names = ["", "store postgresql@trixie", "postgres:17"];
        let mut objects = names.map(|name| StackObject::new(Kind::Db, "db", json!({"image": {"name": name}})));
        let images = fill_in(&mut objects).unwrap();
        let filled = objects.map(|object| object.spec["image"]["name"].as_str().unwrap().to_owned());
        assert_eq!(filled, [images["postgresql"].as_str(), images["postgresql@trixie"].as_str(), "postgres:17"]);
        assert!(image_of("nginx@unknown").is_err());
    }
}
