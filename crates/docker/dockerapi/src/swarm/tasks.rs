//! Tasks, and their logs.

use super::{nodes, services};
use crate::{
    call::Call,
    reply::{self, Reply},
};
use api::{Error, Result, path, stream::job_logs::JobLogEntry};
use dockermap::{
    filter::{Filters, PairArg},
    identifier,
    swarm::{Service, task},
};
use serde_json::Value;
use wire::client::Client;

fn text<'a>(task: &'a Value, field: &str) -> &'a str {
    task[field].as_str().unwrap_or_default()
}

/// Returns the services that the filters name, or else all, and replaces the names of nodes with their ids.
async fn select(client: &Client, filters: &mut Filters) -> Result<Vec<Service>> {
    let mut named: Vec<Service> = Vec::new();
    for PairArg(key, value) in &mut filters.0 {
        if key == "node" {
            *value = identifier::of_node(&nodes::select(&nodes::all(client).await?, value)?.spec.name);
        } else if key == "service" {
            let found = services::find(client, value).await?;
            named.retain(|other| other.id != found.id);
            named.push(found);
        }
    }
    if named.is_empty() { services::all(client, false).await } else { Ok(named) }
}

pub async fn list(call: Call) -> Reply {
    let mut filters = call.filters("_up-to-date desired-state id label name node runtime service")?;
    let selected = select(call.client(), &mut filters).await?;
    let (references, mut rows) = (services::references(call.client(), &selected).await?, Vec::new());
    for service in &selected {
        let labels = service.labels();
        let passes = |task: &task::Task| {
            filters.matches(&labels, |key, value| match key {
                "_up-to-date" => task.is_current,
                "desired-state" => task.json["DesiredState"] == value,
                "id" => text(&task.json, "ID").starts_with(value),
                "name" => format!("{}.{}", task.name, text(&task.json, "ID")).starts_with(value),
                "node" => task.json["NodeID"] == value,
                "runtime" => value == "container",
                _ => true,
            })
        };
        rows.extend(service.tasks(&references).into_iter().filter(passes).map(|task| task.json));
    }
    reply::ok(&rows.into())
}

/// Finds a task and its service. A whole id also finds a task that has been replaced.
async fn find(client: &Client, wanted: &str) -> Result<(Service, Value)> {
    let parts = identifier::split_task(wanted);
    let mut candidates = match parts {
        Some((service, _)) => Vec::from_iter(services::find(client, service).await.ok()),
        None => services::all(client, false).await?,
    };
    let references = services::references(client, &candidates).await?;
    let all = candidates.iter().enumerate().flat_map(|(at, one)| one.tasks(&references).into_iter().map(move |task| (at, task)));
    let found = identifier::select(all.collect(), wanted, |(_, task)| {
        (text(&task.json, "ID").to_owned(), format!("{}.{}", task.name, text(&task.json, "ID")))
    })?;
    let found = found.map(|(at, task)| (at, task.json)).or_else(|| Some((0, candidates.first()?.removed_task(wanted, parts?.1))));
    let (at, task) = found.ok_or_else(|| Error::not_found(format!("task {wanted} not found")))?;
    Ok((candidates.swap_remove(at), task))
}

pub async fn inspect(call: Call) -> Reply {
    reply::ok(&find(call.client(), &call.target).await?.1)
}

pub async fn logs(call: Call) -> Reply {
    let (service, task) = find(call.client(), &call.target).await?;
    stream_logs(&call, service, text(&task, "ID").to_owned()).await
}

pub async fn service_logs(call: Call) -> Reply {
    stream_logs(&call, services::find(call.client(), &call.target).await?, String::new()).await
}

/// Streams the lines of the service's tasks whose ids start with `prefix`.
async fn stream_logs(call: &Call, Service { id, job, .. }: Service, prefix: String) -> Reply {
    let format = crate::logs::format(call, job.spec.template.containers.first().is_some_and(|main| main.terminal))?;
    let (path, has_details) = (format!("{}/{}?{}", path::LOGS, job.spec.name, crate::logs::query(call)?), call.flag("details"));
    let (mut entries, created) = (call.client().get_lines(&path).await?, job.spec.created);
    reply::streamed(format.content_type(call.version), |output| async move {
        while let Some(entry) = entries.next().await {
            let JobLogEntry::Output(entry) = entry? else { continue };
            let slot = entry.name.rsplit('/').next().and_then(|slot| slot.parse().ok()).unwrap_or_default();
            let task = identifier::of_task(&id, slot, entry.instance);
            let details = if has_details { task::log_details(&id, &task, &entry.server) } else { String::new() };
            // Roost also keeps the lines of an earlier job with this name.
            if let Some(bytes) =
                format.line(&entry.line, &details).filter(|_| task.starts_with(&prefix) && entry.line.at >= created)
            {
                output.send(bytes).await?;
            }
        }
        Ok(())
    })
}
