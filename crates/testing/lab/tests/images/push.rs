//! Tests pushing to and pulling from the built-in registry with podman and docker.

use lab::{Lab, Output, RootFs, TestCommand, eventually};
use std::{fs, path::PathBuf, time::Duration};

/// A generous timeout for any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The address of the built-in registry, as seen from the manager.
const REGISTRY: &str = "127.0.0.1:7445";

/// A cluster, a token with push access and an archive to push.
struct Fixture {
    lab: Lab,
    token: String,
    archive: String,
}

impl Fixture {
    fn up() -> Self {
        let lab = Lab::up(2);
        let token = lab.ok(&["token", "create", "--registry", "--push"]).text().to_owned();
        let archive = lab.files().join("tiny.tar");
        RootFs::tiny().file("marker", "pushed\n").write(&archive);
        let archive = archive.display().to_string();
        Self { lab, token, archive }
    }

    /// Creates a private directory for podman or docker and returns its path.
    fn create_dir(&self, name: &str) -> String {
        let folder = self.lab.files().join(name);
        fs::create_dir_all(&folder).unwrap();
        folder.display().to_string()
    }

    /// Asserts that the pushed image runs on s2, which has no registry.
    fn assert_runs(&self, image: &str) {
        let out = self.lab.ok(&["run", "--rm", "--server", "s2", image, "--", "/bin/cat", "/marker"]);
        assert_eq!(out.stdout, "pushed\n", "{out}");
    }
}

#[test]
fn podman_pushes_and_pulls() {
    let fixture = Fixture::up();
    let folders = ["root", "run"].map(|name| fixture.create_dir(&format!("podman-{name}")));
    let podman = |args: &[&str]| {
        let own = ["podman", "--root", &folders[0], "--runroot", &folders[1], "--storage-driver", "vfs"];
        fixture.lab.exec_on("s1", &[&own, args].concat()).timeout(TIMEOUT)
    };
    let creds = format!("token:{}", fixture.token);
    let remote = format!("{REGISTRY}/people/podman:1");
    podman(&["import", &fixture.archive, "localhost/tiny:1"]).run().assert_code(0);
    let push = |creds: &str| podman(&["push", "--quiet", "--tls-verify=false", "--creds", creds, "localhost/tiny:1", &remote]);
    let refused = push("token:wrong").run();
    assert!(refused.code != 0 && refused.stderr.contains("unauthorized"), "{refused}");
    assert!(fixture.lab.ok(&["image", "list", "-q"]).stdout.is_empty());
    push(&creds).run().assert_code(0);
    fixture.assert_runs("people/podman:1");

    let own = podman(&["image", "inspect", "--format", "{{.Id}}", "localhost/tiny:1"]).run().assert_code(0);
    podman(&["rmi", "localhost/tiny:1"]).run().assert_code(0);
    let pulled = podman(&["pull", "--quiet", "--tls-verify=false", "--creds", &creds, &remote]).run().assert_code(0);
    assert_eq!(pulled.text(), own.text());
}

/// A dockerd that runs in a server's namespaces, so that it and its children exit when the server is taken down.
struct Docker<'a> {
    fixture: &'a Fixture,
    socket: String,
    config: String,
    _daemon: lab::Background,
}

impl<'a> Docker<'a> {
    fn up(fixture: &'a Fixture) -> Self {
        let [data, exec, config] = ["data", "exec", "config"].map(|name| fixture.create_dir(&format!("docker-{name}")));
        let socket = format!("unix://{exec}/docker.sock");
        let argv =
            ["dockerd", "--host", &socket, "--data-root", &data, "--exec-root", &exec, "--iptables=false", "--bridge=none"];
        let pid = format!("{exec}/docker.pid");
        // dockerd also writes to directories that no option can change. Private tmpfs mounts over them keep the host clean.
        let hidden = "mount -t tmpfs none /opt && mount -t tmpfs none /etc/docker && exec \"$@\"";
        let apart = ["unshare", "--mount", "--", "sh", "-c", hidden, "sh"];
        let daemon =
            fixture.lab.exec_on("s1", &[&apart[..], &argv, &["--pidfile", &pid, "--log-level", "error"]].concat()).start();
        let docker = Self { fixture, socket, config, _daemon: daemon };
        eventually(TIMEOUT, "dockerd", || docker.command(&["version"]).run().code == 0);
        docker
    }

    fn command(&self, args: &[&str]) -> TestCommand {
        let own = ["docker", "--host", &self.socket, "--config", &self.config];
        self.fixture.lab.exec_on("s1", &[&own, args].concat()).timeout(TIMEOUT)
    }

    fn ok(&self, args: &[&str]) -> Output {
        self.command(args).run().assert_code(0)
    }
}

/// The tests do not install Docker, because its daemon would keep running. `make test` skips this test where `dockerd` is missing.
#[test]
fn docker_pushes_and_pulls() {
    let fixture = Fixture::up();
    let docker = Docker::up(&fixture);
    let remote = format!("{REGISTRY}/people/docker:1");
    docker.ok(&["import", &fixture.archive, &remote]);
    let refused = docker.command(&["push", "--quiet", &remote]).run();
    assert!(refused.code != 0 && refused.stderr.contains("no basic auth credentials"), "{refused}");
    assert!(fixture.lab.ok(&["image", "list", "-q"]).stdout.is_empty());
    let login = docker.command(&["login", "--username", "token", "--password-stdin", REGISTRY]).stdin(fixture.token.clone());
    login.run().assert_code(0);
    docker.ok(&["push", "--quiet", &remote]);
    fixture.assert_runs("people/docker:1");

    let own = docker.ok(&["image", "inspect", "--format", "{{.Id}}", &remote]);
    docker.ok(&["rmi", &remote]);
    docker.ok(&["pull", "--quiet", &remote]);
    let pulled = docker.ok(&["image", "inspect", "--format", "{{.Id}}", &remote]);
    assert_eq!(pulled.text(), own.text());
    assert!(PathBuf::from(&docker.config).join("config.json").exists());
}
