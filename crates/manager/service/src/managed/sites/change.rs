//! Merges a partial change into a site.

use admit::sites::no_site;
use api::{
    Error, Name, Result,
    object::site::SiteChange,
    resource::{Backend, Site},
};
use std::num::NonZeroU16;

pub(super) const NEEDS_BACKEND: &str = "to create it, name its backend after the host name";

/// A change of the site with this host name.
pub(super) struct Merge<'a> {
    pub host: &'a str,
    pub change: SiteChange,
    /// The addresses of the service that the new backend names.
    pub aliases: Vec<String>,
}

impl Merge<'_> {
    /// Returns a web server's site with the change. A new site starts with the defaults.
    pub fn apply(&self, webserver: &Name, mut site: Site) -> Result<Site> {
        let (host, change) = (self.host, self.change.clone());
        let path = change.path;
        let is_for_host = change.require_sign_in.is_some() || change.rate.is_some() || change.max_body.is_some();
        if (is_for_host || change.users.is_some() || change.remove_users) && !path.is_empty() {
            return Err(Error::usage(format!(
                "--require-sign-in, --auth, --rate and --max-body apply to all of {host}: give them without the path {path}"
            )));
        }
        self.set_backend(webserver, &mut site)?;
        if self.has_certificate() {
            if change.keep_certificate && site.is_secure() {
                return Err(Error::conflict(format!("{host} has a certificate already")).hint("to keep it, request no new one"));
            }
            (site.tls, site.acme) = (change.tls.or(site.tls.take()), change.acme);
        }
        site.max_body = change.max_body.or(site.max_body);
        site.rate = change.rate.map_or(site.rate, NonZeroU16::new);
        site.users = if change.remove_users { change.users } else { change.users.or(site.users.take()) };
        site.require_sign_in = change.require_sign_in.unwrap_or(site.require_sign_in);
        change.visitors.apply(&mut site, &path)?;
        change.http.apply(if path.is_empty() { &mut site.http } else { site.path_http.entry(path).or_default() })?;
        site.path_http.retain(|_, options| !options.is_empty());
        if change.require_https && !site.is_secure() {
            return Err(Error::usage(format!("{host} has no certificate for HTTPS: add --acme EMAIL, -c and -k, or -s")));
        }
        Ok(site)
    }

    const fn has_certificate(&self) -> bool {
        self.change.tls.is_some() || self.change.acme.is_some()
    }

    fn set_backend(&self, webserver: &Name, site: &mut Site) -> Result<()> {
        let SiteChange { path, backend, replace, .. } = &self.change;
        let url = format!("{}{path}", self.host);
        if backend.is_empty() {
            let exists = if path.is_empty() { *site != Site::default() } else { site.paths.contains_key(path) };
            return if exists { Ok(()) } else { Err(no_site(&url, Some(webserver)).hint(NEEDS_BACKEND)) };
        }
        // A site's first certificate moves it to the HTTPS port, so it counts as a new site.
        let is_new = self.has_certificate() && !site.is_secure();
        let place = if path.is_empty() { &mut site.backend } else { site.paths.entry(path.clone()).or_default() };
        let before = std::mem::replace(place, backend.clone());
        if before.is_empty() || is_same_place(&before, backend) || replace.unwrap_or(is_new || self.aliases.contains(&before)) {
            return Ok(());
        }
        let hint = if replace.is_none() { "add --replace to change it" } else { "change that site instead" };
        Err(Error::conflict(format!("{webserver} has {url} already, at {before}")).hint(hint))
    }
}

/// Whether two backends or redirect targets are the same text, or are two spellings of one backend.
fn is_same_place(one: &str, other: &str) -> bool {
    one == other || one.parse::<Backend>().is_ok_and(|one| other.parse::<Backend>().is_ok_and(|other| one == other))
}
