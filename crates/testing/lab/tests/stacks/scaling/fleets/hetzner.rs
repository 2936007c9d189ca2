//! Tests the example provider for Hetzner Cloud with the real `hcloud`, against a mock of the API on the loopback of `s1`. Every
//! call sets `HCLOUD_ENDPOINT`, and the sandbox has no route to the real service.

use super::{TIMEOUT, status, wait_for};
use api::{cluster::install::cloud_init::token_in, resource::fleet::Phase};
use lab::{
    Background, Lab, OUTSIDE,
    command_line::{fails, ok, words},
    eventually, eventually_some, unpack_debs,
};
use serde_json::{Value, json};
use std::{fs, os::unix::fs::PermissionsExt as _, time::Duration};

const TOKEN: &str = "mock-token-0123456789";
const PYTHON: &str = "/usr/bin/python3";
const SOURCE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../..");

/// Writes the program that the manager runs: the example with the mock's address. Returns its path.
fn write_provider(lab: &Lab, endpoint: &str) -> String {
    let (path, programs) = (lab.files().join("provider"), unpack_debs("host", &["hcloud-cli"]).join("usr/bin"));
    let script = format!(
        "#!/bin/sh\nexec env -i PATH={} HCLOUD_CONFIG={}/none HCLOUD_TOKEN={TOKEN} HCLOUD_ENDPOINT={endpoint} \
         {PYTHON} {SOURCE}/examples/providers/hetzner.py \"$@\"\n",
        programs.display(),
        lab.files().display()
    );
    fs::write(&path, script).unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
    path.display().to_string()
}

/// Starts the mock on `s1`, and returns it with its URL.
fn start_mock(lab: &Lab) -> (Background, String) {
    let mock = format!("{SOURCE}/crates/testing/lab/tests/stacks/scaling/fleets/hetzner_api.py");
    let mock = lab.exec_on("s1", &[PYTHON, &mock]).env("HCLOUD_TOKEN", TOKEN).start();
    let port: u16 = eventually_some(TIMEOUT, "the mock listens", || mock.stdout().strip_suffix('\n')?.parse().ok());
    (mock, format!("http://127.0.0.1:{port}"))
}

#[test]
#[ignore = "long: builds an image from packages, and fails over"]
fn the_hetzner_provider_moves_floating_ips_when_their_server_loses_power() {
    let lab = &Lab::up(3);
    lab.import_app_image("keepalived");
    let ((_mock, endpoint), header) = (start_mock(lab), format!("Authorization: Bearer {TOKEN}"));
    let request = |method: &str, path: &str| -> Value {
        let curl = ["curl", "-fsS", "--noproxy", "*", "-X", method, "-H", &header, &format!("{endpoint}/{path}")];
        serde_json::from_str(&lab.exec_on("s1", &curl).run().assert_code(0).stdout).unwrap()
    };
    let floating = |id: u8| request("GET", &format!("floating_ips/{id}"))["floating_ip"].clone();
    // The servers have other names at the provider.
    let [second, third] = ["s2", "s3"].map(|server| request("POST", &format!("adopt/vm-{server}/{}", lab.address(server))));
    let reach_through = |server: &str| {
        lab.exec_on(OUTSIDE, &words(&format!("ip route replace 203.0.113.7 via {}", lab.address(server)))).run().assert_code(0);
        lab.exec_on(OUTSIDE, &words("ping -c 1 -w 10 203.0.113.7")).run().assert_code(0);
    };
    let provider = write_provider(lab, &endpoint);
    for address in ["203.0.113.7", "2001:db8:8::1"] {
        lab.command(&["vip", "add", "s2", "s3", address, "--provider", &provider]).timeout(TIMEOUT).run().assert_code(0);
    }
    assert_eq!((&floating(7)["server"], &floating(8)["server"]), (&second, &second));
    reach_through("s2");

    // One of the two addresses moves only at its second attempt.
    request("POST", "lock");
    lab.sandbox(&["kill", "s2"]).run().assert_code(0);
    let began = base::env::instant();
    eventually(TIMEOUT, "one address has moved", || [7, 8].iter().any(|id| floating(*id)["server"] == third));
    assert!(began.elapsed() <= Duration::from_secs(5), "the move took {:?}", began.elapsed());
    eventually(TIMEOUT, "both have moved", || ok(lab, "vip list -q -f holder=s3").stdout.lines().count() == 2);
    reach_through("s3");

    let labels = floating(7)["labels"].clone();
    let cluster = labels.as_object().unwrap().keys().next().unwrap();
    let late =
        json!({"cluster": cluster, "epoch": 0, "address": "203.0.113.7", "server": "s2", "server_address": lab.address("s2")});
    let refused = lab.exec_on("s1", &[provider.as_str(), "assign"]).stdin(late.to_string()).run().assert_code(1);
    assert!(refused.stderr.contains("is outdated") && floating(7)["server"] == third, "{refused}");
    ok(lab, "vip delete vip1");
    let addresses = || lab.exec_on("s3", &words("ip address show dev lo")).run().stdout;
    eventually(TIMEOUT, "the server drops the address", || !addresses().contains("203.0.113.7"));
    assert!(addresses().contains("2001:db8:8::1/128"));
}

