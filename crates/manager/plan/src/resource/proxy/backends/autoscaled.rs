//! Adds to a proxy's backends what a job's autoscaling rule needs: the counting of requests, and a holder if the job may sleep.
//! The backends of all other jobs stay as they are.

use super::{Resolver, all, service_name, workload_name};
use crate::resource::fingerprint;
use api::{
    ClusterState, Name,
    resource::{Autoscaler, Backend, Kind, Spec, frontend::backend::BackendTarget, lb::STATISTICS_PORT},
    spec::JobSpec,
};
use programs::proxy::{Member, Role};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{Ipv4Addr, SocketAddrV4},
};

/// The port of every holder. No load balancer may listen on it, and HAProxy itself uses it only at 127.0.0.1.
const HOLDER_PORT: u16 = STATISTICS_PORT + 2;
/// The first and the number of the loopback addresses that holders use: 127.1.0.0 to 127.254.255.255.
const FIRST_HOLDER: Ipv4Addr = Ipv4Addr::new(127, 1, 0, 0);
const HOLDER_ADDRESSES: u32 = 254 << 16;

/// The address of each holder, by its job and the port that the backend names.
pub(super) type HolderAddresses<'a> = BTreeMap<(&'a Name, Option<u16>), SocketAddrV4>;

/// Returns the job that a backend names, with the port if the backend has one.
pub(crate) fn named_job<'a>(state: &'a ClusterState, backend: &Backend) -> Option<(&'a JobSpec, Option<u16>)> {
    let (name, port) = match &backend.place {
        BackendTarget::Job(name, port) => (name.as_str(), *port),
        BackendTarget::Host(host, port) if service_name(host).is_none() => (workload_name(state, host)?, Some(*port)),
        BackendTarget::Host(..) | BackendTarget::Address(_) | BackendTarget::Service(..) | BackendTarget::Vservice(..) => {
            return None;
        }
    };
    Some((state.jobs.get(name)?.as_ref(), port))
}

fn rule<'a>(state: &'a ClusterState, job: &Name) -> Option<&'a Autoscaler> {
    if let Spec::Autoscaler(rule) = &state.records.get(Kind::Autoscaler, job)?.spec { Some(rule) } else { None }
}

/// Whether a job's rule needs the number of its requests.
pub(crate) fn is_counted(state: &ClusterState, job: &Name) -> bool {
    rule(state, job).is_some_and(|rule| rule.requests.is_some() || rule.zero_after.is_some())
}

/// Whether a job's rule lets it sleep. A stopped job does not sleep, because no request may start it.
pub(crate) fn may_sleep(state: &ClusterState, job: &JobSpec) -> bool {
    !job.stopped && rule(state, &job.name).is_some_and(|rule| rule.zero_after.is_some())
}

/// Gives each holder an address from a hash of its job and port, so that it keeps that address when other holders come and go.
fn holder_addresses(state: &ClusterState) -> HolderAddresses<'_> {
    let sleepers = all(state).filter_map(|backend| named_job(state, &backend)).filter(|(job, _)| may_sleep(state, job));
    allocate(sleepers.map(|(job, port)| (&job.name, port)).collect())
}

fn allocate(holders: BTreeSet<(&Name, Option<u16>)>) -> HolderAddresses<'_> {
    let (mut taken, mut addresses) = (BTreeSet::new(), HolderAddresses::new());
    for (job, port) in holders {
        let hash = fingerprint(format!("{job}:{}", port.unwrap_or(0)).as_bytes());
        let mut offset = u32::try_from(hash % u64::from(HOLDER_ADDRESSES)).unwrap_or(0);
        while !taken.insert(offset) {
            offset = (offset + 1) % HOLDER_ADDRESSES;
        }
        addresses.insert((job, port), SocketAddrV4::new((u32::from(FIRST_HOLDER) + offset).into(), HOLDER_PORT));
    }
    addresses
}

impl Resolver<'_> {
    /// Returns the address of a backend's holder, if the backend names a job that may sleep.
    pub fn holder(&self, backend: &Backend) -> Option<SocketAddrV4> {
        let (job, port) = named_job(self.state, backend).filter(|(job, _)| may_sleep(self.state, job))?;
        self.holders.get_or_init(|| holder_addresses(self.state)).get(&(&job.name, port)).copied()
    }

    /// Like [`Self::members`], for the configuration of HAProxy or Nginx.
    ///
    /// A job that may sleep always has its holder as a backup. While the job has no ready instance, the holder is also an ordinary
    /// member, so that the job gets its share of the requests beside other backends.
    pub fn proxy_members(&self, backend: &Backend) -> Vec<Member> {
        let mut members = self.members(backend);
        let Some((job, _)) = named_job(self.state, backend).filter(|(job, _)| is_counted(self.state, &job.name)) else {
            return members;
        };
        if let Some(address) = self.holder(backend) {
            let holder = |role| Member { role, ..Member::new(address.to_string(), backend.weight) };
            let regular = members.is_empty().then(|| holder(Role::Holder));
            members.extend(regular.into_iter().chain([holder(Role::Backup)]));
        }
        members.into_iter().map(|member| Member { counted_for: Some(job.name.clone()), ..member }).collect()
    }

    /// Like [`Self::pool`], for the configuration of HAProxy or Nginx.
    pub fn proxy_pool(&self, backends: &[Backend]) -> Vec<Member> {
        let mut seen = BTreeSet::new();
        let members = backends.iter().flat_map(|backend| self.proxy_members(backend));
        members.filter(|member| seen.insert((member.target.clone(), member.role))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn holders_never_share_an_address_even_if_their_hashes_collide() {
        // So many holders have dozens of equal hashes.
        let jobs: Vec<Name> = (0..40_000).map(|number| format!("job{number}").parse().unwrap()).collect();
        let addresses = allocate(jobs.iter().map(|job| (job, None)).collect());
        let distinct: BTreeSet<_> = addresses.values().collect();
        assert_eq!(distinct.len(), jobs.len());
        assert!(distinct.iter().all(|address| address.ip().is_loopback() && (1..255).contains(&address.ip().octets()[1])));
    }
}
