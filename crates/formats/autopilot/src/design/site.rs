//! The application's site and its certificate.

use super::draft::Draft;
use crate::{
    choices::Address,
    facts::{Certificate, Facts},
};
use api::{
    Error, Result,
    object::ObjectKind,
    resource::frontend::https::LETS_ENCRYPT,
    spec::NetworkMode,
    stack::{StackObject, StackSite},
};
use serde::Deserialize as _;
use serde_json::json;
use std::net::Ipv4Addr;

/// The top-level domains that are reserved or used only in private networks.
const PRIVATE_DOMAINS: [&str; 11] =
    ["localhost", "test", "internal", "local", "example", "invalid", "arpa", "lan", "home", "corp", "localdomain"];

/// Whether no public CA issues a certificate for a host.
fn is_private(host: &str) -> bool {
    host.parse::<Ipv4Addr>().is_ok() || host.rsplit('.').next().is_some_and(|domain| PRIVATE_DOMAINS.contains(&domain))
}

/// Returns the certificate settings of the previous run, as far as they can serve this host.
fn earlier(facts: &Facts, host: &str) -> Option<Certificate> {
    let sites = facts.cluster.own.of_kind(ObjectKind::Site).filter(|_| !facts.choices.is_reset);
    let sites = sites.filter_map(|object| Some((object, StackSite::deserialize(&object.spec).ok()?)));
    let (object, site) = sites.min_by_key(|(object, site)| (object.name != host, site.acme.is_none()))?;
    // The manager keeps keys for each host name, so another one cannot inherit them.
    let is_same = object.name == host;
    let acme = site.acme.filter(|acme| is_same || acme.eab.is_none());
    Some(Certificate { self_signed: false, tls: site.tls.filter(|_| is_same), acme })
}

/// Chooses the certificate of an HTTPS site, and returns it with the reason.
fn certificate(facts: &Facts, host: &str) -> (StackSite, String) {
    let (asked, before) = (&facts.certificate, earlier(facts, host).unwrap_or_default());
    let is_asked = asked.self_signed || asked.tls.is_some() || asked.acme.is_some();
    let Certificate { self_signed, tls, acme } = if is_asked { asked } else { &before };
    let acme = acme.clone().filter(|acme| acme.url != LETS_ENCRYPT || !is_private(host));
    // An order that cannot be made does not take away the site's own certificate.
    let tls = if tls.is_none() && acme.is_none() && !*self_signed { &before.tls } else { tls };
    let text = match (&acme, tls) {
        (Some(acme), _) => format!("from {}, with the contact {}", acme.url, acme.email),
        (None, Some(_)) => "your own".to_owned(),
        _ if *self_signed => "self-signed, because --self-signed says so".to_owned(),
        _ if is_private(host) => format!("self-signed, because no public CA certifies {host}"),
        _ => "self-signed, which browsers warn about; --acme EMAIL orders one from Let's Encrypt".to_owned(),
    };
    let self_signed = tls.is_none() && (*self_signed || acme.is_none());
    (StackSite { self_signed, tls: tls.clone(), acme, ..StackSite::default() }, text)
}

/// Adds a site for each address, which leads to the main job's port.
pub fn add(draft: &mut Draft, facts: &Facts, addresses: &[Address], port: Option<u16>) -> Result<()> {
    let Certificate { self_signed, tls, acme } = &facts.certificate;
    if (*self_signed || tls.is_some() || acme.is_some()) && addresses.iter().all(|address| !address.is_secure) {
        return Err(Error::usage("a certificate needs an HTTPS site: add --url HOST, without http://"));
    }
    let Some(port) = port.filter(|_| !addresses.is_empty()) else {
        draft.explain("site", "none, because there is no --url");
        return Ok(());
    };
    let (job, template) = (draft.main.name.clone(), &mut draft.main.definition.template);
    if matches!(template.network, NetworkMode::Host | NetworkMode::None) {
        return Err(Error::usage(format!("a web server cannot reach {job}, because of its network_mode")));
    }
    template.network = NetworkMode::Cluster;
    let published = template.publish.len();
    template.publish.retain(|own| own.container != port || own.count != 1 || own.protocol != api::spec::Protocol::Tcp);
    let replaced = if template.publish.len() < published { ", in place of the port that the source publishes" } else { "" };
    for address in addresses {
        let (site, why) = match address.is_secure {
            true => certificate(facts, &address.host),
            false => (StackSite::default(), "none, because the URL begins with http://".to_owned()),
        };
        let site = StackSite { backend: format!("job:{job}:{port}"), ..site };
        draft.put(StackObject::new(ObjectKind::Site, &address.host, json!(site)));
        draft.explain("site", format!("{} on the cluster's shared web server{replaced}", address.url()));
        draft.explain("certificate", why);
    }
    Ok(())
}
