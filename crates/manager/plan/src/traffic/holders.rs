//! Decides which holders each server runs, and reads from the reports how many connections wait in them.

use super::frontends::{frontends_of, proxy_instances};
use crate::resource::proxy::backends::{Resolver, autoscaled::named_job, proxy_records};
use api::{
    ClusterState, Name,
    assignment::holders::{Holder, SECTION},
    cluster::server::Liveness,
    plan::Wanted,
    resource::{Kind, Spec},
};
use programs::proxy::Member;
use std::collections::BTreeMap;

/// Returns the holders of a server: one in each of its proxies for each backend that names a job that may sleep.
pub(crate) fn assigned_holders(state: &ClusterState, server: &Name) -> Vec<Holder> {
    let mut rules = state.records.of_kind(Kind::Autoscaler);
    if !rules.any(|record| matches!(&record.spec, Spec::Autoscaler(rule) if rule.zero_after.is_some())) {
        return Vec::new();
    }
    let (resolver, mut holders) = (Resolver::new(state), BTreeMap::new());
    for record in proxy_records(state) {
        let mut proxies = proxy_instances(state, record);
        proxies.retain(|proxy| proxy.server == *server && proxy.wanted != Wanted::Stop);
        if proxies.is_empty() {
            continue;
        }
        for frontend in frontends_of(record) {
            let Some((listen, (job, _))) = resolver.holder(&frontend.backend).zip(named_job(state, &frontend.backend)) else {
                continue;
            };
            let targets: Vec<_> = resolver.members(&frontend.backend).iter().filter_map(Member::address).collect();
            for proxy in &proxies {
                let new = || Holder { proxy: proxy.id, listen, job: job.name.clone(), http: true, targets: targets.clone() };
                holders.entry((proxy.id, listen)).or_insert_with(new).http &= frontend.is_plain_http();
            }
        }
    }
    holders.into_values().collect()
}

/// Returns the number of connections that wait for a job without a ready instance. The last report of a lost server does not
/// count.
pub fn waiting(state: &ClusterState, job: &Name) -> u32 {
    let reports = state.reports.values().filter(|report| state.liveness(&report.server) != Liveness::Lost);
    let counts = reports.filter_map(|report| report.sections.get(SECTION)?.observed.get(job.as_str())?.as_u64());
    u32::try_from(counts.fold(0, u64::saturating_add)).unwrap_or(u32::MAX)
}
