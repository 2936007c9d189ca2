//! The web server resource: many sites at one address, each proxied to its backend.

use super::{
    Acme, Backend, Resource, Secret, Tls,
    frontend::{
        backend::{is_path, is_plain},
        https::Frontend,
        proxy::{HttpOptions, ProxyContext},
        visitors::VisitorOptions,
    },
};
use crate::{
    Bytes, Error, Name, Result,
    project::ProjectId,
    spec::{ImageRef, PublishedPort},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, str::FromStr};

/// The prefix that marks a site's destination as a redirect instead of a backend.
pub const REDIRECT: &str = "redirect:";
/// The host name of the site that gets the HTTP requests for all names without a site.
pub const ANY_HOST: &str = "*";
/// The prefix of a path that does not apply to the paths below it.
pub const EXACT: char = '=';
/// The maximum number of sites per web server.
const SITES_MAX: usize = 5_000;

/// An Nginx that proxies each site to its backend. Sites can be added and removed while it runs, without failing any request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Webserver {
    /// The server that the web server runs on, or the first of several.
    pub server: Name,
    /// All servers that the web server runs on, starting with `server`. Set only if there are several.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub servers: Vec<Name>,
    /// A floating IP in front of the servers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub vip: Option<super::Vip>,
    /// An image of Nginx. The manager fills in its digest. Default: built from Debian's packages.
    #[serde(default)]
    pub image: ImageRef,
    /// The published ports. Inside the container, HTTP is on port 80 and HTTPS on 443.
    #[serde(default)]
    pub publish: Vec<PublishedPort>,
    /// The sites, by host name.
    #[serde(default)]
    pub sites: BTreeMap<String, Site>,
    /// The proxies whose `X-Forwarded-For` and `X-Forwarded-Proto` headers every site trusts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub trusted_proxies: Vec<ipnet::IpNet>,
    /// The balancers that begin each connection with the PROXY protocol. If there are any, all other senders are refused.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub proxy_protocol_from: Vec<ipnet::IpNet>,
    /// Disables the log line for each request.
    #[serde(default)]
    pub quiet: bool,
}

/// One host name on a web server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Site {
    /// The site's destination: `10.0.5.20:9000`, `wordpress.app:80`, `service:web`, `job:web:80`, or `redirect:` followed by a
    /// URL or a path. A backend may start with `https://`, `grpc://` or `grpcs://`, and may end with a path that replaces the
    /// site's. If empty, only `paths` are served.
    pub backend: String,
    /// Destinations for path prefixes such as `/api`. Each applies to the path and everything below it. A key such as
    /// `=/api` applies only to that path.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub paths: BTreeMap<String, String>,
    /// The certificate for HTTPS. HTTP requests are redirected to HTTPS.
    pub tls: Option<Tls>,
    /// Serves HTTP requests even with a certificate, instead of redirecting them.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub allow_http: bool,
    /// The ACME CA that issues the certificate for HTTPS.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub acme: Option<Acme>,
    /// The maximum size of a request body. Default: no limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_body: Option<Bytes>,
    /// The maximum requests per second from one client address. Further requests get status 429. Default: no limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rate: Option<std::num::NonZeroU16>,
    /// Users for basic authentication, as an htpasswd file. Default: no authentication.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub users: Option<Secret>,
    /// Admits only requests with the API token of a user who has a role in the site's project.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub require_sign_in: bool,
    /// The headers, timeouts and trusted proxies for the whole host name, and the TLS options for `backend`.
    #[serde(skip_serializing_if = "HttpOptions::is_empty")]
    pub http: HttpOptions,
    /// Options for individual `paths`. Their headers and timeouts override those of the host name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub path_http: BTreeMap<String, HttpOptions>,
    /// Compression, lists of addresses, authentication by a service, sticky sessions and maintenance, for the whole host name.
    #[serde(skip_serializing_if = "VisitorOptions::is_empty")]
    pub visitors: VisitorOptions,
    /// The same options for individual `paths`, which override those of the host name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub path_visitors: BTreeMap<String, VisitorOptions>,
    /// The options that the annotations of Ingresses give single paths. The empty path stands for `backend`. The manager sets them.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub ingress_visitors: BTreeMap<String, VisitorOptions>,
    /// The stack that sets this site's backend and certificate, if that is not the web server's own. The manager sets it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub owner: Option<SiteOwner>,
    /// Whether Kubernetes Ingresses set this site's destinations and certificate. The manager sets it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub ingress: bool,
    /// The project that has added this site to a shared web server. It is absent for a web server's own sites. The manager sets it.
    #[serde(skip_serializing_if = "ProjectId::is_default")]
    pub project: ProjectId,
}

