//! Lists the TLS certificates of sites, load balancers and databases, with the times at which they expire and are renewed.

use admit::sites;
use api::{
    ClusterState, Span, Timestamp,
    project::ProjectScope,
    resource::{
        Kind, Record, Spec,
        db::DbTls,
        frontend::https::{CertificateView, Frontend},
    },
};
use wire::certificates::site;

/// A certificate that the manager issued for a database is renewed this long before it expires.
const RENEW_BEFORE: Span = Span::seconds(120 * 86_400);

/// Lists the certificates of sites, load balancers and databases.
pub fn list(state: &ClusterState) -> Vec<CertificateView> {
    list_in(state, ProjectScope::All)
}

/// Like [`list`], for the certificates in a scope. They include those of a project's sites on shared web servers.
pub fn list_in(state: &ClusterState, scope: ProjectScope) -> Vec<CertificateView> {
    let ordered = plan::acme_hosts(state);
    let view = |record: &Record, front: Frontend<'_>| {
        let host = front.host.unwrap_or("*");
        let issued = front.acme.and(state.issued.get(host)).map(AsRef::as_ref);
        let renews = ordered.get(host).and_then(|acme| plan::order_due(acme, issued));
        CertificateView {
            host: host.to_owned(),
            served_by: record.name.clone(),
            expires: plan::served_certificate(state, front).and_then(|tls| site::expiry(&tls.certificate)),
            renews,
            error: renews.and(issued).and_then(|issued| issued.error.clone()),
        }
    };
    let own = state.records.in_scope(Kind::Lb, scope).chain(state.records.in_scope(Kind::Webserver, scope));
    let records: Vec<_> =
        own.chain(sites::shared_with(state, scope.project())).map(|record| sites::restricted(record, scope)).collect();
    let fronts = records.iter().flat_map(|record| record.spec.frontends().into_iter().map(move |front| (record, front)));
    fronts
        .filter(|(_, front)| front.tls.is_some() || front.acme.is_some())
        .map(|(record, front)| view(record, front))
        .chain(of_databases(state, scope))
        .collect()
}

/// Lists the TLS certificates that databases present to their clients.
fn of_databases(state: &ClusterState, scope: ProjectScope) -> impl Iterator<Item = CertificateView> {
    state.records.in_scope(Kind::Db, scope).filter_map(move |record| {
        let Spec::Db(db) = &record.spec else { return None };
        let tls = &db.tls;
        Some(CertificateView {
            host: format!("{}.{}", record.name, domain(state)),
            served_by: record.name.clone(),
            expires: site::expiry(&tls.active_certificate()?.certificate),
            renews: renewal_time(tls),
            error: None,
        })
    })
}

/// Returns when the manager will renew the certificate that it issued for a database, or `None` if the database does not use one.
pub fn renewal_time(tls: &DbTls) -> Option<Timestamp> {
    let expires = site::expiry(&tls.issued.as_ref().filter(|_| tls.uses_authority())?.certificate)?;
    Some(Timestamp(expires.0.saturating_sub(RENEW_BEFORE.0)))
}

/// Returns the cluster's DNS domain.
pub(crate) fn domain(state: &ClusterState) -> &str {
    state.cluster.as_ref().map_or("internal", |cluster| cluster.domain.as_str())
}
