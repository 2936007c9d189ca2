//! Tests of clusters whose servers have different CPU architectures.

use super::simulation::{World, name, world};
use crate::{check_platform, is_replicated, next_copy};
use api::{
    Bytes,
    image::ImageRecord,
    plan::RolloutState,
    spec::{ImageRef, PodTemplate},
};
use proptest::prelude::*;
use std::{collections::BTreeSet, sync::Arc};

/// Builds a cluster in which `x1` and `x2` are amd64, and `a1` and `a2` are arm64 and larger, so that every strategy would prefer
/// them. The image `intel` needs amd64, `ampere` needs arm64, and `any` specifies no architecture.
fn mixed_cluster() -> World {
    let mut world = world("server a1 64G 16\nserver x1 8G 4\nserver a2 64G 16\nserver x2 8G 4");
    for server in ["a1", "a2", "x1", "x2"] {
        let spec = Arc::make_mut(world.state.servers.get_mut(server).unwrap());
        spec.facts.arch = if server.starts_with('a') { "aarch64" } else { "x86_64" }.to_owned();
    }
    for (image, architecture) in [("intel", "amd64"), ("ampere", "arm64"), ("any", "")] {
        add_image(&mut world, image, &format!("sha256:{image}"), architecture);
    }
    world
}

/// Adds an image record with only the fields that earlier releases wrote.
fn add_image(world: &mut World, image: &str, digest: &str, architecture: &str) {
    let stored = serde_json::json!({
        "name": format!("{image}:latest"), "digest": digest, "size": Bytes(1 << 20), "created": world.now,
        "config": {"architecture": architecture},
    });
    let record: ImageRecord = api::json::from_value(stored).unwrap();
    world.state.images.insert(record.name.clone(), Arc::new(record));
}

/// Makes a server report these image digests, and enough free disk space for copies.
fn report_images(world: &mut World, server: &str, digests: &[&str]) {
    let report = Arc::make_mut(world.state.reports.get_mut(server).unwrap());
    report.images = digests.iter().map(|digest| (*digest).to_owned()).collect();
    report.usage.disk_free = Bytes(100 << 30);
}

fn servers_of(world: &World, job: &str) -> BTreeSet<String> {
    world.plan(job).placements.iter().map(|placement| placement.server.to_string()).collect()
}

fn set(servers: &str) -> BTreeSet<String> {
    servers.split_whitespace().map(str::to_owned).collect()
}

fn template(world: &World, job: &str) -> PodTemplate {
    world.state.jobs[job].template.as_ref().clone()
}

#[test]
fn each_image_goes_to_the_servers_that_run_it() {
    let mut world = mixed_cluster();
    world.run("job x 4 image=intel\njob a 4 image=ampere\njob free 4 image=any strategy=spread\nsettle");
    assert_eq!(servers_of(&world, "x"), set("x1 x2"));
    assert_eq!(servers_of(&world, "a"), set("a1 a2"));
    assert_eq!(servers_of(&world, "free"), set("a1 a2 x1 x2"));
}

#[test]
fn why_names_the_image_and_both_architectures() {
    let mut world = mixed_cluster();
    world.run("container c image=intel server=a2\njob web 1 image=intel\nsettle\nlose x1\nlose x2\nsettle");
    let why = world.why("c");
    assert!(why.contains("1: image intel is for amd64, not for arm64"), "{why}");
    assert!(why.ends_with("fix: use a server for amd64, or pull, import or build the image with --server a2"), "{why}");
    world.run("scale web 2\nsettle");
    let why = world.why("web/2");
    assert!(why.contains("2 servers: image intel is for amd64, not for arm64; 2: lost"), "{why}");
}

#[test]
fn a_group_goes_where_all_its_images_run() {
    let mut world = mixed_cluster();
    world.run("job first 1 image=any group=g memory=2G\njob second 1 image=intel group=g\nsettle");
    assert_eq!((servers_of(&world, "first"), servers_of(&world, "second")), (set("x1"), set("x1")));
}

#[test]
fn an_upgrade_to_another_architecture_moves_the_instances_unless_they_have_data() {
    let mut world = mixed_cluster();
    world.run("job web 2 image=intel\njob db 1 image=intel volume=data\nsettle");
    let before = world.plan("db").placements.clone();
    world.run("upgrade web image=ampere\nupgrade db image=ampere volume=data\nsettle\ntick 1h\nsettle");
    assert_eq!((servers_of(&world, "web"), world.ready_count("web")), (set("a1 a2"), 2));
    assert_eq!((&world.plan("db").placements, world.rollout("db")), (&before, Some(RolloutState::RolledBack)));
}

