//! The routes for images, registries and builds.

mod create;
mod names;
mod progress;
mod registry;
mod remove;
mod save;

use crate::{
    call::{Call, now},
    reply::{self, Reply},
    route::{Route, route},
};
use api::{
    Error, Kind, Result,
    image::{HistoryEntry, ImageRecord, Platform},
    path,
};
use dockermap::image::{Image, Images, auth, build::NO_BUILDKIT, changes, reference};
use serde::Deserialize;
use serde_json::{Value, json};
use std::time::Duration;
use wire::client::Client;

/// How long an inspection waits for the server that has the image's history.
const HISTORY_TIMEOUT: Duration = Duration::from_secs(3);

const SAVE_NOTE: &str = "layers may be compressed with zstd, which Docker 20.10 cannot load: use `roost save` for it";

pub const ROUTES: &[Route] = &[
    route!("GET /images/json", list).note(
        "an id is the manifest's digest, Created is when the cluster got the image, and sizes are those of the stored layers; \
         intermediate images, manifests and shared sizes are not listed",
    ),
    route!("GET /images/{name}/json", inspect)
        .note("OnBuild and Shell are not shown, and layers only to those who may read the history"),
    route!("GET /images/{name}/history", history),
    route!("POST /images/{name}/tag", names::tag),
    route!("DELETE /images/{name}", remove::delete)
        .note("force only untags an image that a container, job or rollback needs")
        .refusing(&[("platforms", "an image has only one platform")]),
    route!("POST /images/prune", remove::prune).note("it keeps shared images, snapshots, and what a job or rollback needs"),
    route!("POST /images/create", create::pull_or_import)
        .note("only the manager's platform is pulled; an import must be uploaded, and its message is not stored"),
    route!("POST /images/{name}/push", registry::push).note("the manifest's size is reported as 0"),
    route!("GET /images/{name}/get", save::save).note(SAVE_NOTE),
    route!("GET /images/get", save::save).note(SAVE_NOTE),
    route!("POST /images/load", create::load).note("an image whose last tag is replaced does not remain as a dangling image"),
    route!("POST /commit", create::commit)
        .note("the author and the parent are stored as labels, and the container's own health check is not copied")
        .body(changes::FIELDS),
    route!("POST /auth", registry::login).body(auth::FIELDS),
    route!("POST /build", create::build)
        .note(
            "it also reads BuildKit's Dockerfile syntax; there are no intermediate containers, cachefrom causes a warning, \
             and the network is default, none or host",
        )
        .refusing(&[
            ("remote", "upload the context, and set DOCKER_BUILDKIT=0"),
            ("outputs", NO_BUILDKIT),
            ("squash", "copy the files to a last stage instead"),
            ("cgroupparent securityopt", "Roost confines the commands of a build itself"),
        ]),
    route!("POST /build/prune", remove::prune_cache).note(
        "the cache is cleared as a whole, so nothing is removed with a filter or an amount to keep, for others than \
         administrators, or if Roost's registry has untagged manifests",
    ),
    Route::refused("POST /build/cancel", NO_BUILDKIT),
    Route::refused("POST /session", NO_BUILDKIT),
    Route::refused("POST /grpc", NO_BUILDKIT),
    // Buildx hides the refusal of `/grpc`, and falls back to BuildKit in this privileged container, which keeps the built image to
    // itself. Builders that a user has created have other names.
    Route::refused("GET /containers/buildx_buildkit_default/json", NO_BUILDKIT),
    Route::refused("GET /images/search", "use the registry's own search"),
    Route::refused("GET /images/{name}/attestations", "Roost does not pull attestations"),
    Route::refused("GET /distribution/{name}/json", "pull the image and inspect it; Roost pins a service's image by itself"),
];

fn image_path(name: &str) -> String {
    format!("{}/{}", path::IMAGES, path::segment(name))
}

async fn all(client: &Client) -> Result<Images> {
    client.get(path::IMAGES).await.map(Images::new)
}

