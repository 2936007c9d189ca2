//! Generates the directives for lists of addresses, maintenance, compression and sticky sessions.

use super::{Host, block, fingerprint};
use crate::proxy::without_stand_ins;
use api::{
    network::ipv6::STAND_INS,
    resource::{frontend::visitors::VisitorOptions, webserver::EXACT},
};
use ipnet::IpNet;
use std::collections::BTreeSet;

/// The directives that compress responses. Nginx does not buffer a backend's response, so it flushes the compressor after each read.
/// Server-sent events and gRPC have other types, and pass unchanged.
pub const COMPRESS: &str = "gzip on;\ngzip_proxied any;\ngzip_vary on;\ngzip_min_length 1024;\ngzip_comp_level 4;\n\
    gzip_types text/plain text/css text/csv text/javascript text/markdown text/xml application/javascript application/json \
    application/ld+json application/manifest+json application/xml application/xhtml+xml application/atom+xml application/rss+xml \
    application/wasm image/svg+xml font/ttf font/otf;\n";
const DEFAULT_PAGE: &str = "<!doctype html>\n<title>Down for maintenance</title>\n<h1>Down for maintenance</h1>\n\
    <p>This site will be back soon.</p>\n";
/// The variable that holds the visitor's address.
const VISITOR: &str = "$remote_addr";
const DEFAULT_COOKIE: &str = "roost_sticky";
/// The variables of a sticky session without Lua, in which the cookie is a random key for Nginx's consistent hash.
const STICKY_KEYS: &str = "map $sticky_id $sticky_key {\n    default $sticky_id;\n    '' $request_id;\n}\nmap $sticky_id $sticky_fresh {\n    '' $request_id;\n}\n";
/// The balancing method of a sticky route without Lua.
pub const STICKY_METHOD: &str = "hash $sticky_key consistent";

/// A list of addresses, as a variable that is not empty for those in it.
pub struct AddressList {
    pub variable: String,
    /// The `geo` block that defines the variable.
    pub definition: String,
}

impl AddressList {
    /// Creates the list against which the address in the variable `source` is tested.
    fn new(source: &str, ranges: &[IpNet]) -> Self {
        let body: String = IpNet::aggregate(&ranges.to_vec()).iter().map(|range| format!("{range} 1;\n")).collect();
        let variable = format!("$listed_{:032x}", fingerprint(format!("{source} {body}").as_bytes()));
        Self { definition: block(&format!("geo {source} {variable}"), &body), variable }
    }

    /// Creates a list of the only addresses that are served, which never has a stand-in. Returns `None` without ranges.
    pub fn admitting(source: &str, ranges: &[IpNet]) -> Option<Self> {
        (!ranges.is_empty()).then(|| Self::new(source, &without_stand_ins(ranges)))
    }

    fn allowed(visitors: &VisitorOptions) -> Option<Self> {
        Self::admitting(VISITOR, visitors.allow.as_deref()?)
    }

    /// Returns the list of denied visitors. It has all stand-ins, because each of them may hide a denied address.
    fn denied(visitors: &VisitorOptions) -> Option<Self> {
        let mut ranges = visitors.deny.clone().filter(|ranges| !ranges.is_empty())?;
        ranges.push(IpNet::V4(STAND_INS));
        Some(Self::new(VISITOR, &ranges))
    }
}

/// Returns the name and the content of the maintenance page, if the options turn it on.
pub fn maintenance_page(visitors: &VisitorOptions) -> Option<(String, String)> {
    let page = visitors.maintenance.filter(|on| *on).map(|_| visitors.maintenance_page.as_deref().unwrap_or(DEFAULT_PAGE))?;
    Some((format!("maintenance-{:032x}.html", fingerprint(page.as_bytes())), page.to_owned()))
}

/// Generates the directives that refuse addresses. A nested location inherits none of them. They act before a redirect or an error of
/// the route, and after the `server` block has answered an ACME challenge.
pub fn address_checks(visitors: &VisitorOptions) -> String {
    let denied = AddressList::denied(visitors).map(|list| format!("if ({})", list.variable));
    let others = AddressList::allowed(visitors).map(|list| format!("if ({} = '')", list.variable));
    denied.into_iter().chain(others).map(|condition| block(&condition, "return 403;\n")).collect()
}

/// Returns the directives that answer a path with the maintenance page in `file`, and the internal location that serves it.
///
/// These responses are not logged, so that they count as no errors of the site.
pub fn maintenance(host: &Host<'_>, file: &str, response: &str) -> (String, String) {
    let open = if host.requires_sign_in() { "auth_request off;\n" } else { "" };
    let body = format!(
        "internal;\nauth_basic off;\n{open}access_log off;\ncharset utf-8;\n{response}add_header Retry-After 60 always;\n\
         add_header Cache-Control no-store always;\nalias /etc/roost/{file};\n"
    );
    (format!("error_page 503 /@{file};\nreturn 503;\n"), block(&format!("location = /@{file}"), &body))
}

/// The cookie that keeps the visitors of one path on one instance.
pub struct Sticky {
    /// The variable that holds the cookie's value in the request.
    received: String,
    /// The variable that holds the `Set-Cookie` header, if the response needs one.
    pub header: String,
    definitions: [String; 3],
}

impl Sticky {
    pub fn new(host: &Host<'_>, path: &str, visitors: &VisitorOptions) -> Option<Self> {
        let name = visitors.sticky.filter(|on| *on).map(|_| visitors.sticky_cookie.as_deref().unwrap_or(DEFAULT_COOKIE))?;
        let scope = if path.is_empty() { "/" } else { path.trim_start_matches(EXACT) };
        let age = visitors.sticky_max_age.map(|age| format!("; Max-Age={}", age.0 / 1_000)).unwrap_or_default();
        let secure = if host.https.tls.is_some() && host.site.is_some_and(|site| !site.allow_http) { "; Secure" } else { "" };
        let map = |source: &str, body: String| {
            let variable = format!("$sticky_{:032x}", fingerprint(body.as_bytes()));
            (block(&format!("map {source} {variable}"), &body), variable)
        };
        let (first, received) = map("$http_cookie", format!("\"~(?:^|;) *{name}=([0-9a-f]+)\" $1;\n"));
        let cookie = format!("{name}=$sticky_new; Path={scope}{age}{secure}; HttpOnly; SameSite=Lax");
        let (second, header) = map("$sticky_new", format!("default \"{cookie}\";\n'' '';\n"));
        Some(Self { received, header, definitions: [first, second, STICKY_KEYS.to_owned()] })
    }

    /// Generates the directives of the path's locations. With the table, `balancer.lua` sets `$sticky_new`.
    pub fn directives(&self, uses_table: bool) -> String {
        format!("set $sticky_id {};\n{}", self.received, if uses_table { "" } else { "set $sticky_new $sticky_fresh;\n" })
    }
}

/// Generates the variables that the routes of these hosts use.
pub fn definitions(hosts: &[Host<'_>]) -> String {
    let mut all = BTreeSet::new();
    for host in hosts {
        for (path, _) in &host.routes {
            let visitors = host.visitors(path);
            let lists = AddressList::allowed(&visitors).into_iter().chain(AddressList::denied(&visitors));
            all.extend(lists.map(|list| list.definition));
            all.extend(Sticky::new(host, path, &visitors).into_iter().flat_map(|sticky| sticky.definitions));
        }
    }
    all.into_iter().collect()
}
