//! Publishing a port of what is there already, or publishing it no longer. Nothing is started anew for that.

use api::{
    ClusterState, Error, Name, Result,
    spec::{ContainerSpec, JobSpec, PodTemplate, PublishedPort, validate},
};
use plan::PortScope;
use std::sync::Arc;

/// What is asked for.
#[derive(Clone, Copy, Debug)]
pub struct Request {
    /// The port.
    pub port: PublishedPort,
    /// Publish it no longer.
    pub remove: bool,
}

impl Request {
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

    fn applied_to(self, template: &PodTemplate) -> PodTemplate {
        let mut fresh = template.clone();
        self.apply(&mut fresh.publish);
        fresh
    }

    /// The template as wished for, if that can be.
    fn admit(self, state: &ClusterState, template: &PodTemplate, owner: &Name, reach: PortScope<'_>) -> Result<Arc<PodTemplate>> {
        let fresh = self.applied_to(template);
        if fresh.publish == template.publish {
            return match self.remove {
                true => Err(Error::not_found(format!("{} does not lead to {owner}", self.port.host_ports().describe()))),
                false => Ok(Arc::new(fresh)),
            };
        }
        validate::check(api::spec::validate_ports(&fresh.publish))?;
        if !self.remove {
            validate::check(validate::pod(&fresh))?;
            let in_use = plan::ports_in_use(state, &[self.port], reach).into_iter();
            if let Some(first) = in_use.chain(plan::port_conflicts(state, &fresh, owner, reach)).next() {
                return Err(Error::conflict(first));
            }
        }
        Ok(Arc::new(fresh))
    }
}

/// The container with the port, or without it.
pub fn container(state: &ClusterState, spec: &ContainerSpec, request: Request) -> Result<ContainerSpec> {
    let plan = state.container_plans.get(&spec.name);
    let at = plan.and_then(|plan| plan.placement.as_ref()).map(|placement| &placement.server);
    let template = request.admit(state, &spec.template, &spec.name, PortScope::On(at))?;
    Ok(ContainerSpec { template, ..spec.clone() })
}

/// The job with the port, or without it. That is no new revision, and holds for all earlier ones: whoever goes back to one wants its
/// program back, and not a port that was closed since.
pub fn job(state: &ClusterState, spec: &JobSpec, request: Request) -> Result<JobSpec> {
    let template = request.admit(state, &spec.template, &spec.name, PortScope::Everywhere)?;
    let mut fresh = JobSpec { template, ..spec.clone() };
    for past in &mut fresh.history {
        past.template = Arc::new(request.applied_to(&past.template));
    }
    Ok(fresh)
}
