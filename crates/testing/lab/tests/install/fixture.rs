//! The fixture for SSH installation: a cluster with only s1, and a machine s2 outside it that has a real sshd, sudo and apt.

use crate::{LONG_TIMEOUT, words};
use lab::{Lab, OUTSIDE, TestCommand};
use std::fs;

/// The sudo password of the test users `asked` and `csh`.
pub const PASSWORD: &str = r#"it's $(a) \secret"!"#;

pub struct Fixture {
    pub lab: Lab,
    pub dir: String,
}

impl Fixture {
    pub fn new() -> Self {
        let lab = Lab::with_tiny(2);
        lab.command_on("s2", &["leave", "-y"]).run().assert_code(0);
        let fixture = Self { dir: lab.files().display().to_string(), lab };
        let script = format!("cd \"$0\"\n{}", include_str!("machine.sh"));
        fixture.lab.exec_on("s2", &["sh", "-ec", &script, &fixture.dir, &debian_package("bird2"), PASSWORD]).run().assert_code(0);
        fixture.start_sshd();
        fixture
    }

    /// Starts sshd on both machines. s1 is the jump host, and the user `jumper` may log in only from there.
    fn start_sshd(&self) {
        let folder = &self.dir;
        self.sh("for key in key host; do ssh-keygen -qt ed25519 -N '' -f $key; done; ssh-keygen -qt ecdsa -N '' -f second");
        let server = format!(
            "HostKey {folder}/host\nHostKey {folder}/second\nAuthorizedKeysFile /run/authorized\nStrictModes no\nMaxSessions 2\n\
             AllowUsers root free asked csh fish jumper@10.200.0.1\nKexAlgorithms curve25519-sha256\n\
             Match User root\nSetEnv HOME=/run\n"
        );
        // The host `box` has settings for interactive use, which would break a plain `ssh host command`.
        let client = format!(
            "Host behind\nHostName 10.200.0.2\nUser jumper\nProxyJump root@10.200.0.1\n\
             Host box\nHostName 10.200.0.2\nRemoteCommand tmux\nRequestTTY force\nStrictHostKeyChecking no\n\
             Host strict\nHostName 10.200.0.2\nHostKeyAlias unknown\nStrictHostKeyChecking yes\n\
             Host *\nIdentityFile {folder}/key\nUserKnownHostsFile {folder}/known\nStrictHostKeyChecking accept-new\n\
             Ciphers aes128-gcm@openssh.com\n"
        );
        fs::write(format!("{folder}/sshd_config"), server).unwrap();
        fs::write(format!("{folder}/config"), client).unwrap();
        let start = "chmod 755 /run; mkdir -p /run/sshd; cp $0/key.pub /run/authorized; /usr/sbin/sshd -f $0/sshd_config -E /run/sshd.log";
        for server in ["s1", "s2"] {
            self.lab.exec_on(server, &["sh", "-ec", start, folder]).run().assert_code(0);
        }
    }

    /// Runs a script on s2 in the lab's directory and returns its output.
    #[track_caller]
    pub fn sh(&self, script: &str) -> String {
        let script = format!("cd \"$0\"\n{script}");
        self.lab.exec_on("s2", &["sh", "-ec", &script, &self.dir]).timeout(LONG_TIMEOUT).run().assert_code(0).text().to_owned()
    }

    /// Builds a `roost server …` command that runs on the external client.
    pub fn server(&self, line: &str) -> TestCommand {
        let line = format!("server {line} -F {}/config --socket {}", self.dir, self.lab.socket("s1").display());
        self.lab.command_on(OUTSIDE, &words(&line))
    }

    /// Returns a listing of s2 for before-and-after comparisons: the files written to `/etc`, `/usr` and the state directory with
    /// their times, the package database's checksum, and the processes except login sessions.
    pub fn state(&self) -> String {
        self.sh("find upper/etc upper/usr /var/lib/roost -printf '%p %C@\\n' | sort; md5sum /var/lib/dpkg/status
                 ps -e -o pid= -o comm= | grep -vE ' (sshd.*|sh.*|ps|grep|exe)$' || true")
    }
}

/// Returns the path of one of Debian's packages. The download is cached.
pub fn debian_package(name: &str) -> String {
    lab::cached("deb", &[name]).join("package.deb").display().to_string()
}
