//! Generates the header and timeout directives of Nginx.
//!
//! A block that has one `proxy_set_header`, `proxy_hide_header` or `add_header` inherits no others of that kind, so each function
//! writes a complete set.

use super::trusted_proxies::TrustedProxies;
use api::resource::frontend::proxy::{CONNECT_TIMEOUT, HeaderRules, HttpOptions, IDLE_TIMEOUT, canonical};

/// Headers that are removed from requests, because applications trust them and a client could forge them. Their spellings with
/// underscores are removed too.
const REMOVED: [&str; 4] = ["X-Forwarded-Host", "X-Forwarded-Port", "Forwarded", "Proxy"];
/// Spellings that some backends treat as `Content-Length` and `Transfer-Encoding`, which frame the body. They are removed from
/// requests.
const FALSE_FRAMING: [&str; 2] = ["Content_Length", "Transfer_Encoding"];

/// The Nginx module that talks to a backend.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Module {
    Proxy,
    Grpc,
}

impl Module {
    /// Returns the prefix of the module's directives, such as `proxy` in `proxy_pass`.
    pub const fn directive_prefix(self) -> &'static str {
        match self {
            Self::Proxy => "proxy",
            Self::Grpc => "grpc",
        }
    }
}

/// Generates the directives that set the headers of requests to a backend. `prefix` is the path that was stripped from the
/// request.
pub fn request(module: Module, trust: &TrustedProxies, rules: &HeaderRules, prefix: Option<&str>) -> String {
    let scheme = trust.scheme();
    let mut own = vec![
        ("Host", "$host$asked_port"),
        ("X-Real-IP", "$remote_addr"),
        ("X-Forwarded-For", trust.forwarded_for()),
        ("X-Forwarded-Proto", scheme.as_str()),
    ];
    if module == Module::Proxy {
        own.extend([("Upgrade", "$asked_upgrade"), ("Connection", "$connection_upgrade")]);
    }
    own.extend(prefix.map(|prefix| ("X-Forwarded-Prefix", prefix)));
    own.extend(REMOVED.map(|name| (name, "''")));
    own.retain(|(name, _)| rules.keys().all(|rule| canonical(rule) != canonical(name)));
    let own = own.into_iter().map(|(name, value)| (name, value.to_owned()));
    let asked = rules.iter().map(|(name, value)| (name.as_str(), value.as_deref().map_or_else(|| "''".to_owned(), quoted)));
    let line = |name: &str, value: &str| format!("{}_set_header {name} {value};\n", module.directive_prefix());
    let mut text = String::new();
    for (name, value) in own.chain(asked) {
        text += &line(name, &value);
        text.extend(other_spellings(name).iter().map(|other| line(other, "''")));
    }
    text.extend(FALSE_FRAMING.map(|name| line(name, "''")));
    text
}

/// Generates the directives that set response headers, including on responses that Nginx itself produces.
///
/// Apache advertises HTTP/2 with an `Upgrade` header, which clients reject in HTTP/2. Only a 101 response therefore keeps that
/// header.
pub fn response(rules: &HeaderRules) -> String {
    let mut text =
        "add_header Connection $closing;\nadd_header Upgrade $accepted_upgrade always;\nproxy_hide_header Upgrade;\n".to_owned();
    for (name, value) in rules {
        text += &format!("proxy_hide_header {name};\ngrpc_hide_header {name};\n");
        text.extend(value.iter().map(|value| format!("add_header {name} {} always;\n", quoted(value))));
    }
    text
}

/// Generates the directives for every timeout that can end a request.
pub fn timeouts(options: &HttpOptions) -> String {
    let (idle, connect) = (options.idle_timeout.unwrap_or(IDLE_TIMEOUT).0, options.connect_timeout.unwrap_or(CONNECT_TIMEOUT).0);
    let idle = ["client_body", "send", "proxy_read", "proxy_send", "grpc_read", "grpc_send"].map(|name| (name, idle));
    let connect = ["proxy_connect", "grpc_connect"].map(|name| (name, connect));
    idle.iter().chain(&connect).map(|(name, millis)| format!("{name}_timeout {millis}ms;\n")).collect()
}

/// Quotes user input as a single Nginx argument. Nginx has no escape for the dollar sign, so `common.conf` defines a variable
/// that holds one.
fn quoted(value: &str) -> String {
    format!("\"{}\"", value.replace('\\', "\\\\").replace('"', "\\\"").replace('$', "${dollar}"))
}

/// Returns the header names that differ from `name` only in hyphens and underscores.
fn other_spellings(name: &str) -> Vec<String> {
    let mut parts = name.split(['-', '_']);
    let first = vec![parts.next().unwrap_or_default().to_owned()];
    let extend = |heads: Vec<String>, part: &str| -> Vec<String> {
        heads.iter().flat_map(|head| ['-', '_'].map(|separator| format!("{head}{separator}{part}"))).collect()
    };
    parts.fold(first, extend).into_iter().filter(|other| other != name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_replaces_every_spelling_of_its_header() {
        let rules = [("x_real-ip".to_owned(), Some("a \"$b\" \\".to_owned()))].into();
        let text = request(Module::Grpc, &TrustedProxies::default(), &rules, None);
        let lines: Vec<&str> = text.lines().filter(|line| line.to_lowercase().contains("real")).collect();
        let expected = [r#"x_real-ip "a \"${dollar}b\" \\";"#, "x-real-ip '';", "x-real_ip '';", "x_real_ip '';"];
        assert_eq!(lines, expected.map(|line| format!("grpc_set_header {line}")));
    }
}
