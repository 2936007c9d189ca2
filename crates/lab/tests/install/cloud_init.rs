//! Tests joining a server with the user data from `token create --cloud-init`.

use crate::{fixture::Fixture, words};
use serde_json::Value;
use std::fs;

/// EC2's limit on the size of user data, in bytes.
const USER_DATA_MAX: usize = 16 * 1024;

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
/// `cloud-init init` runs no module here. It only creates the link through which `scripts_user` finds the script that `runcmd`
/// wrote.
fn run_cloud_init(fixture: &Fixture, text: &str) {
    fs::write(format!("{}/user-data", fixture.dir), text).unwrap();
    let fetch = "mkdir -p $0/partial; apt-get install -qqy --reinstall --download-only --no-install-recommends -o Dir::Cache::archives=$0 cloud-init";
    crate::host_command(&["sh", "-ec", fetch, &format!("{}/debs", fixture.dir)]).run().assert_code(0);
    fixture.sh(
        "for deb in debs/*.deb; do dpkg-deb -x $deb unpacked; done; cp -a unpacked/usr/. /usr; cp -a unpacked/etc/cloud /etc
            echo '{datasource_list: [None], cloud_init_modules: [], network: {config: disabled}, preserve_hostname: true}' \
                >/etc/cloud/cloud.cfg.d/99.cfg
            cloud-init schema --config-file user-data
            cp user-data /etc/cloud/cloud.cfg.d/user.cfg
            cloud-init init
            for module in write_files runcmd scripts_user; do cloud-init single --name $module; done",
    );
}
