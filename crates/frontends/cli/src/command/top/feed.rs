//! Fetches what the console shows. It polls, so a lost connection only delays the next update.

use super::{
    lists::{Order, Paging, Query, Rights, Row, Snapshot},
    paging::{Requests, requests},
    state::{Input, Source},
};
use crate::{
    client::incidents,
    command::{server, stats::percent},
    container_list::workload_query,
    output::or_dash,
};
use api::{
    Bytes, Result,
    cluster::{event::Event, server::Liveness},
    collections::CollectMap as _,
    incident::Incident,
    path, project,
    stream::LogLine,
    view::{
        ContainerView, Explanation, ServerView, StatsView, Whoami,
        overview::{PAGE_ROWS, RankedInstance, UsageRanking},
    },
};
use std::{collections::BTreeMap, time::Duration};
use tokio::{
    sync::{mpsc::Sender, watch},
    time::{sleep, timeout},
};
use wire::client::Client;

/// The pause before the second update, which is the first with CPU usage.
const SHORT_PAUSE: Duration = Duration::from_millis(500);
/// The pause between updates of an empty cluster.
const PAUSE: Duration = Duration::from_secs(2);
/// What each server adds to the pause, to limit the load on the manager.
const PAUSE_PER_SERVER: Duration = Duration::from_millis(3);
/// The pause after a change of the query, so that typing a filter does not make requests for each key.
const TYPING_PAUSE: Duration = Duration::from_millis(200);
/// The most containers that are fetched as a whole. The manager filters, sorts and pages a larger project.
const MAX_UNPAGED: usize = 200;
/// How long the lists wait for usage figures, which an unresponsive agent delays.
const USAGE_TIMEOUT: Duration = Duration::from_secs(4);
/// How long an update may take before it counts as an outage.
const UPDATE_TIMEOUT: Duration = Duration::from_secs(15);
/// The number of events and log lines that are kept.
const HISTORY: usize = 1000;

/// What one update needs from the previous one.
#[derive(Default)]
pub struct Feed {
    usage: BTreeMap<String, StatsView>,
    events: Vec<Event>,
    servers: usize,
    is_paged: bool,
}

impl Feed {
    /// Sends updates until the receiver is dropped. It makes no requests while the channel is full.
    pub async fn follow(&mut self, client: &Client, updates: Sender<Input>, mut wanted: watch::Receiver<Query>) {
        sleep(SHORT_PAUSE).await;
        while let Ok(slot) = updates.reserve().await {
            let query = wanted.borrow_and_update().clone();
            let update = match timeout(UPDATE_TIMEOUT, self.fetch(client, &query)).await {
                Ok(Ok(snapshot)) => Input::Snapshot(snapshot),
                Ok(Err(error)) => Input::Outage(error.message),
                Err(_) => Input::Outage("the manager does not answer".to_owned()),
            };
            if matches!(update, Input::Outage(_)) {
                // A restored cluster uses sequence numbers again.
                self.events.clear();
            }
            slot.send(update);
            tokio::select! {
                () = sleep(PAUSE + PAUSE_PER_SERVER * u32::try_from(self.servers).unwrap_or(0)) => {}
                Ok(()) = wanted.changed(), if self.is_paged => sleep(TYPING_PAUSE).await,
            }
        }
    }

