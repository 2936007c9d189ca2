//! Turns etcd's watch into the store's events, across outages.
//!
//! Released versions of etcd can lose, repeat and reorder events. The watch therefore covers all keys, whatever the prefix, and
//! checks that it receives every revision in order.

use super::{
    call::{Call, Connection, Consistency},
    client::{Answer, Changes, Failure, Record, within},
    layout::{EMPTY, Offset, store_key},
    read::read,
};
use crate::{Event, Result, Revision, StoreError};
use std::{collections::VecDeque, sync::Arc, time::Duration};

/// How long the watch may be silent before its position is compared with the member's revision.
const CHECK_INTERVAL: Duration = Duration::from_millis(400);
const OPEN_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// The number of checks in a row that find the watch behind, after which it is opened again.
const REOPEN_AFTER: u32 = 2;
/// The number of such checks after which it starts over.
const START_OVER_AFTER: u32 = 5;

/// The state of one watch.
pub(super) struct Follower {
    connection: Arc<Connection>,
    prefix: String,
    /// The last of etcd's revisions that was received, or `None` if the watch must start over.
    position: Option<i64>,
    changes: Option<Changes>,
    /// The position at which `changes` was opened.
    opened_at: i64,
    checks_behind: u32,
    ready: VecDeque<Event>,
}

impl Follower {
    pub(super) async fn new(connection: Arc<Connection>, prefix: String, from: Revision) -> Self {
        let position = if from == 0 { None } else { position_of(&connection, from).await };
        Self { connection, prefix, position, changes: None, opened_at: 0, checks_behind: 0, ready: VecDeque::new() }
    }

    /// Waits for the next event. It fails only if the stored data cannot be decoded.
    pub(super) async fn next_event(&mut self) -> Result<Event> {
        loop {
            if let Some(event) = self.ready.pop_front() {
                return Ok(event);
            }
            let step = match self.position {
                Some(position) => self.advance(position).await,
                None => self.start_over().await,
            };
            let Err(failure) = step else { continue };
            self.changes = None;
            match failure {
                Failure::OutOfRange => {
                    tracing::warn!(position = self.position, "the watch of etcd missed changes and starts over");
                    self.position = None;
                }
                Failure::Final(error @ StoreError::Io { .. }) => return Err(error),
                _ => tokio::time::sleep(RETRY_PAUSE).await,
            }
        }
    }

    async fn start_over(&mut self) -> Answer<()> {
        let snapshot = read(&self.connection, &self.prefix, Consistency::Quorum).await?;
        self.position = Some(snapshot.etcd_revision);
        self.checks_behind = 0;
        self.ready.push_back(Event::StartOver { revision: snapshot.revision, entries: snapshot.entries });
        Ok(())
    }

    async fn advance(&mut self, position: i64) -> Answer<()> {
        let Some(changes) = &mut self.changes else { return self.open(position).await };
        let received = tokio::time::timeout(CHECK_INTERVAL, changes.receive()).await;
        let Ok(records) = received else { return self.check_progress(position).await };
        let records = records?;
        let offset = Call::new(&self.connection, Consistency::Local).offset().await?;
        self.accept(&records, offset)
    }

    async fn open(&mut self, position: i64) -> Answer<()> {
        if Call::new(&self.connection, Consistency::Quorum).newest().await? < position {
            return Err(Failure::OutOfRange);
        }
        // The watch starts one revision early, because etcd can omit the deletions of the revision at which it has compacted.
        self.changes = Some(within(OPEN_TIMEOUT, self.connection.client.watch(position)).await?);
        self.opened_at = position;
        Ok(())
    }

    async fn check_progress(&mut self, position: i64) -> Answer<()> {
        let (_, newest) = self.connection.client.status().await?;
        self.checks_behind = if newest == position { 0 } else { self.checks_behind + 1 };
        if self.checks_behind == REOPEN_AFTER {
            self.changes = None;
        }
        if self.checks_behind >= START_OVER_AFTER { Err(Failure::OutOfRange) } else { Ok(()) }
    }

    fn accept(&mut self, records: &[Record], offset: Offset) -> Answer<()> {
        for commit in records.chunk_by(|a, b| a.revision == b.revision) {
            let Some(last) = commit.last().filter(|last| last.revision != self.opened_at) else { continue };
            // The last write of every transaction is to an internal key.
            if self.position != Some(last.revision - 1) || store_key(&last.key).is_some() {
                return Err(Failure::OutOfRange);
            }
            let (mut puts, mut deletes) = (Vec::new(), Vec::new());
            for record in commit {
                match store_key(&record.key).filter(|key| key.starts_with(self.prefix.as_str())) {
                    Some(key) if record.version == 0 => deletes.push(key.to_owned()),
                    Some(_) => puts.push(offset.entry(record)?),
                    None => {}
                }
            }
            if !(puts.is_empty() && deletes.is_empty()) {
                self.ready.push_back(Event::Changed { revision: offset.to_store(last.revision), puts, deletes });
            }
            self.position = Some(last.revision);
            self.checks_behind = 0;
        }
        Ok(())
    }
}

/// Returns etcd's revision for `revision`, or `None` unless it is known to be in this store's history.
async fn position_of(connection: &Connection, revision: Revision) -> Option<i64> {
    let mut call = Call::new(connection, Consistency::Quorum);
    let newest = call.newest().await.ok()?;
    let position = call.offset().await.ok()?.to_etcd(revision);
    (position > EMPTY && position <= newest).then_some(position)
}
