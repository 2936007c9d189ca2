//! Shared web servers: web servers of the default project on which other projects have sites.
//!
//! A project sees such a web server with only its own sites, and a change that it makes replaces only those.

use crate::references::no_resource;
use api::{
    ClusterState, Error, Name, Result,
    collections::CollectMap as _,
    project::{ProjectId, ProjectScope},
    resource::{Kind, Record, Resource as _, Site, Spec, Webserver, webserver::ANY_HOST},
    spec::validate,
};
use std::{collections::BTreeMap, sync::Arc};

/// Returns the value of [`Site::project`] in the sites that `project` has on a web server.
pub fn tenant(webserver: &Name, project: ProjectId) -> ProjectId {
    if webserver.project().is_default() { project } else { ProjectId::DEFAULT }
}

/// Whether a pattern in a project's allowed hosts covers a host name.
pub(crate) fn covers(pattern: &str, host: &str) -> bool {
    pattern == host || pattern.strip_prefix('*').is_some_and(|parent| parent.starts_with('.') && host.ends_with(parent))
}

/// Whether an administrator has given a project this host name on a web server.
pub fn is_given(state: &ClusterState, project: ProjectId, webserver: &Name, host: &str) -> bool {
    let patterns = state.projects.get(project).and_then(|project| project.settings.allowed.hosts.get(webserver));
    patterns.into_iter().flatten().any(|pattern| covers(pattern, host))
}

/// Returns the web servers of the default project on which another project has sites or host names.
pub fn shared_with(state: &ClusterState, project: ProjectId) -> impl Iterator<Item = &Arc<Record>> {
    let is_shared = move |record: &Record| {
        state.projects.get(project).is_some_and(|own| own.settings.allowed.hosts.contains_key(&record.name))
            || matches!(&record.spec, Spec::Webserver(own) if own.sites.values().any(|site| site.project == project))
    };
    let all = state.records.in_scope(Kind::Webserver, ProjectScope::One(ProjectId::DEFAULT));
    all.filter(move |record| !project.is_default() && is_shared(record))
}

/// Whether another project has sites or host names on a web server.
pub fn is_shared(state: &ClusterState, name: &Name) -> bool {
    let spec = state.records.get(Kind::Webserver, name).map(|record| &record.spec);
    name.project().is_default()
        && (matches!(spec, Some(Spec::Webserver(own)) if own.sites.values().any(|site| !site.project.is_default()))
            || state.projects.all().any(|project| project.settings.allowed.hosts.contains_key(name)))
}

/// Returns the stored name of the web server that a project means by a name: its own, or else a shared one.
pub fn resolve(state: &ClusterState, scope: ProjectScope, stored: Name) -> Name {
    if state.records.managed(&stored).is_some() {
        return stored;
    }
    let shared = shared_with(state, scope.project()).find(|record| record.name.as_str() == stored.local());
    shared.map_or(stored, |record| record.name.clone())
}

/// Returns the web servers that a project sees, the shared ones first.
pub fn webservers(state: &ClusterState, project: ProjectId) -> impl Iterator<Item = (&Name, &Webserver)> {
    let all = shared_with(state, project).chain(state.records.in_scope(Kind::Webserver, ProjectScope::One(project)));
    all.filter_map(|record| if let Spec::Webserver(own) = &record.spec { Some((&record.name, own)) } else { None })
}

/// Returns all web servers of the default project, and then the project's own.
pub fn with_default(state: &ClusterState, project: ProjectId) -> impl Iterator<Item = (&Name, &Webserver)> {
    let projects = [ProjectId::DEFAULT].into_iter().chain((!project.is_default()).then_some(project));
    let all = projects.flat_map(move |id| state.records.in_scope(Kind::Webserver, ProjectScope::One(id)));
    all.filter_map(|record| if let Spec::Webserver(own) = &record.spec { Some((&record.name, own)) } else { None })
}

