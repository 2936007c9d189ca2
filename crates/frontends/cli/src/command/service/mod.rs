//! `roost service` and `roost check`: register services for discovery, and add health checks to them.

mod probe;

use crate::{
    client::change::{Route, apply_change},
    command::swarm,
    output::{self, Column, Format, ListArgs, column, message, or_dash, wide},
    parser::{flags::DryRunArgs, values::PortNumberArg},
};
use api::{
    Error, Name, Result, Span, path,
    spec::{HealthCheck, Offer, OfferChange, Probe},
    view::{ExternalCheckOptions, JobView, PublishRequest, ServiceKind, ServiceView},
};
use clap::{Args, Subcommand, ValueEnum};
use probe::{RequestArgs, VerifyArgs, external_check_request, probe_from_args};
use std::str::FromStr;
use wire::client::Client;

#[derive(Subcommand)]
pub enum ServiceCommand {
    Add(AddArgs),
    Publish(PublishArgs),
    /// Deregister an external service
    ///
    /// Example: roost service unpublish minio
    Unpublish {
        /// Name of the service
        service: Name,
    },
    /// List services with their checks and their state
    ///
    /// Example: roost service list, roost service list c1
    #[command(visible_alias = "ls")]
    List(ServiceListArgs),
    /// Deregister one or all services of a container or job
    ///
    /// Example: roost service delete c1 wordpress
    #[command(visible_alias = "rm")]
    Delete {
        /// The container, as [server:]name, or a job
        target: String,
        /// Name of the service (default: all services)
        service: Option<Name>,
        #[command(flatten)]
        change: DryRunArgs,
    },
    #[command(flatten)]
    Swarm(swarm::service::SwarmServiceCommand),
}

/// Register an external service, which does not run in a container, with all discovery endpoints
///
/// Example: roost service publish minio 10.0.7.10:9000
#[derive(Args)]
pub struct PublishArgs {
    /// The name under which clients find the service
    pub service: Name,
    /// The service's address and port
    #[arg(value_name = "HOST:PORT")]
    pub address: HostPortArg,
    /// Attach a tag, which may be any text; can be repeated
    #[arg(short, long, value_name = "TEXT")]
    pub tag: Vec<String>,
}

/// Register a service of a container or job
///
/// Clients find the service by name while the container runs and is healthy. If several containers offer the same service, its
/// name resolves to each in turn.
///
/// Example: roost service add c1 wordpress 80
#[derive(Args)]
pub struct AddArgs {
    /// The container, as [server:]name, or a job
    pub target: String,
    /// The name under which clients find the service
    pub service: Name,
    /// The port that the service listens on
    pub port: PortNumberArg,
    /// Attach a tag, which may be any text, such as a Traefik rule; can be repeated
    #[arg(short, long, value_name = "TEXT")]
    pub tag: Vec<String>,
    #[command(flatten)]
    pub change: DryRunArgs,
}

/// The arguments of `roost service list` and `roost check list`.
#[derive(Args)]
pub struct ServiceListArgs {
    /// List only the entries of this container or job
    pub target: Option<String>,
    #[command(flatten)]
    pub list: ListArgs,
}

#[derive(Subcommand)]
pub enum CheckCommand {
    Add(CheckArgs),
    Publish(PublishCheckArgs),
    /// Remove an external check
    ///
    /// Example: roost check unpublish minio-check
    Unpublish {
        /// Name of the check
        check: Name,
    },
    /// List checks with their latest results
    ///
    /// Example: roost check list c1
    #[command(visible_alias = "ls")]
    List(ServiceListArgs),
    /// Remove a check from a container or job
    ///
    /// Example: roost check delete c1 mycheck
    #[command(visible_alias = "rm")]
    Delete {
        /// The container, as [server:]name, or a job
        target: String,
        /// Name of the check
        check: Name,
        #[command(flatten)]
        change: DryRunArgs,
    },
}