    pub async fn fetch(&mut self, client: &Client, query: &Query) -> Result<Snapshot> {
        let me: Whoami = client.get(path::WHOAMI).await?;
        let servers: Vec<ServerView> = client.get_list(path::SERVERS).await?;
        let beyond: Vec<ContainerView> = client.get_list(&format!("{}?limit=1&offset={MAX_UNPAGED}", path::CONTAINERS)).await?;
        (self.is_paged, self.servers) = (!beyond.is_empty(), servers.len());
        let (containers, paging) = if self.is_paged {
            let (rows, paging) = self.fetch_page(client, query, &servers).await?;
            (rows, Some(paging))
        } else {
            let views: Vec<ContainerView> = client.get_list(&format!("{}?limit={MAX_UNPAGED}", path::CONTAINERS)).await?;
            (self.measure(client, &views, path::STATS).await, None)
        };
        let after = self.events.last().map_or(0, |event| event.sequence);
        self.events.extend(client.get::<Vec<Event>>(&format!("{}?after={after}", path::EVENTS)).await?);
        self.events.drain(..self.events.len().saturating_sub(HISTORY));
        let project = client.project().or(me.project.as_deref()).unwrap_or(project::DEFAULT);
        let in_project = me.projects.get(project).copied();
        let role = in_project.map_or_else(|| me.role.to_string(), |role| role.word().to_owned());
        let headline = headline(&incidents::with_effects(client).await);
        Ok(Snapshot {
            title: format!("Roost   cluster {}   project {project}   role {role}", me.cluster),
            rights: Rights::of(&me.role, in_project),
            warning: client
                .take_stale_age()
                .map(|age| format!("the cluster has no quorum, and this data is {} s old", age.as_secs()))
                .or(headline),
            paging,
            rows: [servers.iter().map(server_row).collect(), containers, self.events.iter().rev().map(event_row).collect()],
        })
    }

    /// Fetches one page of containers, sorted by usage. If the usage request fails or has no rows, the page is sorted by name.
    async fn fetch_page(&mut self, client: &Client, query: &Query, servers: &[ServerView]) -> Result<(Vec<Row>, Paging)> {
        let servers = Vec::from_iter(servers.iter().map(|server| server.spec.name.as_str()));
        let Requests { ranking, list, local_words } = requests(query, &servers);
        let ranking = match ranking {
            Some(path) => timeout(USAGE_TIMEOUT, client.get::<UsageRanking>(&path)).await.ok().and_then(Result::ok),
            None => None,
        };
        let page = query.page;
        if let Some(ranking) = ranking.filter(|ranking| ranking.total > 0) {
            let has_next = ranking.total > (page + 1) * PAGE_ROWS;
            return Ok((ranked_rows(client, &ranking.rows).await?, Paging { page, has_next, order: query.order, local_words }));
        }
        let mut views: Vec<ContainerView> = client.get_list(&list).await?;
        let has_next = views.len() > PAGE_ROWS;
        views.truncate(PAGE_ROWS);
        let names = names_query(&Vec::from_iter(views.iter().map(|view| view.name.as_str())));
        let rows = self.measure(client, &views, &format!("{}?{names}", path::STATS)).await;
        Ok((rows, Paging { page, has_next, order: Order::Name, local_words }))
    }

    /// Builds rows with the usage since the previous update.
    async fn measure(&mut self, client: &Client, views: &[ContainerView], stats_path: &str) -> Vec<Row> {
        let stats = timeout(USAGE_TIMEOUT, client.get_list::<StatsView>(stats_path)).await;
        let usage = stats.into_iter().flatten().flatten().map(|one| (one.name.clone(), one)).collect_map();
        let before = std::mem::replace(&mut self.usage, usage);
        let row = |view: &ContainerView| {
            let now = self.usage.get(&view.name).filter(|now| Some(&now.server) == view.server.as_ref());
            let cpu_milli = before.get(&view.name).zip(now).and_then(|(before, now)| {
                now.stats.cpu_micros.checked_sub(before.stats.cpu_micros)?.checked_div(now.at.0.saturating_sub(before.at.0))
            });
            container_row(view, cpu_milli, now.map(|now| now.stats.memory))
        };
        views.iter().map(row).collect()
    }
}

/// Returns the title of the first incident, and the number of the others.
fn headline(all: &[Incident]) -> Option<String> {
    let (first, others) = all.split_first()?;
    Some(if others.is_empty() { first.summary.clone() } else { format!("1 of {} incidents: {}", all.len(), first.summary) })
}

