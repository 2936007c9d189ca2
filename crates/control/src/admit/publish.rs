//! Publishing a port of what is there already, or publishing it no longer. Nothing is started anew for that.

use api::{
    Error, Name, Result, Snapshot,
    spec::{ContainerSpec, JobSpec, PodTemplate, PublishedPort},
    validate,
};
use plan::Reach;
use std::sync::Arc;

/// What is asked for.
#[derive(Clone, Copy, Debug)]
pub struct Wish {
    /// The port.
    pub port: PublishedPort,
    /// Publish it no longer.
    pub remove: bool,
}

impl Wish {
    /// Adds the port or range to these, or takes it out. Taking out a part of a range leaves the rest.
    pub fn apply(self, ports: &mut Vec<PublishedPort>) {
        let Self { port, remove } = self;
        if remove {
            *ports = ports.iter().flat_map(|other| other.without(port.host_ports())).collect();
            return;
        }
        let is_published =
            |one: PublishedPort| ports.iter().any(|other| other.for_container_port(one.container, one.protocol) == Some(one));
        if !port.singles().all(is_published) {
            ports.push(port);
        }
    }

    fn applied(self, template: &PodTemplate) -> PodTemplate {
        let mut fresh = template.clone();
        self.apply(&mut fresh.publish);
        fresh
    }

    /// The template as wished for, if that can be.
    fn checked(self, snapshot: &Snapshot, template: &PodTemplate, who: &Name, reach: Reach<'_>) -> Result<Arc<PodTemplate>> {
        let fresh = self.applied(template);
        if fresh.publish == template.publish {
            return match self.remove {
                true => Err(Error::not_found(format!("{} does not lead to {who}", self.port.host_ports().describe()))),
                false => Ok(Arc::new(fresh)),
            };
        }
        validate::check(api::spec::port_complaints(&fresh.publish))?;
        if !self.remove {
            validate::check(validate::pod(&fresh))?;
            let in_use = plan::ports_in_use(snapshot, &[self.port], reach).into_iter();
            if let Some(first) = in_use.chain(plan::port_conflicts(snapshot, &fresh, who, reach)).next() {
                return Err(Error::conflict(first));
            }
        }
        Ok(Arc::new(fresh))
    }
}

/// The container with the port, or without it.
pub fn container(snapshot: &Snapshot, spec: &ContainerSpec, wish: Wish) -> Result<ContainerSpec> {
    let plan = snapshot.container_plans.get(&spec.name);
    let at = plan.and_then(|plan| plan.placement.as_ref()).map(|placement| &placement.server);
    let template = wish.checked(snapshot, &spec.template, &spec.name, Reach::On(at))?;
    Ok(ContainerSpec { template, ..spec.clone() })
}

/// The job with the port, or without it. That is no new revision, and holds for all earlier ones: whoever goes back to one wants its
/// program back, and not a port that was closed since.
pub fn job(snapshot: &Snapshot, spec: &JobSpec, wish: Wish) -> Result<JobSpec> {
    let template = wish.checked(snapshot, &spec.template, &spec.name, Reach::Everywhere)?;
    let mut fresh = JobSpec { template, ..spec.clone() };
    for past in &mut fresh.history {
        past.template = Arc::new(wish.applied(&past.template));
    }
    Ok(fresh)
}
