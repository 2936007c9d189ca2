//! Ingresses. Several can share a host name, so all those of a namespace are compiled together, to sites of a web server.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use api::resource::frontend::backend::{BackendTarget, Scheme};
use api::resource::frontend::visitors::VisitorOptions;
use api::resource::webserver::{ANY_HOST, EXACT};
use api::resource::{Backend, Kind, Manifest, Site, Spec, Vservice};
use api::{Bytes, ClusterState, Name};
use api::{collections::Order as _, project::ProjectId};
use kubeobject::Failure;
use serde_json::Value;

use super::ingress_visitors::{self, NGINX, Surroundings};
use super::output::{Compiled, Input};
use super::read::{items, text};
use crate::names;

const HONOURED: [&str; 5] = ["rewrite-target", "ssl-redirect", "proxy-body-size", "backend-protocol", "use-regex"];
/// The Service that gets the requests of an Ingress with a restriction that Roost does not apply. It does not exist, so they fail.
const CLOSED: &str = "restriction-not-applied";
/// The endings with which a pattern means a prefix, each with the group that captures the rest of the path.
const ENDINGS: [(&str, Option<&str>); 7] = [
    ("(/|$)(.*)", Some("$2")),
    ("/?(.*)", Some("$1")),
    ("(/.*)", Some("$1")),
    ("(.*)", Some("$1")),
    ("(.+)", Some("$1")),
    (".*", None),
    ("/*", None),
];

/// The sites that the Ingresses of a namespace ask for.
#[derive(Debug, Default)]
pub struct Sites {
    pub by_host: BTreeMap<String, WantedSite>,
    pub warnings: Vec<String>,
}

/// One host name of one or more Ingresses.
#[derive(Debug, Default)]
pub struct WantedSite {
    /// The site with stored names, and without its certificate.
    pub site: Site,
    /// The Secret with the certificate. It is empty if an Ingress asks for TLS without naming one.
    pub secret: Option<String>,
    /// Whether an administrator has written one of the Ingresses.
    pub is_approved: bool,
    /// The stored name of the oldest of the Ingresses.
    pub owner: Option<Name>,
}

/// A path of an Ingress, or its default backend for one host name.
struct Route<'a> {
    field: String,
    host: &'a str,
    /// The entry of `paths`, which is null for the default backend.
    entry: &'a Value,
    backend: &'a Value,
}

fn annotation<'a>(document: &'a Value, name: &str) -> Option<&'a str> {
    document["metadata"]["annotations"][format!("{NGINX}{name}")].as_str()
}

fn routes(document: &Value) -> Vec<Route<'_>> {
    let (mut all, mut hosts) = (Vec::new(), BTreeSet::new());
    for (number, rule) in items(&document["spec"]["rules"]).enumerate() {
        let host = rule["host"].as_str().filter(|host| !host.is_empty()).unwrap_or(ANY_HOST);
        hosts.insert(host);
        for (at, entry) in items(&rule["http"]["paths"]).enumerate() {
            all.push(Route { field: format!("spec.rules[{number}].http.paths[{at}]"), host, entry, backend: &entry["backend"] });
        }
    }
    if let Some(backend) = document["spec"].get("defaultBackend") {
        hosts.extend(hosts.is_empty().then_some(ANY_HOST));
        all.extend(hosts.into_iter().map(|host| Route {
            field: "spec.defaultBackend".into(),
            host,
            entry: &Value::Null,
            backend,
        }));
    }
    all
}

