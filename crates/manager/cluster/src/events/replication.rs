//! Copies the event log into a replicated store, so that the next leader continues the same log.
//!
//! Each entry is a JSON array of events, and its key ends in the sequence number of the first. While the store has entries, they
//! take precedence over a manager's file, which dates from the last time that this manager led.

use super::{Batch, Events, MAX_EVENTS, WRITE_RETRY_DELAY, file};
use crate::{
    Cluster,
    codec::{decode, encode},
};
use api::{
    Error, Result,
    cluster::{event::Event, store_key},
};
use base::supervise::Scope;
use std::{collections::VecDeque, sync::Arc, time::Duration};
use store::{Entry, Write};

/// The maximum total size of the stored batches, in bytes. It fits in one commit.
const MAX_STORED_BYTES: usize = 4 << 20;
/// The maximum number of events in one batch.
const BATCH_EVENTS: usize = 100;
/// The number of characters after which a stored message is cut, so that every batch is smaller than [`MAX_STORED_BYTES`].
const MAX_MESSAGE_CHARS: usize = 4096;
/// The maximum number of batches that one commit deletes.
const MAX_DELETES: usize = store::MAX_WRITES / 2;
/// The pause after a commit, during which further events collect.
const COMMIT_INTERVAL: Duration = Duration::from_millis(50);
/// The pause while events keep arriving. Frequent commits would take processor time from the work that the events report.
const BURST_INTERVAL: Duration = Duration::from_millis(400);
/// The number of events that must arrive during [`COMMIT_INTERVAL`] to count as a burst.
const BURST_EVENTS: u64 = 2;

/// Continues the log that the store holds, if any. Call it before an event is recorded and before the file's writer starts.
pub(crate) async fn restore(cluster: &Cluster) -> Result<()> {
    let entries = cluster.read(store_key::EVENTS).await?;
    adopt(cluster.events(), entries, cluster.is_read_only()).await
}

/// Starts copying events to a replicated store. From an embedded store, removes the batches that a replicated one has left.
pub(crate) fn start(cluster: &Cluster, scope: &Scope) {
    if cluster.replication().is_some() {
        start_copying(cluster, cluster.events(), scope);
    } else if !cluster.events().latest().inherited_batches.is_empty() {
        let cluster = cluster.clone();
        scope.job(async move {
            if let Err(error) = remove_batches(&cluster, cluster.events()).await {
                tracing::warn!(%error, "old events stay in the store until the manager's next start");
            }
        });
    }
}

/// Replaces the log with the stored one, unless the file already has the last stored event. Any later events in such a file were
/// recorded by this server, and no other manager has used their numbers.
async fn adopt(events: &Events, entries: Vec<Entry>, is_read_only: bool) -> Result<()> {
    let (stored, batches) = decode_batches(entries);
    events.latest().inherited_batches = batches;
    events.latest().is_read_only = is_read_only;
    let Some(last) = stored.back().cloned() else { return Ok(()) };
    if !is_read_only {
        if events.recorded_after(last.sequence.saturating_sub(1)).await.into_iter().next().map(shorten).as_ref() == Some(&last) {
            return Ok(());
        }
        let path = events.path.clone();
        if let Err(error) = Scope::blocking(move || file::remove(&path)).await.map_err(Error::failed)? {
            tracing::warn!(%error, "cannot remove an outdated event log");
        }
    }
    let mut latest = events.latest();
    latest.file_start = stored.front().map_or(0, |event| event.sequence);
    // The file's writer saves the events after this number.
    latest.written = if is_read_only { last.sequence } else { 0 };
    latest.inherited_until = last.at;
    latest.events = stored;
    events.last.send_replace(last.sequence);
    Ok(())
}

/// Returns the latest events of the entries, and the batches. An unreadable entry is skipped, like an invalid line in the file.
fn decode_batches(entries: Vec<Entry>) -> (VecDeque<Event>, VecDeque<Batch>) {
    let (mut events, mut batches, mut last) = (VecDeque::<Event>::new(), VecDeque::new(), 0);
    for entry in entries {
        match decode::<Vec<Event>>(&entry.key, &entry.value) {
            Ok(batch) => events.extend(batch.into_iter().filter(|event| event.sequence > last)),
            Err(error) => tracing::warn!(%error, "stored events are skipped"),
        }
        last = events.back().map_or(0, |event| event.sequence);
        batches.push_back(Batch { key: entry.key, last, bytes: entry.value.len() });
    }
    events.drain(..events.len().saturating_sub(MAX_EVENTS));
    (events, batches)
}

