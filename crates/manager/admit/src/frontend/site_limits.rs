//! Keeps a project's sites from disturbing the manager, or the other sites of a shared web server.

use api::{
    Error, Result,
    project::ProjectId,
    resource::{
        Site, Webserver,
        frontend::proxy::{HeaderRules, HttpOptions, pem_certificates},
    },
};

/// The longest header name that fits the hash tables of Nginx's gRPC module, whose size is fixed.
const HEADER_NAME_MAX: usize = 46;
/// The most that a project's sites take of a shared web server's record.
const STORED_MAX: usize = 1 << 20;
/// The most configuration that is generated for a project's sites on one web server.
const GENERATED_MAX: usize = 8 << 20;
/// The estimated size of a route's directives, without its header rules.
const ROUTE_BYTES: usize = 1 << 10;
/// The estimated size of what an authentication service adds to a route, with the default headers.
const AUTH_BYTES: usize = 20 << 10;
/// The estimated size of a header directive, without the header's name and value.
const LINE_BYTES: usize = 32;

/// Refuses settings with which Nginx would reject the configuration of all sites. Nginx's own check is not enough: it is skipped
/// while the web server is down, and does not see the settings of a backend that has no instances yet.
///
/// These rules are stricter than Nginx, so the headers and CAs that the stored site `known` has in the same place pass.
pub fn check_loadable(host: &str, site: &Site, known: Option<&Site>) -> Result<()> {
    let refuse = |why: &str| Err(Error::usage(format!("{host}: on a shared web server, {why}")));
    if site.max_body.is_some_and(|size| i64::try_from(size.0).is_err()) {
        return refuse("this body size is too large");
    }
    let empty = HttpOptions::default();
    let paths = site.path_http.iter().map(|(path, options)| (options, known.and_then(|known| known.path_http.get(path))));
    for (options, stored) in paths.chain([(&site.http, known.map(|known| &known.http))]) {
        let stored = stored.unwrap_or(&empty);
        if adds_long_name(&options.request_headers, &stored.request_headers)
            || adds_long_name(&options.response_headers, &stored.response_headers)
        {
            return refuse(&format!("a header name has at most {HEADER_NAME_MAX} characters"));
        }
        if options.backend_ca != stored.backend_ca && !options.backend_ca.as_deref().is_none_or(has_only_certificates) {
            return refuse("the backend CA must have only intact PEM certificates, in lines of 64 characters");
        }
    }
    let is_stored = |ca: &str| known.is_some_and(|known| known.all_visitors().any(|own| own.auth_ca() == Some(ca)));
    if site.all_visitors().filter_map(|own| own.auth_ca()).any(|ca| !is_stored(ca) && !has_only_certificates(ca)) {
        return refuse("the CA of an authentication service must have only intact PEM certificates, in lines of 64 characters");
    }
    Ok(())
}

fn adds_long_name(rules: &HeaderRules, stored: &HeaderRules) -> bool {
    rules.keys().any(|name| name.len() > HEADER_NAME_MAX && !stored.contains_key(name))
}

fn has_only_certificates(text: &str) -> bool {
    pem_certificates(text).is_some_and(|all| {
        all.concat().lines().eq(text.lines()) && all.iter().all(|one| wire::certificates::site::expiry(one).is_some())
    })
}

/// Refuses a change that makes the sites with this [`Site::project`] grow beyond a limit.
pub fn check_size(next: &Webserver, before: Option<&Webserver>, tenant: ProjectId) -> Result<()> {
    let bound = |size: fn(&Site) -> usize, limit: usize, what: &str| {
        let total = |own: &Webserver| own.sites.values().filter(|site| site.project == tenant).map(size).sum::<usize>();
        let needed = total(next);
        if needed <= limit || needed <= before.map_or(0, total) {
            return Ok(());
        }
        Err(Error::conflict(format!("a project's sites on this web server have at most {}M of {what}", limit >> 20))
            .hint("use fewer paths, headers or certificates"))
    };
    if !tenant.is_default() {
        bound(|site| serde_json::to_vec(site).map_or(0, |text| text.len()), STORED_MAX, "settings")?;
    }
    bound(generated_size, GENERATED_MAX, "generated configuration")
}

