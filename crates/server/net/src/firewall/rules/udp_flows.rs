//! Finds the published UDP ports whose tracked flows become stale after a change of rules. This module does no I/O.

use super::{Proto, Ruleset, port_ranges};
use crate::kernel::netfilter::UdpTargets;
use model::spec::Protocol;

impl Ruleset {
    /// Returns the published UDP ports whose backends differ from those in `former`, with their new backends. Existing flows
    /// would keep the old backend for as long as their client sends. Returns all UDP ports if the former rules are not known.
    pub(crate) fn udp_changes(&self, former: Option<&Self>) -> UdpTargets {
        // Listing the ports of a range takes milliseconds, so that is done only after a change.
        if former.is_some_and(|former| former.routes == self.routes && former.ranges == self.ranges) {
            return UdpTargets::new();
        }
        let udp = |ruleset: &Self| -> UdpTargets {
            let routes = ruleset.routes.iter().filter(|(published, _)| published.protocol == Proto::Udp);
            let mut all = port_ranges::udp_targets(&ruleset.ranges);
            all.extend(routes.map(|(own, forward)| ((own.vip, own.port), forward.targets.iter().map(|to| to.address).collect())));
            all
        };
        let (mut changes, former) = (udp(self), former.map(udp).unwrap_or_default());
        // A port is left out of its range while the server itself uses it, which a local client may do briefly. Keep the flows to
        // such a port.
        let is_spared = |port| self.ranges.iter().any(|range| range.protocol == Protocol::Udp && range.except.contains(&port));
        let gone: Vec<_> = former.keys().filter(|key| !changes.contains_key(key) && !is_spared(key.1)).copied().collect();
        changes.retain(|port, targets| former.get(port) != Some(targets));
        changes.extend(gone.into_iter().map(|port| (port, Vec::new())));
        changes
    }
}
