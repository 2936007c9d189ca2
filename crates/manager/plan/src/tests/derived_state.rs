//! Tests of the values derived from a plan (DNS names, routes and assignments), of address, subnet and port allocation, of server
//! liveness, and of the plan checker.

use super::simulation::{World, name, world};
use crate::{
    PortScope, assignment, assignments, check, has_all_reports, name_table, next_subnet,
    planner::liveness::{AWAY_GRACE, HEARTBEAT_TIMEOUT, START_GRACE, Signals, decide, is_probe_due},
    port_conflicts, ports_in_use, routes, template_digest,
};
use api::{
    Span, Timestamp,
    cluster::server::{Liveness, ServerSpec},
    plan::{JobPlan, Wanted},
    report::HeldPort,
    spec::{Protocol, PublishedPort},
};
use std::{collections::BTreeSet, fmt::Write as _, sync::Arc};

fn three_servers(commands: &str) -> World {
    let mut world = world("server s1 16G 4\nserver s2 16G 4\nserver s3 16G 4");
    world.run(commands);
    world
}

fn table(world: &World) -> String {
    let mut out = String::new();
    for (name, addresses) in name_table(&world.state).names {
        writeln!(out, "{name} {addresses:?}").unwrap();
    }
    for server in world.state.servers.keys() {
        for route in routes(&world.state, server) {
            writeln!(out, "{server}:{} {:?}", route.port, route.targets).unwrap();
        }
    }
    out
}