impl Route<'_> {
    /// Returns the site's path, which is empty for the whole site, and the group that captures what follows it.
    fn path(&self) -> (String, Option<&'static str>) {
        let path = text(&self.entry["path"]);
        if self.entry["pathType"] == "Exact" {
            return (format!("{EXACT}{path}"), None);
        }
        let pattern = ENDINGS.into_iter().find_map(|(ending, group)| Some((path.strip_suffix(ending)?, group)));
        let (prefix, group) = pattern.unwrap_or((path, None));
        (prefix.trim_end_matches('/').to_owned(), group)
    }

    /// Returns the path that replaces the route's own. Without a group, `$1` is empty.
    fn rewrite<'d>(&self, document: &'d Value) -> Option<&'d str> {
        let target = annotation(document, "rewrite-target").filter(|_| !self.entry.is_null())?;
        let base = target.strip_suffix(self.path().1.unwrap_or("$1")).unwrap_or(target);
        (!target.is_empty() && self.entry["path"] != target).then_some(if base.is_empty() { "/" } else { base })
    }

    /// Returns the backend if a web server accepts the route. Its checks allow no character that is special to Nginx.
    fn checked(&self, document: &Value, project: ProjectId) -> Result<Backend, String> {
        let service = self.backend.get("service").ok_or("only a Service can be a backend")?;
        let name = names::object(text(&service["name"])).and_then(|name| name.stored(project));
        let port = service["port"]["name"].as_str().map_or_else(|| service["port"]["number"].to_string(), str::to_owned);
        let scheme = annotation(document, "backend-protocol").unwrap_or("http").parse::<Scheme>();
        let backend = Backend {
            label: None,
            place: BackendTarget::Vservice(name.map_err(|error| error.message)?, port),
            weight: 1,
            scheme: scheme.ok().filter(|scheme| !scheme.is_grpc()).ok_or("backend-protocol must be HTTP or HTTPS")?,
            path: self.rewrite(document).map(str::to_owned),
        };
        if !backend.to_string().parse::<Backend>().is_ok_and(|parsed| parsed == backend) {
            return Err("rewrite-target must be a plain path, which may end with the last group, as /$2 for /api(/|$)(.*)".into());
        }
        let mut site = Site { ingress: true, ..Site::default() };
        *destination(&mut site, self.path().0) = backend.to_string();
        site.errors(self.host).into_iter().next().map_or(Ok(backend), Err)
    }
}

fn destination(site: &mut Site, path: String) -> &mut String {
    if path.is_empty() { &mut site.backend } else { site.paths.entry(path).or_default() }
}

/// Parses a size as Nginx does.
fn body_size(size: &str) -> Option<Bytes> {
    let size = size.to_ascii_lowercase();
    let unit = [('k', 10), ('m', 20), ('g', 30)].into_iter().find_map(|(unit, shift)| Some((size.strip_suffix(unit)?, shift)));
    let (number, shift) = unit.unwrap_or((size.as_str(), 0));
    u64::try_from(number.parse::<i64>().ok()?.checked_mul(1_i64 << shift)?).ok().map(Bytes)
}

/// Returns the Secret for a host name. An entry that names the host wins over a wildcard, and over one without hosts.
fn secret<'a>(document: &'a Value, host: &str) -> Option<&'a str> {
    let entries = || items(&document["spec"]["tls"]).filter(|_| host != ANY_HOST);
    let naming = |name: &str| entries().find(|entry| items(&entry["hosts"]).any(|own| text(own) == name));
    let named = naming(host).or_else(|| naming(&format!("*.{}", host.split_once('.')?.1)));
    named.or_else(|| entries().find(|entry| entry["hosts"][0].is_null())).map(|entry| text(&entry["secretName"]))
}

/// Fails if an Ingress has a restriction that Roost does not apply, or one that is not valid.
fn check_restrictions(input: &Input<'_>) -> Result<(), Failure> {
    super::restrictions::check(input)?;
    let read = ingress_visitors::read(input.document);
    read.map(drop).map_err(|(name, why)| input.refuse(format!("metadata.annotations[{NGINX}{name}]"), why))
}

