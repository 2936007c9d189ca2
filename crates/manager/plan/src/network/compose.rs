//! What Docker gives the services of a Compose project without being asked: a name for each container, and a default network that
//! other projects can join.

use crate::resource::network;
use api::{
    ClusterState, Name,
    object::ObjectRef,
    resource::Kind,
    spec::{Attachment, NetworkMode, PodTemplate, StackService},
};

/// Returns the name that Docker gives to a replica's container, with `-` for `_`.
pub(crate) fn container_name(template: &PodTemplate, slot: u32) -> Option<String> {
    let StackService { stack, name } = template.service()?;
    Some(format!("{}-{name}-{slot}", stack.local()).replace('_', "-").to_ascii_lowercase())
}

/// Returns the network that a service joins on a server although its template does not list it.
///
/// A project's implicit default network is the cluster's. When another project names `<project>_default` as external, that network
/// is created without an owner, and the first project's services must be found in it.
pub(crate) fn implied_attachment(state: &ClusterState, template: &PodTemplate, server: &Name) -> Option<Attachment> {
    let has_room = template.network == NetworkMode::Cluster && template.attachments.len() < Attachment::MAX_PER_POD;
    let stack = template.service().filter(|_| has_room)?.stack;
    let name = Name::parse("network", &format!("{stack}-default")).ok()?;
    let spec = network::by_name(state, &name)?;
    let has_owner = state.metadata_of(&ObjectRef::new(Kind::Network, &name)).is_some_and(|metadata| metadata.owner.is_some());
    let joins =
        !has_owner && spec.lan.is_none() && spec.is_on(server) && template.attachments.iter().all(|own| own.network != name);
    joins.then(|| Attachment { network: name, address: None, aliases: Vec::new() })
}