#[test]
fn the_hetzner_provider_creates_lists_and_deletes_servers_with_hcloud() {
    let lab = Lab::up(2);
    lab.command_on("s2", &["leave", "-y"]).run().assert_code(0);
    let ((_mock, endpoint), header) = (start_mock(&lab), format!("Authorization: Bearer {TOKEN}"));
    let servers = || -> Vec<Value> {
        let curl = ["curl", "-fsS", "--noproxy", "*", "-H", &header, &format!("{endpoint}/state")];
        serde_json::from_str(&lab.exec_on("s1", &curl).run().assert_code(0).stdout).unwrap()
    };
    let provider = write_provider(&lab, &endpoint);
    let add = format!("fleet add burst --provider {provider} --min 1 --max 2 --ssh-key admin --network private");
    let (own, other) = if cfg!(target_arch = "aarch64") { ("cax11", "cx23") } else { ("cx23", "cax11") };
    fails(&lab, &format!("{add} --kind {other}"), 2, "another architecture");
    // These types are cheaper, but withdrawn, sold out and sold only elsewhere.
    for kind in ["cx22", "cpx12", "cpx11"] {
        fails(&lab, &format!("{add} --kind {kind}"), 2, &format!("has no kind {kind}"));
    }
    ok(&lab, &add);

    wait_for(&lab, 1, Phase::Booting);
    let (name, request) = (status(&lab).servers[0].name.to_string(), servers()[1]["request"].clone());
    assert_eq!((&request["name"], &request["server_type"]), (&json!(name), &json!(own)));
    assert_eq!((&request["ssh_keys"], &request["networks"]), (&json!([2]), &json!([3])));
    let (cluster, user_data) = (request["labels"]["roost-cluster"].as_str().unwrap(), request["user_data"].as_str().unwrap());
    assert!(cluster.starts_with("sandbox-") && request["labels"]["roost-fleet"] == "burst", "{request}");
    assert!(serde_saphyr::from_str::<Value>(user_data).unwrap()["runcmd"].is_array());
    let call = |verb: &str, input: Value| lab.exec_on("s1", &[provider.as_str(), verb]).stdin(input.to_string()).run();
    let again =
        json!({"cluster": cluster, "name": name, "kind": own, "user_data": "", "labels": {}, "ssh_keys": [], "network": null});
    assert!(call("create", again).assert_code(0).stdout.contains(r#""id": "42""#));
    call("delete", json!({"cluster": cluster, "id": "41"})).assert_code(0);
    call("describe", json!({"protocol": 2})).assert_code(3);
    assert_eq!(servers().len(), 2, "a repeated request creates nothing, and a foreign server is not deleted");

    // The machine s2 stands in for the new server.
    let token = token_in(user_data).unwrap();
    lab.command_on("s2", &["join", "-"]).stdin(token.as_str()).run().assert_code(0);
    wait_for(&lab, 1, Phase::Running);
    ok(&lab, &format!("fleet set burst --kind {own}"));
    lab.exec_on("s1", &["curl", "-fsSd", "", "--noproxy", "*", "-H", &header, &format!("{endpoint}/sell-out/{own}")])
        .run()
        .assert_code(0);
    assert!(ok(&lab, "fleet set burst --min 2").to_string().contains(&format!("does not offer {own} now")));
    eventually(TIMEOUT, "the quota is reported", || {
        status(&lab).failures.get(own).is_some_and(|failure| failure.error.contains("resource_limit_exceeded"))
    });

    ok(&lab, "fleet delete burst");
    assert_eq!((servers().len(), lab.server_views().len()), (1, 1));
    let said = ok(&lab, "events").stdout + &fs::read_to_string(lab.server_dir("s1").join("lib/log/manager.log")).unwrap();
    assert!(said.contains(&format!("deleting {name}")) && [TOKEN, &token, "hunter2"].iter().all(|secret| !said.contains(secret)));
}
