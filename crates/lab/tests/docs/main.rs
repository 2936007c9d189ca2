//! Runs the commands on each documentation page and checks the pages' links. `CONTRIBUTING.md` explains the markers that control
//! which commands run.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

mod links;
mod page;
mod runner;

use runner::Start;
use std::{
    fs,
    path::{Path, PathBuf},
};

macro_rules! pages {
    ($($(#[$mark:meta])* $test:ident: $path:literal, $start:expr;)*) => {
        const PAGES: &[&str] = &[$($path),*];
        $(#[test]
        $(#[$mark])*
        fn $test() {
            runner::run_page($path, $start);
        })*
    };
}

pages! {
    readme: "README.md", Start::Machines;
    examples: "examples/README.md", Start::Cluster(1);
    access: "docs/access.md", Start::Cluster(2);
    api: "docs/api.md", Start::Cluster(1);
    #[ignore = "long: makes images from packages"]
    apps: "docs/apps.md", Start::Packaged(1, &["nginx", "mariadb"]);
    audit: "docs/audit.md", Start::Cluster(1);
    autoscaling: "docs/autoscaling.md", Start::Cluster(1);
    #[ignore = "long: makes images from packages"]
    autopilot: "docs/autopilot.md", Start::Packaged(1, &["nginx"]);
    backups: "docs/backups.md", Start::Cluster(1);
    #[ignore = "long: makes images from packages"]
    certificates: "docs/certificates.md", Start::Packaged(1, &["haproxy", "nginx"]);
    #[ignore = "long: makes images from packages"]
    balancers: "docs/balancers.md", Start::Packaged(2, &["haproxy", "nginx", "keepalived"]);
    #[ignore = "long: makes images from packages"]
    databases: "docs/databases.md", Start::Packaged(2, &["mariadb"]);
    #[ignore = "long: makes images from packages"]
    deploying: "docs/deploying.md", Start::Packaged(1, &["nginx", "postgresql"]);
    #[ignore = "long: makes images from packages"]
    git: "docs/git.md", Start::Packaged(1, &["nginx"]);
    compose: "docs/compose.md", Start::Cluster(1);
    dumps: "docs/dumps.md", Start::Packaged(1, &["mariadb"]);
    discovery: "docs/discovery.md", Start::Cluster(1);
    encryption: "docs/encryption.md", Start::Cluster(2);
    errors: "docs/reference/errors.md", Start::Cluster(1);
    fleets: "docs/fleets.md", Start::Cluster(1);
    first_cluster: "docs/first-cluster.md", Start::Nothing;
    identity: "docs/identity.md", Start::Cluster(1);
    high_availability: "docs/high-availability.md", Start::Cluster(3);
    #[ignore = "long: makes images from packages"]
    http: "docs/http.md", Start::Packaged(1, &["haproxy", "nginx"]);
    images: "docs/images.md", Start::Cluster(1);
    data_conflicts: "docs/data-conflicts.md", Start::Cluster(2);
    drill: "docs/drill.md", Start::Cluster(2);
    rebalance: "docs/rebalance.md", Start::Cluster(2);
    jobs: "docs/jobs.md", Start::Cluster(2);
    docker_access: "docs/docker-access.md", Start::Cluster(1);
    kubernetes: "docs/kubernetes.md", Start::Cluster(1);
    logs: "docs/logs.md", Start::Cluster(2);
    alerts: "docs/alerts.md", Start::Cluster(1);
    channels: "docs/channels.md", Start::Cluster(1);
    history: "docs/history.md", Start::Cluster(1);
    monitoring: "docs/monitoring.md", Start::Cluster(1);
    moving: "docs/moving.md", Start::Cluster(3);
    networks: "docs/networks.md", Start::Cluster(2);
    objects: "docs/objects.md", Start::Cluster(1);
    operations: "docs/operations.md", Start::Cluster(1);
    ports: "docs/ports.md", Start::Cluster(1);
    projects: "docs/projects.md", Start::Cluster(1);
    registry: "docs/registry.md", Start::Cluster(1);
    #[ignore = "long: makes images from packages"]
    scale_to_zero: "docs/scale-to-zero.md", Start::Packaged(1, &["nginx"]);
    secrets: "docs/secrets.md", Start::Cluster(1);
    servers: "docs/servers.md", Start::Cluster(2);
    sign_in: "docs/sign-in.md", Start::Cluster(1);
    stacks: "docs/stacks.md", Start::Cluster(1);
    swarm: "docs/swarm.md", Start::Cluster(2);
    tasks: "docs/tasks.md", Start::Cluster(1);
    system_containers: "docs/system-containers.md", Start::Cluster(1);
    troubleshooting: "docs/troubleshooting.md", Start::Cluster(2);
    upgrade: "docs/upgrade.md", Start::Cluster(2);
    volumes: "docs/volumes.md", Start::Cluster(2);
}

/// Pages that have nothing to run in a sandbox.
const PROSE: &[&str] = &[
    "CHANGELOG.md",
    "GLOSSARY.md",
    "SECURITY.md",
    "docs/README.md",
    "docs/catalogue.md",
    "docs/dependencies.md",
    "docs/docker-api.md",
    "docs/reference/docker-api.md",
    "docs/design/README.md",
    "docs/docker.md",
    "docs/resources.md",
    "docs/console.md",
    "docs/reference/events.md",
    "docs/top.md",
    "docs/install.md",
    "docs/kubernetes-charts.md",
    "docs/kubernetes-accounts.md",
    "docs/kubernetes-custom-resources.md",
    "docs/kubernetes-ingress.md",
    "docs/kubernetes-controllers.md",
    "docs/kubernetes-rbac.md",
    "docs/kubernetes-storage.md",
    "docs/kubernetes-webhooks.md",
    "docs/performance.md",
    "docs/pods.md",
    "docs/reference/commands.md",
    "docs/reference/compose-differences.md",
    "docs/reference/compose-keys.md",
    "docs/reference/files.md",
    "docs/reference/flat-commands.md",
    "docs/reference/kubernetes-differences.md",
    "docs/reference/kubernetes-fields.md",
    "docs/reference/limits.md",
    "docs/reference/stack-files.md",
    "docs/reference/firewall.md",
    "docs/shared-storage.md",
    "examples/providers/README.md",
];

/// Pages for which only the links are checked here. The `docker` test program replays the tutorial on a terminal.
const LINKS_ONLY: &[&str] = &["ARCHITECTURE.md", "CONTRIBUTING.md", "docs/from-docker.md"];

fn source(path: impl AsRef<Path>) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path)
}

fn read(path: impl AsRef<Path>) -> String {
    fs::read_to_string(source(&path)).unwrap_or_else(|error| panic!("{}: {error}", path.as_ref().display()))
}

#[test]
fn prose_pages_have_no_runnable_commands() {
    for path in PROSE {
        assert!(page::steps(path).is_empty(), "{path} has commands: move it to pages!");
    }
}
