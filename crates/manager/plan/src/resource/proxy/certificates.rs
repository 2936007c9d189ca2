//! Decides which certificates are ordered from an ACME certificate authority (CA) and when, and which certificate a host name
//! is served with.

use api::{
    ClusterState, Timestamp,
    resource::{
        Acme,
        frontend::https::{Frontend, Issued},
    },
};
use programs::proxy::Https;
use std::collections::BTreeMap;

/// Returns the ACME settings of each host name whose certificate comes from a CA. If several sites have the same host name, the
/// latest request wins.
pub fn acme_hosts(state: &ClusterState) -> BTreeMap<&str, &Acme> {
    let fronts = state.records.without_manifests().flat_map(|record| record.spec.frontends());
    let mut all: Vec<_> = fronts.filter_map(|front| front.host.zip(front.acme)).collect();
    all.sort_by_key(|(_, acme)| acme.attempt);
    all.into_iter().collect()
}

/// Returns when the next certificate order is due. `None` means immediately, because no order has been made with the current
/// settings.
pub fn order_due(acme: &Acme, issued: Option<&Issued>) -> Option<Timestamp> {
    let is_same_ca = |issued: &Issued| issued.url == acme.url && issued.key_id.as_deref() == acme.key_id();
    let stands = |issued: &&Issued| is_same_ca(issued) && (issued.error.is_none() || issued.attempt >= acme.attempt);
    issued.filter(stands).map(|issued| issued.due)
}

/// Returns the current HTTPS state of a site or load balancer. An issued certificate takes precedence over the one in the spec.
pub fn https<'a>(state: &'a ClusterState, front: Frontend<'a>) -> Https<'a> {
    let issued = front.acme.and(front.host).and_then(|host| state.issued.get(host));
    Https {
        tls: issued.and_then(|issued| issued.tls.as_ref()).or(front.tls),
        thumbprint: issued.and_then(|issued| issued.thumbprint.as_deref()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_request_repeats_only_an_order_that_failed() {
        let acme = Acme { email: "a@b.example".into(), url: "https://ca".into(), ca: None, dns: false, attempt: 2, eab: None };
        let good = Issued { url: acme.url.clone(), attempt: 1, due: Timestamp(9), ..Issued::default() };
        let failed = Issued { error: Some("no".into()), ..good.clone() };
        let due = |issued: Issued| order_due(&acme, Some(&issued));
        assert_eq!((order_due(&acme, None), due(good.clone()), due(failed.clone())), (None, Some(Timestamp(9)), None));
        assert_eq!(due(Issued { attempt: 2, ..failed }), Some(Timestamp(9)));
        assert_eq!(due(Issued { key_id: Some("another account".into()), ..good.clone() }), None);
        assert_eq!(due(Issued { url: "https://staging".into(), ..good }), None);
    }
}
