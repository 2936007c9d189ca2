//! Nodes, and the swarm that they form.

use super::{check_version, metadata_path};
use crate::{
    call::{Call, Caller},
    reply::{self, Reply},
};
use api::{
    Error, Name, Result,
    cluster::{managers::status::ClusterStatus, server::Liveness},
    path,
    view::{ChangeSummary, ServerView, Version},
};
use axum::http::{Method, StatusCode};
use dockermap::{
    filter::has_label,
    identifier,
    swarm::{NodeSpec, node},
};
use serde_json::Value;
use wire::client::Client;

pub async fn all(client: &Client) -> Result<Vec<ServerView>> {
    client.get(path::SERVERS).await
}

pub fn select<'a>(all: &'a [ServerView], text: &str) -> Result<&'a ServerView> {
    let found =
        identifier::select(Vec::from_iter(all), text, |one| (identifier::of_node(&one.spec.name), one.spec.name.to_string()));
    found?.ok_or_else(|| Error::not_found(format!("node {text} not found")))
}

/// Returns the leader. With several managers, a caller who may not inspect the cluster does not learn it.
async fn leader(client: &Client, servers: &[ServerView]) -> Option<Name> {
    if let [only] = Vec::from_iter(servers.iter().filter(|one| one.spec.manager))[..] {
        return Some(only.spec.name.clone());
    }
    client.get::<ClusterStatus>(path::CLUSTER_STATUS).await.ok()?.leader
}

/// Returns the Swarm part of `GET /info`.
pub async fn info(Caller { client, server, .. }: &Caller) -> Result<Value> {
    Ok(node::info(&all(client).await?, &client.get::<Version>(path::VERSION).await?.cluster, server))
}

pub async fn swarm(call: Call) -> Reply {
    reply::ok(&info(&call.caller).await?["Cluster"])
}

pub async fn list(call: Call) -> Reply {
    let (filters, servers) = (call.filters("id label membership name node.label role")?, all(call.client()).await?);
    let leader = leader(call.client(), &servers).await;
    let passes = |ServerView { spec, .. }: &&ServerView| {
        filters.matches(&spec.labels, |key, value| match key {
            "id" => identifier::of_node(&spec.name).starts_with(value),
            "membership" => value == "accepted",
            "name" => spec.name.as_str().starts_with(value),
            "role" => node::role(spec) == value,
            _ => filters.values(key).all(|label| has_label(&spec.labels, label)),
        })
    };
    reply::ok(&servers.iter().filter(passes).filter_map(|one| node::to_json(one, leader.as_ref())).collect())
}

pub async fn inspect(call: Call) -> Reply {
    let servers = all(call.client()).await?;
    let found = select(&servers, &call.target)?;
    let leader = if found.spec.manager { leader(call.client(), &servers).await } else { None };
    reply::ok(&node::to_json(found, leader.as_ref()).into())
}

pub async fn update(call: Call) -> Reply {
    let (client, spec) = (call.client(), call.decode::<NodeSpec>().await?.strict()?);
    let servers = all(client).await?;
    let ServerView { spec: server, metadata, .. } = select(&servers, &call.target)?;
    let actions = spec.actions(server)?;
    if let Some(metadata) = metadata {
        check_version(&call, metadata)?;
        client.send::<_, ChangeSummary>(Method::PATCH, &metadata_path(metadata), &spec.to_metadata(server)).await?;
    }
    for action in actions {
        client.post::<_, ChangeSummary>(&format!("{}/{}/{action}", path::SERVERS, server.name), &()).await?;
    }
    reply::empty(StatusCode::OK)
}

pub async fn remove(call: Call) -> Reply {
    let (servers, force) = (all(call.client()).await?, call.flag("force"));
    let ServerView { spec, liveness, .. } = select(&servers, &call.target)?;
    if spec.manager {
        return Err(Error::conflict(format!("node {} is a manager: demote it first", spec.name)));
    }
    if !force && *liveness != Liveness::Lost {
        return Err(Error::conflict(format!("node {} is not down: stop it first, or use force", spec.name)));
    }
    call.client().delete::<_, ChangeSummary>(&format!("{}/{}?force={force}", path::SERVERS, spec.name), &()).await?;
    reply::empty(StatusCode::OK)
}
