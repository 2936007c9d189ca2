//! `server add`, `check` and `delete` against a real sshd. One machine goes through its whole life.

use crate::{
    WINDOW,
    bed::{Bed, PASSWORD},
    cloud, says, words,
};
use std::{fs, net::TcpListener};

const ADD: &str = "add s2 asked@box -y --sudo-password-stdin --label disk=ssd";

#[test]
fn a_machine_is_checked_added_and_deleted() {
    let bed = Bed::new();
    let packages = bed.sh("dpkg-query --show");
    let before = bed.state();
    every_kind_of_login(&bed);
    host_keys(&bed);
    all_complaints_at_once(&bed);
    nothing_happens_without_consent(&bed);
    assert_eq!(bed.state(), before);
    each_step_is_cut_off(&bed);
    the_last_run_finishes(&bed);
    deletion(&bed);
    assert_eq!(bed.sh("dpkg-query --show"), packages);
    cloud::user_data_joins(&bed);
}

fn every_kind_of_login(bed: &Bed) {
    let long = format!("{}/{}", bed.folder, "x".repeat(120));
    fs::create_dir(&long).unwrap();
    for login in ["root@10.200.0.2", "free@box", "csh@box", "fish@box", "behind"] {
        let out =
            bed.server(&format!("check s2 {login} --sudo-password-stdin")).env("TMPDIR", &long).stdin(PASSWORD).run().must(0);
        assert!(out.stderr.contains("passes the checks") && !out.stderr.contains("grumble"), "{out}");
    }
    says(&bed.server("check s2 jumper@box").run().must(8), &["cannot log in", "Permission denied"]);
    says(&bed.server("check s2 root@box -p 23").run().must(8), &["Connection refused"]);
    says(&bed.server("check s2 asked@box").run().must(5), &["--sudo-password-stdin"]);
    says(&bed.server(ADD).stdin("wrong").run().must(5), &["sudo refuses", "1 incorrect password attempt"]);
}

fn host_keys(bed: &Bed) {
    let [real, second, other] = ["host", "second", "key"].map(|key| bed.sh(&format!("ssh-keygen -lf {key}.pub | cut -d' ' -f2")));
    bed.sh("echo 10.200.0.2 $(cat key.pub) >known");
    let logins = || bed.sh("grep -c Accepted /run/sshd.log");
    let before = logins();
    for flags in [String::new(), format!("--host-key {other}")] {
        let out = bed.server(&format!("add s2 root@box -y {flags}")).run().must(5);
        says(&out, &[&format!("expected {other}"), &format!("offered  {real}")]);
    }
    says(&bed.server("check s2 root@strict").run().must(8), &["strict checking"]);
    assert_eq!(logins(), before);
    bed.server(&format!("check s2 root@box --host-key {second}")).run().must(0);
    bed.sh("rm known");
}

fn all_complaints_at_once(bed: &Bed) {
    let _port = bed.lab.place("s2").run(|| TcpListener::bind("0.0.0.0:7444").unwrap());
    bed.sh(
        "ip route add 10.0.3.0/24 dev eth0; ip route add prohibit 10.200.0.1; mount -t tmpfs -o ro,size=1m small /usr/local/bin",
    );
    let complaints = ["7444/tcp", "10.0.3.0/24 on eth0", "cannot connect", "read-only", "free in /usr/local/bin", "s1 is in use"];
    says(&bed.server("add s1 free@box -y").run().must(1), &complaints);
    let found: serde_json::Value = serde_json::from_str(&bed.server("check s1 root@box -o json").run().must(1).stdout).unwrap();
    assert_eq!(found["problems"].as_array().unwrap().len(), complaints.len(), "{found}");
    bed.sh("ip route del 10.0.3.0/24; ip route del 10.200.0.1; umount /usr/local/bin");
}

fn nothing_happens_without_consent(bed: &Bed) {
    says(&bed.server("add s2 root@box").run().must(2), &["add -y"]);
    says(&bed.server("add s2 root@box --dry-run").run().must(2), &["mask bird.service", "install bird2", "join the cluster"]);
}

