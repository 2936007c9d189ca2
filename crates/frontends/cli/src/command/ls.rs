//! `roost ls`, which lists containers, and the small commands `roost version` and `roost metrics`.

use crate::{
    client::watch::Watch,
    container_list::server_query,
    output::{self, Column, Format, ListArgs, column, go_template::Template, or_dash, wide},
};
use api::{
    Bytes, Error, Kind, Name, Result, Timestamp,
    collections::CollectMap as _,
    image::ImageRecord,
    path,
    report::Health,
    spec::ContainerKind,
    view::{ContainerView, InstanceState, SizeView, StatsView, Version},
};
use clap::Args;
use serde::Serialize;
use std::collections::BTreeMap;
use wire::client::Client;

/// List the containers and job instances of the cluster
///
/// Example: roost ls, roost ls s2:, roost ls --filter state=running
#[derive(Args)]
pub struct LsArgs {
    /// List only the containers on this server, written with a colon: s2:
    pub server: Option<String>,
    /// Has no effect, because all containers are always listed
    #[arg(short, long, hide = true)]
    pub all: bool,
    #[command(flatten)]
    pub list: ListArgs,
}

/// The output format flag of a command that prints a single object.
#[derive(Args)]
pub struct FormatArgs {
    /// Output format
    #[arg(short, long, value_parser = output::format_parser(output::TEXT_FORMATS), default_value = "table")]
    pub output: Format,
}

/// A row of `ls`: a container, and its resource usage if its server has reported any.
#[derive(Serialize)]
pub struct Row {
    #[serde(flatten)]
    pub container: ContainerView,
    memory: Option<Bytes>,
    cpu_seconds: Option<f64>,
    /// The container's disk usage. Set only if it was requested.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub size: Option<DiskUsage>,
    #[serde(skip)]
    now: Timestamp,
}

/// The disk usage of a container.
#[derive(Clone, Copy, Serialize)]
pub struct DiskUsage {
    /// The size of the files that the container has written.
    pub written: Bytes,
    /// The size of the container's image.
    pub image: Bytes,
}

impl DiskUsage {
    /// Measures a container's disk usage. Returns `None` if the container is not placed yet, has been removed, or its server is
    /// unreachable.
    pub async fn measure(client: &Client, view: &ContainerView, images: &[ImageRecord]) -> Result<Option<Self>> {
        let target = format!("{}/{}/size", path::CONTAINERS, path::segment(&view.name));
        let image = images.iter().find(|image| Some(&image.digest) == view.digest.as_ref()).map(|image| image.size);
        match client.get::<SizeView>(&target).await {
            Ok(SizeView { written }) => Ok(Some(Self { written, image: image.unwrap_or_default() })),
            Err(error) if matches!(error.kind, Kind::NotFound | Kind::Conflict | Kind::NotPlaced | Kind::Unreachable) => Ok(None),
            Err(error) => Err(error),
        }
    }
}

impl std::fmt::Display for DiskUsage {
    /// Formats the size like `docker ps --size`.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} (virtual {})", self.written, Bytes(self.written.0 + self.image.0))
    }
}

/// Returns the STATE column, with the exit code if the container exited with an error.
fn state(row: &Row) -> String {
    match row.container.exit_code.filter(|code| *code != 0 && row.container.diagnosed().state == InstanceState::Exited) {
        Some(code) => format!("{} ({code})", row.container.diagnosed().state),
        None => row.container.diagnosed().state.to_string(),
    }
}

fn health(row: &Row) -> String {
    match row.container.health.filter(|_| row.container.pid.is_some() && !row.container.is_server_lost()) {
        Some(_) if row.container.recovering => "failing".to_owned(),
        Some(Health::Healthy) => "ok".to_owned(),
        Some(Health::Unhealthy) => "failing".to_owned(),
        Some(Health::Starting) => "starting".to_owned(),
        Some(Health::Unready) => "not ready".to_owned(),
        None => "-".to_owned(),
    }
}

fn kind(kind: ContainerKind) -> &'static str {
    match kind {
        ContainerKind::App => "app",
        ContainerKind::System => "system",
    }
}

/// Returns the CPU column: the average usage since the container started, as a percentage of one core.
fn cpu(row: &Row) -> String {
    let up = row.container.started.map(|started| row.now.since(started).0);
    match (row.cpu_seconds, up) {
        #[allow(clippy::cast_precision_loss)]
        (Some(seconds), Some(up)) if up > 0 => format!("{:.1}%", seconds * 100_000.0 / up as f64),
        _ => "-".to_owned(),
    }
}

fn ports(row: &Row) -> String {
    let all: Vec<_> = row
        .container
        .publish
        .iter()
        .map(|port| {
            let address = port.address.map(|address| format!("{address}:")).unwrap_or_default();
            let inside = if port.count == 1 { port.container.to_string() } else { port.container_ports().to_string() };
            format!("{address}{}:{inside}", port.host_ports().span())
        })
        .collect();
    if all.is_empty() { "-".to_owned() } else { all.join(",") }
}

/// The columns of `ls` and `ps`.
pub const COLUMNS: &[Column<Row>] = &[
    column("NAME", |row| row.container.name.clone()),
    column("KIND", |row| kind(row.container.kind).to_owned()),
    column("IMAGE", |row| row.container.image.trim_end_matches(":latest").to_owned()),
    column("SERVER", |row| or_dash(row.container.server.as_ref())),
    column("ADDRESS", |row| or_dash(row.container.address)),
    column("STATE", state),
    column("HEALTH", health),
    column("CPU", cpu),
    column("MEMORY", |row| or_dash(row.memory)),
    column("UP", |row| or_dash(row.container.started.filter(|_| row.container.pid.is_some()).map(|at| row.now.since(at)))),
    column("PORTS", ports),
    wide("PID", |row| or_dash(row.container.pid)),
    wide("RESTARTS", |row| row.container.restarts.to_string()),
    wide("EXIT", |row| or_dash(row.container.exit_code)),
    wide("REVISION", |row| row.container.revision.to_string()),
    wide("ID", |row| or_dash(row.container.id)),
    wide("MESSAGE", |row| or_dash(row.container.message.as_ref())),
];

