//! Generates the Nginx `location` blocks of a host: one for each path, with its backend or redirect.

use super::{
    Host, Route, block, fingerprint,
    headers::{self, Module},
    permanent_redirect,
    router::Entrance,
    sign_in,
    trusted_proxies::TrustedProxies,
    upstream::Upstream,
};
use api::resource::{
    frontend::proxy::HttpOptions,
    webserver::{EXACT, target_path},
};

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

/// Generates all `location` blocks of a host. `inherited` is the set of trusted proxies that the header directives in the
/// enclosing `http` block assume, and `logs` are that block's `access_log` directives.
pub fn all(host: &Host<'_>, trust: &TrustedProxies, inherited: &TrustedProxies, logs: &str) -> String {
    let mut text = String::new();
    if host.routes.iter().all(|(path, _)| !path.is_empty()) {
        text += &block("location /", "return 404;\n");
    }
    for (path, route) in &host.routes {
        let options = host.options(path);
        let answer = match route {
            Route::Redirect(target) => redirect(host, path, target),
            Route::Pool(pool) if pool.members.is_empty() && !pool.is_routed => "return 503;\n".to_owned(),
            Route::Pool(pool) => {
                let (upstream, rewrite) = (Upstream::new(pool, &options, host.name), Rewrite::for_route(path, route));
                let prefix = rewrite.map(|rewrite| rewrite.prefix).filter(|prefix| !prefix.is_empty());
                let is_inherited = pool.module() == Module::Proxy
                    && trust == inherited
                    && options.request_headers.is_empty()
                    && prefix.is_none();
                let own = (!is_inherited).then(|| headers::request(pool.module(), trust, &options.request_headers, prefix));
                // A block with an `access_log` of its own inherits none.
                let counters = if pool.is_routed { String::new() } else { upstream.counters() };
                let log = if counters.is_empty() { "" } else { logs };
                let user = if host.requires_sign_in() { sign_in::user_header(pool.module()) } else { String::new() };
                let to = |uri: &str| if pool.is_routed { Entrance::new(host, path, pool).pass(uri) } else { upstream.pass(uri) };
                let forward = match &pool.path {
                    Some(target) if path.starts_with(EXACT) => to(&format!("{target}$is_args$args")),
                    _ => pass(&to, rewrite, trust),
                };
                own.unwrap_or_default() + &user + log + &counters + &forward
            }
        };
        let body = settings(&options, route) + &answer;
        text.extend(matchers(host, path, route).iter().map(|matcher| block(&format!("location {matcher}"), &body)));
    }
    text
}

/// The directives for the options that differ from those of the `http` block.
fn settings(options: &HttpOptions, route: &Route) -> String {
    let timeouts = match route {
        Route::Pool(pool) if pool.is_routed => Some(headers::timeouts_before_router(options, pool.module())),
        _ => (options.idle_timeout.is_some() || options.connect_timeout.is_some()).then(|| headers::timeouts(options)),
    };
    let response = (!options.response_headers.is_empty()).then(|| headers::response(&options.response_headers));
    timeouts.into_iter().chain(response).collect()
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
