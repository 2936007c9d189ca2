//! Creates images from builds, containers and archives. Uploads pass through to a server, which limits their size and their pauses.

use super::{
    check_own_platform, names,
    progress::{PULLING, Reporter, no_result, respond},
    registry,
};
use crate::{
    call::Call,
    lookup,
    reply::{self, Reply},
};
use api::{
    Error, Kind, Result,
    image::{
        ImageProgress, ImageRecord,
        build::{BLOCK, BuildRequest, encode_request_member},
    },
    path,
    view::CommitRequest,
};
use dockermap::container::{engine_view::own_labels, notes::Notes};
use dockermap::image::{
    auth,
    changes::{AUTHOR_LABEL, BASE_LABEL, Changes, Config},
    progress::{line, short_id, status},
    reference::{self, familiar, is_untagged},
};
use serde_json::json;
use std::io::Cursor;
use tokio::io::{AsyncRead, AsyncReadExt as _};
use wire::client::Client;

const EMPTY_ARCHIVE: &[u8] = &[0; 2 * BLOCK];

/// A build's request, which has no name yet, and its context.
type Upload = (BuildRequest, Box<dyn AsyncRead + Send + Unpin>);

async fn run_build(client: &Client, tags: &[String], (request, context): Upload, reporter: &Reporter) -> Result<ImageRecord> {
    let build = |name| async move {
        let request = serde_json::to_vec(&BuildRequest { name, ..request }).map_err(|error| Error::failed(error.to_string()))?;
        let archive = Cursor::new(encode_request_member(&request)?).chain(context);
        reporter.image(client.post_upload(&format!("{}:build", path::IMAGES), archive).await?, PULLING).await
    };
    names::assign(client, tags, Box::new(|name| Box::pin(build(name)))).await
}

pub async fn build(call: Call) -> Reply {
    respond(call, |call, reporter| Box::pin(build_context(call, reporter))).await
}

async fn build_context(call: Call, reporter: Reporter) -> Result<()> {
    check_own_platform(&call)?;
    let tags = call.texts("t").map(|name| reference::new_tag(name, None)).collect::<Result<Vec<_>>>()?;
    let request = BuildRequest {
        no_cache: call.flag("nocache"),
        pull: call.flag("pull"),
        logins: auth::logins(call.header("x-registry-config")),
        ..dockermap::image::build::request(&call.query)?
    };
    let steps = if call.flag("q") { Reporter::default() } else { reporter.clone() };
    let built = run_build(call.client(), &tags, (request, Box::new(call.take_reader())), &steps).await;
    if built.as_ref().is_err_and(|error| matches!(error.kind, Kind::Failed | Kind::NotFound)) {
        reporter.start();
    }
    let id = built?.digest;
    if call.flag("q") {
        return reporter.send(line(&id)).await;
    }
    if call.flag("cachefrom") {
        reporter.send(line("[Warning] --cache-from has no effect: Roost uses its own build cache")).await?;
    }
    reporter.send(json!({"aux": {"ID": id}})).await?;
    reporter.send(line(&format!("Successfully built {}", short_id(&id)))).await?;
    for tag in tags {
        reporter.send(line(&format!("Successfully tagged {tag}"))).await?;
    }
    Ok(())
}

/// Returns the name for the result of a commit or an import, if the request gives one.
fn requested_tags(call: &Call) -> Result<Vec<String>> {
    call.text("repo").into_iter().map(|name| reference::new_tag(name, call.text("tag"))).collect()
}

/// Replaces an image that has a placeholder by one with the changes.
async fn apply(client: &Client, base: &ImageRecord, changes: Changes, tags: &[String]) -> Result<ImageRecord> {
    let built = run_build(client, tags, (changes.into_request(base), Box::new(EMPTY_ARCHIVE)), &Reporter::default()).await;
    if !built.as_ref().is_ok_and(|image| image.digest == base.digest) {
        names::delete(client, &base.name, false).await.ok();
    }
    built
}

