//! The sites that a stack has on a web server which it does not own.
//!
//! Such a site is stored in its web server like any other, with the stack's name. It has no metadata of its own.

use crate::records;
use admit::sites::{candidates, tenant, unavailable, webservers};
use api::{
    ClusterState, Error, Name, Result,
    cluster::event::EventReason,
    object::{ObjectKind, ObjectRef},
    project::ProjectId,
    resource::{Kind, Resource as _, Secret, Site, Spec, Tls, Webserver, webserver::SiteOwner},
    spec::{Protocol, PublishedPort, validate},
    stack::StackSite,
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use cluster::{Cluster, Transaction};
use wire::certificates::site as certificate;

const HTTP_PORT: u16 = 80;
const HTTPS_PORT: u16 = 443;
/// A change of the stack replaces a self-signed certificate that expires within this time.
const RENEWAL_MARGIN: api::Span = api::Span::seconds(30 * 86_400);

/// A site as a stack lists it.
#[derive(Clone, Copy)]
pub(super) struct Wanted<'a> {
    pub stack: &'a Name,
    pub host: &'a str,
    pub site: &'a StackSite,
}

/// Returns the web server on which a stack has this site.
fn serving<'a>(state: &'a ClusterState, project: ProjectId, host: &str) -> Option<(&'a Name, &'a Webserver)> {
    candidates(state, project, host).into_iter().find(|(_, own)| own.sites.get(host).is_some_and(|site| site.owner.is_some()))
}

/// Returns the sites of the stacks that are accepted.
pub(super) fn owned(state: &ClusterState, project: ProjectId, accept: impl Fn(&Name) -> bool) -> Vec<ObjectRef> {
    let all = webservers(state, project).flat_map(|(_, own)| &own.sites);
    let own =
        all.filter(|(_, site)| site.owner.as_ref().is_some_and(|owner| owner.stack.project() == project && accept(&owner.stack)));
    // As an object of a stack, a site has its project's prefix like any other.
    own.map(|(host, _)| ObjectRef::new(ObjectKind::Site, project.prefix() + host)).collect()
}

/// Returns a site as its stack lists it. `export` converts a web server's spec to the form that a request would give.
pub(super) fn listed(state: &ClusterState, host: &str, export: impl FnOnce(Spec) -> Spec) -> Option<StackSite> {
    let (project, host) = ProjectId::split(host);
    let (_, webserver) = serving(state, project, host)?;
    let mut site = Site { project: ProjectId::DEFAULT, ..webserver.sites.get(host)?.clone() };
    let self_signed = site.owner.take()?.self_signed;
    let alone = Webserver { sites: [(host.to_owned(), site)].into(), ..webserver.clone() };
    let Spec::Webserver(mut exported) = export(alone.into()) else { return None };
    let Site { backend, tls, acme, .. } = exported.sites.remove(host)?;
    Some(StackSite { backend, self_signed, tls: tls.filter(|_| !self_signed), acme })
}

/// Checks a site before anything is staged.
pub(super) fn check(host: &str, site: &StackSite) -> Result<()> {
    if certificate::ascii_host(host) != host {
        return Err(Error::usage(format!("write the host name as {}", certificate::ascii_host(host))));
    }
    if site.self_signed && site.tls.is_some() {
        return Err(Error::usage("a site has either self_signed or tls"));
    }
    validate::check(Site::default().frontend(host).validate())
}

/// Returns the web server for a site: the one that has it, or else the first at port 80, or else the first.
fn choose<'a>(state: &'a ClusterState, Wanted { stack, host, .. }: Wanted<'_>) -> Result<(&'a Name, &'a Webserver)> {
    let usable = candidates(state, stack.project(), host);
    let having =
        serving(state, stack.project(), host).or_else(|| usable.iter().copied().find(|(_, own)| own.sites.contains_key(host)));
    if let Some((name, own)) = having {
        return match own.sites.get(host).and_then(|site| site.owner.as_ref()) {
            Some(owner) if owner.stack == *stack => Ok((name, own)),
            Some(owner) => Err(Error::conflict(format!("it belongs to stack {}", owner.stack)).hint("use another host name")),
            None => Err(Error::conflict(format!("{name} serves it already"))
                .hint(format!("use another host name, or remove it first: roost site delete {name} {host}"))),
        };
    }
    if usable.is_empty() && webservers(state, stack.project()).next().is_some() {
        return Err(unavailable(host));
    }
    let public = usable.iter().copied().find(|(_, own)| own.publish.iter().any(|port| port.host == HTTP_PORT));
    let missing = || Error::not_found("the cluster has no web server").hint("create one first: roost webserver add <server>");
    public.or_else(|| usable.first().copied()).ok_or_else(missing)
}

/// Returns the certificate that a site is to have. An omitted key is the stored one.
fn tls_of(txn: &Transaction, Wanted { host, site, .. }: Wanted<'_>, stored: &Site) -> Result<Option<Tls>> {
    if !site.self_signed {
        return Ok(site.tls.clone());
    }
    let was_self_signed = stored.owner.as_ref().is_some_and(|owner| owner.self_signed);
    let lasts = |tls: &&Tls| certificate::expiry(&tls.certificate).is_some_and(|end| end > txn.now().after(RENEWAL_MARGIN));
    if let Some(kept) = stored.tls.as_ref().filter(|_| was_self_signed).filter(lasts) {
        return Ok(Some(kept.clone()));
    }
    let (chain, key) = certificate::self_signed(host)?;
    Ok(Some(Tls { certificate: chain.into(), key: Secret { value: Some(STANDARD.encode(key)), sealed: None } }))
}

