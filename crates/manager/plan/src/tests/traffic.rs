//! Tests of what load balancers and sites do for jobs with an autoscaling rule: counting requests, and holding connections.

use super::{
    proxy_instances::{put, run},
    simulation::{World, name, world},
};
use crate::traffic::{assigned_holders, check_rule, counting_proxies, guard::web_servers, sleep_obstacle, waiting};
use api::{
    Span,
    assignment::{ProjectedText, holders::SECTION},
    plan::Wanted,
    report::SectionReport,
    resource::{Autoscaler, Kind, Record, Spec, vservice::JOB_LABEL},
    spec::Guard,
};
use serde_json::{Value, json};
use std::sync::Arc;

const SLEEPS: Autoscaler = Autoscaler { zero_after: Some(Span::seconds(60)), ..Autoscaler::new(1, 5) };
const COUNTS: Autoscaler = Autoscaler { requests: Some(10), ..Autoscaler::new(1, 5) };
const GUARD: Guard = Guard { time: Span::seconds(20), share: 10 };

fn cluster() -> World {
    world("server s1 8G 4\nserver s2 8G 4\nserver s3 8G 4\njob web 1 on=s3\njob api 1 on=s3")
}

fn set_rule(world: &mut World, job: &str, rule: Autoscaler) {
    let (created, spec) = (world.now, Spec::Autoscaler(rule));
    let record =
        Record { name: name(job), generation: 1, created, changed: created, spec, image_changed: None, history: Vec::new() };
    world.state.records.insert(Arc::new(record));
    run(world, "");
}

/// Sets the balancer `lb` to a HAProxy on `s1` in front of `web`, with some of its fields replaced.
fn set_balancer(world: &mut World, fields: &Value) {
    let mut spec = json!({"servers": ["s1"], "port": 80, "image": {"name": "haproxy"}, "backends": ["job:web"]});
    spec.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    put(world, "lb", "lb", spec).unwrap();
}

fn set_sites(world: &mut World, sites: &Value) {
    put(world, "webserver", "ws", json!({"server": "s2", "image": {"name": "nginx"}, "sites": sites})).unwrap();
}

/// Returns the lines of a generated file that contain one of `words`.
fn lines(world: &World, file: &str, words: &[&str]) -> String {
    let (ProjectedText::Plain(text) | ProjectedText::Sealed(text)) =
        &world.state.rendered[format!("folder/{file}").as_str()].text;
    let found = text.lines().map(str::trim).filter(|line| words.iter().any(|word| line.contains(word)));
    found.collect::<Vec<_>>().join("\n")
}

#[test]
fn proxies_do_not_change_for_a_rule_that_needs_nothing_from_them() {
    let world = &mut cluster();
    set_balancer(world, &json!({}));
    set_sites(world, &json!({"a.example": {"backend": "web:80"}}));
    let before = world.state.rendered.clone();
    set_rule(world, "web", Autoscaler { cpu: Some(50), ..Autoscaler::new(1, 5) });
    set_rule(world, "api", SLEEPS);
    assert!(world.state.rendered == before);
    assert!(crate::assignments(&world.state).values().all(|assignment| assignment.sections.is_empty()));
    assert!(counting_proxies(&world.state, &[name("web")]).is_empty());
}

#[test]
fn the_holder_replaces_the_instances_of_a_sleeping_job() {
    let world = &mut cluster();
    set_balancer(world, &json!({"backends": ["job:web=3", "job:api"], "proxy_protocol": true}));
    set_sites(world, &json!({"a.example": {"backend": "job:web", "paths": {"/api": "job:api"}}}));
    set_rule(world, "web", SLEEPS);
    let mut text = String::new();
    for script in ["scale web 1", "scale web 0", "stop web"] {
        run(world, script);
        let haproxy = lines(world, "lb/haproxy.cfg", &[" weight "]);
        let nginx = lines(world, "ws/backends.table", &[""]);
        text += &format!("# {script}\n{haproxy}\n\n{nginx}\n\n");
    }
    insta::assert_snapshot!(text);
}

