//! Authentication by an outside service: the address that a web server asks, the sign-in page, and the headers that name a visitor.

use super::backend::{Backend, is_plain};
use crate::{Error, Result};
use std::{fmt, str::FromStr};

/// The headers in which Authelia, oauth2-proxy and Authentik describe a visitor. A client can never send them to a site that has an
/// authentication service.
pub const IDENTITY_HEADERS: [&str; 14] = [
    "Remote-User",
    "Remote-Groups",
    "Remote-Name",
    "Remote-Email",
    "X-Auth-Request-User",
    "X-Auth-Request-Groups",
    "X-Auth-Request-Email",
    "X-Auth-Request-Preferred-Username",
    "X-Authentik-Username",
    "X-Authentik-Groups",
    "X-Authentik-Entitlements",
    "X-Authentik-Email",
    "X-Authentik-Name",
    "X-Authentik-Uid",
];
/// The characters that a URL may have besides those of a path.
const URL_CHARACTERS: &str = ":?=&%+,@";
/// The most variables in the URL of a sign-in page.
const VARIABLES_MAX: usize = 8;
/// The longest URL of a sign-in page in bytes. With its variables, it must fit in the 4 kB that Nginx reads as one token.
const SIGN_IN_MAX: usize = 1_024;

/// An authentication service, written as a backend with a path and an optional query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuthService {
    pub backend: Backend,
    /// The query with its `?`, or an empty string.
    pub query: String,
}

impl FromStr for AuthService {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let (backend, query) = text.split_at(text.find('?').unwrap_or(text.len()));
        let backend: Backend = backend.parse()?;
        if backend.scheme.is_grpc() || backend.path.is_none() || !(query.is_empty() || is_plain(query, URL_CHARACTERS)) {
            return Err(Error::usage(format!(
                "{text:?} is not an authentication service: use an HTTP backend with a path, as in job:sso:4180/oauth2/auth"
            )));
        }
        Ok(Self { backend, query: query.to_owned() })
    }
}

impl fmt::Display for AuthService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.backend, self.query)
    }
}

/// A part of the URL of a sign-in page. All but text stand for a part of the visitor's request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UrlPart<'a> {
    Text(&'a str),
    Scheme,
    Host,
    HostAndPort,
    Method,
    Uri,
    EscapedUri,
}

/// Splits the URL of a sign-in page at its variables, which are those of ingress-nginx. Unless the URL says where the visitor
/// returns to, the parameter `rd` is added. Returns `None` if the URL is not valid.
pub fn sign_in_parts(url: &str) -> Option<Vec<UrlPart<'_>>> {
    let is_url = ["https://", "http://", "$scheme://", "$pass_access_scheme://", "/"].iter().any(|start| url.starts_with(*start));
    if !is_url || url.len() > SIGN_IN_MAX || url.matches('$').count() > VARIABLES_MAX {
        return None;
    }
    let mut pieces = url.split('$');
    let mut parts = vec![UrlPart::Text(pieces.next()?)];
    for piece in pieces {
        let (name, text) = piece.split_at(piece.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(piece.len()));
        let variable = match name {
            "scheme" | "pass_access_scheme" => UrlPart::Scheme,
            "host" => UrlPart::Host,
            "http_host" | "best_http_host" => UrlPart::HostAndPort,
            "request_method" => UrlPart::Method,
            "request_uri" => UrlPart::Uri,
            "escaped_request_uri" => UrlPart::EscapedUri,
            _ => return None,
        };
        parts.extend([variable, UrlPart::Text(text)]);
    }
    if !["request_uri", "?rd=", "&rd="].iter().any(|mark| url.contains(*mark)) {
        let parameter = UrlPart::Text(if url.contains('?') { "&rd=" } else { "?rd=" });
        parts.extend([parameter, UrlPart::Scheme, UrlPart::Text("://"), UrlPart::HostAndPort, UrlPart::EscapedUri]);
    }
    let is_unsafe =
        |part: &UrlPart<'_>| matches!(part, UrlPart::Text(text) if !text.is_empty() && !is_plain(text, URL_CHARACTERS));
    (!parts.iter().any(is_unsafe)).then_some(parts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_is_a_backend_with_a_path() {
        for text in ["job:sso:4180/oauth2/auth?allowed_groups=a,b", "https://sso.example.org:443/api/authz/auth-request"] {
            assert_eq!(text.parse::<AuthService>().unwrap().to_string(), text);
        }
        for text in ["job:sso:4180", "grpc://sso:1", "sso:80/a?b;c", "sso:80/a?$host", "sso:80/a b", ""] {
            assert!(text.parse::<AuthService>().is_err(), "{text}");
        }
    }

    #[test]
    fn a_sign_in_page_learns_where_the_visitor_returns_to() {
        assert!(sign_in_parts("https://sso.example?rm=$request_method").unwrap().contains(&UrlPart::Text("&rd=")));
        assert_eq!(sign_in_parts("/start?rd=/home").unwrap(), [UrlPart::Text("/start?rd=/home")]);
        for url in ["sso.example", "/a?$uri", "/a?$hostname", "/a?${host}", "/a\"", "/a;", "/a\n", ""] {
            assert_eq!(sign_in_parts(url), None, "{url}");
        }
    }
}
