//! One project's discovery state. A loop applies commands in order, and replies once their changes are on disk.
//!
//! Waiting commands are applied together and written in one commit, so that they share a disk flush.

use super::{
    command_batch::{self, Round},
    feed::Feed,
    limits::Usage,
};
use api::{Error, Result, cluster::store_key, project::ProjectId};
use base::supervise::Signal;
use cluster::{Cluster, Write, clock};
use discovery::{Change, Command, Entry, KeyCommand, Outcome, State, Verb};
use std::{sync::Arc, time::Duration};
use tokio::{
    sync::{Mutex, mpsc, oneshot},
    time::timeout,
};

/// The capacity of the request queue. Further senders wait until there is space.
const WAITING_MAX: usize = 1024;
/// The number of commands that are applied together: enough to share a disk flush, and few enough that the first does not wait
/// long.
const MAX_BATCH_COMMANDS: usize = 512;
/// The interval at which deadlines, such as session expiry, are checked.
const TICK: Duration = Duration::from_millis(100);
/// How many discovery indexes (change sequence numbers) each leader may use. The next leader starts after that range. All indexes
/// stay below 2^53, the largest integer that JSON parsers represent exactly.
const INDEXES_PER_EPOCH: u64 = 1 << 32;

/// A handle for sending requests to a project's discovery loop and following its changes. Cheap to clone.
#[derive(Clone)]
pub struct Partition {
    project: ProjectId,
    requests: mpsc::Sender<PendingRequest>,
    waiting: Arc<Mutex<mpsc::Receiver<PendingRequest>>>,
    feed: Arc<Feed>,
}

/// A queued request with the channel for its reply.
struct PendingRequest {
    request: Request,
    reply: oneshot::Sender<Result<Vec<Outcome>>>,
}

enum Request {
    Commands(Vec<Command>),
    DerivedUpdate { gone: Vec<String>, entries: Vec<Entry> },
    Remove,
}

impl Partition {
    /// Creates a partition whose requests wait until its loop runs. Each change wakes `changed`.
    pub(super) fn new(project: ProjectId, changed: Signal) -> Self {
        let (requests, waiting) = mpsc::channel(WAITING_MAX);
        Self { project, requests, waiting: Arc::new(Mutex::new(waiting)), feed: Arc::new(Feed::new(project, changed)) }
    }

    /// Publishes the stored entries, and returns the loop. That ends when the partition has been removed.
    pub(super) fn open(&self, cluster: &Cluster, stored: &[Change]) -> impl Future<Output = ()> + Send + use<> {
        let (mut state, index) = (State::default(), cluster.leader().epoch() * INDEXES_PER_EPOCH);
        state.apply(index, stored);
        state.touch_all();
        let renewed = state.extend_deadlines(clock::now().0);
        state.apply(index, &renewed);
        self.feed.reset(state.clone());
        run_loop(self.clone(), cluster.clone(), state, (!self.project.is_default()).then(|| Usage::of(stored)))
    }

    /// Applies the commands in order. Their changes are on disk when this returns.
    pub async fn submit(&self, commands: Vec<Command>) -> Result<Vec<Outcome>> {
        self.send_request(Request::Commands(commands)).await
    }

    /// Deletes the derived entries with the keys in `gone`, and sets `entries`. The other derived entries stay.
    pub async fn update_derived(&self, gone: Vec<String>, entries: Vec<Entry>) -> Result<()> {
        self.send_request(Request::DerivedUpdate { gone, entries }).await.map(drop)
    }

    /// Returns the change feed from which discovery endpoints replicate the state.
    pub fn feed(&self) -> Arc<Feed> {
        Arc::clone(&self.feed)
    }

    /// Deletes the stored entries, and ends the loop.
    pub(super) async fn remove(&self) -> Result<()> {
        self.send_request(Request::Remove).await.map(drop)
    }

    async fn send_request(&self, request: Request) -> Result<Vec<Outcome>> {
        let (reply, answer) = oneshot::channel();
        let ending = || Error::unreachable("service discovery is shutting down");
        self.requests.send(PendingRequest { request, reply }).await.map_err(|_| ending())?;
        answer.await.map_err(|_| ending())?
    }
}

