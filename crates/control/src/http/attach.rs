//! Networks of containers and jobs, joined and left while they run.

use super::{
    Answer, containers,
    publish::whole_job,
    write::{Decision, Trying, change},
};
use crate::{
    Control,
    admit::{
        address,
        attach::{self, Wish},
    },
};
use api::{Name, Target, key, path, spec::Attachment, view::Changed};
use axum::{
    Json, Router,
    extract::{Path, Query, State},
    routing::post,
};
use schemars::JsonSchema;
use serde::Deserialize;
use std::net::Ipv4Addr;
use wire::server::Body;

/// Join a network, or leave it.
#[derive(Deserialize, JsonSchema)]
pub struct Attaching {
    /// The network, with a wished address and further names there.
    attachment: Attachment,
    /// Leave it.
    #[serde(default)]
    leave: bool,
}

/// Give a container a static address.
#[derive(Deserialize, JsonSchema)]
pub struct Addressing {
    /// The address. The interface gets it at once, `/etc/hosts` at the container's next start.
    address: Ipv4Addr,
    /// In this network. Default: the one that has the address.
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
    Query(trying): Query<Trying>,
    Body(Attaching { attachment, leave }): Body<Attaching>,
) -> Answer<Changed> {
    let target: Target = target.parse()?;
    let wish = Wish { attachment, leave };
    let verb = if leave { "leave" } else { "join" };
    let said = format!("{target}: {verb} network {}", wish.attachment.network);
    let changed = change(&control, trying.dry_run, |world| {
        let same = || Ok(Decision::unchanged(format!("{target} needs no change")));
        if let Some(spec) = whole_job(world, &target) {
            let fresh = attach::job(&world.snapshot, spec, &wish)?;
            return if fresh == **spec {
                same()
            } else {
                Decision::saying(&said).put(world, key::of(key::JOBS, &spec.name), &fresh)
            };
        }
        let spec = containers::lone(world, &target)?;
        let fresh = attach::container(&world.snapshot, &spec, &wish)?;
        if fresh == *spec { same() } else { Decision::saying(&said).put(world, key::of(key::CONTAINERS, &spec.name), &fresh) }
    });
    Ok(Json(changed.await?))
}

async fn set_address(
    State(control): State<Control>,
    Path(target): Path<String>,
    Query(trying): Query<Trying>,
    Body(Addressing { address, network }): Body<Addressing>,
) -> Answer<Changed> {
    let target: Target = target.parse()?;
    let changed = change(&control, trying.dry_run, |world| {
        let spec = containers::lone(world, &target)?;
        let fresh = address::set(&world.snapshot, &spec, address, network.as_ref())?;
        if fresh == *spec {
            return Ok(Decision::unchanged(format!("{target} needs no change")));
        }
        Decision::saying(format!("{target}: set address {address}")).put(world, key::of(key::CONTAINERS, &spec.name), &fresh)
    });
    Ok(Json(changed.await?))
}
