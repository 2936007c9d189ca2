//! `roost ps`: the container list of `roost ls`, with the flags of `docker ps`.

use super::ls::{self, DiskUsage, Row};
use crate::{
    output::{self, Column, ListArgs, column, go_template::Template},
    parser::values::PairArg,
};
use api::{
    Error, Name, Result, Timestamp,
    collections::Order as _,
    image::ImageRecord,
    path,
    resource::network::DEFAULT,
    view::{ContainerDetail, ContainerView},
};
use clap::Args;
use dockermap::{
    container::{inspect, state},
    filter,
};
use regex::Regex;
use serde::Serialize;
use std::collections::BTreeMap;
use wire::client::Client;

/// List running containers, with the flags of docker ps
///
/// A filter is one of Docker's (status, name, label, ancestor, health, exited, publish, volume) or a column of the table. A
/// container's name is also its ID.
///
/// Example: roost ps -a --filter status=exited
///
/// Example: roost ps --format 'table {{.Names}}\t{{.Status}}\t{{.Ports}}'
#[derive(Args)]
pub struct PsArgs {
    /// List only the containers on this server, written with a colon: s2:
    pub server: Option<String>,
    /// Also list containers that are not running
    #[arg(short, long)]
    pub all: bool,
    /// List only this many of the newest containers, in any state
    #[arg(short = 'n', long, value_name = "COUNT")]
    pub last: Option<usize>,
    /// List only the newest container, in any state
    #[arg(short, long)]
    pub latest: bool,
    /// Accepted for Docker compatibility; the output is never truncated
    #[arg(long)]
    pub no_trunc: bool,
    /// Show each container's disk usage, alone and together with its image
    #[arg(short, long)]
    pub size: bool,
    /// Format each container with a Go template: '{{.Names}} {{.Status}}', 'table {{.Names}}\t{{.Ports}}', json
    #[arg(long, value_name = "TEMPLATE")]
    pub format: Option<String>,
    #[command(flatten)]
    pub list: ListArgs,
}

/// Runs `roost ps`.
pub async fn ps(client: &Client, mut args: PsArgs) -> Result<()> {
    let template = Template::from_flag(args.format.as_deref())?;
    let server = ls::resolve_server(client, args.server.as_deref()).await?;
    crate::resource::filter_names::check_server_filter(client, &args.list).await?;
    let filters = std::mem::take(&mut args.list.filter);
    let (dockers, columns): (Vec<_>, Vec<_>) = filters.into_iter().partition(|PairArg(key, _)| is_docker_filter(key));
    args.list.filter = columns;
    let mut rows = ls::fetch_rows(client, server.as_ref()).await?;
    let last = if args.latest { Some(1) } else { args.last };
    let by_state = dockers.iter().any(|PairArg(key, _)| matches!(key.as_str(), "status" | "exited"));
    if !args.all && !by_state && last.is_none() {
        rows.retain(|row| matches!(state::state(&row.container), "running" | "paused" | "restarting" | "unknown"));
    }
    check_filters(&dockers)?;
    let volumes = dockers.iter().any(|PairArg(key, _)| key == "volume");
    let volumes = if volumes { fetch_mounts(client, &rows).await? } else { BTreeMap::new() };
    let names = name_patterns(&dockers)?;
    rows.retain(|row| names.is_empty() || names.iter().any(|name| name.is_match(&row.container.name)));
    output::filter_and_sort(&mut rows, ls::COLUMNS, &args.list)?;
    rows.retain(|row| matches_filters(&row.container, &dockers, volumes.get(&row.container.name).map_or(&[], Vec::as_slice)));
    if let Some(last) = last {
        rows.order_by_key(|row| std::cmp::Reverse(row.container.created));
        rows.truncate(last);
    }
    if args.size || args.format.as_deref().is_some_and(|text| text.contains(".Size")) {
        let images: Vec<ImageRecord> = client.get(path::IMAGES).await?;
        for row in &mut rows {
            row.size = DiskUsage::measure(client, &row.container, &images).await?;
        }
    }
    let Some(template) = template.filter(|_| !args.list.quiet) else {
        return if args.size {
            output::list(rows, &columns_with_size(), &args.list)
        } else {
            output::list(rows, ls::COLUMNS, &args.list)
        };
    };
    let whole = args.format.is_some_and(|text| text.contains("json") || text.contains(".Command") || text.contains("Mounts"));
    let mut all = Vec::new();
    for row in &rows {
        let detail = if whole { fetch_detail(client, &row.container.name).await? } else { None };
        all.push(TemplateRow::from_row(row, detail.as_ref()));
    }
    output::print(&template.render_list(&all, HEADINGS)?)
}

