//! Receives the server's assignments from the manager, as deltas or as full copies.

use super::server_lists::ServerLists;
use crate::engine::Engine;
use futures_util::{StreamExt as _, TryStreamExt as _, stream::BoxStream};
use http::Method;
use model::{
    Error, Result,
    assignment::{Assignment, delta::AssignmentUpdate, server_list},
    path::{AGENT_ASSIGNMENT, AGENT_ASSIGNMENT_UPDATES},
};
use std::{convert::Infallible, sync::Arc};
use wire::{
    client::Client,
    heartbeat::{HEADER, Key},
};

type Updates = BoxStream<'static, Result<AssignmentUpdate>>;

static SERVER_LISTS: ServerLists = ServerLists::new();

/// Opens the stream of assignments, and gives the manager the key of the heartbeats and the version of the known list of servers.
pub async fn open(client: &Client, engine: &Engine, key: &Key, deltas: bool) -> Result<Updates> {
    let mut headers = vec![(HEADER, key.to_hex())];
    // A manager that is behind turns many connections away. If that could end the session here, it would get each hello many times.
    client.offer_to_stream();
    if deltas {
        let mut held = engine.0.lock().assignment.clone().filter(|held| has_whole_server_list(held));
        headers.extend(held.as_ref().and_then(|held| Some((server_list::HEADER, held.server_list_version()?.to_owned()))));
        let updates = client.lines::<AssignmentUpdate>(Method::GET, AGENT_ASSIGNMENT_UPDATES, None, &headers).await?;
        // The manager leaves the list out of the first item only.
        let restore = move |mut update| {
            if let (Some(held), AssignmentUpdate::Full(first)) = (held.take(), &mut update) {
                Arc::make_mut(first).restore_server_list(&held);
            }
            update
        };
        return Ok(updates.map_ok(restore).boxed());
    }
    let path = format!("{AGENT_ASSIGNMENT}?generation={}", engine.generation());
    Ok(client.lines::<Arc<Assignment>>(Method::GET, &path, None, &headers).await?.map_ok(AssignmentUpdate::Full).boxed())
}

/// Whether an assignment has the key of every server. An earlier release may have stored it without those of workers.
fn has_whole_server_list(Assignment { network, .. }: &Assignment) -> bool {
    network.mesh.members.len() + network.mesh.workers.len() > network.peers.iter().count()
}

/// Applies each assignment until the stream ends or has a gap. The next session then starts with a full copy.
pub async fn receive(
    engine: &Engine,
    client: &Client,
    mut updates: Updates,
    on_assignment: impl Fn(&Assignment) -> Result<()>,
) -> Result<Infallible> {
    // A delta follows the stream's previous item, even if the engine has rejected that.
    let mut last: Option<Arc<Assignment>> = None;
    while let Some(update) = updates.next().await {
        let resolved = update?.resolve(last.as_deref());
        let mut assignment = resolved.map_err(|gap| Error::failed(format!("the stream of assignments has a gap: {gap}")))?;
        if last.is_none_or(|last| last.server_list_version() != assignment.server_list_version()) {
            SERVER_LISTS.share(Arc::make_mut(&mut assignment));
        }
        last = Some(Arc::clone(&assignment));
        on_assignment(&assignment)?;
        crate::files::keyring::fetch(&engine.0, client, &assignment).await?;
        // The rejection reaches the user through the report. Keep the session, because the next assignment may be valid.
        if let Err(refused) = engine.assign(assignment).await {
            tracing::warn!(%refused, "assignment");
        }
    }
    Err(Error::unreachable("the manager ended the stream of assignments"))
}