/// Finds an image by a name, its id or the start of its id. The record's name can be used in a template.
pub async fn find(client: &Client, text: &str) -> Result<ImageRecord> {
    api::image::normalise(text)?;
    match client.get(&image_path(text)).await {
        Err(error) if error.kind == Kind::NotFound => {}
        found => return found,
    }
    all(client).await?.find(text).map(|(image, name)| name.map_or(&image.record, |name| &name.record).clone())
}

/// Returns the rows of `GET /images/json`.
pub async fn summaries(client: &Client) -> Result<Vec<Value>> {
    rows(client, &all(client).await?.0).await
}

async fn rows(client: &Client, images: &[Image]) -> Result<Vec<Value>> {
    #[derive(Deserialize)]
    struct Container {
        digest: Option<String>,
    }
    let containers: Vec<Container> = client.get(path::CONTAINERS).await?;
    let users = |image: &Image| containers.iter().filter(|one| one.digest.as_ref() == Some(&image.record.digest)).count();
    Ok(images.iter().map(|image| image.summary(users(image))).collect())
}

async fn list(call: Call) -> Reply {
    let mut filters = call.filters("before dangling label label! reference since until")?;
    filters.0.extend(call.text("filter").map(|name| dockermap::filter::PairArg("reference".to_owned(), name.to_owned())));
    let mut rows = rows(call.client(), &all(call.client()).await?.select(&filters, now())?).await?;
    for row in rows.iter_mut().filter(|row| call.version < 43 && row["RepoDigests"] == json!([])) {
        (row["RepoTags"], row["RepoDigests"]) = (json!(["<none>:<none>"]), json!(["<none>@<none>"]));
    }
    reply::ok(&rows.into())
}

/// Returns the image in the request's path. It may be one that lists hide, such as that of a clone.
async fn target(call: &Call) -> Result<Image> {
    let image = match all(call.client()).await?.find(&call.target) {
        Ok((image, _)) => image.clone(),
        Err(error) => Image::unnamed(call.client().get(&image_path(&call.target)).await.map_err(|_| error)?),
    };
    check_platform(call, &image.record).map(|()| image)
}

/// Fails if the request names platforms, and the image is for none of them.
fn check_platform(call: &Call, image: &ImageRecord) -> Result<()> {
    let checks = call.texts("platform").map(|text| image.check_platform(&reference::platform(text)));
    checks.reduce(Result::or).unwrap_or(Ok(())).map_err(|error| Error::not_found(error.message))
}

/// Fails unless the requested platform is that of the manager, whose server pulls and builds.
fn check_own_platform(call: &Call) -> Result<()> {
    let own = Platform::current();
    let is_own = |text: &String| {
        let mut parts = text.trim_start_matches("linux/").split('/');
        text == "linux" || Platform::new(parts.next().unwrap_or_default(), parts.next().unwrap_or_default()) == own
    };
    let other = call.texts("platform").map(reference::platform).find(|text| !is_own(text));
    other.map_or(Ok(()), |other| Err(Error::usage(format!("invalid platform {other:?}: use linux/{own}"))))
}

async fn steps(client: &Client, image: &Image) -> Result<Vec<HistoryEntry>> {
    client.get(&format!("{}/history", image_path(&image.record.name))).await
}

async fn inspect(call: Call) -> Reply {
    let image = target(&call).await?;
    // Viewers may not read the history, and the server that has it may be down.
    let history = steps(&call.client().clone().with_timeout(HISTORY_TIMEOUT), &image).await.unwrap_or_default();
    let mut shape = image.inspect(&history);
    if let Some(check) = &image.record.config.health {
        shape["Config"]["Healthcheck"] = dockermap::container::health::to_json(check);
    }
    if call.version < 45 {
        // Compose 1 fails without this field.
        shape["ContainerConfig"] = shape["Config"].clone();
    }
    reply::ok(&shape)
}

async fn history(call: Call) -> Reply {
    let image = target(&call).await?;
    reply::ok(&image.history(&steps(call.client(), &image).await?))
}
