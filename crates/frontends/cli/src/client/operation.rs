//! Follows an operation until it ends, across restarts of the manager.

use crate::progress::{RECONNECT_INTERVAL, RECONNECT_TIMEOUT};
use api::{
    Error, Kind, Result,
    operation::{self, OperationResult, OperationView},
    path,
};
use tokio::time::Instant;
use wire::client::Client;

/// Returns the API path of an operation.
pub fn path_of(id: &str) -> String {
    format!("{}/{}", operation::PATH, path::segment(id))
}

/// Calls `on_update` with an operation now and after each change, and returns the operation once it has ended, whether or not it
/// succeeded. The last call has the ended operation, and a state may be repeated after a reconnection.
///
/// The caller adds a timeout and the handling of Ctrl-C. Dropping the future does not cancel the operation.
pub async fn follow(client: &Client, id: &str, mut on_update: impl FnMut(&OperationView)) -> Result<OperationView> {
    let path = format!("{}?watch=true", path_of(id));
    let mut outage = Outage::default();
    loop {
        let watched = watch_once(client, &path, |view| {
            outage.end();
            on_update(view);
        });
        match watched.await {
            Ok(view) => return Ok(view),
            Err(error) => outage.pause_or_fail(error).await?,
        }
    }
}

/// Waits until an operation has ended, and returns its result or its error.
pub async fn outcome(client: &Client, id: &str) -> Result<OperationResult> {
    result_of(&follow(client, id, |_| {}).await?)
}

/// Returns the result or the error of an operation that [`follow`] has returned.
pub fn result_of(view: &OperationView) -> Result<OperationResult> {
    view.outcome().unwrap_or_else(|| Err(Error::failed(format!("operation {} has not ended", view.id))))
}

/// Follows an operation over one connection.
async fn watch_once(client: &Client, path: &str, mut on_update: impl FnMut(&OperationView)) -> Result<OperationView> {
    let mut lines = client.get_lines::<OperationView>(path).await?;
    while let Some(view) = lines.next().await.transpose()? {
        on_update(&view);
        if view.state.is_finished() {
            return Ok(view);
        }
    }
    Err(Error::unreachable("the manager closed the connection before the operation had ended"))
}

/// The time since which a client that follows a stream has been unable to reach the manager.
#[derive(Default)]
pub struct Outage(Option<Instant>);

impl Outage {
    /// Records that the manager has responded.
    pub const fn end(&mut self) {
        self.0 = None;
    }

    /// Pauses before the next attempt to connect. Returns `error` instead if it is not about reaching the manager, or if the outage
    /// has lasted for [`RECONNECT_TIMEOUT`].
    pub async fn pause_or_fail(&mut self, error: Error) -> Result<()> {
        if error.kind != Kind::Unreachable || self.0.get_or_insert_with(base::env::timer).elapsed() >= RECONNECT_TIMEOUT {
            return Err(error);
        }
        tokio::time::sleep(RECONNECT_INTERVAL).await;
        Ok(())
    }
}