#[test]
fn instances_that_come_and_go_change_only_the_table_of_a_web_server() {
    let world = &mut cluster();
    set_sites(world, &json!({"a.example": {"backend": "job:web", "paths": {"/api": "api:80"}}}));
    let front = lines(world, "ws/lua.conf", &[""]);
    set_rule(world, "web", SLEEPS);
    let mut routes = std::collections::BTreeSet::new();
    for script in ["scale web 1", "scale web 3", "scale web 0", "stop api", "stop web"] {
        run(world, script);
        assert_eq!(lines(world, "ws/lua.conf", &[""]), front, "{script}");
        assert!(routes.insert(lines(world, "ws/backends.table", &[""])), "{script}");
    }
}

/// The backends that lead to the service or the virtual service of [`site_for`].
const SERVICES: [&str; 3] = ["service:shop", "shop.consul:80", "vservice::shop:80"];

/// Returns a cluster with a site, in which `jobs` offer the service `shop` and are selected by the virtual service `shop`.
fn site_for(backend: &str, jobs: &[&str]) -> World {
    let mut world = cluster();
    for job in jobs {
        world.change(job, |spec| spec.offers = api::json::from_value(json!({"services": {"shop": {"port": 80}}})).unwrap());
    }
    let service = json!({"selector": [{"key": JOB_LABEL, "values": jobs}], "ports": [{"port": 80}]});
    put(&mut world, "vservice", "shop", service).unwrap();
    set_sites(&mut world, &json!({"a.example": {"backend": backend}}));
    world
}

/// Upgrades `web` behind a site. Returns the table and the configuration without Lua after each step.
fn files_during_upgrade(mut world: World, guard: Option<Guard>) -> Vec<(String, String)> {
    let world = &mut world;
    let front = lines(world, "ws/lua.conf", &[""]);
    world.change("web", |job| job.update.guard = guard);
    world.run("upgrade web image=web:2");
    let mut all = Vec::new();
    for _ in 0..60 {
        world.run("look\ntick 1s");
        crate::expand(&mut world.state);
        assert_eq!(lines(world, "ws/lua.conf", &[""]), front);
        all.push((lines(world, "ws/backends.table", &[""]), lines(world, "ws/plain.conf", &[""])));
    }
    all
}

#[test]
fn a_replaced_version_serves_assets_and_the_cookie_lasts_for_the_deployment() {
    let all = files_during_upgrade(site_for("job:web", &["web"]), None);
    let (first, last) = (&all[0], &all[all.len() - 1]);
    assert!(first.0.contains(" roost_") && !first.0.contains(",former,"), "{}", first.0);
    let (table, plain) = all.iter().find(|(table, _)| table.contains(",former,")).unwrap();
    assert_eq!(table.matches(",direct,").count(), 1);
    assert!(plain.contains(" backup;") && plain.contains(" http_404;") && plain.contains("(?=.*text/html)"), "{plain}");
    assert!(!last.0.contains("roost_") && !last.1.contains("Set-Cookie"), "{}", last.0);
}

#[test]
fn a_trial_counts_both_versions_and_ties_every_visitor_to_one() {
    for backend in SERVICES.into_iter().chain(["job:web"]) {
        let world = site_for(backend, &["web"]);
        assert_eq!(["web", "api"].map(|job| web_servers(&world.state, &name(job)).len()), [1, 0], "{backend}");
        let all = files_during_upgrade(world, Some(GUARD));
        let (table, plain) = all.iter().find(|(table, _)| table.contains("requests.guard-")).unwrap();
        assert!(table.contains(",255,direct,") && table.contains(",29,direct,"), "{table}");
        assert_eq!(plain.matches("SameSite=Lax").count(), 2, "{plain}");
        assert!(!plain.contains("text/html") && plain.contains("log_format counter"), "{plain}");
        assert!(all[0].0.contains(" roost_") && !all[all.len() - 1].0.contains("roost_"), "{backend}");
    }
}