fn shorten(mut event: Event) -> Event {
    if let Some((end, _)) = event.message.char_indices().nth(MAX_MESSAGE_CHARS) {
        event.message.truncate(end);
    }
    event
}

fn last_sequence(batches: &VecDeque<Batch>) -> u64 {
    batches.back().map_or(0, |batch| batch.last)
}

fn start_copying(cluster: &Cluster, events: &Arc<Events>, scope: &Scope) {
    let (cluster, events) = (cluster.clone(), Arc::clone(events));
    let mut batches = std::mem::take(&mut events.latest().inherited_batches);
    events.stored.send_replace(last_sequence(&batches));
    scope.component("replication of events", async move {
        loop {
            let stored = last_sequence(&batches);
            events.wait_until_recorded(stored).await;
            let fresh = events.recorded_after(stored).await;
            if let Err(error) = append(&cluster, &mut batches, fresh).await {
                tracing::warn!(%error, "cannot write events to the store");
                tokio::time::sleep(WRITE_RETRY_DELAY).await;
            }
            events.stored.send_replace(last_sequence(&batches));
            events.latest().trim(last_sequence(&batches));
            tokio::time::sleep(COMMIT_INTERVAL).await;
            let recorded = *events.last.borrow();
            if recorded >= last_sequence(&batches) + BURST_EVENTS {
                tokio::time::sleep(BURST_INTERVAL).await;
            }
        }
    });
}

/// Stores the newest of these events that fit, and deletes the batches that are no longer retained. It makes one commit, so that a
/// new leader never finds only the beginning of a history whose later numbers clients have seen.
async fn append(cluster: &Cluster, batches: &mut VecDeque<Batch>, fresh: Vec<Event>) -> Result<()> {
    let fresh: Vec<Event> = fresh.into_iter().map(shorten).collect();
    let (mut writes, mut added, mut bytes) = (Vec::new(), VecDeque::new(), 0);
    for chunk in fresh.chunks(BATCH_EVENTS).rev() {
        let (key, value) = (format!("{}{:020}", store_key::EVENTS, chunk[0].sequence), encode(&chunk)?);
        bytes += value.len();
        if bytes > MAX_STORED_BYTES && !added.is_empty() {
            break;
        }
        added.push_front(Batch { key: key.clone(), last: chunk[chunk.len() - 1].sequence, bytes: value.len() });
        writes.push(Write::Put { key, value });
    }
    // An unreadable batch may have the key of a new one.
    batches.retain(|batch| added.iter().all(|new| new.key != batch.key));
    let expired = count_expired(batches, last_sequence(&added), bytes);
    writes.extend(batches.iter().take(expired).map(|batch| Write::Delete { key: batch.key.clone() }));
    cluster.write_bookkeeping(writes, None).await?;
    batches.drain(..expired);
    batches.extend(added);
    Ok(())
}

/// Returns how many of the oldest batches must go when `bytes` of events up to the sequence number `last` are added.
fn count_expired(batches: &VecDeque<Batch>, last: u64, mut bytes: usize) -> usize {
    let retained = batches.iter().rev().take_while(|batch| {
        bytes += batch.bytes;
        bytes <= MAX_STORED_BYTES && last.saturating_sub(batch.last) < MAX_EVENTS as u64
    });
    (batches.len() - retained.count()).min(MAX_DELETES)
}

