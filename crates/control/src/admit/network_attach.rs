//! Joining a network with what is there already, or leaving it. Nothing is started anew for that.

use api::{
    ClusterState, Error, Result,
    plan::Owner,
    resource::network::DEFAULT,
    spec::{Attachment, ContainerSpec, JobSpec, PodTemplate},
};
use std::sync::Arc;

/// What is asked for.
#[derive(Clone, Debug)]
pub struct Request {
    /// The network, with a wished address and further names there.
    pub attachment: Attachment,
    /// Leave it.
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

    /// The template as wished for, if that can be.
    fn admit(&self, state: &ClusterState, owner: Owner<'_>, template: &PodTemplate) -> Result<Arc<PodTemplate>> {
        let (network, name) = (&self.attachment.network, owner.name());
        if network.as_str() == DEFAULT {
            return Err(Error::usage(format!("{name} is in network {DEFAULT} from its start, or never"))
                .hint("make it anew, with --network"));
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

/// The container in the network, or out of it.
pub fn container(state: &ClusterState, spec: &ContainerSpec, request: &Request) -> Result<ContainerSpec> {
    let template = request.admit(state, Owner::Container(&spec.name), &spec.template)?;
    Ok(ContainerSpec { template, ..spec.clone() })
}

/// The job's instances in the network, or out of it. That is no new revision, and holds for all earlier ones.
pub fn job(state: &ClusterState, spec: &JobSpec, request: &Request) -> Result<JobSpec> {
    let template = request.admit(state, Owner::Job(&spec.name), &spec.template)?;
    let mut fresh = JobSpec { template, ..spec.clone() };
    for past in &mut fresh.history {
        past.template = Arc::new(request.applied_to(&past.template));
    }
    Ok(fresh)
}

/// A template for something else made like this: of each address there is one.
pub fn clear_addresses(template: &mut PodTemplate) {
    template.attachments.iter_mut().for_each(|attachment| attachment.address = None);
}