/// Checks an Ingress, which has no objects of its own.
pub(super) fn compile(input: &Input<'_>, compiled: &mut Compiled) -> Result<(), Failure> {
    let document = input.document;
    check_restrictions(input)?;
    for (key, value) in document["metadata"]["annotations"].as_object().into_iter().flatten() {
        let field = format!("metadata.annotations[{key}]");
        match key.strip_prefix(NGINX) {
            Some("proxy-body-size") if body_size(text(value)).is_none() => {
                return Err(input.refuse(field, "use a size such as 8m"));
            }
            Some(name) if HONOURED.contains(&name) || ingress_visitors::is_applied(key, text(value)) => {}
            _ if key.contains("ingress.kubernetes.io/")
                || key.starts_with("cert-manager.io/")
                || key.starts_with("nginx.org/") =>
            {
                compiled.warnings.push(format!("{field} has no effect"));
            }
            _ => {}
        }
    }
    for route in routes(document) {
        let backend = route.checked(document, ProjectId::DEFAULT).map_err(|why| input.refuse(&route.field, why))?;
        if backend.path.is_some() && route.path().1.is_none() && route.entry["pathType"] != "Exact" {
            compiled.warnings.push(format!("{}: rewrite-target replaces the prefix and keeps the rest of the path", route.field));
        }
        if route.host == ANY_HOST && !document["spec"]["tls"][0].is_null() {
            compiled.warnings.push(format!("{} has no host name, so it is served without TLS", route.field));
        }
    }
    Ok(())
}

/// Returns the sites for a project's Ingresses. Where two differ about a path or a setting, the older one wins.
pub fn sites(state: &ClusterState, project: ProjectId) -> Sites {
    let all = Manifest::all(state, project, kubeobject::Kind::Ingress.as_str());
    let mut own = Vec::from_iter(all.filter(|(_, ingress)| !crate::ingress_class::is_foreign(state, ingress)));
    own.order_by_key(|(record, _)| record.created);
    let (names, manifests): (Vec<_>, Vec<&Manifest>) = own.into_iter().map(|(record, ingress)| (&record.name, ingress)).unzip();
    let mut sites = merge(state, project, &manifests);
    for (name, manifest) in names.into_iter().zip(manifests) {
        for route in routes(&manifest.document) {
            if let Some(wanted) = sites.by_host.get_mut(route.host) {
                wanted.owner.get_or_insert_with(|| name.clone());
            }
        }
    }
    sites
}

fn merge(state: &ClusterState, project: ProjectId, manifests: &[&Manifest]) -> Sites {
    let mut all: Vec<_> =
        manifests.iter().flat_map(|own| routes(&own.document).into_iter().map(move |route| (*own, route))).collect();
    all.order_by_key(|(_, route)| route.entry.is_null());
    let (mut sites, mut served) = (Sites::default(), Vec::new());
    for (manifest, route) in all {
        let document: &Value = &manifest.document;
        let Ok(mut backend) = route.checked(document, project) else { continue };
        // An earlier release stored such Ingresses. Their paths stay, so that no shorter path of another Ingress serves them.
        let input = Input { kind: kubeobject::Kind::Ingress, name: manifest.name(), namespace: "", document };
        let refusal = check_restrictions(&input).err();
        if refusal.is_some() {
            let Ok(closed) = names::object(CLOSED).and_then(|name| name.stored(project)) else { continue };
            backend.place = BackendTarget::Vservice(closed, "80".to_owned());
        }
        let wanted = sites.by_host.entry(route.host.to_owned()).or_default();
        wanted.is_approved |= manifest.by_administrator;
        wanted.site.max_body = wanted.site.max_body.or_else(|| body_size(annotation(document, "proxy-body-size")?));
        if let Some(name) = secret(document, route.host).filter(|_| wanted.secret.is_none()) {
            wanted.secret = Some(name.to_owned());
            wanted.site.allow_http = annotation(document, "ssl-redirect") == Some("false");
        }
        let place = destination(&mut wanted.site, route.path().0);
        let warning = if place.is_empty() {
            *place = backend.to_string();
            served.push((manifest, route.host, route.path().0));
            let refusal = refusal.and_then(|refusal| Some(format!("Roost does not apply {}", refusal.causes.first()?.field)));
            refusal.or_else(|| unusable(state, &backend.place)).map(|why| format!("{why}, so its requests get status 503"))
        } else {
            (!route.entry.is_null()).then(|| format!("an earlier rule has {}{}", route.host, text(&route.entry["path"])))
        };
        sites.warnings.extend(warning.map(|why| format!("Ingress {}: {why}", manifest.name())));
    }
    for (manifest, host, path) in served {
        let Some(wanted) = sites.by_host.get_mut(host) else { continue };
        let (namespace, is_approved) = (state.projects.name_of(project).unwrap_or_default(), manifest.by_administrator);
        match visitor_options(manifest, &Surroundings { host, site: &wanted.site, project, namespace, is_approved }) {
            Ok(options) if options.is_empty() => {}
            Ok(options) => drop(wanted.site.ingress_visitors.insert(path, options)),
            Err(why) => {
                let closed = ["0.0.0.0/0", "::/0"].iter().filter_map(|range| range.parse().ok()).collect();
                wanted.site.ingress_visitors.insert(path, VisitorOptions { deny: Some(closed), ..VisitorOptions::default() });
                sites.warnings.push(format!("Ingress {}: {why}, so its requests get status 403", manifest.name()));
            }
        }
    }
    sites.warnings.dedup();
    sites
}

