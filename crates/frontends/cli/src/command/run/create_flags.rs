//! The Docker flags that only `run` and `create` have: pulling the image, publishing exposed ports, `--link`, `--volumes-from`
//! and `--cidfile`.

use crate::{input::read_error, launch::Launcher, output::message, parser::values::ExposedArg};
use api::{
    Error, Name, Reason, Result, Span, path,
    view::{ChangeSummary, ContainerRequest, LaunchRequest, LaunchWorkload, PullPolicy},
};
use clap::{Args, ValueEnum};
use std::path::PathBuf;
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
    /// Applies the flags that depend on other containers, such as `--link`, to a create request.
    pub async fn complete_request(&self, client: &Client, mut request: ContainerRequest) -> Result<ContainerRequest> {
        for link in &self.link {
            crate::command::run::links::link(client, link, &mut request.spec).await?;
        }
        for from in &self.volumes_from {
            crate::command::run::links::volumes_from(client, from, &mut request.spec).await?;
        }
        Ok(request)
    }

    /// Creates the container, and prints the manager's warnings. `timeout` limits the wait for an image that has to be fetched.
    pub async fn create(
        &self,
        launcher: &Launcher<'_>,
        request: &ContainerRequest,
        timeout: Option<Span>,
    ) -> Result<ChangeSummary> {
        let launch = self.launch_request(request);
        let unfetched = match launch.pull {
            PullPolicy::Always => None,
            _ if launch.platform.is_none() && launch.publish_exposed.is_none() => {
                Some(launcher.client.post::<_, ChangeSummary>(path::CONTAINERS, request).await)
            }
            _ => Some(
                launcher.client.post(LaunchRequest::PATH, &LaunchRequest { pull: PullPolicy::Never, ..launch.clone() }).await,
            ),
        };
        let changed = match unfetched {
            Some(Ok(changed)) => changed,
            Some(Err(error)) if error.reason != Some(Reason::NoImage) => return Err(error),
            Some(Err(error)) if launch.pull == PullPolicy::Never => {
                return Err(error.hint("leave --pull never out, or see: roost image list"));
            }
            _ => launcher.launch(launch, timeout).await?.changed,
        };
        if !request.dry_run {
            message::warnings(&changed);
        }
        Ok(changed)
    }

    /// Returns the launch with the flags that depend on the image. A dry run ignores them.
    fn launch_request(&self, request: &ContainerRequest) -> LaunchRequest {
        let plain = LaunchRequest::new(LaunchWorkload::Container(Box::new(request.clone())));
        if request.dry_run {
            return plain;
        }
        let pull = match self.pull {
            Some(PullArg::Always) => PullPolicy::Always,
            Some(PullArg::Missing) | None => PullPolicy::Missing,
            Some(PullArg::Never) => PullPolicy::Never,
        };
        let publish_exposed = self.publish_all.then(|| self.expose.iter().map(|ExposedArg(ports)| *ports).collect());
        LaunchRequest { pull, platform: self.platform.clone(), publish_exposed, ..plain }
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
