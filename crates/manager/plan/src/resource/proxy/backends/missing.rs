//! Finds newly added backends that refer to a job, container or service that does not exist.

use super::{service_name, workload_name};
use crate::workload;
use api::{
    ClusterState, Name,
    resource::{Site, Spec, frontend::backend::BackendTarget, webserver::Destination},
};
use std::collections::BTreeSet;

/// A backend that refers to a job, container or service that does not exist.
#[derive(Debug, PartialEq, Eq)]
pub struct MissingBackend<'a> {
    /// The backend's target as the user wrote it.
    pub place: BackendTarget,
    /// The name that was not found.
    pub name: String,
    /// Whether the backend refers to a service, as opposed to a job or container.
    pub is_service: bool,
    /// The names of all existing services if the backend refers to a service, or else of all workloads.
    pub known: BTreeSet<&'a str>,
    /// Whether the name exists as the other kind: a job or container where a service was meant, or a service where a job or
    /// container was meant.
    pub is_other_kind: bool,
}

/// The workload or service that a backend refers to, regardless of its port and notation.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Reference {
    Workload(String),
    Service(String),
}

/// Returns the workload or service that a backend refers to, or `None` for an IP address or an external host name.
fn reference(state: &ClusterState, place: &BackendTarget) -> Option<Reference> {
    match place {
        BackendTarget::Address(_) | BackendTarget::Vservice(..) => None,
        BackendTarget::Job(name, _) => Some(Reference::Workload(name.to_string())),
        BackendTarget::Service(name, _) => Some(Reference::Service(name.to_string())),
        BackendTarget::Host(host, _) => match service_name(host) {
            Some(service) => Some(Reference::Service(service.to_string())),
            None => workload_name(state, host).map(|name| Reference::Workload(name.to_owned())),
        },
    }
}

fn site_targets(site: &Site) -> impl Iterator<Item = (&str, BackendTarget)> {
    site.destinations()
        .filter_map(|(path, to)| if let Destination::Backend(backend) = to { Some((path, backend.place)) } else { None })
        .chain(site.auth_services().map(|service| ("", service.backend.place)))
}

/// Returns the backends that are new in `spec`. A backend is new if its load balancer, site or path did not refer to the same
/// workload or service in `before`.
fn added_backends(state: &ClusterState, spec: &Spec, before: Option<&Spec>) -> Vec<(BackendTarget, Reference)> {
    let new = |now: Vec<(&str, BackendTarget)>, old: Vec<(&str, BackendTarget)>| -> Vec<(BackendTarget, Reference)> {
        let old: BTreeSet<_> =
            old.iter().filter_map(|(path, place)| Some((path.to_string(), reference(state, place)?))).collect();
        let now = now.into_iter().filter_map(|(path, place)| Some(((path.to_owned(), reference(state, &place)?), place)));
        now.filter(|(route, _)| !old.contains(route)).map(|((_, reference), place)| (place, reference)).collect()
    };
    let balanced = |spec: Option<&Spec>| match spec {
        Some(Spec::Lb(lb)) => lb.backends.iter().map(|backend| ("", backend.place.clone())).collect(),
        _ => Vec::new(),
    };
    let Spec::Webserver(webserver) = spec else { return new(balanced(Some(spec)), balanced(before)) };
    let sites = webserver.sites.iter().map(|(host, site)| match before {
        Some(Spec::Webserver(before)) => (site, before.sites.get(host)),
        _ => (site, None),
    });
    let changed = sites.filter(|(site, old)| Some(*site) != *old);
    changed.flat_map(|(site, old)| new(site_targets(site).collect(), old.into_iter().flat_map(site_targets).collect())).collect()
}

/// Returns the first backend that is new in `spec`, compared with `before`, and whose target does not exist in the cluster or
/// among the `registered` services.
///
/// A stopped container, a job without instances and a service without healthy instances all count as existing.
pub fn missing_backend<'a>(
    state: &'a ClusterState,
    registered: impl Iterator<Item = &'a str>,
    spec: &Spec,
    before: Option<&Spec>,
) -> Option<MissingBackend<'a>> {
    let added = Some(added_backends(state, spec, before)).filter(|added| !added.is_empty())?;
    let (mut workloads, mut aliases, mut services) = (BTreeSet::new(), BTreeSet::new(), registered.collect::<BTreeSet<_>>());
    for workload in workload::workloads(state) {
        let template = workload.template();
        let attached = template.attachments.iter().flat_map(|attachment| &attachment.aliases);
        workloads.insert(workload.name.as_str());
        aliases.extend(template.naming.aliases.iter().chain(attached).map(Name::as_str));
        services.extend(workload.offers().services.keys().map(Name::as_str));
    }
    // A host name can resolve to a network alias, but a `job:NAME` backend cannot.
    let hosts: BTreeSet<&str> = workloads.union(&aliases).copied().collect();
    added.into_iter().find_map(|(place, reference)| {
        let (name, is_service, known, other) = match reference {
            Reference::Service(name) => (name, true, &services, &workloads),
            Reference::Workload(name) if matches!(place, BackendTarget::Job(..)) => (name, false, &workloads, &services),
            Reference::Workload(name) => (name, false, &hosts, &services),
        };
        let is_other_kind = other.contains(name.as_str());
        (!known.contains(name.as_str())).then(|| MissingBackend { place, name, is_service, known: known.clone(), is_other_kind })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn missing(kind: &str, spec: &Value, before: Option<&Value>) -> Option<String> {
        let parse = |spec: &Value| api::json::from_value::<Spec>(json!({"kind": kind, "spec": spec})).unwrap();
        let state = ClusterState::default();
        missing_backend(&state, ["shop"].into_iter(), &parse(spec), before.map(parse).as_ref()).map(|missing| missing.name)
    }

    #[test]
    fn only_names_in_the_cluster_are_checked() {
        let of = |backend: &str| missing("lb", &json!({"backends": [backend]}), None);
        for backend in
            ["x:80", "x.app:80", "x.internal:80", "one:x:80=2", "job:x", "service:x", "x.consul:1", "x.service.consul:1"]
        {
            assert_eq!(of(backend).as_deref(), Some("x"), "{backend}");
        }
        for backend in ["10.0.0.9:80", "example.org:80", "www.example.app:80", "service:shop", "shop.consul:80"] {
            assert_eq!(of(backend), None, "{backend}");
        }
    }

    #[test]
    fn a_backend_that_is_gone_blocks_only_its_new_uses() {
        let before = json!({"backends": ["job:gone"]});
        assert_eq!(missing("lb", &json!({"backends": ["gone.app:81=3", "service:shop"]}), Some(&before)), None);
        assert!(missing("lb", &json!({"backends": ["job:gone", "service:gone"]}), Some(&before)).is_some());
        let sites = |sites: Value| json!({"server": "s1", "image": {"name": "nginx"}, "sites": sites});
        let before = sites(json!({"a.example": {"backend": "gone:80"}}));
        for (next, is_refused) in [
            (
                json!({"a.example": {"backend": "gone:80", "rate": 5}, "b.example": {"backend": "redirect:http://c.example"}}),
                false,
            ),
            (json!({"a.example": {"backend": "gone:80", "paths": {"/api": "gone:80"}}}), true),
            (json!({"a.example": {"backend": "gone:80"}, "b.example": {"backend": "gone:80"}}), true),
        ] {
            assert_eq!(missing("webserver", &sites(next.clone()), Some(&before)).is_some(), is_refused, "{next}");
        }
    }
}
