//! How a site treats its visitors: compression, lists of addresses, authentication by a service, sticky sessions and maintenance.

use super::{
    forward_auth::{AuthService, IDENTITY_HEADERS, sign_in_parts},
    proxy::{CA_MAX, FRAMING, canonical, is_server_name, is_token, pem_certificates},
};
use crate::{Error, Result, Span, reader::content};
use ipnet::IpNet;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::net::IpAddr;

/// The value with which a path is exempt from an option of its host name.
pub const OFF: &str = "off";
/// The value that resets an option.
pub const NONE: &str = "none";
/// The most ranges in one list.
const RANGES_MAX: usize = 1_000;
/// The most headers that are taken from an authentication service.
const HEADERS_MAX: usize = 32;
/// The longest name of such a header, or of a cookie. It fits the hash tables of Nginx's gRPC module.
const NAME_MAX: usize = 46;
/// The most hyphens and underscores in the name of such a header. Nginx needs one line for each way to combine the two.
const SEPARATORS_MAX: usize = 5;
/// The largest maintenance page in bytes.
const PAGE_MAX: usize = 64 * 1_024;

/// The options for the visitors of a site or of one of its paths. A path inherits those that it leaves out.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct VisitorOptions {
    /// Compresses text with gzip. Streams are passed on as they arrive.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compress: Option<bool>,
    /// The only addresses that are served. An empty list admits all.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub allow: Option<Vec<IpNet>>,
    /// The addresses that are refused, even if `allow` has them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deny: Option<Vec<IpNet>>,
    /// The service that is asked about each request, as in `job:sso:4180/oauth2/auth`, or `off`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub forward_auth: Option<String>,
    /// The page for visitors that the service does not know. Default: the service's `Location` header, else status 401.
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "content::user_text")]
    pub forward_auth_sign_in: Option<String>,
    /// The headers of the service's response that the backend gets. Default: those of Authelia, oauth2-proxy and Authentik.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub forward_auth_headers: Option<Vec<String>>,
    /// The CA certificates that an `https://` service is verified with, PEM, or `off` for no verification. Default: the public CAs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub forward_auth_ca: Option<String>,
    /// The name that is sent to that service and expected in its certificate. Default: its DNS name, else the host name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub forward_auth_name: Option<String>,
    /// Keeps each visitor on one instance, with a cookie.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sticky: Option<bool>,
    /// The name of that cookie. Default: `roost_sticky`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sticky_cookie: Option<String>,
    /// How long that cookie lasts. Default: until the browser closes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sticky_max_age: Option<Span>,
    /// Answers every request with the maintenance page and status 503.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub maintenance: Option<bool>,
    /// The HTML of that page. Default: a short notice.
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "content::user_text")]
    pub maintenance_page: Option<String>,
}

/// A change of some options for visitors. The others stay as they are.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct VisitorChange {
    /// The options that return to their defaults first, such as `allow`.
    pub reset: Vec<String>,
    /// The options to set.
    pub set: VisitorOptions,
}

impl VisitorChange {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Adds an option with its value as a user types it.
    pub fn add(&mut self, option: &str, text: &str) -> Result<()> {
        if text == NONE {
            self.reset.push(option.to_owned());
            return Ok(());
        }
        self.set.assign(option, Some(text))
    }
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').flat_map(str::split_whitespace)
}

/// Parses addresses and ranges that are separated by commas or white space. Fails if there are none.
pub fn parse_ranges(text: &str) -> Result<Vec<IpNet>> {
    let parse = |word: &str| {
        let range = word.parse::<IpNet>().or_else(|_| word.parse::<IpAddr>().map(IpNet::from));
        let wrong = || Error::usage(format!("{word:?} is not an address or a range such as 192.0.2.0/24 or 2001:db8::/32"));
        range.map(|range| range.trunc()).map_err(|_| wrong())
    };
    let ranges = words(text).map(parse).collect::<Result<Vec<IpNet>>>()?;
    if ranges.is_empty() {
        Err(Error::usage("the list of addresses is empty: give addresses or ranges, or none"))
    } else {
        Ok(ranges)
    }
}

fn parse_switch(text: &str) -> Result<bool> {
    match text {
        "true" | "on" => Ok(true),
        "false" | OFF => Ok(false),
        _ => Err(Error::usage(format!("{text:?} is not a value for this option: use true, false or none"))),
    }
}