fn store_prefix(project: ProjectId) -> String {
    if project.is_default() {
        store_key::DISCOVERY.to_owned()
    } else {
        store_key::PROJECT_DISCOVERY.to_owned() + &project.prefix()
    }
}

async fn delete_stored(cluster: &Cluster, prefix: &str) -> Result<()> {
    let writes: Vec<_> = cluster.read(prefix).await?.into_iter().map(|entry| Write::Delete { key: entry.key }).collect();
    command_batch::commit(cluster, writes).await
}

async fn run_loop(handle: Partition, cluster: Cluster, mut state: State, mut usage: Option<Usage>) {
    let prefix = store_prefix(handle.project);
    let mut waiting = handle.waiting.lock().await;
    let mut looked = 0;
    loop {
        let asks = receive_batch(&mut waiting, !state.deadlines.is_empty()).await;
        let now = clock::now().0;
        let mut round = Round::new(&state, usage, now);
        if now >= looked + TICK.as_millis() as u64 {
            round.apply_deadlines();
            looked = now;
        }
        let no_room = cluster.check_room().err();
        let outcomes: Vec<_> = asks.iter().map(|ask| apply_request(&mut round, &ask.request, &state, no_room.as_ref())).collect();
        let is_last = asks.iter().any(|ask| matches!(ask.request, Request::Remove));
        let written = if is_last { delete_stored(&cluster, &prefix).await } else { round.write(&cluster, &prefix, &state).await };
        if written.is_ok() {
            (state, usage) = round.publish(&handle.feed);
        }
        for (ask, outcome) in asks.into_iter().zip(outcomes) {
            // The caller may have disconnected.
            let _ = ask.reply.send(written.clone().map(|()| outcome));
        }
        if is_last && written.is_ok() {
            break;
        }
    }
    handle.feed.reset(State::with_index(state.index() + 1));
    waiting.close();
    while waiting.recv().await.is_some() {}
}

/// Waits for a request and returns it with the others that are queued, up to the batch limit. If deadlines are pending, waits for
/// at most one [`TICK`].
async fn receive_batch(waiting: &mut mpsc::Receiver<PendingRequest>, is_due_soon: bool) -> Vec<PendingRequest> {
    let first = match is_due_soon {
        true => timeout(TICK, waiting.recv()).await.ok().flatten(),
        false => waiting.recv().await,
    };
    let size = |ask: &PendingRequest| if let Request::Commands(commands) = &ask.request { commands.len() } else { 1 };
    let mut count = first.as_ref().map_or(MAX_BATCH_COMMANDS, size);
    let mut asks: Vec<PendingRequest> = first.into_iter().collect();
    while count < MAX_BATCH_COMMANDS
        && let Ok(next) = waiting.try_recv()
    {
        count += size(&next);
        asks.push(next);
    }
    asks
}

/// Whether a command may add a key, or lengthen a value. A lock can always be released.
fn is_growth(state: &State, command: &Command) -> bool {
    let grows = |one: &KeyCommand| {
        matches!(one.verb, Verb::Set | Verb::Cas | Verb::Lock)
            && state.pairs.get(one.key.as_str()).is_none_or(|row| row.value.value.len() < one.value.len())
    };
    match command {
        Command::Key(one) => grows(one),
        Command::Transaction(all) => all.iter().any(grows),
        _ => false,
    }
}

fn apply_request(round: &mut Round, request: &Request, before: &State, no_room: Option<&Error>) -> Vec<Outcome> {
    match request {
        Request::Commands(commands) => {
            let decide = |command: &Command| match no_room {
                Some(error) if is_growth(before, command) => Outcome::Refused(error.clone()),
                _ => round.decide(command),
            };
            commands.iter().map(decide).collect()
        }
        Request::DerivedUpdate { gone, entries } => {
            round.update_derived(gone.clone(), entries.clone());
            Vec::new()
        }
        Request::Remove => Vec::new(),
    }
}
