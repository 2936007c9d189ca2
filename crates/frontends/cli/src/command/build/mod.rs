//! `roost build`: builds an image from a Dockerfile or recipe and its context directory.

mod compact_progress;
mod context;
mod described;
mod run_flags;
mod stdin_context;
mod step_progress;

pub use compact_progress::follow_on_one_line;
pub use described::{build_described, build_folder};

use super::image;
use crate::{
    client::{change::print_planned_action, registry_credentials},
    docker::ignored_flags::{BuildFlagSet, IgnoredFlags},
    input::{self, read_error},
    parser::flags::DryRunArgs,
};
use api::{
    Error, Name, Result,
    collections::CollectMap as _,
    image::{
        ImageRecord,
        build::{BuildRequest, Secret},
        normalise,
        registry::external,
    },
    path,
    spec::ContainerKind,
    view::Login,
};
use base::supervise::Scope;
use base64::{Engine as _, engine::general_purpose::STANDARD};
use clap::{Args, ValueEnum};
use http::Method;
use recipe::{Ignore, Kind, Options, Plan, Platform};
use run_flags::{CommandsArgs, ProgressArg};
use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::Read as _,
    os::fd::OwnedFd,
    path::{Path, PathBuf},
};
use stdin_context::StdinContext;
use wire::client::Client;

/// The default names of the build file, in the order in which they are tried.
const DEFAULT_BUILD_FILES: [&str; 3] = ["Dockerfile", "roost.recipe", "Recipe"];
/// The maximum size of one build secret.
const MAX_SECRET_BYTES: u64 = 500 << 10;

/// Build an image from a Dockerfile or a recipe
///
/// The build file is the first of Dockerfile, roost.recipe and Recipe that exists in the context directory. Files listed in
/// .dockerignore are not sent.
///
/// Example: roost build ./site -t site:2
#[derive(Args)]
pub struct BuildArgs {
    /// The build context directory, or - to read a Dockerfile or a tar archive from standard input
    #[arg(default_value = ".")]
    pub folder: PathBuf,
    /// Name of the image; repeat for additional names (default: the directory's name)
    #[arg(short = 't', long = "tag", value_name = "NAME")]
    pub names: Vec<String>,
    /// The Dockerfile or recipe, or - for standard input
    #[arg(short, long)]
    pub file: Option<PathBuf>,
    /// Stop at this stage
    #[arg(long, value_name = "STAGE")]
    pub target: Option<String>,
    /// Set a build argument; without a value, the value comes from the environment
    #[arg(long, value_name = "NAME=VALUE")]
    pub build_arg: Vec<String>,
    /// Expose a secret to build steps without storing it in the image
    #[arg(long, value_name = "id=NAME,src=FILE")]
    pub secret: Vec<String>,
    /// Label the image
    #[arg(long, value_name = "KEY[=VALUE]")]
    pub label: Vec<String>,
    /// Pull the base images again, in case there are newer versions
    #[arg(long)]
    pub pull: bool,
    /// Fail if the image is not for this platform, such as linux/amd64; only the cluster's platform can be built
    #[arg(long, value_name = "OS/ARCHITECTURE")]
    pub platform: Option<String>,
    /// Write the image's digest to this file
    #[arg(long, value_name = "FILE")]
    pub iidfile: Option<PathBuf>,
    /// Push the image to the registry given in its name
    #[arg(long)]
    pub push: bool,
    /// Accepted for Docker compatibility; the image is always stored in the cluster
    #[arg(long)]
    pub load: bool,
    /// Accepted for Docker compatibility; intermediate containers are always removed
    #[arg(long)]
    pub rm: bool,
    /// Accepted for Docker compatibility; intermediate containers are also removed after a failure
    #[arg(long)]
    pub force_rm: bool,
    /// Do not use the build cache
    #[arg(long)]
    pub no_cache: bool,
    /// Type of the image (default: the type set in the build file)
    #[arg(long = "type", value_enum, value_name = "TYPE")]
    pub kind: Option<Type>,
    /// Server to build on
    #[arg(long)]
    pub server: Option<Name>,
    /// Hide the build's progress, and print only the image's digest
    #[arg(short, long)]
    pub quiet: bool,
    /// Style of the progress output
    #[arg(long, value_enum, value_name = "HOW")]
    pub progress: Option<ProgressArg>,
    #[command(flatten)]
    pub commands: CommandsArgs,
    #[command(flatten)]
    pub unneeded: IgnoredFlags<BuildFlagSet>,
    #[command(flatten)]
    pub change: DryRunArgs,
}

/// The image types that `--type` accepts.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Type {
    /// An application container, which runs one program
    App,
    /// A system container, which runs a whole system with its own init
    System,
}

