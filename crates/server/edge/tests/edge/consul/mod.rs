//! Tests a discovery endpoint over loopback sockets, against an in-process fake manager that can be made unreachable.

mod protocol;

use base::supervise::Scope;
use discovery::{Batch, Change, Command, Entry, IndexedAnswer, Node, Origin, Outcome, Service, State};
use edge::{
    consul::{ExternalConsul, Options, Upstream, serve},
    dns::Upstreams,
};
use futures_util::{
    StreamExt as _,
    future::{BoxFuture, join_all},
    stream::{self, BoxStream},
};
use model::{Error, Result};
use std::{
    net::{IpAddr, Ipv4Addr},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Duration,
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    sync::watch,
    time::sleep,
};

const HTTP: u16 = 18_500;
/// The simulated time that the manager needs to write to its disk.
const FLUSH_DELAY: Duration = Duration::from_millis(20);

#[derive(Default)]
struct Manager {
    state: Mutex<(State, Vec<Batch>)>,
    moved: watch::Sender<usize>,
    away: AtomicBool,
    submits: AtomicUsize,
}

impl Manager {
    fn decide(&self, command: &Command) -> Outcome {
        let (state, batches) = &mut *self.state.lock().unwrap();
        match state.decide(command, 0) {
            Ok(decision) => {
                let index = state.index() + 1;
                state.apply(index, &decision.changes);
                batches.push(Batch { index, changes: decision.changes, ..Batch::default() });
                Outcome::Answered(IndexedAnswer { index, answer: decision.answer })
            }
            Err(error) => Outcome::Refused(error),
        }
    }

    /// Applies changes as if they were derived from the cluster's containers, and wakes the endpoint's stream.
    fn derive(&self, changes: Vec<Change>) {
        let (state, batches) = &mut *self.state.lock().unwrap();
        let index = state.index() + 1;
        state.apply(index, &changes);
        batches.push(Batch { index, changes, ..Batch::default() });
        self.moved.send_modify(|moved| *moved += 1);
    }

    fn batches_after(&self, seen: u64) -> Vec<Result<Batch>> {
        self.state.lock().unwrap().1.iter().filter(|batch| batch.index > seen).cloned().map(Ok).collect()
    }
}

struct FakeUpstream(Arc<Manager>);

impl Upstream for FakeUpstream {
    fn submit(&self, commands: Vec<Command>) -> BoxFuture<'_, Result<Vec<Outcome>>> {
        Box::pin(async move {
            if self.0.away.load(Ordering::Relaxed) {
                return Err(Error::unreachable("the manager is away"));
            }
            self.0.submits.fetch_add(1, Ordering::Relaxed);
            sleep(FLUSH_DELAY).await;
            let outcomes: Vec<_> = commands.iter().map(|command| self.0.decide(command)).collect();
            self.0.moved.send_modify(|moved| *moved += 1);
            Ok(outcomes)
        })
    }

    fn follow(&self, after: u64) -> BoxStream<'static, Result<Batch>> {
        let manager = Arc::clone(&self.0);
        let moved = manager.moved.subscribe();
        let news = stream::unfold((manager, moved, after), |(manager, mut moved, seen)| async move {
            loop {
                moved.mark_unchanged();
                if manager.away.load(Ordering::Relaxed) {
                    return None;
                }
                let fresh = manager.batches_after(seen);
                if let Some(Ok(last)) = fresh.last() {
                    let seen = last.index;
                    return Some((stream::iter(fresh), (manager, moved, seen)));
                }
                moved.changed().await.ok()?;
            }
        });
        news.flatten().boxed()
    }
}

/// Starts an endpoint on the loopback address that ends in `last`. Each test uses its own address, because tests run in parallel.
async fn endpoint(last: u8, scope: &Scope) -> (Arc<Manager>, IpAddr) {
    endpoint_with(last, None, scope).await
}

