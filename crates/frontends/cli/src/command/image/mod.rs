//! `roost image`: lists, pulls, pushes, imports, exports, bootstraps and deletes images.

mod all_tags;
mod archives;
mod history;
mod list;
mod names;
mod outdated;
mod resume;
mod transfer_progress;

pub use resume::{ResumedLines, resumed};
pub use transfer_progress::{follow, print_image_ready, wait_for_image};

use crate::{
    client::{change::print_planned_action, registry_credentials},
    docker::ignored_flags::{IgnoredFlags, PullFlagSet},
    output::{self, Format, message},
    parser::flags::DryRunArgs,
};
use api::{
    Error, Name, Result,
    image::{ImageProgress, ImageRecord},
    object::WithMetadata,
    path,
    view::{BootstrapRequest, ChangeSummary, Login, PullRequest, PushRequest},
};
use clap::{Args, Subcommand};
use http::Method;
use transfer_progress::wait_for_outcome;
use wire::client::{Client, Lines};

#[derive(Subcommand)]
pub enum ImageCommand {
    /// List images
    ///
    /// Example: roost image list
    #[command(visible_alias = "ls")]
    List(list::ImagesArgs),
    Show(ShowArgs),
    Pull(PullArgs),
    Push(PushArgs),
    Outdated(outdated::OutdatedArgs),
    Import(archives::ImportArgs),
    Export(archives::ExportArgs),
    Save(archives::SaveArgs),
    Load(archives::LoadArgs),
    History(history::HistoryArgs),
    Bootstrap(BootstrapArgs),
    Tag(names::TagArgs),
    /// Let all projects use an image of the default project
    ///
    /// Example: roost image share web
    Share(names::ShareArgs),
    /// Stop sharing an image; existing containers keep it
    ///
    /// Example: roost image unshare web
    Unshare(names::ShareArgs),
    #[command(visible_alias = "rm")]
    Delete(names::DeleteArgs),
    Prune(PruneArgs),
}

/// Show an image
///
/// Example: roost image show web
#[derive(Args)]
pub struct ShowArgs {
    /// Name of the image
    pub name: String,
    /// Output format; table is human-readable text
    #[arg(short, long, value_parser = output::format_parser(output::TEXT_FORMATS), default_value = "table")]
    pub output: Format,
}

/// Pull an image from a registry
///
/// Example: roost image pull 127.0.0.1:5000/web:1.2
#[derive(Args)]
pub struct PullArgs {
    /// Name of the image
    pub image: String,
    /// Pull every tag of the repository; give the name without a tag
    #[arg(short, long)]
    pub all_tags: bool,
    /// Server that pulls the image; other servers fetch it from there when they need it
    #[arg(long)]
    pub server: Option<Name>,
    #[command(flatten)]
    pub quiet: QuietArgs,
    #[command(flatten)]
    pub unneeded: IgnoredFlags<PullFlagSet>,
    #[command(flatten)]
    pub registry: RegistryArgs,
    #[command(flatten)]
    pub change: DryRunArgs,
}

/// The `--quiet` and `--platform` flags of Docker's `pull` and `push`.
#[derive(Args)]
pub struct QuietArgs {
    /// Print only the image's name
    #[arg(short, long)]
    pub quiet: bool,
    /// Fail if the image is not for this platform, such as linux/amd64
    #[arg(long, value_name = "OS/ARCHITECTURE")]
    pub platform: Option<String>,
}

/// The flags for connecting to a registry.
#[derive(Args)]
pub struct RegistryArgs {
    /// Do not verify the registry's certificate, and use plain HTTP if it does not support TLS
    #[arg(long)]
    pub insecure: bool,
    /// Log in as this user instead of using the saved login; the password is read from standard input
    #[arg(short, long, value_name = "NAME")]
    pub user: Option<String>,
}

/// Push an image to a registry
///
/// Example: roost image push web 127.0.0.1:5000/team/web:1.2
#[derive(Args)]
pub struct PushArgs {
    /// Name of the image in the cluster
    pub image: String,
    /// The destination, as registry/name:tag (default: the image's own name)
    pub to: Option<String>,
    /// Push every tag of the repository; give the name without a tag
    #[arg(short, long)]
    pub all_tags: bool,
    #[command(flatten)]
    pub quiet: QuietArgs,
    #[command(flatten)]
    pub unneeded: IgnoredFlags<PullFlagSet>,
    #[command(flatten)]
    pub registry: RegistryArgs,
    #[command(flatten)]
    pub change: DryRunArgs,
}

/// Remove unused image content from every server
///
/// Images that containers and jobs use, or could be rolled back to, are always kept.
///
/// Example: roost image prune --all
#[derive(Args)]
pub struct PruneArgs {
    /// Also remove named images that are not in use
    #[arg(short, long)]
    pub all: bool,
    /// Accepted for scripts; has no effect, because the command does not ask for confirmation
    #[arg(short, long)]
    pub force: bool,
    #[command(flatten)]
    pub change: DryRunArgs,
}

