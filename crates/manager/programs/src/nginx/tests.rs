//! Tests of the generated Nginx `server` and `upstream` blocks.

use super::*;
use api::resource::Tls;

/// Generates the configuration for `hosts`, each a name and whether it has a certificate. Returns the `server` blocks on port
/// 443, each summarised as `name certificate`.
fn https_servers(hosts: &[(&str, bool)]) -> Vec<String> {
    let tls = Tls { certificate: "c".into(), key: Default::default() };
    let hosts = hosts.iter().map(|&(name, secure)| Host {
        name,
        https: Https { tls: secure.then_some(&tls), thumbprint: None },
        site: None,
        routes: Vec::new(),
        authenticators: Vec::new(),
    });
    let text = Nginx { port: 80, hosts: hosts.collect(), ..Nginx::default() }.sites();
    let value = |server: &str, directive: &str| Some(server.split_once(directive)?.1.split_once(';')?.0.to_owned());
    let summary = |server: &str| {
        Some(format!("{} {}", value(server, "server_name ")?, value(server, "ssl_certificate ").unwrap_or("refused".to_owned())))
    };
    text.split("\nserver {").filter(|server| server.contains("listen 443 ssl")).filter_map(summary).collect()
}

#[test]
fn every_host_below_a_wildcard_with_a_certificate_has_its_own_https_server() {
    let servers = https_servers(&[
        ("*.a.example", true),
        ("shop.a.example", false),
        ("x.shop.a.example", false),
        ("*.b.a.example", false),
        ("*.c.a.example", true),
        ("x.c.a.example", false),
        ("a.example", false),
        ("nota.example", false),
    ]);
    let expected = [
        "*.a.example _.a.example.crt",
        "shop.a.example _.a.example.crt",
        "x.shop.a.example refused",
        "*.b.a.example refused",
        "*.c.a.example _.c.a.example.crt",
        "x.c.a.example _.c.a.example.crt",
    ];
    assert_eq!(servers, expected);
}

#[test]
fn the_logs_know_the_user_agent_of_checks() {
    assert!(include_str!("common.conf").contains(&format!(" {} $is_remote;", api::network::site_visits::USER_AGENT)));
}

#[test]
fn connections_are_shared_only_between_routes_that_verify_alike() {
    let member = Member::new("10.0.0.1:443".to_owned(), 1);
    let name = |scheme, options: &HttpOptions| {
        let pool = Pool { members: vec![member.clone()], scheme, path: None, follows_instances: false };
        Upstream::new(&pool, options, "a.example").name()
    };
    let verified = HttpOptions { backend_ca: Some("one".into()), ..HttpOptions::default() };
    let names: BTreeSet<_> = [
        name(Scheme::Http, &HttpOptions::default()),
        name(Scheme::Grpc, &HttpOptions::default()),
        name(Scheme::Https, &HttpOptions::default()),
        name(Scheme::Https, &verified),
        name(Scheme::Https, &HttpOptions { backend_ca: Some("two".into()), ..verified.clone() }),
        name(Scheme::Https, &HttpOptions { backend_name: Some("other".to_owned()), ..verified.clone() }),
    ]
    .into();
    assert_eq!(names.len(), 6);
}

/// Generates the configuration of a web server whose one site has these settings, and an instance behind each backend.
fn with_site(site: serde_json::Value, uses_table: bool) -> String {
    let site: Site = api::json::from_value(site).unwrap();
    let members = || vec![Member::new("10.0.0.1:80".to_owned(), 1)];
    let route = |(path, to): (_, &str)| (path, Route::from_backend(&to.parse().unwrap(), members(), true));
    let host = Host {
        name: "a.example",
        https: Https::default(),
        site: Some(&site),
        routes: site.routes().map(route).collect(),
        authenticators: Authenticator::of_site(&site, &|_| (members(), true)),
    };
    Nginx { port: 80, uses_table, hosts: vec![host], ..Nginx::default() }.sites()
}

#[test]
fn the_location_for_assets_repeats_the_address_checks() {
    let text = with_site(serde_json::json!({"backend": "job:web", "visitors": {"allow": ["2001:db8::/32"]}}), true);
    assert_eq!(["geo $remote_addr", "return 403;"].map(|part| text.matches(part).count()), [1, 2], "{text}");
}

#[test]
fn a_site_with_a_list_refuses_stand_ins() {
    let with = |visitors| with_site(serde_json::json!({"backend": "job:web", "visitors": visitors}), false);
    assert!(with(serde_json::json!({"deny": ["2001:db8::/32"]})).contains(" 248.0.0.0/8 1;"));
    let all = with(serde_json::json!({"allow": ["0.0.0.0/0"]}));
    assert!(all.contains(" 249.0.0.0/8 1;") && !all.contains(" 0.0.0.0/0") && !all.contains(" 248."), "{all}");
    assert!(with(serde_json::json!({"allow": ["248.0.0.0/8"]})).contains("return 403;"));
}

#[test]
fn an_open_path_takes_no_identity_from_the_client() {
    let site = serde_json::json!({"backend": "job:web", "paths": {"/open": "job:web"},
        "visitors": {"forward_auth": "job:sso/check", "forward_auth_headers": ["X-Who", "Authorization"]},
        "path_visitors": {"/open": {"forward_auth": "off"}}});
    for uses_table in [false, true] {
        let text = with_site(site.clone(), uses_table);
        let (closed, open) = text.split_once("location / ").unwrap().1.split_once("location = /open ").unwrap();
        assert!(closed.contains("auth_request /@auth-") && closed.contains("Authorization '';"), "{closed}");
        assert!(["X_Who '';", "Remote-User '';"].iter().all(|line| open.contains(*line)), "{open}");
        assert!(!open.contains("auth_request") && !open.contains("Authorization"), "{open}");
    }
}

#[test]
fn an_authentication_service_is_verified_unless_that_is_turned_off() {
    for (ca, expected) in [(None, [true, false]), (Some("own"), [false, true]), (Some("off"), [false, false])] {
        let visitors = serde_json::json!({"forward_auth": "https://sso.example:443/check", "forward_auth_ca": ca});
        let text = with_site(serde_json::json!({"backend": "job:web", "visitors": visitors}), true);
        assert_eq!(["routes.authorities;", "proxy_ssl_verify on;"].map(|part| text.contains(part)), expected, "{text}");
    }
}
