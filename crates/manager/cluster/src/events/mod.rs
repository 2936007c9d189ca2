//! The event log for users. Events are written to a file beside the store, so that they outlive this process, and the latest are
//! also held in memory. Events are never an input to a decision. With several managers, they are also in the store.

mod file;
pub(crate) mod replication;

use admit::Actor;
use api::{
    cluster::event::{Event, EventInstance, EventReason},
    object::ObjectRef,
    primitives::quantity::Timestamp,
};
use base::{supervise::Scope, sync::IgnorePoison as _};
use std::{
    collections::VecDeque,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};
use tokio::sync::watch;

/// The maximum number of events retained. Older ones are dropped.
const MAX_EVENTS: usize = 10_000;
/// How many events stay in memory after they are written, for clients that follow the log. Older ones are read from the file.
const CACHED_EVENTS: usize = 500;
/// The delay before a failed write to the event file is retried.
const WRITE_RETRY_DELAY: Duration = Duration::from_secs(1);
/// How long a reader waits for the latest events to reach a replicated store. After that, it gets the earlier ones only.
const STORE_TIMEOUT: Duration = Duration::from_secs(2);

/// The cluster's event log, ordered from oldest to newest.
pub struct Events {
    path: PathBuf,
    latest: Mutex<Latest>,
    last: watch::Sender<u64>,
    /// The sequence number of the last event in a replicated store, or `u64::MAX` with an embedded one. Readers get no later
    /// event, because the next leader could give its number to another.
    stored: watch::Sender<u64>,
}

/// The store entry of some consecutive events.
struct Batch {
    key: String,
    /// The sequence number of the last event.
    last: u64,
    bytes: usize,
}

/// The recent events that are held in memory.
#[derive(Default)]
struct Latest {
    events: VecDeque<Event>,
    /// The sequence number of the last event in the file.
    written: u64,
    /// Events in the file with a lower sequence number than this are not part of the log.
    file_start: u64,
    inherited_until: Timestamp,
    /// The batches that were in the store when this manager started, oldest first.
    inherited_batches: VecDeque<Batch>,
    /// Whether new events are discarded, because this manager does not lead.
    is_read_only: bool,
}

impl Latest {
    fn last(&self) -> u64 {
        self.events.back().map_or(0, |event| event.sequence)
    }

    fn after(&self, sequence: u64) -> Vec<Event> {
        let first = self.events.partition_point(|event| event.sequence <= sequence);
        self.events.range(first..).cloned().collect()
    }

    /// Drops written events beyond [`CACHED_EVENTS`]. If writes keep failing, also drops the oldest unwritten events beyond
    /// [`MAX_EVENTS`]. An event after `stored` counts as unwritten, so that its replication need not read the file.
    fn trim(&mut self, stored: u64) {
        let written = self.events.partition_point(|event| event.sequence <= self.written.min(stored));
        let excess =
            self.events.len().saturating_sub(CACHED_EVENTS).min(written).max(self.events.len().saturating_sub(MAX_EVENTS));
        self.events.drain(..excess);
    }
}

/// What an event is about.
pub struct Subject {
    pub object: ObjectRef,
    pub instance: Option<EventInstance>,
}

impl Events {
    /// Opens the event log and continues its sequence numbers. An unreadable file counts as empty.
    pub fn open(path: &Path) -> Self {
        let events = file::read(path, CACHED_EVENTS);
        let inherited_until = events.back().map(|event| event.at).unwrap_or_default();
        let written = events.back().map_or(0, |event| event.sequence);
        let latest = Mutex::new(Latest { events, written, inherited_until, ..Latest::default() });
        Self { path: path.to_owned(), latest, last: watch::Sender::new(written), stored: watch::Sender::new(u64::MAX) }
    }

    /// Returns the time of the last event that was recorded before this manager started.
    pub fn inherited_until(&self) -> Timestamp {
        self.latest().inherited_until
    }