/// The stack that a single site of a web server belongs to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SiteOwner {
    /// The stack's name.
    pub stack: Name,
    /// Whether the stack has asked for a self-signed certificate.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub self_signed: bool,
}

/// The destination of the requests for a path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Destination {
    /// A backend.
    Backend(Backend),
    /// A permanent redirect to a URL, or to a path of the same host. A URL without a path keeps the path of the request.
    Redirect(String),
}

impl FromStr for Destination {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let Some(url) = text.strip_prefix(REDIRECT) else { return text.parse().map(Self::Backend) };
        let relative = Some(url).filter(|url| url.starts_with('/') && !url.starts_with("//"));
        match url.strip_prefix("https://").or(url.strip_prefix("http://")).or(relative) {
            Some(rest) if is_plain(rest, ":?=&%+#,@") => Ok(Self::Redirect(url.to_owned())),
            _ => Err(Error::usage(format!("{url:?} is not a URL to redirect to: write it as https://example.org or /path"))),
        }
    }
}

/// The path of a redirect target, without its query and fragment.
pub fn target_path(target: &str) -> &str {
    target.split(['?', '#']).next().unwrap_or(target)
}

impl Resource for Webserver {
    fn validate(&self) -> Vec<String> {
        let mut out = self.validate_servers();
        out.extend(super::frontend::proxy::validate_trusted_proxies(&self.trusted_proxies));
        out.extend(super::frontend::proxy::validate_trusted_proxies(&self.proxy_protocol_from));
        // Nginx takes the visitor's address from one source only.
        let trusts_headers =
            !self.trusted_proxies.is_empty() || self.sites.values().any(|site| !site.http.trusted_proxies.is_empty());
        if trusts_headers && !self.proxy_protocol_from.is_empty() {
            out.push("a web server learns addresses from the PROXY protocol or from trusted proxies: set one to none".to_owned());
        }
        if self.sites.len() > SITES_MAX {
            out.push(format!("a web server has at most {SITES_MAX} sites, not {}", self.sites.len()));
        }
        out.extend(self.sites.iter().flat_map(|(host, site)| site.errors(host)));
        out
    }

    fn secrets(&mut self) -> Vec<(String, &mut Secret)> {
        let all = self.sites.iter_mut().flat_map(|(host, site)| site.secrets(host));
        all.chain(self.vip.iter_mut().flat_map(super::Vip::secrets)).collect()
    }

    fn ports(&mut self) -> Option<&mut Vec<PublishedPort>> {
        Some(&mut self.publish)
    }

    fn images(&mut self) -> Vec<&mut ImageRef> {
        std::iter::once(&mut self.image).chain(self.vip.iter_mut().flat_map(super::Vip::images)).collect()
    }
}

impl Webserver {
    /// Whether HTTPS needs another published port. A web server without any is meant to be reached inside the cluster.
    pub fn lacks_https(&self) -> bool {
        !self.publish.is_empty() && self.publish.iter().all(|port| port.container != 443)
    }
}