impl From<Type> for ContainerKind {
    fn from(kind: Type) -> Self {
        match kind {
            Type::App => Self::App,
            Type::System => Self::System,
        }
    }
}

/// Runs `roost build`.
pub async fn build(client: &Client, args: BuildArgs) -> Result<u8> {
    args.unneeded.report()?;
    let given = (args.folder.as_os_str() == "-").then(StdinContext::read).transpose()?;
    let folder = resolve_context_dir(given.as_ref().map_or(&args.folder, StdinContext::path))?;
    let (file, text) = read_build_file(&folder, args.file.as_deref())?;
    let name = args.names.first().cloned().map_or_else(|| default_image_name(&folder), Ok)?;
    let full = normalise(&name)?;
    let request = BuildRequest {
        name,
        file,
        text,
        target: args.target,
        build_args: args.build_arg.iter().map(|text| parse_build_arg(text)).collect::<Result<_>>()?,
        labels: parse_labels(&args.label),
        no_cache: args.no_cache,
        secrets: args.secret.iter().map(|text| parse_secret(text)).collect::<Result<_>>()?,
        kind: args.kind.map(Into::into),
        commands: args.commands.commands()?,
        ..BuildRequest::default()
    };
    let plan = plan(&request)?;
    for name in &plan.unused {
        crate::output::message::note(&format!("nothing in {} uses --build-arg {name}", request.file));
    }
    if args.change.dry_run {
        let steps: usize = plan.stages.iter().map(|stage| 1 + stage.instructions.len()).sum();
        return print_planned_action(&format!("build image {full} in {}", crate::output::counted(steps, "step")));
    }
    ensure_base_systems(client, &plan, args.server.as_ref()).await?;
    if args.pull {
        pull_base_images(client, &plan).await?;
    }
    let request = BuildRequest { logins: registry_logins(client, &plan).await?, ..request };
    let ignore = read_ignore_file(&folder, args.file.as_deref().unwrap_or(Path::new(&request.file)))?;
    let progress = if args.quiet { ProgressArg::Quiet } else { args.progress.unwrap_or_default() };
    let lines = send(client, &request, args.server.as_ref(), move |to| context::pack(&folder, &ignore, to)).await?;
    let (image, took) = step_progress::follow(lines, &full, progress).await?;
    if let Some(platform) = &args.platform {
        image::check_platform(&image, platform)?;
    }
    if args.quiet {
        crate::output::print(&format!("{}\n", image.digest))?;
    } else {
        image::print_image_ready(&image, took);
    }
    if let Some(file) = &args.iidfile {
        let written = fs::write(file, &image.digest);
        written.map_err(|error| Error::failed(format!("cannot write {}: {error}", file.display())))?;
    }
    for further in args.names.iter().skip(1) {
        image::tag(client, &full, further).await?;
    }
    for name in args.names.iter().filter(|_| args.push) {
        image::push_as(client, &full, name).await?;
    }
    Ok(0)
}

/// Returns the logins for the registries that the build must pull from. Images that the cluster already has are skipped, because
/// looking up a login may prompt the user.
async fn registry_logins(client: &Client, plan: &Plan) -> Result<BTreeMap<String, Login>> {
    let here: Vec<ImageRecord> = client.get(path::IMAGES).await?;
    let is_here = |name: &str| normalise(name).is_ok_and(|name| here.iter().any(|image| image.name == name));
    let images = plan.images();
    let wanted = images.iter().filter(|(name, _)| !is_here(name));
    let one_of_each: BTreeMap<&str, &str> =
        wanted.map(|(name, _)| (external::registry_of_image(name), name.as_str())).collect_map();
    let login = |(registry, name): (&str, &str)| Some((registry.to_owned(), registry_credentials::login_for_image(name)?));
    Ok(one_of_each.into_iter().filter_map(login).collect())
}

/// Parses labels of the form `KEY=VALUE`. A key alone gets an empty value.
fn parse_labels(typed: &[String]) -> BTreeMap<String, String> {
    typed
        .iter()
        .map(|text| text.split_once('=').unwrap_or((text, "")))
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .collect_map()
}

/// Pulls the images that the build names in `FROM` or copies from, except distribution base images, which the cluster builds from
/// packages. If a pull fails and the cluster has the image, that copy is used.
async fn pull_base_images(client: &Client, plan: &Plan) -> Result<()> {
    for (name, _) in plan.images().into_iter().filter(|(name, _)| !image::is_base_system(name)) {
        if let Err(error) = image::pull(client, &image::pull_request(&name)).await {
            let here = client.get::<ImageRecord>(&format!("{}/{}", path::IMAGES, path::segment(&name))).await;
            here.map_err(|_| error.clone())?;
            crate::output::message::note(&format!("using the cluster's existing image {name}: {}", error.message));
        }
    }
    Ok(())
}

