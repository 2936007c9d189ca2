//! Tests that a program which has resolved a service's name once keeps reaching that service.

use lab::{Lab, Output, eventually};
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
