//! Sites as objects. A site's settings are stored in its web server's record, and its metadata under a key of its own.
//!
//! A site is named after its host name. If several web servers serve one host name for a project, they share one object.

use super::{ObjectKind, ObjectMeta, ObjectRef};
use crate::{
    Bytes, ClusterState, Name,
    project::{ProjectId, ProjectScope},
    resource::{
        Acme, Kind, Record, Records, Secret, Site, Spec, Tls,
        frontend::{proxy::HttpChange, visitors::VisitorChange},
    },
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The path of the list of sites.
pub const PATH: &str = "/v1/sites";
/// The path that deletes several sites, or paths of sites, in one commit.
pub const DELETE_PATH: &str = "/v1/sites:delete";

/// A site on one web server, without its secrets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SiteView {
    /// The host name.
    pub name: String,
    /// The web server that serves the site.
    pub webserver: Name,
    /// The site's settings.
    pub spec: Site,
    /// The site's UID, generation, labels, annotations and owner.
    pub metadata: Option<ObjectMeta>,
    /// How the site fails its visitors, if it does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

/// A request to create a site or one of its paths, or to change some settings. Omitted settings stay as they are.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SiteChange {
    /// The path that `backend`, `http` and `visitors` apply to, such as `/api`. Default: the whole site.
    pub path: String,
    /// The destination. A new site or path needs one.
    pub backend: String,
    /// Whether `backend` may replace another destination. By default it may with the site's first certificate, or if it is the
    /// `.consul` name of the service at the current address.
    pub replace: Option<bool>,
    /// The certificate for HTTPS. Without `acme`, it ends the use of an ACME CA.
    pub tls: Option<Tls>,
    /// The ACME CA. The current certificate is served until the CA has issued a new one.
    pub acme: Option<Acme>,
    /// Refuses the request if it would replace a certificate.
    pub keep_certificate: bool,
    /// Refuses the request if the site would have no certificate.
    pub require_https: bool,
    /// The maximum size of a request body; 0 means no limit.
    pub max_body: Option<Bytes>,
    /// The maximum requests per second from one client address; 0 means no limit.
    pub rate: Option<u16>,
    /// Users for basic authentication, as an htpasswd file.
    pub users: Option<Secret>,
    /// Removes the current users.
    pub remove_users: bool,
    /// Whether requests need the API token of a user who has a role in the site's project.
    pub require_sign_in: Option<bool>,
    /// The change of headers, timeouts, trusted proxies and TLS options.
    pub http: HttpChange,
    /// The change of compression, lists of addresses, authentication by a service, sticky sessions and maintenance.
    #[serde(skip_serializing_if = "VisitorChange::is_empty")]
    pub visitors: VisitorChange,
}

/// A request to delete sites.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SiteRemoval {
    /// The host names. With a path, as in `example.org/api`, only that path is removed.
    pub sites: Vec<String>,
}

/// Returns the reference to a project's site.
pub fn reference(project: ProjectId, host: &str) -> ObjectRef {
    ObjectRef::new(ObjectKind::Site, project.prefix() + host)
}

impl Site {
    /// Whether the site is served over HTTPS.
    pub const fn is_secure(&self) -> bool {
        self.tls.is_some() || self.acme.is_some()
    }

    /// Returns the project of a site that this web server has.
    pub fn project_on(&self, webserver: &Name) -> ProjectId {
        if self.project.is_default() { webserver.project() } else { self.project }
    }
}

impl Record {
    /// Returns the sites in this record. A host name that starts like a project's prefix cannot name an object, and is left out.
    pub fn site_objects(&self) -> impl Iterator<Item = (ObjectRef, &Site)> {
        let sites = if let Spec::Webserver(own) = &self.spec { Some(&own.sites) } else { None };
        let named = sites.into_iter().flatten().filter(|(host, _)| ProjectId::DEFAULT.owns(host));
        named.map(|(host, site)| (reference(site.project_on(&self.name), host), site))
    }
}

impl ClusterState {
    /// Returns each web server that has the site with this stored name, and the site's settings there.
    pub fn site_entries(&self, name: &str) -> Vec<(&Name, &Site)> {
        site_entries(&self.records, name)
    }

    /// Drops the fault of each site whose destinations are no longer those in `earlier`. Such a fault describes routes that are
    /// gone, so the site has no verdict until its next check.
    pub fn drop_outdated_site_faults(&mut self, earlier: &Records) {
        let destinations = |records: &Records, name: &str| {
            Vec::from_iter(site_entries(records, name).into_iter().map(|(_, site)| (site.backend.clone(), site.paths.clone())))
        };
        let failing = self.site_health.iter().filter(|(_, health)| health.fault().is_some()).map(|(name, _)| name);
        let outdated = Vec::from_iter(failing.filter(|name| destinations(earlier, name) != destinations(&self.records, name)));
        if !outdated.is_empty() {
            self.set_site_health(outdated.into_iter().fold(self.site_health.clone(), |health, name| health.without(name)));
        }
    }
}

fn site_entries<'a>(records: &'a Records, name: &str) -> Vec<(&'a Name, &'a Site)> {
    let (project, host) = ProjectId::split(name);
    let projects = [ProjectId::DEFAULT].into_iter().chain((!project.is_default()).then_some(project));
    let records = projects.flat_map(|id| records.in_scope(Kind::Webserver, ProjectScope::One(id)));
    let found = records.filter_map(|record| {
        let Spec::Webserver(own) = &record.spec else { return None };
        Some((&record.name, own.sites.get(host)?))
    });
    found.filter(|(webserver, site)| site.project_on(webserver) == project).collect()
}
