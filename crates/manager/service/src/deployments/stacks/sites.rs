//! The sites that a stack has on a web server which it does not own. The stack sets only their backends, certificates and
//! options for visitors.

use super::Stacks;
use crate::managed::sites::staging::{self, HTTP, HTTPS};
use admit::sites::{Unplaced, tenant, webservers};
use api::{
    ClusterState, Error, Name, Result,
    object::ObjectRef,
    project::ProjectId,
    resource::{Kind, Resource as _, Site, Spec, Tls, Webserver, webserver::SiteOwner},
    spec::validate,
    stack::StackSite,
};
use cluster::Transaction;
use wire::certificates::site as certificate;

/// A change of the stack replaces a self-signed certificate that expires within this time.
const RENEWAL_MARGIN: api::Span = api::Span::seconds(30 * 86_400);

/// A site as a stack lists it.
#[derive(Clone, Copy)]
pub(super) struct Wanted<'a> {
    pub stack: &'a Name,
    pub host: &'a str,
    pub site: &'a StackSite,
}

/// Returns a site as its stack lists it. `export` converts a web server's spec to the form that a request would give.
pub(super) fn listed(state: &ClusterState, name: &str, export: impl FnOnce(Spec) -> Spec) -> Option<StackSite> {
    let (webserver, stored) = state.site_entries(name).into_iter().find(|(_, site)| site.owner.is_some())?;
    let host = ProjectId::split(name).1;
    let mut site = Site { project: ProjectId::DEFAULT, ..stored.clone() };
    let self_signed = site.owner.take()?.self_signed;
    let alone = Webserver { sites: [(host.to_owned(), site)].into(), ..staging::spec_of(state, webserver).ok()? };
    let Spec::Webserver(mut exported) = export(alone.into()) else { return None };
    let Site { backend, tls, acme, visitors, .. } = exported.sites.remove(host)?;
    Some(StackSite { backend, self_signed, tls: tls.filter(|_| !self_signed), acme, visitors, min_servers: None })
}

/// Checks the name of a site.
pub(super) fn check_host(host: &str) -> Result<()> {
    if certificate::ascii_host(host) != host {
        return Err(Error::usage(format!("write the host name as {}", certificate::ascii_host(host))));
    }
    validate::check(Site::default().frontend(host).validate())
}

/// Checks a site before anything is staged.
pub(super) fn check(host: &str, site: &StackSite) -> Result<()> {
    if site.self_signed && site.tls.is_some() {
        return Err(Error::usage("a site has either self_signed or tls"));
    }
    check_host(host)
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
    staging::self_signed(host).map(Some)
}

impl Stacks {
    /// Stages a web server if there is an image for one, unless another change has created one meanwhile.
    pub(super) fn stage_webserver(&self, txn: &mut Transaction, image: Option<&str>) -> Result<Option<ObjectRef>> {
        let image = image.filter(|image| webservers(&txn.state(), ProjectId::of(image)).next().is_none());
        let created = image.map(|image| staging::create_webserver(txn, &self.cluster, image, &[&[HTTP, HTTPS]]));
        Ok(created.transpose()?.map(|name| ObjectRef::new(Kind::Webserver, name)))
    }

    /// Stages a site that has no other owner, and returns the warnings about it.
    pub(super) fn stage_site(&self, txn: &mut Transaction, wanted: Wanted<'_>, checks_backend: bool) -> Result<Vec<String>> {
        let (state, project, host) = (txn.state(), wanted.stack.project(), wanted.host);
        let (name, stored) = Unplaced { is_same: |site| site.owner.is_some(), ..Unplaced::new(project, host) }.choose(&state)?;
        if stored.sites.get(host).is_some_and(|site| site.owner.is_none()) {
            return Err(Error::conflict(format!("{name} serves it already"))
                .hint(format!("use another host name, or remove it first: roost site delete {name} {host}")));
        }
        let mut webserver = stored.clone();
        let own = webserver.sites.entry(host.to_owned()).or_default();
        let attempt = own.acme.as_ref().map_or(0, |acme| acme.attempt);
        own.tls = tls_of(txn, wanted, own)?;
        own.acme = wanted.site.acme.clone().map(|acme| api::resource::Acme { attempt, ..acme });
        own.backend.clone_from(&wanted.site.backend);
        own.visitors = wanted.site.visitors.clone().or(own.visitors.clone());
        own.project = tenant(name, project);
        own.owner = Some(SiteOwner { stack: wanted.stack.clone(), self_signed: wanted.site.self_signed });
        if wanted.site.is_secure() && webserver.lacks_https() && name.project() == project {
            webserver.publish.push(HTTPS);
        }
        if checks_backend {
            admit::backends::check(&state, &self.resources.discovery.current(name.project()), name, &webserver.clone().into())?;
        }
        let warnings = staging::store(txn, &self.cluster, name, webserver)?;
        let shortage = super::site_servers::stage(txn, &self.cluster, name, wanted.site.min_servers.unwrap_or(1).into())?;
        Ok(warnings.iter().map(api::view::SummaryLine::message).chain(shortage).collect())
    }
}

/// Stages the removal of a stack's site. Its web server stays.
pub(super) fn stage_remove(txn: &mut Transaction, name: &str) -> Result<()> {
    let (project, host) = ProjectId::split(name);
    staging::remove_where(txn, project, &|other, site| other == host && site.owner.is_some())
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