pub async fn commit(call: Call) -> Reply {
    let (client, tags, mut changes) = (call.client(), requested_tags(&call)?, Changes::default());
    let container = call.text("container").ok_or_else(|| Error::usage("the parameter container must name a container"))?;
    let container = lookup::find(client, container).await?;
    changes.add_config(&Config::of_container(
        &container.template,
        own_labels(&container.view),
        Notes::of(&container.view).exposed,
    ));
    changes.add_config(&call.decode().await?.strict()?);
    call.texts("changes").try_for_each(|text| changes.add_instructions(text))?;
    call.texts("author").for_each(|author| changes.add_label(AUTHOR_LABEL, author));
    container.view.digest.iter().for_each(|digest| changes.add_label(BASE_LABEL, digest));
    let request = CommitRequest {
        image: names::placeholder(),
        comment: call.text("comment").unwrap_or_default().to_owned(),
        pause: call.text("pause").is_none() || call.flag("pause"),
        dry_run: false,
    };
    let lines = client.post_lines(&format!("{}/commit", lookup::path(&container.view)), &request).await?;
    let files = Reporter::default().image(lines, None).await?;
    let image = apply(client, &files, changes, &tags).await?;
    reply::created(&json!({"Id": image.digest}))
}

pub async fn pull_or_import(call: Call) -> Reply {
    check_own_platform(&call)?;
    respond(call, |call, reporter| {
        Box::pin(async move {
            match (call.text("fromImage"), call.text("fromSrc")) {
                (Some(image), _) => registry::pull(&call, image, &reporter).await,
                (None, Some("-")) => import(&call, &reporter).await,
                (None, Some(_)) => {
                    Err(Error::usage("Roost does not import from a URL: download the archive, and import the file"))
                }
                (None, None) => Err(Error::usage("the request needs the parameter fromImage or fromSrc")),
            }
        })
    })
    .await
}

async fn import(call: &Call, reporter: &Reporter) -> Result<()> {
    let (client, tags, mut changes) = (call.client(), requested_tags(call)?, Changes::default());
    call.texts("changes").try_for_each(|text| changes.add_instructions(text))?;
    let import = |name: String| async move {
        let path = format!("{}:import?name={}", path::IMAGES, path::segment(&name));
        reporter
            .image(client.post_upload(&path, call.take_reader()).await?, None)
            .await
            .map_err(|error| about_archive(error, &name))
    };
    let image = if changes.is_empty() {
        names::assign(client, &tags, Box::new(|name| Box::pin(import(name)))).await?
    } else {
        apply(client, &import(names::placeholder()).await?, changes, &tags).await?
    };
    reporter.send(status(&image.digest)).await
}

/// Rewords an error that calls the uploaded archive by a placeholder.
fn about_archive(error: Error, name: &str) -> Error {
    if is_untagged(name) { Error { message: error.message.replace(name, "the upload"), ..error } } else { error }
}

pub async fn load(call: Call) -> Reply {
    check_own_platform(&call)?;
    respond(call, |call, reporter| Box::pin(load_archive(call, reporter))).await
}

async fn load_archive(call: Call, reporter: Reporter) -> Result<()> {
    let (client, unnamed, mut placeholders) = (call.client(), names::placeholder(), Vec::new());
    let lines =
        client.post_upload(&format!("{}:load?name={}", path::IMAGES, path::segment(&unnamed)), call.take_reader()).await?;
    reporter.start();
    let last = reporter.follow(lines, None).await.map_err(|error| about_archive(error, &unnamed))?;
    let ImageProgress::Loaded { images } = last else { return Err(no_result()) };
    for ImageRecord { name, digest, .. } in images {
        if is_untagged(&name) {
            reporter.send(line(&format!("Loaded image ID: {digest}"))).await?;
            placeholders.push(name);
            continue;
        }
        if familiar(&name) != name {
            names::add(client, &name, familiar(&name)).await?;
            names::delete(client, &name, false).await?;
        }
        reporter.send(line(&format!("Loaded image: {}", familiar(&name)))).await?;
    }
    names::release(client, &placeholders).await;
    Ok(())
}
