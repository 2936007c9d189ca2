//! Tests which projects' addresses a server gets. Every pass also compares the deltas with assignments from scratch.

use super::simulation::{World, name, world};
use crate::planner::assignment::assignment;
use api::project::{InboundRule, Project, ProjectId, ProjectSettings};
use std::sync::Arc;

fn set_project(world: &mut World, id: ProjectId, admitted: &[ProjectId]) {
    let inbound = admitted.iter().map(|from| InboundRule { from: *from, port: None, protocol: Default::default() }).collect();
    let settings = ProjectSettings { inbound, ..Default::default() };
    let project = Project { name: name(&format!("p{id}")), id, created: world.now, settings, deleting: false };
    world.state.projects.insert(Arc::new(project));
    world.run("look");
}

/// Returns the projects of which a server knows addresses.
fn known(world: &World, server: &str) -> Vec<ProjectId> {
    let projects = assignment(&world.state, &name(server)).unwrap().network.projects;
    projects.iter().filter(|(_, own)| !own.addresses.is_empty()).map(|(id, _)| *id).collect()
}

#[test]
fn a_server_knows_its_own_projects_and_their_partners() {
    let mut world = world("server s1 4G 4\nserver s2 4G 4\nserver s3 4G 4\nsettle");
    assert!(assignment(&world.state, &name("s1")).unwrap().network.projects.is_empty());
    let [one, two] = [1, 2].map(|number| ProjectId::from_random([0, 0, number]));
    set_project(&mut world, one, &[]);
    set_project(&mut world, two, &[]);
    world.run("container 0p000001--a server=s1\ncontainer 0p000002--a server=s2\ncontainer a server=s3\nsettle");
    let all = |world: &World| ["s1", "s2", "s3"].map(|server| known(world, server));
    assert_eq!(all(&world), [vec![one], vec![two], vec![]]);

    set_project(&mut world, one, &[two]);
    assert_eq!(all(&world), [vec![one, two], vec![one, two], vec![]]);

    set_project(&mut world, one, &[ProjectId::DEFAULT]);
    assert_eq!(known(&world, "s1"), [one]);
    set_project(&mut world, ProjectId::DEFAULT, &[two]);
    assert_eq!(known(&world, "s1"), [one, two], "two must not pass for the default project");

    world.run("rm 0p000002--a\nsettle");
    assert_eq!(all(&world), [vec![one], vec![], vec![]]);
}

#[test]
fn a_server_that_cannot_isolate_runs_only_the_default_project() {
    let mut world = world("server s1 4G 4");
    Arc::make_mut(world.state.servers.get_mut("s1").unwrap()).facts.features.clear();
    world.run("container 0p000001--a\ncontainer a\nsettle");
    assert_eq!(assignment(&world.state, &name("s1")).unwrap().pods.len(), 1);
    assert!(world.why("0p000001--a").contains("cannot isolate projects"));
}
