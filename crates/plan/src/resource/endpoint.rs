//! An endpoint is a container that runs our own program, at an address that was asked for.

use super::{Expansion, container_spec, main_name};
use api::{
    ClusterState,
    path::{CONSUL_PORT, DISCOVERY_DIR, DISCOVERY_SOCKET},
    resource::{
        Endpoint, Record,
        endpoint::{ConsulAccess, consul_agent_address},
    },
    spec::{ContainerSpec, ContainerTemplate, HealthCheck, ImageRef, Mount, PodTemplate, Probe, ProjectedFile, Restart, Source},
};

/// What it comes to: one container of its name.
pub fn expand(state: &ClusterState, record: &Record, spec: &Endpoint) -> Expansion {
    let socket = format!("{DISCOVERY_DIR}/{DISCOVERY_SOCKET}");
    let mut command = vec!["/roost".to_owned(), "endpoint-serve".to_owned(), "--upstream".to_owned(), socket];
    // Whoever has an address of the cluster may have other names looked up.
    command.extend(state.cluster.iter().flat_map(|cluster| ["--clients".to_owned(), cluster.range.to_string()]));
    // Clusters may have one name, but are not made in one millisecond.
    let outside = spec.consul.as_deref().and_then(consul_agent_address).zip(state.cluster.as_ref());
    command.extend(
        outside
            .into_iter()
            .flat_map(|(agent, cluster)| ["--consul".to_owned(), format!("{}-{}@{agent}", cluster.name, cluster.created.0)]),
    );
    command.extend(spec.access.server_name.iter().flat_map(|name| ["--consul-name".to_owned(), name.clone()]));
    command.extend(credential_files(&spec.access).flat_map(|(flag, file)| [flag, file.path]));
    let folder =
        Mount { source: DISCOVERY_DIR.to_owned(), target: DISCOVERY_DIR.to_owned(), read_only: true, ..Default::default() };
    let main = ContainerTemplate {
        entrypoint: Some(Vec::new()),
        command: Some(command),
        mounts: vec![folder],
        files: credential_files(&spec.access).map(|(_, file)| file).collect(),
        health: Some(HealthCheck::new(Probe::Tcp(CONSUL_PORT))),
        restart: Restart::Always,
        ..ContainerTemplate::new(main_name(), ImageRef::clone(&spec.image))
    };
    let container = ContainerSpec {
        server: Some(spec.server.clone()),
        address: Some(spec.address),
        ..container_spec(record, PodTemplate::new(main))
    };
    Expansion { containers: vec![container], ..Expansion::default() }
}

/// The token and the certificates are files in the container, each with the flag that names it.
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
