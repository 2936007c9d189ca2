//! Finds the backend that a TCP connection through an exclusive route should lead to. This module does no I/O.

use super::Ruleset;
use model::spec::Protocol;
use std::net::{IpAddr, SocketAddr};

impl Ruleset {
    /// Whether an exclusive route has a backend that it did not have in `former`.
    pub(crate) fn has_new_exclusive_backend(&self, former: Option<&Self>) -> bool {
        let mut served = self.exclusive.iter().filter(|route| !route.targets.is_empty());
        served.any(|route| former.is_none_or(|former| !former.exclusive.contains(route)))
    }

    /// Returns the present backend of the exclusive route that has led a connection to `to` to a pod. While the route has no
    /// backend, its connections stay, because the same pod may become ready again.
    pub(crate) fn exclusive_backend(&self, to: SocketAddr, translated_to: SocketAddr) -> Option<IpAddr> {
        let (SocketAddr::V4(to), SocketAddr::V4(translated_to)) = (to, translated_to) else { return None };
        let (range, gateway) = (self.fixed.range, self.fixed.gateway);
        let vip = Some(*to.ip()).filter(|address| range.contains(address) && *address != gateway);
        let route = self.exclusive.iter().find(|route| route.vip == vip && route.ports().contains(to.port(), Protocol::Tcp));
        let backend = route?.targets.first()?;
        (to != translated_to && range.contains(translated_to.ip())).then(|| IpAddr::V4(*backend.address.ip()))
    }
}
