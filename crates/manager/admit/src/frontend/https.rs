//! Admission of the certificates and host names of sites and load balancers.
//!
//! [`normalise`] runs while new keys are still in plain text, and [`check`] once they are encrypted. Neither touches a
//! certificate that is already stored, so a record can still be changed if a later release validates more strictly.

use api::{
    ClusterState, Error, Name, Result, Timestamp,
    collections::CollectMap as _,
    resource::{Lb, Record, Secret, Spec, Tls, Webserver, webserver::REDIRECT},
    view::SummaryLine,
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use std::{collections::BTreeMap, sync::Arc};
use wire::certificates::site::{self, CertificateFile, ascii_host, ascii_url};

/// Decrypts a stored key.
type Decrypt<'a> = &'a dyn Fn(&Secret) -> Result<String>;

/// Returns the certificate that a stored web server has for the site `host`, or that of a stored load balancer, which ignores
/// `host`.
fn stored_certificate<'a>(spec: Option<&'a Spec>, host: &str) -> Option<&'a Tls> {
    match spec? {
        Spec::Lb(lb) => lb.tls.as_ref(),
        Spec::Webserver(webserver) => webserver.sites.get(host)?.tls.as_ref(),
        _ => None,
    }
}

/// Returns each certificate with the host name of its site, or the name of its load balancer.
fn certificates<'a>(spec: &'a mut Spec, name: &'a Name) -> Vec<(&'a str, &'a mut Tls)> {
    match spec {
        Spec::Lb(lb) => lb.tls.iter_mut().map(|tls| (name.as_str(), tls)).collect(),
        Spec::Webserver(own) => {
            own.sites.iter_mut().filter_map(|(host, site)| Some((host.as_str(), site.tls.as_mut()?))).collect()
        }
        _ => Vec::new(),
    }
}

fn prefix_error(subject: &str, error: Error) -> Error {
    Error { message: format!("{subject}: {}", error.message), ..error }
}

fn balancer_error(name: &Name, error: Error) -> Error {
    prefix_error(&format!("{name} refuses this configuration"), error)
}

/// Converts host names to ASCII, and new certificates and keys to plain PEM. A private key that is bundled with a certificate
/// moves to the key field.
pub fn normalise(mut spec: Spec, name: &Name, before: Option<&Record>) -> Result<Spec> {
    let before = before.map(|before| &before.spec);
    match &mut spec {
        Spec::Lb(lb) => {
            lb.url = lb.url.as_deref().map(ascii_host);
            normalise_staged(lb).map_err(|error| balancer_error(name, error))?;
        }
        Spec::Webserver(webserver) => normalise_hosts(webserver)?,
        _ => {}
    }
    for (host, tls) in certificates(&mut spec, name) {
        if tls.key.value.is_some() || stored_certificate(before, host).is_none_or(|known| known.certificate != tls.certificate) {
            let (certificate, key) = separate(&tls.certificate, Some(&tls.key)).map_err(|error| prefix_error(host, error))?;
            *tls = Tls { certificate, key: key.unwrap_or_else(|| tls.key.clone()) };
        }
    }
    Ok(spec)
}

fn normalise_hosts(webserver: &mut Webserver) -> Result<()> {
    let mut sites = BTreeMap::new();
    for (host, mut site) in std::mem::take(&mut webserver.sites) {
        for destination in site.paths.values_mut().chain([&mut site.backend]) {
            if let Some(url) = destination.strip_prefix(REDIRECT).filter(|url| !url.is_ascii()) {
                *destination = format!("{REDIRECT}{}", ascii_url(url));
            }
        }
        let host = ascii_host(&host);
        if sites.insert(host.clone(), site).is_some() {
            return Err(Error::usage(format!("the site {host:?} is named twice, in different spellings")));
        }
    }
    webserver.sites = sites;
    Ok(())
}

fn normalise_staged(lb: &mut Lb) -> Result<()> {
    if let Some(text) = &lb.next_certificate {
        let (certificate, key) = separate(text, lb.next_key.as_ref())?;
        (lb.next_certificate, lb.next_key) = (Some(certificate), key.or(lb.next_key.take()));
    } else if let Some(key) = read_key(lb.next_key.as_ref())? {
        lb.next_key = Some(secret(&key.key()?));
    }
    Ok(())
}

/// Returns the certificates as PEM, and the private key if the request included one.
fn separate(certificate: &str, key: Option<&Secret>) -> Result<(Arc<str>, Option<Secret>)> {
    let certificate = CertificateFile::read(certificate.as_bytes(), "the certificate field")?;
    let (certificates, key) = site::split_certificates_and_key(&certificate, read_key(key)?.as_ref())?;
    Ok((certificates.into(), key.as_deref().map(secret)))
}

fn read_key(key: Option<&Secret>) -> Result<Option<CertificateFile>> {
    let Some(value) = key.and_then(|key| key.value.as_ref()) else { return Ok(None) };
    let bytes =
        STANDARD.decode(value).map_err(|_| Error::usage("the value of the key is not in Base64: encode the whole file"))?;
    CertificateFile::read(&bytes, "the key field").map(Some)
}

