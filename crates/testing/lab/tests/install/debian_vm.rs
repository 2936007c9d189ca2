//! A minimal Debian system in a virtual machine, with its own kernel, systemd and only cgroup v2.

use crate::{LONG_TIMEOUT, REPOSITORY, TIMEOUT, host_command, words};
use lab::{Background, Lab, OUTSIDE, TestCommand, Vm, binary, eventually};
use std::{fs, path::Path};

/// The machine's address on the sandbox's underlay network.
pub const ADDRESS: &str = "10.200.0.100";

/// A running Debian machine. Its disk is discarded when the value is dropped.
pub struct DebianVm {
    _emulator: Background,
    /// A sandbox with one server, whose underlay network the machine shares.
    pub lab: Lab,
    config: String,
}

impl DebianVm {
    /// Boots a VM that is connected to the sandbox's underlay network. Its second disk holds `tiny.tar` and the given revisions
    /// of the Roost package.
    pub fn boot(release: &str, revisions: &[&str]) -> Self {
        Self::boot_with(release, revisions, |_, _| ())
    }

    /// Like [`Self::boot`], but first calls `add_files` with the sandbox and the directory that becomes the second disk.
    pub fn boot_with(release: &str, revisions: &[&str], add_files: impl FnOnce(&Lab, &Path)) -> Self {
        Self::boot_on("amd64", release, |lab, given| {
            revisions.iter().for_each(|revision| drop(build_package(given, revision, "none")));
            add_files(lab, given);
        })
    }

    /// Boots an arm64 machine. Its second disk holds revision 1 of the package, with the binary of `make vm-arm64`.
    pub fn boot_arm64(release: &str) -> Self {
        let program = Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("aarch64-unknown-linux-gnu/debug/roost");
        assert!(program.exists(), "{} is missing: run make vm-arm64", program.display());
        Self::boot_on("arm64", release, |_, given| drop(build_package_of(&program, given, "1", "none")))
    }

    fn boot_on(architecture: &str, release: &str, add_files: impl FnOnce(&Lab, &Path)) -> Self {
        let (mut qemu, console) = match architecture {
            "arm64" => (Vm::qemu_arm64(), "ttyAMA0"),
            _ => (Vm::new().qemu(), "ttyS0"),
        };
        let parts = lab::cached("vm-debian", &[release, architecture]).display().to_string();
        let (lab, tap) = (Lab::with_tiny(1), format!("labvm{}", std::process::id()));
        let folder = lab.files().display();
        fs::create_dir_all(lab.files().join("given")).unwrap();
        add_files(&lab, &lab.files().join("given"));
        let pack = "cd $0; cp tiny.tar given; mkfs.ext4 -q -d given disk 1G";
        host_command(&["sh", "-ec", pack, &folder.to_string()]).run().assert_code(0);
        qemu.args(words(&format!(
            "-accel tcg -m 2048 -nographic -nodefaults -serial stdio -kernel {parts}/vmlinuz -initrd {parts}/initramfs
             -drive file={parts}/disk,format=raw,if=virtio,snapshot=on -drive file={folder}/disk,format=raw,if=virtio
             -netdev user,id=out,net=192.168.76.0/24,ipv6=off -device virtio-net-pci,netdev=out,romfile=
             -netdev tap,id=lab,ifname={tap},script=no,downscript=no -device virtio-net-pci,netdev=lab,romfile="
        )));
        qemu.args(["-append", &format!("root=/dev/vda rw console={console} net.ifnames=0 norandmaps mitigations=off quiet")]);
        let mut emulator = TestCommand::new(qemu).start();
        eventually(LONG_TIMEOUT, "Debian boots", || {
            assert!(emulator.is_running() && !emulator.stdout().contains("panic"), "{}{}", emulator.stdout(), emulator.stderr());
            emulator.stdout().contains("login:")
        });
        host_command(&words(&format!("ip link set {tap} netns {}", lab.init_pid(OUTSIDE)))).run().assert_code(0);
        lab.exec_on(OUTSIDE, &words(&format!("ip link set {tap} master ul0 up"))).run().assert_code(0);
        let config = format!("{folder}/config");
        let settings = "User root\nStrictHostKeyChecking accept-new\nKexAlgorithms curve25519-sha256";
        // These end a connection to a machine that has been reset.
        let settings = format!("{settings}\nConnectTimeout 60\nServerAliveInterval 20");
        fs::write(&config, format!("{settings}\nIdentityFile {parts}/key\nUserKnownHostsFile {folder}/known\n")).unwrap();
        let debian = Self { _emulator: emulator, lab, config };
        eventually(TIMEOUT, "sshd answers", || debian.ssh("true").run().code == 0);
        debian
    }

    /// Installs revision 1 of the package, starts a cluster of one server and imports the image `tiny`. The second disk stays
    /// mounted at `/mnt`.
    pub fn install_and_start(&self) {
        // Unpack with dpkg, because apt would first compute four digests of the package, which takes a minute under emulation.
        self.sh("mount /dev/vdb /mnt; dpkg --unpack /mnt/*-1_*.deb; apt-get install -fy --no-install-recommends");
        self.sh(&format!("roost up -d --advertise {ADDRESS}; roost image import /mnt/tiny.tar --name tiny"));
    }

    /// Builds a command that runs a shell script on the machine.
    pub fn ssh(&self, script: &str) -> TestCommand {
        self.lab.exec_on(OUTSIDE, &["ssh", "-F", &self.config, ADDRESS, "set -e;", script]).timeout(LONG_TIMEOUT)
    }

    /// Runs a shell script on the machine, asserts that it succeeds, and returns its output.
    #[track_caller]
    pub fn sh(&self, script: &str) -> String {
        let out = self.ssh(script).run();
        eprintln!("{:.0?} {script}", out.elapsed);
        assert!(out.code == 0, "{out}\n{}", self.ssh("journalctl -n 30 -u roost; tail /var/lib/roost/log/*").run());
        out.text().to_owned()
    }

    /// Returns the path of a binary without debug information, which would take minutes to decrypt and hash under emulation.
    pub fn stripped_binary(&self) -> String {
        let stripped = format!("{}/roost", self.lab.files().display());
        host_command(&["strip", "-o", &stripped, binary().to_str().unwrap()]).run().assert_code(0);
        stripped
    }

    /// Runs a `roost server` command in the sandbox, with the SSH configuration for this machine.
    pub fn server(&self, line: &str) {
        let line = format!("server {line} -y -F {}", self.config);
        eprintln!("{}", self.lab.command_on("s1", &words(&line)).timeout(LONG_TIMEOUT).run().assert_code(0));
    }
}

/// Builds the Debian package of the binary under test in a directory, and returns the package's path.
pub fn build_package(folder: &Path, revision: &str, compression: &str) -> String {
    build_package_of(&binary(), folder, revision, compression)
}

fn build_package_of(program: &Path, folder: &Path, revision: &str, compression: &str) -> String {
    let build = host_command(&[
        &format!("{REPOSITORY}/dist/debian/build"),
        program.to_str().unwrap(),
        folder.to_str().unwrap(),
        revision,
    ]);
    build.env("DEB_COMPRESSION", compression).run().assert_code(0).text().to_owned()
}
