//! Runs real Kubernetes clients from outside a sandbox, with the configuration that `roost kubeconfig` prints.

use lab::command_line::words;
use lab::{Lab, OUTSIDE, Output, RootFs, TestCommand, unpack_debs};
use serde_json::json;
use sha2::{Digest, Sha256};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// The manifests, charts, scripts and transcripts.
const FILES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cluster/kubernetes/files");
const INSTALL_TIMEOUT: Duration = Duration::from_secs(600);

/// Returns the directory of Debian 12's kubectl 1.20.
pub fn debian_tools() -> PathBuf {
    unpack_debs("bookworm", &["kubernetes-client"]).join("usr/bin")
}

/// Returns the directory of conda-forge's kubectl and Helm.
pub fn conda_tools() -> PathBuf {
    install_tools(&["helm"])
}

/// Like [`conda_tools`], with k9s and the Python client.
pub fn all_conda_tools() -> PathBuf {
    install_tools(&[])
}

fn install_tools(selection: &[&str]) -> PathBuf {
    let mut command = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../../.ci/kubernetes/tools"));
    command.args(selection);
    TestCommand::new(command).timeout(INSTALL_TIMEOUT).run().assert_code(0).text().into()
}

/// A sandbox, and a user whose home and working directory is a copy of [`FILES`].
pub struct Cluster {
    pub lab: Lab,
    pub home: PathBuf,
    tools: PathBuf,
}

impl Cluster {
    /// Starts a sandbox with the stand-in images `app:1` and `app:2`.
    pub fn up(servers: u16, tools: PathBuf) -> Self {
        let lab = Lab::up(servers);
        let home = lab.files().join("home");
        lab.exec_on(OUTSIDE, &["cp", "-r", FILES, home.to_str().unwrap()]).run().assert_code(0);
        fs::write(home.join("kubeconfig"), lab.ok(&["kubeconfig"]).stdout).unwrap();
        let cluster = Self { lab, home, tools };
        cluster.import("app:1");
        cluster.import("app:2");
        cluster
    }

    /// Imports a BusyBox image that runs `serve.sh`. It is a Docker archive, because a root file system has no default command.
    pub fn import(&self, image: &str) {
        let root = RootFs::tiny().program("bin/serve", &fs::read(Path::new(FILES).join("serve.sh")).unwrap());
        let layer = root.link("bin/tar", "busybox").file("www/index.html", format!("{image}\n")).bytes();
        let config = json!({
            "os": "linux",
            "architecture": if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" },
            "config": {"Cmd": ["/bin/serve"], "Env": ["PATH=/bin"]},
            "rootfs": {"type": "layers", "diff_ids": [format!("sha256:{}", hex::encode(Sha256::digest(&layer)))]},
        });
        let manifest = json!([{"Config": "config.json", "RepoTags": [image], "Layers": ["layer.tar"]}]);
        let archive = RootFs::empty().file("manifest.json", manifest.to_string()).file("config.json", config.to_string());
        self.lab.import(image, archive.file("layer.tar", layer));
    }

    /// Builds a command that inherits no variables, so that it cannot find another cluster. `S1`, `S2` and so on are the servers'
    /// addresses.
    pub fn command(&self, argv: &[&str]) -> TestCommand {
        let home = self.home.display();
        let mut line = ["env", "--ignore-environment"].map(String::from).to_vec();
        line.extend([
            format!("--chdir={home}"),
            format!("HOME={home}"),
            format!("TMPDIR={home}"),
            format!("KUBECONFIG={home}/kubeconfig"),
            format!("PATH={}:/usr/bin:/bin", self.tools.display()),
        ]);
        line.extend(["TERM=xterm", "LANG=C.UTF-8", "USER=root"].map(String::from));
        line.extend(self.lab.servers().iter().map(|server| format!("{}={}", server.to_uppercase(), self.lab.address(server))));
        line.extend(argv.iter().copied().map(String::from));
        self.lab.exec_on(OUTSIDE, &line)
    }

    /// Runs a command line without a shell, and asserts that it exits with 0.
    #[track_caller]
    pub fn ok(&self, line: &str) -> Output {
        self.command(&words(line)).run().assert_code(0)
    }

    /// Starts the pod `solo` and waits until it is ready.
    pub fn start_pod(&self) {
        self.ok("kubectl run solo --image=app:1");
        self.ok("kubectl wait --for=condition=Ready pod/solo --timeout=30s");
    }
}
