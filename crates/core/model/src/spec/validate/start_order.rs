//! Validates the start order of a pod's containers.

use crate::{
    primitives::name::Name,
    spec::{Condition, ContainerKind, ContainerTemplate, OnChange, PodTemplate, StartDependency},
};
use std::collections::BTreeSet;

/// Returns the validation errors of the start-up dependencies within a pod.
pub fn validate(template: &PodTemplate) -> Vec<String> {
    let containers = &template.containers;
    let awaited = containers
        .iter()
        .flat_map(|container| container.after.iter().map(|after| validate_dependency(template, container, after)));
    containers
        .iter()
        .filter_map(|one| validate_run_to_completion(template, one))
        .chain(awaited.flatten())
        .chain(find_cycle(containers))
        .collect()
}

/// Returns an error message if a container that must run to completion has a setting that only suits a long-running one.
fn validate_run_to_completion(template: &PodTemplate, container: &ContainerTemplate) -> Option<String> {
    let (name, init) = (&container.name, container.init_container);
    let checked = container.health.as_ref().is_some_and(|check| check.probe != crate::spec::Probe::Off);
    let probed = checked || container.probes.all().next().is_some();
    let wrong = [
        (container.kind == ContainerKind::System, "is a system container, which does not run to completion"),
        (probed, "has health checks or probes"),
        (container.on_change != OnChange::Nothing, "is to be notified of changed files"),
        (container.foreground.is_some(), "is to run in the foreground"),
        (init && !container.after.is_empty(), "is to wait for others"),
    ];
    let (_, why) = wrong.into_iter().find(|(wrong, _)| *wrong).filter(|_| template.ends_early(container))?;
    Some(if init {
        format!("init container {name} {why}: an init container runs to its end before the others start")
    } else {
        format!("container {name} {why}: other containers of the pod wait for it to complete")
    })
}

/// Returns an error message if one container's dependency on another is invalid.
fn validate_dependency(template: &PodTemplate, container: &ContainerTemplate, after: &StartDependency) -> Option<String> {
    let (name, other) = (&container.name, &after.name);
    if name == other {
        return Some(format!("container {name} waits for itself: leave that out"));
    }
    match template.containers.iter().position(|one| one.name == *other) {
        None => Some(format!("container {name} waits for {other}, which the pod does not have: name another of its containers")),
        Some(0) if after.is == Condition::Completed => Some(format!(
            "container {name} waits for the end of {other}, with which the pod ends: put {other} behind another container"
        )),
        Some(index) if template.containers[index].init_container && !container.init_container => {
            Some(format!("container {name} waits for init container {other}, which every container does already: leave that out"))
        }
        Some(_) => None,
    }
}

/// Returns an error message if containers depend on each other in a cycle, so that none would start.
fn find_cycle(containers: &[ContainerTemplate]) -> Option<String> {
    let waits = |one: &ContainerTemplate, other: &Name| one.name != *other && one.after.iter().any(|after| after.name == *other);
    let mut left: BTreeSet<&Name> = containers.iter().map(|container| &container.name).collect();
    // Repeatedly drop the containers that have no remaining dependency or no remaining dependant, because they cannot be in a
    // cycle.
    for _ in containers {
        let within: Vec<_> = containers.iter().filter(|one| left.contains(&one.name)).collect();
        let is_between = |one: &&&ContainerTemplate| {
            within.iter().any(|other| waits(one, &other.name)) && within.iter().any(|other| waits(other, &one.name))
        };
        left = within.iter().filter(is_between).map(|one| &one.name).collect();
    }
    let names: Vec<&str> = left.into_iter().map(Name::as_str).collect();
    (!names.is_empty())
        .then(|| format!("containers {} wait for each other, so none could start: remove one dependency", names.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        primitives::quantity::Span,
        spec::{HealthCheck, ImageRef, Probe},
    };

    /// Builds a pod from entries such as `web:db=healthy,cache=started`: a container and its dependencies.
    fn pod(text: &[&str]) -> PodTemplate {
        let name = |text: &str| Name::parse("container", text).unwrap();
        let after = |text: &str| {
            let (other, is) = text.split_once('=').unwrap();
            StartDependency { name: name(other), is: crate::json::from_value(serde_json::Value::from(is)).unwrap() }
        };
        let container = |text: &&str| {
            let (own, others) = text.split_once(':').unwrap_or((text, ""));
            let image = ImageRef { name: "tiny".to_owned(), digest: None };
            let after = others.split(',').filter(|other| !other.is_empty()).map(after).collect();
            ContainerTemplate { after, ..ContainerTemplate::new(name(own), image) }
        };
        let containers: Vec<_> = text.iter().map(container).collect();
        PodTemplate { containers: containers.clone(), ..PodTemplate::new(containers[0].clone()) }
    }

    #[test]
    fn a_satisfiable_start_order_is_valid() {
        let none: [&str; 0] = [];
        assert_eq!(validate(&pod(&["web:db=healthy,load=completed", "db", "load:db=started", "side:web=started"])), none);
    }

    #[test]
    fn all_dependency_errors_are_reported_at_once() {
        let text =
            ["a:a=started,x=healthy", "b:c=healthy,a=completed", "c:d=started", "d:b=started", "e:d=started", "i", "f:i=started"];
        let mut template = pod(&text);
        template.containers[5].init_container = true;
        assert_eq!(
            validate(&template),
            [
                "container a waits for itself: leave that out",
                "container a waits for x, which the pod does not have: name another of its containers",
                "container b waits for the end of a, with which the pod ends: put a behind another container",
                "container f waits for init container i, which every container does already: leave that out",
                "containers b, c, d wait for each other, so none could start: remove one dependency",
            ]
        );
    }

    #[test]
    fn a_container_that_must_complete_cannot_have_checks() {
        let mut template = pod(&["web:load=completed", "load"]);
        template.containers[1].health = Some(HealthCheck::new(Probe::Tcp(80)));
        let said = "container load has health checks or probes: other containers of the pod wait for it to complete";
        assert_eq!(validate(&template), [said]);
        template.containers[0].after[0].is = Condition::Healthy;
        assert!(validate(&template).is_empty());
    }

    #[test]
    fn start_allowances_add_up_along_dependencies() {
        let mut template = pod(&["web:db=healthy", "db:key=healthy", "key", "side"]);
        for (container, seconds) in template.containers.iter_mut().zip([1, 20, 300, 310]) {
            container.health = Some(HealthCheck { start_period: Span::seconds(seconds), ..HealthCheck::new(Probe::Tcp(80)) });
        }
        assert_eq!(template.start_allowance(), Span::seconds(321));
    }
}
