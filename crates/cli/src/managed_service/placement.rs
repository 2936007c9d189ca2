//! Changes the servers and the floating IP of a web server or load balancer.

use super::{POLL_INTERVAL, READY_TIMEOUT, join_cell};
use crate::{
    command::vip,
    managed_service,
    output::message,
    parser::flags::DryRunArgs,
    progress::{self, WaitOptions},
    resource::{self, ResourceRef},
};
use api::{
    Error, Name, Result,
    resource::{RecordView, Resource, Vip, Webserver},
    view::{ChangeSummary, ContainerView, InstanceState},
};
use serde::{Serialize, de::DeserializeOwned};
use std::net::Ipv4Addr;
use wire::client::Client;

/// The spec of a service that runs on a list of servers.
pub trait MultiServerSpec: Resource + Serialize + DeserializeOwned + Sync {
    /// Returns the service's servers. The first is the preferred holder of the floating IP.
    fn servers(&self) -> &[Name];
    /// Replaces the servers of the service and of its floating IP.
    fn move_to(&mut self, servers: &[Name]);
    fn vip(&self) -> Option<&Vip>;
    /// Sets or removes the service's floating IP.
    fn set_vip(&mut self, vip: Option<Vip>);
}

impl MultiServerSpec for Webserver {
    fn servers(&self) -> &[Name] {
        self.all_servers()
    }

    fn move_to(&mut self, servers: &[Name]) {
        self.set_servers(servers);
    }

    fn vip(&self) -> Option<&Vip> {
        self.vip.as_ref()
    }

    fn set_vip(&mut self, vip: Option<Vip>) {
        self.vip = vip;
    }
}

/// Parses a list of servers such as `s1,s2`. The word `none` gives the empty list.
pub fn parse_servers(list: &str) -> Result<Vec<Name>> {
    list.split(',').filter(|_| list != "none").map(|server| Name::parse("server", server.trim())).collect()
}

/// Changes a service's servers. The new instances are ready, and the floating IP has a holder, before an old instance is removed.
pub async fn set_servers<S: MultiServerSpec>(
    client: &Client,
    which: ResourceRef<'_>,
    servers: &[Name],
    change: &DryRunArgs,
) -> Result<u8> {
    let (_, before): (_, S) = resource::get(client, which.kind, which.name).await?;
    if before.vip().is_some() && servers.len() < 2 {
        return Err(Error::usage("a floating IP needs 2 to 8 different servers")
            .hint(format!("remove it first: {} vip none", which.kind.command("set", which.name))));
    }
    if change.dry_run {
        return store_servers::<S>(client, which, servers, change).await;
    }
    let moved = |servers: &[Name]| {
        let mut spec = before.clone();
        spec.move_to(servers);
        spec
    };
    client
        .send::<_, ChangeSummary>(
            http::Method::PUT,
            &format!("{}?dry_run=true", resource::resource_path(which.kind, which.name)),
            &moved(servers),
        )
        .await?;
    let view: RecordView = client.get(&resource::resource_path(which.kind, which.name)).await?;
    let leaving = view.record.spec.instance_servers().iter().filter(|server| !servers.contains(server));
    let both: Vec<Name> = servers.iter().chain(leaving).cloned().collect();
    // Run on both the old and the new servers first. If together they exceed the number that a floating IP allows, switch in one
    // step instead.
    if both.len() > servers.len() && moved(&both).validate().is_empty() {
        store_servers::<S>(client, which, &both, change).await?;
        let kept = format!("{} keeps {} for now", which.name, join_cell(&both[servers.len()..]));
        wait_until_ready(client, which, servers).await.map_err(|error| error.detail(kept))?;
    }
    store_servers::<S>(client, which, servers, change).await?;
    let after = wait_until_ready(client, which, servers).await?;
    wait_until_removed(client, &view, &after).await?;
    message::done(&format!(
        "{} running on {}",
        which.name,
        if servers.is_empty() { "any server".to_owned() } else { join_cell(servers) }
    ));
    Ok(0)
}

