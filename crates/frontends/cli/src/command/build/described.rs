//! Builds an image that a Compose file or Autopilot describes.

use super::{
    context, ensure_base_systems, plan, pull_base_images, read_ignore_file, registry_logins, resolve_context_dir,
    run_flags::ProgressArg, send, step_progress,
};
use crate::{command::image, input};
use api::{
    Result,
    image::{build::BuildRequest, normalise},
};
use compose::translate::ImageBuild;
use recipe::Ignore;
use std::path::{Path, PathBuf};
use wire::client::Client;

/// Builds the image and gives it all its names. With `quiet`, no progress is shown.
pub async fn build_described(client: &Client, build: &ImageBuild, quiet: bool) -> Result<()> {
    let remote = || build.at.error("Roost builds only from a local directory; clone the repository, and name its directory");
    let located = |error: api::Error| api::Error { message: format!("{}: {}", build.at, error.message), ..error };
    let folder = resolve_context_dir(Path::new(build.context.as_ref().ok_or_else(remote)?)).map_err(located)?;
    let mut request = build.request.clone();
    if let Some(file) = &build.dockerfile {
        request.text = input::text(file).map_err(located)?;
        file.rsplit('/').next().unwrap_or_default().clone_into(&mut request.file);
    }
    let full = normalise(&request.name)?;
    if build.pull {
        pull_base_images(client, &plan(&request)?).await?;
    }
    let ignore = read_ignore_file(&folder, Path::new(build.dockerfile.as_ref().unwrap_or(&request.file)))?;
    send_and_follow(client, request, move |to| context::pack(&folder, &ignore, to), quiet).await?;
    for further in &build.tags {
        image::tag(client, &full, further).await?;
    }
    Ok(())
}

/// Builds an image from a folder without its ignored files, and shows the progress.
pub async fn build_folder(client: &Client, request: BuildRequest, folder: PathBuf, ignore: Ignore) -> Result<()> {
    send_and_follow(client, request, move |to| context::pack(&folder, &ignore, to), false).await
}

async fn send_and_follow(
    client: &Client,
    request: BuildRequest,
    pack: impl FnOnce(std::fs::File) -> std::io::Result<()> + Send + 'static,
    quiet: bool,
) -> Result<()> {
    let (plan, full) = (plan(&request)?, normalise(&request.name)?);
    ensure_base_systems(client, &plan, None).await?;
    let request = BuildRequest { logins: registry_logins(client, &plan).await?, ..request };
    let lines = send(client, &request, None, pack).await?;
    let (record, took) = step_progress::follow(lines, &full, if quiet { ProgressArg::Quiet } else { ProgressArg::Auto }).await?;
    if !quiet {
        image::print_image_ready(&record, took);
    }
    Ok(())
}
