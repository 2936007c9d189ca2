//! The authoritative state of service discovery. One loop applies commands in order, and replies once their changes are on disk.
//!
//! Waiting commands are applied together and written in one commit, so that they share a disk flush. Entries derived from the
//! cluster's containers arrive through [`Discovery::derive`] and are never stored. Discovery endpoints replicate the state
//! through [`feed`], which delivers every change once and in order.

mod command_batch;
mod feed;
pub mod publish;

pub use feed::Feed;

use api::{Error, Result, cluster::store_key};
use base::supervise::Scope;
use cluster::{Cluster, clock, codec::decode};
use command_batch::Round;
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

/// A handle for sending requests to the discovery loop and following its changes. Cheap to clone.
#[derive(Clone)]
pub struct Discovery {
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
    Derived(Vec<Entry>),
    DerivedUpdate { gone: Vec<String>, entries: Vec<Entry> },
}

impl Default for Discovery {
    fn default() -> Self {
        let (requests, waiting) = mpsc::channel(WAITING_MAX);
        Self { requests, waiting: Arc::new(Mutex::new(waiting)), feed: Arc::default() }
    }
}

impl Discovery {
    /// Loads the stored discovery state and starts the discovery loop. Requests wait until this has been called.
    pub async fn start(&self, cluster: &Cluster, scope: &Scope) -> Result<()> {
        let mut state = load(cluster).await?;
        let renewed = state.extend_deadlines(clock::now().0);
        state.apply(cluster.leader().epoch() * INDEXES_PER_EPOCH, &renewed);
        self.feed.reset(state.clone());
        scope.component("service discovery", run_loop(self.clone(), cluster.clone(), state));
        Ok(())
    }

    /// Applies the commands in order. Their changes are on disk when this returns.
    pub async fn submit(&self, commands: Vec<Command>) -> Result<Vec<Outcome>> {
        self.send_request(Request::Commands(commands)).await
    }

    /// Replaces all discovery entries that are derived from the cluster's containers. The change feed carries only the
    /// differences.
    pub async fn derive(&self, entries: Vec<Entry>) -> Result<()> {
        self.send_request(Request::Derived(entries)).await.map(drop)
    }

    /// Deletes the derived entries with the keys in `gone`, and sets `entries`. The other derived entries stay.
    pub async fn update_derived(&self, gone: Vec<String>, entries: Vec<Entry>) -> Result<()> {
        self.send_request(Request::DerivedUpdate { gone, entries }).await.map(drop)
    }

    /// Returns the change feed from which discovery endpoints replicate the state.
    pub fn feed(&self) -> Arc<Feed> {
        Arc::clone(&self.feed)
    }

    async fn send_request(&self, request: Request) -> Result<Vec<Outcome>> {
        let (reply, answer) = oneshot::channel();
        let ending = || Error::unreachable("the manager is shutting down");
        self.requests.send(PendingRequest { request, reply }).await.map_err(|_| ending())?;
        answer.await.map_err(|_| ending())?
    }
}

async fn load(cluster: &Cluster) -> Result<State> {
    let entries = cluster.read(store_key::DISCOVERY).await?;
    let changes = entries.iter().map(|entry| decode::<Change>(&entry.key, &entry.value)).collect::<Result<Vec<_>, _>>()?;
    let mut state = State::default();
    state.apply(cluster.leader().epoch() * INDEXES_PER_EPOCH, &changes);
    state.touch_all();
    Ok(state)
}

