//! Resets the TCP connections that NAT has led to a pod which may no longer serve them.
//!
//! That pod's server may be off, so the reset cannot come from there. A client in the calling thread's namespace has its socket
//! aborted, which also wakes one that only waits. Any other client loses its conntrack entry. Its next packet then reaches the
//! present backend, which does not know the connection and answers with a reset.
//!
//! The present backend may itself have restarted at the same address, so the namespace's connections to it are probed.

use crate::kernel::{half_open, netfilter::Netfilter, sockets::Sockets};
use std::{
    collections::BTreeMap,
    io,
    net::{IpAddr, SocketAddr},
};

/// Returns the present backend of a connection's route, given its destination before and after NAT. Returns `None` for a connection
/// that must be left alone.
pub type BackendOf<'a> = &'a dyn Fn(SocketAddr, SocketAddr) -> Option<IpAddr>;

/// Resets the stale connections of the calling thread's namespace, in which `netfilter` must have been opened. A failure is only
/// logged, because it leaves the connections to their timeouts.
pub fn reset(netfilter: &mut Netfilter, backend_of: BackendOf<'_>) {
    if let Err(error) = try_reset(netfilter, backend_of) {
        tracing::warn!(%error, "could not reset the connections to a former backend");
    }
}

fn try_reset(netfilter: &mut Netfilter, backend_of: BackendOf<'_>) -> io::Result<()> {
    let (mut stale, mut is_stale) = (Vec::new(), BTreeMap::new());
    for one in netfilter.connections()? {
        let Some(backend) = backend_of(one.to, one.translated_to) else { continue };
        let leads_elsewhere = backend != one.translated_to.ip();
        is_stale.insert([one.client, one.to], leads_elsewhere);
        stale.extend(leads_elsewhere.then_some(one));
    }
    if is_stale.is_empty() {
        return Ok(());
    }
    let ended = end_sockets(&is_stale);
    stale.iter().try_for_each(|one| netfilter.forget(one)).and(ended)
}

/// Aborts the stale sockets and probes the others. The keys are the local and remote addresses of the sockets concerned.
fn end_sockets(is_stale: &BTreeMap<[SocketAddr; 2], bool>) -> io::Result<()> {
    let (mut sockets, mut doubtful) = (Sockets::open()?, Vec::new());
    for one in sockets.list()? {
        match is_stale.get(&[one.local, one.remote]) {
            Some(true) => sockets.abort(&one)?,
            Some(false) => doubtful.push([one.local, one.remote]),
            None => {}
        }
    }
    half_open::probe(&doubtful)
}

/// Whether the calling thread's namespace may have a connection to an address that `is_wanted` selects. In a pod, this is much
/// cheaper than [`reset`].
pub fn may_have_connection(is_wanted: &dyn Fn(IpAddr) -> bool) -> bool {
    let all = Sockets::open().and_then(|mut sockets| sockets.list());
    all.ok().is_none_or(|all| all.iter().any(|one| is_wanted(one.remote.ip())))
}
