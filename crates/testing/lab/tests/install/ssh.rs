//! Tests `server add`, `server check` and `server delete` against a real sshd, taking one machine through its whole lifecycle.

use crate::{
    LONG_TIMEOUT, WINDOW, assert_printed, cloud_init,
    fixture::{Fixture, PASSWORD, debian_package},
    words,
};
use lab::OUTSIDE;
use std::{fs, net::TcpListener};

const ADD: &str = "add s2 asked@box -y --sudo-password-stdin --label disk=ssd";

#[test]
#[ignore = "long: copies and installs the whole binary over SSH"]
fn a_machine_is_checked_added_and_deleted() {
    let fixture = Fixture::new();
    let packages = fixture.sh("dpkg-query --show");
    let before = fixture.state();
    check_logins(&fixture);
    check_host_keys(&fixture);
    all_problems_are_reported_together(&fixture);
    nothing_happens_without_consent(&fixture);
    assert_eq!(fixture.state(), before);
    interrupt_each_step(&fixture);
    the_last_run_finishes(&fixture);
    check_deletion(&fixture);
    assert_eq!(fixture.sh("dpkg-query --show"), packages);
    cloud_init::user_data_joins(&fixture);
}

/// The machine has no systemd, so Roost unpacks only the program. The module `vm` tests the installation of the package.
#[test]
#[ignore = "long: installs Roost and etcd"]
fn a_machine_without_etcd_is_added_as_a_manager_and_deleted() {
    let fixture = Fixture::new();
    let add = || fixture.server("add s2 root@box -y --manager").run();
    fixture.sh("rm /usr/bin/etcd");
    assert_printed(&add().assert_code(1), &["etcd-server cannot be installed"]);
    assert_eq!(fixture.lab.json(&words("cluster status"))["store"], "embedded");

    // The package may have another version than the installed one, which apt must therefore forget.
    fixture.sh(&format!(
        "sed -i '/^Package: etcd-server$/,/^$/d' /var/lib/dpkg/status; cd /home/mirror; cp {} etcd.deb; exec >>Packages
         echo; dpkg-deb --field etcd.deb; echo Filename: ./etcd.deb
         echo Size: $(stat -c %s etcd.deb); echo SHA256: $(sha256sum <etcd.deb | cut -c -64)",
        debian_package("etcd-server")
    ));
    assert_printed(&add().assert_code(0), &["s2 is a manager"]);
    assert_eq!(fixture.lab.json(&words("cluster status"))["members"][1]["state"], "standby");
    fixture.sh("pgrep --full ^/usr/lib/roost/etcd");

    fixture.server("delete s2 -y").run().assert_code(4);
    fixture.lab.ok(&words("server demote s2"));
    fixture.server("delete s2 -y").run().assert_code(0);
    assert_eq!(fixture.sh("find /usr/lib /usr/local -maxdepth 2 -name roost; ls -A /var/lib/roost"), "");
}

#[test]
#[ignore = "long: installs Roost over SSH, and waits for the test of its network"]
fn adding_a_machine_fails_while_the_tunnel_is_blocked() {
    let fixture = Fixture::new();
    let add = || fixture.server("add s2 root@box -y").timeout(LONG_TIMEOUT).run();
    let on_switch = |rules: &str| fixture.lab.exec_on(OUTSIDE, &["nft", rules]).run().assert_code(0);
    on_switch(
        "add table bridge provider; add chain bridge provider pass { type filter hook forward priority 0; }; \
         add rule bridge provider pass udp dport 4789 drop",
    );
    let out = add().assert_code(1);
    assert_printed(&out, &["s2 has joined, but", "UDP port 4789"]);
    assert!(!out.stderr.contains("s2 is up") && !out.stdout.contains("s2 is up"), "{out}");

    on_switch("delete table bridge provider");
    let out = add().assert_code(0);
    assert_printed(&out, &["s2 is up"]);
    assert!(!out.stderr.contains("cannot test the network"), "{out}");
}

