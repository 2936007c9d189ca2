//! Generates the Nginx `location` blocks of a host: one for each path, with its backend or redirect.

use super::{
    Host, Pool, Route, block, fingerprint,
    forward_auth::{self, Check},
    headers::{self, Module},
    permanent_redirect, sign_in,
    table::{self, TableRoute},
    trusted_proxies::TrustedProxies,
    upstream::Upstream,
    versions::Versions,
    visitors::{COMPRESS, Sticky, address_checks, maintenance, maintenance_page},
};
use api::resource::{
    frontend::{proxy::HttpOptions, visitors::VisitorOptions},
    webserver::{EXACT, target_path},
};

/// The location of assets: the files of a page whose names build tools derive from their content.
const ASSETS: &str = r"location ~* \.(?:m?js|css|wasm|woff2?)$";
/// The directive that asks another backend for an asset that one does not have.
const RETRY_MISSING: &str = "proxy_next_upstream error timeout http_404;\n";

/// A rewrite of the request path that replaces `prefix` with `base`. Neither ends with a slash, and either may be empty.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Rewrite<'a> {
    prefix: &'a str,
    base: &'a str,
}

impl<'a> Rewrite<'a> {
    /// Returns the rewrite that a route at this path needs, if any.
    pub fn for_route(path: &'a str, route: &'a Route) -> Option<Self> {
        let Route::Pool(pool) = route else { return None };
        let base = pool.path.as_deref()?.trim_end_matches('/');
        (path != base && !path.starts_with(EXACT)).then_some(Self { prefix: path, base })
    }

    fn variable(self) -> String {
        format!("$uri_{:016x}", fingerprint(format!("{} {}", self.prefix, self.base).as_bytes()))
    }

    /// Generates the `map` block that defines the rewritten URI. The URI is taken from the raw request line, because a path after
    /// `proxy_pass` would decode `%2F`.
    ///
    /// The variable is empty for a path with `..` segments, which could escape the base.
    pub fn map(self) -> String {
        let (prefix, base) = (escaped(self.prefix), self.base);
        let dots = r"~*^[^?]*(?:/|%2f|%5c|\x5c)(?:\.|%2e){2}(?:/|%2f|%5c|\x5c|[?;]|$)";
        let own = if prefix.is_empty() { "~^/(.*)$".to_owned() } else { format!(r"~^/*{prefix}(?:/|(?=\?)|$)(.*)$") };
        block(&format!("map $request_uri {}", self.variable()), &format!("\"{dots}\" '';\n\"{own}\" {base}/$1;\n"))
    }

    /// Generates the directives that reverse the path rewrite in the backend's redirects. A redirect that already has the prefix
    /// is left alone.
    fn redirects(self, trust: &TrustedProxies) -> String {
        let Self { prefix, base } = self;
        let own = format!("{}://$host$asked_port", trust.scheme());
        let mut text = "proxy_redirect // //;\n".to_owned();
        for (from, to) in [("", ""), ("http://$host$asked_port", own.as_str()), ("https://$host$asked_port", own.as_str())] {
            if base.is_empty() {
                text += &format!("proxy_redirect {from}{prefix}/ {to}{prefix}/;\n");
            }
            text += &format!("proxy_redirect {from}{base}/ {to}{prefix}/;\n");
        }
        text
    }
}

fn escaped(path: &str) -> String {
    path.replace('.', "[.]")
}

/// What the locations of a host need to know of the `http` block.
pub struct Enclosing<'a> {
    /// The trusted proxies that its header directives assume.
    pub trust: &'a TrustedProxies,
    /// Its `access_log` directives.
    pub logs: &'a str,
    /// Whether it has the table of backends.
    pub uses_table: bool,
}

