//! Watch responses, which send a value again whenever it changes.

use axum::response::Response;
use futures_util::stream;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use service::state::{
    scoped::{ScopedCluster, ScopedState},
    updates::Interest,
};
use std::time::Duration;

/// Returns the minimum interval between two updates of a watch stream that has been open for `age`. A new stream updates quickly,
/// so that a short wait stays short. An old one updates less often, because large responses use CPU time that starting instances
/// need.
fn min_interval(age: Duration) -> Duration {
    (age / 32).clamp(Duration::from_millis(2), Duration::from_millis(50))
}

/// The query parameters of routes that can be watched.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[schemars(rename = "Watching")]
pub struct WatchQuery {
    /// Stream NDJSON with one line whenever the result changes, instead of sending a single response.
    #[serde(default)]
    pub watch: bool,
}

/// Streams the results of `render` as NDJSON, skipping unchanged ones. The stream ends when `render` returns `None`.
pub fn watch<T>(cluster: &ScopedCluster, render: impl Fn(&ScopedState) -> Option<T> + Send + 'static) -> Response
where
    T: Serialize + PartialEq + Clone + Send + Sync + 'static,
{
    watch_only(cluster, Interest::Everything, render)
}

/// Like [`watch`], but renders again only after changes that affect `interest`.
pub fn watch_only<T>(
    cluster: &ScopedCluster,
    interest: Interest,
    render: impl Fn(&ScopedState) -> Option<T> + Send + 'static,
) -> Response
where
    T: Serialize + PartialEq + Clone + Send + Sync + 'static,
{
    let (state, began) = ((cluster.updates(), interest, None::<T>, render), base::env::timer());
    wire::server::ndjson(stream::unfold(state, move |(mut updates, interest, last, render)| async move {
        let mut shortest = min_interval(began.elapsed());
        loop {
            if last.is_some() {
                updates.pause(std::mem::take(&mut shortest)).await;
                updates.changed(&interest).await?;
            }
            let fresh = render(&updates.read())?;
            if last.as_ref() != Some(&fresh) {
                return Some((fresh.clone(), (updates, interest, Some(fresh), render)));
            }
        }
    }))
}
