//! HTTP options that sites and load balancers share: headers, timeouts, trusted proxies and TLS to backends.

use super::backend::Scheme;
use crate::{Error, Result, Span, reader::content};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use ipnet::IpNet;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, net::IpAddr, sync::Arc};

/// The default time after which an idle connection is closed.
pub const IDLE_TIMEOUT: Span = Span::seconds(3_600);
/// The default time that a backend has to accept a connection.
pub const CONNECT_TIMEOUT: Span = Span::seconds(2);
/// The longest idle timeout. HAProxy counts milliseconds in 31 bits.
pub const IDLE_TIMEOUT_MAX: Span = Span::seconds(24 * 86_400);
/// The longest connect timeout. The kernel stops retransmitting its SYN soon after this time.
const CONNECT_TIMEOUT_MAX: Span = Span::seconds(75);
/// The shortest timeout. A shorter value most likely has the wrong unit.
const TIMEOUT_MIN: Span = Span::millis(100);
/// The maximum number of trusted ranges. The large CDNs publish a few hundred.
const TRUSTED_MAX: usize = 1_000;
/// The maximum number of header rules for requests, and separately for responses.
const RULES_MAX: usize = 32;
/// The maximum number of bytes that header rules may add to a request or a response. HAProxy reserves that space in each buffer.
const RULE_BYTES_MAX: usize = 8_000;
/// The longest header name in bytes, which has to fit a hash bucket of Nginx.
const NAME_MAX: usize = 100;
/// The maximum number of hyphens and underscores in a request header's name. Nginx needs one line for each way to combine the
/// two.
const SEPARATORS_MAX: usize = 7;
/// The longest header value in bytes. After escaping, it must fit in the 4 kB that Nginx reads as one token.
const VALUE_MAX: usize = 2_000;
/// The maximum number of dollar signs in a header value. Each takes nine bytes after escaping for Nginx.
const DOLLARS_MAX: usize = 10;
/// The largest CA file in bytes. The bundle of all public CAs has about 230 kB.
pub(super) const CA_MAX: usize = 512 * 1_024;
/// Headers that frame a message or control its connection.
pub(super) const FRAMING: [&str; 7] =
    ["connection", "content-length", "keep-alive", "te", "trailer", "transfer-encoding", "upgrade"];
/// Response headers that Nginx always writes itself.
const NGINX_FIXED_HEADERS: [&str; 2] = ["date", "server"];

/// Header values by name. A name without a value removes the header.
pub type HeaderRules = BTreeMap<String, Option<String>>;

/// The options for proxying requests and responses through a site or a load balancer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "ProxyOptions")]
pub struct HttpOptions {
    /// Headers that replace those of the client. Null removes a header.
    #[serde(skip_serializing_if = "BTreeMap::is_empty", serialize_with = "content::sensitive")]
    pub request_headers: HeaderRules,
    /// Headers that replace those of the backend. Null removes a header.
    #[serde(skip_serializing_if = "BTreeMap::is_empty", serialize_with = "content::sensitive")]
    pub response_headers: HeaderRules,
    /// How long a client or backend connection may be idle. Default: one hour.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub idle_timeout: Option<Span>,
    /// How long a backend may take to accept a connection. Default: two seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub connect_timeout: Option<Span>,
    /// The proxies whose `X-Forwarded-For` and `X-Forwarded-Proto` headers are trusted.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub trusted_proxies: Vec<IpNet>,
    /// The CA certificates that TLS backends are verified with, PEM. Default: backends are not verified.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backend_ca: Option<Arc<str>>,
    /// The name that is sent to TLS backends and expected in their certificates. Default: the backend's DNS name, else the host name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backend_name: Option<String>,
}

/// A change of some options. The others stay as they are.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct HttpChange {
    /// The options that return to their defaults first, such as `idle_timeout`.
    pub reset: Vec<String>,
    /// The options to set. Header rules are added to the existing ones.
    pub set: HttpOptions,
}

impl HttpChange {
    /// Changes `options`. Fails if `reset` names an unknown option.
    pub fn apply(self, options: &mut HttpOptions) -> Result<()> {
        let Self { reset, set } = self;
        for name in reset {
            match name.as_str() {
                "request_headers" => options.request_headers.clear(),
                "response_headers" => options.response_headers.clear(),
                "idle_timeout" => options.idle_timeout = None,
                "connect_timeout" => options.connect_timeout = None,
                "trusted_proxies" => options.trusted_proxies.clear(),
                "backend_ca" => options.backend_ca = None,
                "backend_name" => options.backend_name = None,
                _ => return Err(Error::usage(format!("{name:?} is not an option to reset: name one such as idle_timeout"))),
            }
        }
        set.request_headers.into_iter().for_each(|(name, value)| set_rule(&mut options.request_headers, &name, value));
        set.response_headers.into_iter().for_each(|(name, value)| set_rule(&mut options.response_headers, &name, value));
        options.idle_timeout = set.idle_timeout.or(options.idle_timeout);
        options.connect_timeout = set.connect_timeout.or(options.connect_timeout);
        options.backend_ca = set.backend_ca.or(options.backend_ca.take());
        options.backend_name = set.backend_name.or(options.backend_name.take());
        if !set.trusted_proxies.is_empty() {
            options.trusted_proxies = set.trusted_proxies;
        }
        Ok(())
    }
}