/// Builds an image from in-memory files, such as an app's recipe and the files that it copies.
pub async fn build_files(
    client: &Client,
    request: BuildRequest,
    files: Vec<(String, Vec<u8>)>,
    server: Option<&Name>,
) -> Result<ImageRecord> {
    ensure_base_systems(client, &plan(&request)?, server).await?;
    let full = normalise(&request.name)?;
    let lines = send(client, &request, server, move |to| context::pack_files(&files, to)).await?;
    step_progress::follow(lines, &full, ProgressArg::Auto).await.map(|(image, _)| image)
}

/// Parses and plans the build locally, so that errors in the build file are reported before anything is sent.
pub fn plan(request: &BuildRequest) -> Result<Plan> {
    let recipe = recipe::read(Kind::from_file_name(&request.file), &request.text)?;
    let options = Options {
        target: request.target.clone(),
        build_args: request.build_args.clone(),
        // `TARGETARCH` can select the base images to prepare. The builder plans again for its own platform.
        ..Options::new(Platform::host())
    };
    Ok(Plan::new(&recipe.build, &options)?)
}

/// Builds from packages each distribution base image, such as `debian/bookworm`, that the build needs and the cluster lacks. The
/// builder fetches all other images itself.
async fn ensure_base_systems(client: &Client, plan: &Plan, server: Option<&Name>) -> Result<()> {
    let mut needed: Vec<String> = plan.images().into_iter().map(|(name, _)| name).collect();
    needed.retain(|name| image::is_base_system(name));
    needed.dedup();
    if needed.is_empty() {
        return Ok(());
    }
    let there: Vec<ImageRecord> = client.get(path::IMAGES).await?;
    for name in needed.iter().filter(|name| !there.iter().any(|image| image.name == **name)) {
        image::fetch_missing(client, name, server, Error::not_found(format!("no image {name}"))).await?;
    }
    Ok(())
}

/// Uploads the build request and context, and returns the stream of progress messages.
async fn send<'a>(
    client: &'a Client,
    request: &BuildRequest,
    server: Option<&Name>,
    pack: impl FnOnce(File) -> std::io::Result<()> + Send + 'static,
) -> Result<image::ResumedLines<'a>> {
    let json = serde_json::to_vec(request).map_err(|error| Error::failed(format!("cannot write the request: {error}")))?;
    let member = api::image::build::encode_request_member(&json)?;
    let query = server.map(|server| format!("?server={server}")).unwrap_or_default();
    let target = format!("{}:build{query}", path::IMAGES);
    let (reader, writer): (OwnedFd, OwnedFd) =
        nix::unistd::pipe().map_err(|error| Error::failed(format!("cannot create a pipe: {error}")))?;
    let packing = Scope::blocking(move || {
        let mut to = File::from(writer);
        std::io::Write::write_all(&mut to, &member).and_then(|()| pack(to))
    });
    let sending = client.upload(Method::POST, &target, tokio::fs::File::from_std(File::from(reader)));
    let (packed, sent) = tokio::join!(packing, sending);
    match packed.map_err(Error::failed)? {
        // A broken pipe only means that the server replied before the upload ended. Its reply is more useful than that error.
        Err(error) if error.kind() != std::io::ErrorKind::BrokenPipe => {
            Err(Error::failed(format!("cannot read the build context: {error}")))
        }
        _ => sent.map(|lines| image::resumed(client, lines)),
    }
}

fn resolve_context_dir(path: &Path) -> Result<PathBuf> {
    let shown = path.display().to_string();
    let found = path.canonicalize().map_err(|error| read_error(&shown, &error))?;
    if found.is_dir() { Ok(found) } else { Err(Error::usage(format!("{shown} is a file: give its directory, and -f {shown}"))) }
}

/// Finds the Dockerfile or recipe, and returns its file name and contents.
fn read_build_file(folder: &Path, requested: Option<&Path>) -> Result<(String, String)> {
    let path = match requested {
        Some(path) if path.as_os_str() == "-" => return Ok(("Dockerfile".to_owned(), input::text(path)?)),
        Some(path) => path.to_owned(),
        None => {
            let found = DEFAULT_BUILD_FILES.iter().map(|name| folder.join(name)).find(|path| path.is_file());
            found.ok_or_else(|| {
                Error::not_found(format!("there is no {} in {}", DEFAULT_BUILD_FILES.join(", "), folder.display()))
                    .hint("give the file with -f")
            })?
        }
    };
    let text = input::text(&path)?;
    let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    Ok((name, text))
}