async fn store_servers<S: MultiServerSpec>(
    client: &Client,
    which: ResourceRef<'_>,
    servers: &[Name],
    change: &DryRunArgs,
) -> Result<u8> {
    let edit = |spec: &mut S| {
        spec.move_to(servers);
        Ok(())
    };
    resource::edit(client, which, edit, change).await
}

/// Adds the floating IP with this address, or removes it if `value` is `none`.
pub async fn set_vip<S: MultiServerSpec>(
    client: &Client,
    which: ResourceRef<'_>,
    value: &str,
    change: &DryRunArgs,
) -> Result<u8> {
    let wrong = |_| Error::usage(format!("{value:?} is not a value for this setting: use an IPv4 address or none"));
    let address = Some(value).filter(|value| *value != "none").map(str::parse::<Ipv4Addr>).transpose().map_err(wrong)?;
    let (_, before): (_, S) = resource::get(client, which.kind, which.name).await?;
    let wanted = match (address, before.vip()) {
        (None, _) => None,
        (Some(address), Some(known)) if known.address == address => Some(known.clone()),
        (Some(_), Some(known)) => {
            return Err(Error::conflict(format!("{} has the floating IP {} already", which.name, known.address))
                .hint(format!("remove it first: {} vip none", which.kind.command("set", which.name))));
        }
        (Some(address), None) => {
            let mut new = vip::new_spec(before.servers().to_vec(), address, None);
            managed_service::prepare(client, &mut new, before.servers(), change).await?;
            Some(new)
        }
    };
    let edit = |spec: &mut S| {
        spec.set_vip(wanted.clone());
        Ok(())
    };
    let view: RecordView = client.get(&resource::resource_path(which.kind, which.name)).await?;
    let code = resource::edit(client, which, edit, change).await?;
    if !change.dry_run {
        wait_until_removed(client, &view, &wait_until_ready(client, which, before.servers()).await?).await?;
    }
    Ok(code)
}

/// Waits until a service is ready on these servers and its floating IP has a holder. Lost servers are ignored, unless all are
/// lost.
pub async fn wait_until_ready(client: &Client, which: ResourceRef<'_>, servers: &[Name]) -> Result<RecordView> {
    let standing = |view: &RecordView| {
        let mut view = view.clone();
        view.runs.retain(|runs| servers.is_empty() || runs.server.as_ref().is_some_and(|server| servers.contains(server)));
        if view.runs.iter().any(|runs| runs.state != InstanceState::Unknown) {
            view.runs.retain(|runs| runs.state != InstanceState::Unknown);
        }
        if view.runs.is_empty() && !view.record.spec.instance_servers().is_empty() {
            return progress::WaitState::Failed(Error::not_found(format!("{} is not in the cluster", join_cell(servers))));
        }
        managed_service::readiness(&view)
    };
    let watch = format!("{}?watch=true", resource::resource_path(which.kind, which.name));
    let (view, _) =
        progress::wait_until(client, WaitOptions { name: which.name.as_str(), path: &watch, timeout: READY_TIMEOUT }, standing)
            .await?;
    let view = view.ok_or_else(|| Error::not_found(format!("{} was deleted meanwhile", which.name)))?;
    progress::wait_for_routes(client).await;
    if let Some(floating) = view.record.spec.floating_ip() {
        vip::wait_for_holder(client, which.name, floating).await?;
    }
    Ok(view)
}

/// Waits until the containers that a change has removed are gone, so that their ports and names are free.
async fn wait_until_removed(client: &Client, before: &RecordView, after: &RecordView) -> Result<()> {
    let name = &before.record.name;
    let old =
        before.runs.iter().flat_map(|runs| [Some(runs.name.to_string()), runs.server.as_ref().map(|on| format!("{name}-{on}"))]);
    let removed: Vec<String> = old.flatten().filter(|old| after.runs.iter().all(|runs| runs.name.as_str() != old)).collect();
    let is_going = |view: &ContainerView| view.state == InstanceState::Removing && removed.contains(&view.name);
    let begun = base::env::timer();
    while begun.elapsed() < READY_TIMEOUT
        && client.get::<Vec<ContainerView>>(&crate::container_list::of(&removed)).await?.iter().any(is_going)
    {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
