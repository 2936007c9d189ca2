//! Tests of user-facing text: the reasons why an instance waits, and the output of `roost why`.

use super::simulation::{World, name, report, world};
use api::{
    object::{ObjectKind, ObjectRef},
    problem::{Problem, ProblemCode},
    report::{Health, InstanceReport, Phase, Report},
    resource::{Record, share::Share},
    volume::{
        Driver, Storage, Volume,
        shared_storage::{MountState, SourceReport},
    },
};
use std::sync::Arc;

fn three_servers(commands: &str) -> World {
    let mut world = world("server s1 8G 4 disk=ssd\nserver s2 12G 4\nserver s3 16G 2");
    world.run(commands);
    world
}

fn waiting(world: &World, job: &str) -> String {
    let lines = world.plan(job).waiting.iter().map(|one| format!("{}: {}", one.slot, one.reasons.join("\n   ")));
    lines.collect::<Vec<_>>().join("\n")
}

#[test]
fn too_large_for_every_server() {
    let world = three_servers("job small 1 memory=4813M\njob big 2 memory=64G\nsettle");
    insta::assert_snapshot!(waiting(&world, "big"), @r#"
    1: 3 servers: not enough memory (largest free: 16G on s3; each instance asks for 64G)
    2: 3 servers: not enough memory (largest free: 16G on s3; each instance asks for 64G)
    "#);
    insta::assert_snapshot!(world.why("big/1"), @r#"
    big/1 is waiting: 3 servers: not enough memory (largest free: 16G on s3; each instance asks for 64G)
      3 servers: not enough memory (largest free: 16G on s3; each instance asks for 64G)
    fix: try a smaller --memory, or add a server: roost server add <name> <address>
    "#);
    insta::assert_snapshot!(world.why("big"), @r#"
    big has 0 of 2 instances healthy, on revision 1
      big/1, big/2 waiting: 3 servers: not enough memory (largest free: 16G on s3; each instance asks for 64G)
    fix: try a smaller --memory, or add a server: roost server add <name> <address>
    "#);
}

#[test]
fn every_reason_is_counted() {
    let mut world = three_servers("server s4 32G 8\nserver s5 32G 8\nserver s6 32G 8\nserver s7 32G 8 disk=ssd");
    world.run("drain s4\nlose s5\naway s6\nunknown s7");
    world.run("job a 1 cpu=3 memory=14G\nsettle\njob b 1 require=disk:ssd memory=9G\njob c 1 on=s4\njob d 9 per=1 strategy=spread\nsettle");
    insta::assert_snapshot!(world.show(), @r#"
    a/1 waits: 2 servers: not enough memory (largest free: 12G on s2; each instance asks for 14G); 1: not enough cpu (largest free: 2 on s3; each instance asks for 3); 1: draining; 1: lost; 1: agent away; 1: no report yet
    b/1 waits: 2 servers: without label disk=ssd; 1: not enough memory (largest free: 8G on s1; each instance asks for 9G); 1: draining; 1: lost; 1: agent away; 1: no report yet
    c/1 waits: 3 servers: not among the servers asked for; 1: draining; 1: lost; 1: agent away; 1: no report yet
    d/1 #1 s1 r1 Run Running
    d/2 #2 s2 r1 Run Running
    d/3 #3 s3 r1 Run Running
    d/4 waits: 3 servers: at most 1 per server; 1: draining; 1: lost; 1: agent away; 1: no report yet
    d/5 waits: 3 servers: at most 1 per server; 1: draining; 1: lost; 1: agent away; 1: no report yet
    d/6 waits: 3 servers: at most 1 per server; 1: draining; 1: lost; 1: agent away; 1: no report yet
    d/7 waits: 3 servers: at most 1 per server; 1: draining; 1: lost; 1: agent away; 1: no report yet
    d/8 waits: 3 servers: at most 1 per server; 1: draining; 1: lost; 1: agent away; 1: no report yet
    d/9 waits: 3 servers: at most 1 per server; 1: draining; 1: lost; 1: agent away; 1: no report yet
    "#);
}

#[test]
fn a_job_that_is_tied_to_a_lost_server_needs_no_other() {
    let why = three_servers("lose s2\nlose s3\njob web 1 on=s3\nsettle").why("web/1");
    assert!(why.contains("fix: start s3 again, which is among the servers asked for"), "{why}");
}

#[test]
fn the_per_server_limit_is_explained() {
    let world = three_servers("job web 7 per=2\nsettle");
    insta::assert_snapshot!(world.why("web/7"), @r#"
    web/7 is waiting: job web asks for 7, at most 2 per server (-r 2), and 3 servers are up
      3 servers: at most 2 per server
    fix: roost job scale web 7 --per-server 3, or add a server: roost server add <name> <address>
    "#);
}

#[test]
fn avoid_rules_and_groups_are_explained() {
    let mut world = three_servers("job db 3 strategy=spread\nsettle\njob web 1 avoid=db\njob one 1 group=g on=s1\nsettle");
    world.run("job two 1 group=g memory=9G\nsettle");
    insta::assert_snapshot!(world.show(), @r#"
    db/1 #1 s1 r1 Run Running
    db/2 #2 s2 r1 Run Running
    db/3 #3 s3 r1 Run Running
    one/1 #4 s1 r1 Run Running
    two/1 waits: 2 servers: group g is on s1; 1: not enough memory (largest free: 8G on s1; each instance asks for 9G)
    web/1 waits: 3 servers: db is there, which web must avoid
    "#);
}

#[test]
fn no_servers_at_all() {
    let mut empty = world("job web 1\nsettle");
    insta::assert_snapshot!(empty.run("container c\nsettle").show(), @r#"
    web/1 waits: the cluster has no servers
    c waits: the cluster has no servers
    "#);
}

#[test]
fn a_full_subnet() {
    let mut world = world("server s1 8G 4\njob web 254\nsettle");
    assert_eq!(world.ready_count("web"), 253);
    insta::assert_snapshot!(waiting(&world, "web"), @"254: 1 server: no address free");
    world.run("scale web 100\nsettle\nscale web 253\nsettle");
    assert_eq!(world.ready_count("web"), 253);
}

#[test]
fn answers_to_why() {
    let mut world = three_servers("job web 3\ncontainer c1 server=s2\nsettle\ntick 5m");
    let mut said = Vec::new();
    let mut ask = |world: &World, what: &str| said.push(format!("? {what}\n{}", world.why(what)));
    for what in ["web", "web/2", "web/9", "c1", "s2:c1", "s1:c1", "s1", "c9", "s4:web", "c1/2"] {
        ask(&world, what);
    }
    world.run("lose s2\nlook");
    for what in ["c1", "s2", "web/2"] {
        ask(&world, what);
    }
    world.run("settle\nfail web/1\nlook\nlook");
    ask(&world, "web/1");
    ask(&world, "web");
    world.run("settle\nupgrade web image=slow\nbad web 2 hangs\nlook\nlook\nlook");
    ask(&world, "web/1");
    world.run("settle\ndrain s3\naway s1");
    ask(&world, "s3");
    ask(&world, "s1");
    ask(&world, "web");
    world.run("deljob web");
    ask(&world, "web");
    insta::assert_snapshot!(said.join("\n\n"), @r"
    ? web
    web has 3 of 3 instances healthy, on revision 1

    ? web/2
    web/2 runs on s3 at 10.0.3.4, healthy
      placed 5m ago: fewest of the job, 0

    ? web/9
    error: web/9 does not exist: job web asks for 3

    ? c1
    c1 runs on s2 at 10.0.2.2, healthy
      placed 5m ago: the server asked for

    ? s2:c1
    c1 runs on s2 at 10.0.2.2, healthy
      placed 5m ago: the server asked for

    ? s1:c1
    error: c1 is on s2, not on s1

    ? s1
    s1 is up
      1 instance placed
      0B of 8G reserved
      0 of 4 cores reserved

    ? c9
    error: no container, job or server c9

    ? s4:web
    error: no server s4

    ? c1/2
    error: c1 is a container, not a job: it has no instance c1/2

    ? c1
    c1 is on s2, which is lost: its state is unknown
      placed 5m ago: the server asked for
      s2 is lost
      c1 is a standalone container: it keeps its place and its files, and is not moved by itself
    fix: start s2 again: c1 comes back with it, and with its files

    ? s2
    s2 is lost: it does not respond; jobs move elsewhere, but its containers, databases and volumes do not
      1 instance placed
      0B of 12G reserved
      0 of 4 cores reserved

    ? web/2
    web/2 runs on s3 at 10.0.3.4, healthy
      placed 5m ago: fewest of the job, 0

    ? web/1
    web/1 is waiting: it failed once, next try in 50ms
      instance 2 on s1 at 10.0.1.3 (revision 1) is being stopped and removed
      last failure: web/1 on s1 at 10.0.1.3: its program ended with exit code 1
        nginx: [emerg] unknown directive
    fix: roost logs web/1

    ? web
    web is failing: 2 of 3 instances work, on revision 1
      web/1 waiting: failed once: tried again after a pause of 250ms
      last failure: web/1 on s1 at 10.0.1.3: its program ended with exit code 1
        nginx: [emerg] unknown directive

    ? web/1
    web/1 is starting on s1 at 10.0.1.8
      placed 300ms ago: fewest of the job, 1
      instance 6 on s3 at 10.0.3.7 (revision 1) runs until its replacement is ready
      an upgrade from revision 1 to 2 is under way

    ? s3
    s3 is draining: 2 instances still there
      2 instances placed
      0B of 16G reserved
      0 of 2 cores reserved
    fix: roost server undrain s3

    ? s1
    s1 has a silent agent on a machine that answers: it keeps what it has and gets nothing new
      1 instance placed
      0B of 8G reserved
      0 of 4 cores reserved

    ? web
    web has 3 of 3 instances healthy, on revision 1
      revision 2 failed, 1 runs again: web/1 on s1 at 10.0.1.8: not healthy after 30s

    ? web
    error: web was removed; its last instances are stopping
    ");
}

/// Returns the code and the object of a target's problem, followed by those of its causes.
fn causes(world: &World, target: &str) -> Vec<String> {
    let problem = crate::diagnosis::problem_of(&world.state, &target.parse().unwrap(), world.now);
    let chain = std::iter::successors(problem.as_ref(), |problem| problem.cause.as_deref());
    chain.map(|problem| format!("{:?} {}", problem.code, problem.object.as_ref().unwrap())).collect()
}

#[test]
fn a_problem_follows_a_dependency_to_its_lost_server() {
    let mut world = three_servers("job db 1 on=s3\nsettle");
    assert!(causes(&world, "db").is_empty() && causes(&world, "db/1").is_empty() && causes(&world, "s3").is_empty());
    world.run("lose s3\nsettle\njob web 1 after=db\nsettle");
    assert_eq!(causes(&world, "web"), ["Blocked job web", "Unplaced job db", "ServerLost server s3"]);
    assert_eq!(causes(&world, "db/1"), ["Unplaced container db/1", "ServerLost server s3"]);
    assert_eq!(causes(&world, "s3"), ["ServerLost server s3"]);
}

#[test]
fn a_job_that_fits_nowhere_does_not_follow_from_a_lost_server() {
    let world = three_servers("lose s3\njob big 1 memory=64G\nsettle");
    assert_eq!(causes(&world, "big"), ["Unplaced job big"]);
}

/// Returns a cluster in which the container `app` waits on s1 for the volume `data`. `change` adds to the report of s1.
fn waiting_for_volume(change: impl FnOnce(&mut Report)) -> World {
    let mut world = three_servers("container app server=s1 volume=data\nsettle\ntick 20s");
    let id = world.state.container_plans["app"].placement.as_ref().unwrap().id;
    let message = Some("volume data is not ready yet".to_owned());
    let mut own = Report::clone(&world.state.reports["s1"]);
    own.instances.insert(id, InstanceReport { message, ..report(Phase::Pending, Health::Starting) });
    change(&mut own);
    world.state.record_report(Arc::new(own));
    world
}

#[test]
fn a_problem_follows_only_the_workloads_own_volume() {
    let failed = |volume: &str| {
        let problem = Problem::new(ProblemCode::VolumeFailed).with_object(ObjectRef::new(ObjectKind::Volume, volume));
        waiting_for_volume(|own| own.add_problem(problem.with_detail("no disk")))
    };
    assert_eq!(causes(&failed("data"), "app"), ["Blocked container app", "VolumeFailed volume data"]);
    assert_eq!(causes(&failed("other"), "app"), ["Blocked container app"]);
}

#[test]
fn a_problem_follows_a_mount_to_the_lost_server_of_its_share() {
    let failed = SourceReport { mount: MountState::Failed("timed out".to_owned()), ..SourceReport::default() };
    let mut world = waiting_for_volume(|own| own.shared.extend([(name("files"), failed)]));
    let share: Share = api::json::from_value(serde_json::json!({"server": "s2", "path": "/srv/files"})).unwrap();
    let now = world.now;
    let record = Record {
        name: name("files"),
        generation: 1,
        created: now,
        changed: now,
        spec: share.into(),
        image_changed: None,
        history: Vec::new(),
    };
    world.state.records.insert(Arc::new(record));
    let storage = Storage { driver: Driver::Nfs, source: Some(name("files")), ..Storage::default() };
    world.state.volumes.insert("data".to_owned(), Arc::new(Volume { name: "data".to_owned(), storage, ..Volume::default() }));
    world.run("lose s2");
    let expected = ["Blocked container app", "MountFailed share files", "PartDown share files", "ServerLost server s2"];
    assert_eq!(causes(&world, "app"), expected);
    assert_eq!(causes(&world, "files"), expected[2..]);
}