#[test]
fn a_draining_version_serves_assets_behind_a_service() {
    for backend in SERVICES {
        let world = &mut site_for(backend, &["web"]);
        world.run("upgrade web image=web:2");
        let mut reports = world.state.reports.clone();
        for _ in 0..60 {
            if world.plan("web").placements.iter().all(|one| one.wanted == Wanted::Run) {
                reports = world.state.reports.clone();
                world.run("tick 1s\nlook");
            }
        }
        // The simulated agent stops a draining instance at once, but a real one waits for its withdrawal.
        for report in reports.values() {
            world.state.record_report(Arc::clone(report));
        }
        crate::expand(&mut world.state);
        let table = lines(world, "ws/backends.table", &[""]);
        assert_eq!([",direct,", ",former,"].map(|role| table.matches(role).count()), [1, 1], "{backend}: {table}");
        assert_eq!(crate::withdrawals(&world.state, &Default::default())[0].delay, Span::seconds(3), "{backend}");
    }
}

#[test]
fn two_jobs_behind_one_service_are_two_versions_and_a_trial_divides_only_its_own_share() {
    for backend in SERVICES {
        let world = site_for(backend, &["web", "api"]);
        let pool = crate::resource::proxy::backends::Resolver::new(&world.state).site_pool(&backend.parse().unwrap());
        let [one, other] = [0, 1].map(|position| pool[position].version.unwrap());
        assert!(one.job == other.job && one.id != other.id && pool.iter().all(|member| member.weight == 1), "{pool:?}");

        let all = files_during_upgrade(world, Some(GUARD));
        let (table, _) = all.iter().find(|(table, _)| table.contains("requests.guard-")).unwrap();
        for (weight, is_counted) in [(",255,direct,", false), (",230,direct,", true), (",26,direct,", true)] {
            let member = table.split(' ').find(|field| field.contains(weight));
            assert_eq!(member.map(|field| field.contains("guard-")), Some(is_counted), "{backend}: {table}");
        }
    }
}

#[test]
fn an_nginx_balancer_counts_each_job_by_the_address_that_answered() {
    let world = &mut cluster();
    let backends = ["job:web", "job:api", "192.0.2.9:80"];
    set_balancer(world, &json!({"engine": "nginx", "url": "a.example", "mode": "ip_hash", "backends": backends}));
    set_rule(world, "web", SLEEPS);
    set_rule(world, "api", COUNTS);
    insta::assert_snapshot!(lines(world, "lb/nginx.conf", &[" weight=", "counte", "(?:^| )"]));
}

#[test]
fn each_proxy_gets_one_holder_for_each_port_of_a_job() {
    let world = &mut cluster();
    set_balancer(world, &json!({"protocol": "tcp", "backends": ["web:80"]}));
    let sites = json!({"a.example": {"backend": "web:80", "paths": {"/b": "web:81"}}, "b.example": {"backend": "job:web:80"}});
    set_sites(world, &sites);
    set_rule(world, "web", SLEEPS);
    let [tcp, http, none] = ["s1", "s2", "s3"].map(|server| assigned_holders(&world.state, &name(server)));
    assert_eq!((tcp.len(), http.len(), none.len()), (1, 2, 0));
    assert!(!tcp[0].http && http.iter().all(|holder| holder.http));
    assert_eq!(tcp[0].targets, [std::net::SocketAddrV4::new(world.plan("web").placements[0].address, 80)]);
    assert!(lines(world, "lb/haproxy.cfg", &["backup"]).contains(&tcp[0].listen.to_string()));

    set_sites(world, &json!({"a.example": {"backend": "api:80"}}));
    set_rule(world, "api", SLEEPS);
    run(world, "scale web 0");
    let asleep = assigned_holders(&world.state, &name("s1"));
    assert_eq!((asleep[0].listen, asleep[0].targets.len()), (tcp[0].listen, 0), "other holders do not move it");
}

