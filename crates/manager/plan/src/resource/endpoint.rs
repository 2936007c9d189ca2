//! Expands a service discovery endpoint into a container that runs `roost endpoint-serve` at the address that the user chose.

use super::{Expansion, container_spec, main_name};
use api::{
    Bytes, ClusterState, Cpu,
    path::{CONSUL_PORT, DISCOVERY_DIR, DISCOVERY_SOCKET},
    resource::{
        Endpoint, Record,
        endpoint::{ConsulAccess, consul_agent_address, socket_dir},
    },
    spec::{ContainerSpec, ContainerTemplate, HealthCheck, ImageRef, Mount, PodTemplate, Probe, ProjectedFile, Restart, Source},
};

/// The memory limit of an endpoint outside the default project. A quota admits no container without limits.
const PROJECT_MEMORY: Bytes = Bytes(256 << 20);
/// The CPU limit of such an endpoint.
const PROJECT_CPU: Cpu = Cpu(250);

/// Expands an endpoint into a single container with the endpoint's name.
pub fn expand(state: &ClusterState, record: &Record, spec: &Endpoint) -> Expansion {
    let (project, prefix) = (record.name.project(), record.name.project().prefix());
    let socket = format!("{DISCOVERY_DIR}/{DISCOVERY_SOCKET}");
    let mut command = vec!["/roost".to_owned(), "endpoint-serve".to_owned(), "--upstream".to_owned(), socket];
    // Clients with a cluster address may also use the endpoint to resolve names outside its domain.
    command.extend(state.cluster.iter().flat_map(|cluster| ["--clients".to_owned(), cluster.range.to_string()]));
    // Two clusters may have the same name, so this cluster's id in the external Consul includes its creation time in
    // milliseconds. The prefix keeps projects from deregistering each other's services there.
    let outside = spec.consul.as_deref().and_then(consul_agent_address).zip(state.cluster.as_ref());
    command.extend(
        outside.into_iter().flat_map(|(agent, cluster)| {
            ["--consul".to_owned(), format!("{prefix}{}-{}@{agent}", cluster.name, cluster.created.0)]
        }),
    );
    command.extend(spec.access.server_name.iter().flat_map(|name| ["--consul-name".to_owned(), name.clone()]));
    command.extend(credential_files(&spec.access).flat_map(|(flag, file)| [flag, file.path]));
    let folder = Mount { source: socket_dir(project), target: DISCOVERY_DIR.to_owned(), read_only: true, ..Default::default() };
    let mut main = ContainerTemplate {
        entrypoint: Some(Vec::new()),
        command: Some(command),
        mounts: vec![folder],
        files: credential_files(&spec.access).map(|(_, file)| file).collect(),
        health: Some(HealthCheck::new(Probe::Tcp(CONSUL_PORT))),
        restart: Restart::Always,
        ..ContainerTemplate::new(main_name(), ImageRef::clone(&spec.image))
    };
    if !project.is_default() {
        (main.limits.memory, main.limits.cpu) = (Some(PROJECT_MEMORY), Some(PROJECT_CPU));
    }
    let container = ContainerSpec {
        server: Some(spec.server.clone()),
        address: Some(spec.address),
        ..container_spec(record, PodTemplate::new(main))
    };
    Expansion { containers: vec![container], ..Expansion::default() }
}

/// Returns the files for the external Consul's token and certificates, each with the command-line flag that passes its path.
fn credential_files(access: &ConsulAccess) -> impl Iterator<Item = (String, ProjectedFile)> {
    let ConsulAccess { token, authority, client, server_name: _ } = access.clone();
    let sources = [
        ("token", token.map(Source::Secret)),
        ("authority", authority.map(Source::Text)),
        ("client", client.map(Source::Secret)),
    ];
    sources.into_iter().filter_map(|(what, from)| {
        Some((
            format!("--consul-{what}"),
            ProjectedFile { path: format!("/consul/{what}"), from: from?, mode: 0o400, uid: 0, gid: 0 },
        ))
    })
}
