//! Keeps the sites of a namespace's Ingresses on the web servers.
//!
//! Any change in the namespace, and the manager itself, can add a site. The right to a host name therefore depends on who wrote
//! the Ingress, and never on the actor of the transaction.

use super::{Manifests, own::projects};
use crate::{
    managed::sites::staging::{HTTPS, plain_tls, self_signed},
    state::records,
};
use admit::{
    resource_rights::SHARED_SITES_MAX,
    sites::{Unplaced, may_add, tenant, with_default},
};
use api::{
    ClusterState, Error, Name, Result,
    cluster::event::EventReason,
    object::{ObjectRef, site},
    primitives::bundle,
    project::ProjectId,
    resource::{Kind, Manifest, Site, Spec, Tls, Webserver},
};
use cluster::{Cluster, Transaction, clock};
use kubemap::compile::ingress::{self, Sites, WantedSite};
use wire::certificates::site::{self as certificate, CertificateFile};

impl Manifests {
    /// Stages the sites of a project's Ingresses, and returns a warning for each that is not served as it is written.
    pub(super) fn stage_ingresses(&self, txn: &mut Transaction, project: ProjectId) -> Result<Vec<String>> {
        let state = txn.state();
        let Sites { by_host, warnings } = ingress::sites(&state, project);
        let mut update = Update { cluster: &self.cluster, state: &state, project, warnings };
        let mut placed = Vec::new();
        for (host, wanted) in &by_host {
            match choose(&state, project, host, wanted.is_approved) {
                Ok(webserver) => placed.push(Placed { webserver, host, wanted }),
                Err(why) => update.warnings.push(format!("the Ingress host {host} is not served yet: {why}")),
            }
        }
        for (name, stored) in with_default(&state, project) {
            let own: Vec<_> = placed.iter().filter(|one| one.webserver == name).collect();
            if !own.is_empty() || stored.sites.values().any(|site| is_own(site, name, project)) {
                update.stage(txn, name, stored, &own)?;
            }
        }
        let staged = txn.state();
        for Placed { host, wanted, .. } in placed {
            let object = site::reference(project, host);
            let entries = staged.site_entries(&object.name);
            // The same host name may be a stack's on another web server.
            let is_own = !entries.is_empty() && entries.iter().all(|(_, site)| site.ingress) && ProjectId::DEFAULT.owns(host);
            if let Some(owner) = wanted.owner.as_ref().filter(|_| is_own) {
                txn.set_owner(&object, &ObjectRef::new(Kind::Manifest, owner))?;
            }
        }
        Ok(update.warnings)
    }

    /// Brings all Ingresses' sites up to date, after a change of web servers, of IngressClasses or of projects' host names.
    pub async fn serve_ingresses(&self) -> Result<()> {
        let (state, actor) = (self.cluster.state(), admit::Actor::system("ingresses"));
        let projects = Vec::from_iter(projects(&state).filter(|id| Manifest::all(&state, *id, "Ingress").next().is_some()));
        let mut result = Ok(());
        for project in projects {
            let done = self
                .cluster
                .transact(&actor, false, |txn| {
                    stage_handover(txn, project).and_then(|()| self.stage_ingresses(txn, project).map(drop))
                })
                .await;
            result = result.and(done.map(drop));
        }
        result
    }
}

/// Records which Ingresses a new IngressClass has taken, so that they do not return to Roost when it is deleted.
fn stage_handover(txn: &mut Transaction, project: ProjectId) -> Result<()> {
    let state = txn.state();
    for (record, ingress) in Manifest::all(&state, project, "Ingress") {
        if ingress.foreign_class == Some(false) && kubemap::ingress_class::is_foreign(&state, ingress) {
            let taken = Manifest { foreign_class: Some(true), ..ingress.clone() };
            txn.put(&records::next_version(Some(record), &record.name, taken.into(), None)?)?;
        }
    }
    Ok(())
}

fn is_own(site: &Site, webserver: &Name, project: ProjectId) -> bool {
    site.ingress && site.project == tenant(webserver, project)
}

/// Returns the web server for an Ingress's host name, or the reason why it is not served.
fn choose<'a>(
    state: &'a ClusterState,
    project: ProjectId,
    host: &str,
    is_approved: bool,
) -> std::result::Result<&'a Name, &'static str> {
    let is_permitted = |name: &Name| is_approved || may_add(state, project, name, host);
    let chosen = Unplaced { project, host, is_approved, is_same: |site| site.ingress }.choose(state);
    match chosen {
        Ok((name, own)) if own.sites.get(host).map_or_else(|| is_permitted(name), |site| site.ingress) => Ok(name),
        _ => Err(match with_default(state, project).map(|(name, _)| is_permitted(name)).max() {
            None => "the cluster has no web server; create one: roost webserver add <server>",
            Some(true) => "another site has this host name",
            Some(false) => "an administrator must give this host name to the project, or write the Ingress",
        }),
    }
}

/// A site with its web server.
struct Placed<'a> {
    webserver: &'a Name,
    host: &'a str,
    wanted: &'a WantedSite,
}

/// A change of one project's sites.
struct Update<'a> {
    cluster: &'a Cluster,
    state: &'a ClusterState,
    project: ProjectId,
    warnings: Vec<String>,
}

