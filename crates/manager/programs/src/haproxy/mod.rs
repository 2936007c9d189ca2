//! Generates the HAProxy configuration. All names and paths have already been validated, so none contains characters that are
//! special to HAProxy.

mod http;

use crate::{
    ConfigDir,
    proxy::{Https, Member, Role, ca_file, https_port_suffix},
};
use api::resource::{Lb, frontend::backend::Scheme, lb::Traffic};

/// The health check options. A backend is checked every second. After a failure it is checked again 200 ms later, and is marked
/// down if that check fails too.
const HEALTH_CHECK_OPTIONS: &str = "check inter 1s fastinter 200ms fall 2 rise 1";
/// Buffer settings that fit the largest allowed set of header rules. By default HAProxy reserves 1 kB for header rewrites, and
/// returns status 500 when that is too little.
const HEADER_BUFFER_SETTINGS: &str = "global\n    tune.bufsize 26624\n    tune.maxrewrite 11264\n\n";

/// Generates the files of an HAProxy load balancer: its configuration, certificates and control script. With `ipv6`, it
/// listens on IPv6 too, where it sees the addresses of the clients that use IPv6.
pub fn config_dir(spec: &Lb, https: Https<'_>, pool: &[Member], ipv6: bool) -> ConfigDir {
    let mut dir = ConfigDir::new(include_str!("control.sh"));
    let threads = spec.workers.map(|workers| format!("global\n    nbthread {workers}\n\n")).unwrap_or_default();
    let sections = [resolvers(spec), frontend(spec, https, ipv6), backend(spec, pool)].concat();
    let room =
        if spec.http.request_headers.is_empty() && spec.http.response_headers.is_empty() { "" } else { HEADER_BUFFER_SETTINGS };
    dir.add_text("haproxy.cfg", format!("{threads}{room}{}{sections}", include_str!("common.cfg")));
    if let Some((name, ranges)) = http::trusted_file(&spec.http) {
        dir.add_text(&name, ranges);
    }
    spec.http.backend_ca.iter().for_each(|ca| dir.add_text(&ca_file(ca), ca.clone()));
    https.tls.iter().for_each(|tls| dir.add_certificate("site", tls));
    dir
}

fn section(head: &str, lines: Vec<String>) -> String {
    lines.into_iter().fold(format!("\n{head}\n"), |text, line| text + "    " + &line + "\n")
}

const fn mode(spec: &Lb) -> &'static str {
    if matches!(spec.protocol, Traffic::Http) { "http" } else { "tcp" }
}

fn resolvers(spec: &Lb) -> String {
    let own = spec.resolvers.iter().enumerate().map(|(number, address)| format!("nameserver dns{number} {address}:53"));
    section("resolvers dns", own.chain(spec.resolvers.is_empty().then(|| "parse-resolv-conf".to_owned())).collect())
}

fn frontend(spec: &Lb, https: Https<'_>, ipv6: bool) -> String {
    let mut lines = vec![format!("mode {}", mode(spec))];
    if spec.log {
        lines.extend(["log global".to_owned(), format!("option {}log", mode(spec))]);
    }
    lines.extend(spec.http.idle_timeout.map(|idle| format!("timeout client {}ms", idle.0)));
    match (spec.protocol, https.tls) {
        (Traffic::Http, _) => lines.extend(http_frontend(spec, https)),
        (_, Some(_)) => lines.push(format!("bind :{} ssl crt site.crt", spec.port)),
        (_, None) => lines.push(format!("bind :{}", spec.port)),
    }
    if ipv6 {
        lines.extend(ipv6_binds(&lines));
    }
    lines.push("default_backend servers".to_owned());
    section("frontend clients", lines)
}

/// Returns the IPv6 counterparts of the `bind` lines. The control script sets `NO_IPV6` on a kernel without IPv6, where they
/// would keep HAProxy from starting.
fn ipv6_binds(lines: &[String]) -> Vec<String> {
    let binds = lines.iter().filter_map(|line| Some(format!("bind [::]:{} v6only", line.strip_prefix("bind :")?)));
    [".if !defined(NO_IPV6)".to_owned()].into_iter().chain(binds).chain([".endif".to_owned()]).collect()
}