/// The site or load balancer that a set of options is validated for.
#[derive(Clone, Copy)]
pub struct ProxyContext<'a> {
    /// The host name of the site or balancer.
    pub host: Option<&'a str>,
    /// The protocol of the backends, or `None` if there is no backend yet.
    pub scheme: Option<Scheme>,
    /// Whether the engine is Nginx.
    pub nginx: bool,
}

impl HttpOptions {
    /// Whether every option has its default.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the effective options of a site's path: `self` merged over `host`, the options of the whole site. TLS options
    /// describe one backend and are not inherited.
    #[must_use]
    pub fn inheriting(&self, host: &Self) -> Self {
        let merged = |own: &HeaderRules, host: &HeaderRules| {
            let mut all = host.clone();
            own.iter().for_each(|(name, value)| set_rule(&mut all, name, value.clone()));
            all
        };
        Self {
            request_headers: merged(&self.request_headers, &host.request_headers),
            response_headers: merged(&self.response_headers, &host.response_headers),
            idle_timeout: self.idle_timeout.or(host.idle_timeout),
            connect_timeout: self.connect_timeout.or(host.connect_timeout),
            ..self.clone()
        }
    }

    /// The `Host` header that replaces the client's.
    pub fn host_header(&self) -> Option<&str> {
        self.request_headers.iter().find(|(name, _)| name.eq_ignore_ascii_case("host"))?.1.as_deref()
    }

    /// Returns the TLS server name (SNI) to send to a backend. `dns_name` is the backend's own name, if the proxy resolves it by
    /// DNS.
    pub fn server_name<'a>(&'a self, dns_name: Option<&'a str>, host: Option<&'a str>) -> Option<&'a str> {
        let header = self.host_header().and_then(|value| value.split(':').next());
        [self.backend_name.as_deref(), dns_name, header, host].into_iter().flatten().find(|name| is_server_name(name))
    }

    /// Returns all validation errors, one message each.
    pub fn validate(&self, usage: ProxyContext<'_>) -> Vec<String> {
        let mut out = validate_header_rules(&self.request_headers, "request");
        out.extend(validate_header_rules(&self.response_headers, "response"));
        out.extend(self.request_headers.iter().filter_map(|(name, value)| validate_request_rule(name, value.as_deref())));
        let own =
            self.response_headers.keys().filter(|name| usage.nginx && NGINX_FIXED_HEADERS.contains(&canonical(name).as_str()));
        out.extend(own.map(|name| format!("Nginx always writes its own {name} header: only haproxy can change it")));
        for (what, timeout, max) in
            [("idle", self.idle_timeout, IDLE_TIMEOUT_MAX), ("connect", self.connect_timeout, CONNECT_TIMEOUT_MAX)]
        {
            if timeout.is_some_and(|timeout| !(TIMEOUT_MIN..=max).contains(&timeout)) {
                out.push(format!("the {what} timeout must be between {TIMEOUT_MIN} and {} s", max.0 / 1_000));
            }
        }
        out.extend(validate_trusted_proxies(&self.trusted_proxies));
        out.extend(self.validate_tls(usage));
        out
    }

    fn validate_tls(&self, usage: ProxyContext<'_>) -> Option<String> {
        let ca = self.backend_ca.as_deref();
        if let Some(name) = self.backend_name.as_deref().filter(|name| !is_server_name(name)) {
            return Some(format!("{name:?} is not a TLS server name: use a DNS name from the backend's certificate"));
        }
        let why = if ca.is_some_and(|ca| ca.len() > CA_MAX) {
            return Some(format!("the backend CA file has more than {} kB", CA_MAX / 1_024));
        } else if ca.is_some_and(|ca| ca.contains("PRIVATE KEY")) {
            "the backend CA contains a private key, which every user could read: give only certificates"
        } else if ca.is_some_and(|ca| pem_certificates(ca).is_none()) {
            "the backend CA is not a list of certificates in PEM form"
        } else if (ca.is_some() || self.backend_name.is_some()) && usage.scheme.is_some_and(|scheme| !scheme.is_tls()) {
            "--backend-ca and --backend-name need a backend with https:// or grpcs://: change the backend, or set both to none"
        } else if ca.is_some() && self.server_name(None, usage.host).is_none() {
            "verification needs the name in the backend's certificate: add --backend-name"
        } else {
            return None;
        };
        Some(why.to_owned())
    }
}

