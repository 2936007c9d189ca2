//! Code shared by the commands for managed services: load balancers, web servers, databases and floating IPs.

pub mod creation;
pub mod http_flags;
pub(crate) mod instance_state;
pub(crate) mod placement;

use crate::{
    output::{self, Column, ListArgs, request_chain},
    progress::{self, WaitOptions, WaitState},
    resource::{self, DeleteArgs, ResourceRef, fetch_all},
};
use api::{
    Error, Result,
    network::request_chain::Chain,
    path,
    readiness::{Goal, KEPT},
    resource::{Kind, RecordView, ResourceContainer, Secret, Spec},
    stack::generated::{self, Generator},
    view::{ContainerView, InstanceState, PropagationStatus},
};
use base64::Engine as _;
use serde::Serialize;
use std::{collections::BTreeSet, time::Duration};
use wire::client::Client;

/// The maximum time to wait for a service's containers. It is long because images and a replica's data may have to be copied.
pub const READY_TIMEOUT: Duration = Duration::from_secs(600);
/// The maximum time to wait for a service's servers to apply a change. An agent gives a container's script 30 s to do so.
const APPLY_TIMEOUT: Duration = Duration::from_secs(90);
/// The poll interval for state that cannot be watched.
pub const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Wraps a plaintext value as a secret, which the manager will encrypt.
pub fn secret(value: impl AsRef<[u8]>) -> Secret {
    Secret { value: Some(base64::engine::general_purpose::STANDARD.encode(value)), sealed: None }
}

/// Asks the manager for a random value that the user has to keep, such as a passphrase.
pub async fn generated_value(client: &Client, form: Generator) -> Result<String> {
    client.get(&format!("{}?form={form}", generated::PATH)).await
}

/// Waits until all containers of a service are ready, and returns them.
pub async fn wait_until_ready(client: &Client, ResourceRef { kind, name }: ResourceRef<'_>) -> Result<Vec<ResourceContainer>> {
    let watch = format!("{}?watch=true", resource::resource_path(kind, name));
    let serves = |view: &RecordView| WaitState::of(Goal::Service(&view.runs));
    let (view, _) =
        progress::wait_until(client, WaitOptions { name: name.as_str(), path: &watch, timeout: READY_TIMEOUT }, serves).await?;
    progress::wait_for_routes(client).await;
    Ok(view.map(|view| view.runs).unwrap_or_default())
}

/// Waits until the live servers of a service have applied the stored spec, and returns the service as it is then. Before that, its
/// containers' states describe the previous spec.
async fn wait_until_applied(client: &Client, ResourceRef { kind, name }: ResourceRef<'_>) -> Result<RecordView> {
    let begun = base::env::timer();
    loop {
        // The manager responds after a few seconds, even if some servers are behind.
        let PropagationStatus { behind } = client.get(path::APPLIED).await?;
        let view: RecordView = client.get(&resource::resource_path(kind, name)).await?;
        let Some(server) = behind.iter().find(|server| view.runs.iter().any(|runs| runs.server.as_ref() == Some(*server))) else {
            return Ok(view);
        };
        if begun.elapsed() >= APPLY_TIMEOUT {
            let error = Error::not_placed(format!("{server} has not applied the change after {} s", APPLY_TIMEOUT.as_secs()));
            return Err(error.detail(KEPT).hint(format!("see: roost why {name}")));
        }
    }
}

/// Changes the spec of a web server or load balancer. Fails if none of its containers has applied the change; the new spec stays
/// stored even then.
pub async fn edit<S>(
    client: &Client,
    which: ResourceRef<'_>,
    edit: impl Fn(&mut S) -> Result<()>,
    change: impl Into<crate::resource::put::PutOptions>,
) -> Result<u8>
where
    S: Serialize + serde::de::DeserializeOwned + Sync,
{
    let change: crate::resource::put::PutOptions = change.into();
    let code = resource::edit(client, which, edit, change).await?;
    if change.dry_run { Ok(code) } else { confirm_applied(client, which).await.map(|_| code) }
}

/// Waits until a web server or load balancer has applied its stored spec, and fails if none of its containers has.
pub async fn confirm_applied(client: &Client, which: ResourceRef<'_>) -> Result<RecordView> {
    let view = wait_until_applied(client, which).await?;
    if instance_state::has_several_servers(&view) {
        return instance_state::confirm_change(&view).map(|()| view);
    }
    let is_fine = |runs: &ResourceContainer| runs.serves && runs.message.is_none();
    let Some(first) = view.runs.first().filter(|_| !view.runs.iter().any(is_fine)) else { return Ok(view) };
    let name = &first.name;
    match (first.state, &first.message) {
        (InstanceState::Unknown, _) => Err(Error::unreachable(format!("the server of {name} does not answer: {KEPT}"))),
        (InstanceState::Stopped, _) | (_, None) => Ok(view),
        (_, Some(why)) => Err(Error::failed(format!("{name}: {why}")).detail(KEPT).hint(format!("see: roost why {name}"))),
    }
}

/// Deletes services, and waits until their containers are removed and their addresses are free.
pub async fn delete(client: &Client, kind: Kind, args: &DeleteArgs) -> Result<u8> {
    let meant = fetch_all(client, &[kind]).await?.into_iter().filter(|view| args.names.contains(&view.record.name));
    let own: BTreeSet<String> = meant.flat_map(|view| view.runs).map(|runs| runs.name.to_string()).collect();
    let (code, begun) = (resource::delete(client, kind, args).await?, base::env::timer());
    let is_going = |view: &ContainerView| {
        (view.state == InstanceState::Removing || view.wanted != Some(api::plan::Wanted::Run))
            && !view.is_server_lost()
            && view.name.split('/').next().is_some_and(|name| own.contains(name))
    };
    while code == 0
        && begun.elapsed() < READY_TIMEOUT
        && client.get::<Vec<ContainerView>>(&crate::container_list::of(&own)).await?.iter().any(is_going)
    {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(code)
}

/// A row in a list of managed services, with the result of probing each hop from the service's address to its backends.
#[derive(Serialize, PartialEq, Clone)]
pub struct Row {
    #[serde(flatten)]
    pub view: RecordView,
    pub chain: Chain,
}

/// The definition of a list of managed services: which resources it includes, and its columns.
pub struct Table {
    pub kinds: &'static [Kind],
    pub filter: fn(&Spec) -> bool,
    pub columns: &'static [Column<Row>],
}

/// Prints a list of managed services. With `--watch`, probes them every second and prints the list again when it changes.
pub async fn list(client: &Client, table: &Table, args: &ListArgs) -> Result<u8> {
    crate::resource::filter_names::check_server_filter(client, args).await?;
    let mut shown = None;
    loop {
        let views = fetch_all(client, table.kinds).await?.into_iter().filter(|view| (table.filter)(&view.record.spec));
        let row = |view: RecordView| async {
            request_chain::find(client, view.record.name.as_str())
                .await
                .map(|chain| Row { chain: chain.unwrap_or_default(), view })
        };
        let rows = futures_util::future::try_join_all(views.map(row)).await?;
        if shown.replace(rows.clone()).is_none_or(|before| before != rows) {
            output::list(rows, table.columns, args)?;
        }
        if !args.watch {
            return Ok(0);
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

/// Joins values with commas for a table cell. Returns `-` if there are none.
pub fn join_cell<T: ToString>(all: impl IntoIterator<Item = T>) -> String {
    let all: Vec<String> = all.into_iter().map(|one| one.to_string()).collect();
    if all.is_empty() { "-".to_owned() } else { all.join(",") }
}
