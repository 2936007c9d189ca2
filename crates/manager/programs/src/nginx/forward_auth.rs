//! Generates the directives with which Nginx asks an authentication service about each request.
//!
//! The service gets the request's headers without its body. A status of 2xx admits the request, 401 and 403 refuse it, and anything
//! else is an error.

use super::{
    Host, Pool, block, fingerprint,
    headers::{self, Module},
    table::TableRoute,
    trusted_proxies::TrustedProxies,
    upstream::{PUBLIC_CAS, Upstream},
};
use crate::proxy::{Member, Role};
use api::resource::{
    Backend, Site,
    frontend::{
        forward_auth::{AuthService, IDENTITY_HEADERS, UrlPart, sign_in_parts},
        proxy::{HeaderRules, HttpOptions, canonical, set_rule},
        visitors::VisitorOptions,
    },
};
use std::{collections::BTreeSet, sync::Arc};

/// The variable that holds the service's `Set-Cookie` header, with which it renews a session.
pub const COOKIE_VARIABLE: &str = "$auth_cookie";
/// The directive that escapes the request's URI for a query.
const ESCAPE_WITH_LUA: &str = "set_by_lua_block $auth_return { return ngx.escape_uri(ngx.var.request_uri) }\n";
/// Nginx cannot escape text without Lua. The URI then ends before its second parameter, which the sign-in page would take for its own.
const ESCAPE_WITHOUT_LUA: &str = "if ($request_uri ~ \"^([^&]*)\") {\n    set $auth_return $1;\n}\n";

/// An authentication service with its resolved addresses.
pub struct Authenticator {
    /// The internal location that asks the service. No path of a site can contain `@`.
    pub(super) location: String,
    pub(super) pool: Pool,
    /// The settings with which the service's certificate is verified.
    pub(super) options: HttpOptions,
    /// The path and the query of requests to the service.
    uri: String,
}

impl Authenticator {
    /// Returns the authenticators of a site and of its paths. `resolve` returns a backend's members, and whether they follow instances.
    ///
    /// The members get no versions, because those belong to the request that the service is asked about.
    pub fn of_site(site: &Site, resolve: &dyn Fn(&Backend) -> (Vec<Member>, bool)) -> Vec<Self> {
        let mut all: Vec<Self> = Vec::new();
        for path in site.routes().map(|(path, _)| path).chain([""]) {
            let visitors = site.visitors_of(path);
            let Some(service) = visitors.auth_service() else { continue };
            let name = location(&service, &visitors);
            if all.iter().any(|known| known.location == name) {
                continue;
            }
            let (members, follows_instances) = resolve(&service.backend);
            let active = members.into_iter().filter(|member| member.role != Role::Former);
            let members = active.map(|member| Member { trial: None, version: None, ..member }).collect();
            let ca = if visitors.forward_auth_ca.is_some() { visitors.auth_ca() } else { Some(PUBLIC_CAS) };
            all.push(Self {
                location: name,
                pool: Pool { members, scheme: service.backend.scheme, path: None, follows_instances },
                options: HttpOptions {
                    backend_ca: ca.map(Arc::from),
                    backend_name: visitors.forward_auth_name.clone(),
                    ..HttpOptions::default()
                },
                uri: format!("{}{}", service.backend.path.as_deref().unwrap_or("/"), service.query),
            });
        }
        all
    }

    /// Generates the internal location.
    fn block(&self, host: &Host<'_>, trust: &TrustedProxies, uses_table: bool) -> String {
        let upstream = Upstream::new(&self.pool, &self.options, host.name);
        let pass = if uses_table && self.pool.follows_instances {
            upstream.pass(&TableRoute::new(host, &self.location, &self.pool).name, &self.uri)
        } else if self.pool.members.is_empty() {
            "return 503;\n".to_owned()
        } else {
            upstream.pass(&upstream.name(), &self.uri)
        };
        let body =
            format!("internal;\nproxy_pass_request_body off;\nproxy_read_timeout 60s;\n{}{pass}", self.headers(host, trust));
        block(&format!("location = {}", self.location), &body)
    }

    /// Generates the headers that describe the request. Each replaces every spelling that the client has sent.
    fn headers(&self, host: &Host<'_>, trust: &TrustedProxies) -> String {
        let url = format!("{}://$host$asked_port$request_uri", trust.scheme());
        let own = [
            ("X-Original-URL", url.as_str()),
            ("X-Original-URI", "$request_uri"),
            ("X-Original-Method", "$request_method"),
            ("X-Forwarded-Host", "$host$asked_port"),
            ("X-Forwarded-Uri", "$request_uri"),
            ("X-Forwarded-Method", "$request_method"),
            ("X-Forwarded-For", "$remote_addr"),
            ("X-Auth-Request-Redirect", "$request_uri"),
        ];
        let removed = own.iter().map(|(name, _)| *name).chain(["Content-Length", "Connection", "Upgrade"]);
        let mut rules: HeaderRules = removed.map(|name| (name.to_owned(), None)).collect();
        host.site.into_iter().for_each(|site| remove_claims(site, &mut rules));
        if let Some(name) = self.pool.members.iter().find_map(Member::dns_name) {
            set_rule(&mut rules, "Host", Some(name.to_owned()));
        }
        let mut text = headers::request(Module::Proxy, trust, &rules, None);
        text.extend(own.map(|(name, value)| format!("proxy_set_header {name} {value};\n")));
        text
    }
}

