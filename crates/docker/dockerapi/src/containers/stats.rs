//! The resource usage of a container.

use crate::{
    call::Call,
    lookup,
    reply::{self, JSON, Reply},
};
use api::{
    Kind, Result, path,
    view::{ContainerView, ServerView, StatsView},
};
use dockermap::{identifier, time};
use serde_json::{Value, json};
use std::time::Duration;
use wire::client::Client;

const INTERVAL: Duration = Duration::from_secs(1);

/// Returns a sample. Clients compute the CPU's load from its difference to the previous one.
async fn sample(client: &Client, view: &ContainerView, server: &ServerView, previous: &Value) -> Result<Value> {
    let rows: Vec<StatsView> = client.get(&format!("{}?names={}", path::STATS, path::segment(&view.name))).await?;
    let (row, facts) = (rows.first(), &server.spec.facts);
    let (used, cores) = (row.map(|row| row.stats).unwrap_or_default(), facts.cpu.0.div_ceil(1000));
    // This stands for the time of all cores together, of which only differences matter.
    let system = row.map(|row| time::nanos(row.at.since(view.created.unwrap_or(row.at))).saturating_mul(cores.into()));
    let limit = row.map_or(0, |row| row.memory_limit.unwrap_or(facts.memory).0);
    Ok(json!({
        "id": identifier::of_container(view),
        "name": format!("/{}", identifier::container_name(view)),
        "os_type": "linux",
        "read": row.map_or_else(|| time::ZERO.to_owned(), |row| time::format(row.at)),
        "preread": previous["read"].as_str().unwrap_or(time::ZERO),
        "cpu_stats": { "cpu_usage": { "total_usage": used.cpu_micros * 1000 }, "system_cpu_usage": system, "online_cpus": cores },
        "precpu_stats": previous.get("cpu_stats").unwrap_or(&json!({ "cpu_usage": { "total_usage": 0 } })),
        "memory_stats": { "usage": used.memory.0, "limit": limit, "stats": { "inactive_file": 0 } },
        "pids_stats": { "current": used.pids },
        "blkio_stats": { "io_service_bytes_recursive": null },
        "networks": { "eth0": { "rx_bytes": used.received.0, "tx_bytes": used.sent.0 } },
    }))
}

pub async fn stats(call: Call) -> Reply {
    let (client, mut view) = (call.client().clone(), lookup::find(call.client(), &call.target).await?.view);
    let server: ServerView =
        client.get(&format!("{}/{}", path::SERVERS, view.server.as_ref().unwrap_or(&call.caller.server))).await?;
    let mut last = sample(&client, &view, &server, &Value::Null).await?;
    if call.text("stream").is_some() && !call.flag("stream") {
        if !call.flag("one-shot") {
            tokio::time::sleep(INTERVAL).await;
            last = sample(&client, &view, &server, &last).await?;
        }
        return reply::ok(&last);
    }
    reply::streamed(JSON, |output| async move {
        loop {
            output.json(&last).await?;
            tokio::time::sleep(INTERVAL).await;
            // A container without figures has been stopped, renamed or removed.
            if last["read"] == time::ZERO {
                match lookup::find(&client, &identifier::of_container(&view)).await {
                    Err(error) if error.kind == Kind::NotFound => return Ok(()),
                    found => view = found?.view,
                }
            }
            last = sample(&client, &view, &server, &last).await?;
        }
    })
}
