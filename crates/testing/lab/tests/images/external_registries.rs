//! Tests external registries: private CAs in every command that contacts a registry, and outages during `roost run` and `roost
//! get`.

use api::operation::{OperationState, OperationView};
use lab::{Background, Lab, OUTSIDE, TestCommand, binary, eventually};
use nix::sys::signal::Signal;
use std::{fs, process::Command, time::Duration};

/// A generous timeout for any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(60);
const ADDRESS: &str = "10.200.0.254:5000";
/// An address of the same host on which nothing listens.
const UNUSED_ADDRESS: &str = "10.200.0.254:5001";

/// Starts Debian's registry outside the cluster. `tls` is added to the `http` section of its configuration.
fn start_registry(lab: &Lab, tls: &str) -> Background {
    let (data, config) = (lab.files().join("registry"), lab.files().join("registry.yml"));
    let storage = format!("storage: {{filesystem: {{rootdirectory: {}}}}}", data.display());
    fs::write(&config, format!("version: 0.1\nlog: {{level: error}}\n{storage}\nhttp: {{addr: \"{ADDRESS}\", {tls}}}\n"))
        .unwrap();
    let process = lab.exec_on(OUTSIDE, &["docker-registry", "serve", &config.display().to_string()]).start();
    let url = format!("http://{ADDRESS}/v2/");
    eventually(TIMEOUT, "the registry listens", || {
        lab.exec_on(OUTSIDE, &["curl", "-s", "--max-time", "2", &url]).run().code == 0
    });
    process
}

#[test]
fn a_trusted_registry_certificate_works_for_every_command() {
    let lab = Lab::with_tiny(1);
    let file = |name: &str| lab.files().join(name).display().to_string();
    let (certificate, key) = (file("registry.crt"), file("registry.key"));
    let openssl = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=registry -addext subjectAltName=IP:10.200.0.254";
    let openssl: Vec<&str> = openssl.split(' ').chain(["-out", &certificate, "-keyout", &key]).collect();
    lab.exec_on(OUTSIDE, &openssl).run().assert_code(0);
    let _registry = start_registry(&lab, &format!("tls: {{certificate: {certificate}, key: {key}}}"));
    let (repository, image) = (format!("{ADDRESS}/web"), format!("{ADDRESS}/web:1"));

    let refused = lab.fails(&["image", "push", "tiny", &image], 1);
    assert!(refused.stderr.contains("self-signed") && refused.stderr.contains("--ca FILE"), "{refused}");
    lab.ok(&["image", "push", "--insecure", "tiny", &format!("{repository}:unverified")]);
    let refused = lab.fails(&["registry", "add", ADDRESS, "--ca", &key], 2);
    assert!(refused.stderr.contains("private key"), "{refused}");

    lab.ok(&["registry", "add", ADDRESS, "--ca", &certificate]);
    let login = lab.command(&["login", ADDRESS, "-u", "me", "--password-stdin"]).env("DOCKER_CONFIG", &file("docker"));
    login.stdin("hunter2\n").run().assert_code(0);
    lab.ok(&["image", "push", "tiny", &image]);
    fs::create_dir(file("context")).unwrap();
    fs::write(file("context/Dockerfile"), format!("FROM {image}\nENV BUILT=1\n")).unwrap();
    lab.ok(&["build", &file("context"), "-t", "built"]);
    let pulled = lab.ok(&["image", "pull", "-q", "--all-tags", &repository]);
    assert_eq!(pulled.stdout.lines().count(), 2, "{pulled}");
    lab.ok(&["create", "c1", &image, "--", "/bin/true"]);
    lab.ok(&["image", "push", "built", &image]);
    assert_eq!(lab.json(&["image", "outdated"])[0]["state"], "outdated");
}

