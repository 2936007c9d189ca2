//! Fetches what the console shows. It polls, so a lost connection only delays the next update.

use super::{
    lists::{Rights, Row, Snapshot},
    state::{Input, Source},
};
use crate::{command::server, output::or_dash};
use api::{
    Result,
    cluster::{event::Event, server::Liveness},
    path, project,
    stream::LogLine,
    view::{ContainerView, Explanation, InstanceState, ServerView, StatsView, Whoami},
};
use std::{collections::BTreeMap, time::Duration};
use tokio::{
    sync::mpsc::Sender,
    time::{sleep, timeout},
};
use wire::client::Client;

/// The pause before the second update, which is the first with CPU usage.
const SHORT_PAUSE: Duration = Duration::from_millis(500);
/// The pause between updates of an empty cluster.
const PAUSE: Duration = Duration::from_secs(2);
/// What each container adds to the pause, to limit the load on the manager.
const PAUSE_PER_CONTAINER: Duration = Duration::from_micros(300);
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
}

impl Feed {
    /// Sends updates until the receiver is dropped. It makes no requests while the channel is full.
    pub async fn follow(&mut self, client: &Client, updates: Sender<Input>) {
        sleep(SHORT_PAUSE).await;
        while let Ok(slot) = updates.reserve().await {
            let update = match timeout(UPDATE_TIMEOUT, self.fetch(client)).await {
                Ok(Ok(snapshot)) => Input::Snapshot(snapshot),
                Ok(Err(error)) => Input::Outage(error.message),
                Err(_) => Input::Outage("the manager does not answer".to_owned()),
            };
            if matches!(update, Input::Outage(_)) {
                // A restored cluster uses sequence numbers again.
                self.events.clear();
            }
            slot.send(update);
            sleep(PAUSE + PAUSE_PER_CONTAINER * u32::try_from(self.usage.len()).unwrap_or(0)).await;
        }
    }

    pub async fn fetch(&mut self, client: &Client) -> Result<Snapshot> {
        let me: Whoami = client.get(path::WHOAMI).await?;
        let stats = timeout(USAGE_TIMEOUT, client.get_list::<StatsView>(path::STATS)).await;
        let servers: Vec<ServerView> = client.get_list(path::SERVERS).await?;
        let containers: Vec<ContainerView> = client.get_list(path::CONTAINERS).await?;
        let after = self.events.last().map_or(0, |event| event.sequence);
        self.events.extend(client.get::<Vec<Event>>(&format!("{}?after={after}", path::EVENTS)).await?);
        self.events.drain(..self.events.len().saturating_sub(HISTORY));
        let usage = stats.into_iter().flatten().flatten().map(|one| (one.name.clone(), one)).collect();
        let before = std::mem::replace(&mut self.usage, usage);
        let container = |view: &ContainerView| container_row(view, before.get(&view.name), self.usage.get(&view.name));
        let project = client.project().unwrap_or(project::DEFAULT);
        let in_project = me.projects.get(project).copied();
        let role = in_project.map_or_else(|| me.role.to_string(), |role| role.word().to_owned());
        Ok(Snapshot {
            title: format!("Roost   cluster {}   project {project}   role {role}", me.cluster),
            rights: Rights::of(&me.role, in_project),
            warning: client
                .take_stale_age()
                .map(|age| format!("the cluster has no quorum, and this data is {} s old", age.as_secs())),
            rows: [
                servers.iter().map(server_row).collect(),
                containers.iter().map(container).collect(),
                self.events.iter().rev().map(event_row).collect(),
            ],
        })
    }
}

fn labels(all: &BTreeMap<String, String>) -> Vec<String> {
    all.iter().map(|(key, value)| format!("{key}={value}")).collect()
}

/// Formats thousandths of a core.
fn percent(milli: u64) -> String {
    format!("{:>3}.{}%", milli / 10, milli % 10)
}

fn server_row(view: &ServerView) -> Row {
    let cells = vec![
        view.spec.name.to_string(),
        server::state(view),
        view.instances.to_string(),
        percent(view.usage.cpu_milli.into()),
        format!("{} of {}", view.usage.memory, view.spec.facts.memory),
        view.spec.address.to_string(),
        view.problems.join("; "),
    ];
    let has_problem = view.liveness != Liveness::Alive || !view.problems.is_empty();
    Row { has_problem, ..Row::new(view.spec.name.to_string(), cells, labels(&view.spec.labels)) }
}

fn container_row(view: &ContainerView, before: Option<&StatsView>, now: Option<&StatsView>) -> Row {
    use InstanceState::{BackOff, Failed, Unhealthy, Unknown, Waiting};
    let now = now.filter(|now| Some(&now.server) == view.server.as_ref());
    let cpu_milli = before.zip(now).and_then(|(before, now)| {
        now.stats.cpu_micros.checked_sub(before.stats.cpu_micros)?.checked_div(now.at.0.saturating_sub(before.at.0))
    });
    let cells = vec![
        view.name.clone(),
        view.state.to_string(),
        or_dash(view.server.as_ref()),
        or_dash(cpu_milli.map(percent)),
        or_dash(now.map(|now| now.stats.memory)),
        view.restarts.to_string(),
        view.image.trim_end_matches(":latest").to_owned(),
        or_dash(view.address),
        view.message.clone().unwrap_or_default(),
    ];
    Row {
        key: view.id.map_or_else(|| view.name.clone(), |id| id.to_string()),
        job: view.job.as_ref().map(ToString::to_string),
        cpu_milli: cpu_milli.unwrap_or(0),
        memory: now.map_or(0, |now| now.stats.memory.0),
        has_problem: matches!(view.state, BackOff | Failed | Unhealthy | Unknown | Waiting),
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
    let facts = why.facts.iter().map(|fact| format!("  {fact}")).chain(why.fix.iter().map(|fix| format!("  fix: {fix}")));
    Ok(std::iter::once(why.answer).chain(facts).chain([String::new()]).collect())
}

async fn log(client: &Client, name: &str) -> Result<Vec<String>> {
    let path = format!("{}/{}/logs?follow=false&tail={HISTORY}", path::CONTAINERS, path::segment(name));
    let (mut stream, mut lines) = (client.get_lines::<LogLine>(&path).await?, Vec::new());
    while let Some(line) = stream.next().await {
        lines.push(line?.message.trim_end_matches('\r').to_owned());
    }
    Ok(lines)
}
