//! Generates HAProxy's HTTP rules: trusted proxies, the redirect to HTTPS, headers and prefix stripping.

use crate::proxy::without_stand_ins;
use api::resource::{
    Lb,
    frontend::proxy::{HeaderRules, HttpOptions, canonical},
};

/// The maximum number of trusted proxies that a request is traced back through. HAProxy has no loops, so each hop needs its own
/// rules.
const HOPS_MAX: u8 = 8;
/// Headers that applications trust and that a client could forge.
const FORGEABLE: [&str; 7] =
    ["X-Real-IP", "X-Forwarded-For", "X-Forwarded-Proto", "X-Forwarded-Host", "X-Forwarded-Port", "Forwarded", "Proxy"];

/// Returns the name and content of the file that lists the trusted proxy ranges. The name contains a hash of the ranges, because
/// the control script reloads HAProxy only when a line of the main configuration changes.
pub fn trusted_file(options: &HttpOptions) -> Option<(String, String)> {
    let text: String = without_stand_ins(&options.trusted_proxies).iter().map(|range| format!("{}\n", range.trunc())).collect();
    (!text.is_empty()).then(|| (format!("trusted-{:016x}.lst", fingerprint(text.as_bytes())), text))
}

/// Hashes the bytes with 64-bit FNV-1a (RFC 9923). Another hash would rename the file of trusted proxies, and so reload HAProxy.
fn fingerprint(text: &[u8]) -> u64 {
    text.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3))
}

/// Rules that set `txn.scheme` and the source address to those of the client.
pub fn client_rules(options: &HttpOptions) -> Vec<String> {
    let mut rules = vec!["set-var(txn.scheme) ssl_fc,iif(https,http)".to_owned()];
    if let Some((file, _)) = trusted_file(options) {
        let trusted = format!("{{ src -f {file} }}");
        for (scheme, socket) in [("https", "wss"), ("http", "ws")] {
            let said = format!("{{ req.hdr(X-Forwarded-Proto,1) -i {scheme} {socket} }}");
            rules.push(format!("set-var(txn.forwarded) str({scheme}) if {trusted} {said}"));
        }
        rules.push("set-var(txn.scheme) var(txn.forwarded)".to_owned());
        // An `X-Forwarded-For` entry that is not an address ends the search for the client, because no trusted proxy vouches for
        // the entries before it.
        rules.push("set-var(txn.hops) int(0)".to_owned());
        for hop in 1..=HOPS_MAX {
            let entry = format!("req.hdr_ip(X-Forwarded-For,-{hop})");
            let previous = format!("{{ var(txn.hops) -m int {} }}", hop - 1);
            rules.push(format!("set-var(txn.hops) int({hop}) if {previous} {trusted} {{ {entry} -m found }}"));
            rules.push(format!("set-src {entry} if {{ var(txn.hops) -m int {hop} }}"));
        }
    }
    prefixed("http-request", rules)
}

/// Returns the rules that redirect plain HTTP requests to HTTPS. A client behind a trusted proxy is sent to that proxy's
/// port 443.
pub fn https_redirect(https_port: &str) -> Vec<String> {
    let rules = [("", "{ var(txn.forwarded) -m str http }"), (https_port, "{ var(txn.scheme) -m str http }")]
        .into_iter()
        .flat_map(|(port, condition)| {
            [(301, " METH_GET"), (308, "")].map(|(status, method)| {
                format!("redirect code {status} prefix https://%[hdr(host),field(1,:)]{port} if {condition}{method}")
            })
        });
    prefixed("http-request", rules.collect())
}

