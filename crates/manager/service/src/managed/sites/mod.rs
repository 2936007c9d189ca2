//! Lists, shows, stores and deletes sites. Each change edits the web server's current record inside its transaction, so changes of
//! different sites never conflict.

mod change;
pub(crate) mod staging;

use crate::{
    discovery::{Discovery, service_catalogue::ServiceCatalogue},
    managed::managed_services::ManagedServices,
    state::records,
};
use admit::{Actor, sites};
use api::{
    ClusterState, Error, Name, Result,
    collections::Order as _,
    object::site::{self, SiteChange, SiteView},
    project::{NameAction, ObjectNames as _, ProjectId, ProjectScope, local_name},
    resource::{Kind, Record, Site, Spec},
    view::ChangeSummary,
};
use change::{Merge, NEEDS_BACKEND};
use cluster::{Cluster, Transaction};
use schemars::JsonSchema;
use serde::Deserialize;
use std::{
    collections::{BTreeMap, btree_map::Entry},
    sync::Arc,
};
use wire::certificates::site::{ascii_host, split_url};

/// The handle on the cluster's sites. Cheap to clone.
#[derive(Clone)]
pub struct Sites {
    pub(crate) cluster: Cluster,
    pub(crate) managed: ManagedServices,
    pub(crate) discovery: Discovery,
}

/// The site that a request changes.
struct Target<'a> {
    webserver: &'a Name,
    host: &'a str,
    /// The generation that the site must have.
    generation: Option<u64>,
}

/// The record of a web server with a staged site, and the state before that.
pub(crate) struct Staged {
    before: ClusterState,
    record: Arc<Record>,
}

/// Returns the site to store, given its web server and its current settings.
type Edit<'a> = &'a (dyn Fn(&Name, Site) -> Result<Site> + Sync);

/// The query parameters for creating or changing a site.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct PutSiteQuery {
    /// The web server. Default: the one that has the site, or else the only one.
    pub webserver: Option<Name>,
    /// Write only if the site has this generation; 0 means that the web server must not have it yet. Default: no condition.
    pub generation: Option<u64>,
    /// Accept new backends whose job, container or service does not exist yet.
    pub allow_missing: bool,
    /// Report what would be done, without changing anything.
    pub dry_run: bool,
}

/// The query parameters for deleting sites.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct DeleteSiteQuery {
    /// The web server. It is required only if several have a site.
    pub webserver: Option<Name>,
    /// Report what would be done, without changing anything.
    pub dry_run: bool,
}

/// Returns the host name and the web server of each site in a scope, ordered by host name.
pub fn all(state: &ClusterState, scope: ProjectScope) -> Vec<(String, Name)> {
    let mut all = Vec::new();
    for record in sites::shared_with(state, scope.project()).chain(state.records.in_scope(Kind::Webserver, scope)) {
        let Spec::Webserver(own) = &record.spec else { continue };
        let visible = own.sites.iter().filter(|(_, site)| scope.contains(&site.project_on(&record.name).prefix()));
        all.extend(visible.map(|(host, _)| (host.clone(), record.name.clone())));
    }
    all.order_by_key(Clone::clone);
    all
}

/// Returns a site as the API shows it, if it is in the scope.
pub fn view(state: &ClusterState, scope: ProjectScope, host: &str, webserver: &Name) -> Option<SiteView> {
    let Spec::Webserver(own) = &state.records.get(Kind::Webserver, webserver)?.spec else { return None };
    let stored = own.sites.get(host).filter(|site| scope.contains(&site.project_on(webserver).prefix()))?;
    let object = site::reference(stored.project_on(webserver), host);
    let metadata = state.metadata_of(&object).filter(|_| ProjectId::DEFAULT.owns(host));
    let mut spec = Site { project: ProjectId::DEFAULT, ..stored.clone() };
    spec.secrets(host).for_each(|(_, secret)| *secret = Default::default());
    let fault = state.site_health.get(&object.name).and_then(|health| health.fault());
    let problem = fault.map(|fault| format!("{}: {}", fault.summary(host), fault.describe()));
    Some(SiteView { name: host.to_owned(), webserver: webserver.clone(), spec, metadata, problem })
}

impl Sites {
    pub fn show(&self, actor: &Actor, host: &str, webserver: Option<&Name>) -> Result<SiteView> {
        let (state, host) = (self.cluster.state(), ascii_host(host));
        let found = sites::find(&state, actor.scope.project(), &host, webserver)?;
        found.and_then(|name| view(&state, actor.scope, &host, name)).ok_or_else(|| sites::no_site(&host, webserver))
    }

    /// Creates or replaces a site.
    pub async fn put(&self, actor: &Actor, host: &str, site: Site, query: &PutSiteQuery) -> Result<ChangeSummary> {
        let mut site = Site { owner: None, project: ProjectId::DEFAULT, ..site };
        site.visit_names(NameAction::Qualify(actor.scope.project()))?;
        self.store(actor, &ascii_host(host), &|_, _| Ok(site.clone()), query).await
    }

    /// Creates a site, or merges a change into it.
    pub async fn change(&self, actor: &Actor, host: &str, change: SiteChange, query: &PutSiteQuery) -> Result<ChangeSummary> {
        let (host, project, named) = (ascii_host(host), actor.scope.project(), query.webserver.as_ref());
        if change.backend.is_empty()
            && change.path.is_empty()
            && sites::find(&self.cluster.state(), project, &host, named)?.is_none()
        {
            return Err(sites::no_site(&host, named).hint(NEEDS_BACKEND));
        }
        let mut aliases = Vec::new();
        if let Some((service, _)) = change.backend.split_once(".consul:") {
            let all = ServiceCatalogue::new(&self.cluster, &self.discovery).list(actor);
            aliases.extend(all.into_iter().filter(|one| local_name(&one.name) == service).filter_map(|one| one.address));
        }
        let backend = Site { backend: change.backend.clone(), ..Site::default() }.qualified(ProjectScope::One(project))?.backend;
        let mut change = SiteChange { backend, ..change };
        change.visitors.set.visit_names(NameAction::Qualify(project))?;
        let merge = Merge { host: &host, change, aliases };
        self.store(actor, &host, &|webserver, site| merge.apply(webserver, site), query).await
    }

