//! The annotations of ingress-nginx for lists of addresses, authentication by a service and sticky sessions.

use api::Span;
use api::network::VSERVICE_DOMAIN;
use api::project::ProjectId;
use api::resource::frontend::backend::BackendTarget;
use api::resource::frontend::forward_auth::AuthService;
use api::resource::frontend::visitors::{VisitorOptions, is_cookie_name};
use api::resource::{Backend, Site};
use serde_json::Value;

use crate::names;

/// The prefix of ingress-nginx's annotations.
pub(super) const NGINX: &str = "nginx.ingress.kubernetes.io/";
/// The annotations that are the text of an option. Of two for one option, the later one wins.
const OPTIONS: [(&str, &str); 5] = [
    ("whitelist-source-range", "allow"),
    ("allowlist-source-range", "allow"),
    ("denylist-source-range", "deny"),
    ("auth-signin", "forward_auth_sign_in"),
    ("auth-response-headers", "forward_auth_headers"),
];
/// The lines of an `auth-snippet` that ask for what a web server does anyway. The guides of Authentik and Authelia have them.
const KNOWN_SNIPPETS: [&str; 2] =
    ["proxy_set_header X-Forwarded-Host $http_host;", "proxy_set_header X-Forwarded-Method $request_method;"];
/// The host name that stands for the Ingress's own in a parsed `auth-url`.
const OWN_HOST: &str = "own-host.invalid";

/// Whether Roost does what an annotation asks for.
pub(super) fn is_applied(key: &str, value: &str) -> bool {
    match key.strip_prefix(NGINX).unwrap_or_default() {
        "auth-url" | "auth-signin-redirect-param" => true,
        "auth-method" => value == "GET",
        "auth-snippet" => value.lines().map(str::trim).all(|line| line.is_empty() || KNOWN_SNIPPETS.contains(&line)),
        "affinity" => value == "cookie",
        "affinity-mode" => value == "persistent",
        "session-cookie-name" => is_cookie_name(value),
        "session-cookie-max-age" | "session-cookie-expires" => seconds(value).is_some(),
        name => OPTIONS.iter().any(|(known, _)| *known == name),
    }
}

fn seconds(text: &str) -> Option<Span> {
    text.parse::<u32>().ok().filter(|count| *count > 0).map(|count| Span::seconds(count.into()))
}

/// Returns an annotation's value, unless that turns it off.
fn given<'a>(document: &'a Value, name: &str) -> Option<&'a str> {
    let value = document["metadata"]["annotations"][format!("{NGINX}{name}")].as_str();
    value.map(str::trim).filter(|value| !matches!(*value, "" | "false" | "off" | "none"))
}

/// Returns the options that an Ingress gives its paths, or the annotation that is not valid and the reason.
pub(super) fn read(document: &Value) -> Result<VisitorOptions, (&'static str, String)> {
    let mut options = VisitorOptions::default();
    let mut set = |name: &'static str, option: &str, text: &str| {
        options.assign(option, Some(text)).map_err(|error| (name, error.message))?;
        options.validate().into_iter().next().map_or(Ok(()), |why| Err((name, why)))
    };
    let url = given(document, "auth-url");
    if let Some(url) = url {
        let own = |url: String, variable: &str| url.replacen(&format!("://{variable}/"), &format!("://{OWN_HOST}/"), 1);
        let mut url = ["$host", "$http_host", "$best_http_host"].into_iter().fold(url.to_owned(), own);
        url.extend((url.matches('/').count() == 2 && !url.contains('?')).then_some('/'));
        set("auth-url", "forward_auth", &url)?;
    }
    for (name, option) in OPTIONS.into_iter().filter(|(name, _)| url.is_some() || !name.starts_with("auth-")) {
        given(document, name).map_or(Ok(()), |text| set(name, option, text))?;
    }
    let parameter = url.and(given(document, "auth-signin-redirect-param"));
    if let Some((page, parameter)) = given(document, "auth-signin").zip(parameter)
        && !page.contains(&format!("{parameter}="))
    {
        let separator = if page.contains('?') { '&' } else { '?' };
        let page = format!("{page}{separator}{parameter}=$scheme://$http_host$escaped_request_uri");
        set("auth-signin-redirect-param", "forward_auth_sign_in", &page)?;
    }
    if given(document, "affinity") == Some("cookie") {
        let name = given(document, "session-cookie-name").filter(|name| is_cookie_name(name));
        (options.sticky, options.sticky_cookie) = (Some(true), Some(name.unwrap_or("INGRESSCOOKIE").to_owned()));
        options.sticky_max_age =
            ["session-cookie-max-age", "session-cookie-expires"].into_iter().find_map(|name| seconds(given(document, name)?));
    }
    Ok(options)
}