/// Estimates the size of a site's configuration. Each path repeats the site's header rules in two blocks, and a request header
/// has a line for each spelling with hyphens and underscores.
fn generated_size(site: &Site) -> usize {
    let rules = |options: &HttpOptions| {
        let spellings = |name: &str| 1_usize << name.matches(['-', '_']).count().min(16);
        let request = options.request_headers.iter().map(|(name, value)| (spellings(name), name, value));
        let all = request.chain(options.response_headers.iter().map(|(name, value)| (3, name, value)));
        all.map(|(lines, name, value)| lines * (LINE_BYTES + name.len()) + value.as_ref().map_or(0, String::len)).sum::<usize>()
    };
    let named = site.all_visitors().flat_map(|own| own.forward_auth_headers.iter().flatten());
    let removed = HttpOptions { request_headers: named.map(|name| (name.clone(), None)).collect(), ..HttpOptions::default() };
    let auth = site.auth_services().next().map_or(0, |_| AUTH_BYTES + 3 * rules(&removed));
    site.routes().count() * (ROUTE_BYTES + auth + 2 * rules(&site.http)) + 2 * site.path_http.values().map(rules).sum::<usize>()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    #[test]
    fn settings_that_nginx_cannot_load_are_refused() {
        let passes = |site: Value| check_loadable("a.example", &api::json::from_value(site).unwrap(), None).is_ok();
        let header = |length: usize| json!({"path_http": {"/a": {"request_headers": {("a".repeat(length)): "x"}}}});
        assert!(passes(header(46)) && !passes(header(47)));
        let ca = |text: &str| json!({"http": {"backend_ca": text}});
        let (good, _) = wire::certificates::site::self_signed("a.example").unwrap();
        assert!(passes(ca(&good)));
        let auth_ca = |text: &str| json!({"visitors": {"forward_auth_ca": text}});
        assert!(passes(auth_ca(&good)) && passes(auth_ca("off")) && !passes(auth_ca(&format!("{good}text\n"))));
        for label in ["CERTIFICATE", "X509 CRL"] {
            assert!(!passes(ca(&format!("{good}-----BEGIN {label}-----\nAAAA\n-----END {label}-----\n"))), "{label}");
        }
        assert!(check_loadable("a.example", &Site { max_body: Some(api::Bytes(u64::MAX)), ..Site::default() }, None).is_err());
    }

    #[test]
    fn stored_settings_do_not_block_other_changes() {
        let http = json!({"request_headers": {("a".repeat(47)): "x"}, "backend_ca": "# with a comment"});
        let stored: Site = api::json::from_value(json!({"http": http})).unwrap();
        let mut next = Site { backend: "job:web".to_owned(), ..stored.clone() };
        assert!(check_loadable("a.example", &next, Some(&stored)).is_ok());
        next.http.response_headers.insert("a".repeat(47), None);
        assert!(check_loadable("a.example", &next, Some(&stored)).is_err());
    }

    #[test]
    fn sites_cannot_grow_beyond_the_limits_but_can_shrink() {
        let project = ProjectId::from_random([1; 3]);
        let with = |count: usize, header: &str, target: &str| {
            let paths = (0..count).map(|number| (format!("/{number}"), target.to_owned())).collect();
            let http = HttpOptions { request_headers: [(header.to_owned(), None)].into(), ..HttpOptions::default() };
            let empty: Webserver = api::json::from_value(json!({"server": "s1", "image": {"name": "nginx"}})).unwrap();
            Webserver { sites: [("a.example".to_owned(), Site { paths, http, project, ..Site::default() })].into(), ..empty }
        };
        assert!(check_size(&with(1000, "a", "job:web"), None, project).is_ok());
        assert!(check_size(&with(1100, "a", &format!("redirect:/{}", "a".repeat(1000))), None, project).is_err());
        let [large, larger] = [1000, 1001].map(|count| with(count, "a-b-c-d-e-f-g-h", "job:web"));
        assert!(check_size(&larger, Some(&large), project).is_err());
        assert!(check_size(&large, Some(&larger), project).is_ok());
        assert!(check_size(&large, None, ProjectId::DEFAULT).is_ok());
    }
}
