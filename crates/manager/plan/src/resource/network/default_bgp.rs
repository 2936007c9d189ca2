//! BGP settings of the cluster's default network. That network has no resource record: its settings are part of the cluster spec.

use super::segment;
use crate::resource::network;
use api::{
    ClusterState, Error, Result,
    cluster::server::ServerSpec,
    network::dataplane::BgpSpeaker,
    resource::{Network, NetworkType},
    spec::ClusterSpec,
};

/// Returns a server's BGP sessions for the default network, or `None` if that network does not use BGP.
pub(crate) fn speaker(state: &ClusterState, own: &ServerSpec) -> Option<BgpSpeaker> {
    let cluster = state.cluster.as_ref().filter(|cluster| cluster.network == NetworkType::Bgp)?;
    segment::speaker(state, &Network { bgp: cluster.bgp.clone(), ..Network::default() }, own)
}

/// Returns the cluster spec with its default network changed to `spec`. Only the BGP settings can change.
pub fn set_default_network(state: &ClusterState, spec: &Network) -> Result<ClusterSpec> {
    let record = network::default_network(state);
    let (Some(cluster), Some((name, before))) = (state.cluster.as_deref(), record.as_ref().and_then(network::as_network)) else {
        return Err(Error::failed("the cluster has not been started: run roost up"));
    };
    if *spec != (Network { bgp: spec.bgp.clone(), ..before.clone() }) {
        return Err(Error::usage(format!(
            "network {name} comes with the cluster: only its AS, routers and reflectors can be set"
        )));
    }
    network::check_servers(state, spec)?;
    network::check_bgp(state, name, spec)?;
    Ok(ClusterSpec { bgp: spec.bgp.clone(), ..cluster.clone() })
}
