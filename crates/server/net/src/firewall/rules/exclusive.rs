//! Finds the TCP connections through an exclusive route that lead to a former backend. This module does no I/O.

use super::Ruleset;
use model::spec::Protocol;
use std::net::SocketAddr;

impl Ruleset {
    /// Whether an exclusive route has a backend that it did not have in `former`.
    pub(crate) fn has_new_exclusive_backend(&self, former: Option<&Self>) -> bool {
        let mut served = self.exclusive.iter().filter(|route| !route.targets.is_empty());
        served.any(|route| former.is_none_or(|former| !former.exclusive.contains(route)))
    }

    /// Whether a connection to `to` has been led to another pod than the backend of its exclusive route. While the route has no
    /// backend, its connections stay, because the same pod may become ready again.
    pub(crate) fn is_superseded(&self, to: SocketAddr, translated_to: SocketAddr) -> bool {
        let (SocketAddr::V4(to), SocketAddr::V4(translated_to)) = (to, translated_to) else { return false };
        let (range, gateway) = (self.fixed.range, self.fixed.gateway);
        let vip = Some(*to.ip()).filter(|address| range.contains(address) && *address != gateway);
        let route = self.exclusive.iter().find(|route| route.vip == vip && route.ports().contains(to.port(), Protocol::Tcp));
        let backend = route.and_then(|route| route.targets.first());
        to != translated_to
            && range.contains(translated_to.ip())
            && backend.is_some_and(|own| own.address.ip() != translated_to.ip())
    }
}
