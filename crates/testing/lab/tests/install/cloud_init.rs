//! Tests joining a server with the user data from `token create --cloud-init`, and with that of a fleet.

use crate::{TIMEOUT, fixture::Fixture, words};
use api::resource::fleet::{FleetStatus, Phase};
use lab::{command_line::ok, eventually};
use serde_json::Value;
use std::{fs, os::unix::fs::PermissionsExt as _};

/// EC2's limit on the size of user data, in bytes.
const USER_DATA_MAX: usize = 16 * 1024;
/// A provider of one machine, which only saves the request beside itself.
const PROVIDER: &str = r#"#!/bin/sh
input=$(cat)
machine() { jq '{id: "1", name, kind, addresses: ["10.200.0.2"]}' "$0.request"; }
case $1 in
describe) echo '{"kinds": [{"kind": "small", "boot_s": 300}], "can": ["user_data"]}' ;;
create) printf %s "$input" > "$0.request"; machine ;;
list) echo "[$([ ! -s "$0.request" ] || machine)]" ;;
delete) rm -f "$0.request"; echo '{}' ;;
esac
"#;

/// A fleet writes its user data as JSON, unlike `token create`.
#[test]
#[ignore = "long: downloads cloud-init"]
fn cloud_init_joins_the_machine_of_a_fleet() {
    let fixture = Fixture::new();
    let (lab, provider) = (&fixture.lab, format!("{}/provider", fixture.dir));
    fs::write(&provider, PROVIDER).unwrap();
    fs::set_permissions(&provider, fs::Permissions::from_mode(0o755)).unwrap();
    ok(lab, &format!("fleet add burst --provider {provider} --min 1 --max 1"));
    let is_in = |phase| {
        let status: FleetStatus = lab.get(&words("fleet show burst"));
        status.servers.iter().any(|server| server.phase == phase)
    };
    eventually(TIMEOUT, "the machine is created", || is_in(Phase::Booting));
    let request: Value = serde_json::from_slice(&fs::read(format!("{provider}.request")).unwrap()).unwrap();
    run_cloud_init(&fixture, request["user_data"].as_str().unwrap());
    eventually(TIMEOUT, "the machine has joined", || is_in(Phase::Running));
    ok(lab, &format!("run --rm --server {} tiny -- /bin/true", request["name"].as_str().unwrap()));
    fixture.sh("test ! -e /run/roost-join");
}

pub fn user_data_joins(fixture: &Fixture) {
    let text = fixture.lab.ok(&words("token create --cloud-init")).stdout;
    assert!(text.starts_with("#cloud-config\n") && text.len() < USER_DATA_MAX, "{text}");
    let data: Value = serde_saphyr::from_str(&text).unwrap();
    if lab::is_long() {
        run_cloud_init(fixture, &text)
    } else {
        emulate_cloud_init(fixture, &data)
    }
    fixture.lab.ok(&words("run --rm s2:two tiny -- /bin/true"));
    assert_eq!(fixture.sh("test ! -e /run/roost-join; readlink /etc/systemd/system/bird.service"), "/dev/null");

    let spent = data["write_files"][1]["content"].as_str().unwrap().trim();
    for header in [spent, "No: secret"] {
        let ask = format!("curl -sk -o /dev/null -w '%{{http_code}}' -H '{header}' https://10.200.0.1:7443/v1/join/binary");
        assert_eq!(fixture.sh(&ask), "403");
    }
}

/// Emulates cloud-init's `write_files` and `runcmd` modules.
fn emulate_cloud_init(fixture: &Fixture, data: &Value) {
    for file in data["write_files"].as_array().unwrap() {
        let [path, mode, content] = ["path", "permissions", "content"].map(|key| file[key].as_str().unwrap());
        fixture.lab.exec_on("s2", &["install", "-D", "-m", mode, "/dev/stdin", path]).stdin(content).run().assert_code(0);
    }
    let command: Vec<String> = serde_json::from_value(data["runcmd"][0].clone()).unwrap();
    fixture.lab.exec_on("s2", &command).run().assert_code(0);
}

/// Applies the user data with the real cloud-init. It is unpacked only inside the sandbox, because it would reconfigure the
/// machine that runs the tests.
///
/// `cloud-init init` runs no module here. It reads the user data from the seed directory, and creates the link through which
/// `scripts_user` finds the script that `runcmd` wrote.
fn run_cloud_init(fixture: &Fixture, text: &str) {
    fs::write(format!("{}/user-data", fixture.dir), text).unwrap();
    let fetch = "mkdir -p $0/partial; apt-get install -qqy --reinstall --download-only --no-install-recommends -o Dir::Cache::archives=$0 cloud-init";
    crate::host_command(&["sh", "-ec", fetch, &format!("{}/debs", fixture.dir)]).run().assert_code(0);
    fixture.sh(
        "for deb in debs/*.deb; do dpkg-deb -x $deb unpacked; done; cp -a unpacked/usr/. /usr; cp -a unpacked/etc/cloud /etc
            echo '{datasource_list: [NoCloud], cloud_init_modules: [], network: {config: disabled}, preserve_hostname: true}' \
                >/etc/cloud/cloud.cfg.d/99.cfg
            cloud-init schema --config-file user-data
            echo 'datasource: {NoCloud: {fs_label: null}}' >/etc/cloud/cloud.cfg.d/99-seed.cfg
            install -D user-data /var/lib/cloud/seed/nocloud/user-data
            echo 'instance-id: s2' >/var/lib/cloud/seed/nocloud/meta-data
            cloud-init init --local
            cloud-init init
            for module in write_files runcmd scripts_user; do cloud-init single --name $module; done",
    );
}
