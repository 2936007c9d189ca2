//! The flags that define a container's pod template, shared by `run`, `create`, `job add` and `job upgrade`.

mod block_io;
mod environment;
mod health;
mod limits;
mod logging;
mod networking;
mod projected_files;
mod security;
mod single_choice;
mod start_order;
mod tuning;

use crate::{
    command::set::SystemArgs,
    docker::ignored_flags::{IgnoredFlags, RunFlagSet},
    parser::values::{MountArg, PortsArg},
};
use api::{
    Error, Name, Result, Span,
    spec::{self, ContainerKind, ContainerTemplate, ImageRef, PodTemplate, Privileges, Restart},
};
use clap::{Args, ValueEnum};
pub use dockermap::container::options::{SecurityArg, rights_from_options as rights};
pub use environment::{EnvironmentArgs, parse_variables};
pub use limits::LimitArgs;
pub use networking::{NetworkArg, NetworkingArgs};
use projected_files::OnChangeArg;
pub use projected_files::{FileArg, ProjectedFileChanges};
pub use single_choice::parse_isolation;
use std::str::FromStr;

/// The flags that define a container's pod template.
#[derive(Args, Clone, Default)]
pub struct TemplateArgs {
    /// Publish a container port on the server: 8080:80, 53:53/udp, 8000-8010:8000-8010
    #[arg(short, long = "publish", value_name = "HOST:PORT")]
    pub publish: Vec<PortsArg>,
    #[command(flatten)]
    pub environment: EnvironmentArgs,
    /// Mount a named volume or a directory of the server: data:/in/container, /on/server:/in/container[:ro]
    #[arg(short, long = "volume", value_name = "FROM:TO")]
    pub volume: Vec<MountArg>,
    /// Like --volume, in key=value form: type=bind,source=/on/server,target=/in/container,readonly
    #[arg(long, value_name = "KEY=VALUE,…", value_parser = MountArg::from_mount_flag)]
    pub mount: Vec<MountArg>,
    /// Mount the project's socket of the Docker API at /var/run/docker.sock
    #[arg(long)]
    pub use_api_socket: bool,
    #[command(flatten)]
    pub given: projected_files::ProjectedFileArgs,
    /// Wait to start until this container or job is healthy, or in the given state: db, db:started, import:completed
    #[arg(long, value_name = "NAME[:STATE]")]
    pub after: Vec<start_order::AfterArg>,
    #[command(flatten)]
    pub limits: LimitArgs,
    /// User to run as
    #[arg(short, long, value_name = "USER[:GROUP]")]
    pub user: Option<String>,
    /// Directory to run in
    #[arg(short, long, value_name = "DIR")]
    pub workdir: Option<String>,
    /// Program to run instead of the image's entrypoint
    #[arg(long, value_name = "PROGRAM")]
    pub entrypoint: Option<String>,
    #[command(flatten)]
    pub health: health::HealthArgs,
    /// Maximum time to wait for open connections to close when the container is replaced
    #[arg(long, value_name = "DURATION")]
    pub drain_timeout: Option<Span>,
    /// Time to wait for the container to stop before it is killed
    #[arg(long, value_name = "DURATION")]
    pub stop_timeout: Option<Span>,
    /// Restart policy for when the container exits: no, on-failure[:COUNT], always, unless-stopped
    #[arg(long, value_name = "POLICY")]
    pub restart: Option<RestartArg>,
    /// Type of the container (default: the image's type, or app if a command is given)
    #[arg(long = "type", value_enum)]
    pub kind: Option<KindArg>,
    /// Make the container's root file system read-only
    #[arg(long)]
    pub read_only: bool,
    /// Give the container a socket for signed identity tokens, and for API calls with its job's role
    #[arg(long)]
    pub identity: bool,
    #[command(flatten)]
    pub rights: security::SecurityFlags,
    #[command(flatten)]
    pub tuning: tuning::TuningArgs,
    #[command(flatten)]
    pub naming: NetworkingArgs,
    #[command(flatten)]
    pub logging: logging::LoggingArgs,
    #[command(flatten)]
    pub only: single_choice::SingleChoiceArgs,
    #[command(flatten)]
    pub system: SystemArgs,
    #[command(flatten)]
    pub unneeded: IgnoredFlags<RunFlagSet>,
}

