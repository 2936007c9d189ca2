//! Follows the state of an object or a list across a restart of the manager or a change of leader.

use super::operation::Outage;
use api::Result;
use serde::de::DeserializeOwned;
use wire::client::{Client, Lines};

/// A watch that starts with the current state on each connection, and so misses nothing by reconnecting.
pub struct Watch<'a, T> {
    client: &'a Client,
    path: String,
    lines: Lines<T>,
}

impl<'a, T: DeserializeOwned> Watch<'a, T> {
    /// Connects, without retries.
    pub async fn open(client: &'a Client, path: String) -> Result<Self> {
        Ok(Self { lines: client.get_lines(&path).await?, client, path })
    }

    /// Returns the next state, or `None` if the manager has ended the watch. Fails if the manager stays unreachable.
    pub async fn next_state(&mut self) -> Result<Option<T>> {
        let (mut outage, mut read) = (Outage::default(), self.lines.next().await.transpose());
        loop {
            match read {
                Ok(state) => return Ok(state),
                Err(error) => outage.pause_or_fail(error).await?,
            }
            read = self.reconnect().await;
        }
    }

    async fn reconnect(&mut self) -> Result<Option<T>> {
        self.lines = self.client.get_lines(&self.path).await?;
        self.lines.next().await.transpose()
    }
}
