//! `roost compose pull`, `build` and `push`.

use super::{Session, disk::Disk, load, note_ignored};
use crate::{
    client::change::print_planned_action,
    command::{build::build_described, image},
    output::message,
    pod_flags::parse_variables,
};
use api::Result;
use clap::Args;
use compose::{Listing, Options, Project, translate};
use std::collections::BTreeSet;

/// Loads a project, and returns the names of the selected services in the order of their dependencies.
fn select(session: &Session, named: &[String], with_dependencies: bool) -> Result<(Project, Vec<String>)> {
    let options = Options { services: named.to_vec(), skip_service_env_files: true, ..session.options.clone() };
    let project = load::project(&options, &Disk::default())?;
    let mut services = project.list(Listing::Services);
    services.retain(|service| named.is_empty() || with_dependencies || named.contains(service));
    Ok((project, services))
}

/// Pull the images of a project's services into the cluster
///
/// The services keep running their current images until the next up.
///
/// Example: roost compose pull
#[derive(Args)]
pub struct PullArgs {
    /// The services (default: all)
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
    /// Also pull the images of the named services' dependencies
    #[arg(long)]
    include_deps: bool,
    /// Skip the images that can be built
    #[arg(long)]
    ignore_buildable: bool,
    /// Exit with 0 even if some images cannot be pulled
    #[arg(long)]
    ignore_pull_failures: bool,
    #[arg(short, long, hide = true)]
    quiet: bool,
}

pub async fn pull(session: &Session, args: PullArgs) -> Result<u8> {
    note_ignored(&[(args.quiet, "--quiet", "the progress goes to standard error")]);
    let (project, services) = select(session, &args.services, args.include_deps)?;
    let (mut seen, mut code) = (BTreeSet::new(), 0);
    for service in services.iter().filter_map(|name| project.model.services.get(name)) {
        let can_be_built = project.model.services.values().any(|other| other.image == service.image && other.build.is_some());
        let is_skipped = matches!(service.pull_policy.as_str(), "never" | "build") || can_be_built && args.ignore_buildable;
        if service.image.is_empty() || is_skipped || !seen.insert(&service.image) {
            continue;
        }
        if session.dry_run {
            code = print_planned_action(&format!("pull image {}", service.image))?;
        } else if let Err(error) = image::pull(&session.client, &image::pull_request(&service.image)).await {
            if can_be_built || args.ignore_pull_failures {
                message::note(&format!("warning: {} was not pulled: {}", service.image, error.message));
            } else {
                message::error(&error);
                code = error.kind.exit_code();
            }
        }
    }
    Ok(code)
}

/// Build the images of a project's services in the cluster
///
/// The services keep running their current images until the next up.
///
/// Example: roost compose build --no-cache web
#[derive(Args)]
pub struct BuildArgs {
    /// The services (default: all that have build)
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
    /// Set a build argument; without a value, the value comes from the environment
    #[arg(long, value_name = "NAME[=VALUE]")]
    build_arg: Vec<String>,
    /// Do not use the build cache
    #[arg(long)]
    no_cache: bool,
    /// Pull the base images again, in case there are newer versions
    #[arg(long)]
    pull: bool,
    /// Push each image that the service names to its registry
    #[arg(long)]
    push: bool,
    /// Also build the images of the named services' dependencies
    #[arg(long)]
    with_dependencies: bool,
    /// Hide the progress
    #[arg(short, long)]
    quiet: bool,
}

pub async fn build(session: &Session, args: BuildArgs) -> Result<u8> {
    let (mut project, services) = select(session, &args.services, args.with_dependencies)?;
    super::names::assign(&session.client, &mut project).await?;
    let (builds, notes) = translate::builds(&project, &Disk::default())?;
    load::warn(&notes);
    let (arguments, mut seen, mut code) = (parse_variables(&args.build_arg, &[])?, BTreeSet::new(), 0);
    for mut build in services.iter().filter_map(|name| builds.iter().find(|build| build.service == *name)).cloned() {
        let name = build.request.name.clone();
        if !seen.insert(name.clone()) {
            continue;
        }
        if session.dry_run {
            code = print_planned_action(&format!("build image {name}"))?;
            continue;
        }
        build.request.build_args.extend(arguments.clone());
        (build.request.no_cache, build.pull) = (build.request.no_cache || args.no_cache, build.pull || args.pull);
        build_described(&session.client, &build, args.quiet).await?;
        for remote in build.is_named.then_some(&name).into_iter().chain(&build.tags).filter(|_| args.push) {
            image::push_as(&session.client, &name, remote).await?;
        }
    }
    if seen.is_empty() {
        message::note("none of these services has build");
    }
    Ok(code)
}

/// Push the images that a project builds to their registries
///
/// Only services that have both build and image are pushed.
///
/// Example: roost compose push
#[derive(Args)]
pub struct PushArgs {
    /// The services (default: all)
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
    /// Also push the images of the named services' dependencies
    #[arg(long)]
    include_deps: bool,
    /// Exit with 0 even if some images cannot be pushed
    #[arg(long)]
    ignore_push_failures: bool,
    #[arg(short, long, hide = true)]
    quiet: bool,
}

pub async fn push(session: &Session, args: PushArgs) -> Result<u8> {
    note_ignored(&[(args.quiet, "--quiet", "the progress goes to standard error")]);
    let (project, services) = select(session, &args.services, args.include_deps)?;
    let (mut seen, mut code) = (BTreeSet::new(), 0);
    for service in services.iter().filter_map(|name| project.model.services.get(name)) {
        let Some(build) = service.build.as_ref().filter(|_| !service.image.is_empty()) else { continue };
        for remote in std::iter::once(&service.image).chain(&build.tags).filter(|remote| seen.insert(*remote)) {
            if session.dry_run {
                code = print_planned_action(&format!("push image {remote}"))?;
            } else if let Err(error) = image::push_as(&session.client, &service.image, remote).await {
                message::error(&error);
                code = if args.ignore_push_failures { 0 } else { error.kind.exit_code() };
            }
        }
    }
    if seen.is_empty() {
        message::note("none of these services has both build and image");
    }
    Ok(code)
}