fn check_logins(fixture: &Fixture) {
    let long = format!("{}/{}", fixture.dir, "x".repeat(120));
    fs::create_dir(&long).unwrap();
    for login in ["root@10.200.0.2", "free@box", "csh@box", "fish@box", "behind"] {
        let out = fixture
            .server(&format!("check s2 {login} --sudo-password-stdin"))
            .env("TMPDIR", &long)
            .stdin(PASSWORD)
            .run()
            .assert_code(0);
        assert!(out.stderr.contains("passes the checks") && !out.stderr.contains("grumble"), "{out}");
    }
    assert_printed(&fixture.server("check s2 jumper@box").run().assert_code(8), &["cannot log in", "Permission denied"]);
    assert_printed(&fixture.server("check s2 root@box -p 23").run().assert_code(8), &["Connection refused"]);
    assert_printed(&fixture.server("check s2 asked@box").run().assert_code(5), &["--sudo-password-stdin"]);
    assert_printed(&fixture.server(ADD).stdin("wrong").run().assert_code(5), &["sudo refuses", "1 incorrect password attempt"]);
}

fn check_host_keys(fixture: &Fixture) {
    let [real, second, other] =
        ["host", "second", "key"].map(|key| fixture.sh(&format!("ssh-keygen -lf {key}.pub | cut -d' ' -f2")));
    fixture.sh("echo 10.200.0.2 $(cat key.pub) >known");
    let logins = || fixture.sh("grep -c Accepted /run/sshd.log");
    let before = logins();
    for flags in [String::new(), format!("--host-key {other}")] {
        let out = fixture.server(&format!("add s2 root@box -y {flags}")).run().assert_code(5);
        assert_printed(&out, &[&format!("expected {other}"), &format!("offered  {real}")]);
    }
    assert_printed(&fixture.server("check s2 root@strict").run().assert_code(8), &["strict checking"]);
    assert_eq!(logins(), before);
    fixture.server(&format!("check s2 root@box --host-key {second}")).run().assert_code(0);
    fixture.sh("rm known");
}

fn all_problems_are_reported_together(fixture: &Fixture) {
    let _port = fixture.lab.netns("s2").run(|| TcpListener::bind("0.0.0.0:7444").unwrap());
    fixture.sh(
        "ip route add 10.0.3.0/24 dev eth0; ip route add prohibit 10.200.0.1; mount -t tmpfs -o ro,size=1m small /usr/local/bin",
    );
    let complaints = ["7444/tcp", "10.0.3.0/24 on eth0", "cannot connect", "read-only", "free in /usr/local/bin", "s1 is in use"];
    assert_printed(&fixture.server("add s1 free@box -y").run().assert_code(1), &complaints);
    let found: serde_json::Value =
        serde_json::from_str(&fixture.server("check s1 root@box -o json").run().assert_code(1).stdout).unwrap();
    assert_eq!(found["problems"].as_array().unwrap().len(), complaints.len(), "{found}");
    fixture.sh("ip route del 10.0.3.0/24; ip route del 10.200.0.1; umount /usr/local/bin");
}

fn nothing_happens_without_consent(fixture: &Fixture) {
    assert_printed(&fixture.server("add s2 root@box").run().assert_code(2), &["add -y"]);
    assert_printed(
        &fixture.server("add s2 root@box --dry-run").run().assert_code(2),
        &["mask bird.service", "install bird2", "join the cluster"],
    );
}

/// Installs a wrapper for `program` that kills its whole SSH session the first time `condition` holds, and then removes itself.
fn disconnect_at(fixture: &Fixture, program: &str, condition: &str) {
    let script = format!(
        "#!/bin/sh\n{condition} || exec /usr/bin/${{0##*/}} \"$@\"\nrm $0\npid=$PPID\n\
         until [ $pid = $(cat /run/sshd.pid) ]; do all=\"$pid $all\"; pid=$(ps -o ppid= -p $pid); done\nkill -9 $all"
    );
    fs::write(format!("{}/cut", fixture.dir), script).unwrap();
    fixture.sh(&format!("install cut /usr/sbin/{program}"));
}

