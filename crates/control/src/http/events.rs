//! The routes for the event log and for `roost why`.

use super::JsonResult;
use crate::{Control, clock};
use api::{Target, cluster::event::Event, path, view::Explanation};
use axum::{
    Json, Router,
    extract::{Path, Query, State},
    response::{IntoResponse, Response},
    routing::get,
};
use futures_util::{StreamExt, stream};
use schemars::JsonSchema;
use serde::Deserialize;

pub fn routes() -> Router<Control> {
    Router::new().route(path::EVENTS, get(events)).route(&format!("{}/{{target}}", path::WHY), get(why))
}

/// The query parameters for reading events.
#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "Following")]
pub struct EventsQuery {
    /// Stream events as they occur, as NDJSON with one event per line, instead of sending a single response.
    #[serde(default)]
    follow: bool,
    /// Return only events after this sequence number.
    #[serde(default)]
    after: u64,
}

async fn events(State(control): State<Control>, Query(query): Query<EventsQuery>) -> Response {
    if !query.follow {
        return Json(control.events.after(query.after).await).into_response();
    }
    let lines = stream::unfold((control.events, query.after), |(events, last)| async move {
        events.wait(last).await;
        let fresh: Vec<Event> = events.after(last).await;
        let last = fresh.last().map_or(last, |event| event.sequence);
        Some((stream::iter(fresh), (events, last)))
    });
    wire::server::ndjson(lines.flatten()).into_response()
}

async fn why(State(control): State<Control>, Path(target): Path<String>) -> JsonResult<Explanation> {
    let target: Target = target.parse()?;
    let state = control.cache.current().state;
    Ok(Json(super::volumes::add_volume_problems(
        &control,
        &state,
        &target,
        plan::storage::shared::explain(&state, &target, plan::why(&state, &target, clock::now()))?,
    )))
}