    fn latest(&self) -> MutexGuard<'_, Latest> {
        self.latest.lock().ignore_poison()
    }

    /// Appends new events to the file until shutdown.
    pub async fn run_writer(self: Arc<Self>) -> Result<(), String> {
        let mut written = self.latest().written;
        let mut file = file::Writer::new(self.path.clone());
        loop {
            self.wait_until_recorded(written).await;
            let fresh = self.latest().after(written);
            let last = fresh.last().map_or(written, |event| event.sequence);
            let (back, result) = Scope::blocking(move || {
                let result = file.append(&fresh);
                (file, result)
            })
            .await?;
            file = back;
            match result {
                Ok(()) => {
                    written = last;
                    let mut latest = self.latest();
                    latest.written = last;
                    latest.trim(*self.stored.borrow());
                }
                // The events that are still in memory are written on a later attempt.
                Err(error) => {
                    tracing::warn!(%error, "cannot write events to the event log");
                    tokio::time::sleep(WRITE_RETRY_DELAY).await;
                }
            }
        }
    }

    /// Appends an event. [`crate::Cluster::record`] also looks up the object's UID.
    pub(crate) fn record(&self, actor: &Actor, object: ObjectRef, reason: EventReason, message: String) {
        self.record_about(actor, Subject { object, instance: None }, reason, message);
    }

    /// Appends an event whose object has its UID already, and may be an instance.
    pub fn record_about(&self, actor: &Actor, subject: Subject, reason: EventReason, message: String) {
        let Subject { object, instance } = subject;
        let (noun, name, at) = (object.kind, object.name.clone(), Timestamp(base::env::now_millis()));
        // Further lines quote the output of a container or a build, which may contain secrets.
        tracing::info!(?noun, name, message = message.lines().next().unwrap_or_default(), %actor, "event");
        let mut latest = self.latest();
        if latest.is_read_only {
            return;
        }
        let (sequence, actor) = (latest.last() + 1, Some(actor.to_string()));
        latest.events.push_back(Event { sequence, at, noun, name, message, reason, object: Some(object), actor, instance });
        latest.trim(*self.stored.borrow());
        self.last.send_replace(sequence);
    }

    /// Returns the sequence number of the latest event.
    pub fn last(&self) -> u64 {
        self.latest().last()
    }

    /// Returns the events after this sequence number, oldest first.
    pub async fn after(&self, sequence: u64) -> Vec<Event> {
        let last = self.last();
        let _ = tokio::time::timeout(STORE_TIMEOUT, self.wait_until_stored(last)).await;
        let stored = *self.stored.borrow();
        let mut events = self.recorded_after(sequence).await;
        events.retain(|event| event.sequence <= stored);
        events
    }

    /// Like [`Self::after`], including the events that a replicated store does not have yet.
    async fn recorded_after(&self, sequence: u64) -> Vec<Event> {
        let (first, file_start, latest) = {
            let latest = self.latest();
            (latest.events.front().map_or(0, |event| event.sequence), latest.file_start, latest.after(sequence))
        };
        if first <= sequence.saturating_add(1).max(file_start) {
            return latest;
        }
        let path = self.path.clone();
        // Events are written to the file before they leave memory, so the older ones are read from there.
        let mut events = Scope::blocking(move || file::read(&path, MAX_EVENTS)).await.unwrap_or_default();
        events.retain(|event| event.sequence > sequence && (file_start..first).contains(&event.sequence));
        let excess = (events.len() + latest.len()).saturating_sub(MAX_EVENTS);
        events.into_iter().skip(excess).chain(latest).collect()
    }

    /// Waits for an event after this sequence number.
    pub async fn wait(&self, sequence: u64) {
        self.wait_until_recorded(sequence).await;
        self.wait_until_stored(sequence.saturating_add(1)).await;
    }

    async fn wait_until_stored(&self, sequence: u64) {
        let _ = self.stored.subscribe().wait_for(|stored| *stored >= sequence).await;
    }

    async fn wait_until_recorded(&self, sequence: u64) {
        let _ = self.last.subscribe().wait_for(|last| *last > sequence).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::object::ObjectKind;

    fn record(events: &Events, object: ObjectRef, message: impl Into<String>) {
        events.record(&Actor::ROOT, object, EventReason::Changed, message.into());
    }

    fn numbers(events: &[Event]) -> Vec<u64> {
        events.iter().map(|event| event.sequence).collect()
    }

    /// Waits until all events are in the file.
    async fn wait_until_written(events: &Events) {
        let is_written = |latest: MutexGuard<'_, Latest>| latest.written == latest.last();
        while !is_written(events.latest()) {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    }

    #[tokio::test]
    async fn events_and_sequence_numbers_survive_a_manager_restart() {
        let top = tempfile::tempdir().unwrap();
        let path = top.path().join("events");
        for round in 0..3_u64 {
            let (events, scope) = (Arc::new(Events::open(&path)), Scope::new());
            assert_eq!(numbers(&events.after(0).await), (1..=round * 2).collect::<Vec<_>>());
            scope.component("file", Arc::clone(&events).run_writer());
            record(&events, ObjectRef::new(ObjectKind::Job, "web"), format!("round {round}"));
            record(&events, ObjectRef::new(ObjectKind::Server, "s1"), "a line\nand another");
            wait_until_written(&events).await;
            assert_eq!(file::read(&path, MAX_EVENTS), events.after(0).await);
            scope.stop();
        }
    }

    #[tokio::test]
    async fn memory_holds_recent_and_unwritten_events() {
        let top = tempfile::tempdir().unwrap();
        let (events, scope) = (Arc::new(Events::open(&top.path().join("events"))), Scope::new());
        let many = CACHED_EVENTS as u64 * 3;
        (0..many).for_each(|_| record(&events, ObjectRef::new(ObjectKind::Job, "web"), "scaled"));
        assert_eq!(events.latest().events.len() as u64, many);
        scope.component("file", Arc::clone(&events).run_writer());
        wait_until_written(&events).await;
        assert_eq!(events.latest().events.len(), CACHED_EVENTS);
        for after in [0, 10, many - CACHED_EVENTS as u64, many - 1, many] {
            assert_eq!(numbers(&events.after(after).await), (after + 1..=many).collect::<Vec<_>>());
        }
        scope.stop();
    }
}