/// Add a health check to a container or job
///
/// While a check fails, discovery does not send clients to the container's services.
///
/// Example: roost check add c1 mycheck tcp 80, roost check add c1 mycheck http mywordpress.org
#[derive(Args)]
pub struct CheckArgs {
    /// The container, as [server:]name, or a job
    pub target: String,
    /// Name of the check
    pub check: Name,
    /// The type of check
    pub kind: CheckKind,
    /// The target: a port; for http a URL (http or https), a host name or a path; for grpc PORT or PORT/SERVICE; for command a
    /// command line in quotes
    pub what: String,
    /// For http: the status codes that pass (default: 200 to 399)
    #[arg(long, value_name = "CODE", value_delimiter = ',')]
    pub status: Vec<u16>,
    /// For http: text that the body must contain
    #[arg(long, value_name = "TEXT")]
    pub body: Option<String>,
    #[command(flatten)]
    pub request: RequestArgs,
    /// Interval between two probes
    #[arg(long, value_name = "DURATION", default_value = "5s")]
    pub interval: Span,
    /// Timeout for one probe
    #[arg(long, value_name = "DURATION", default_value = "3s")]
    pub timeout: Span,
    /// Number of consecutive failed probes after which the check fails
    #[arg(long, value_name = "COUNT", default_value = "1")]
    pub retries: u32,
    #[command(flatten)]
    pub change: DryRunArgs,
}

/// Add a check of an external address, which all discovery endpoints run
///
/// While the check fails, discovery does not send clients to the services at that address.
///
/// Example: roost check publish minio-check tcp 10.0.7.10:9000
#[derive(Args)]
pub struct PublishCheckArgs {
    /// Name of the check
    pub check: Name,
    /// The type of check
    pub kind: CheckKind,
    /// The address and port to check; for http also a URL; for grpc also HOST:PORT/SERVICE
    #[arg(value_name = "HOST:PORT")]
    pub target: String,
    #[command(flatten)]
    pub request: RequestArgs,
    #[command(flatten)]
    pub verify: VerifyArgs,
    /// Interval between two probes (default: 5s)
    #[arg(long, value_name = "DURATION")]
    pub interval: Option<Span>,
    /// Timeout for one probe (default: 3s)
    #[arg(long, value_name = "DURATION")]
    pub timeout: Option<Span>,
}

/// The `HOST:PORT` of an external service or check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostPortArg {
    /// An IP address or a host name.
    pub host: String,
    pub port: u16,
}

impl FromStr for HostPortArg {
    type Err = Error;
    fn from_str(text: &str) -> Result<Self> {
        match text.rsplit_once(':') {
            Some((host, port)) if !host.is_empty() => Ok(Self { host: host.to_owned(), port: port.parse::<PortNumberArg>()?.0 }),
            _ => Err(Error::usage(format!("{text:?} is not an address with a port: write it as in 10.0.7.10:9000"))),
        }
    }
}

/// The types of health checks.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum CheckKind {
    /// A TCP connection to a port
    Tcp,
    /// An HTTP request that returns status 200 to 399
    Http,
    /// An http check that connects with TLS
    Https,
    /// A gRPC health request that returns SERVING
    Grpc,
    /// A command in the container that exits with 0
    Command,
}

const COLUMNS: &[Column<ServiceView>] = &[
    column("KIND", |row| if row.kind == ServiceKind::Service { "service" } else { "check" }.to_owned()),
    column("NAME", |row| row.name.clone()),
    column("CONTAINER", |row| or_dash(row.container.as_ref())),
    column("SERVER", |row| or_dash(row.server.as_ref())),
    column("ADDRESS", |row| or_dash(row.address.clone().or_else(|| row.probe.as_ref().map(format_probe)))),
    column("STATE", |row| or_dash(row.state.map(api::report::CheckState::as_str))),
    column("MESSAGE", |row| or_dash(row.output.as_deref().map(format_output))),
    wide("TAGS", |row| row.tags.join(", ")),
];

/// Formats the output of a check, which may include a response body, as one line without control characters.
fn format_output(output: &str) -> String {
    api::error::printable(output.split_whitespace().collect::<Vec<_>>().join(" "))
}

/// Formats a probe in the syntax of `roost check add`.
fn format_probe(probe: &Probe) -> String {
    match probe {
        Probe::Tcp(port) => format!("tcp {port}"),
        Probe::Http { port, path, host, options } => match host {
            _ if options.tls => format!("http https://{}:{port}{path}", host.as_deref().unwrap_or_default()),
            Some(host) => format!("http http://{host}:{port}{path}"),
            None => format!("http :{port}{path}"),
        },
        Probe::Grpc { port, service, tls } => {
            let target = format!("grpc {port}/{service}");
            format!("{}{}", target.trim_end_matches('/'), if *tls { " --tls" } else { "" })
        }
        Probe::Command(words) => words.join(" "),
        Probe::Off => "-".to_owned(),
    }
}

