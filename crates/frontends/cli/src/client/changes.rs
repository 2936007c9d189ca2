//! Reads the change feed, and resumes from the last revision after a lost connection.

use super::operation::Outage;
use api::{
    Error, Result,
    object::{self, ChangeSet, ObjectKind},
};
use wire::client::{Client, Lines};

/// Returns the query parameter that selects these kinds of object. Without any, it selects all.
pub fn kind_parameter(kinds: &[ObjectKind]) -> String {
    format!("kind={}", kinds.iter().map(|kind| kind.as_str()).collect::<Vec<_>>().join(","))
}

/// A watch of the change feed that misses no change and repeats none.
pub struct ChangeWatch<'a> {
    client: &'a Client,
    kinds: &'a [ObjectKind],
    /// The revision of the last line that was returned.
    revision: u64,
    lines: Option<Lines<ChangeSet>>,
}

impl<'a> ChangeWatch<'a> {
    /// Creates a watch of the changes after revision `from`. It connects when it is first read.
    pub const fn new(client: &'a Client, kinds: &'a [ObjectKind], from: u64) -> Self {
        Self { client, kinds, revision: from, lines: None }
    }

    /// Returns the next line of the feed, which may have no changes. Fails if the manager stays unreachable, or no longer has the
    /// changes that were made in the meantime.
    pub async fn next_line(&mut self) -> Result<ChangeSet> {
        let mut outage = Outage::default();
        loop {
            match self.read().await {
                Ok(line) => return Ok(line),
                Err(error) => outage.pause_or_fail(error).await?,
            }
        }
    }

    /// Reads one line, and keeps the connection only if that succeeds.
    async fn read(&mut self) -> Result<ChangeSet> {
        let mut lines = match self.lines.take() {
            Some(lines) => lines,
            None => {
                let path = format!("{}?from={}&{}", object::CHANGES_PATH, self.revision, kind_parameter(self.kinds));
                self.client.get_lines::<ChangeSet>(&path).await?
            }
        };
        let line = lines.next().await.ok_or_else(|| Error::unreachable("the manager closed the change feed"))??;
        (self.revision, self.lines) = (line.revision, Some(lines));
        Ok(line)
    }
}