/// Build a base image from a distribution's packages, using the server's package sources
///
/// Example: roost image bootstrap debian bookworm --include nginx-light --name nginx -- nginx -g "daemon off;"
#[derive(Args)]
pub struct BootstrapArgs {
    /// The distribution: debian or ubuntu
    pub distribution: String,
    /// The release: bookworm, trixie, noble…
    pub release: String,
    /// Additional packages to install
    #[arg(long, value_delimiter = ',', value_name = "PACKAGE")]
    pub include: Vec<String>,
    /// Name of the image (default: distribution/release)
    #[arg(short, long)]
    pub name: Option<String>,
    /// Server to build the image on
    #[arg(long)]
    pub server: Option<Name>,
    /// The image's default command. Without one, the image boots a whole system with systemd, or with an init from --include
    #[arg(last = true)]
    pub command: Vec<String>,
    #[command(flatten)]
    pub change: DryRunArgs,
}

/// Runs a `roost image` subcommand.
pub async fn run(client: &Client, command: ImageCommand) -> Result<u8> {
    match command {
        ImageCommand::List(args) => list::list(client, args).await?,
        ImageCommand::Show(args) => {
            let image: WithMetadata<ImageRecord> = client.get(&format!("{}/{}", path::IMAGES, path::segment(&args.name))).await?;
            output::print_object(image, &[], args.output)?
        }
        ImageCommand::Pull(args) => return run_pull(client, args).await,
        ImageCommand::Push(args) => return push(client, args).await,
        ImageCommand::Outdated(args) => return outdated::outdated(client, args).await,
        ImageCommand::Export(args) => return archives::export(client, args).await,
        ImageCommand::Save(args) => return archives::save(client, args).await,
        ImageCommand::Load(args) => return archives::load(client, args).await,
        ImageCommand::History(args) => history::history(client, args).await?,
        ImageCommand::Prune(args) => return super::prune::prune_images(client, args.all, args.change.dry_run).await,
        ImageCommand::Import(args) => return archives::import(client, args).await,
        ImageCommand::Bootstrap(args) => return bootstrap(client, args).await,
        ImageCommand::Tag(args) => return names::tag(client, args).await,
        ImageCommand::Share(args) => return names::share(client, args, true).await,
        ImageCommand::Unshare(args) => return names::share(client, args, false).await,
        ImageCommand::Delete(args) => return names::delete(client, args).await,
    }
    Ok(0)
}

/// Fetches an image that a command needs and the cluster lacks. `debian/<release>` and `ubuntu/<release>` are built from
/// packages; all other images are pulled. If the pull fails, returns `missing` with the pull error as a detail.
pub async fn fetch_missing(client: &Client, image: &str, server: Option<&Name>, missing: Error) -> Result<()> {
    if let Some(request) = BootstrapRequest::for_image(image) {
        message::note(&format!("image {image} does not exist yet: building it from packages"));
        return build_base_system(client, &BootstrapRequest { server: server.cloned(), ..request }).await;
    }
    match pull(client, &pull_request(image)).await {
        Ok(()) => Ok(()),
        Err(why) => Err(Error { details: vec![format!("and it cannot be pulled: {}", why.message)], ..missing }),
    }
}

/// Whether an image name refers to a distribution base image that can be built from packages, such as `debian/bookworm`.
pub fn is_base_system(image: &str) -> bool {
    BootstrapRequest::for_image(image).is_some()
}

/// Returns the login for `user`, with the password from standard input. Without a user, returns the saved login for the image's
/// registry.
async fn resolve_login(user: Option<String>, image: &str) -> Result<Option<Login>> {
    let Some(user) = user else { return Ok(registry_credentials::login_for_image(image)) };
    read_password(&user).await.map(|password| Some(Login { user, password }))
}

/// Reads a password from the first line of standard input.
pub async fn read_password(user: &str) -> Result<String> {
    let text = base::supervise::Scope::blocking(|| crate::input::text("-")).await.map_err(Error::failed)??;
    match text.lines().next().filter(|line| !line.is_empty()) {
        Some(password) => Ok(password.to_owned()),
        None => Err(Error::usage(format!("the password of {user} is expected on standard input"))),
    }
}

/// Runs `roost image pull`.
async fn run_pull(client: &Client, args: PullArgs) -> Result<u8> {
    args.unneeded.report()?;
    let name = api::image::normalise(&args.image)?;
    if args.all_tags {
        return all_tags::pull(client, args).await;
    }
    if args.change.dry_run {
        return print_planned_action(&format!("pull image {name}"));
    }
    let login = resolve_login(args.registry.user, &args.image).await?;
    let (server, insecure) = (args.server, args.registry.insecure);
    pull_one(client, &PullRequest { server, insecure, login, ..PullRequest::new(&args.image) }, &args.quiet).await.map(|()| 0)
}