#[test]
fn a_pinned_digest_keeps_its_architecture_after_the_tag_has_moved() {
    let mut world = mixed_cluster();
    world.run("job web 0 image=intel\nsettle");
    let spec = Arc::make_mut(world.state.jobs.get_mut("web").unwrap());
    Arc::make_mut(&mut spec.template).containers[0].image.digest = Some("sha256:intel".to_owned());
    add_image(&mut world, "intel", "sha256:newer", "arm64");
    report_images(&mut world, "x2", &["sha256:intel"]);
    world.run("scale web 4");
    let planned = crate::apply(&world.state, &crate::propose(&world.state, world.now, 0));
    let servers: BTreeSet<String> = planned.job_plans["web"].placements.iter().map(|one| one.server.to_string()).collect();
    assert_eq!(servers, set("x1 x2"));
}

#[test]
fn a_change_is_refused_when_no_allowed_server_runs_all_images() {
    let mut world = mixed_cluster();
    world.run("job web 1 image=intel");
    let mut template = template(&world, "web");
    let check = |template: &PodTemplate, servers: &[&str]| {
        let servers: Vec<_> = servers.iter().map(|server| name(server)).collect();
        check_platform(&world.state, template, &servers).map_err(|error| error.message)
    };
    assert_eq!((check(&template, &[]), check(&template, &["a1", "x2"])), (Ok(()), Ok(())));
    assert_eq!(check(&template, &["a2"]).unwrap_err(), "server a2 cannot run it: image intel is for amd64, not for arm64");
    let mut sidecar = template.containers[0].clone();
    sidecar.image = ImageRef { name: "ampere".to_owned(), digest: None };
    template.containers.push(sidecar);
    assert!(check(&template, &[]).is_err());
}

#[test]
fn images_are_copied_only_to_servers_that_run_them() {
    let mut world = mixed_cluster();
    world.run("settle");
    for (server, images) in [("x1", &["sha256:intel"][..]), ("x2", &[]), ("a1", &[]), ("a2", &[])] {
        report_images(&mut world, server, images);
    }
    assert_eq!(next_copy(&world.state, &BTreeSet::new()).unwrap().server, name("x2"));
    report_images(&mut world, "x2", &["sha256:intel"]);
    assert_eq!(next_copy(&world.state, &BTreeSet::new()), None);
    assert!(is_replicated(&world.state, &world.state.images["intel:latest"]));
}

#[test]
fn a_volume_is_replicated_first_to_where_its_users_can_run() {
    let mut world = mixed_cluster();
    world.run("container db image=intel volume=data server=x1\nsettle");
    let volume = api::volume::Volume { name: "data".to_owned(), holder: Some(name("x1")), ..Default::default() };
    assert_eq!(crate::storage::volume::copy_servers(&world.state, &volume), [&name("x2"), &name("a2"), &name("a1")]);
}

fn command() -> impl Strategy<Value = String> {
    let server = || prop::sample::select(&["a1", "a2", "x1", "x2"][..]);
    prop_oneof![
        (prop::sample::select(&["lose", "back", "drain", "undrain", "away"][..]), server())
            .prop_map(|(verb, server)| format!("{verb} {server}")),
        (0..12u32).prop_map(|count| format!("scale web {count}")),
        (1..6u32).prop_map(|memory| format!("upgrade web image=intel memory={memory}G")),
        Just("tick 10m".to_owned()),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn an_amd64_image_is_never_placed_on_an_arm64_server(
        options in prop::sample::select(&["", "strategy=spread", "strategy=binpack", "group=g", "per=1", "on=a1,x2"][..]),
        commands in prop::collection::vec(command(), 0..12),
    ) {
        let mut world = mixed_cluster();
        world.run(&format!("job web 3 image=intel memory=1G {options}\ncontainer lone image=intel\nsettle"));
        prop_assert!(world.ready_count("web") > 0);
        for command in commands {
            for step in [command.as_str(), "look", "look", "tick 2s", "look"] {
                world.run(step);
                let lone = &world.state.container_plans["lone"].placement;
                for placement in world.plan("web").placements.iter().chain(lone) {
                    prop_assert!(placement.server.as_str().starts_with('x'), "{}", world.show());
                }
            }
        }
    }
}