impl Site {
    /// Returns the secrets of the site with this host name, each with its description.
    pub fn secrets(&mut self, host: &str) -> impl Iterator<Item = (String, &mut Secret)> + use<'_> {
        let key = self.tls.as_mut().map(|tls| (format!("the key of {host}"), &mut tls.key));
        let eab = self.acme.as_mut().and_then(|acme| acme.secret(host));
        key.into_iter().chain(eab).chain(self.users.as_mut().map(|users| (format!("the user file of {host}"), users)))
    }

    /// Returns all validation errors of the site with this host name.
    pub fn errors(&self, host: &str) -> Vec<String> {
        // With a certificate, this site would get the HTTPS requests for the sites that have none.
        let is_fallback = host == ANY_HOST && self.ingress && self.tls.is_none() && self.acme.is_none();
        let mut out = if is_fallback { Vec::new() } else { self.frontend(host).validate() };
        out.extend(self.validate().map(|why| format!("{host}: {why}")));
        out.extend(self.validate_http(host));
        out.extend(self.validate_visitors(host));
        out
    }

    /// Returns the host name with the site's certificate settings.
    pub fn frontend<'a>(&'a self, host: &'a str) -> Frontend<'a> {
        Frontend { host: Some(host), tls: self.tls.as_ref(), acme: self.acme.as_ref() }
    }

    /// Returns each path with its unparsed destination. The empty path stands for the whole site.
    pub fn routes(&self) -> impl Iterator<Item = (&str, &str)> {
        let whole = (!self.backend.is_empty() || self.paths.is_empty()).then_some(("", self.backend.as_str()));
        whole.into_iter().chain(self.paths.iter().map(|(path, to)| (path.as_str(), to.as_str())))
    }

    /// Returns each path with its parsed destination, and skips invalid destinations.
    pub fn destinations(&self) -> impl Iterator<Item = (&str, Destination)> {
        self.routes().filter_map(|(path, to)| Some((path, to.parse().ok()?)))
    }

    /// Returns everything that the site sends requests to: the backends of its paths, and its authentication services.
    pub fn backends(&self) -> impl Iterator<Item = Backend> {
        let proxied = self.destinations().filter_map(|(_, to)| if let Destination::Backend(own) = to { Some(own) } else { None });
        proxied.chain(self.auth_services().map(|service| service.backend))
    }

    /// Returns the effective options for a path. The empty path stands for the whole site.
    pub fn options(&self, path: &str) -> HttpOptions {
        match self.path_http.get(path) {
            _ if path.is_empty() => self.http.clone(),
            Some(own) => own.inheriting(&self.http),
            None => HttpOptions::default().inheriting(&self.http),
        }
    }

    /// Returns the validation errors in the HTTP options, and an error for each destination that cannot work.
    fn validate_http(&self, host: &str) -> Vec<String> {
        let mut schemes = BTreeMap::new();
        let mut out = Vec::new();
        for (path, to) in self.destinations() {
            let why = match to {
                Destination::Backend(backend) => {
                    schemes.insert(path, backend.scheme);
                    (backend.scheme.is_grpc() && self.tls.is_none() && self.acme.is_none()).then_some(
                        "gRPC needs HTTP/2, which a web server speaks only over HTTPS: add --acme EMAIL, -c and -k, or -s",
                    )
                }
                Destination::Redirect(target) => (target_path(&target)
                    == if path.is_empty() { "/" } else { path.trim_start_matches(EXACT) })
                .then_some("it would redirect to itself: choose another path"),
            };
            out.extend(why.map(|why| format!("{host}{path}: {why}")));
        }
        let complaints = |path: &str| {
            let usage =
                ProxyContext { host: Some(host), scheme: Some(schemes.get(path).copied().unwrap_or_default()), nginx: true };
            self.options(path).validate(usage)
        };
        let of_host = complaints("");
        for (path, own) in &self.path_http {
            let mut all: Vec<String> = complaints(path).into_iter().filter(|why| !of_host.contains(why)).collect();
            all.extend((!self.paths.contains_key(path)).then(|| "it has options, but no backend".to_owned()));
            all.extend(
                (!own.trusted_proxies.is_empty()).then(|| format!("trusted proxies apply to all of {host}: leave out the path")),
            );
            out.extend(all.iter().map(|why| format!("{host}{path}: {why}")));
        }
        out.extend(of_host.iter().map(|why| format!("{host}: {why}")));
        out
    }

    fn validate(&self) -> impl Iterator<Item = String> {
        let is_exact = |path: &str| path == "/" || is_path(path.strip_suffix('/').unwrap_or(path));
        let paths = self.paths.keys().filter(move |path| !is_path(path) && !path.strip_prefix(EXACT).is_some_and(is_exact));
        let paths = paths.map(|path| format!("{path:?} is not a path: use letters, digits and -._~, as in /api/v1"));
        let both = self.require_sign_in && self.users.is_some();
        let both = both.then(|| "--auth and --require-sign-in cannot be combined, because a request has one password".to_owned());
        paths.chain(both).chain(self.routes().filter_map(|(_, to)| Some(to.parse::<Destination>().err()?.message)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn webserver(host: &str, backend: &str) -> Webserver {
        let site = Site { backend: backend.to_owned(), ..Site::default() };
        Webserver {
            server: Name::parse("server", "s1").unwrap(),
            servers: Vec::new(),
            vip: None,
            image: ImageRef { name: "nginx".to_owned(), digest: None },
            publish: Vec::new(),
            quiet: false,
            trusted_proxies: Vec::new(),
            proxy_protocol_from: Vec::new(),
            sites: [(host.to_owned(), site)].into(),
        }
    }

    #[test]
    fn sites_have_a_host_name_and_a_backend_with_a_port() {
        for backend in ["10.0.5.20:9000", "wordpress.app:80", "minio.consul:9000", "web:1", "http://web:80"] {
            assert_eq!(webserver("myminio.org", backend).validate(), Vec::<String>::new(), "{backend}");
        }
        for backend in ["", "web", "web:", "web:0", "web:99999", "10.0.5:80", "a b:80", "x;:80", "ftp://web:80", "web:+8", ":80"]
        {
            assert_eq!(webserver("myminio.org", backend).validate().len(), 1, "{backend}");
        }
        assert_eq!(webserver("myminio", "web:80").validate().len(), 1);
    }

    #[test]
    fn destinations_and_options_that_cannot_work_are_refused() {
        for (site, says) in [
            (r#"{"backend": "redirect:/app#top", "paths": {"/app": "redirect:/app/"}}"#, ""),
            (r#"{"backend": "redirect://evil.example"}"#, "is not a URL"),
            (r#"{"backend": "redirect:/?a"}"#, "to itself"),
            (r#"{"paths": {"/a": "redirect:/a"}}"#, "a.example/a: it would redirect to itself"),
            (r#"{"backend": "grpc://api:1"}"#, "only over HTTPS"),
            (r#"{"backend": "a:1", "path_http": {"/b": {"idle_timeout": 1000}}}"#, "no backend"),
            (r#"{"paths": {"/b": "a:1"}, "path_http": {"/b": {"trusted_proxies": ["10.0.0.0/8"]}}}"#, "all of a.example"),
            (r#"{"paths": {"/b": "https://a:1"}, "http": {"backend_name": "a"}}"#, "need a backend with https://"),
            (r#"{"paths": {"/b": "https://a:1"}, "path_http": {"/b": {"backend_name": "a"}}}"#, ""),
        ] {
            let said =
                crate::json::from_str::<Site>(site).map(|site| [site.validate().collect(), site.validate_http("a.example")]);
            let said = said.unwrap().concat();
            assert!(said.len() == usize::from(!says.is_empty()) && said.concat().contains(says), "{site}: {said:?}");
        }
    }

    #[test]
    fn an_omitted_key_is_inherited() {
        let with = |value: Option<&str>| {
            let key = Secret { value: value.map(str::to_owned), sealed: None };
            let mut webserver = webserver("a.example", "web:80");
            webserver.sites.get_mut("a.example").unwrap().tls = Some(Tls { certificate: "".into(), key });
            webserver
        };
        let key = |webserver: &Webserver| webserver.sites["a.example"].tls.as_ref().unwrap().key.sealed.clone();
        let seal = |value: &[u8]| format!("sealed {}", value.len());
        let stored = with(Some("abc")).sealed(&seal);
        assert_eq!(key(&stored).as_deref(), Some("sealed 3"));
        let changed = stored.redacted().sealed(&seal).inherit_secrets(&stored);
        assert_eq!(key(&changed), key(&stored));
        assert_eq!(key(&with(Some("abcd")).sealed(&seal).inherit_secrets(&stored)).as_deref(), Some("sealed 4"));
    }
}
