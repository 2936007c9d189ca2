//! Receives the dump of a database from the manager.

use super::Database;
use crate::{client::operation, command::db::action_path};
use api::{Error, Result, path};
use tokio::io::{AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

/// The size of the buffer between the connection and the output, in bytes.
const BUFFER_BYTES: usize = 256 << 10;

impl Database<'_> {
    /// Writes a dump to `to`. Dropping the future closes the connection, which fails the operation.
    pub(super) async fn dump(&self, mut to: impl AsyncWrite + Unpin) -> Result<()> {
        let path = format!("{}?database={}", action_path(self.instance, "dump"), path::segment(&self.name));
        let ((id, mut download), mut buffer) = (self.client.post_download(&path).await?, vec![0; BUFFER_BYTES]);
        let unwritable = |error| Error::failed(format!("cannot write the output: {error}"));
        loop {
            match download.read(&mut buffer).await {
                Ok(0) => return to.flush().await.map_err(unwritable),
                Ok(length) => to.write_all(&buffer[..length]).await.map_err(unwritable)?,
                Err(_) => break,
            }
        }
        drop(download);
        // The manager aborts the connection when a dump fails, and the operation has the reason.
        if let Some(id) = id {
            operation::outcome(self.client, &id).await?;
        }
        Err(Error::unreachable(format!("the connection broke off during the backup of {}", self.name)))
    }
}
