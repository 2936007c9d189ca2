//! Removes containers.

use super::{
    lifecycle::settle,
    read::{shown, written},
};
use crate::{
    call::{Call, now},
    lookup,
    reply::{self, Reply},
    volumes,
};
use api::{
    Error, Kind, Result,
    prune::{PruneRequest, PruneResponse},
    view::{ChangeSummary, ContainerView, InstanceState},
};
use axum::http::StatusCode;
use dockermap::{
    container::{engine_view::is_running, notes::Notes, state::state},
    identifier,
};
use serde_json::json;
use wire::client::Client;

async fn delete(client: &Client, view: &ContainerView, force: bool) -> Result<()> {
    client.delete::<(), ChangeSummary>(&format!("{}?force={force}", lookup::path(view)), &()).await?;
    settle(client, view, &|_| false).await.map(drop)
}

pub async fn remove(call: Call) -> Reply {
    let (view, force) = (lookup::find(call.client(), &call.target).await?.view, call.flag("force"));
    if is_running(&view) && !force {
        let advice = "stop the container before you remove it, or force the removal";
        return Err(Error::conflict(format!("container {} is {}: {advice}", call.target, state(&view))));
    }
    // A forced removal first waits for a process to kill.
    let is_down = matches!(view.state, InstanceState::Stopped | InstanceState::Exited | InstanceState::Failed);
    delete(call.client(), &view, force && !is_down).await?;
    for name in if call.flag("v") { Notes::of(&view).anonymous_volumes } else { Vec::new() } {
        match volumes::remove(call.client(), &name).await {
            // The volume was never created, or another container uses it.
            Err(error) if matches!(error.kind, Kind::NotFound | Kind::Conflict) => {}
            removed => removed?,
        }
    }
    reply::empty(StatusCode::NO_CONTENT)
}

pub async fn prune(call: Call) -> Reply {
    let filters = call.filters("label label! until")?;
    let (until, mut removed, mut reclaimed) = (filters.until(now())?, Vec::new(), 0);
    // Docker's prune of containers deletes no volumes, not even anonymous ones.
    let request = PruneRequest { containers: true, keep_container_volumes: true, ..PruneRequest::default() };
    let trial: PruneResponse = call.client().post(&format!("{}?dry_run=true", api::prune::PATH), &request).await?;
    let covered = trial.expected.unwrap_or_default().containers;
    for one in lookup::all(call.client()).await? {
        let view = &one.view;
        let is_covered = covered.iter().any(|own| own.name == view.name && own.error.is_none());
        let is_down = matches!(view.state, InstanceState::Stopped | InstanceState::Exited | InstanceState::Failed);
        let is_eligible = is_covered && is_down && view.created < Some(until);
        if !is_eligible || !filters.matches(&shown(&one).labels, |_, _| true) {
            continue;
        }
        let size = written(call.client(), view).await;
        match delete(call.client(), view, false).await {
            Err(error) if matches!(error.kind, Kind::NotFound | Kind::Conflict) => continue,
            deleted => deleted?,
        }
        removed.push(identifier::of_container(view));
        reclaimed += size.unwrap_or_default();
    }
    reply::ok(&json!({ "ContainersDeleted": removed, "SpaceReclaimed": reclaimed }))
}