/// Returns the name of a site's web server, and its spec with the site.
pub(super) fn merged(txn: &Transaction, wanted: Wanted<'_>) -> Result<(Name, Spec)> {
    let state = txn.state();
    let (name, stored) = choose(&state, wanted)?;
    let mut webserver = stored.clone();
    let own = webserver.sites.entry(wanted.host.to_owned()).or_default();
    let attempt = own.acme.as_ref().map_or(0, |acme| acme.attempt);
    own.tls = tls_of(txn, wanted, own)?;
    own.acme = wanted.site.acme.clone().map(|acme| api::resource::Acme { attempt, ..acme });
    own.backend.clone_from(&wanted.site.backend);
    own.project = tenant(name, wanted.stack.project());
    own.owner = Some(SiteOwner { stack: wanted.stack.clone(), self_signed: wanted.site.self_signed });
    // A web server without any published port is meant to be reached inside the cluster.
    let lacks_https = !stored.publish.is_empty() && stored.publish.iter().all(|port| port.container != HTTPS_PORT);
    if wanted.site.is_secure() && lacks_https && name.project() == wanted.stack.project() {
        let port = PublishedPort { host: HTTPS_PORT, container: HTTPS_PORT, count: 1, protocol: Protocol::Tcp, address: None };
        webserver.publish.push(port);
    }
    let before = state.records.get(Kind::Webserver, name).map(AsRef::as_ref);
    Ok((name.clone(), admit::https::normalise(webserver.into(), name, before)?))
}

/// Stages the result of [`merged`] unless it equals the stored spec, and returns the warnings about it.
pub(super) fn stage(txn: &mut Transaction, cluster: &Cluster, name: &Name, spec: Spec) -> Result<Vec<String>> {
    let state = txn.state();
    let stored = state.records.get(Kind::Webserver, name).map(|record| &record.spec);
    if stored == Some(&spec) {
        return Ok(Vec::new());
    }
    let before = state.records.get(Kind::Webserver, name).map(AsRef::as_ref);
    admit::secret_values::check_supplied(txn.actor(), &spec, before)?;
    admit::resource_rights::check(&state, txn.actor(), name, &spec)?;
    let next = records::upserted(cluster, &state, name, spec)?;
    if stored == Some(&next.spec) {
        return Ok(Vec::new());
    }
    let warnings = admit::secret_values::warnings(&next.spec, before, cluster.keys(), txn.now());
    txn.event(ObjectRef::new(Kind::Webserver, name), EventReason::Changed, "a stack has changed one of its sites");
    txn.put(&next).map(|()| warnings)
}

/// Stages the removal of a site. Its web server stays.
pub(super) fn stage_remove(txn: &mut Transaction, host: &str) -> Result<()> {
    let state = txn.state();
    let (project, host) = ProjectId::split(host);
    let Some((name, stored)) = serving(&state, project, host) else { return Ok(()) };
    let mut webserver = stored.clone();
    webserver.sites.remove(host);
    let before = state.records.get(Kind::Webserver, name).map(AsRef::as_ref);
    txn.event(ObjectRef::new(Kind::Webserver, name), EventReason::Changed, format!("site {host} removed"));
    txn.put(&records::next_version(before, name, webserver.into(), None)?)
}

/// Fails if a web server, which its own stack is about to remove, has a site of another stack.
pub(super) fn check_unshared(state: &ClusterState, webserver: &Name) -> Result<()> {
    let all = webservers(state, webserver.project()).filter(|(name, _)| *name == webserver).flat_map(|(_, own)| &own.sites);
    let mut sites = all.filter(|(_, site)| site.project.is_default());
    match sites.find_map(|(host, site)| Some((host, &site.owner.as_ref()?.stack))) {
        Some((host, stack)) => Err(Error::conflict(format!("webserver {webserver} serves {host} for stack {stack}"))
            .hint("remove that site from its stack first")),
        None => Ok(()),
    }
}

/// Adds the sites of other stacks and of Ingresses to the spec of a web server that a stack lists. Returns whether there are any.
pub(super) fn keep_shared(spec: &mut Spec, stored: Option<&Spec>) -> Result<bool> {
    let (Spec::Webserver(listed), Some(Spec::Webserver(stored))) = (spec, stored) else { return Ok(false) };
    let mut has_any = false;
    for (host, site) in stored.redacted().sites.into_iter().filter(|(_, site)| site.project.is_default()) {
        let stack = site.owner.as_ref().map(|owner| format!("stack {}", owner.stack));
        let Some(owner) = stack.or_else(|| site.ingress.then(|| "an Ingress".to_owned())) else { continue };
        if listed.sites.insert(host.clone(), site).is_some() {
            return Err(Error::conflict(format!("the site {host} belongs to {owner}")));
        }
        has_any = true;
    }
    Ok(has_any)
}
