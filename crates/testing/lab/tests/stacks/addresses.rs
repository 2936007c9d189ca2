//! Tests that a program which has resolved a service's name once keeps reaching that service.

use lab::{Lab, Output, eventually, in_parallel};
use std::{fs, time::Duration};

const TIMEOUT: Duration = Duration::from_secs(30);

/// A project whose application binds to its own name, with one client inside its network and one outside.
const SHOP: &str = "services:
  app:
    image: tiny
    init: true
    container_name: shop_app
    command: sh -c 'echo VERSION >/www/version;
      for last in $$(nslookup -type=a app.); do true; done; exec httpd -f -p $$last:80 -h /www'
    networks: [shared]
  near: {image: tiny, init: true, command: sleep 600, networks: [default, shared]}
  far: {image: tiny, init: true, command: sleep 600}
networks: {shared: {external: true}}";

const EDGE: &str = "services: {proxy: {image: tiny, init: true, command: sleep 600, networks: [shared]}}
networks: {shared: {external: true}}";

fn up(lab: &Lab, project: &str, text: &str) {
    let file = lab.files().join(format!("{project}.yaml"));
    fs::write(&file, text).unwrap();
    lab.roost(&["compose", "-p", project, "-f", file.to_str().unwrap(), "up", "-d"]).assert_code(0);
}

fn inside(lab: &Lab, instance: &str, script: &str) -> Output {
    lab.roost(&["exec", instance, "--", "/bin/sh", "-c", script])
}

#[test]
fn a_resolved_address_survives_an_upgrade_and_opens_no_network() {
    let lab = &Lab::with_tiny(2);
    up(lab, "shop", &SHOP.replace("VERSION", "one"));
    up(lab, "edge", EDGE);
    let (address, clients) = (lab.container("shop-app/1").address.unwrap(), ["shop-near/1", "edge-proxy/1"]);
    for client in clients {
        let answer = || inside(lab, client, "nslookup -type=a shop_app. 127.0.0.11").stdout;
        eventually(TIMEOUT, "Docker's resolver address answers", || answer().contains(&format!("Address: {address}\n")));
    }
    up(lab, "shop", &SHOP.replace("VERSION", "two"));
    let fetch = |client: &str| inside(lab, client, &format!("busybox timeout 2 wget -qO- http://{address}/version")).stdout;
    for client in clients {
        eventually(TIMEOUT, "the old address leads to the new instance", || fetch(client) == "two\n");
    }
    assert_eq!(fetch("shop-far/1"), "");
}

/// Returns a service that serves its version on a server, with further settings.
fn service(name: &str, server: &str, rest: &str) -> String {
    let command = format!("sh -c 'echo {name} >/www/version; exec httpd -f -h /www'");
    let placement = format!("{{constraints: [node.hostname == {server}]}}");
    format!("  {name}: {{image: tiny, init: true, command: \"{command}\", deploy: {{placement: {placement}}}, {rest}}}\n")
}

#[test]
fn projects_and_internal_networks_are_isolated_on_every_server() {
    let lab = &Lab::with_tiny(2);
    let shop = [service("db", "s1", "ports: ['8080:80']"), service("app", "s2", "")];
    up(lab, "shop", &format!("services:\n{}", shop.concat()));
    let blog = [
        service("near", "s1", ""),
        service("far", "s2", "networks: [back, default]"),
        service("both", "s1", "networks: [back, front]"),
        service("closed", "s2", "networks: [back]"),
    ];
    up(lab, "blog", &format!("services:\n{}networks: {{back: {{internal: true}}, front: }}", blog.concat()));
    lab.ok(&["run", "-d", "--name", "plain", "tiny", "/bin/sleep", "600"]);
    let fetch =
        |client: &str, host: &str| inside(lab, client, &format!("busybox timeout 2 wget -qO- http://{host}/version")).stdout;
    let own = lab.container("shop-db/1").address.unwrap().to_string();
    let published = format!("{}:8080", lab.address("s1"));
    for (client, host, answer) in [
        ("shop-app/1", "db", "db"),
        ("plain", &own, "db"),
        ("blog-near/1", "far", "far"),
        ("blog-near/1", &published, "db"),
        ("blog-far/1", &published, "db"),
        ("blog-both/1", &published, "db"),
        ("blog-closed/1", "both", "both"),
    ] {
        eventually(TIMEOUT, &format!("{client} reaches {host}"), || fetch(client, host).trim() == answer);
    }
    in_parallel([("blog-near/1", &own), ("blog-far/1", &own), ("blog-closed/1", &published)], |(client, host)| {
        assert_eq!(fetch(client, host), "", "{client} reaches {host}");
    });
}