/// Adds a header rule, replacing any rule for another spelling of the same name.
pub fn set_rule(rules: &mut HeaderRules, name: &str, value: Option<String>) {
    rules.retain(|known, _| canonical(known) != canonical(name));
    rules.insert(name.to_owned(), value);
}

/// Returns a header name in lower case with hyphens. CGI, PHP and WSGI apps cannot distinguish names with the same canonical
/// form.
pub fn canonical(name: &str) -> String {
    name.to_ascii_lowercase().replace('_', "-")
}

/// Parses an address or a range of trusted proxies.
pub fn parse_trusted_range(text: &str) -> Result<IpNet> {
    let range = text.parse::<IpNet>().or_else(|_| text.parse::<IpAddr>().map(IpNet::from));
    range.map(|range| range.trunc()).map_err(|_| {
        Error::usage(format!("{text:?} is not the address of a proxy: use an address or a range, as in 192.0.2.0/24"))
    })
}

/// Returns an error message if there are too many trusted proxy ranges.
pub fn validate_trusted_proxies(ranges: &[IpNet]) -> Option<String> {
    (ranges.len() > TRUSTED_MAX).then(|| format!("at most {TRUSTED_MAX} ranges of proxies can be trusted, not {}", ranges.len()))
}

/// Extracts each certificate in `text` as a normalised PEM block. Returns `None` if there is no certificate, or a damaged one.
pub fn pem_certificates(text: &str) -> Option<Vec<String>> {
    const BEGIN: &str = "-----BEGIN CERTIFICATE-----";
    const END: &str = "-----END CERTIFICATE-----";
    const LINE: usize = 64;
    let block = |rest: &str| {
        let body: String = rest.split_once(END)?.0.split_whitespace().collect();
        STANDARD.decode(&body).ok().filter(|der| !der.is_empty())?;
        let lines: Vec<_> = body.as_bytes().chunks(LINE).map(String::from_utf8_lossy).collect();
        Some(format!("{BEGIN}\n{}\n{END}\n", lines.join("\n")))
    };
    text.split(BEGIN).skip(1).map(block).collect::<Option<Vec<_>>>().filter(|all| !all.is_empty())
}

/// Whether the text is a DNS name. SNI does not allow IP addresses, and Nginx cannot verify them.
pub(super) fn is_server_name(name: &str) -> bool {
    const DNS_NAME_MAX: usize = 253;
    name.len() <= DNS_NAME_MAX && name.split('.').all(is_token) && name.parse::<IpAddr>().is_err()
}

pub(super) fn is_token(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_alphanumeric()) && text.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c))
}

/// Validates the header rules for either requests or responses. Values may be credentials, so no error message quotes one.
fn validate_header_rules(rules: &HeaderRules, direction: &str) -> Vec<String> {
    if rules.len() > RULES_MAX {
        return vec![format!("at most {RULES_MAX} {direction} headers can be set or removed")];
    }
    let complaint = |(name, value): (&String, &Option<String>)| {
        let why = match value.as_deref() {
            _ if !is_token(name) || name.len() > NAME_MAX => {
                return Some(format!("{name:?} is not a header name: use up to {NAME_MAX} letters, digits, - and _"));
            }
            _ if FRAMING.contains(&canonical(name).as_str()) => "belongs to the connection and cannot be changed".to_owned(),
            _ if rules.keys().any(|other| other < name && canonical(other) == canonical(name)) => "is named twice".to_owned(),
            Some(value) if value.trim().is_empty() => format!("has no value: use --remove-{direction}-header to remove it"),
            Some(value) if value.contains(char::is_control) => "has a line break or another control character".to_owned(),
            Some(value) if value.len() > VALUE_MAX => format!("has more than {VALUE_MAX} bytes"),
            Some(value) if value.matches('$').count() > DOLLARS_MAX => format!("has more than {DOLLARS_MAX} dollar signs"),
            _ => return None,
        };
        Some(format!("the {direction} header {name} {why}"))
    };
    let bytes: usize = rules.iter().map(|(name, value)| name.len() + value.as_ref().map_or(0, String::len)).sum();
    let total = (bytes > RULE_BYTES_MAX).then(|| format!("the {direction} headers have more than {RULE_BYTES_MAX} bytes in all"));
    rules.iter().filter_map(complaint).chain(total).collect()
}

