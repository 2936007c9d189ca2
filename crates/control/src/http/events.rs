//! The route for the event log.

use super::{Acting, ApiState};
use api::{cluster::event::Event, path};
use axum::{
    Json, Router,
    extract::Query,
    response::{IntoResponse, Response},
    routing::get,
};
use cluster::Cluster;
use futures_util::{StreamExt, stream};
use schemars::JsonSchema;
use serde::Deserialize;
use service::objects::is_in_scope;

pub fn routes() -> Router<ApiState> {
    Router::new().route(path::EVENTS, get(events))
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

async fn events(Acting { subject: cluster, actor }: Acting<Cluster>, Query(query): Query<EventsQuery>) -> Response {
    let is_visible = move |event: &Event| is_in_scope(&actor, event.noun, &event.name);
    if !query.follow {
        let all = cluster.events().after(query.after).await;
        return Json(Vec::from_iter(all.into_iter().filter(is_visible))).into_response();
    }
    let lines = stream::unfold((cluster.events().clone(), query.after), |(events, last)| async move {
        events.wait(last).await;
        let fresh: Vec<Event> = events.after(last).await;
        let last = fresh.last().map_or(last, |event| event.sequence);
        Some((stream::iter(fresh), (events, last)))
    });
    wire::server::ndjson(lines.flatten().filter(move |event| std::future::ready(is_visible(event)))).into_response()
}
