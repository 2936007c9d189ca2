//! Admission of requests that attach an existing container or job to a network, or detach it. Neither causes a restart.

use api::{
    ClusterState, Error, Result,
    plan::Owner,
    resource::network::DEFAULT,
    spec::{Attachment, ContainerSpec, JobSpec, PodTemplate},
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

/// Removes the static addresses from a template that is used for a copy, because addresses must be unique.
pub fn clear_addresses(template: &mut PodTemplate) {
    template.attachments.iter_mut().for_each(|attachment| attachment.address = None);
}
