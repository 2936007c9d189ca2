//! A small virtual machine with Debian's stock kernel, for features that the host kernel lacks, mainly cgroups v2 limits.
//!
//! The guest sees the host's files read-only under an in-memory overlay, so it can run the same test executable. It uses software
//! emulation, which is about twenty times slower but works on every host. `.ci/vm` fetches the emulator and the kernel.

use crate::{Output, TestCommand, cached};
use std::{
    ffi::OsStr,
    os::unix::ffi::OsStrExt,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

/// The environment variable that is set inside the virtual machine, so that a test can detect that it runs there.
pub const IN_VM_ENV: &str = "ROOST_LAB_VM";
/// The console text that precedes the exit code of the guest's program.
const EXIT_MARKER: &str = "the virtual machine's program ended with ";
/// The guest's shell script. It runs the command whose NUL-terminated arguments are in the file `words` next to the script,
/// prints [`EXIT_MARKER`] with the exit code, and powers off.
const GUEST_SCRIPT: &str = "\
export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin HOME=/root
ip link set lo up
hostname vm
cd /
xargs -0 -a \"${0%/*}/words\" env
echo \"the virtual machine's program ended with $?\"
busybox poweroff -f
";

/// The timeout for one run of the virtual machine. It is below the 900 s after which nextest kills a test, because
/// that kill would lose the console output.
const TIMEOUT: Duration = Duration::from_secs(840);

/// The configuration of a virtual machine that runs one program.
pub struct Vm {
    parts: PathBuf,
    memory: &'static str,
    limit: Duration,
}

impl Vm {
    /// Configures a machine with two CPUs and 3 GiB of memory.
    #[track_caller]
    pub fn new() -> Self {
        Self { parts: cached("vm", &[]), memory: "3072", limit: TIMEOUT }
    }

    /// Boots the machine, runs a program to completion, and returns the console output and exit code. The code is 255 if the
    /// machine stopped without reporting one.
    #[track_caller]
    pub fn run(&self, words: &[impl AsRef<OsStr>]) -> Output {
        let folder = tempfile::tempdir().unwrap_or_else(|error| panic!("a temporary directory: {error}"));
        let mut list = format!("{IN_VM_ENV}=1\0").into_bytes();
        if let Ok(binary) = std::env::var("ROOST_BIN") {
            list.extend_from_slice(format!("ROOST_BIN={binary}\0").as_bytes());
        }
        for word in words {
            list.extend_from_slice(word.as_ref().as_bytes());
            list.push(0);
        }
        let write = |name: &str, bytes: &[u8]| {
            std::fs::write(folder.path().join(name), bytes).unwrap_or_else(|error| panic!("{name}: {error}"));
        };
        write("words", &list);
        write("run.sh", GUEST_SCRIPT.as_bytes());
        let mut out = TestCommand::new(self.emulator(folder.path())).timeout(self.limit).run();
        // The serial console ends lines with CRLF.
        out.stdout = out.stdout.replace('\r', "");
        let code = out.stdout.rsplit_once(EXIT_MARKER).and_then(|(_, rest)| rest.lines().next()?.trim().parse().ok());
        out.code = code.unwrap_or(255);
        out
    }

    /// Returns a QEMU command without machine options, for tests that boot their own system.
    pub fn qemu(&self) -> Command {
        Self::unpacked_qemu(&self.parts.join("root"), "qemu-system-x86_64")
    }

    /// Like [`Self::qemu`], for an arm64 machine.
    pub fn qemu_arm64() -> Command {
        let mut command = Self::unpacked_qemu(&cached("vm", &["arm64"]).join("root"), "qemu-system-aarch64");
        // This processor has no pointer authentication, which is slow to emulate.
        command.args(["-machine", "virt", "-cpu", "cortex-a72"]);
        command
    }

    fn unpacked_qemu(root: &Path, program: &str) -> Command {
        let own = root.join("usr/bin").join(program);
        let share = root.join("usr/share");
        // `setpriv --pdeathsig` kills QEMU if the test is killed.
        let mut command = Command::new("setpriv");
        command.args(["--pdeathsig", "KILL"]);
        match own.exists() {
            true => {
                let libraries = ["usr/lib/x86_64-linux-gnu", "lib/x86_64-linux-gnu"].map(|folder| root.join(folder));
                command.env("LD_LIBRARY_PATH", std::env::join_paths(libraries).unwrap_or_default());
                command.arg(own).arg("-L").arg(share.join("qemu")).arg("-L").arg(share.join("seabios"))
            }
            false => command.arg(program),
        };
        command
    }

    fn emulator(&self, run: &Path) -> Command {
        let mut command = self.qemu();
        let modules = self.parts.join("root/lib/modules");
        let (run, modules) = (run.display(), modules.display());
        command.args(["-accel", "tcg,thread=multi", "-smp", "2", "-m", self.memory]);
        command.args(["-nographic", "-no-reboot", "-nodefaults", "-serial", "stdio"]);
        command.arg("-kernel").arg(self.parts.join("vmlinuz")).arg("-initrd").arg(self.parts.join("initramfs.gz"));
        // Turn off address randomisation, because QEMU's emulator translates the same code again for each address that it is
        // loaded at.
        let quick = "norandmaps mitigations=off";
        command.args(["-append", &format!("console=ttyS0 loglevel=3 panic=-1 {quick} roost.run={run} roost.modules={modules}")]);
        command.args(["-virtfs", "local,path=/,mount_tag=machine,security_model=none,readonly=on,multidevs=remap"]);
        command
    }
}

impl Default for Vm {
    fn default() -> Self {
        Self::new()
    }
}