impl Update<'_> {
    /// Stages a web server on which these replace the project's sites from Ingresses.
    fn stage(&mut self, txn: &mut Transaction, name: &Name, stored: &Webserver, sites: &[&Placed<'_>]) -> Result<()> {
        let (mut next, tenant) = (stored.clone(), tenant(name, self.project));
        next.sites.retain(|host, site| !is_own(site, name, self.project) || sites.iter().any(|one| one.host == host.as_str()));
        for one in sites {
            let known = stored.sites.get(one.host);
            let is_limited = known.is_none() && !tenant.is_default();
            if is_limited && next.sites.values().filter(|site| site.project == tenant).count() >= SHARED_SITES_MAX {
                self.warnings
                    .push(format!("{} is not served: a project has at most {SHARED_SITES_MAX} sites on {name}", one.host));
                continue;
            }
            next.sites
                .insert(one.host.to_owned(), Site { project: tenant, ..self.site(one, known.cloned().unwrap_or_default())? });
        }
        if next == *stored {
            return Ok(());
        }
        admit::site_limits::check_size(&next, Some(stored), tenant)?;
        let (state, cluster) = (txn.state(), self.cluster);
        let admitted = |spec: Webserver| records::upserted(cluster, &state, name, spec.into());
        let secure = || sites.iter().filter(|one| one.wanted.secret.is_some());
        let lacks_https = next.lacks_https();
        let mut record = None;
        if lacks_https && name.project().is_default() && secure().any(|one| one.wanted.is_approved) {
            let mut published = next.clone();
            published.publish.push(HTTPS);
            record = admitted(published).ok();
        }
        if lacks_https && record.is_none() && secure().next().is_some() {
            self.warnings.push(format!("webserver {} publishes no port for HTTPS", name.local()));
        }
        txn.event(ObjectRef::new(Kind::Webserver, name), EventReason::Changed, "Ingresses have changed its sites");
        txn.put(&record.map_or_else(|| admitted(next), Ok)?)
    }

    /// Returns the site to store. It keeps the settings that an Ingress cannot express.
    fn site(&mut self, placed: &Placed<'_>, mut known: Site) -> Result<Site> {
        let Site { backend, paths, max_body, allow_http, ingress_visitors, .. } = placed.wanted.site.clone();
        let tls = placed.wanted.secret.as_deref().map(|secret| self.tls(placed.host, secret, known.tls.take())).transpose()?;
        known.path_http.retain(|path, _| paths.contains_key(path));
        known.path_visitors.retain(|path, _| paths.contains_key(path));
        Ok(Site { backend, paths, max_body, allow_http, ingress_visitors, tls, ingress: true, ..known })
    }

    /// Returns the certificate in a Secret. Without a usable one, the site keeps its own or gets a self-signed one.
    fn tls(&mut self, host: &str, secret: &str, known: Option<Tls>) -> Result<Tls> {
        match self.read_secret(secret) {
            Ok(tls) => return Ok(known.filter(|known| known.certificate == tls.certificate).unwrap_or(tls)),
            Err(_) if secret.is_empty() => {}
            Err(error) => {
                self.warnings
                    .push(format!("{host} has a self-signed or earlier certificate: Secret {secret}: {}", error.message));
            }
        }
        known.map_or_else(|| self_signed(host), Ok)
    }

    fn read_secret(&self, secret: &str) -> Result<Tls> {
        let name = kubemap::names::object(secret)?.stored(self.project)?;
        let Some(Spec::Secret(stored)) = self.state.records.get(Kind::Secret, &name).map(|record| &record.spec) else {
            return Err(Error::not_found(format!("create it with kubectl create secret tls {secret} --cert FILE --key FILE")));
        };
        let entries =
            bundle::decode_secret(&self.cluster.keys().open(stored.sealed.as_deref().unwrap_or_default())?).unwrap_or_default();
        let file =
            |key: &str| CertificateFile::read(entries.get(key).ok_or_else(|| Error::usage(format!("it has no {key}")))?, key);
        let (certificates, key) = (file("tls.crt")?.certificates()?, file("tls.key")?.key()?);
        certificate::check_certificates(&certificates)?;
        let chain = certificate::chain_for(&certificates, &key)?;
        if certificate::expiry(&chain).is_some_and(|end| end < clock::now()) {
            return Err(Error::usage("its certificate has expired"));
        }
        Ok(plain_tls(chain, &key))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_host_name_needs_a_web_server_a_right_and_no_other_site() {
        let (mut state, shop) = (ClusterState::default(), ProjectId::from_random([1; 3]));
        assert!(choose(&state, shop, "a.example", true).unwrap_err().contains("webserver add"));
        let sites = json!({"taken.example": {"ingress": true}, "own.example": {"ingress": true, "project": shop}});
        let spec: Webserver = api::json::from_value(json!({"server": "s1", "image": {"name": "nginx"}, "sites": sites})).unwrap();
        state.records.insert(records::next_version(None, &"web".parse().unwrap(), spec.into(), None).unwrap().into());
        for (project, host, is_approved, is_served) in [
            (shop, "a.example", false, false),
            (shop, "a.example", true, true),
            (shop, "own.example", false, true),
            (shop, "taken.example", true, false),
            (ProjectId::DEFAULT, "a.example", false, true),
            (ProjectId::DEFAULT, "own.example", true, false),
            (ProjectId::DEFAULT, "*", false, false),
        ] {
            assert_eq!(choose(&state, project, host, is_approved).is_ok(), is_served, "{host}");
        }
    }
}
