//! The relay between a LAN and a pod whose root user may administer its network namespace.
//!
//! Root in such a pod could remove a filter in its own namespace, and could stack more macvlans on a macvlan. So the macvlan is
//! in a second namespace, the relay, that only the server administers. A veth pair leads from there to the pod, and nftables
//! filters the frames and forwards them between the two. In the relay, the macvlan has the name of the link's server end, and the
//! veth has the name of its pod end.

use super::{MACVLAN, Port, VETH, existing, host_mac};
use crate::{
    error::Result,
    identifiers::address_mac,
    kernel::{
        netlink::Netlink,
        requests::{link_request, new_link, remove_link_request},
    },
    links::repairs::link_repairs,
    pods::{interfaces::PodInterface, namespace::Namespace},
};
use rtnetlink::{
    packet_core::{NLM_F_CREATE, NLM_F_EXCL},
    packet_route::link::{InfoData, InfoKind, InfoVeth, LinkAttribute, LinkFlags, LinkMessage},
};

/// Returns whether the macvlan and the veth of a pod's LAN link both exist in the relay namespace.
pub fn is_connected(port: &Port<'_>, relay: &Namespace) -> Result<bool> {
    Ok(relay.netlink.link(&port.interface.host)?.is_some() && relay.netlink.link(&port.interface.inside)?.is_some())
}

/// Creates the macvlan in the relay, and the veth pair from the relay to the pod. Both stay down.
pub fn connect(port: &Port<'_>, relay: &Namespace) -> Result<()> {
    let PodInterface { host, inside, .. } = port.interface;
    relay.netlink.batch(vec![remove_link_request(host), remove_link_request(inside)])?;
    port.netlink.batch(vec![port.macvlan(relay)])?;
    let mut peer = LinkMessage::default();
    peer.attributes.push(LinkAttribute::IfName(inside.clone()));
    peer.attributes.extend(port.placement_attributes(port.namespace));
    let pair = new_link(inside, InfoKind::Veth, Some(InfoData::Veth(InfoVeth::Peer(peer))));
    // Make the macvlan receive all multicast, because it cannot know which groups the pod joins.
    let mut multicast = LinkMessage::default();
    multicast.header.index = existing(&relay.netlink, host)?.index;
    (multicast.header.flags, multicast.header.change_mask) = (LinkFlags::Allmulti, LinkFlags::Allmulti);
    relay.netlink.batch(vec![
        link_request(format!("add link {inside}"), pair, NLM_F_CREATE | NLM_F_EXCL),
        link_request(format!("receive multicast on {host}"), multicast, 0),
    ])
}

/// Sets the macvlan and the veth of a pod's LAN link up. The relay's filter rules must be loaded first.
pub fn set_up(port: &Port<'_>, relay: &Namespace) -> Result<()> {
    let PodInterface { host, inside, address, .. } = port.interface;
    [(host, address_mac(*address)), (inside, host_mac(port.parent))]
        .into_iter()
        .try_for_each(|(name, mac)| relay.netlink.batch(link_repairs(&existing(&relay.netlink, name)?, mac, port.mtu()).0))
}

/// Removes the relay's interfaces for all links except `kept`. Deleting the relay's end of a veth pair also deletes the pod's
/// end.
pub fn remove_others(relay: &Netlink, kept: &[PodInterface<'_>]) -> Result<()> {
    let is_kept = |name: &String| {
        kept.iter().any(|interface| interface.lan.is_some() && [&interface.host, &interface.inside].contains(&name))
    };
    let others = relay.links()?.into_iter().filter(|link| [MACVLAN, VETH].contains(&&*link.kind) && !is_kept(&link.name));
    relay.batch(others.map(|link| remove_link_request(&link.name)).collect())
}