/// Starts an endpoint that optionally synchronises services with an external Consul.
async fn endpoint_with(last: u8, external: Option<ExternalConsul>, scope: &Scope) -> (Arc<Manager>, IpAddr) {
    let address = IpAddr::V4(Ipv4Addr::new(127, 0, 85, last));
    let options = Options {
        address,
        node: "agent".into(),
        datacenter: "dc1".into(),
        domain: "consul".into(),
        http: HTTP,
        dns: vec![HTTP + 100],
        resolvers: Upstreams::Fixed(Vec::new()),
        clients: Vec::new(),
        external,
    };
    let manager = Arc::new(Manager::default());
    serve(options, Arc::new(FakeUpstream(Arc::clone(&manager))), scope).await.unwrap();
    (manager, address)
}

async fn http_request(at: IpAddr, request: &str, body: &str) -> String {
    let mut stream = TcpStream::connect((at, HTTP)).await.unwrap();
    let head = format!("{request} HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    stream.write_all(head.as_bytes()).await.unwrap();
    let mut text = String::new();
    stream.read_to_string(&mut text).await.unwrap();
    text
}

#[tokio::test]
async fn concurrent_writes_are_batched_and_visible_to_their_writers() {
    let scope = Scope::new();
    let (manager, at) = endpoint(1, &scope).await;
    let writes = (0..64).map(|n| async move {
        let wrote = http_request(at, &format!("PUT /v1/kv/k{n}"), &n.to_string()).await;
        assert!(wrote.ends_with("true"), "{wrote}");
        let read = http_request(at, &format!("GET /v1/kv/k{n}?raw"), "").await;
        assert!(read.ends_with(&format!("\r\n\r\n{n}")), "{read}");
    });
    join_all(writes).await;
    let submits = manager.submits.load(Ordering::Relaxed);
    assert!(submits < 32, "{submits} requests for 64 writes");
    scope.stop();
    scope.join().await.unwrap();
}

#[tokio::test]
async fn without_a_manager_reads_succeed_and_writes_fail_with_the_reason() {
    let scope = Scope::new();
    let (manager, at) = endpoint(2, &scope).await;
    assert!(
        http_request(at, "PUT /v1/agent/service/register", r#"{"Name": "web", "Port": 80}"#).await.starts_with("HTTP/1.1 200")
    );
    manager.away.store(true, Ordering::Relaxed);
    manager.moved.send_modify(|moved| *moved += 1);
    sleep(FLUSH_DELAY).await;
    let read = http_request(at, "GET /v1/catalog/service/web", "").await;
    assert!(read.contains("x-consul-knownleader: false") && read.contains("\"ServicePort\":80"), "{read}");
    let write = http_request(at, "PUT /v1/agent/service/deregister/web", "").await;
    assert!(write.starts_with("HTTP/1.1 500") && write.ends_with("the manager is away"), "{write}");
    manager.away.store(false, Ordering::Relaxed);
    let mut back = String::new();
    for _ in 0..100 {
        back = http_request(at, "PUT /v1/agent/service/deregister/web", "").await;
        if back.starts_with("HTTP/1.1 200") {
            break;
        }
        sleep(FLUSH_DELAY).await;
    }
    assert!(back.starts_with("HTTP/1.1 200"), "{back}");
    assert!(http_request(at, "GET /v1/catalog/services?dc=other", "").await.contains("no datacenter other"));
    scope.stop();
    scope.join().await.unwrap();
}

/// Creates a session as Patroni does, and locks `db/leader` with it. Returns the session's id.
async fn lock_leader_key(at: IpAddr) -> String {
    let body = r#"{"checks": [], "lockdelay": "0.001s", "behavior": "delete", "ttl": "15.0s"}"#;
    let created = http_request(at, "PUT /v1/session/create", body).await;
    let session = created.rsplit('"').nth(1).unwrap().to_owned();
    assert!(http_request(at, &format!("PUT /v1/kv/db/leader?acquire={session}"), "one").await.ends_with("true"), "{created}");
    session
}

#[tokio::test]
async fn without_a_manager_locks_are_shown_only_to_stale_reads() {
    let scope = Scope::new();
    let (manager, at) = endpoint(5, &scope).await;
    let session = lock_leader_key(at).await;
    http_request(at, "PUT /v1/kv/settings/size", "1").await;
    manager.away.store(true, Ordering::Relaxed);
    manager.moved.send_modify(|moved| *moved += 1);
    let info = format!("session/info/{session}");
    for path in ["kv/db/leader", "kv/db/?recurse", "kv/?keys", info.as_str(), "kv/settings/size?consistent"] {
        let read = http_request(at, &format!("GET /v1/{path}"), "").await;
        assert!(read.starts_with("HTTP/1.1 500") && read.contains("No cluster leader"), "{path}: {read}");
    }
    for path in ["kv/db/leader?stale", "kv/db/?recurse&stale=1", "session/list?stale", "kv/settings/size", "kv/settings/?recurse"]
    {
        let read = http_request(at, &format!("GET /v1/{path}"), "").await;
        assert!(read.starts_with("HTTP/1.1 200"), "{path}: {read}");
    }
    scope.stop();
    scope.join().await.unwrap();
}

#[tokio::test]
async fn a_replica_that_lags_does_not_show_a_lost_lock() {
    let scope = Scope::new();
    let (manager, at) = endpoint(6, &scope).await;
    let session = lock_leader_key(at).await;
    sleep(FLUSH_DELAY).await;
    // The fake manager ends the session without sending that change to the endpoint, so the replica lags behind.
    manager.decide(&Command::DestroySession(session));
    let read = http_request(at, "GET /v1/kv/db/?recurse", "").await;
    assert!(read.starts_with("HTTP/1.1 404"), "{read}");
    scope.stop();
    scope.join().await.unwrap();
}

/// Waits until the endpoint's list of a service's passing instances contains `text`, or no longer does if `is_there` is false.
async fn wait_for_text(at: IpAddr, service: &str, text: &str, is_there: bool) {
    for _ in 0..200 {
        if http_request(at, &format!("GET /v1/health/service/{service}?passing"), "").await.contains(text) == is_there {
            return;
        }
        sleep(Duration::from_millis(50)).await;
    }
    panic!("{service} at {at}: {text:?} is{} there", if is_there { " not" } else { "" });
}

#[tokio::test]
async fn services_are_synchronised_with_an_external_consul() {
    let scope = Scope::new();
    let (_, theirs) = endpoint(3, &scope).await;
    // An endpoint serves reads only after it has received a state, so write any key first.
    http_request(theirs, "PUT /v1/kv/any", "").await;
    let outside = ExternalConsul { agent: format!("{theirs}:{HTTP}"), cluster_id: "home-1".into(), access: Default::default() };
    let (manager, ours) = endpoint_with(4, Some(outside), &scope).await;
    let node = Node { name: "s1".into(), address: "10.0.1.2".into(), origin: Origin::Cluster, ..Node::default() };
    let web = |tag: &str| {
        let tags = vec![tag.to_owned()];
        let id = "web/1".into();
        Change::set(Entry::Service(Service {
            node: "s1".into(),
            id,
            name: "web".into(),
            tags,
            origin: Origin::Cluster,
            ..Service::default()
        }))
    };
    manager.derive(vec![Change::set(Entry::Node(node)), web("v1")]);
    wait_for_text(theirs, "web", "10.0.1.2", true).await;
    manager.derive(vec![web("v2")]);
    wait_for_text(theirs, "web", "v2", true).await;
    let db = r#"{"ID": "db1", "Name": "db", "Address": "192.0.2.7", "Port": 5432}"#;
    assert!(http_request(theirs, "PUT /v1/agent/service/register", db).await.starts_with("HTTP/1.1 200"));
    wait_for_text(ours, "db", "192.0.2.7", true).await;
    assert!(
        http_request(ours, "GET /v1/health/service/web", "").await.matches("\"Service\":{").count() == 1,
        "an exported service is not imported again"
    );
    assert!(http_request(theirs, "PUT /v1/agent/service/deregister/db1", "").await.starts_with("HTTP/1.1 200"));
    wait_for_text(ours, "db", "192.0.2.7", false).await;
    manager.derive(vec![Change::delete(web("v2").key)]);
    wait_for_text(theirs, "web", "10.0.1.2", false).await;
    scope.stop();
    scope.join().await.unwrap();
}
