//! Unit tests of discovery commands, and a property test of keys and locks under random commands.

use crate::*;
use proptest::prelude::*;
use std::collections::BTreeMap;

/// A discovery state with a clock, which decides and applies commands as the manager does.
#[derive(Default)]
struct World {
    state: State,
    now: u64,
}

impl World {
    fn apply(&mut self, changes: Vec<Change>) {
        if !changes.is_empty() {
            self.state.apply(self.state.index() + 1, &changes);
        }
    }

    fn submit(&mut self, command: Command) -> model::Result<Answer> {
        let decision = self.state.decide(&command, self.now)?;
        self.apply(decision.changes);
        Ok(decision.answer)
    }

    fn advance_clock(&mut self, millis: u64) {
        self.now += millis;
        self.apply(self.state.expire_deadlines(self.now));
    }

    fn key(&mut self, verb: Verb, key: &str, change: impl FnOnce(&mut KeyCommand)) -> bool {
        let mut wish = KeyCommand { verb, key: key.to_owned(), ..KeyCommand::default() };
        change(&mut wish);
        self.submit(Command::Key(wish)).unwrap() == Answer::Written(true)
    }

    fn value(&self, key: &str) -> Option<&str> {
        self.state.pairs.get(key).map(|row| row.value.value.as_str())
    }

    fn session(&mut self, id: &str, ttl: u64) {
        let session = Session { id: id.to_owned(), node: "n".to_owned(), ttl, lock_delay: 1000, ..Session::default() };
        self.submit(Command::CreateSession(session)).unwrap();
    }

    fn healthy_count(&self, name: &str) -> usize {
        self.state.group(name).map_or(0, |group| group.healthy().len())
    }
}

fn node(name: &str) -> Node {
    Node { name: name.to_owned(), address: "10.0.0.1".to_owned(), ..Node::default() }
}

fn service(id: &str, name: &str) -> Service {
    Service { node: "n".to_owned(), id: id.to_owned(), name: name.to_owned(), port: 80, ..Service::default() }
}

fn check(id: &str, service: &str, ttl: u64) -> Check {
    Check { node: "n".to_owned(), id: id.to_owned(), service: service.to_owned(), ttl, ..Check::default() }
}

fn world() -> World {
    let mut world = World { now: 1_000_000, ..World::default() };
    let checks = vec![check("c1", "w1", 1000)];
    let wish = Registration { node: Some(node("n")), service: Some(service("w1", "web")), checks, replace_checks: false };
    world.submit(Command::Register(wish)).unwrap();
    world
}

fn report(world: &mut World, status: Status) {
    let report = Report { node: "n".to_owned(), check: "c1".to_owned(), status, output: String::new() };
    world.submit(Command::Report(report)).unwrap();
}

#[test]
fn an_instance_is_healthy_while_its_ttl_check_is_reported_in_time() {
    let mut world = world();
    assert_eq!(world.healthy_count("web"), 0, "the check has no report yet");
    report(&mut world, Status::Passing);
    assert_eq!((world.healthy_count("web"), world.healthy_count("WEB")), (1, 1));
    let seen = world.state.group("web").unwrap().modified();
    world.advance_clock(900);
    report(&mut world, Status::Passing);
    assert_eq!(world.state.group("web").unwrap().modified(), seen, "an unchanged report must not raise the index");
    world.advance_clock(999);
    assert_eq!(world.healthy_count("web"), 1);
    world.advance_clock(1);
    assert_eq!(world.healthy_count("web"), 0);
    assert_eq!(world.state.checks.get("n/c1").unwrap().output, "TTL expired");
    report(&mut world, Status::Warning);
    assert_eq!(world.healthy_count("web"), 1);
    let lasting = Check { status: Status::Passing, ..check("c1", "w1", 0) };
    world.submit(Command::Register(Registration { checks: vec![lasting], ..Registration::default() })).unwrap();
    world.advance_clock(5000);
    assert_eq!(world.healthy_count("web"), 1, "the check no longer has a TTL");
}

#[test]
fn deregistering_also_removes_dependent_checks_and_sessions() {
    let mut world = world();
    world
        .submit(Command::Deregister(Deregistration { node: "n".to_owned(), service: Some("w1".to_owned()), check: None }))
        .unwrap();
    assert!(world.state.checks.is_empty() && world.state.deadlines.is_empty() && world.state.group("web").is_none());
    world.session("s", 0);
    assert!(world.key(Verb::Lock, "k", |wish| wish.session = "s".to_owned()));
    world.submit(Command::Deregister(Deregistration { node: "n".to_owned(), ..Deregistration::default() })).unwrap();
    assert!(world.state.nodes.is_empty() && world.state.sessions.is_empty());
    assert_eq!(world.state.pairs.get("k").unwrap().session, None);
}

