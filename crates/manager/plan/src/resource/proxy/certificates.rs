//! Decides which certificates are ordered from an ACME certificate authority (CA) and when, and which certificate a host name
//! is served with.

use api::{
    ClusterState, Timestamp,
    resource::{
        Acme, Spec, Tls,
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

/// Returns whether the certificate of a host name counts as retired. `acme` has the settings with which the host name is ordered,
/// if it is. A retired certificate returns to use without an order if it is from the same CA and is not due for renewal.
pub fn is_retired(acme: Option<&Acme>, issued: &Issued, now: Timestamp) -> bool {
    let is_current = |acme: &Acme| issued.error.is_none() && order_due(acme, Some(issued)).is_some_and(|due| due > now);
    acme.is_none_or(|acme| issued.retired && !is_current(acme))
}

/// Returns the certificate that a site or load balancer serves. An issued one takes precedence over the one in the spec.
pub fn served_certificate<'a>(state: &'a ClusterState, front: Frontend<'a>) -> Option<&'a Tls> {
    let issued = front.host.and_then(|host| state.issued.get(host)).filter(|issued| front.serves_issued(issued));
    issued.and_then(|issued| issued.tls.as_ref()).or(front.tls)
}

/// Gives each site or load balancer that waits for its first ordered certificate the certificate that it has in `before`. A
/// request that names only ACME would otherwise end HTTPS until an order succeeds.
pub(crate) fn keep_until_issued(state: &ClusterState, spec: &mut Spec, before: &Spec) {
    let waits = |front: Frontend<'_>| {
        let issued = front.host.and_then(|host| state.issued.get(host));
        front.acme.is_some() && front.tls.is_none() && issued.is_none_or(|issued| issued.tls.is_none() || issued.retired)
    };
    match (spec, before) {
        (Spec::Lb(lb), Spec::Lb(before)) if waits(lb.frontend()) => lb.tls.clone_from(&before.tls),
        (Spec::Webserver(own), Spec::Webserver(before)) => {
            for (host, site) in &mut own.sites {
                let known = before.sites.get(host).filter(|known| known.project == site.project && waits(site.frontend(host)));
                if let Some(known) = known {
                    site.tls.clone_from(&known.tls);
                }
            }
        }
        _ => {}
    }
}

/// Returns the current HTTPS state of a site or load balancer.
pub fn https<'a>(state: &'a ClusterState, front: Frontend<'a>) -> Https<'a> {
    let issued = front.acme.and(front.host).and_then(|host| state.issued.get(host));
    Https { tls: served_certificate(state, front), thumbprint: issued.and_then(|issued| issued.thumbprint.as_deref()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};
    use std::sync::Arc;

    const HOST: &str = "a.example";

    fn specs(settings: &Value) -> [Spec; 2] {
        let mut lb = settings.clone();
        lb["url"] = json!(HOST);
        let webserver = json!({"server": "s1", "image": {"name": "nginx"}, "sites": {HOST: settings}});
        [("lb", lb), ("webserver", webserver)]
            .map(|(kind, spec)| api::json::from_value(json!({"kind": kind, "spec": spec})).unwrap())
    }

    #[test]
    fn a_certificate_is_served_until_a_current_one_is_issued() {
        let (own, ordered) =
            (json!({"tls": {"certificate": "own"}}), json!({"acme": {"email": "a@b.example", "url": "https://ca"}}));
        let issued = Issued { tls: Some(api::json::from_value(json!({"certificate": "issued"})).unwrap()), ..Issued::default() };
        let failed = Issued { error: Some("no".into()), ..Issued::default() };
        let retired = Issued { retired: true, ..issued.clone() };
        for (stored, requested, expected) in [
            (None, &ordered, Some("own")),
            (Some(failed), &ordered, Some("own")),
            (Some(retired), &ordered, Some("own")),
            (Some(issued.clone()), &ordered, Some("issued")),
            (Some(issued), &json!({}), None),
        ] {
            let mut state = ClusterState::default();
            state.issued.extend(stored.map(|stored| (HOST.to_owned(), Arc::new(stored))));
            for (mut spec, before) in specs(requested).into_iter().zip(specs(&own)) {
                keep_until_issued(&state, &mut spec, &before);
                assert_eq!(served_certificate(&state, spec.frontends()[0]).map(|tls| &*tls.certificate), expected, "{spec:?}");
            }
        }
    }

    #[test]
    fn a_retired_certificate_returns_only_while_it_is_current() {
        let acme: Acme = api::json::from_value(json!({"email": "a@b.example", "url": "https://ca"})).unwrap();
        let used = Issued { url: acme.url.clone(), due: Timestamp(9), ..Issued::default() };
        let retired = Issued { retired: true, ..used.clone() };
        assert!(is_retired(None, &used, Timestamp(1)) && !is_retired(Some(&acme), &used, Timestamp(10)));
        assert!(!is_retired(Some(&acme), &retired, Timestamp(1)) && is_retired(Some(&acme), &retired, Timestamp(10)));
        assert!(is_retired(Some(&acme), &Issued { error: Some("no".into()), ..retired.clone() }, Timestamp(1)));
        assert!(is_retired(Some(&acme), &Issued { url: "https://staging".into(), ..retired }, Timestamp(1)));
    }

    #[test]
    fn a_repeated_request_repeats_only_an_order_that_failed() {
        let acme = Acme {
            email: "a@b.example".into(),
            url: "https://ca".into(),
            ca: None,
            dns: false,
            dns_provider: None,
            attempt: 2,
            eab: None,
        };
        let good = Issued { url: acme.url.clone(), attempt: 1, due: Timestamp(9), ..Issued::default() };
        let failed = Issued { error: Some("no".into()), ..good.clone() };
        let due = |issued: Issued| order_due(&acme, Some(&issued));
        assert_eq!((order_due(&acme, None), due(good.clone()), due(failed.clone())), (None, Some(Timestamp(9)), None));
        assert_eq!(due(Issued { attempt: 2, ..failed }), Some(Timestamp(9)));
        assert_eq!(due(Issued { key_id: Some("another account".into()), ..good.clone() }), None);
        assert_eq!(due(Issued { url: "https://staging".into(), ..good }), None);
    }
}