async fn pull_one(client: &Client, request: &PullRequest, quiet: &QuietArgs) -> Result<()> {
    let name = api::image::normalise(&request.image)?;
    let (image, took) = wait_for_image(start_operation(client, "pull", request).await?, &name).await?;
    quiet.check_platform(&image)?;
    if quiet.quiet {
        return output::print(&format!("{name}\n"));
    }
    print_image_ready(&image, took);
    Ok(())
}

impl QuietArgs {
    /// Fails if `--platform` is set and the image is for another platform.
    fn check_platform(&self, image: &ImageRecord) -> Result<()> {
        self.platform.as_deref().map_or(Ok(()), |platform| check_platform(image, platform))
    }
}

/// Fails unless the image is for `platform`, which is written as `linux/amd64` or `arm64`.
pub fn check_platform(image: &ImageRecord, platform: &str) -> Result<()> {
    image.check_platform(platform)
}

async fn push(client: &Client, args: PushArgs) -> Result<u8> {
    args.unneeded.report()?;
    if args.all_tags {
        return all_tags::push(client, args).await;
    }
    let to = args.to.unwrap_or_else(|| args.image.clone());
    if args.quiet.platform.is_some() {
        args.quiet.check_platform(&client.get(&format!("{}/{}", path::IMAGES, path::segment(&args.image))).await?)?;
    }
    if args.change.dry_run {
        return print_planned_action(&format!("push image {} to {to}", api::image::normalise(&args.image)?));
    }
    let request = PushRequest {
        image: args.image.clone(),
        to: to.clone(),
        insecure: args.registry.insecure,
        login: resolve_login(args.registry.user, &to).await?,
        ..PushRequest::default()
    };
    let lines = start_operation(client, "push", &request).await?;
    if args.quiet.quiet {
        wait_for_outcome(lines, &to).await?;
        return output::print(&format!("{to}\n")).map(|()| 0);
    }
    follow(lines, &to).await.map(|()| 0)
}

/// Creates a pull request for an image, with the saved login for its registry.
pub fn pull_request(image: &str) -> PullRequest {
    PullRequest { login: registry_credentials::login_for_image(image), ..PullRequest::new(image) }
}

/// Pulls an image and shows the progress.
pub async fn pull(client: &Client, request: &PullRequest) -> Result<()> {
    follow(start_operation(client, "pull", request).await?, &request.image).await
}

/// Gives an image another name.
pub async fn tag(client: &Client, image: &str, to: &str) -> Result<()> {
    let path = format!("{}/{}/tag", path::IMAGES, path::segment(image));
    client.send::<_, ChangeSummary>(Method::POST, &path, &serde_json::json!({ "to": to })).await.map(drop)
}

/// Pushes an image under the name `to`, which includes the registry, and shows the progress.
pub async fn push_as(client: &Client, image: &str, to: &str) -> Result<()> {
    let request = PushRequest {
        image: image.to_owned(),
        to: to.to_owned(),
        login: registry_credentials::login_for_image(to),
        ..PushRequest::default()
    };
    follow(start_operation(client, "push", &request).await?, to).await
}

/// Starts a long-running image operation, and returns its stream of progress messages.
async fn start_operation<B: serde::Serialize + Sync>(client: &Client, verb: &str, request: &B) -> Result<Lines<ImageProgress>> {
    let body = serde_json::to_vec(request).map_err(|error| Error::failed(error.to_string()))?;
    let headers = [("content-type", "application/json".to_owned())];
    client.lines(Method::POST, &format!("{}:{verb}", path::IMAGES), Some(body.into()), &headers).await
}

async fn bootstrap(client: &Client, args: BootstrapArgs) -> Result<u8> {
    let name = args.name.clone().unwrap_or_else(|| format!("{}/{}", args.distribution, args.release));
    if args.change.dry_run {
        return print_planned_action(&format!(
            "build image {} from {} {}",
            api::image::normalise(&name)?,
            args.distribution,
            args.release
        ));
    }
    let request = BootstrapRequest {
        distribution: args.distribution,
        release: args.release,
        include: args.include,
        name: args.name,
        command: args.command,
        server: args.server,
    };
    build_base_system(client, &request).await.map(|()| 0)
}

/// Builds a distribution base image from packages, and shows the progress.
pub async fn build_base_system(client: &Client, request: &BootstrapRequest) -> Result<()> {
    let name = request.name.clone().unwrap_or_else(|| format!("{}/{}", request.distribution, request.release));
    follow(start_operation(client, "bootstrap", request).await?, &name).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_of_distributions_and_releases_are_base_systems() {
        let made = |name: &str| BootstrapRequest::for_image(name).map(|r| format!("{} {}", r.distribution, r.release));
        assert_eq!(made("debian/bookworm").as_deref(), Some("debian bookworm"));
        assert_eq!(made("ubuntu/noble:latest").as_deref(), Some("ubuntu noble"));
        for other in ["debian", "debian:12", "debian/bookworm:1", "fedora/40", "127.0.0.1:5000/debian/bookworm"] {
            assert_eq!(made(other), None, "{other}");
        }
    }
}
