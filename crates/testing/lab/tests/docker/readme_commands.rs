//! Runs the `docker` command lines from the READMEs of well-known images.

use crate::{SIZE, add_images, shell};
use lab::{Lab, TestCommand};
use std::{collections::BTreeSet, fs, time::Duration};

/// The timeout for one command line on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(30);
const LINES: &str = include_str!("readmes.txt");

fn lines() -> impl Iterator<Item = &'static str> {
    LINES.lines().filter(|line| line.starts_with("docker "))
}

/// Creates the files and directories that the command lines mount.
fn create_mount_sources(lab: &Lab) {
    let here = lab.files().join("here");
    for folder in ["content", "conf", "own/data", "datadir", "mongo", "library", "vw-data", "data"] {
        fs::create_dir_all(here.join(folder)).unwrap();
    }
    let names =
        ["nginx.conf", "my-postgres.conf", "traefik.yml", "docker.sock", "your-daemon-or-script.py", "your-daemon-or-script.js"];
    names.iter().for_each(|name| fs::write(here.join(name), "x\n").unwrap());
}

/// Returns the words in the command lines that name an image. This also matches programs and containers of the same name.
fn images() -> BTreeSet<&'static str> {
    let named = |word: &&str| NAMES.contains(&word.split(':').next().unwrap_or(word));
    lines().flat_map(|line| line.split(' ').filter(named)).collect()
}

const NAMES: &[&str] = &[
    "nginx",
    "some-content-nginx",
    "httpd",
    "redis",
    "memcached",
    "postgres",
    "mysql",
    "mariadb",
    "mongo",
    "rabbitmq",
    "elasticsearch",
    "python",
    "node",
    "golang",
    "rust",
    "ruby",
    "maven",
    "gradle",
    "openjdk",
    "alpine",
    "busybox",
    "ubuntu",
    "debian",
    "hello-world",
    "portainer/portainer-ce",
    "grafana/grafana",
    "prom/prometheus",
    "nextcloud",
    "louislam/uptime-kuma",
    "pihole/pihole",
    "vaultwarden/server",
    "lscr.io/linuxserver/plex",
    "traefik",
    "containrrr/watchtower",
    "gcr.io/cadvisor/cadvisor",
    "netdata/netdata",
    "wordpress",
    "registry",
    "minio/minio",
    "vault",
    "ghost",
    "zookeeper",
    "caddy",
];

#[test]
fn even_readme_lines_run_unchanged() {
    assert!(lines().count() >= 60);
    run(1, shell, |number| number % 2 == 0);
}

#[test]
fn odd_readme_lines_run_unchanged() {
    run(1, shell, |number| number % 2 == 1);
}

#[test]
#[ignore = "long: runs every line again, with the real docker program"]
fn readme_lines_run_on_three_servers_through_the_engine_api() {
    run(3, crate::engine_api::shell, |_| true);
}

/// Runs each line whose index `wanted` accepts. All containers are removed after each line.
fn run(servers: u16, shell: fn(&Lab, &str) -> TestCommand, wanted: fn(usize) -> bool) {
    let images: Vec<&str> = images().into_iter().collect();
    let lab = add_images(Lab::with_tiny(servers), &images);
    create_mount_sources(&lab);
    for (name, program) in [("busybox", r#"["sh"]"#), ("hello-world", r#"["echo", "Hello"]"#)] {
        let folder = lab.files().join(name);
        fs::create_dir_all(&folder).unwrap();
        fs::write(folder.join("Dockerfile"), format!("FROM tiny\nCMD {program}\n")).unwrap();
        lab.ok(&["build", &folder.display().to_string(), "-t", name]);
    }
    let mut wrong = Vec::new();
    for (_, line) in lines().enumerate().filter(|(number, _)| wanted(*number)) {
        if line.contains("--link some-mysql") {
            shell(&lab, "docker run --name some-mysql -d mysql:8").run().assert_code(0);
        }
        let at_terminal = line.contains(" -it ") && !line.contains(" -d ");
        let (code, said) = if at_terminal {
            let mut terminal = shell(&lab, line).on_terminal(SIZE);
            if line.ends_with("busybox") {
                // This image runs a shell, which has to be exited.
                terminal.wait_until_raw();
                terminal.send_keys("exit\r");
            }
            (0, terminal.wait(0))
        } else {
            let out = shell(&lab, line).timeout(TIMEOUT).run();
            (out.code, out.stderr)
        };
        let detached = [" -d ", " -dit ", " --detach"].iter().any(|flag| line.contains(flag));
        let running = shell(&lab, "docker ps -q").run().assert_code(0).stdout.lines().count();
        let expected = usize::from(detached) + usize::from(line.contains("--link some-mysql"));
        if code != 0 || running != expected {
            wrong.push(format!("{line}\n  exit code {code}, {running} running: {said}"));
        }
        shell(&lab, "docker rm -f $(docker ps -aq)").run();
    }
    assert!(wrong.is_empty(), "{} of {} failed:\n{}", wrong.len(), lines().count(), wrong.join("\n"));
}