/// Derives an image name from the directory's name. Characters that are invalid in an image name become hyphens.
fn default_image_name(folder: &Path) -> Result<String> {
    let name = folder.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
    let name: String = name.chars().map(|c| if c.is_ascii_alphanumeric() || "._-".contains(c) { c } else { '-' }).collect();
    let name = name.trim_matches(['-', '.', '_']);
    if name.is_empty() {
        return Err(Error::usage(format!("cannot derive an image name from {}: give one with -t", folder.display())));
    }
    Ok(name.to_owned())
}

/// Parses a `--build-arg`: `NAME=VALUE`, or a name whose value comes from the environment.
fn parse_build_arg(text: &str) -> Result<(String, String)> {
    let (name, value) = match text.split_once('=') {
        Some((name, value)) => (name, value.to_owned()),
        None => {
            let value = std::env::var(text);
            (
                text,
                value.map_err(|_| Error::usage(format!("--build-arg {text} has no value, and the environment has no {text}")))?,
            )
        }
    };
    if name.is_empty() { Err(Error::usage(format!("--build-arg {text} has no name"))) } else { Ok((name.to_owned(), value)) }
}

/// Parses a `--secret` (`id=NAME,src=FILE` or `id=NAME,env=VARIABLE`) and reads its value.
fn parse_secret(text: &str) -> Result<(String, Secret)> {
    let wrong = |why: &str| Error::usage(format!("--secret {text}: {why}: write id=NAME,src=FILE"));
    let (mut id, mut src, mut env) = (None, None, None);
    for field in text.split(',') {
        match field.split_once('=') {
            Some(("id", value)) => id = Some(value),
            Some(("src" | "source", value)) => src = Some(value),
            Some(("env", value)) => env = Some(value),
            Some(("type", "file" | "env")) => {}
            _ => return Err(wrong(&format!("{field} is not understood"))),
        }
    }
    let id = id.filter(|id| !id.is_empty()).ok_or_else(|| wrong("it has no id"))?;
    let bytes = match (src, env) {
        (Some(src), None) => {
            let mut bytes = Vec::new();
            let read = File::open(src).and_then(|file| file.take(MAX_SECRET_BYTES + 1).read_to_end(&mut bytes));
            read.map_err(|error| read_error(src, &error))?;
            bytes
        }
        (None, Some(env)) => std::env::var(env).map_err(|_| wrong(&format!("the environment has no {env}")))?.into_bytes(),
        _ => return Err(wrong("it needs either src or env")),
    };
    if bytes.len() as u64 > MAX_SECRET_BYTES {
        return Err(Error::usage(format!("the secret {id} is larger than {} bytes", MAX_SECRET_BYTES)));
    }
    Ok((id.to_owned(), Secret(STANDARD.encode(bytes))))
}

/// Reads the ignore patterns from `<build file>.dockerignore` if it exists, otherwise from the context's `.dockerignore`.
fn read_ignore_file(folder: &Path, file: &Path) -> Result<Ignore> {
    let name = file.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let own = match file.parent().filter(|_| file.components().count() > 1) {
        Some(parent) => parent.join(format!("{name}.dockerignore")),
        None => folder.join(format!("{name}.dockerignore")),
    };
    let list = [own, folder.join(".dockerignore")].into_iter().find(|path| path.is_file());
    let Some(path) = list else { return Ok(Ignore::default()) };
    let text = input::text(&path)?;
    // Reject unusual line endings: a pattern that is joined to the previous line would exclude nothing.
    api::primitives::text::entries(&text, &input::name(&path))?;
    Ok(Ignore::parse(&text)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn image_name_is_derived_from_the_directory() {
        let name = |text: &str| default_image_name(Path::new(text)).map_err(|error| error.message);
        assert_eq!(name("/src/Web Site").as_deref(), Ok("web-site"));
        assert_eq!(name("/src/.hidden").as_deref(), Ok("hidden"));
        assert_eq!(name("/").unwrap_err(), "cannot derive an image name from /: give one with -t");
    }

    #[test]
    fn build_args_and_secrets_are_parsed() {
        assert_eq!(parse_build_arg("A=b=c").unwrap(), ("A".to_owned(), "b=c".to_owned()));
        assert!(parse_build_arg("=b").is_err() && parse_build_arg("NO_SUCH_VARIABLE_HERE").is_err());
        for wrong in ["", "id=a", "src=/x", "id=,src=/x", "id=a,src=/x,env=Y", "id=a,colour=red"] {
            assert!(parse_secret(wrong).unwrap_err().message.starts_with(&format!("--secret {wrong}: ")), "{wrong}");
        }
        assert_eq!(parse_secret("id=a,src=/no/such/file").unwrap_err().kind, api::Kind::NotFound);
    }
}