/// Runs a `roost service` subcommand.
pub async fn run(client: &Client, command: ServiceCommand) -> Result<u8> {
    match command {
        ServiceCommand::Add(args) => {
            let offer = Offer { port: args.port.0, tags: args.tag };
            update_offers(client, &args.target, &OfferChange::Service { name: args.service, offer }, args.change).await
        }
        ServiceCommand::Publish(PublishArgs { service: name, address: HostPortArg { host, port }, tag }) => {
            publish(
                client,
                &PublishRequest { name, host, port, check: None, tags: tag, options: ExternalCheckOptions::default() },
            )
            .await
        }
        ServiceCommand::Unpublish { service } => withdraw(client, ServiceKind::Service, &service).await,
        // Without a target, list both services and checks. With one, list only its services.
        ServiceCommand::List(args) => {
            let kind = args.target.is_some().then_some(ServiceKind::Service);
            let (target, is_table) = (args.target.clone(), args.list.output == Format::Table && !args.list.quiet);
            let code = list(client, args, kind).await?;
            if is_table {
                mention_jobs(client, target.as_deref()).await;
            }
            Ok(code)
        }
        ServiceCommand::Swarm(command) => Box::pin(swarm::service::run(client, command)).await,
        ServiceCommand::Delete { target, service, change: how } => {
            update_offers(client, &target, &OfferChange::WithdrawService(service), how).await
        }
    }
}

/// Names the command that lists jobs, if a user of `docker service ls` would miss a job in the list.
async fn mention_jobs(client: &Client, target: Option<&str>) {
    let jobs: Vec<JobView> = client.get(&format!("{}?brief=true", path::JOBS)).await.unwrap_or_default();
    let mut meant = jobs.iter().filter(|job| target.is_none_or(|name| job.spec.name.as_str() == name));
    if meant.any(|job| job.spec.offers.services.is_empty()) {
        message::note("these are the entries of service discovery; to list jobs, which Swarm calls services: roost job list");
    }
}

/// Runs a `roost check` subcommand.
pub async fn run_check(client: &Client, command: CheckCommand) -> Result<u8> {
    match command {
        CheckCommand::Add(args) => {
            let CheckArgs { interval, timeout, retries, .. } = args;
            let check = HealthCheck { interval, timeout, retries, ..HealthCheck::new(probe_from_args(&args)?) };
            update_offers(client, &args.target, &OfferChange::Check { name: args.check, check }, args.change).await
        }
        CheckCommand::Publish(args) => publish(client, &external_check_request(args)?).await,
        CheckCommand::Unpublish { check } => withdraw(client, ServiceKind::Check, &check).await,
        CheckCommand::List(args) => list(client, args, Some(ServiceKind::Check)).await,
        CheckCommand::Delete { target, check, change: how } => {
            update_offers(client, &target, &OfferChange::WithdrawCheck(check), how).await
        }
    }
}

async fn publish(client: &Client, request: &PublishRequest) -> Result<u8> {
    apply_change(client, Route::post(path::SERVICES), request, false).await
}

async fn withdraw(client: &Client, kind: ServiceKind, name: &Name) -> Result<u8> {
    let kind = if kind == ServiceKind::Service { "service" } else { "check" };
    apply_change(client, Route::delete(&format!("{}/{name}?kind={kind}", path::SERVICES)), &(), false).await
}

async fn update_offers(client: &Client, target: &str, offering: &OfferChange, how: DryRunArgs) -> Result<u8> {
    let path = format!("{}/{}/offers", path::CONTAINERS, path::segment(target));
    apply_change(client, Route::post(&path), offering, how.dry_run).await
}

async fn list(client: &Client, args: ServiceListArgs, kind: Option<ServiceKind>) -> Result<u8> {
    crate::resource::filter_names::check_server_filter(client, &args.list).await?;
    if let Some(target) = &args.target {
        crate::resource::filter_names::resolve_workload(client, target).await?;
    }
    let mut all: Vec<ServiceView> = client.get(path::SERVICES).await?;
    let own = args.target.as_deref().map(|target| target.split_once(':').map_or(target, |(_, name)| name));
    all.retain(|row| kind.is_none_or(|kind| row.kind == kind) && own.is_none_or(|own| belongs_to(row, own)));
    output::list(all, COLUMNS, &args.list).map(|()| 0)
}

/// Whether a row belongs to the container or job `name`. A job's name matches all of its instances.
fn belongs_to(row: &ServiceView, name: &str) -> bool {
    let container = row.container.as_deref().unwrap_or_default();
    container == name || container.split_once('/').is_some_and(|(job, _)| job == name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_output_of_a_check_stays_in_its_table_cell() {
        assert_eq!(format_output("200 OK Output: <p>\r\n\u{1b}[2J</p>\n"), "200 OK Output: <p> \\u{1b}[2J</p>");
    }
}