/// Generates all `location` blocks of a host.
pub fn all(host: &Host<'_>, trust: &TrustedProxies, enclosing: &Enclosing<'_>) -> String {
    let mut text = String::new();
    if host.routes.iter().all(|(path, _)| !path.is_empty()) {
        text += &block("location /", "return 404;\n");
    }
    // The internal locations that several paths may share.
    let mut shared = forward_auth::locations(host, trust, enclosing.uses_table);
    let response = || headers::response(&host.options("").response_headers);
    for (path, route) in &host.routes {
        let (options, visitors) = (host.options(path), host.visitors(path));
        let (body, assets) = match (route, maintenance_page(&visitors)) {
            (_, Some((file, _))) => {
                let (body, location) = maintenance(host, &file, &response());
                shared.insert(location);
                (settings(&options, &[]) + &body, String::new())
            }
            (Route::Redirect(target), None) => (settings(&options, &[]) + &redirect(host, path, target), String::new()),
            (Route::Pool(pool), None) => {
                let in_table = (enclosing.uses_table && pool.follows_instances).then(|| TableRoute::new(host, path, pool));
                text.extend(in_table.iter().map(|own| own.unavailable(&settings(&options, &[]))));
                shared.extend(Check::new(&visitors).map(|check| check.refusal(&response(), trust, enclosing.uses_table)));
                let rewrite = Rewrite::for_route(path, route);
                Proxied { host, path, pool, options: &options, visitors: &visitors, rewrite, trust, in_table }
                    .directives(enclosing)
            }
        };
        let checks = address_checks(&visitors);
        for matcher in matchers(host, path, route) {
            let nested = if matcher.starts_with(EXACT) { "" } else { assets.as_str() };
            text += &block(&format!("location {matcher}"), &format!("{checks}{body}{nested}"));
        }
    }
    text.extend(shared);
    text
}

/// A path whose requests go to a pool.
struct Proxied<'a> {
    host: &'a Host<'a>,
    path: &'a str,
    pool: &'a Pool,
    options: &'a HttpOptions,
    visitors: &'a VisitorOptions,
    rewrite: Option<Rewrite<'a>>,
    trust: &'a TrustedProxies,
    in_table: Option<TableRoute>,
}

impl Proxied<'_> {
    /// Returns the directives of the path's locations, and the nested location for assets if it needs one.
    fn directives(&self, enclosing: &Enclosing<'_>) -> (String, String) {
        let (options, upstream) = (self.options, Upstream::new(self.pool, self.options, self.host.name));
        let (is_http, check) = (self.pool.module() == Module::Proxy, Check::new(self.visitors));
        let sticky = Sticky::new(self.host, self.path, self.visitors);
        let session = sticky.as_ref().map(|own| own.directives(self.in_table.is_some())).unwrap_or_default();
        let forward = |name: &str| match &self.pool.path {
            Some(target) if self.path.starts_with(EXACT) => upstream.pass(name, &format!("{target}$is_args$args")),
            _ => pass(&|uri: &str| upstream.pass(name, uri), self.rewrite, self.trust),
        };
        let renewal = check.as_ref().map(|_| forward_auth::COOKIE_VARIABLE);
        // An asset ties its visitor to no version or instance, so its location has its own response headers.
        let assets = |mark: &str, name: &str| {
            let response = headers::response(&options.response_headers) + &renewal.map(set_cookie).unwrap_or_default();
            block(ASSETS, &format!("{}{session}{response}{mark}{RETRY_MISSING}{}", address_checks(self.visitors), forward(name)))
        };
        let head = |version: Option<&str>| {
            let cookies: Vec<&str> =
                [version, renewal, sticky.as_ref().map(|own| own.header.as_str())].into_iter().flatten().collect();
            let mut text = settings(options, &cookies) + &self.request_headers(enclosing.trust) + &session;
            text.extend(check.iter().map(|own| own.directives(self.pool.module())));
            text + if is_http && self.visitors.compress == Some(true) { COMPRESS } else { "" }
        };
        if let Some(route) = &self.in_table {
            let nested = if is_http { assets(table::MARK_ASSET, &route.name) } else { String::new() };
            return (head(is_http.then_some(table::COOKIE_VARIABLE)) + &route.error_page() + &forward(&route.name), nested);
        }
        if self.pool.members.is_empty() {
            return (settings(options, &[]) + "return 503;\n", String::new());
        }
        // A block with an `access_log` of its own inherits none.
        let counters = upstream.counters();
        let logs = if counters.is_empty() { counters } else { format!("{}{counters}", enclosing.logs) };
        let versions = Versions::new(self.pool, options, self.host.name);
        let pages = match &versions {
            _ if sticky.is_some() => upstream.sticky_name(),
            Some(own) => own.pages.clone(),
            None => upstream.name(),
        };
        let body = head(versions.as_ref().map(|own| own.cookie.as_str())) + &logs + &forward(&pages);
        (body, versions.map(|own| assets("", &own.assets)).unwrap_or_default())
    }

    /// Generates the request headers, unless those of the `http` block apply. That block assumes the trusted proxies `inherited`.
    fn request_headers(&self, inherited: &TrustedProxies) -> String {
        let (module, rules) = (self.pool.module(), &self.options.request_headers);
        let prefix = self.rewrite.map(|rewrite| rewrite.prefix).filter(|prefix| !prefix.is_empty());
        let is_inherited = module == Module::Proxy && self.trust == inherited && rules.is_empty() && prefix.is_none();
        let own = (!is_inherited).then(|| headers::request(module, self.trust, rules, prefix));
        own.into_iter().chain(self.host.requires_sign_in().then(|| sign_in::user_header(module))).collect()
    }
}