/// Whether a project may add a host name without an administrator. The default project has those that were not given to another.
pub fn may_add(state: &ClusterState, project: ProjectId, webserver: &Name, host: &str) -> bool {
    let is_free = || match host {
        ANY_HOST => !is_shared(state, webserver),
        _ => !state.projects.all().any(|other| is_given(state, other.id, webserver, host)),
    };
    !webserver.project().is_default() || is_given(state, project, webserver, host) || project.is_default() && is_free()
}

/// Whether a URL without a port reaches a web server.
pub fn is_at_port_80(webserver: &Webserver) -> bool {
    webserver.publish.iter().any(|port| port.host == 80)
}

/// A site whose web server the manager chooses: that of a stack, an app, an Ingress or `POST /v1/apply`.
#[derive(Clone, Copy)]
pub struct Unplaced<'a> {
    pub project: ProjectId,
    pub host: &'a str,
    /// Whether an administrator has approved the host name, so that every web server of the default project can take it.
    pub is_approved: bool,
    /// Recognises the site if the project has its host name on several web servers.
    pub is_same: fn(&Site) -> bool,
}

impl<'a> Unplaced<'a> {
    pub fn new(project: ProjectId, host: &'a str) -> Self {
        Self { project, host, is_approved: false, is_same: |_| true }
    }

    /// Returns the web server on which the project has the host name. Otherwise returns the first that can take it, and prefers
    /// one that needs no administrator, and then one at port 80.
    pub fn choose(self, state: &ClusterState) -> Result<(&Name, &Webserver)> {
        let Self { project, host, is_approved, is_same } = self;
        let usable = with_default(state, project).filter(|(name, own)| match own.sites.get(host) {
            Some(site) => site.project == tenant(name, project),
            None => is_approved || name.project() == project || is_given(state, project, name, host),
        });
        let best = usable.min_by_key(|(name, own)| {
            let site = own.sites.get(host);
            (!site.is_some_and(is_same), site.is_none(), !may_add(state, project, name, host), !is_at_port_80(own))
        });
        best.ok_or_else(|| if webservers(state, project).next().is_some() { unavailable(host) } else { no_webserver() })
    }
}

/// Returns the web servers that a request can mean: the one that it names, or else all that the project sees.
fn meant<'a>(state: &'a ClusterState, project: ProjectId, named: Option<&Name>) -> Result<Vec<(&'a Name, &'a Webserver)>> {
    let Some(named) = named else { return Ok(webservers(state, project).collect()) };
    let stored = resolve(
        state,
        ProjectScope::One(project),
        api::project::LocalName::parse("web server", named.as_str())?.stored(project)?,
    );
    let found = webservers(state, project).find(|(name, _)| **name == stored);
    Ok(vec![found.ok_or_else(|| no_resource(state, Kind::Webserver, &stored))?])
}

fn ambiguous(start: &str, all: &[(&Name, &Webserver)]) -> Error {
    let names: Vec<_> = all.iter().map(|(name, _)| name.local()).collect();
    Error::usage(format!("{start} the web servers {}: name one before the host name", names.join(",")))
        .detail("in the API, the query parameter webserver names it")
}

/// Returns the web server on which a project has a site. Fails if there are several, and none is `named`.
pub fn find<'a>(state: &'a ClusterState, project: ProjectId, host: &str, named: Option<&Name>) -> Result<Option<&'a Name>> {
    let mut all = meant(state, project, named)?;
    all.retain(|(name, own)| own.sites.get(host).is_some_and(|site| site.project_on(name) == project));
    if all.len() > 1 { Err(ambiguous(&format!("{host} is on"), &all)) } else { Ok(all.pop().map(|(name, _)| name)) }
}

/// Returns the web server for a request that stores a site: the `named` one, the one that has the site, or else the only one.
pub fn destination<'a>(state: &'a ClusterState, project: ProjectId, host: &str, named: Option<&Name>) -> Result<&'a Name> {
    if let Some(name) = find(state, project, host, named)? {
        return Ok(name);
    }
    match meant(state, project, named)?.as_slice() {
        [] => Err(no_webserver()),
        [(_, own)] if own.sites.contains_key(host) => Err(unavailable(host)),
        [(name, _)] => Ok(name),
        all => Err(ambiguous("there are", all)),
    }
}

