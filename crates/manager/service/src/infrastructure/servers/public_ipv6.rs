//! Shows and sets whether published ports and the API are open at the servers' IPv6 addresses.

use super::Servers;
use admit::Actor;
use api::{
    Result,
    cluster::event::EventReason,
    network::ipv6::PublicIpv6,
    object::ObjectRef,
    spec::ClusterSpec,
    view::{ChangeSummary, SummaryLine},
};

impl Servers {
    /// Returns the cluster's setting for IPv6 clients.
    pub fn public_ipv6(&self) -> PublicIpv6 {
        PublicIpv6 { enabled: self.cluster.state().cluster.as_ref().is_some_and(|cluster| cluster.public_ipv6) }
    }

    /// Opens or closes the published ports and the API for IPv6 clients. No container is restarted.
    pub async fn set_public_ipv6(&self, actor: &Actor, wanted: PublicIpv6, dry_run: bool) -> Result<ChangeSummary> {
        let changed = self.cluster.transact(actor, dry_run, |txn| {
            txn.note(wanted.to_string());
            let Some(before) = txn.state().cluster.filter(|own| own.public_ipv6 != wanted.enabled) else { return Ok(()) };
            if !wanted.enabled {
                let state = txn.state();
                let warnings = state.records.all().filter_map(|record| plan::closed_ipv6_warning(record.spec.floating_ip()?));
                txn.notes(warnings.map(SummaryLine::warning));
            }
            txn.event(ObjectRef::cluster(), EventReason::Changed, wanted.to_string());
            txn.put(&ClusterSpec { public_ipv6: wanted.enabled, ..ClusterSpec::clone(&before) })
        });
        changed.await
    }
}
