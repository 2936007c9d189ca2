//! Finds the containers that the arguments of `stats` name.

use crate::{command::ls, container_list};
use api::{Result, path, view::ContainerView};
use wire::client::Client;

/// Returns the names of the containers that the arguments select. Fails if an argument names nothing.
pub async fn containers(client: &Client, arguments: &[String]) -> Result<Vec<String>> {
    let mut names = Vec::new();
    for argument in arguments {
        let list = match argument.split_once(':') {
            Some((server, _)) => format!("{}?{}", path::CONTAINERS, container_list::server_query(server.parse().ok().as_ref())),
            None => container_list::of([argument]),
        };
        let all: Vec<ContainerView> = client.get_list(&list).await?;
        let before = names.len();
        names.extend(all.iter().filter(|container| is_selected(container, argument)).map(|container| container.name.clone()));
        if names.len() > before {
            continue;
        }
        // The argument matched no container, which is valid for an existing server or job. For anything else, ask the manager,
        // which resolves a container's other names and provides the error message.
        let segment = path::segment(argument);
        if argument.ends_with(':') {
            ls::resolve_server(client, Some(argument)).await?;
        } else if client.get::<serde::de::IgnoredAny>(&format!("{}/{segment}?brief=true", path::JOBS)).await.is_err() {
            names.push(client.get::<ContainerView>(&format!("{}/{segment}", path::CONTAINERS)).await?.name);
        }
    }
    Ok(names)
}

/// Whether `[server:]container`, `[server:]job` or `server:` includes this container.
fn is_selected(container: &ContainerView, argument: &str) -> bool {
    let (server, name) = argument.split_once(':').map_or((None, argument), |(server, name)| (Some(server), name));
    let is_on_server = server.is_none_or(|server| container.server.as_ref().is_some_and(|own| own.as_str() == server));
    is_on_server && (name.is_empty() || name == container.name || container.job.as_ref().is_some_and(|job| job.as_str() == name))
}