async fn ranked_rows(client: &Client, ranked: &[RankedInstance]) -> Result<Vec<Row>> {
    if ranked.is_empty() {
        return Ok(Vec::new());
    }
    let names = names_query(&Vec::from_iter(ranked.iter().map(|one| one.name.as_str())));
    let views: Vec<ContainerView> = client.get_list(&format!("{}?{names}", path::CONTAINERS)).await?;
    let row = |view: &ContainerView| {
        let one = ranked.iter().find(|one| one.name == view.name && Some(&one.server) == view.server.as_ref())?;
        Some(container_row(view, Some(one.cpu_milli), Some(one.stats.memory)))
    };
    Ok(views.iter().filter_map(row).collect())
}

/// Returns the query that selects exactly these containers.
fn names_query(names: &[&str]) -> String {
    format!("names={}&{}", path::segment(&names.join(",")), workload_query(names))
}

fn labels(all: &BTreeMap<String, String>) -> Vec<String> {
    all.iter().map(|(key, value)| format!("{key}={value}")).collect()
}

fn server_row(view: &ServerView) -> Row {
    let cells = vec![
        view.spec.name.to_string(),
        server::state(view),
        view.instances.to_string(),
        format!("{:>6}", percent(view.usage.cpu_milli.into())),
        format!("{} of {}", view.usage.memory, view.spec.facts.memory),
        view.spec.address.to_string(),
        view.problems.join("; "),
    ];
    let has_problem = view.liveness != Liveness::Alive || !view.problems.is_empty();
    Row { has_problem, ..Row::new(view.spec.name.to_string(), cells, labels(&view.spec.labels)) }
}

fn container_row(view: &ContainerView, cpu_milli: Option<u64>, memory: Option<Bytes>) -> Row {
    let cells = vec![
        view.name.clone(),
        view.diagnosed().state.to_string(),
        or_dash(view.server.as_ref()),
        or_dash(cpu_milli.map(|milli| format!("{:>6}", percent(milli)))),
        or_dash(memory),
        view.restarts.to_string(),
        view.image.trim_end_matches(":latest").to_owned(),
        or_dash(view.address),
        view.message.clone().unwrap_or_default(),
    ];
    Row {
        key: view.id.map_or_else(|| view.name.clone(), |id| id.to_string()),
        job: view.job.as_ref().map(ToString::to_string),
        cpu_milli: cpu_milli.unwrap_or(0),
        memory: memory.map_or(0, |memory| memory.0),
        has_problem: view.diagnosed().problem.is_some(),
        ..Row::new(view.name.clone(), cells, labels(&view.labels))
    }
}

fn event_row(event: &Event) -> Row {
    let object = format!("{} {}", event.noun.as_str(), event.name);
    let cells = vec![event.at.to_string(), object, event.message.clone(), or_dash(event.actor.as_ref())];
    Row::new(event.sequence.to_string(), cells, Vec::new())
}

/// Fetches the lines of a page after a delay. Without a source, it never returns.
pub async fn page(client: &Client, source: Option<Source>, delay: Duration) -> Input {
    sleep(delay).await;
    let lines = match source {
        None => std::future::pending().await,
        Some(Source::Why(name)) => timeout(UPDATE_TIMEOUT, explanation(client, &name)).await,
        Some(Source::Logs(name)) => timeout(UPDATE_TIMEOUT, log(client, &name)).await,
    };
    Input::Page(match lines {
        Ok(lines) => lines.map_err(|error| error.message),
        Err(_) => Err("the manager does not answer".to_owned()),
    })
}

async fn explanation(client: &Client, name: &str) -> Result<Vec<String>> {
    let why: Explanation = client.get(&format!("{}/{}", path::WHY, path::segment(name))).await?;
    Ok([incidents::lines_about(client, name).await, why.lines(), vec![String::new()]].concat())
}

async fn log(client: &Client, name: &str) -> Result<Vec<String>> {
    let path = format!("{}/{}/logs?follow=false&tail={HISTORY}", path::CONTAINERS, path::segment(name));
    let (mut stream, mut lines) = (client.get_lines::<LogLine>(&path).await?, Vec::new());
    while let Some(line) = stream.next().await {
        lines.push(line?.message.trim_end_matches('\r').to_owned());
    }
    Ok(lines)
}
