//! Watching: the same answer again, whenever it has changed.

use crate::{Control, state_cache::CachedState};
use axum::response::Response;
use futures_util::stream;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Shortest time between two answers of a watch of this age. A young watch answers quickly, so that a short wait stays short.
/// An old watch answers less often, because large answers use CPU time that starting instances need.
fn min_interval(age: Duration) -> Duration {
    (age / 32).clamp(Duration::from_millis(2), Duration::from_millis(50))
}

/// Query of everything that can be watched.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[schemars(rename = "Watching")]
pub struct WatchQuery {
    /// Send NDJSON, a line whenever the answer changes, instead of one answer.
    #[serde(default)]
    pub watch: bool,
}

/// NDJSON of `look`'s answers, each different from the one before; ends when there is no answer any more.
pub fn watch<T>(control: &Control, render: impl Fn(&CachedState) -> Option<T> + Send + 'static) -> Response
where
    T: Serialize + PartialEq + Clone + Send + Sync + 'static,
{
    let worlds = control.cache.subscribe();
    let (state, began) = ((worlds, None::<T>, render), base::env::timer());
    wire::server::ndjson(stream::unfold(state, move |(mut worlds, last, render)| async move {
        if last.is_some() {
            tokio::time::sleep(min_interval(began.elapsed())).await;
        }
        loop {
            let cached = worlds.borrow_and_update().clone();
            let fresh = render(&cached)?;
            if last.as_ref() != Some(&fresh) {
                return Some((fresh.clone(), (worlds, Some(fresh), render)));
            }
            worlds.changed().await.ok()?;
        }
    }))
}