/// Returns the internal location of a service. Paths that verify the service differently do not share one.
fn location(service: &AuthService, visitors: &VisitorOptions) -> String {
    let [name, ca] = [&visitors.forward_auth_name, &visitors.forward_auth_ca].map(|own| own.as_deref().unwrap_or_default());
    format!("/@auth-{:032x}", fingerprint(format!("{service} {name} {ca}").as_bytes()))
}

/// Removes the headers in which a client could claim an identity. That holds on all paths of the site, since an open path may lead to
/// the same application. Credentials stay.
fn remove_claims(site: &Site, rules: &mut HeaderRules) {
    let named = site.all_visitors().flat_map(|own| own.forward_auth_headers.iter().flatten()).map(String::as_str);
    for name in named.chain(IDENTITY_HEADERS) {
        if !matches!(canonical(name).as_str(), "authorization" | "cookie") {
            set_rule(rules, name, None);
        }
    }
}

/// Keeps from the backend of a path what only an authentication service may say.
pub fn protect(site: &Site, path: &str, options: &mut HttpOptions) {
    remove_claims(site, &mut options.request_headers);
    let visitors = site.visitors_of(path);
    if visitors.auth_service().is_some() {
        visitors.auth_headers().iter().for_each(|name| set_rule(&mut options.request_headers, name, None));
    }
}

/// Generates the internal locations of a host's authentication services.
pub fn locations(host: &Host<'_>, trust: &TrustedProxies, uses_table: bool) -> BTreeSet<String> {
    host.authenticators.iter().map(|own| own.block(host, trust, uses_table)).collect()
}

/// The check of the requests for one path.
pub struct Check<'a> {
    location: String,
    visitors: &'a VisitorOptions,
}

impl<'a> Check<'a> {
    pub fn new(visitors: &'a VisitorOptions) -> Option<Self> {
        Some(Self { location: location(&visitors.auth_service()?, visitors), visitors })
    }

    fn refusal_name(&self) -> String {
        format!("@refused-{:032x}", fingerprint(self.visitors.forward_auth_sign_in.as_deref().unwrap_or_default().as_bytes()))
    }

    /// Generates the directives of the path's location.
    pub fn directives(&self, module: Module) -> String {
        let mut text = format!(
            "auth_request {};\nauth_request_set $auth_status $upstream_status;\nauth_request_set $auth_location $upstream_http_location;\n\
             auth_request_set {COOKIE_VARIABLE} $upstream_http_set_cookie;\nerror_page 401 = {};\n",
            self.location,
            self.refusal_name()
        );
        for (number, name) in self.visitors.auth_headers().iter().enumerate() {
            text += &format!("auth_request_set $auth_header{number} $upstream_http_{};\n", canonical(name).replace('-', "_"));
            text += &format!("{}_set_header {name} $auth_header{number};\n", module.directive_prefix());
        }
        text
    }

    /// Generates the location that sends an unknown visitor to the sign-in page. `response` has the site's response headers.
    pub fn refusal(&self, response: &str, trust: &TrustedProxies, has_lua: bool) -> String {
        let scheme = trust.scheme();
        let part = |part: UrlPart<'_>| match part {
            UrlPart::Text(text) => text.to_owned(),
            UrlPart::Scheme => format!("${{{}}}", scheme.trim_start_matches('$')),
            UrlPart::Host => "${host}".to_owned(),
            UrlPart::HostAndPort => "${host}${asked_port}".to_owned(),
            UrlPart::Method => "${request_method}".to_owned(),
            UrlPart::Uri => "${request_uri}".to_owned(),
            UrlPart::EscapedUri => "${auth_return}".to_owned(),
        };
        let answer = match self.visitors.forward_auth_sign_in.as_deref().and_then(sign_in_parts) {
            Some(parts) => {
                let url: String = parts.into_iter().map(part).collect();
                format!("{}return 302 \"{url}\";\n", if has_lua { ESCAPE_WITH_LUA } else { ESCAPE_WITHOUT_LUA })
            }
            None => block("if ($auth_location)", "return 302 $auth_location;\n") + "return 401;\n",
        };
        // The status may also come from basic authentication.
        let other = block("if ($auth_status !~ 401$)", "return 401;\n");
        let body = format!("{response}add_header Set-Cookie {COOKIE_VARIABLE} always;\n{other}{answer}");
        block(&format!("location {}", self.refusal_name()), &body)
    }
}