async fn run_loop(handle: Discovery, cluster: Cluster, mut state: State) -> Result<(), String> {
    let mut waiting = handle.waiting.lock().await;
    let mut looked = 0;
    loop {
        let asks = receive_batch(&mut waiting, !state.deadlines.is_empty()).await;
        let now = clock::now().0;
        let mut round = Round::new(&state, now);
        if now >= looked + TICK.as_millis() as u64 {
            round.apply_deadlines();
            looked = now;
        }
        let no_room = cluster.check_room().err();
        let outcomes: Vec<_> = asks.iter().map(|ask| apply_request(&mut round, &ask.request, &state, no_room.as_ref())).collect();
        let written = round.write(&cluster, &state).await;
        if written.is_ok() {
            state = round.publish(&handle.feed);
        }
        for (ask, outcome) in asks.into_iter().zip(outcomes) {
            // The caller may have disconnected.
            let _ = ask.reply.send(written.clone().map(|()| outcome));
        }
    }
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
        Request::Derived(entries) => {
            round.derive(entries.clone());
            Vec::new()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster::sample;
    use discovery::{Answer, Node, Registration, Service};
    use futures_util::StreamExt as _;
    use store::Store;

    struct Manager {
        cluster: Cluster,
        discovery: Discovery,
    }

    /// Starts a new manager on a store, which deposes the previous one.
    async fn manager(store: &Arc<dyn Store>) -> Manager {
        let (scope, discovery) = (Scope::new(), Discovery::default());
        let cluster = sample::open(Arc::clone(store), &scope).await;
        discovery.start(&cluster, &scope).await.unwrap();
        Manager { cluster, discovery }
    }

    fn set(key: &str, value: &str) -> Command {
        Command::Key(KeyCommand { verb: Verb::Set, key: key.to_owned(), value: value.to_owned(), ..KeyCommand::default() })
    }

    #[tokio::test]
    async fn acknowledged_writes_and_index_order_survive_a_manager_change() {
        let store = sample::store().await;
        let first = manager(&store).await;
        let writes = (0..100).map(|n| first.discovery.submit(vec![set(&format!("k{n}"), "1"), set("shared", &n.to_string())]));
        let outcomes = futures_util::future::join_all(writes).await;
        let last = outcomes.iter().flat_map(|all| all.as_ref().unwrap()).map(|outcome| match outcome {
            Outcome::Answered(answered) => answered.index,
            Outcome::Refused(error) => panic!("{error}"),
        });
        let last = last.max().unwrap();
        let second = manager(&store).await;
        let state = second.discovery.feed().current();
        assert_eq!(state.pairs.len(), 101);
        assert_eq!(state.pairs.get("shared").unwrap().stamp.modified, last);
        assert!(state.index() > last && state.index() < 1 << 53);
        // The previous leader can no longer write.
        assert!(first.discovery.submit(vec![set("late", "1")]).await.is_err());
        assert!(first.discovery.feed().current().pairs.get("late").is_none());
    }

    #[tokio::test]
    async fn derived_entries_are_published_but_not_stored() {
        let control = manager(&sample::store().await).await;
        let node = Node { name: "s1".to_owned(), address: "10.0.1.2".to_owned(), ..Node::default() };
        let service = Service { node: "s1".to_owned(), id: "c1".to_owned(), name: "web".to_owned(), ..Service::default() };
        let wish = Registration { node: Some(node.clone()), service: Some(service.clone()), ..Registration::default() };
        control.discovery.submit(vec![Command::Register(wish)]).await.unwrap();
        assert_eq!(control.cluster.read(store_key::DISCOVERY).await.unwrap().len(), 2);
        control.discovery.derive(vec![Entry::Node(node), Entry::Service(service)]).await.unwrap();
        assert_eq!(control.cluster.read(store_key::DISCOVERY).await.unwrap().len(), 0, "they are the cluster's now");
        assert!(control.discovery.feed().current().group("web").is_some());
        control.discovery.derive(Vec::new()).await.unwrap();
        assert!(control.discovery.feed().current().nodes.is_empty());
    }

    #[tokio::test]
    async fn endpoints_receive_the_whole_state_once_and_then_each_change() {
        let control = manager(&sample::store().await).await;
        control.discovery.submit((0..1500).map(|n| set(&format!("k{n}"), "1")).collect()).await.unwrap();
        let mut replica = State::default();
        let mut batches = Box::pin(control.discovery.feed().follow(0));
        while replica.pairs.len() < 1500 {
            let batch = batches.next().await.unwrap();
            replica.apply(batch.index, &batch.changes);
        }
        let outcome = control.discovery.submit(vec![set("new", "1")]).await.unwrap().remove(0);
        let Outcome::Answered(answered) = outcome else { panic!("{outcome:?}") };
        assert_eq!(answered.answer, Answer::Written(true));
        let batch = batches.next().await.unwrap();
        assert_eq!((batch.index, batch.begin, batch.changes.len()), (answered.index, false, 1));
        // A follower of the feed that reconnects receives only the new changes.
        let mut again = Box::pin(control.discovery.feed().follow(replica.index()));
        assert_eq!(again.next().await.unwrap().changes.len(), 0);
        assert_eq!(*again.next().await.unwrap(), *batch);
    }
}