/// Puts a program in the way that, once, kills the whole session it runs in.
fn cut_at(bed: &Bed, program: &str, condition: &str) {
    let script = format!(
        "#!/bin/sh\n{condition} || exec /usr/bin/${{0##*/}} \"$@\"\nrm $0\npid=$PPID\n\
         until [ $pid = $(cat /run/sshd.pid) ]; do all=\"$pid $all\"; pid=$(ps -o ppid= -p $pid); done\nkill -9 $all"
    );
    fs::write(format!("{}/cut", bed.folder), script).unwrap();
    bed.sh(&format!("install cut /usr/sbin/{program}"));
}

fn each_step_is_cut_off(bed: &Bed) {
    for (program, condition, step) in [
        ("ln", "true", "cannot mask"),
        // Within the package's own postinst, so dpkg dies too.
        ("ucf", "true", "cannot install bird2"),
        ("cat", "[ $# = 0 -a -z \"$DPKG_MAINTSCRIPT_NAME\" ] && head -c 99999", "cannot copy"),
        ("flock", "[ -e /usr/local/bin/roost ]", "cannot join"),
    ] {
        cut_at(bed, program, condition);
        says(&bed.server(ADD).stdin(PASSWORD).run().must(8), &[step, "was lost", "again"]);
    }
    // The manager records the server, and the machine cannot keep the answer.
    bed.sh("mkdir /var/lib/roost/config.json.new");
    says(&bed.server("add s2 asked@box -y --sudo-password-stdin").stdin(PASSWORD).run().must(1), &["cannot join", "config.json"]);
    assert_eq!(bed.lab.server_views().len(), 2);
    // It joins, and the daemon cannot start.
    bed.sh("rmdir /var/lib/roost/config.json.new; touch /var/lib/roost/log");
    says(&bed.server(ADD).stdin(PASSWORD).run().must(1), &["interrupted join", "/var/lib/roost/log"]);
    bed.sh("rm /var/lib/roost/log");
}

fn the_last_run_finishes(bed: &Bed) {
    bed.sh(": >/run/sshd.log");
    let mut terminal = bed.server("add s2 asked@box").at_terminal(WINDOW);
    terminal.until("sudo password");
    terminal.keys(&format!("{PASSWORD}\n"));
    terminal.until("[y/N]");
    terminal.keys("y\n");
    let screen = terminal.wait(0);
    assert!(screen.contains("s2 is up") && !screen.contains("secret") && screen.matches("password").count() == 1, "{screen}");
    assert_eq!(bed.sh("grep -c Accepted /run/sshd.log"), "1");
    assert_eq!(
        bed.sh("readlink /etc/systemd/system/bird.service; stat -c %a /usr/local/bin/roost; dpkg --audit bird2"),
        "/dev/null\n755"
    );
    assert_eq!(bed.lab.server_views()[1].spec.labels["disk"], "ssd");
    assert_eq!(bed.lab.ok(&words("token list -q")).stdout.lines().count(), 1, "only the sandbox's own token is left");
    says(&bed.lab.ok(&words("server list")), &["VERSION", env!("CARGO_PKG_VERSION")]);
    let again = bed.server("add s2 behind").run().must(0);
    assert!(!again.stderr.contains("This will"), "{again}");
}

fn deletion(bed: &Bed) {
    bed.lab.ok(&words("run -d --stop-timeout 0 -v data:/srv s2:one tiny -- /bin/sleep 600"));
    says(&bed.server("delete s2 -y").run().must(4), &["still has 1 container\n"]);
    bed.lab.ok(&words("rm -f one"));
    says(&bed.server("delete s2 -y").run().must(4), &["still has volumes: data"]);
    says(&bed.server("delete s2 root@10.200.0.1 -y --force").run().must(4), &["is not server s2"]);
    says(&bed.server("delete s2 -y --force -p 23").run().must(8), &["--no-uninstall"]);
    bed.sh("mkdir /home/nas /var/lib/roost/nas; touch /home/nas/precious; mount --bind /home/nas /var/lib/roost/nas");
    cut_at(bed, "apt-mark", "true");
    bed.server("delete s2 -y --force").run().must(8);
    bed.server("delete s2 -y").run().must(0);
    assert_eq!(bed.lab.server_views().len(), 1);
    assert!(bed.lab.own("s2", "daemon").is_none());
    let left = "find upper/usr/local /etc/systemd/system /sys/class/net -name '*roost*' ! -type c -o -name bird.service";
    assert_eq!(bed.sh(&format!("{left}; ls -A /var/lib/roost; ls /home/nas")), "precious");
}