#[test]
fn a_balancer_that_may_move_has_its_holder_where_it_runs() {
    let world = &mut cluster();
    set_balancer(world, &json!({"servers": []}));
    set_rule(world, "web", SLEEPS);
    let proxy = &world.plan("lb").placements[0];
    assert_eq!(assigned_holders(&world.state, &proxy.server)[0].proxy, proxy.id);
}

#[test]
fn a_rule_that_cannot_work_is_refused_with_the_reason() {
    let vip = json!({"servers": ["s1", "s2"], "address": "192.168.1.100", "password": {}, "image": {"name": "k"}});
    let probed = json!({"protocol": "tcp", "servers": ["s1", "s2"], "vip": vip, "publish": [{"host": 80, "container": 80}]});
    for (fields, can_count, obstacle) in [
        (json!({}), true, ""),
        (json!({"backends": ["job:api"]}), false, "no request could wake it"),
        (json!({"engine": "l4", "protocol": "tcp", "image": null}), false, "load balancer lb runs in the kernel"),
        (json!({"http": {"idle_timeout": 30_000}}), true, "set its --idle-timeout to at least 60s"),
        (json!({"backends": ["https://web:443"]}), true, "set its --connect-timeout to 60s"),
        (json!({"backends": ["https://web:443"], "http": {"connect_timeout": 60_000}}), true, ""),
        (json!({"backends": ["grpc://web:80"]}), true, "set its --connect-timeout to 60s"),
        (json!({"backends": ["job:web", "service:shop"]}), true, "through the service shop"),
        (probed, true, "checks of its floating IP"),
    ] {
        let (world, web) = (&mut cluster(), name("web"));
        let offers = api::json::from_value(json!({"services": {"shop": {"port": 80}}})).unwrap();
        Arc::make_mut(world.state.jobs.get_mut("web").unwrap()).offers = offers;
        set_balancer(world, &fields);
        assert_eq!(check_rule(&world.state, &web, &COUNTS).is_empty(), can_count, "{fields}");
        let reasons = check_rule(&world.state, &web, &SLEEPS).concat();
        assert!(reasons.contains(obstacle) && reasons.is_empty() == obstacle.is_empty(), "{fields}: {reasons}");
        assert!(check_rule(&world.state, &web, &Autoscaler::new(1, 5)).is_empty());
    }
}

#[test]
fn a_job_must_not_sleep_once_its_last_proxy_is_gone() {
    let (world, web) = (&mut cluster(), name("web"));
    set_sites(world, &json!({"a.example": {"backend": "web:80"}}));
    set_rule(world, "web", SLEEPS);
    assert_eq!(sleep_obstacle(&world.state, &web), None);
    world.state.records.remove(Kind::Webserver, &name("ws"));
    assert!(sleep_obstacle(&world.state, &web).unwrap().contains("no request could wake it"));
}

#[test]
fn a_lost_server_has_no_counters_and_no_waiting_connections() {
    let (world, web) = (&mut cluster(), name("web"));
    set_balancer(world, &json!({"backends": ["job:web", "job:api"]}));
    set_sites(world, &json!({"a.example": {"backend": "web:80"}}));
    set_rule(world, "web", COUNTS);
    for (server, count) in [("s1", 2), ("s2", 5)] {
        let section = SectionReport { applied: 1, observed: json!({"web": count, "api": 1}) };
        Arc::make_mut(world.state.reports.get_mut(server).unwrap()).sections.insert(SECTION.to_owned(), section);
    }
    let counters = |world: &World| -> Vec<String> {
        let proxies = counting_proxies(&world.state, &[name("web")]).into_values().flatten();
        proxies.flat_map(|proxy| proxy.counters).collect()
    };
    let instance = format!("{}:80", world.plan("web").placements[0].address);
    assert_eq!((counters(world), waiting(&world.state, &web)), (vec![instance.clone(), "web".to_owned()], 7));
    world.run("lose s2");
    assert_eq!((counters(world), waiting(&world.state, &web)), (vec![instance], 2));
}