/// The site and the namespace in which an `auth-url` is resolved.
pub(super) struct Surroundings<'a> {
    pub host: &'a str,
    pub site: &'a Site,
    pub project: ProjectId,
    pub namespace: &'a str,
    /// Whether an administrator has written the Ingress.
    pub is_approved: bool,
}

impl Surroundings<'_> {
    /// Returns the service that an `auth-url` means. A web server may reach other projects, so only an administrator can name one
    /// outside the namespace.
    pub(super) fn resolve(&self, service: AuthService) -> Result<AuthService, &'static str> {
        let AuthService { backend, query } = service;
        let (host, port) = if let BackendTarget::Host(host, port) = &backend.place { (host.as_str(), *port) } else { ("", 0) };
        let endings = [format!(".svc.{VSERVICE_DOMAIN}"), ".svc".to_owned(), String::new()];
        let local = endings.iter().find_map(|ending| host.strip_suffix(&format!(".{}{ending}", self.namespace)));
        let backend = if host == OWN_HOST || host == self.host {
            let own = self.backend_at(backend.path.as_deref().unwrap_or_default());
            Backend { path: backend.path, ..own.ok_or("no Ingress serves the path of auth-url without rewrite-target")? }
        } else if let Some(name) = local.filter(|name| !name.contains('.')) {
            let name = names::object(name).and_then(|name| name.stored(self.project)).map_err(|_| "auth-url names no Service")?;
            Backend { place: BackendTarget::Vservice(name, port.to_string()), ..backend }
        } else if self.is_approved && (host.contains('.') || matches!(backend.place, BackendTarget::Address(_))) {
            let full = host.ends_with(".svc").then(|| BackendTarget::Host(format!("{host}.{VSERVICE_DOMAIN}"), port));
            Backend { place: full.unwrap_or(backend.place), ..backend }
        } else {
            return Err(
                "auth-url names no NAME.NAMESPACE.svc of this namespace, and only an administrator can name another host",
            );
        };
        Ok(AuthService { backend, query })
    }

    /// Returns the backend that gets a path of the site unchanged.
    fn backend_at(&self, path: &str) -> Option<Backend> {
        let covers = |own: &str| {
            own.strip_prefix('=') == Some(path)
                || path.strip_prefix(own).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        };
        let (_, to) = self.site.routes().filter(|(own, _)| covers(own)).max_by_key(|(own, _)| own.len())?;
        to.parse::<Backend>().ok().filter(|backend| backend.path.is_none())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn annotated(all: &[(&str, &str)]) -> Result<VisitorOptions, (&'static str, String)> {
        let all: serde_json::Map<String, Value> =
            all.iter().map(|(name, value)| (format!("{NGINX}{name}"), json!(value))).collect();
        read(&json!({"metadata": {"annotations": all}}))
    }

    #[test]
    fn annotations_become_options_or_are_refused() {
        let options = annotated(&[("whitelist-source-range", "192.0.2.0/24, 2001:db8::1"), ("affinity", "cookie")]).unwrap();
        assert_eq!((options.allow.unwrap().len(), options.sticky_cookie.as_deref()), (2, Some("INGRESSCOOKIE")));
        for (name, value) in [("denylist-source-range", "office"), ("auth-url", "http://sso/a;b"), ("auth-url", "http://$arg_a/")]
        {
            assert_eq!(annotated(&[(name, value)]).unwrap_err().0, name);
        }
        assert!(!is_applied(&format!("{NGINX}auth-snippet"), "return 200;"));
    }

    #[test]
    fn only_an_administrator_names_a_service_outside_the_namespace() {
        let site: Site = api::json::from_value(json!({"paths": {"/oauth2": "vservice::proxy:http"}})).unwrap();
        for (url, is_approved, expected) in [
            ("http://sso.shop.svc.cluster.local:9091/check?a=b", false, Some("vservice::sso:9091/check?a=b")),
            ("https://$host/oauth2/auth", false, Some("vservice::proxy:http/oauth2/auth")),
            ("https://$host/other", true, None),
            ("http://sso.auth.svc/check", false, None),
            ("http://sso.auth.svc/check", true, Some("sso.auth.svc.cluster.local:80/check")),
            ("job:sso:80/check", true, None),
        ] {
            let service = annotated(&[("auth-url", url)]).unwrap().auth_service().unwrap();
            let around =
                Surroundings { host: "a.example", site: &site, project: ProjectId::DEFAULT, namespace: "shop", is_approved };
            assert_eq!(around.resolve(service).ok().map(|own| own.to_string()).as_deref(), expected, "{url}");
        }
    }
}