/// Deletes the stored batches once the file has their events. The newest goes last, so that [`adopt`] keeps the file after an
/// interruption.
async fn remove_batches(cluster: &Cluster, events: &Events) -> Result<()> {
    let batches = std::mem::take(&mut events.latest().inherited_batches);
    while events.latest().written < last_sequence(&batches) {
        tokio::time::sleep(COMMIT_INTERVAL).await;
    }
    let path = events.path.clone();
    let synced = Scope::blocking(move || file::sync(&path)).await.map_err(Error::failed)?;
    synced.map_err(|error| Error::failed(format!("cannot flush the event log: {error}")))?;
    let deletes: Vec<Write> = batches.into_iter().map(|batch| Write::Delete { key: batch.key }).collect();
    for some in deletes.chunks(MAX_DELETES) {
        cluster.write_bookkeeping(some.to_vec(), None).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;
    use admit::Actor;
    use api::{
        cluster::event::EventReason,
        object::{ObjectKind, ObjectRef},
    };
    use futures_util::FutureExt as _;
    use std::path::Path;

    fn record(events: &Events, count: usize, message: &str) {
        for _ in 0..count {
            events.record(&Actor::ROOT, ObjectRef::new(ObjectKind::Job, "web"), EventReason::Changed, message.to_owned());
        }
    }

    /// Appends events to a file, and returns its whole log.
    async fn write_file(path: &Path, count: usize, message: &str) -> Vec<Event> {
        let events = Events::open(path);
        let before = events.last();
        record(&events, count, message);
        file::Writer::new(path.to_owned()).append(&events.after(before).await).unwrap();
        events.after(0).await
    }

    async fn open(cluster: &Cluster, path: &Path, is_read_only: bool) -> Arc<Events> {
        let events = Events::open(path);
        adopt(&events, cluster.read(store_key::EVENTS).await.unwrap(), is_read_only).await.unwrap();
        Arc::new(events)
    }

    #[tokio::test]
    async fn a_new_leader_continues_the_log_whatever_its_file_holds() {
        let (cluster, top) = (sample::cluster().await, tempfile::tempdir().unwrap());
        let mut log = write_file(&top.path().join("first"), 700, "before the conversion").await;
        write_file(&top.path().join("shorter"), 3, "outdated").await;
        write_file(&top.path().join("longer"), 2000, "outdated").await;
        for name in ["first", "missing", "shorter", "longer", "first"] {
            let (events, scope) = (open(&cluster, &top.path().join(name), false).await, Scope::new());
            start_copying(&cluster, &events, &scope);
            let last = events.last();
            record(&events, 1, name);
            assert!(events.wait(last).now_or_never().is_none(), "an event is hidden until it is stored");
            log.extend(events.after(last).await);
            assert_eq!(events.after(0).await, log, "{name}");
            scope.stop();
        }
        assert!(log.iter().map(|event| event.sequence).eq(1..=705));
    }

    #[tokio::test]
    async fn a_read_only_manager_shows_the_stored_log_and_keeps_its_file() {
        let (cluster, top) = (sample::cluster().await, tempfile::tempdir().unwrap());
        let (log, path) = (write_file(&top.path().join("leader"), 9, "stored").await, top.path().join("own"));
        append(&cluster, &mut VecDeque::new(), log[5..].to_vec()).await.unwrap();
        let outdated = write_file(&path, 7, "outdated").await;
        let events = open(&cluster, &path, true).await;
        record(&events, 1, "discarded");
        assert_eq!(events.after(0).await, log[5..]);
        assert_eq!(file::read(&path, MAX_EVENTS), outdated);
    }

    #[tokio::test]
    async fn a_single_manager_moves_the_log_to_its_file() {
        let (cluster, top, scope) = (sample::cluster().await, tempfile::tempdir().unwrap(), Scope::new());
        let (former, path) = (top.path().join("former"), top.path().join("own"));
        let log = write_file(&former, 250, "stored").await;
        append(&cluster, &mut VecDeque::new(), log.clone()).await.unwrap();
        write_file(&former, 2, "not stored").await;
        assert_eq!(open(&cluster, &former, false).await.last(), 252, "a file that continues the log is kept");
        let events = open(&cluster, &path, false).await;
        scope.component("file", Arc::clone(&events).run_writer());
        remove_batches(&cluster, &events).await.unwrap();
        assert!(cluster.read(store_key::EVENTS).await.unwrap().is_empty());
        assert_eq!(open(&cluster, &path, false).await.after(0).await, log);
    }

    #[tokio::test]
    async fn the_store_keeps_a_bounded_log_without_gaps() {
        let (cluster, events, mut batches) = (sample::cluster().await, Events::open(Path::new("none")), VecDeque::new());
        for (count, length) in [(6000, 1), (6000, 1), (1200, 2 * MAX_MESSAGE_CHARS), (300, MAX_MESSAGE_CHARS)] {
            let before = events.last();
            record(&events, count, &"x".repeat(length));
            append(&cluster, &mut batches, events.after(before).await).await.unwrap();
            let (stored, found) = decode_batches(cluster.read(store_key::EVENTS).await.unwrap());
            assert!(found.len() <= MAX_EVENTS / BATCH_EVENTS);
            assert!(found.iter().map(|batch| batch.bytes).sum::<usize>() <= MAX_STORED_BYTES);
            assert!(stored.iter().map(|event| event.sequence).eq(stored[0].sequence..=events.last()));
        }
    }
}
