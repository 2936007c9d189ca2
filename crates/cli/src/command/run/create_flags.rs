//! The Docker flags that only `run` and `create` have: pulling the image, publishing exposed ports, `--link`, `--volumes-from`
//! and `--cidfile`.

use crate::{command::image, input::read_error, output::message, parser::values::ExposedArg};
use api::{Error, Kind, Name, Result, image::ImageRecord, path, spec::PublishedPort, view::ContainerRequest};
use clap::{Args, ValueEnum};
use std::{path::PathBuf, sync::Arc};
use wire::client::Client;

/// The flags of `run` and `create` that a job does not have.
#[derive(Args, Clone, Default)]
pub struct CreateFlags {
    /// Publish every port that the image or --expose lists, under the same number if that is free
    #[arg(short = 'P', long)]
    pub publish_all: bool,
    /// Declare a port for --publish-all: 80, 53/udp
    #[arg(long, value_name = "PORT")]
    pub expose: Vec<ExposedArg>,
    /// Make another container reachable under an additional name: db, db:mysql
    #[arg(long, value_name = "CONTAINER[:NAME]")]
    pub link: Vec<String>,
    /// Mount the volumes of another container, and run on its server
    #[arg(long, value_name = "CONTAINER[:ro]")]
    pub volumes_from: Vec<String>,
    /// Write the container's name to this file, which must not exist
    #[arg(long, value_name = "FILE")]
    pub cidfile: Option<PathBuf>,
    /// When to pull the image before creating the container
    #[arg(long, value_enum, value_name = "WHEN")]
    pub pull: Option<PullArg>,
    /// Do not show the progress of pulling the image
    #[arg(short, long)]
    pub quiet: bool,
    /// Fail if the image is not for this platform, such as linux/amd64
    #[arg(long, value_name = "OS/ARCHITECTURE")]
    pub platform: Option<String>,
}

/// The pull policies that `--pull` accepts.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum PullArg {
    /// Always pull, in case there is a newer version
    Always,
    /// Pull only if the cluster does not have the image
    Missing,
    /// Never pull
    Never,
}

impl CreateFlags {
    /// Applies the flags that depend on other containers or on the image, such as `--link` and `--publish-all`, to a create
    /// request. Pulls the image first if a flag requires it.
    pub async fn complete_request(&self, client: &Client, mut request: ContainerRequest) -> Result<ContainerRequest> {
        for link in &self.link {
            crate::command::run::links::link(client, link, &mut request.spec).await?;
        }
        for from in &self.volumes_from {
            crate::command::run::links::volumes_from(client, from, &mut request.spec).await?;
        }
        let mut mounts = request.spec.template.containers.iter().flat_map(|container| &container.mounts);
        if mounts.any(|mount| mount.source.ends_with("/docker.sock") && !std::path::Path::new(&mount.source).exists()) {
            message::note("there is no docker here: programs that use its socket cannot connect");
        }
        if request.dry_run {
            return Ok(request);
        }
        let Some(image) = request.spec.template.containers.first().map(|container| container.image.name.clone()) else {
            return Ok(request);
        };
        let server = request.spec.server.as_ref();
        let missing = || Error::not_found(format!("no image {image} in this cluster"));
        if self.pull == Some(PullArg::Always) && !image::is_base_system(&image) {
            image::pull(client, &image::pull_request(&image)).await?;
        }
        if self.pull.is_none() && !self.publish_all && self.platform.is_none() {
            return Ok(request);
        }
        let record = match find_image(client, &image).await? {
            Some(record) => record,
            None if self.pull == Some(PullArg::Never) => {
                return Err(missing().hint("leave --pull never out, or see: roost image list"));
            }
            None => {
                image::fetch_missing(client, &image, server, missing()).await?;
                find_image(client, &image).await?.ok_or_else(missing)?
            }
        };
        if let Some(platform) = &self.platform {
            image::check_platform(&record, platform)?;
        }
        if self.publish_all {
            let template = Arc::make_mut(&mut request.spec.template);
            template.publish.extend(unpublished_ports(&record, &self.expose, &template.publish));
            template.publish = api::spec::normalize_ports(std::mem::take(&mut template.publish));
        }
        Ok(request)
    }

    /// Writes the container's name to `--cidfile`, if that is set. Called before the container is created.
    pub fn write_cidfile(&self, name: &Name) -> Result<()> {
        let Some(file) = &self.cidfile else { return Ok(()) };
        let shown = file.display().to_string();
        let write = |mut out: std::fs::File| std::io::Write::write_all(&mut out, name.as_str().as_bytes());
        std::fs::File::create_new(file).and_then(write).map_err(|error| match error.kind() {
            std::io::ErrorKind::AlreadyExists => Error::conflict(format!("{shown} already exists: choose another --cidfile")),
            _ => read_error(&shown, &error),
        })
    }
}

async fn find_image(client: &Client, image: &str) -> Result<Option<ImageRecord>> {
    match client.get(&format!("{}/{}", path::IMAGES, path::segment(image))).await {
        Ok(record) => Ok(Some(record)),
        Err(error) if error.kind == Kind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Returns the ports from the image and `--expose` that are not published yet. The cluster chooses their host port numbers.
fn unpublished_ports(image: &ImageRecord, more: &[ExposedArg], published: &[PublishedPort]) -> Vec<PublishedPort> {
    let named = image.config.exposed.iter().filter_map(|port| port.parse::<ExposedArg>().ok());
    let mut all: Vec<_> = named.chain(more.iter().copied()).flat_map(|ExposedArg(ports)| ports.singles()).collect();
    all.retain(|port| !published.iter().any(|other| other.container_ports().contains(port.container, port.protocol)));
    all.sort_unstable();
    all.dedup();
    all
}
