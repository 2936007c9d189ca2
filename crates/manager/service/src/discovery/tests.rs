//! Tests the storage, the feed and the limits of discovery partitions.

use super::*;
use admit::Actor;
use api::{Timestamp, project::Project};
use cluster::sample;
use discovery::{Answer, Command, Entry, KeyCommand, Node, Outcome, Registration, Service, Session, Verb};
use futures_util::StreamExt as _;
use store::Store;

struct Manager {
    cluster: Cluster,
    all: Discovery,
    /// The default project's partition.
    discovery: Partition,
}

/// Starts a new manager on a store, which deposes the previous one.
async fn manager(store: &Arc<dyn Store>) -> Manager {
    let (scope, discovery) = (Scope::new(), Discovery::default());
    let cluster = sample::open(Arc::clone(store), &scope).await;
    discovery.start(&cluster, &scope).await.unwrap();
    Manager { cluster, discovery: discovery.of(ProjectId::DEFAULT).unwrap(), all: discovery }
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
    control.discovery.update_derived(Vec::new(), vec![Entry::Node(node), Entry::Service(service)]).await.unwrap();
    assert_eq!(control.cluster.read(store_key::DISCOVERY).await.unwrap().len(), 0, "they are the cluster's now");
    assert!(control.discovery.feed().current().group("web").is_some());
    let gone = control.discovery.feed().current().derived().collect();
    control.discovery.update_derived(gone, Vec::new()).await.unwrap();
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

async fn put_shop(cluster: &Cluster, deleting: bool) -> ProjectId {
    let (name, id) = ("shop".parse().unwrap(), ProjectId::from_random([0, 0, 1]));
    let project = Project { name, id, created: Timestamp(1), settings: Default::default(), deleting };
    cluster.transact(&Actor::ROOT, false, |txn| txn.put(&project)).await.unwrap();
    id
}

async fn answer(partition: &Partition, command: Command) -> Result<Answer> {
    match partition.submit(vec![command]).await?.remove(0) {
        Outcome::Answered(answered) => Ok(answered.answer),
        Outcome::Refused(error) => Err(error),
    }
}

fn register_node(name: &str) -> Registration {
    let node = Node { name: name.to_owned(), address: "192.0.2.9".to_owned(), ..Node::default() };
    Registration { node: Some(node), ..Registration::default() }
}

#[tokio::test]
async fn projects_lock_equal_keys_keep_them_and_lose_them_when_deleted() {
    let store = sample::store().await;
    let first = manager(&store).await;
    let projects = [ProjectId::DEFAULT, put_shop(&first.cluster, false).await];
    for project in projects {
        let (own, id) = (first.all.of(project).unwrap(), project.to_string());
        let session = Session { id: id.clone(), node: "n".to_owned(), ..Session::default() };
        own.submit(vec![Command::Register(register_node("n")), Command::CreateSession(session)]).await.unwrap();
        let lock = KeyCommand { verb: Verb::Lock, key: "leader".to_owned(), session: id, ..KeyCommand::default() };
        assert_eq!(answer(&own, Command::Key(lock)).await.unwrap(), Answer::Written(true));
    }
    let Manager { cluster, all, .. } = manager(&store).await;
    for project in projects {
        assert_eq!(all.current(project).pairs.get("leader").unwrap().session, Some(project.to_string()));
        assert_eq!(all.current(project).sessions.len(), 1);
        assert!(all.for_server(&"s1".parse().unwrap(), project).is_err());
    }
    let shop = put_shop(&cluster, true).await;
    let held = all.of(shop).unwrap();
    for _ in 0..2 {
        all.remove_project(shop).await.unwrap();
    }
    assert!(all.of(shop).is_err() && answer(&held, set("late", "1")).await.is_err());
    assert!(cluster.read(store_key::PROJECT_DISCOVERY).await.unwrap().is_empty());
    assert_eq!(cluster.read(store_key::DISCOVERY).await.unwrap().len(), 3);
}

#[tokio::test]
async fn a_full_project_refuses_only_growth_also_after_a_restart() {
    let store = sample::store().await;
    let first = manager(&store).await;
    let id = put_shop(&first.cluster, false).await;
    let large = |number: usize| set(&format!("k{number}"), &"A".repeat(512 << 10));
    first.all.of(id).unwrap().submit((0..33).map(large).collect()).await.unwrap();
    assert_eq!(first.all.current(id).pairs.len(), 31);
    let second = manager(&store).await;
    let shop = second.all.of(id).unwrap();
    assert!(answer(&shop, large(40)).await.unwrap_err().message.contains("16 MiB"));
    for command in [large(0), set("k0", "1"), large(40)] {
        answer(&shop, command).await.unwrap();
    }
    let long = "n".repeat(300);
    let service = Some(Service { node: long.clone(), id: long.clone(), name: "web".to_owned(), ..Service::default() });
    let refused = answer(&shop, Command::Register(Registration { service, ..register_node(&long) })).await;
    assert!(refused.unwrap_err().message.contains("450 bytes"));
}