/// The directives for the options that differ from those of the `http` block. `cookies` are variables with `Set-Cookie` headers.
fn settings(options: &HttpOptions, cookies: &[&str]) -> String {
    let timeouts = (options.idle_timeout.is_some() || options.connect_timeout.is_some()).then(|| headers::timeouts(options));
    let has_response = !options.response_headers.is_empty() || !cookies.is_empty();
    let response = has_response.then(|| headers::response(&options.response_headers));
    timeouts.into_iter().chain(response).chain(cookies.iter().copied().map(set_cookie)).collect()
}

fn set_cookie(variable: &str) -> String {
    format!("add_header Set-Cookie {variable} always;\n")
}

fn pass(to: &dyn Fn(&str) -> String, rewrite: Option<Rewrite<'_>>, trust: &TrustedProxies) -> String {
    let Some(rewrite) = rewrite else { return to("") };
    let uri = rewrite.variable();
    block(&format!("if ({uri} = '')"), "return 400;\n") + &rewrite.redirects(trust) + &to(&uri)
}

/// Returns the `location` patterns for a path. `/api` matches itself and the paths below it, but not `/apiary`. A redirect whose
/// target is below its own path matches only that exact path.
fn matchers(host: &Host<'_>, path: &str, route: &Route) -> Vec<String> {
    if let Some(exact) = path.strip_prefix(EXACT) {
        return vec![format!("= {exact}")];
    }
    let below = format!("{path}/");
    let mut all = match route {
        _ if path.is_empty() => vec![below],
        Route::Redirect(target) if target_path(target) == below => vec![format!("= {path}")],
        Route::Redirect(target) if loops(host, path, target) => vec![format!("= {path}"), format!("= {below}")],
        _ => vec![format!("= {path}"), below],
    };
    // An exact route wins, and Nginx refuses a repeated location.
    all.retain(|matcher| {
        !matcher.starts_with(EXACT) || host.site.is_none_or(|site| !site.paths.contains_key(&matcher.replace(' ', "")))
    });
    all
}

fn redirect(host: &Host<'_>, path: &str, target: &str) -> String {
    let is_origin = !target.starts_with('/') && target.matches('/').count() == 2 && !target.contains(['?', '#']);
    let guard = (path.is_empty() && loops(host, path, target)).then(|| {
        block(&format!("if ($request_uri ~ \"^{}(?:[?]|$)\")", escaped(target_path(target)).replace('+', "[+]")), "return 404;\n")
    });
    guard.unwrap_or_default() + &permanent_redirect(&format!("{target}{}", if is_origin { "$request_uri" } else { "" }))
}

/// Whether the redirect at `path` would also match its own target, and so cause a redirect loop.
fn loops(host: &Host<'_>, path: &str, target: &str) -> bool {
    let covers = |own: &&str| target_path(target).strip_prefix(*own).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
    target.starts_with('/') && host.routes.iter().map(|(own, _)| *own).filter(covers).max_by_key(|own| own.len()) == Some(path)
}