/// Fetches the rows of one server, or of all.
pub async fn fetch_rows(client: &Client, server: Option<&Name>) -> Result<Vec<Row>> {
    let mut rows = fetch_selected(client, &server_query(server)).await?;
    rows.retain(|row| server.is_none() || row.container.server.as_ref() == server);
    Ok(rows)
}

/// Fetches the containers that a query selects, and joins them with their usage statistics.
pub async fn fetch_selected(client: &Client, query: &str) -> Result<Vec<Row>> {
    let containers: Vec<ContainerView> = client.get_list(&format!("{}?{query}", path::CONTAINERS)).await?;
    let stats: Vec<StatsView> = client.get_list(&format!("{}?{query}", path::STATS)).await.unwrap_or_default();
    let stats: BTreeMap<_, _> = stats.into_iter().map(|stat| ((stat.name.clone(), stat.server.clone()), stat)).collect_map();
    let now = Timestamp(base::env::now_millis());
    let row = |container: ContainerView| {
        let key = container.server.clone().map(|server| (container.name.clone(), server));
        let stat = key.and_then(|key| stats.get(&key)).filter(|_| container.pid.is_some());
        #[allow(clippy::cast_precision_loss)]
        let cpu_seconds = stat.map(|stat| stat.stats.cpu_micros as f64 / 1e6);
        Row { memory: stat.map(|stat| stat.stats.memory), cpu_seconds, size: None, container, now }
    };
    Ok(containers.into_iter().map(row).collect())
}

/// Parses a server argument such as `s2:`. Fails if the cluster has no such server.
pub async fn resolve_server(client: &Client, text: Option<&str>) -> Result<Option<Name>> {
    let Some(text) = text else { return Ok(None) };
    let server = Name::parse("server", text.trim_end_matches(':'))?;
    client.get::<serde::de::IgnoredAny>(&format!("{}/{server}", path::SERVERS)).await?;
    Ok(Some(server))
}

/// Runs `roost ls`.
pub async fn ls(client: &Client, args: LsArgs) -> Result<()> {
    let server = resolve_server(client, args.server.as_deref()).await?;
    crate::resource::filter_names::check_server_filter(client, &args.list).await?;
    if !args.list.watch {
        return output::list(fetch_rows(client, server.as_ref()).await?, COLUMNS, &args.list);
    }
    let watched = format!("{}?watch=true&changes=true&{}", path::CONTAINERS, server_query(server.as_ref()));
    let mut lines = Watch::<serde::de::IgnoredAny>::open(client, watched).await?;
    while lines.next_state().await?.is_some() {
        output::list(fetch_rows(client, server.as_ref()).await?, COLUMNS, &args.list)?;
        output::print("\n")?;
    }
    Ok(())
}

/// Runs `roost metrics`.
pub async fn metrics(client: &Client, server: Option<api::Name>) -> Result<()> {
    use tokio::io::AsyncReadExt as _;
    let mut text = String::new();
    let path = server.map_or_else(|| path::METRICS.to_owned(), |server| format!("{}/servers/{server}", path::SCRAPE));
    let mut body = client.download(&path).await?;
    body.read_to_string(&mut text).await.map_err(|error| Error::failed(format!("cannot read the metrics: {error}")))?;
    output::print(&text)
}

#[derive(Serialize)]
struct Versions {
    client: &'static str,
    client_commit: Option<String>,
    client_format: u32,
    cluster: Option<Version>,
}

/// Show the versions of this binary and of the cluster
///
/// Example: roost version -o json
#[derive(Args)]
pub struct VersionArgs {
    /// Format the output with a Go template, such as '{{.Server.Version}}'
    #[arg(short, long, value_name = "TEMPLATE")]
    pub format: Option<String>,
    #[command(flatten)]
    pub how: FormatArgs,
}

/// Runs `roost version`.
pub async fn version(client: &Client, VersionArgs { format, how: args }: VersionArgs) -> Result<()> {
    let versions = Versions {
        client: env!("CARGO_PKG_VERSION"),
        client_commit: base::build::commit(),
        client_format: api::FORMAT_VERSION,
        cluster: client.get(path::VERSION).await.ok(),
    };
    if let Some(format) = format {
        let server = versions.cluster.as_ref().map(|cluster| &cluster.version);
        let said = serde_json::json!({ "Client": { "Version": versions.client }, "Server": { "Version": server } });
        return output::print(&Template::parse(&format)?.render(&said)?);
    }
    if args.output != Format::Table {
        return output::print_object(versions, &[], args.output);
    }
    let cluster = match &versions.cluster {
        Some(Version { cluster, version, commit, format, .. }) => {
            format!("cluster {cluster} runs {}", describe_build(version, commit.as_deref(), *format))
        }
        None => "no cluster answers here".to_owned(),
    };
    let commit = versions.client_commit.as_deref();
    output::print(&format!("roost {}\n{cluster}\n", describe_build(versions.client, commit, versions.client_format)))
}

fn describe_build(version: &str, commit: Option<&str>, format: u32) -> String {
    format!("{version} (commit {}, format {format})", commit.unwrap_or("unknown"))
}