fn validate_request_rule(name: &str, value: Option<&str>) -> Option<String> {
    let is_host = |value: &str| {
        let (host, port) = value.split_once(':').unwrap_or((value, "80"));
        host.split('.').all(is_token) && port.parse::<u16>().is_ok()
    };
    if name.matches(['-', '_']).count() > SEPARATORS_MAX {
        return Some(format!("the name of the request header {name:?} has more than {SEPARATORS_MAX} hyphens and underscores"));
    }
    (name.eq_ignore_ascii_case("host") && !value.is_some_and(is_host))
        .then(|| "the request header Host needs a host name, with or without a port".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    const CA: &str = "-----BEGIN CERTIFICATE-----\nMAMCAQE=\n-----END CERTIFICATE-----\n";

    fn options(value: Value) -> HttpOptions {
        crate::json::from_value(value).unwrap()
    }

    #[test]
    fn bad_options_are_refused_with_their_cause() {
        let usage = ProxyContext { host: Some("*.a.example"), scheme: Some(Scheme::Https), nginx: true };
        for (value, says) in [
            (json!({"request_headers": {"X_Key": "a \"$b\" 'c' %[d]; #e\\", "Host": "b.example:81", "Cookie": null}}), ""),
            (json!({"request_headers": {"X A": "b"}}), "is not a header name"),
            (json!({"request_headers": {"X-A": "secret\r\nX-B: c"}}), "line break"),
            (json!({"request_headers": {"X-A": " "}}), "--remove-request-header"),
            (json!({"request_headers": {"X-A": "b", "x_a": "c"}}), "named twice"),
            (json!({"request_headers": {"Transfer_Encoding": null}}), "belongs to the connection"),
            (json!({"request_headers": {"host": null}}), "needs a host name"),
            (json!({"request_headers": {"a-b-c-d-e-f-g-h-i": null}}), "more than 7 hyphens"),
            (json!({"response_headers": {"X-A": "secret".repeat(400)}}), "more than 2000 bytes"),
            (json!({"response_headers": {"X-A": "$".repeat(11)}}), "dollar signs"),
            (json!({"response_headers": {"Server": null}}), "its own Server header"),
            (json!({"idle_timeout": 0}), "idle timeout must be between"),
            (json!({"connect_timeout": 76_000}), "between 100ms and 75 s"),
            (json!({"backend_name": "10.0.0.1"}), "not a TLS server name"),
            (json!({"backend_name": "a) verify none"}), "not a TLS server name"),
            (json!({"backend_ca": CA}), "add --backend-name"),
            (json!({"backend_ca": CA, "backend_name": "appliance"}), ""),
            (json!({"backend_ca": "text"}), "PEM form"),
            (json!({"backend_ca": format!("{CA}-----BEGIN PRIVATE KEY-----")}), "private key"),
        ] {
            let said = options(value.clone()).validate(usage);
            assert_eq!(said.len(), usize::from(!says.is_empty()), "{value}: {said:?}");
            assert!(said.concat().contains(says) && !said.concat().contains("secret"), "{value}: {said:?}");
        }
        let plain = options(json!({"backend_name": "a"})).validate(ProxyContext { scheme: Some(Scheme::Http), ..usage });
        assert!(plain.concat().contains("need a backend with https://"), "{plain:?}");
    }

    #[test]
    fn a_path_inherits_headers_and_timeouts_but_no_tls_options() {
        let host = options(json!({"request_headers": {"X-A": "1", "X-B": "2"}, "idle_timeout": 5_000, "backend_name": "a"}));
        let path = options(json!({"request_headers": {"x_b": null}}));
        assert_eq!(path.inheriting(&host), options(json!({"request_headers": {"X-A": "1", "x_b": null}, "idle_timeout": 5_000})));
    }

    #[test]
    fn the_server_name_is_the_most_specific_one() {
        let with_host = options(json!({"request_headers": {"host": "header.example:81"}}));
        assert_eq!(with_host.server_name(Some("dns.example"), Some("site.example")), Some("dns.example"));
        assert_eq!(with_host.server_name(None, Some("site.example")), Some("header.example"));
        assert_eq!(HttpOptions::default().server_name(None, Some("site.example")), Some("site.example"));
        assert_eq!(HttpOptions::default().server_name(None, Some("*.example")), None);
    }

    #[test]
    fn certificates_are_extracted_from_surrounding_text() {
        let saved = format!("subject=a\r\n{}  {}", CA.replace('\n', " \r\n"), CA.replace('\n', ""));
        assert_eq!(pem_certificates(&saved).unwrap(), [CA, CA]);
        assert_eq!(pem_certificates(&CA[..40]), None);
    }

    #[test]
    fn a_trusted_proxy_is_an_address_or_a_range() {
        let parsed = ["10.0.1.7", "10.0.1.7/24", "2001:db8::/32"].map(|text| parse_trusted_range(text).unwrap().to_string());
        assert_eq!(parsed, ["10.0.1.7/32", "10.0.1.0/24", "2001:db8::/32"]);
        assert!(parse_trusted_range("cdn.example").is_err());
    }
}