fn secret(key: &str) -> Secret {
    Secret { value: Some(STANDARD.encode(key)), sealed: None }
}

/// Sorts each new certificate chain. Rejects a certificate and key that the web server or load balancer could not use.
pub fn check(spec: &mut Spec, name: &Name, before: Option<&Spec>, open: Decrypt<'_>) -> Result<()> {
    if let Spec::Lb(lb) = spec {
        activate_staged_pair(lb, open).map_err(|error| balancer_error(name, error))?;
    }
    for (host, tls) in certificates(spec, name) {
        let known = stored_certificate(before, host);
        if known != Some(tls) {
            tls.certificate = sorted_chain(tls, known, open).map_err(|error| prefix_error(host, error))?;
        }
    }
    Ok(())
}

fn sorted_chain(tls: &Tls, known: Option<&Tls>, open: Decrypt<'_>) -> Result<Arc<str>> {
    let key = open(&tls.key)?;
    site::check_certificates(&tls.certificate)?;
    if known.is_some_and(|known| known.key == tls.key) && !site::has_certificate_for(&tls.certificate, &key) {
        return Err(Error::usage("no key came with the certificate, and the stored key belongs to another certificate")
            .hint("give the new key too: -k FILE"));
    }
    Ok(site::chain_for(&tls.certificate, &key)?.into())
}

/// Rejects an expired certificate that would replace a valid one. The user has picked the wrong file, which would take the site
/// down.
pub fn check_expiry(state: &ClusterState, spec: &Spec, before: Option<&Spec>, now: Timestamp) -> Result<()> {
    let known = before.map(Spec::frontends).unwrap_or_default();
    // A load balancer has one certificate, whatever its host name.
    let is_balancer = matches!(spec, Spec::Lb(_));
    for front in spec.frontends() {
        let earlier = known.iter().find(|known| is_balancer || known.host == front.host);
        let old = earlier.and_then(|earlier| plan::served_certificate(state, *earlier));
        let (Some(new), Some(old)) = (plan::served_certificate(state, front), old) else { continue };
        if new.certificate != old.certificate
            && let Some(expired) = site::expiry(&new.certificate).filter(|expires| *expires < now)
            && let Some(valid) = site::expiry(&old.certificate).filter(|expires| *expires > now)
        {
            let error =
                Error::usage(format!("the new certificate expired at {expired}, and the one in use is valid until {valid}"));
            return Err(error.hint("name the file of the renewed certificate"));
        }
    }
    Ok(())
}

/// Activates a load balancer's staged certificate and key once they form a pair. They may arrive in separate requests, and the
/// old pair stays in use until the new one is complete.
fn activate_staged_pair(lb: &mut Lb, open: Decrypt<'_>) -> Result<()> {
    lb.next_certificate.iter().try_for_each(|text| site::check_certificates(text))?;
    let halves = usize::from(lb.next_certificate.is_some()) + usize::from(lb.next_key.is_some());
    let certificate = lb.next_certificate.as_ref().or(lb.tls.as_ref().map(|tls| &tls.certificate)).cloned();
    let key = lb.next_key.as_ref().or(lb.tls.as_ref().map(|tls| &tls.key)).cloned();
    let Some((certificate, key)) = certificate.zip(key).filter(|_| halves > 0) else { return Ok(()) };
    let plain = open(&key)?;
    if halves == 2 || site::has_certificate_for(&certificate, &plain) {
        let tls = Tls { certificate: site::chain_for(&certificate, &plain)?.into(), key };
        (lb.tls, lb.acme, lb.next_certificate, lb.next_key) = (Some(tls), None, None, None);
    }
    Ok(())
}

/// Returns one warning for each reason why clients may reject the certificates that a request changes. The secrets in `requested`
/// must already be encrypted.
pub fn warnings(requested: &Spec, before: Option<&Spec>, open: Decrypt<'_>, now: Timestamp) -> Vec<SummaryLine> {
    if requested.frontends().is_empty() {
        return Vec::new();
    }
    let mut spec = before.map_or_else(|| requested.clone(), |before| requested.clone().inherit_secrets(before));
    let mut staged = None;
    if let Spec::Lb(lb) = &mut spec {
        let next = lb.next_certificate.clone();
        staged = activate_staged_pair(lb, open).ok().and(next).filter(|_| lb.next_certificate.is_none());
    }
    let known: BTreeMap<_, _> =
        before.iter().flat_map(|before| before.frontends()).map(|front| (front.host, front.tls)).collect_map();
    let changed = spec.frontends().into_iter().filter(|front| front.acme.is_none() && known.get(&front.host) != Some(&front.tls));
    let warned = changed.filter_map(|front| {
        let tls = front.tls?;
        let chain = site::chain_for(&tls.certificate, &open(&tls.key).ok()?).ok()?;
        let all = site::warnings(&chain, staged.as_ref().unwrap_or(&tls.certificate), front.host, now);
        let subject = front.host.map(|host| format!("{host}: ")).unwrap_or_default();
        Some(all.into_iter().map(move |warning| SummaryLine::warning(format!("{subject}{warning}"))))
    });
    warned.flatten().collect()
}