#[test]
fn a_service_that_stays_critical_is_deregistered() {
    let mut world = world();
    let lasting = Check { withdraw_after: 5000, status: Status::Passing, ..check("c2", "w1", 0) };
    world.submit(Command::Register(Registration { checks: vec![lasting], ..Registration::default() })).unwrap();
    let report_status = |world: &mut World, status| {
        let report = Report { node: "n".to_owned(), check: "c2".to_owned(), status, output: String::new() };
        world.submit(Command::Report(report)).unwrap();
    };
    report_status(&mut world, Status::Critical);
    world.advance_clock(4000);
    report_status(&mut world, Status::Passing);
    world.advance_clock(4000);
    assert!(world.state.group("web").is_some(), "the check recovered in time");
    report_status(&mut world, Status::Critical);
    world.advance_clock(3000);
    report_status(&mut world, Status::Critical);
    world.advance_clock(2000);
    assert!(world.state.group("web").is_none());
}

#[test]
fn a_rejected_command_has_a_message_and_changes_nothing() {
    let mut world = world();
    let container = Entry::Service(Service { node: "s1".to_owned(), ..service("c1", "db") });
    let derived = world.state.derive(vec![Entry::Node(node("s1")), container], 0);
    world.apply(derived);
    let register = |service: Service| Command::Register(Registration { service: Some(service), ..Registration::default() });
    let before = world.state.index();
    for (command, why) in [
        (register(Service { node: "x".to_owned(), ..service("a", "a") }), "node x is not known"),
        (register(service("a", "")), "the name of the service is empty"),
        (register(Service { node: "s1".to_owned(), ..service("c1", "x") }), "belongs to a container"),
        (Command::Deregister(Deregistration { node: "s1".to_owned(), ..Deregistration::default() }), "belongs to the cluster"),
        (Command::Register(Registration { node: Some(node("a/b")), ..Registration::default() }), "has a slash"),
        (Command::Register(Registration { checks: vec![check("c", "none", 0)], ..Registration::default() }), "is not known"),
        (Command::RenewSession("none".to_owned()), "not found"),
        (Command::Key(KeyCommand { verb: Verb::Lock, key: "k".to_owned(), ..KeyCommand::default() }), "invalid session"),
    ] {
        let error = world.submit(command).unwrap_err();
        assert!(error.message.contains(why), "{error}");
    }
    assert_eq!(world.state.index(), before);
}

#[test]
fn deriving_changes_only_the_entries_that_differ() {
    let mut state = State::default();
    let all = |port| vec![Entry::Service(Service { port, ..service("w1", "web") }), Entry::Node(node("n"))];
    let first = state.derive(all(80), 0);
    assert_eq!(first.iter().map(|change| change.key.as_str()).collect::<Vec<_>>(), ["node/n", "service/n/w1"]);
    state.apply(1, &first);
    assert_eq!(state.derive(all(80), 0), []);
    let next = state.derive(all(81), 0);
    assert_eq!(next.len(), 1);
    state.apply(2, &next);
    assert_eq!(state.group("web").unwrap().healthy()[0].service.port, 81);
    let gone = state.derive(Vec::new(), 0);
    state.apply(3, &gone);
    assert!(state.groups().next().is_none() && state.nodes.is_empty() && state.address_owner("10.0.0.1").is_none());
}

#[test]
fn a_lock_is_exclusive_and_has_a_lock_delay_after_its_session_expires() {
    let mut world = world();
    world.session("a", 10_000);
    world.session("b", 0);
    let by = |session: &str| {
        let session = session.to_owned();
        move |wish: &mut KeyCommand| wish.session = session
    };
    assert!(world.key(Verb::Lock, "k", by("a")) && world.key(Verb::Lock, "k", by("a")));
    assert!(!world.key(Verb::Lock, "k", by("b")) && !world.key(Verb::Unlock, "k", by("b")));
    world.advance_clock(19_000);
    world.submit(Command::RenewSession("a".to_owned())).unwrap();
    world.advance_clock(19_000);
    assert!(!world.key(Verb::Lock, "k", by("b")), "it was renewed");
    world.advance_clock(1000);
    assert!(!world.key(Verb::Lock, "k", by("b")), "the lock delay applies");
    world.advance_clock(1000);
    assert!(world.key(Verb::Lock, "k", by("b")));
    assert_eq!(world.state.pairs.get("k").unwrap().locks, 2);
    assert!(world.key(Verb::Unlock, "k", by("b")) && world.key(Verb::Lock, "k", by("b")), "an explicit unlock has no lock delay");
}

#[test]
fn a_session_expires_twice_its_ttl_after_its_creation_or_a_restart_of_the_manager() {
    for downtime in [None, Some(0), Some(25_000), Some(3_600_000)] {
        let mut world = world();
        world.session("a", 15_000);
        if let Some(downtime) = downtime {
            world.now += downtime;
            world.apply(world.state.extend_deadlines(world.now));
        }
        world.advance_clock(29_999);
        assert!(world.state.sessions.get("a").is_some(), "{downtime:?}");
        world.advance_clock(1);
        assert!(world.state.sessions.get("a").is_none(), "{downtime:?}");
    }
}

