//! The configuration of HAProxy. Every name and path in it was validated: none means anything to HAProxy.

use super::{
    backends::Member,
    folder::{Folder, Https, https_port},
};
use api::noun::{Lb, lb::Traffic};

/// A backend is checked each second, and is out 200 ms after its first failure if that repeats.
const CHECK: &str = "check inter 1s fastinter 200ms fall 2 rise 1";

/// All its files.
pub fn folder(spec: &Lb, https: Https<'_>, pool: &[Member]) -> Folder {
    let mut folder = Folder::new(include_str!("haproxy/control.sh"));
    let threads = spec.workers.map(|workers| format!("global\n    nbthread {workers}\n\n")).unwrap_or_default();
    let sections = [resolvers(spec), frontend(spec, https), backend(spec, pool)].concat();
    folder.text("haproxy.cfg", format!("{threads}{}{sections}", include_str!("haproxy/common.cfg")));
    https.tls.iter().for_each(|tls| folder.certificate("site", tls));
    folder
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

fn frontend(spec: &Lb, https: Https<'_>) -> String {
    let mut lines = vec![format!("mode {}", mode(spec))];
    if spec.log {
        lines.extend(["log global".to_owned(), format!("option {}log", mode(spec))]);
    }
    match (spec.protocol, https.tls) {
        (Traffic::Http, _) => lines.extend(http(spec, https)),
        (_, Some(_)) => lines.push(format!("bind :{} ssl crt site.crt", spec.port)),
        (_, None) => lines.push(format!("bind :{}", spec.port)),
    }
    lines.push("default_backend servers".to_owned());
    section("frontend clients", lines)
}

fn http(spec: &Lb, https: Https<'_>) -> Vec<String> {
    let mut lines =
        vec![format!("bind :{}", spec.port), "option forwardfor".to_owned(), "option idle-close-on-response".to_owned()];
    lines.extend(https.thumbprint.map(|thumbprint| {
        format!(
            "http-request return status 200 content-type text/plain lf-string %[path,field(-1,/)].{thumbprint} \
             if {{ path_reg ^/[.]well-known/acme-challenge/[-_a-zA-Z0-9]+$ }}"
        )
    }));
    if https.tls.is_some() {
        let port = https_port(&spec.publish);
        lines.push("bind :443 ssl crt site.crt alpn h2,http/1.1".to_owned());
        lines.push(format!("http-request redirect code 301 prefix https://%[hdr(host),field(1,:)]{port} unless {{ ssl_fc }}"));
    }
    lines.push(format!("http-request set-header X-Forwarded-Proto {}", if https.tls.is_some() { "https" } else { "http" }));
    // Apps trust these, and a client can write them.
    let forged = ["X-Real-IP", "X-Forwarded-Host", "X-Forwarded-Port", "Forwarded", "Proxy"];
    lines.extend(forged.map(|header| format!("http-request del-header {header}")));
    lines
}

fn backend(spec: &Lb, pool: &[Member]) -> String {
    let mut lines = vec![format!("mode {}", mode(spec)), format!("balance {}", spec.mode()), "log global".to_owned()];
    if spec.mode() == "source" {
        lines.extend(
            ["hash-type consistent", "stick-table type ip size 200k expire 30m peers self", "stick on src"].map(str::to_owned),
        );
    }
    if let Some(path) = &spec.check {
        let host = spec.url.as_deref().unwrap_or("localhost").trim_start_matches("*.");
        lines.extend(["option httpchk".to_owned(), format!("http-check send meth GET uri {path} ver HTTP/1.1 hdr Host {host}")]);
    }
    // The comment makes a change of this option a reload: the script compares only the weights of running servers.
    let proxy = if spec.proxy_protocol { " send-proxy-v2 check-send-proxy" } else { "" };
    lines.push(format!("# {CHECK}{proxy}"));
    lines.extend(pool.iter().map(|member| {
        // The runtime API adds no server that has to be resolved.
        let how = if member.address().is_some() { "# dynamic" } else { "resolvers dns resolve-prefer ipv4 init-addr none" };
        format!("server {} {} weight {} {CHECK}{proxy} {how}", member.name(), member.at, member.weight)
    }));
    section("backend servers", lines)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_balancer_with_every_setting() {
        let spec = serde_json::json!({"port": 80, "mode": "source", "check": "/up", "proxy_protocol": true, "resolvers": ["192.0.2.1"],
            "log": true, "publish": [{"host": 8443, "container": 443}], "tls": {"certificate": "c", "key": {}}});
        let spec: Lb = serde_json::from_value(spec).unwrap();
        let pool =
            ["10.0.4.20:9000", "example.org:80"].map(|at| Member { at: at.to_owned(), label: None, weight: 2, vacant: false });
        let https = Https { tls: spec.tls.as_ref(), thumbprint: Some("thumb") };
        insta::assert_snapshot!([resolvers(&spec), frontend(&spec, https), backend(&spec, &pool)].concat());
    }
}
