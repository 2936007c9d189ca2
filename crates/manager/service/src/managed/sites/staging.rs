//! Stages changes of single sites in the records of their web servers, and creates the web server that stacks and apps share.

use crate::state::records;
use admit::sites::webservers;
use api::{
    ClusterState, Error, Name, Result,
    cluster::{event::EventReason, server::Liveness},
    object::ObjectRef,
    project::ProjectId,
    resource::{Kind, Secret, Site, Spec, Tls, Webserver},
    spec::{ImageRef, Protocol, PublishedPort, validate},
    view::SummaryLine,
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use cluster::{Cluster, Transaction, keyring};

/// The catalogue app that a new web server runs, and the stem of its name.
pub const WEBSERVER_APP: &str = "nginx";
pub const HTTP: PublishedPort = PublishedPort { host: 80, container: 80, count: 1, protocol: Protocol::Tcp, address: None };
pub const HTTPS: PublishedPort = PublishedPort { host: 443, container: 443, ..HTTP };

/// Returns a certificate whose key has not been encrypted yet.
pub fn plain_tls(chain: String, key: &str) -> Tls {
    Tls { certificate: chain.into(), key: Secret { value: Some(STANDARD.encode(key)), sealed: None } }
}

pub fn self_signed(host: &str) -> Result<Tls> {
    wire::certificates::site::self_signed(host).map(|(chain, key)| plain_tls(chain, &key))
}

/// Returns a copy of a stored web server.
pub fn spec_of(state: &ClusterState, name: &Name) -> Result<Webserver> {
    match &records::find(state, Kind::Webserver, name)?.spec {
        Spec::Webserver(own) => Ok(own.clone()),
        _ => Err(Error::usage(format!("{name} is not a web server"))),
    }
}

/// Admits and stages a web server whose sites have been edited, unless it equals the stored one. Returns the warnings about it.
pub fn store(txn: &mut Transaction, cluster: &Cluster, name: &Name, edited: Webserver) -> Result<Vec<SummaryLine>> {
    let state = txn.state();
    let before = records::find(&state, Kind::Webserver, name)?;
    let spec = admit::https::normalise(edited.into(), name, Some(&before))?;
    if spec == before.spec {
        return Ok(Vec::new());
    }
    validate::check(spec.validate())?;
    admit::secret_values::check_supplied(txn.actor(), &spec, Some(&before))?;
    let spec = keyring::encrypt_secrets(cluster, spec)?;
    admit::resource_rights::check(&state, txn.actor(), name, &spec)?;
    let warnings = admit::secret_values::warnings(&spec, Some(&before), cluster.keys(), txn.now());
    let next = records::upserted(cluster, &state, name, spec)?;
    if next.spec != before.spec {
        txn.event(ObjectRef::new(Kind::Webserver, name), EventReason::Changed, "one of its sites was changed");
        txn.put(&next)?;
    }
    Ok(warnings)
}

/// Stages a web server that has only lost sites or paths. That needs no admission, so nothing can prevent it.
pub(super) fn store_reduced(txn: &mut Transaction, name: &Name, reduced: Webserver) -> Result<()> {
    let before = records::find(&txn.state(), Kind::Webserver, name)?;
    txn.event(ObjectRef::new(Kind::Webserver, name), EventReason::Changed, "sites were removed");
    txn.put(&records::next_version(Some(&before), name, reduced.into(), None)?)
}

/// Stages the removal of a project's sites that are selected by host name and settings. The web servers stay.
pub fn remove_where(txn: &mut Transaction, project: ProjectId, select: &dyn Fn(&str, &Site) -> bool) -> Result<()> {
    for (name, stored) in webservers(&txn.state(), project) {
        let mut reduced = stored.clone();
        reduced.sites.retain(|host, site| site.project_on(name) != project || !select(host, site));
        if reduced.sites.len() < stored.sites.len() {
            store_reduced(txn, name, reduced)?;
        }
    }
    Ok(())
}

/// Stages a web server without an owner in the project of `image`, and returns its name. It runs on the first server that has one
/// of these sets of ports free, beginning with the caller's own.
pub fn create_webserver(txn: &mut Transaction, cluster: &Cluster, image: &str, ports: &[&[PublishedPort]]) -> Result<Name> {
    let (state, prefix) = (txn.state(), ProjectId::of(image).prefix());
    let mut names = (1..=u16::MAX).filter_map(|number| format!("{prefix}{WEBSERVER_APP}{number}").parse::<Name>().ok());
    let is_free =
        |name: &Name| state.records.managed(name).is_none() && admit::container::check_name_available(&state, name).is_ok();
    let name = names.find(is_free).ok_or_else(|| Error::conflict("no name is free for a web server"))?;
    let (here, mut failure) = (txn.actor().server(&state), None);
    let servers = here.iter().filter_map(|here| state.servers.get(here)).chain(state.servers.values());
    for server in servers.filter(|server| server.takes_workloads() && state.liveness(&server.name) == Liveness::Alive) {
        for publish in ports {
            let new = Webserver {
                server: server.name.clone(),
                servers: Vec::new(),
                vip: None,
                image: ImageRef { name: image.to_owned(), digest: None },
                publish: publish.to_vec(),
                sites: Default::default(),
                trusted_proxies: Vec::new(),
                proxy_protocol_from: Vec::new(),
                quiet: false,
            };
            let Err(error) = records::stage_upsert(txn, cluster, &name, new.into()) else {
                txn.event(ObjectRef::new(Kind::Webserver, &name), EventReason::Created, "created for the first site");
                return Ok(name);
            };
            failure.get_or_insert(error);
        }
    }
    let hint = "create a web server at other ports first: roost webserver add <server> -p 8080:80 -p 8443:443";
    Err(failure.map_or_else(|| Error::not_placed("no server is available for a web server"), |error| error.hint(hint)))
}
