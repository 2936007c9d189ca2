//! The routes that attach running containers and jobs to networks, detach them, and set static addresses.

use super::{
    JsonResult, containers,
    published_ports::whole_job,
    write::{Decision, DryRun, change},
};
use crate::{
    Control,
    admit::{
        address,
        network_attach::{self, Request},
    },
};
use api::{Name, Target, cluster::store_key, path, spec::Attachment, view::ChangeSummary};
use axum::{
    Json, Router,
    extract::{Path, Query, State},
    routing::post,
};
use schemars::JsonSchema;
use serde::Deserialize;
use std::net::Ipv4Addr;
use wire::server::Body;

/// A request to join or leave a network.
#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "Attaching")]
pub struct NetworkAttachRequest {
    /// The network, with the requested address and aliases in it.
    attachment: Attachment,
    /// Leave the network instead of joining it.
    #[serde(default)]
    leave: bool,
}

/// A request to give a container a static address.
#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "Addressing")]
pub struct SetAddressRequest {
    /// The new address. The interface gets it at once, and `/etc/hosts` at the container's next start.
    address: Ipv4Addr,
    /// The network to set the address in. Default: the one whose subnet contains the address.
    #[serde(default)]
    network: Option<Name>,
}

pub fn routes() -> Router<Control> {
    Router::new()
        .route(&format!("{}/{{target}}/networks", path::CONTAINERS), post(handle))
        .route(&format!("{}/{{target}}/address", path::CONTAINERS), post(set_address))
}

async fn handle(
    State(control): State<Control>,
    Path(target): Path<String>,
    Query(query): Query<DryRun>,
    Body(NetworkAttachRequest { attachment, leave }): Body<NetworkAttachRequest>,
) -> JsonResult<ChangeSummary> {
    let target: Target = target.parse()?;
    let request = Request { attachment, leave };
    let verb = if leave { "leave" } else { "join" };
    let said = format!("{target}: {verb} network {}", request.attachment.network);
    let changed = change(&control, query.dry_run, |cached| {
        let same = || Ok(Decision::unchanged(format!("{target} needs no change")));
        if let Some(spec) = whole_job(cached, &target) {
            let fresh = network_attach::job(&cached.state, spec, &request)?;
            return if fresh == **spec {
                same()
            } else {
                Decision::with_summary(&said).put(cached, store_key::for_name(store_key::JOBS, &spec.name), &fresh)
            };
        }
        let spec = containers::find_standalone(cached, &target)?;
        let fresh = network_attach::container(&cached.state, &spec, &request)?;
        if fresh == *spec {
            same()
        } else {
            Decision::with_summary(&said).put(cached, store_key::for_name(store_key::CONTAINERS, &spec.name), &fresh)
        }
    });
    Ok(Json(changed.await?))
}

async fn set_address(
    State(control): State<Control>,
    Path(target): Path<String>,
    Query(query): Query<DryRun>,
    Body(SetAddressRequest { address, network }): Body<SetAddressRequest>,
) -> JsonResult<ChangeSummary> {
    let target: Target = target.parse()?;
    let changed = change(&control, query.dry_run, |cached| {
        let spec = containers::find_standalone(cached, &target)?;
        let fresh = address::set(&cached.state, &spec, address, network.as_ref())?;
        if fresh == *spec {
            return Ok(Decision::unchanged(format!("{target} needs no change")));
        }
        Decision::with_summary(format!("{target}: set address {address}")).put(
            cached,
            store_key::for_name(store_key::CONTAINERS, &spec.name),
            &fresh,
        )
    });
    Ok(Json(changed.await?))
}