/// Rules that change the headers and the path of requests, and the headers of responses.
pub fn rewrites(spec: &Lb) -> Vec<String> {
    let mut request = vec!["del-header Upgrade if { req.hdr(Upgrade) -i h2c }".to_owned()];
    // With trusted proxies the client address is already known, and the rest of `X-Forwarded-For` could only mislead an
    // application.
    if spec.http.trusted_proxies.is_empty() {
        let earlier = "req.fhdr(X-Forwarded-For)";
        request.push(format!("set-var-fmt(txn.earlier) '%[{earlier}], ' if {{ {earlier} -m len gt 0 }}"));
    }
    request.push(remove_spellings(&FORGEABLE));
    // Some backends treat these spellings as `Content-Length` and `Transfer-Encoding`, which frame the body.
    request.extend(["Content_Length", "Transfer_Encoding"].map(|name| format!("del-header {name}")));
    let own = ["X-Real-IP %[src]", "X-Forwarded-For %[var(txn.earlier)]%[src]", "X-Forwarded-Proto %[var(txn.scheme)]"];
    request.extend(own.map(|header| format!("set-header {header}")));
    let mut response = Vec::new();
    if let Some(prefix) = &spec.strip_prefix {
        strip_prefix(prefix, &mut request, &mut response);
    }
    let names = spec.http.request_headers.keys().filter(|name| !name.eq_ignore_ascii_case("host"));
    request.extend(names.map(|name| remove_spellings(&[name.as_str()])));
    request.extend(header_rules(&spec.http.request_headers));
    [prefixed("http-request", request), prefixed("http-response", response)]
        .into_iter()
        .flatten()
        .chain(prefixed("http-after-response", header_rules(&spec.http.response_headers).collect()))
        .collect()
}

/// Adds the rules that strip `prefix` from request paths, and put it back into the backend's redirects. A redirect that already
/// has the prefix is left alone.
fn strip_prefix(prefix: &str, request: &mut Vec<String>, response: &mut Vec<String>) {
    let (pattern, stripped) = (prefix.replace('.', "[.]"), "{ var(txn.origin) -m found }");
    let dots = r"'(/|%2f|%5c|\x5c)([.]|%2e){2}(/|%2f|%5c|\x5c|;|$)'";
    request.extend([
        format!("set-var(txn.origin) req.hdr(host) if {{ path_reg '^/*{pattern}(/|$)' }}"),
        format!("deny deny_status 400 if {stripped} {{ path_reg -i {dots} }}"),
        format!("replace-path '^/*{pattern}/?(.*)' '/\\1' if {stripped}"),
        format!("{} if {stripped}", remove_spellings(&["X-Forwarded-Prefix"])),
        format!("set-header X-Forwarded-Prefix {prefix} if {stripped}"),
    ]);
    let is_own = "{ res.fhdr(Location),field(3,/),strcmp(txn.origin) eq 0 }";
    let rest = format!("(?:{pattern}(?=/))?(/.*)");
    response.extend([
        format!("replace-header Location '^(?!//){rest}' '{prefix}\\1' if {stripped}"),
        format!("replace-header Location '^https?://([^/]+){rest}' '%[var(txn.scheme)]://\\1{prefix}\\2' if {stripped} {is_own}"),
    ]);
}

/// Returns a rule that removes these headers, whether they are spelt with hyphens or underscores. An application may treat both
/// spellings as the same name.
fn remove_spellings(names: &[&str]) -> String {
    let pattern = |name: &&str| canonical(name).replace('-', "[-_]");
    format!("del-header '^({})$' -m reg", names.iter().map(pattern).collect::<Vec<_>>().join("|"))
}

fn header_rules(rules: &HeaderRules) -> impl Iterator<Item = String> {
    rules.iter().map(|(name, value)| match value {
        Some(value) => format!("set-header {name} {}", quoted(value)),
        None => format!("del-header {name}"),
    })
}

/// Quotes user input as a single HAProxy argument, so that it is not interpreted as a variable or a log format.
fn quoted(value: &str) -> String {
    format!("'{}'", value.replace('%', "%%").replace('\'', r"'\''"))
}

fn prefixed(directive: &str, rules: Vec<String>) -> Vec<String> {
    rules.into_iter().map(|rule| format!("{directive} {rule}")).collect()
}
