//! The route for the event log.

use crate::http::{Acting, ApiState};
use api::{cluster::event::Event, object::ObjectKind, path, project::local_name};
use axum::{
    Router,
    extract::Query,
    response::{IntoResponse, Response},
    routing::get,
};
use cluster::Cluster;
use futures_util::{StreamExt, stream};
use schemars::JsonSchema;
use serde::Deserialize;
use service::state::objects::is_in_scope;
use wire::server::Json;

/// How many of the newest events `tail` searches first. These are in memory, so the log's file is often not needed.
const RECENT_EVENTS: u64 = 400;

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
    /// Return only events before this sequence number.
    #[serde(default)]
    before: Option<u64>,
    /// Return only events about objects of this kind.
    #[serde(default)]
    kind: Option<ObjectKind>,
    /// Return only events about objects with this name, and about the instances of a job with this name.
    #[serde(default)]
    name: Option<String>,
    /// Return only events whose message or object's name contains this text.
    #[serde(default)]
    q: Option<String>,
    /// Return at most this many events, the newest that match. It has no effect with `follow`.
    #[serde(default)]
    tail: Option<usize>,
}

impl EventsQuery {
    fn matches(&self, event: &Event) -> bool {
        let name = local_name(&event.name);
        self.before.is_none_or(|before| event.sequence < before)
            && self.kind.is_none_or(|kind| event.noun == kind)
            && self.name.as_deref().is_none_or(|wanted| name == wanted || name.split('/').next() == Some(wanted))
            && self.q.as_deref().is_none_or(|text| name.contains(text) || event.message.contains(text))
    }
}

async fn events(Acting { subject: cluster, actor }: Acting<Cluster>, Query(query): Query<EventsQuery>) -> Response {
    let (follow, after, tail) = (query.follow, query.after, query.tail);
    let is_visible = move |event: &Event| is_in_scope(&actor, event.noun, &event.name) && query.matches(event);
    if !follow {
        let start = if tail.is_some() { after.max(cluster.events().last().saturating_sub(RECENT_EVENTS)) } else { after };
        let limit = tail.unwrap_or(usize::MAX);
        let mut found = cluster.events().after(start).await;
        found.retain(&is_visible);
        if found.len() < limit && start > after {
            found = cluster.events().after(after).await;
            found.retain(&is_visible);
        }
        found.drain(..found.len().saturating_sub(limit));
        return Json(found).into_response();
    }
    let lines = stream::unfold((cluster.events().clone(), after), |(events, last)| async move {
        events.wait(last).await;
        let fresh: Vec<Event> = events.after(last).await;
        let last = fresh.last().map_or(last, |event| event.sequence);
        Some((stream::iter(fresh), (events, last)))
    });
    wire::server::ndjson(lines.flatten().filter(move |event| std::future::ready(is_visible(event)))).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, from_value, json};

    #[test]
    fn every_filter_must_match() {
        let event = json!({ "sequence": 5, "at": 0, "noun": "container", "name": "web/1", "message": "exited" });
        let event: Event = from_value(event).unwrap();
        let matches = |query: Value| from_value::<EventsQuery>(query).unwrap().matches(&event);
        assert!(matches(json!({ "before": 6, "kind": "container", "name": "web", "q": "exit" })));
        for query in [json!({ "before": 5 }), json!({ "kind": "job" }), json!({ "name": "we" }), json!({ "q": "start" })] {
            assert!(!matches(query));
        }
    }
}