/// Returns the options for the paths of an Ingress. An Ingress with an annotation that is not valid has none, because it is closed.
fn visitor_options(manifest: &Manifest, around: &Surroundings<'_>) -> Result<VisitorOptions, &'static str> {
    let mut options = ingress_visitors::read(&manifest.document).unwrap_or_default();
    if let Some(service) = options.auth_service() {
        options.forward_auth = Some(around.resolve(service)?.to_string());
    }
    Ok(options)
}

/// Returns why a backend cannot have instances.
fn unusable(state: &ClusterState, place: &BackendTarget) -> Option<String> {
    let BackendTarget::Vservice(name, port) = place else { return None };
    let why = match state.records.get(Kind::Vservice, name).and_then(|record| Vservice::of(record)) {
        None => format!("does not exist yet (create it with kubectl expose deployment NAME --name {})", name.local()),
        Some(service) if service.alias.is_some() => "has the type ExternalName".to_owned(),
        Some(service) if service.tcp_port(port).is_none() => format!("has no TCP port {port}"),
        Some(_) => return None,
    };
    Some(format!("Service {} {why}", name.local()))
}

/// Returns the addresses of the web servers that serve a project's Ingresses.
pub fn addresses(state: &ClusterState, project: ProjectId) -> Vec<IpAddr> {
    let mut all = BTreeSet::new();
    for record in state.records.of_kind(Kind::Webserver) {
        let Spec::Webserver(own) = &record.spec else { continue };
        let project_of = |site: &Site| if site.project.is_default() { record.name.project() } else { site.project };
        if own.sites.values().any(|site| site.ingress && project_of(site) == project) {
            let servers = own.all_servers().iter().filter(|_| own.vip.is_none()).filter_map(|name| state.servers.get(name));
            all.extend(servers.map(|server| server.address).filter(IpAddr::is_ipv4));
            all.extend(own.vip.as_ref().map(|vip| vip.address));
        }
    }
    all.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn ingress(path_type: &str, path: &str, target: &str) -> Value {
        let entry =
            json!({"pathType": path_type, "path": path, "backend": {"service": {"name": "web", "port": {"name": "http"}}}});
        json!({
            "metadata": {"name": "a", "annotations": {"nginx.ingress.kubernetes.io/rewrite-target": target}},
            "spec": {"rules": [{"host": "a.example.org", "http": {"paths": [entry]}}]},
        })
    }

    #[test]
    fn the_ingresses_of_a_host_become_one_site() {
        let fallback = json!({"service": {"name": "rest", "port": {"number": 80}}});
        let tls = json!([{"hosts": ["*.example.org"], "secretName": "key"}]);
        let documents = [
            json!({"spec": {"defaultBackend": fallback}}),
            json!({"spec": {"defaultBackend": fallback, "rules": [{"host": "a.example.org"}], "tls": tls}}),
            ingress("ImplementationSpecific", "/api(/|$)(.*)", "/v1/$2"),
            ingress("Prefix", "/api/", ""),
            ingress("Exact", "/api", ""),
            ingress("Prefix", "/", "/"),
        ];
        let manifests = documents.map(|document| api::json::from_value::<Manifest>(json!({"document": document})).unwrap());
        let sites = merge(&ClusterState::default(), ProjectId::DEFAULT, &manifests.each_ref());
        let own = &sites.by_host["a.example.org"];
        let expected = [("", "vservice::web:http"), ("/api", "vservice::web:http/v1/"), ("=/api", "vservice::web:http")];
        assert_eq!(own.site.routes().collect::<Vec<_>>(), expected);
        assert_eq!((own.secret.as_deref(), own.is_approved), (Some("key"), false));
        assert_eq!(sites.by_host["*"].site.backend, "vservice::rest:80");
        assert!(sites.warnings.concat().contains("an earlier rule has a.example.org/api/"));
    }

    #[test]
    fn a_stored_ingress_with_a_restriction_is_closed_and_hides_its_path() {
        let mut private = ingress("Prefix", "/admin", "");
        private["metadata"]["annotations"]["nginx.ingress.kubernetes.io/auth-type"] = json!("basic");
        let manifests =
            [ingress("Prefix", "/", ""), private].map(|one| api::json::from_value::<Manifest>(json!({"document": one})).unwrap());
        let sites = merge(&ClusterState::default(), ProjectId::DEFAULT, &manifests.each_ref());
        let expected = [("", "vservice::web:http"), ("/admin", "vservice::restriction-not-applied:80")];
        assert_eq!(sites.by_host["a.example.org"].site.routes().collect::<Vec<_>>(), expected);
        assert!(sites.warnings.concat().contains("auth-type], so its requests get status 503"));
    }

    #[test]
    fn an_annotation_applies_only_to_the_paths_of_its_ingress() {
        let (mut office, mut foreign) = (ingress("Prefix", "/", ""), ingress("Prefix", "/admin", ""));
        office["metadata"]["annotations"][format!("{NGINX}allowlist-source-range")] = json!("192.0.2.0/24");
        foreign["metadata"]["annotations"][format!("{NGINX}auth-url")] = json!("http://sso.other.svc/check");
        let manifests = [office, foreign, ingress("Prefix", "/hook", "")]
            .map(|one| api::json::from_value::<Manifest>(json!({"document": one})).unwrap());
        let sites = merge(&ClusterState::default(), ProjectId::DEFAULT, &manifests.each_ref());
        let site = &sites.by_host["a.example.org"].site;
        assert!(site.visitors_of("").allow.is_some() && site.visitors_of("/hook").is_empty());
        assert_eq!(site.visitors_of("/admin").deny.unwrap().len(), 2);
    }

    #[test]
    fn text_that_is_special_to_nginx_is_refused() {
        for (path, target) in
            [("/a;b", ""), ("/a {", ""), ("/a\n", ""), ("/[a-z]", ""), ("/a", "/$host"), ("/a", "x"), ("/a", "/b=2")]
        {
            for document in ["Exact", "Prefix"].map(|path_type| ingress(path_type, path, target)) {
                let input = Input { kind: kubeobject::Kind::Ingress, name: "a", namespace: "default", document: &document };
                assert!(compile(&input, &mut Compiled::default()).is_err(), "{path} {target}");
            }
        }
        assert_eq!(["8M", "1;", "-1", "99999999999g"].map(body_size), [Some(Bytes(8 << 20)), None, None, None]);
    }
}