/// Returns the columns of `ls` plus a SIZE column.
fn columns_with_size() -> Vec<Column<Row>> {
    let own = ls::COLUMNS.iter().map(|own| Column { head: own.head, wide: own.wide, cell: own.cell });
    own.chain([column("SIZE", |row: &Row| output::or_dash(row.size))]).collect()
}

/// Fetches a container's details, including its template. Returns `None` if it has been removed in the meantime.
async fn fetch_detail(client: &Client, name: &str) -> Result<Option<ContainerDetail>> {
    match client.get(&format!("{}/{}/detail", path::CONTAINERS, path::segment(name))).await {
        Ok(detail) => Ok(Some(detail)),
        Err(error) if error.kind == api::Kind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Fetches the sources and targets of each container's mounts, keyed by container name.
async fn fetch_mounts(client: &Client, rows: &[Row]) -> Result<BTreeMap<String, Vec<String>>> {
    let mut all = BTreeMap::new();
    for row in rows {
        let name = &row.container.name;
        let detail = fetch_detail(client, name).await?;
        let mounts = detail.iter().flat_map(|detail| &detail.template.containers).flat_map(|container| &container.mounts);
        all.insert(name.clone(), mounts.flat_map(|mount| [mount.source.clone(), mount.target.clone()]).collect());
    }
    Ok(all)
}

/// Compiles the `name` filters as regular expressions. A leading slash, which Docker's names have, is removed from each pattern,
/// and underscores become hyphens.
fn name_patterns(filters: &[PairArg]) -> Result<Vec<Regex>> {
    let pattern = |text: &str| {
        let bare = text.replacen("^/", "^", 1);
        let bare = bare.strip_prefix('/').unwrap_or(&bare);
        Regex::new(&bare.replace('_', "-"))
            .map_err(|_| Error::usage(format!("{text:?} is not a regular expression: write a part of the name, or ^name$")))
    };
    filters.iter().filter(|PairArg(key, _)| key == "name").map(|PairArg(_, text)| pattern(text)).collect()
}

/// Whether `key` is a Docker filter that needs more than matching the text of a table column.
fn is_docker_filter(key: &str) -> bool {
    matches!(
        key,
        "name" | "status" | "id" | "label" | "ancestor" | "exited" | "publish" | "expose" | "volume" | "network" | "is-task"
    ) || key == "health"
}

fn check_filters(filters: &[PairArg]) -> Result<()> {
    /// The values that the `status` filter accepts.
    const STATES: [&str; 7] = ["created", "restarting", "running", "removing", "paused", "exited", "dead"];
    for PairArg(key, value) in filters {
        if key == "status" && !STATES.contains(&value.as_str()) {
            return Err(Error::usage(format!("{value:?} is not a status: use one of {}", STATES.join(", "))));
        }
    }
    Ok(())
}

/// Whether a container passes Docker's filters, except `name`, which is applied separately.
fn matches_filters(view: &ContainerView, filters: &[PairArg], mounts: &[String]) -> bool {
    let holds = |PairArg(key, value): &PairArg| match key.as_str() {
        "status" => state::state(view) == value,
        "id" => view.name.starts_with(value.as_str()),
        "label" => filter::has_label(&view.labels, value),
        "ancestor" => {
            api::image::normalise(value).is_ok_and(|name| api::image::normalise(&view.image).is_ok_and(|own| own == name))
        }
        "exited" => state::state(view) == "exited" && view.exit_code.is_some_and(|code| code.to_string() == *value),
        "health" => state::health(view).unwrap_or("none") == value || (value == "ok" && view.health.is_some()),
        "publish" | "expose" => {
            let port = value.split('/').next().unwrap_or(value);
            let Some(wanted) = api::primitives::port::range(port) else { return false };
            let meets = |own: api::spec::PortRange| own.first <= *wanted.end() && *wanted.start() <= own.last;
            view.publish.iter().any(|own| meets(own.host_ports()) || (key == "expose" && meets(own.container_ports())))
        }
        "volume" => mounts.contains(value),
        "is-task" => view.job.is_some() == (value == "true"),
        "network" => {
            // Docker's `bridge` and Roost's `default` both mean the cluster's default network.
            let value = if ["bridge", DEFAULT].contains(&value.as_str()) { inspect::NETWORK } else { value };
            networks(view).any(|network| network == value)
        }
        _ => true,
    };
    filter::matches_all(filters, holds)
}

/// Returns the networks that a container is in. It is in the default network unless its primary address belongs to a named
/// network.
fn networks(view: &ContainerView) -> impl Iterator<Item = &str> {
    let own = view.address.is_some_and(|address| view.leases.iter().all(|lease| lease.address != address));
    own.then_some(inspect::NETWORK).into_iter().chain(view.leases.iter().map(|lease| lease.network.as_str()))
}

/// A container with the fields that `--format` templates use.
#[derive(Default, Serialize)]
#[serde(rename_all = "PascalCase")]
struct TemplateRow {
    #[serde(rename = "ID")]
    id: String,
    names: String,
    image: String,
    command: String,
    created_at: String,
    running_for: String,
    state: &'static str,
    status: String,
    ports: String,
    labels: String,
    label_set: BTreeMap<String, String>,
    mounts: String,
    size: String,
    networks: String,
    server: String,
    address: String,
}

/// The table headings that differ from their field names.
const HEADINGS: &[(&str, &str)] =
    &[("ID", "CONTAINER ID"), ("CreatedAt", "CREATED AT"), ("RunningFor", "CREATED"), ("LabelSet", "LABEL")];

impl TemplateRow {
    fn from_row(row: &Row, detail: Option<&ContainerDetail>) -> Self {
        let view = &row.container;
        let now = Timestamp(base::env::now_millis());
        let since = |at: Option<Timestamp>| at.map(|at| now.since(at)).unwrap_or_default();
        let main = detail.and_then(|detail| detail.template.containers.first());
        let mounts = main.iter().flat_map(|main| &main.mounts).map(|mount| mount.source.clone());
        let labels = view.labels.iter().map(|(name, value)| format!("{name}={value}"));
        let ports = view.publish.iter().map(inspect::format_published_port);
        Self {
            id: view.name.clone(),
            names: view.name.clone(),
            image: view.image.clone(),
            command: detail.map(|detail| format!("\"{}\"", inspect::command_line(detail).join(" "))).unwrap_or_default(),
            created_at: view.created.map(|at| at.to_string()).unwrap_or_default(),
            running_for: format!("{} ago", state::human_duration(since(view.created))),
            state: state::state(view),
            status: state::status(view, since(view.started)),
            ports: ports.collect::<Vec<_>>().join(", "),
            labels: labels.collect::<Vec<_>>().join(","),
            label_set: view.labels.clone(),
            mounts: mounts.collect::<Vec<_>>().join(","),
            size: row.size.map(|size| size.to_string()).unwrap_or_default(),
            networks: networks(view).collect::<Vec<_>>().join(","),
            server: view.server.as_ref().map(Name::to_string).unwrap_or_default(),
            address: view.address.map(|address| address.to_string()).unwrap_or_default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn names_are_found_as_docker_finds_them() {
        let found =
            |pattern: &str, name: &str| name_patterns(&[format!("name={pattern}").parse().unwrap()]).unwrap()[0].is_match(name);
        for (pattern, name, is) in [
            ("we", "web", true),
            ("^we$", "web", false),
            ("^/web$", "web", true),
            ("^my_db$", "my-db", true),
            ("^a|b$", "ab", true),
        ] {
            assert_eq!(found(pattern, name), is, "{pattern}");
        }
        assert!(name_patterns(&["name=(".parse().unwrap()]).is_err());
    }

    #[test]
    fn filters_of_one_key_are_alternatives() {
        let view: ContainerView = api::json::from_value(json!({
            "name": "c1", "slot": 0, "kind": "app", "image": "web", "state": "exited", "phase": "exited", "exit_code": 3, "started": 1,
            "revision": 0, "restarts": 0, "publish": [{ "host": 8080, "container": 80 }], "labels": { "a": "b" }, "limits": {},
        }))
        .unwrap();
        let kept = |filters: &str| {
            let filters: Vec<PairArg> = filters.split(' ').map(|filter| filter.parse().unwrap()).collect();
            matches_filters(&view, &filters, &["data".to_owned()])
        };
        for yes in [
            "status=exited",
            "status=running status=exited",
            "label=a",
            "label=a=b exited=3",
            "ancestor=web:latest",
            "publish=8080 expose=80/tcp",
            "volume=data is-task=false",
            "health=none",
        ] {
            assert!(kept(yes), "{yes}");
        }
        for no in ["status=running", "status=exited label=c", "label=a=c", "exited=0", "ancestor=web:2", "publish=80", "volume=x"]
        {
            assert!(!kept(no), "{no}");
        }
        assert!(check_filters(&["status=up".parse().unwrap()]).is_err());
    }
}
