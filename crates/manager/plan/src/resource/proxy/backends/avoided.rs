//! Leaves the instances behind broken paths out of a proxy's pools.
//!
//! All servers of a proxy share one configuration, so it keeps the members that all of them reach.
//!
//! *Invariant:* a pool never loses its last usable member, so a wrong verdict cannot cause an outage.

use crate::network::paths::broken;
use api::{ClusterState, Name, resource::Record};
use ipnet::Ipv4Net;
use programs::proxy::{Member, Role};
use std::{collections::BTreeSet, net::Ipv4Addr};

/// The addresses that one of a proxy's servers does not reach properly. It is empty while the paths of those servers work.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Avoided {
    /// The subnets in the default network.
    subnets: Vec<Ipv4Net>,
    /// The addresses in additional networks.
    leased: BTreeSet<Ipv4Addr>,
}

impl Avoided {
    /// Returns what a web server or load balancer avoids. It reads only the reports of the proxy's own servers.
    pub fn of(state: &ClusterState, record: &Record) -> Self {
        let mut own: Vec<&Name> = record.spec.instance_servers().iter().collect();
        // A balancer without named servers is a job.
        if let Some(plan) = state.job_plans.get(&record.name).filter(|_| own.is_empty()) {
            own.extend(plan.placements.iter().map(|one| &one.server));
        }
        let mut servers = BTreeSet::new();
        for server in &own {
            for path in broken(state, server) {
                // The proxy on the peer does not reach this server either, although it may not have reported that yet.
                servers.extend(own.contains(&&path.peer).then(|| Name::clone(server)));
                servers.insert(path.peer);
            }
        }
        if servers.is_empty() {
            return Self::default();
        }
        let index = state.index();
        let placed = servers.iter().flat_map(|server| index.on(server));
        let leased = placed.flat_map(|one| &one.placement.leases).map(|lease| lease.address).collect();
        Self { subnets: servers.iter().filter_map(|server| Some(state.servers.get(server)?.subnet)).collect(), leased }
    }

    pub fn contains(&self, address: Ipv4Addr) -> bool {
        self.subnets.iter().any(|subnet| subnet.contains(&address)) || self.leased.contains(&address)
    }

    /// Returns a pool without the avoided members. If no other is usable they stay, but a guard does not count their responses.
    pub fn filter(&self, mut pool: Vec<Member>) -> Vec<Member> {
        if self.subnets.is_empty() {
            return pool;
        }
        let is_avoided = |member: &Member| member.address().is_some_and(|at| self.contains(*at.ip()));
        if pool.iter().any(|member| member.role == Role::Direct && !member.vacant && !is_avoided(member)) {
            pool.retain(|member| !is_avoided(member));
        } else {
            pool.iter_mut().filter(|member| is_avoided(member)).for_each(|member| member.trial = None);
        }
        pool
    }
}