#[test]
fn names_and_routes_point_to_ready_instances() {
    let mut world = three_servers("job web 3 port=8080\ncontainer c1 server=s2 port=80\ncontainer c2 server=s3\nlook");
    insta::assert_snapshot!(table(&world), @r#"
    s1:8080 []
    s2:80 [10.0.2.2:80]
    s2:8080 []
    s3:8080 []
    "#);
    world.run("settle");
    insta::assert_snapshot!(table(&world), @r"
    c1 [10.0.2.2]
    c2 [10.0.3.3]
    web [10.0.1.4, 10.0.2.5, 10.0.3.6]
    web-1.web [10.0.1.4]
    web-2.web [10.0.2.5]
    web-3.web [10.0.3.6]
    s1:8080 [10.0.1.4:80, 10.0.2.5:80, 10.0.3.6:80]
    s2:80 [10.0.2.2:80]
    s2:8080 [10.0.1.4:80, 10.0.2.5:80, 10.0.3.6:80]
    s3:8080 [10.0.1.4:80, 10.0.2.5:80, 10.0.3.6:80]
    ");
    let all = table(&world);
    world.run("away s1\nlook");
    assert_eq!(table(&world), all, "a silent agent's instances stay");
    world.run("back s1\nsick web/1\nsick c1\nlose s3");
    insta::assert_snapshot!(table(&world), @r"
    web [10.0.2.5]
    web-2.web [10.0.2.5]
    s1:8080 [10.0.2.5:80]
    s2:80 []
    s2:8080 [10.0.2.5:80]
    s3:8080 [10.0.2.5:80]
    ");
}

#[test]
fn host_network_names_resolve_to_the_server_and_no_network_means_no_name() {
    let world = three_servers(
        "container c1 server=s2 network=host\ncontainer c2 server=s3 network=none\njob web 2 network=host on=s1,s3\nsettle",
    );
    insta::assert_snapshot!(table(&world), @r"
    c1 [192.168.1.2]
    web [192.168.1.1, 192.168.1.3]
    web-1.web [192.168.1.1]
    web-2.web [192.168.1.3]
    ");
}

#[test]
fn an_alias_resolves_to_all_its_instances_and_never_shadows_a_name() {
    let mut world =
        three_servers("job web 2 alias=www,c2 on=s1\ncontainer c1 server=s2 alias=www,c1\ncontainer c2 server=s3\nsettle");
    insta::assert_snapshot!(table(&world), @r"
    c1 [10.0.2.2]
    c2 [10.0.3.3]
    web [10.0.1.4, 10.0.1.5]
    web-1.web [10.0.1.4]
    web-2.web [10.0.1.5]
    www [10.0.1.4, 10.0.1.5, 10.0.2.2]
    ");
    world.run("sick c1");
    assert_eq!(name_table(&world.state).names["www"].len(), 2);
}

#[test]
fn an_unready_instance_leaves_dns_and_routes_but_is_not_replaced() {
    let mut world = three_servers("job web 2 port=8080\nsettle\nbusy web/1");
    let placements = world.plan("web").placements.clone();
    assert_eq!(name_table(&world.state).names["web"].len(), 1);
    assert!(routes(&world.state, &name("s1")).iter().all(|route| route.targets.len() == 1));
    world.run("tick 300s\nsettle");
    assert_eq!(world.plan("web").placements, placements);
    world.run("well web/1");
    assert_eq!(name_table(&world.state).names["web"].len(), 2);
}

#[test]
fn a_host_name_resolves_to_the_server_of_its_ready_container() {
    let mut world = three_servers("container blog server=s2 port=80 host=blog.example\njob web 1 port=8080\nlook");
    let hosts = |world: &World| name_table(&world.state).hosts["blog.example"].clone();
    assert!(hosts(&world).is_empty(), "the name is listed, but has no address yet");
    world.run("settle");
    let std::net::IpAddr::V4(address) = world.state.servers["s2"].address else { panic!("s2 has another kind of address") };
    assert_eq!(hosts(&world), [address]);
    world.run("sick blog");
    assert!(hosts(&world).is_empty());
    world.run("well blog\nrm blog\nsettle");
    assert!(name_table(&world.state).hosts.is_empty());
}

#[test]
fn names_take_the_newest_of_a_slot_while_it_is_replaced() {
    let mut world = three_servers("job web 1\nsettle\nupgrade web image=2\nlook");
    let old = name_table(&world.state).names["web"].clone();
    world.run("look");
    let both = world.plan("web").placements.iter().filter(|one| one.wanted == Wanted::Run).count();
    let new = name_table(&world.state).names["web"].clone();
    assert_eq!((both, new.len()), (2, 1));
    assert_ne!(old, new);
}

#[test]
fn assignments_are_the_same_one_by_one_and_all_at_once() {
    let world =
        three_servers("job web 3 port=8080\ncontainer c1 server=s2 port=80\nsettle\nupgrade web image=2\nlook\nlook\nlook");
    let all = assignments(&world.state);
    for server in world.state.servers.keys() {
        assert_eq!(Some(&all[server]), assignment(&world.state, server).as_ref());
    }
    let told = &all["s2"];
    let listed: BTreeSet<&str> = told.pods.values().map(|pod| pod.display.as_str()).collect();
    assert_eq!(listed, BTreeSet::from(["web/3", "c1"]));
    assert!(told.pods.values().all(|pod| told.templates.contains_key(&pod.template)));
    assert_eq!(told.network.peers.iter().map(|peer| peer.name.as_str()).collect::<Vec<_>>(), ["s1", "s3"]);
    assert_eq!(assignment(&world.state, &name("s9")), None);
}

#[test]
fn assignments_omit_stopped_instances_and_mark_draining_ones() {
    let mut world = three_servers("job web 3\ncontainer c1 server=s1\nsettle\nscale web 0\nrm c1\nlook");
    let table = Arc::new(name_table(&world.state));
    let all = assignments(&world.state);
    let mut wanted: Vec<_> =
        all.values().flat_map(|one| one.pods.values().map(|pod| (pod.hostname.as_str(), pod.wanted))).collect();
    wanted.sort_unstable();
    assert_eq!(wanted, [("web-1", Wanted::Drain), ("web-2", Wanted::Drain), ("web-3", Wanted::Drain)]);
    assert!(table.names.is_empty());
    world.converge();
    assert!(assignments(&world.state).values().all(|one| one.pods.is_empty()));
}

#[test]
fn assignments_wait_until_every_server_has_reported_or_is_lost() {
    let mut world = three_servers("settle");
    assert!(has_all_reports(&world.state));
    assert!(!has_all_reports(&world.run("unknown s2").state));
    assert!(has_all_reports(&world.run("lose s2").state));
    world.state.reports.remove("s1");
    assert!(!has_all_reports(&world.state));
}

#[test]
fn digests_follow_the_content() {
    let world = three_servers("job a 1 memory=1G\njob b 1 memory=1G\njob c 1 memory=2G");
    let digest = |job: &str| template_digest(&world.state.jobs[job].template);
    assert_eq!(digest("a"), digest("b"));
    assert_ne!(digest("a"), digest("c"));
    assert_eq!(digest("a").len(), 64);
}

#[test]
fn a_released_address_is_not_reused_at_once() {
    let mut world = world("server s1 16G 4");
    let mut seen = BTreeSet::new();
    for _ in 0..100 {
        world.run("container c\nsettle");
        assert!(seen.insert(world.state.container_plans["c"].placement.as_ref().unwrap().address));
        world.run("rm c\nsettle");
    }
}

#[test]
fn a_joining_server_gets_the_next_subnet() {
    let mut world = world("");
    assert_eq!(next_subnet(&world.state).unwrap().to_string(), "10.0.1.0/24");
    world.run("server s1 1G 1\nserver s2 1G 1\nserver s3 1G 1\ndelserver s2");
    assert_eq!(next_subnet(&world.state).unwrap().to_string(), "10.0.2.0/24");
    let give = |world: &mut World, subnet: &str| {
        let spec = ServerSpec {
            name: name(&format!("x{}", world.state.servers.len())),
            subnet: subnet.parse().unwrap(),
            ..world.state.servers["s1"].as_ref().clone()
        };
        world.state.servers.insert(spec.name.clone(), Arc::new(spec));
    };
    give(&mut world, "10.0.2.128/25");
    give(&mut world, "10.0.4.0/22");
    assert_eq!(next_subnet(&world.state).unwrap().to_string(), "10.0.8.0/24");
    let mut small = world.state.cluster.as_ref().unwrap().as_ref().clone();
    small.range = "10.0.0.0/22".parse().unwrap();
    world.state.cluster = Some(Arc::new(small));
    assert_eq!(next_subnet(&world.state).unwrap().to_string(), "10.0.0.0/24", "the first only when no other is left");
    give(&mut world, "10.0.0.0/24");
    insta::assert_snapshot!(next_subnet(&world.state).unwrap_err(), @"no /24 is left in the cluster's range 10.0.0.0/22: each belongs to one of its 5 servers");
    world.state.cluster = None;
    insta::assert_snapshot!(next_subnet(&world.state).unwrap_err(), @"the cluster has not been started: run roost up");
}

#[test]
fn ports_of_other_workloads_conflict() {
    let world = three_servers("job web 1 port=8080\ncontainer c1 server=s1 port=80\ncontainer c2 port=81\nsettle");
    let template = |job: &str| world.state.jobs.get(job).map(|job| job.template.clone());
    let mut ask = three_servers("job x 1 port=8080,80,81");
    let wanted = ask.run("").state.jobs["x"].template.clone();
    let conflicts = |reach: PortScope<'_>| port_conflicts(&world.state, &wanted, &name("x"), reach).join("\n");
    let s1 = name("s1");
    insta::assert_snapshot!(conflicts(PortScope::On(None)), @"port 8080 is taken on every server by job web: choose another");
    insta::assert_snapshot!(conflicts(PortScope::On(Some(&s1))), @r#"
    port 8080 is taken on every server by job web: choose another
    port 80 is taken on s1 by container c1: choose another
    "#);
    insta::assert_snapshot!(conflicts(PortScope::Everywhere), @r#"
    port 8080 is taken on every server by job web: choose another
    port 80 is taken on s1 by container c1: choose another
    port 81 is taken on s2 by container c2: choose another
    "#);
    let own = template("web").unwrap();
    assert!(port_conflicts(&world.state, &own, &name("web"), PortScope::Everywhere).is_empty(), "its own are no conflict");
}

#[test]
fn port_ranges_conflict_wherever_they_overlap() {
    let mut world =
        three_servers("container c1 port=8000-8999\ncontainer c2 port=8999\ncontainer c3 port=7990-8000,8999\nsettle");
    world.run("container c4 port=8900-9100\ncontainer c5 port=32768-40000\nsettle");
    let waiting = world.state.container_plans["c4"].waiting.join("; ");
    assert_eq!(waiting, "3 servers: port range 8900-9100 taken by c1, c2, c3");
    let range = |host, container, count| PublishedPort { host, container, count, protocol: Protocol::Tcp, address: None };
    let said =
        crate::ports_taken(&world.state, &[range(8500, 1, 400), range(39_000, 1, 2000)], &name("new"), PortScope::Everywhere);
    assert!(said[0].starts_with("port range 8500-8899 is taken on "), "{said:?}");
    assert!(said[1].starts_with("port range 39000-40000 of 39000-40999 is taken on "), "{said:?}");

    let mut template = (*world.state.containers["c1"].template).clone();
    template.publish = vec![range(0, 8000, 100), range(0, 20_000, 100), range(0, 8500, 1), range(0, 1, 30_000)];
    crate::choose_ports(&world.state, &mut template, &name("new"), PortScope::Everywhere);
    assert_eq!(template.publish.iter().map(|port| port.host).collect::<Vec<_>>(), [40_001, 20_000, 40_101, 0]);
}

#[test]
fn the_store_s_port_is_reserved_only_with_several_members() {
    use api::cluster::managers::MemberRole;
    let mut world = three_servers("settle");
    let wanted = [PublishedPort { host: 7447, container: 80, count: 1, protocol: Protocol::Tcp, address: None }];
    assert!(ports_in_use(&world.state, &wanted, PortScope::On(None)).is_empty());
    Arc::make_mut(&mut world.state.membership).members =
        [(name("s1"), MemberRole::Manager), (name("s2"), MemberRole::Witness)].into();
    assert_eq!(
        ports_in_use(&world.state, &wanted, PortScope::On(None)),
        ["port 7447 is Roost's own, for the store of several managers: choose another"]
    );
}

#[test]
fn ports_of_host_programs_and_of_roost_conflict() {
    let mut world = three_servers("settle");
    for (server, port) in [("s1", 22), ("s2", 22), ("s2", 8080)] {
        let report = Arc::make_mut(world.state.reports.get_mut(&name(server)).unwrap());
        report.ports.push(HeldPort { port, protocol: Protocol::Tcp, program: "sshd".to_owned() });
    }
    let (s1, s3) = (name("s1"), name("s3"));
    let conflicts = |wanted: &[(u16, Protocol)], reach: PortScope<'_>| {
        let wanted: Vec<_> = wanted
            .iter()
            .map(|(host, protocol)| PublishedPort { host: *host, container: 80, count: 1, protocol: *protocol, address: None })
            .collect();
        ports_in_use(&world.state, &wanted, reach).join("\n")
    };
    insta::assert_snapshot!(conflicts(&[(22, Protocol::Tcp), (80, Protocol::Tcp)], PortScope::Everywhere), @r"
    port 22 is taken on s1 by the program sshd: choose another
    port 22 is taken on s2 by the program sshd: choose another
    ");
    insta::assert_snapshot!(conflicts(&[(22, Protocol::Tcp), (8080, Protocol::Tcp)], PortScope::On(Some(&s1))), @"port 22 is taken on s1 by the program sshd: choose another");
    for free in [PortScope::On(None), PortScope::On(Some(&s3))] {
        assert_eq!(conflicts(&[(22, Protocol::Tcp), (22, Protocol::Udp)], free), "");
    }
    let ours = [(7443, Protocol::Tcp), (7443, Protocol::Udp), (4789, Protocol::Udp), (4789, Protocol::Tcp)];
    insta::assert_snapshot!(conflicts(&ours, PortScope::On(None)), @r"
    port 7443 is Roost's own, for the cluster's API: choose another
    port 7443/udp is Roost's own, for the servers' heartbeats: choose another
    port 4789/udp is Roost's own, for the network between servers: choose another
    ");
    // A container without a fixed server goes where its ports are free. If there is no such server, the waiting reason names the
    // ports' owners.
    let run = |world: &mut World, line: &str| {
        world.run(&format!("{line}\nsettle"));
        let plan = &world.state.container_plans[line.split(' ').nth(1).unwrap()];
        plan.placement.as_ref().map(|placement| placement.server.to_string()).ok_or(plan.waiting.join("; "))
    };
    insta::assert_snapshot!(format!("{:?}", run(&mut world, "container c1 port=8080,22")), @r#"Ok("s3")"#);
    insta::assert_snapshot!(format!("{:?}", run(&mut world, "container c2 port=22")), @r#"Err("3 servers: port 22 taken by c1, sshd")"#);
}

fn signals(now: u64, beat: Option<u64>, answer: Option<u64>, current: Liveness) -> Signals {
    let at = |at: u64| Timestamp(100_000 + at);
    Signals {
        now: at(now),
        started: at(0),
        last_beat: beat.map(at),
        last_probe: None,
        last_answer: answer.map(at),
        current,
        delay: api::Span(0),
    }
}

#[test]
fn liveness_follows_heartbeats_and_probes() {
    use Liveness::{AgentAway, Alive, Lost, Unknown};
    let (silent, away, start) = (HEARTBEAT_TIMEOUT.0, AWAY_GRACE.0, START_GRACE.0);
    for (now, beat, answer, current, expected) in [
        (0, None, None, Unknown, Unknown),
        (start, None, None, Unknown, Unknown),
        (start + 1, None, None, Unknown, Lost),
        (start + 1, None, Some(start), Unknown, AgentAway),
        (500, Some(400), None, Unknown, Alive),
        (1_000 + silent, Some(1_000), None, Alive, Alive),
        (1_001 + silent, Some(1_000), None, Alive, Lost),
        (1_001 + silent, Some(1_000), Some(2_000), Alive, AgentAway),
        (1_001 + silent, Some(1_000), Some(1_000), Alive, Lost),
        (1_000 + away, Some(1_000), Some(away), AgentAway, AgentAway),
        (1_001 + away, Some(1_000), Some(away), AgentAway, Lost),
        (9_000, Some(1_000), Some(8_900), Lost, Lost),
        (9_000, Some(8_900), None, Lost, Alive),
        (9_000, Some(8_900), None, AgentAway, Alive),
        (100, Some(9_000), None, Alive, Alive),
    ] {
        assert_eq!(decide(signals(now, beat, answer, current)), expected, "{now} {beat:?} {answer:?} {current:?}");
    }
}

#[test]
fn a_machine_is_probed_when_its_heartbeats_stop() {
    let base = signals(1_900, Some(1_000), None, Liveness::Alive);
    assert!(is_probe_due(base));
    assert!(!is_probe_due(Signals { now: Timestamp(101_899), ..base }));
    assert!(!is_probe_due(Signals { last_probe: Some(Timestamp(101_800)), ..base }));
    assert!(is_probe_due(Signals { last_probe: Some(Timestamp(101_400)), ..base }));
    assert!(!is_probe_due(Signals { current: Liveness::Lost, ..base }));
}

#[test]
fn the_checker_detects_each_kind_of_fault() {
    let mut sound = three_servers(
        "server s4 16G 4 disk=ssd\njob web 2 memory=4G per=1\njob db 1 group=g\njob dc 1 group=g avoid=x\njob x 1 on=s3\njob y 1\ncontainer c1 server=s1 port=80\nsettle",
    );
    assert_eq!(check(&sound.state), Vec::<String>::new());
    let plan = |world: &mut World, job: &str, change: &dyn Fn(&mut JobPlan)| {
        let mut plan = world.state.job_plans[job].as_ref().clone();
        change(&mut plan);
        world.state.job_plans.insert(name(job), Arc::new(plan));
    };
    let mut said = Vec::new();
    type Fault = Box<dyn Fn(&mut JobPlan)>;
    let changes: Vec<(&str, Fault)> = vec![
        ("web", Box::new(|plan| plan.placements[1].address = plan.placements[0].address)),
        ("web", Box::new(|plan| plan.placements[1].id = plan.placements[0].id)),
        ("web", Box::new(|plan| plan.placements[1].id.0 = 99)),
        ("web", Box::new(|plan| plan.placements[1].server = plan.placements[0].server.clone())),
        ("web", Box::new(|plan| plan.placements[1].server = name("s9"))),
        ("web", Box::new(|plan| plan.placements[1].address = "10.0.2.1".parse().unwrap())),
        ("web", Box::new(|plan| plan.placements[1].address = "10.0.2.255".parse().unwrap())),
        ("web", Box::new(|plan| plan.placements[1].revision = 7)),
        ("web", Box::new(|plan| plan.placements[1].slot = 3)),
        ("web", Box::new(|plan| plan.placements[1].slot = 1)),
        ("x", Box::new(|plan| plan.placements[0].server = name("s1"))),
    ];
    for (job, change) in changes {
        let mut faulty = sound.clone();
        plan(&mut faulty, job, change.as_ref());
        let found = check(&faulty.state);
        assert!(!found.is_empty(), "{}", faulty.show());
        said.extend(found);
    }
    let dc = sound.server_of("dc/1").unwrap();
    let more = [
        "deljob web".to_owned(),
        "scale web 1".to_owned(),
        "group y g".to_owned(),
        "job db 1 require=disk:hdd".to_owned(),
        format!("job x 1 avoid=dc on={dc}"),
    ];
    for commands in more {
        let mut faulty = sound.clone();
        faulty.run(&commands);
        if commands.starts_with("job x") {
            plan(&mut faulty, "x", &|plan| plan.placements[0].server = name(&dc));
        }
        said.extend(check(&faulty.state));
    }
    let facts = |world: &mut World| {
        let mut spec = world.state.servers["s2"].as_ref().clone();
        spec.facts.memory = api::Bytes(1 << 30);
        world.state.servers.insert(name("s2"), Arc::new(spec));
    };
    facts(&mut sound);
    said.extend(check(&sound.state));
    insta::assert_snapshot!(said.join("\n"), @r#"
    address 10.0.2.3 is both web's (2) and web's (3)
    address 10.0.2.3 of web is no instance's address in 10.0.3.0/24 of s3
    instance 2 is both web's and web's
    instance 63 of web is not below the next free number 8
    address 10.0.3.4 of web is no instance's address in 10.0.2.0/24 of s2
    2 of web are on s2: at most 1 may be
    instance 3 of web is on s9, which does not exist
    address 10.0.2.1 of web is no instance's address in 10.0.3.0/24 of s3
    address 10.0.2.255 of web is no instance's address in 10.0.3.0/24 of s3
    web/2 runs revision 7, which the job does not know
    web/3 shall run, and job web asks for 2
    web/1 is answered by two instances of one revision, and none of them is being replaced
    address 10.0.3.7 of x is no instance's address in 10.0.1.0/24 of s1
    x/1 is on s1, which was not asked for
    job web is gone, and 2 of its instances shall run
    web/2 shall run, and job web asks for 1
    y/1 of group g is on s1, and s4, where its group is, has room
    db/1 is on s4, which lacks label disk=hdd
    address 10.0.3.7 of x is no instance's address in 10.0.4.0/24 of s4
    dc avoids x, and both are on s4
    x avoids dc, and both are on s4
    s2 has 1G, and 4G are reserved on it
    "#);
}

#[test]
fn the_planner_requests_another_pass_when_a_deadline_is_pending() {
    let mut world = three_servers("job web 1\nsettle\nfail web/1");
    assert_eq!(world.step().requeue_after, Some(Span::millis(250)));
    assert_eq!(three_servers("job web 1\nsettle").step().requeue_after, None);
}