pub fn no_webserver() -> Error {
    Error::not_found("there is no web server").hint("add one: roost webserver add <server>")
}

pub fn no_site(url: &str, webserver: Option<&Name>) -> Error {
    let message = webserver.map_or(format!("no web server has the site {url}"), |name| format!("{name} has no site {url}"));
    Error::not_found(message).hint("see: roost site list")
}

/// Returns a record as a scope sees it: a web server has only the sites of that project.
pub fn restricted(record: &Arc<Record>, scope: ProjectScope) -> Arc<Record> {
    let (Spec::Webserver(webserver), ProjectScope::One(project)) = (&record.spec, scope) else { return Arc::clone(record) };
    let own = webserver.sites.iter().filter(|(_, site)| site.project == tenant(&record.name, project));
    let sites = own.map(|(host, site)| (host.clone(), Site { project: ProjectId::DEFAULT, ..site.clone() })).collect_map();
    let spec = Webserver { sites, ..without_sites(webserver) }.into();
    Arc::new(Record { name: record.name.clone(), spec, history: Vec::new(), ..**record })
}

/// Whether these are two versions of a shared web server in which all projects but `own` have the same sites and backends.
pub fn keeps_other_projects(old: &Record, new: &Record, own: ProjectId) -> bool {
    let (Spec::Webserver(before), Spec::Webserver(after)) = (&old.spec, &new.spec) else { return false };
    let [before, after] = [before, after].map(|spec| {
        let others = spec.sites.iter().filter(|(_, site)| site.project != own);
        others
            .map(|(host, site)| (host, site.project, &site.backend, &site.paths, Vec::from_iter(site.auth_services())))
            .collect::<Vec<_>>()
    });
    old.name.project().is_default() && before == after
}

/// Returns the settings of a web server.
pub(crate) fn without_sites(own: &Webserver) -> Webserver {
    Webserver {
        server: own.server.clone(),
        servers: own.servers.clone(),
        vip: own.vip.clone(),
        image: own.image.clone(),
        publish: own.publish.clone(),
        sites: BTreeMap::new(),
        trusted_proxies: own.trusted_proxies.clone(),
        proxy_protocol_from: own.proxy_protocol_from.clone(),
        quiet: own.quiet,
    }
}

/// Returns the spec to store for a request. A web server keeps the stored sites of all but the requesting [`tenant`].
pub fn merged(tenant: ProjectId, requested: Spec, stored: Option<&Record>) -> Result<Spec> {
    let Spec::Webserver(mut next) = requested else { return Ok(requested) };
    let stored = stored.and_then(|record| if let Spec::Webserver(own) = &record.spec { Some(own) } else { None });
    if !tenant.is_default() && stored.is_none_or(|stored| without_sites(stored).redacted() != without_sites(&next)) {
        return Err(Error::not_allowed("this web server is shared: a project can change only its own sites there"));
    }
    next.sites.retain(|_, site| site.project.is_default());
    for (host, site) in &mut next.sites {
        site.project = tenant;
        site.owner = stored.and_then(|stored| stored.sites.get(host)?.owner.clone());
    }
    let own = next.sites.len();
    for (host, site) in stored.iter().flat_map(|stored| &stored.sites).filter(|(_, site)| site.project != tenant) {
        if next.sites.insert(host.clone(), site.clone()).is_some() {
            return Err(unavailable(host));
        }
    }
    if next.sites.len() > own {
        validate::check(next.validate())?;
    }
    Ok(next.into())
}

/// The error for a host name that a project was not given, or that another project has. It does not tell these apart.
pub fn unavailable(host: &str) -> Error {
    Error::not_allowed(format!("the host name {host} is not available to this project"))
        .hint("an administrator gives a project its host names")
}