fn http_frontend(spec: &Lb, https: Https<'_>) -> Vec<String> {
    let mut lines = vec![format!("bind :{}", spec.port), "option idle-close-on-response".to_owned()];
    lines.extend(http::client_rules(&spec.http));
    lines.extend(https.thumbprint.map(|thumbprint| {
        format!(
            "http-request return status 200 content-type text/plain lf-string %[path,field(-1,/)].{thumbprint} \
             if {{ path_reg ^/[.]well-known/acme-challenge/[-_a-zA-Z0-9]+$ }}"
        )
    }));
    if https.tls.is_some() {
        lines.push("bind :443 ssl crt site.crt alpn h2,http/1.1".to_owned());
        lines.extend(http::https_redirect(&https_port_suffix(&spec.publish)));
    }
    lines.extend(http::rewrites(spec));
    lines
}

/// Returns the options of a `server` line that select the backends' protocol and TLS settings. `dns_name` is the backend's host
/// name, if it has one.
fn transport(spec: &Lb, dns_name: Option<&str>) -> String {
    let scheme = spec.scheme();
    let mut text = String::new();
    if scheme.is_tls() {
        text += " ssl check-ssl";
        let name = spec.http.server_name(dns_name, spec.url.as_deref());
        text.extend(name.map(|name| format!(" sni str({name}) check-sni {name}")));
        text += &match &spec.http.backend_ca {
            Some(ca) => format!(" verify required ca-file {} verifyhost {}", ca_file(ca), name.unwrap_or("invalid")),
            None => " verify none".to_owned(),
        };
    }
    text + match scheme {
        Scheme::Grpcs => " alpn h2 check-alpn h2 proto h2",
        Scheme::Grpc => " proto h2",
        Scheme::Http | Scheme::Https => "",
    }
}

fn backend(spec: &Lb, pool: &[Member]) -> String {
    let mut lines = vec![format!("mode {}", mode(spec)), format!("balance {}", spec.mode()), "log global".to_owned()];
    lines.extend(spec.http.idle_timeout.map(|idle| format!("timeout server {}ms", idle.0)));
    lines.extend(spec.http.connect_timeout.map(|connect| format!("timeout connect {}ms", connect.0)));
    if spec.mode() == "source" {
        lines.extend(
            ["hash-type consistent", "stick-table type ip size 200k expire 30m peers self", "stick on src"].map(str::to_owned),
        );
    }
    if let Some(path) = &spec.check {
        let host = spec.http.host_header().or(spec.url.as_deref()).unwrap_or("localhost").trim_start_matches("*.");
        lines.extend(["option httpchk".to_owned(), format!("http-check send meth GET uri {path} ver HTTP/1.1 hdr Host {host}")]);
    }
    // The server options are repeated in a comment line, so that changing them forces a reload. In the `server` lines of running
    // backends, the control script compares only the weights.
    let proxy = if spec.proxy_protocol { " send-proxy-v2 check-send-proxy" } else { "" };
    lines.push(format!("# {HEALTH_CHECK_OPTIONS}{proxy}{}", transport(spec, None)));
    lines.extend(pool.iter().map(|member| server(spec, member, proxy)));
    section("backend servers", lines)
}

/// Generates a `server` line. `proxy` has the options for the PROXY protocol.
fn server(spec: &Lb, member: &Member, proxy: &str) -> String {
    let check = if member.role == Role::Direct { format!(" {HEALTH_CHECK_OPTIONS}") } else { String::new() };
    let how = match member.address() {
        _ if member.role == Role::Backup => "backup non-stick",
        Some(_) => "# dynamic",
        // HAProxy's runtime API cannot add a server whose name has to be resolved.
        None => "resolvers dns resolve-prefer ipv4 init-addr none",
    };
    let transport = transport(spec, member.dns_name());
    format!("server {} {} weight {}{check}{proxy}{transport} {how}", member.name(), member.target, member.weight)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_balancer_with_every_setting() {
        let spec = serde_json::json!({"port": 80, "mode": "source", "check": "/up", "proxy_protocol": true, "resolvers": ["192.0.2.1"],
            "log": true, "publish": [{"host": 8443, "container": 443}], "tls": {"certificate": "c", "key": {}}});
        let spec: Lb = api::json::from_value(spec).unwrap();
        let pool = ["10.0.4.20:9000", "example.org:80"].map(|at| Member::new(at.to_owned(), 2));
        let https = Https { tls: spec.tls.as_ref(), thumbprint: Some("thumb") };
        insta::assert_snapshot!([resolvers(&spec), frontend(&spec, https, false), backend(&spec, &pool)].concat());
        let binds = "    bind [::]:80 v6only\n    bind [::]:443 ssl crt site.crt alpn h2,http/1.1 v6only\n    .endif\n";
        assert!(frontend(&spec, https, true).contains(binds));
    }
}