fn interrupt_each_step(fixture: &Fixture) {
    for (program, condition, step) in [
        ("ln", "true", "cannot mask"),
        // `ucf` runs in the package's postinst script, so dpkg is killed too.
        ("ucf", "true", "cannot install bird2"),
        ("cat", "[ $# = 0 -a -z \"$DPKG_MAINTSCRIPT_NAME\" ] && head -c 99999", "cannot copy"),
        ("flock", "[ -e /usr/local/bin/roost ]", "cannot join"),
    ] {
        disconnect_at(fixture, program, condition);
        assert_printed(&fixture.server(ADD).stdin(PASSWORD).run().assert_code(8), &[step, "was lost", "again"]);
    }
    // The manager records the server, but the machine cannot save the join response.
    fixture.sh("mkdir /var/lib/roost/config.json.new");
    assert_printed(
        &fixture.server("add s2 asked@box -y --sudo-password-stdin").stdin(PASSWORD).run().assert_code(1),
        &["cannot join", "config.json"],
    );
    assert_eq!(fixture.lab.server_views().len(), 2);
    // The join succeeds, but the daemon cannot start.
    fixture.sh("rmdir /var/lib/roost/config.json.new; touch /var/lib/roost/log");
    assert_printed(&fixture.server(ADD).stdin(PASSWORD).run().assert_code(1), &["interrupted join", "/var/lib/roost/log"]);
    fixture.sh("rm /var/lib/roost/log");
}

fn the_last_run_finishes(fixture: &Fixture) {
    fixture.sh(": >/run/sshd.log");
    let mut terminal = fixture.server("add s2 asked@box").on_terminal(WINDOW);
    terminal.wait_for("sudo password");
    terminal.send_keys(&format!("{PASSWORD}\n"));
    terminal.wait_for("[y/N]");
    terminal.send_keys("y\n");
    let screen = terminal.wait(0);
    assert!(screen.contains("s2 is up") && !screen.contains("secret") && screen.matches("password").count() == 1, "{screen}");
    assert_eq!(fixture.sh("grep -c Accepted /run/sshd.log"), "1");
    assert_eq!(
        fixture.sh("readlink /etc/systemd/system/bird.service; stat -c %a /usr/local/bin/roost; dpkg --audit bird2"),
        "/dev/null\n755"
    );
    assert_eq!(fixture.lab.server_views()[1].spec.labels["disk"], "ssd");
    assert_eq!(fixture.lab.ok(&words("token list -q")).stdout.lines().count(), 1, "only the sandbox's own token is left");
    assert_printed(&fixture.lab.ok(&words("server list")), &["VERSION", env!("CARGO_PKG_VERSION")]);
    let again = fixture.server("add s2 behind").run().assert_code(0);
    assert!(!again.stderr.contains("This will"), "{again}");
}

fn check_deletion(fixture: &Fixture) {
    fixture.lab.ok(&words("run -d --stop-timeout 0 -v data:/srv s2:one tiny -- /bin/sleep 600"));
    assert_printed(&fixture.server("delete s2 -y").run().assert_code(4), &["still has 1 container\n"]);
    fixture.lab.ok(&words("rm -f one"));
    assert_printed(&fixture.server("delete s2 -y").run().assert_code(4), &["still has volumes: data"]);
    assert_printed(&fixture.server("delete s2 root@10.200.0.1 -y --force").run().assert_code(4), &["is not server s2"]);
    assert_printed(&fixture.server("delete s2 -y --force -p 23").run().assert_code(8), &["--no-uninstall"]);
    fixture.sh("mkdir /home/nas /var/lib/roost/nas; touch /home/nas/precious; mount --bind /home/nas /var/lib/roost/nas");
    disconnect_at(fixture, "apt-mark", "true");
    fixture.server("delete s2 -y --force").run().assert_code(8);
    fixture.server("delete s2 -y").run().assert_code(0);
    assert_eq!(fixture.lab.server_views().len(), 1);
    assert!(fixture.lab.roost_process("s2", "daemon").is_none());
    let left = "find upper/usr/local /etc/systemd/system /sys/class/net -name '*roost*' ! -type c -o -name bird.service";
    assert_eq!(fixture.sh(&format!("{left}; ls -A /var/lib/roost; ls /home/nas")), "precious");
}