fn list_text<T: ToString>(list: &[T]) -> String {
    if list.is_empty() { OFF.to_owned() } else { list.iter().map(T::to_string).collect::<Vec<_>>().join(",") }
}

/// Whether a text can be the name of a sticky session's cookie.
pub fn is_cookie_name(name: &str) -> bool {
    is_token(name) && name.len() <= NAME_MAX
}

fn is_header_name(name: &str) -> bool {
    let is_fixed = canonical(name) == "host" || FRAMING.contains(&canonical(name).as_str());
    is_token(name) && name.len() <= NAME_MAX && name.matches(['-', '_']).count() <= SEPARATORS_MAX && !is_fixed
}

impl VisitorOptions {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns these options, completed with those of `other`.
    #[must_use]
    pub fn or(self, other: Self) -> Self {
        Self {
            compress: self.compress.or(other.compress),
            allow: self.allow.or(other.allow),
            deny: self.deny.or(other.deny),
            forward_auth: self.forward_auth.or(other.forward_auth),
            forward_auth_sign_in: self.forward_auth_sign_in.or(other.forward_auth_sign_in),
            forward_auth_headers: self.forward_auth_headers.or(other.forward_auth_headers),
            forward_auth_ca: self.forward_auth_ca.or(other.forward_auth_ca),
            forward_auth_name: self.forward_auth_name.or(other.forward_auth_name),
            sticky: self.sticky.or(other.sticky),
            sticky_cookie: self.sticky_cookie.or(other.sticky_cookie),
            sticky_max_age: self.sticky_max_age.or(other.sticky_max_age),
            maintenance: self.maintenance.or(other.maintenance),
            maintenance_page: self.maintenance_page.or(other.maintenance_page),
        }
    }