#[test]
fn a_session_on_a_server_survives_until_the_restarted_manager_knows_its_servers() {
    for (server, survives) in [("s1", true), ("s2", false)] {
        let mut world = world();
        // After a restart the store has the session but not its node, because nodes that are derived from the cluster are not
        // stored.
        let session = Session { id: "a".to_owned(), node: "s1".to_owned(), ..Session::default() };
        world.apply(vec![Change::set(Entry::Session(session))]);
        report(&mut world, Status::Passing);
        world.advance_clock(5000);
        assert!(world.state.sessions.get("a").is_some(), "a change of another node's check ended the session");
        world.apply(world.state.derive(vec![Entry::Node(node(server))], world.now));
        assert_eq!(world.state.sessions.get("a").is_some(), survives);
    }
}

#[test]
fn a_transaction_is_done_whole_or_not_at_all() {
    let mut world = world();
    let part = |verb, key: &str, value: &str| KeyCommand { verb, key: key.into(), value: value.into(), ..KeyCommand::default() };
    let good = vec![part(Verb::Set, "a", "1"), part(Verb::Get, "a", ""), part(Verb::CheckNotExists, "b", "")];
    let Answer::Pairs(pairs) = world.submit(Command::Transaction(good)).unwrap() else { panic!() };
    assert_eq!(pairs.len(), 2);
    assert_eq!(pairs[1].stamp.modified, world.state.index());
    let bad = vec![part(Verb::Set, "a", "2"), part(Verb::CheckNotExists, "a", ""), part(Verb::Get, "none", "")];
    let Answer::Errors(errors) = world.submit(Command::Transaction(bad)).unwrap() else { panic!() };
    assert_eq!(errors.iter().map(|error| error.part).collect::<Vec<_>>(), [1, 2]);
    assert_eq!(world.value("a"), Some("1"));
}

/// Generates a random command on three keys and two sessions, which may also be created, renewed and destroyed.
fn any_command() -> impl Strategy<Value = Command> {
    let verb = prop::sample::select(vec![
        Verb::Set,
        Verb::Cas,
        Verb::Lock,
        Verb::Lock,
        Verb::Unlock,
        Verb::Delete,
        Verb::DeleteCas,
        Verb::DeleteTree,
    ]);
    let key = (verb, "[abc]", "[0-9]", 0_u64..12, "[st]")
        .prop_map(|(verb, key, value, index, session)| Command::Key(KeyCommand { verb, key, value, index, session, flags: 0 }));
    let session = |id| Session { id, node: "n".to_owned(), lock_delay: 0, ttl: 20, ..Session::default() };
    prop_oneof![
        8 => key,
        1 => "[st]".prop_map(move |id| Command::CreateSession(session(id))),
        1 => "[st]".prop_map(Command::DestroySession),
        1 => "[st]".prop_map(Command::RenewSession),
    ]
}

proptest! {
    #[test]
    fn acknowledged_writes_are_there_and_replicas_agree(wishes in prop::collection::vec((any_command(), 0_u64..9), 0..60)) {
        let mut world = world();
        let mut model = BTreeMap::<String, String>::new();
        for (wish, pause) in wishes {
            let before = world.state.clone();
            world.advance_clock(pause);
            let holder = world.state.pairs.iter().filter_map(|(key, row)| Some((key.clone(), row.session.clone()?)));
            let holders: BTreeMap<_, _> = holder.collect();
            let answer = world.submit(wish.clone());
            if let (Command::Key(wish), Ok(Answer::Written(true))) = (&wish, &answer) {
                match wish.verb {
                    Verb::Delete | Verb::DeleteCas => drop(model.remove(&wish.key)),
                    Verb::DeleteTree => model.retain(|key, _| !key.starts_with(&wish.key)),
                    _ => drop(model.insert(wish.key.clone(), wish.value.clone())),
                }
                // A session never acquires a lock that another session holds.
                if wish.verb == Verb::Lock {
                    prop_assert!(holders.get(&wish.key).is_none_or(|holder| *holder == wish.session));
                }
            }
            let there: BTreeMap<_, _> = world.state.pairs.iter().map(|(key, row)| (key.clone(), row.value.value.clone())).collect();
            prop_assert_eq!(&there, &model);
            // Every locked key is held by a session that exists.
            prop_assert!(world.state.pairs.iter().filter_map(|(_, row)| row.session.as_ref()).all(|id| world.state.sessions.get(id).is_some()));
            prop_assert!(world.state.index() >= before.index());
        }
        // A replica that receives the full state has the same entries, with the same indexes.
        let whole: Vec<_> = world.state.keys().filter_map(|key| world.state.entry(&key)).collect();
        let mut replica = State::default();
        replica.apply(world.state.index(), &whole);
        prop_assert!(replica.keys().eq(world.state.keys()));
        prop_assert!(replica.keys().all(|key| replica.entry(&key) == world.state.entry(&key)));
        prop_assert_eq!(replica.group("web").map(|group| group.instances().count()), Some(1));
    }
}