    async fn store(&self, actor: &Actor, host: &str, edit: Edit<'_>, query: &PutSiteQuery) -> Result<ChangeSummary> {
        // This refuses a host name that starts like a project's prefix.
        ProjectId::DEFAULT.qualify(host)?;
        let stage = |txn: &mut Transaction| -> Result<Staged> {
            let state = txn.state();
            let webserver = sites::destination(&state, actor.scope.project(), host, query.webserver.as_ref())?;
            self.stage(txn, Target { webserver, host, generation: query.generation }, edit)
        };
        let (staged, _) = self.cluster.transact_with(actor, true, stage).await?;
        self.check(&staged, query.allow_missing).await?;
        self.cluster.transact(actor, query.dry_run, |txn| stage(txn).map(drop)).await
    }

    /// Checks that a site's new backends exist, and that its running web server accepts the new configuration.
    pub(crate) async fn check(&self, Staged { before, record }: &Staged, allow_missing: bool) -> Result<()> {
        if !allow_missing {
            admit::backends::check(before, &self.discovery.current(record.name.project()), &record.name, &record.spec)?;
        }
        Box::pin(self.managed.check_with_servers(before, record)).await
    }

    /// Stages the site with this stored name on the web server that the manager chooses.
    pub(crate) fn stage_unplaced(&self, txn: &mut Transaction, name: &str, site: &Site) -> Result<Staged> {
        let (state, (project, host)) = (txn.state(), ProjectId::split(name));
        let (webserver, _) = sites::Unplaced::new(project, host).choose(&state)?;
        self.stage(txn, Target { webserver, host, generation: None }, &|_, _| Ok(site.clone()))
    }

    /// Stages a site on a web server. It keeps its owner.
    fn stage(&self, txn: &mut Transaction, target: Target<'_>, edit: Edit<'_>) -> Result<Staged> {
        let Target { webserver: name, host, generation } = target;
        let (state, project) = (txn.state(), txn.actor().scope.project());
        let mut webserver = staging::spec_of(&state, name)?;
        let known = webserver.sites.remove(host);
        let metadata = known.as_ref().and_then(|_| state.metadata_of(&site::reference(project, host)));
        match generation.filter(|asked| *asked != metadata.as_ref().map_or(0, |own| own.generation)) {
            Some(0) => return Err(Error::conflict(format!("{name} has the site {host} already"))),
            Some(_) => {
                return Err(Error::conflict(format!("site {host} was changed meanwhile"))
                    .with_reason(api::Reason::Outdated)
                    .hint("repeat the command"));
            }
            None => {}
        }
        let line = format!("{} site {host} on webserver {name}", if known.is_some() { "change" } else { "make" });
        let known = known.unwrap_or_default();
        let (owner, ingress, ingress_visitors) = (known.owner.clone(), known.ingress, known.ingress_visitors.clone());
        let site = Site { ingress_visitors, ..edit(name, known)? };
        webserver.sites.insert(host.to_owned(), Site { owner, ingress, project: sites::tenant(name, project), ..site });
        let warnings = staging::store(txn, &self.cluster, name, webserver)?;
        let record = records::find(&txn.state(), Kind::Webserver, name)?;
        let is_changed = record.generation != records::find(&state, Kind::Webserver, name)?.generation;
        txn.note(if is_changed { line } else { format!("site {host} needs no change") });
        txn.notes(warnings);
        Ok(Staged { before: state, record })
    }

    /// Deletes sites, or single paths of them, in one commit.
    pub async fn remove(&self, actor: &Actor, urls: &[String], query: &DeleteSiteQuery) -> Result<ChangeSummary> {
        let removed = self.cluster.transact(actor, query.dry_run, |txn| {
            let (state, named, mut edited) = (txn.state(), query.webserver.as_ref(), BTreeMap::new());
            for url in urls {
                let (host, path) = split_url(url);
                let name = sites::find(&state, actor.scope.project(), &host, named)?.ok_or_else(|| sites::no_site(url, named))?;
                let webserver = match edited.entry(name.clone()) {
                    Entry::Occupied(known) => known.into_mut(),
                    Entry::Vacant(new) => new.insert(staging::spec_of(&state, name)?),
                };
                remove_path(&mut webserver.sites, &host, path).ok_or_else(|| sites::no_site(url, Some(name)))?;
                txn.note(format!("delete site {host}{path} from webserver {name}"));
            }
            edited.into_iter().try_for_each(|(name, webserver)| staging::store_reduced(txn, &name, webserver))
        });
        removed.await
    }
}

/// Removes a path of a site, and the site if it has no destination left. The empty path stands for the whole site.
fn remove_path(sites: &mut BTreeMap<String, Site>, host: &str, path: &str) -> Option<()> {
    let site = sites.get_mut(host)?;
    if !path.is_empty() {
        site.paths.remove(path)?;
        site.path_http.remove(path);
        site.path_visitors.remove(path);
        site.ingress_visitors.remove(path);
    }
    if path.is_empty() || site.backend.is_empty() && site.paths.is_empty() {
        sites.remove(host);
    }
    Some(())
}
