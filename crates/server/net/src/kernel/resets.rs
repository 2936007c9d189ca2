//! Resets the TCP connections that NAT has led to a pod which may no longer serve them.
//!
//! That pod's server may be off, so the reset cannot come from there. A client in the calling thread's namespace has its socket
//! aborted, which also wakes one that only waits. Any other client loses its conntrack entry. Its next packet then reaches the
//! present backend, which does not know the connection and answers with a reset.

use crate::kernel::{netfilter::Netfilter, sockets::Sockets};
use std::{
    collections::BTreeSet,
    io,
    net::{IpAddr, SocketAddr},
};

/// Decides from a connection's destination before and after NAT whether it must be reset.
pub type IsStale<'a> = &'a dyn Fn(SocketAddr, SocketAddr) -> bool;

/// Resets the stale connections of the calling thread's namespace, in which `netfilter` must have been opened. A failure is only
/// logged, because it leaves the connections to their timeouts.
pub fn reset(netfilter: &mut Netfilter, is_stale: IsStale<'_>) {
    if let Err(error) = try_reset(netfilter, is_stale) {
        tracing::warn!(%error, "could not reset the connections to a former backend");
    }
}

fn try_reset(netfilter: &mut Netfilter, is_stale: IsStale<'_>) -> io::Result<()> {
    let mut stale = netfilter.connections()?;
    stale.retain(|one| is_stale(one.to, one.translated_to));
    if stale.is_empty() {
        return Ok(());
    }
    let aborted = abort(&stale.iter().map(|one| [one.client, one.to]).collect());
    stale.iter().try_for_each(|one| netfilter.forget(one)).and(aborted)
}

/// Aborts the sockets that have one of these pairs of a local and a remote address.
fn abort(ends: &BTreeSet<[SocketAddr; 2]>) -> io::Result<()> {
    let mut sockets = Sockets::open()?;
    let all = sockets.list()?;
    all.iter().filter(|one| ends.contains(&[one.local, one.remote])).try_for_each(|one| sockets.abort(one))
}

/// Whether the calling thread's namespace may have a connection to an address that `is_wanted` selects. In a pod, this is much
/// cheaper than [`reset`].
pub fn may_have_connection(is_wanted: &dyn Fn(IpAddr) -> bool) -> bool {
    let all = Sockets::open().and_then(|mut sockets| sockets.list());
    all.ok().is_none_or(|all| all.iter().any(|one| is_wanted(one.remote.ip())))
}