    /// Returns the name of each option, with its value as a user types it.
    pub fn texts(&self) -> [(&'static str, Option<String>); 13] {
        [
            ("compress", self.compress.map(|on| on.to_string())),
            ("allow", self.allow.as_deref().map(list_text)),
            ("deny", self.deny.as_deref().map(list_text)),
            ("forward_auth", self.forward_auth.clone()),
            ("forward_auth_sign_in", self.forward_auth_sign_in.clone()),
            ("forward_auth_headers", self.forward_auth_headers.as_deref().map(list_text)),
            ("forward_auth_ca", self.forward_auth_ca.clone()),
            ("forward_auth_name", self.forward_auth_name.clone()),
            ("sticky", self.sticky.map(|on| on.to_string())),
            ("sticky_cookie", self.sticky_cookie.clone()),
            ("sticky_max_age", self.sticky_max_age.map(|age| format!("{}s", age.0 / 1_000))),
            ("maintenance", self.maintenance.map(|on| on.to_string())),
            ("maintenance_page", self.maintenance_page.clone()),
        ]
    }

    /// Sets an option to a value as a user types it, or resets it.
    pub fn assign(&mut self, option: &str, text: Option<&str>) -> Result<()> {
        let ranges = |text: &str| if text == OFF { Ok(Vec::new()) } else { parse_ranges(text) };
        let names = |text: &str| words(text).filter(|_| text != OFF).map(str::to_owned).collect::<Vec<_>>();
        match option {
            "compress" => self.compress = text.map(parse_switch).transpose()?,
            "allow" => self.allow = text.map(ranges).transpose()?,
            "deny" => self.deny = text.map(ranges).transpose()?,
            "forward_auth" => self.forward_auth = text.map(str::to_owned),
            "forward_auth_sign_in" => self.forward_auth_sign_in = text.map(str::to_owned),
            "forward_auth_headers" => self.forward_auth_headers = text.map(names),
            "forward_auth_ca" => self.forward_auth_ca = text.map(str::to_owned),
            "forward_auth_name" => self.forward_auth_name = text.map(str::to_ascii_lowercase),
            "sticky" => self.sticky = text.map(parse_switch).transpose()?,
            "sticky_cookie" => self.sticky_cookie = text.map(str::to_owned),
            "sticky_max_age" => self.sticky_max_age = text.map(str::parse::<Span>).transpose()?,
            "maintenance" => self.maintenance = text.map(parse_switch).transpose()?,
            "maintenance_page" => self.maintenance_page = text.map(str::to_owned),
            _ => return Err(Error::usage(format!("{option:?} is not an option for visitors: name one such as allow"))),
        }
        Ok(())
    }

    /// Resets the options that are turned off. A host name inherits nothing, so it need not store them.
    pub(super) fn clear_disabled(&mut self) {
        for switch in [&mut self.compress, &mut self.sticky, &mut self.maintenance] {
            switch.take_if(|on| !*on);
        }
        for list in [&mut self.allow, &mut self.deny] {
            list.take_if(|ranges| ranges.is_empty());
        }
        if self.forward_auth.as_deref() == Some(OFF) {
            self.clear_auth_service();
        }
    }

    /// Resets the authentication service and the options that describe it.
    pub(super) fn clear_auth_service(&mut self) {
        (self.forward_auth, self.forward_auth_sign_in, self.forward_auth_headers) = (None, None, None);
        (self.forward_auth_ca, self.forward_auth_name) = (None, None);
    }

    /// Returns the CA certificates that the user has given for the authentication service.
    pub fn auth_ca(&self) -> Option<&str> {
        self.forward_auth_ca.as_deref().filter(|text| *text != OFF)
    }

    fn validate_auth_tls(&self) -> Option<String> {
        if let Some(name) = self.forward_auth_name.as_deref().filter(|name| !is_server_name(name)) {
            return Some(format!("{name:?} is not a TLS server name: use a DNS name from the service's certificate"));
        }
        let ca = self.auth_ca()?;
        if ca.len() > CA_MAX || ca.contains("PRIVATE KEY") || pem_certificates(ca).is_none() {
            let max = CA_MAX / 1_024;
            return Some(format!(
                "the CA of an authentication service is off, or up to {max} kB of PEM certificates without a key"
            ));
        }
        let is_plain = self.auth_service().is_some_and(|service| !service.backend.scheme.is_tls());
        is_plain.then(|| "--forward-auth-ca needs a service with https://: change the service, or set the CA to none".to_owned())
    }

    /// Returns the authentication service, unless there is none or it is not valid.
    pub fn auth_service(&self) -> Option<AuthService> {
        self.forward_auth.as_deref().filter(|text| *text != OFF)?.parse().ok()
    }

    /// Returns the headers that the backend gets from the authentication service.
    pub fn auth_headers(&self) -> Vec<String> {
        self.forward_auth_headers.clone().unwrap_or_else(|| IDENTITY_HEADERS.map(str::to_owned).into())
    }

    /// Returns all validation errors, one message each.
    pub fn validate(&self) -> Vec<String> {
        let service = self.forward_auth.as_deref().filter(|text| *text != OFF);
        let mut out = Vec::from_iter(service.and_then(|text| Some(text.parse::<AuthService>().err()?.message)));
        if [&self.allow, &self.deny].into_iter().flatten().any(|list| list.len() > RANGES_MAX) {
            out.push(format!("a list of addresses has at most {RANGES_MAX} ranges"));
        }
        if let Some(url) = self.forward_auth_sign_in.as_deref().filter(|url| sign_in_parts(url).is_none()) {
            out.push(format!(
                "{url:?} is not a sign-in page: use a URL or a path, with variables such as $host and $request_uri"
            ));
        }
        out.extend(self.validate_auth_tls());
        let headers = self.forward_auth_headers.as_deref().unwrap_or_default();
        if headers.len() > HEADERS_MAX {
            out.push(format!("at most {HEADERS_MAX} headers can be taken from an authentication service"));
        }
        if let Some(name) = headers.iter().find(|name| !is_header_name(name)) {
            out.push(format!("{name:?} cannot be taken from an authentication service: name a header such as Remote-User"));
        }
        if let Some(name) = self.sticky_cookie.as_deref().filter(|name| !is_cookie_name(name)) {
            out.push(format!("{name:?} is not a cookie name: use up to {NAME_MAX} letters, digits, - and _"));
        }
        if self.sticky_max_age.is_some_and(|age| age.0 < 1_000) {
            out.push("the cookie of a sticky session must last at least 1s".to_owned());
        }
        if self.maintenance_page.as_ref().is_some_and(|page| page.trim().is_empty() || page.len() > PAGE_MAX) {
            out.push(format!("a maintenance page has some text, and at most {} kB", PAGE_MAX / 1_024));
        }
        out
    }
}
