//! `roost stats` and `roost top`: show the resource usage of containers.

mod history;
mod history_tables;
mod samples;
mod select;

pub use samples::percent;

use crate::{
    output::{self, Column, ListArgs, column, go_template::Template, or_dash, wide},
    parser::time::TimeArg,
};
use api::{
    Result, Timestamp,
    collections::{CollectMap as _, Order as _},
    path,
    report::InstanceStats,
    view::{ContainerView, StatsView},
};
use clap::Args;
use serde::Serialize;
use std::{collections::BTreeMap, io::IsTerminal, time::Duration};
use wire::client::Client;

/// Show the CPU, memory and network use of containers and jobs
///
/// CPU usage is measured over half a second. A job's name selects all of its instances.
///
/// Example: roost stats web --since 1h
#[derive(Args)]
pub struct StatsArgs {
    /// Show only these containers, jobs, or servers written as s2:. With --since also stacks, sites and volumes, as NAME or KIND/NAME
    pub names: Vec<String>,
    /// Also show containers that are not running
    #[arg(short, long)]
    pub all: bool,
    /// Show the usage history since this time, such as 30d or 2026-01-31T08:00:00Z, with peaks and deployments. It is kept for 30 days
    #[arg(long, value_name = "TIME", conflicts_with_all = ["all", "format", "watch"])]
    pub since: Option<TimeArg>,
    /// Print once; this is the default unless --watch is given
    #[arg(long)]
    pub no_stream: bool,
    /// Accepted for Docker compatibility; the output is never truncated
    #[arg(long)]
    pub no_trunc: bool,
    /// Format each container with a Go template: '{{.Name}} {{.CPUPerc}} {{.MemUsage}}', json
    #[arg(long, value_name = "TEMPLATE")]
    pub format: Option<String>,
    #[command(flatten)]
    pub list: ListArgs,
}

/// Watch and manage servers, containers and events
///
/// On a terminal, this opens a console in which ? lists the keys. In a pipe, or with --times or --by, it prints a table of the
/// containers that use the most CPU or memory.
///
/// Example: roost top
#[derive(Args)]
pub struct TopArgs {
    /// Number of updates to show (default: unlimited on a terminal, otherwise 1)
    #[arg(short = 'n', long)]
    pub times: Option<u32>,
    /// Sort by cpu or memory (default: cpu)
    #[arg(long, value_parser = ["cpu", "memory"])]
    pub by: Option<String>,
}

impl TopArgs {
    /// Whether to open the terminal console instead of printing the table.
    pub fn opens_console(&self) -> bool {
        let is_terminal = crate::terminal::is_interactive() && std::io::stdout().is_terminal();
        self.times.is_none() && self.by.is_none() && is_terminal && std::env::var_os("TERM").is_none_or(|name| name != "dumb")
    }
}

/// The period over which CPU usage is measured.
const CPU_WINDOW: Duration = Duration::from_millis(500);
/// The pause between two updates of `top`.
const REFRESH_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Serialize)]
struct Row {
    #[serde(flatten)]
    now: StatsView,
    cpu_percent: f64,
}

const COLUMNS: &[Column<Row>] = &[
    column("NAME", |row| row.now.name.clone()),
    column("SERVER", |row| row.now.server.to_string()),
    column("CPU", |row| format!("{:.1}%", row.cpu_percent)),
    column("MEMORY", |row| row.now.stats.memory.to_string()),
    column("LIMIT", |row| or_dash(row.now.memory_limit)),
    column("PIDS", |row| row.now.stats.pids.to_string()),
    column("RECEIVED", |row| row.now.stats.received.to_string()),
    column("SENT", |row| row.now.stats.sent.to_string()),
    wide("CPU-SECONDS", cpu_seconds),
];

#[allow(clippy::cast_precision_loss)]
fn cpu_seconds(row: &Row) -> String {
    format!("{:.2}", row.now.stats.cpu_micros as f64 / 1e6)
}

/// Fetches the statistics twice, [`CPU_WINDOW`] apart, and computes CPU usage from the difference.
async fn measure(client: &Client, query: &str) -> Result<Vec<Row>> {
    let before: Vec<StatsView> = client.get_list(&format!("{}?{query}", path::STATS)).await?;
    tokio::time::sleep(CPU_WINDOW).await;
    let after: Vec<StatsView> = client.get_list(&format!("{}?{query}", path::STATS)).await?;
    let before: BTreeMap<_, _> = before.into_iter().map(|stat| ((stat.name.clone(), stat.server.clone()), stat)).collect_map();
    let row = |now: StatsView| {
        let earlier = before.get(&(now.name.clone(), now.server.clone()));
        let cpu_percent = earlier.map_or(0.0, |earlier| cpu_usage_percent(earlier, &now));
        Row { now, cpu_percent }
    };
    Ok(after.into_iter().map(row).collect())
}