/// A restart policy in Docker's syntax, with the optional retry limit. `unless-stopped` equals `always`, because a container that
/// a user stopped stays stopped under every policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RestartArg(pub Restart, pub Option<u32>);

impl FromStr for RestartArg {
    type Err = Error;
    fn from_str(text: &str) -> Result<Self> {
        let wrong = || {
            Error::usage(format!("{text:?} is not a restart policy: use no, on-failure, on-failure:3, always or unless-stopped"))
        };
        match text.split_once(':') {
            Some(("on-failure", count)) => count.parse().map(|count| Self(Restart::OnFailure, Some(count))).map_err(|_| wrong()),
            Some(_) => Err(wrong()),
            None => match text {
                "no" => Ok(Self(Restart::No, None)),
                "on-failure" => Ok(Self(Restart::OnFailure, None)),
                "always" | "unless-stopped" => Ok(Self(Restart::Always, None)),
                _ => Err(wrong()),
            },
        }
    }
}

/// The container types that `--type` accepts.
#[derive(Clone, Copy, ValueEnum, PartialEq, Eq)]
pub enum KindArg {
    App,
    System,
}

impl TemplateArgs {
    /// Builds the pod template that these flags describe.
    pub fn template(&self, image: &str, command: Vec<String>) -> Result<PodTemplate> {
        self.unneeded.report()?;
        let RestartArg(restart, restarts_max) = self.restart.unwrap_or(RestartArg(Restart::No, None));
        let image = ImageRef { name: image.to_owned(), digest: None };
        let mut container = ContainerTemplate {
            kind: if self.kind == Some(KindArg::System) { ContainerKind::System } else { ContainerKind::App },
            entrypoint: self.entrypoint.clone().map(|program| vec![program]),
            command: Some(command).filter(|command| !command.is_empty()),
            env: self.environment.variables()?,
            user: self.user.clone(),
            workdir: self.workdir.clone(),
            files: self.given.files(),
            on_change: self.given.on_change.clone().map(|OnChangeArg(what)| what).unwrap_or_default(),
            limits: self.limits.limits(),
            health: self.health.check()?,
            image_pace: self.health.timing(),
            restart,
            restarts_max,
            user_namespace: self.rights.user_namespace(),
            read_only: self.read_only,
            identity: self.identity,
            rights: Privileges { privileged: self.system.privileged, ..self.rights.rights() },
            tuning: self.tuning.tuning(),
            logging: self.logging.logging(),
            system: self.system.rules(),
            ..ContainerTemplate::new(Name::parse("container", "main")?, image)
        };
        for MountArg(volume) in self.volume.iter().chain(&self.mount).cloned() {
            volume.add_to(&mut container);
        }
        if self.use_api_socket {
            let (source, target) = (api::docker::SOCKET.to_owned(), api::docker::DOCKER_SOCKETS[0].to_owned());
            container.mounts.push(api::spec::Mount { source, target, ..Default::default() });
        }
        let (network, attachments) = self.naming.networks()?;
        Ok(PodTemplate {
            publish: spec::normalize_ports(self.publish.iter().map(|PortsArg(ports)| *ports).collect()),
            stop_grace: self.stop_timeout.unwrap_or(spec::default_grace()),
            drain_timeout: self.drain_timeout.unwrap_or(spec::default_drain()),
            healthy_deadline: self.health.deadline(),
            labels: self.environment.labels()?,
            after: self.after.iter().map(|start_order::AfterArg(after)| after.clone()).collect(),
            network,
            attachments,
            naming: self.naming.dns_options(),
            shared: self.naming.shared(),
            ..PodTemplate::new(container)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restart_policies_as_docker_writes_them() {
        let policy = |text: &str| text.parse::<RestartArg>().ok();
        assert_eq!(policy("unless-stopped"), Some(RestartArg(Restart::Always, None)));
        assert_eq!(policy("on-failure:3"), Some(RestartArg(Restart::OnFailure, Some(3))));
        for bad in ["", "never", "always:3", "on-failure:", "on-failure:-1"] {
            assert_eq!(policy(bad), None, "{bad}");
        }
    }
}
