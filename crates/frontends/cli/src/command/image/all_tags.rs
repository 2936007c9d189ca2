//! `--all-tags`: pulls or pushes every tag of a repository, one after the other.

use super::{PullArgs, PushArgs, follow, pull_one, resolve_login, wait_for_outcome};
use crate::{client::change::print_planned_action, output};
use api::{
    Error, Result,
    image::ImageRecord,
    path,
    view::{PullRequest, PushRequest},
};
use dockermap::image::reference::split_tag;
use http::Method;
use wire::client::Client;

fn unexpected_tag_error() -> Error {
    Error::usage("--all-tags cannot be combined with a tag in the image name: leave out the tag, or --all-tags")
}

/// Runs `roost image pull --all-tags`.
pub async fn pull(client: &Client, args: PullArgs) -> Result<u8> {
    if !split_tag(&args.image).1.is_empty() {
        return Err(unexpected_tag_error());
    }
    let (server, insecure, login) = (args.server, args.registry.insecure, resolve_login(args.registry.user, &args.image).await?);
    let request = PullRequest { server, insecure, login, ..PullRequest::new(&args.image) };
    let tags: Vec<String> = client.send(Method::POST, &format!("{}:tags", path::IMAGES), &request).await?;
    if args.change.dry_run {
        return print_planned_action(&format!("pull {} of {}", output::counted(tags.len(), "image"), args.image));
    }
    for tag in tags {
        let one = PullRequest { image: format!("{}:{tag}", args.image), ..request.clone() };
        pull_one(client, &one, &args.quiet).await?;
    }
    Ok(0)
}

/// Runs `roost image push --all-tags`.
pub async fn push(client: &Client, args: PushArgs) -> Result<u8> {
    let (repository, tag) = split_tag(&args.image);
    let to = args.to.as_deref().unwrap_or(repository);
    if !tag.is_empty() || !split_tag(to).1.is_empty() {
        return Err(unexpected_tag_error());
    }
    let full = api::image::normalise(repository)?;
    let there: Vec<ImageRecord> = client.get(path::IMAGES).await?;
    let of_it = |image: &&ImageRecord| !image.is_internal() && split_tag(&image.name).0 == split_tag(&full).0;
    let all: Vec<&ImageRecord> = there.iter().filter(of_it).collect();
    if all.is_empty() {
        return Err(Error::not_found(format!("no image {repository} of any tag in this cluster")).hint("see: roost image list"));
    }
    if args.change.dry_run {
        return print_planned_action(&format!("push {} of {repository} to {to}", output::counted(all.len(), "image")));
    }
    let (insecure, login) = (args.registry.insecure, resolve_login(args.registry.user, to).await?);
    for image in all {
        if args.quiet.platform.is_some() {
            args.quiet.check_platform(image)?;
        }
        let to = format!("{to}:{}", split_tag(&image.name).1);
        let request =
            PushRequest { image: image.name.clone(), to: to.clone(), insecure, login: login.clone(), ..PushRequest::default() };
        let lines = super::start_operation(client, "push", &request).await?;
        if args.quiet.quiet {
            wait_for_outcome(lines, &to).await?;
            output::print(&format!("{to}\n"))?;
        } else {
            follow(lines, &to).await?;
        }
    }
    Ok(0)
}
