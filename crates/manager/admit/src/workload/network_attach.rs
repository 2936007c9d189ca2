//! Admission of requests that attach an existing container or job to a network, or detach it. Neither causes a restart.

use api::{
    ClusterState, Error, Kind, Result,
    plan::Owner,
    resource::network::DEFAULT,
    spec::{Attachment, ContainerSpec, JobSpec, PodTemplate, Power},
};
use std::sync::Arc;

/// A request to join or leave a network.
#[derive(Clone, Debug)]
pub struct Request {
    /// The network, with the requested address and aliases in it.
    pub attachment: Attachment,
    /// Whether to leave the network instead of joining it.
    pub leave: bool,
}

impl Request {
    fn applied_to(&self, template: &PodTemplate) -> PodTemplate {
        let mut fresh = template.clone();
        let network = &self.attachment.network;
        if self.leave {
            fresh.attachments.retain(|other| other.network != *network);
        } else if !fresh.attachments.iter().any(|other| other.network == *network) {
            fresh.attachments.push(self.attachment.clone());
        }
        fresh
    }

    /// Validates the request and returns the changed template.
    fn admit(&self, state: &ClusterState, owner: Owner<'_>, template: &PodTemplate) -> Result<Arc<PodTemplate>> {
        let (network, name) = (&self.attachment.network, owner.name());
        if network.as_str() == DEFAULT {
            return Err(Error::usage(format!("{name} can join or leave network {DEFAULT} only when it is created"))
                .hint("recreate it with --network"));
        }
        let joined = template.attachments.iter().find(|other| other.network == *network);
        match joined {
            None if self.leave => return Err(Error::not_found(format!("{name} is not in network {network}"))),
            Some(known) if !self.leave && *known != self.attachment => {
                return Err(Error::conflict(format!("{name} is in network {network} already"))
                    .hint(format!("for another address, let it leave first: roost network leave {network} {name}")));
            }
            _ => {}
        }
        let fresh = self.applied_to(template);
        if !self.leave {
            plan::validate_attachments(state, owner, &fresh)?;
        }
        Ok(Arc::new(fresh))
    }
}

/// Returns the container's spec after it has joined or left the network.
pub fn container(state: &ClusterState, spec: &ContainerSpec, request: &Request) -> Result<ContainerSpec> {
    let template = request.admit(state, Owner::Container(&spec.name), &spec.template)?;
    Ok(ContainerSpec { template, ..spec.clone() })
}

/// Returns the job's spec after it has joined or left the network. The change creates no revision and applies to all earlier
/// revisions too.
pub fn job(state: &ClusterState, spec: &JobSpec, request: &Request) -> Result<JobSpec> {
    let template = request.admit(state, Owner::Job(&spec.name), &spec.template)?;
    let mut fresh = JobSpec { template, ..spec.clone() };
    for past in &mut fresh.history {
        past.template = Arc::new(request.applied_to(&past.template));
    }
    Ok(fresh)
}

/// Whether a container may ask for a static address that another one has, until it is started. Docker Compose creates a
/// container's successor before it removes the container.
fn may_await_address(spec: &ContainerSpec) -> bool {
    spec.power == Power::Off && spec.template.stack.is_some() && spec.template.attachments.iter().any(|own| own.address.is_some())
}

/// Validates the networks of a new container.
pub fn check_new(state: &ClusterState, spec: &ContainerSpec) -> Result<()> {
    let validate = |template: &PodTemplate| plan::validate_attachments(state, Owner::Container(&spec.name), template);
    match validate(&spec.template) {
        Err(error) if error.kind == Kind::Conflict && may_await_address(spec) => {
            let mut template = PodTemplate::clone(&spec.template);
            clear_addresses(&mut template);
            validate(&template)
        }
        outcome => outcome,
    }
}

/// Rejects the start of a stopped container whose static address is still taken.
pub fn check_start(state: &ClusterState, stopped: &ContainerSpec) -> Result<()> {
    if !may_await_address(stopped) {
        return Ok(());
    }
    plan::validate_attachments(state, Owner::Container(&stopped.name), &stopped.template)
}

/// Removes the static addresses from a template that is used for a copy, because addresses must be unique.
pub fn clear_addresses(template: &mut PodTemplate) {
    template.attachments.iter_mut().for_each(|attachment| attachment.address = None);
}