#[test]
fn a_command_that_gives_up_during_its_pull_creates_nothing() {
    let lab = Lab::with_tiny(1);
    let (registry, image) = (start_registry(&lab, ""), format!("{ADDRESS}/web:1"));
    lab.ok(&["registry", "add", ADDRESS, "--insecure"]);
    lab.ok(&["image", "push", "tiny", &image]);
    let states = || lab.get::<Vec<OperationView>>(&["operation", "list"]).iter().map(|view| view.state).collect::<Vec<_>>();

    registry.signal(Signal::SIGSTOP);
    let running = lab.command(&["run", "-d", "--name", "c1", &image, "/bin/true"]).start();
    eventually(TIMEOUT, "the launch runs", || states() == [OperationState::Running]);
    running.signal(Signal::SIGTERM);
    running.wait(TIMEOUT).assert_code(143);
    let late = lab.fails(&["create", "--timeout", "200ms", "--name", "c2", &image, "/bin/true"], 6);
    assert!(late.stderr.contains("was not available after"), "{late}");
    eventually(TIMEOUT, "both are cancelled", || states() == [OperationState::Cancelled; 2]);

    registry.signal(Signal::SIGCONT);
    lab.ok(&["create", "--pull", "always", "--name", "c3", &image, "/bin/true"]);
    assert_eq!(lab.containers().into_iter().map(|view| view.name).collect::<Vec<_>>(), ["c3"]);
}

/// Builds a `roost get` command for a custom app that is available both as a registry image and as packages. An overlay on `/etc`
/// supplies the app's catalogue file, which names an image in the registry at `address`.
fn get_command(lab: &Lab, name: &str, address: &str) -> TestCommand {
    let app = format!(
        "title = \"T\"\nsummary = \"S\"\ncategory = \"C\"\nhome = \"https://example.org\"\nlicence = \"MIT\"\nimage = \"{address}/app:1\"\n\
         ports = [\"80\"]\nknown = \"k\"\n[packages]\ninstall = [\"busybox\"]\ncommand = [\"/bin/sleep\", \"600\"]\n"
    );
    let (upper, work) = (lab.files().join(format!("{name}-etc")), lab.files().join(format!("{name}-work")));
    fs::create_dir_all(upper.join("roost/apps")).and_then(|()| fs::create_dir_all(&work)).unwrap();
    fs::write(upper.join(format!("roost/apps/{name}.toml")), app).unwrap();
    let mount = format!("mount -t overlay apps -o lowerdir=/etc,upperdir={},workdir={} /etc", upper.display(), work.display());
    let mut command = Command::new("unshare");
    command.args(["--mount", "sh", "-c", &format!("{mount} && exec \"$@\""), "sh"]).arg(binary()).args(["get", name]);
    TestCommand::new(command).env("ROOST_SOCKET", &lab.socket("s1").display().to_string()).timeout(TIMEOUT)
}

#[test]
fn get_waits_for_a_registry_that_is_down_and_does_not_switch_to_packages() {
    let lab = Lab::with_tiny(1);
    // This registry never starts. The command gives up while the rest of the test runs.
    lab.ok(&["registry", "add", UNUSED_ADDRESS, "--insecure"]);
    let failing = get_command(&lab, "lost", UNUSED_ADDRESS).start();

    let (image, context) = (format!("{ADDRESS}/app:1"), lab.files().join("context"));
    fs::create_dir(&context).unwrap();
    fs::write(context.join("Dockerfile"), "FROM tiny\nCMD [\"/bin/httpd\", \"-f\"]\n").unwrap();
    lab.ok(&["build", &context.display().to_string(), "-t", "app"]);
    lab.ok(&["registry", "add", ADDRESS, "--insecure"]);
    let running = start_registry(&lab, "");
    lab.ok(&["image", "push", "app", &image]);
    drop(running);

    let getting = get_command(&lab, "own", ADDRESS).start();
    // Keep the registry down during the first pull attempts.
    std::thread::sleep(Duration::from_secs(2));
    let _registry = start_registry(&lab, "");
    getting.wait(TIMEOUT).assert_code(0);
    assert_eq!(lab.json(&["image", "show", &image])["digest"], lab.json(&["image", "show", "app"])["digest"]);

    let failed = failing.wait(TIMEOUT).assert_code(1);
    assert!(failed.stderr.contains("connection refused") && failed.stderr.contains("add --from packages"), "{failed}");
    assert!(!failed.stderr.contains("cannot be pulled"), "{failed}");
}