/// Returns rows with zero usage for the containers that are not running. Unplaced containers are omitted, because they have no
/// server.
async fn stopped_rows(client: &Client, query: &str, running: &[Row]) -> Result<Vec<Row>> {
    let mut all: Vec<ContainerView> = client.get_list(&format!("{}?{query}", path::CONTAINERS)).await?;
    all.retain(|container| !running.iter().any(|row| row.now.name == container.name));
    let at = Timestamp(base::env::now_millis());
    let row = |container: ContainerView| {
        let (stats, memory_limit) = (InstanceStats::default(), container.limits.memory);
        let now = StatsView { name: container.name, server: container.server?, stats, memory_limit, at, samples: Vec::new() };
        Some(Row { now, cpu_percent: 0.0 })
    };
    Ok(all.into_iter().filter_map(row).collect())
}

/// Returns the CPU usage between two samples, as a percentage of one core.
#[allow(clippy::cast_precision_loss)]
fn cpu_usage_percent(earlier: &StatsView, now: &StatsView) -> f64 {
    let micros = now.stats.cpu_micros.saturating_sub(earlier.stats.cpu_micros) as f64;
    let millis = now.at.since(earlier.at).0.max(1) as f64;
    micros / millis / 10.0
}

/// A container's usage, with the fields that `--format` templates use.
#[derive(Default, Serialize)]
#[serde(rename_all = "PascalCase")]
struct TemplateRow {
    name: String,
    container: String,
    #[serde(rename = "ID")]
    id: String,
    #[serde(rename = "CPUPerc")]
    cpu: String,
    mem_usage: String,
    mem_perc: String,
    #[serde(rename = "NetIO")]
    net: String,
    #[serde(rename = "PIDs")]
    pids: u32,
    server: String,
}

/// The table headings that differ from their field names.
const HEADINGS: &[(&str, &str)] = &[
    ("ID", "CONTAINER ID"),
    ("CPUPerc", "CPU %"),
    ("MemUsage", "MEM USAGE / LIMIT"),
    ("MemPerc", "MEM %"),
    ("NetIO", "NET I/O"),
];

impl TemplateRow {
    #[allow(clippy::cast_precision_loss)]
    fn from_row(row: &Row) -> Self {
        let (now, stats) = (&row.now, &row.now.stats);
        let part =
            now.memory_limit.filter(|limit| limit.0 > 0).map_or(0.0, |limit| stats.memory.0 as f64 * 100.0 / limit.0 as f64);
        Self {
            name: now.name.clone(),
            container: now.name.clone(),
            id: now.name.clone(),
            cpu: format!("{:.2}%", row.cpu_percent),
            mem_usage: format!("{} / {}", stats.memory, or_dash(now.memory_limit)),
            mem_perc: format!("{part:.2}%"),
            net: format!("{} / {}", stats.received, stats.sent),
            pids: stats.pids,
            server: now.server.to_string(),
        }
    }
}

/// Runs `roost stats`.
pub async fn stats(client: &Client, args: StatsArgs) -> Result<()> {
    if let Some(TimeArg(since)) = args.since {
        return history::show(client, &args, since).await;
    }
    let template = Template::from_flag(args.format.as_deref())?;
    loop {
        let names = select::containers(client, &args.names).await?;
        let query = if args.names.is_empty() { String::new() } else { crate::container_list::workload_query(&names) };
        let mut rows = measure(client, &query).await?;
        if args.all {
            rows.extend(stopped_rows(client, &query, &rows).await?);
        }
        if !args.names.is_empty() {
            rows.retain(|row| names.contains(&row.now.name));
        }
        match &template {
            Some(template) => {
                let all: Vec<_> = rows.iter().map(TemplateRow::from_row).collect();
                output::print(&template.render_list(&all, HEADINGS)?)?;
            }
            None => output::list(rows, COLUMNS, &args.list)?,
        }
        if !args.list.watch || args.no_stream {
            return Ok(());
        }
        output::print("\n")?;
    }
}

/// Prints the table of `roost top`.
pub async fn top(client: &Client, args: TopArgs) -> Result<()> {
    let terminal = std::io::stdout().is_terminal();
    let mut left = args.times.unwrap_or(if terminal { u32::MAX } else { 1 });
    while left > 0 {
        let mut rows = measure(client, "").await?;
        if args.by.as_deref() == Some("memory") {
            rows.order_by_key(|row| std::cmp::Reverse(row.now.stats.memory));
        } else {
            rows.order_by(|a, b| b.cpu_percent.total_cmp(&a.cpu_percent));
        }
        if terminal {
            output::print("\u{1b}[2J\u{1b}[H")?;
        }
        output::list(rows, COLUMNS, &ListArgs::default())?;
        left -= 1;
        if left > 0 {
            tokio::time::sleep(REFRESH_INTERVAL).await;
        }
    }
    Ok(())
}
