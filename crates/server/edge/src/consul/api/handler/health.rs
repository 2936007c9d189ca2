//! Handles `/v1/health`: the health checks of nodes and services.

use crate::consul::api::{
    Context, Reply,
    blocking_query::{Topic, read},
    views::{CheckView, HealthView},
};
use discovery::{Check, Instance, Row, State, Status};
use model::{Error, Result};
use std::sync::Arc;

/// Handles a request below `/v1/health`.
pub async fn handle(ctx: &Context<'_>, path: &[&str]) -> Result<Reply> {
    let name = ctx.call.path_after(3);
    match path {
        ["service", ..] => read(ctx, Topic::Service(name), |state| service(ctx, state)).await,
        ["node", ..] => read(ctx, Topic::Health, |state| checks(ctx, state, |check| check.node == name)).await,
        ["state", ..] => {
            let wanted = Status::parse(name);
            if wanted.is_none() && name != "any" {
                return Err(Error::usage(format!("{name:?} is not a state: use any, passing, warning or critical")));
            }
            read(ctx, Topic::Health, |state| checks(ctx, state, |check| wanted.is_none_or(|wanted| check.status == wanted))).await
        }
        ["checks", ..] => {
            let of_service = |state: &State, check: &Check| {
                let service = state.services.get(&format!("{}/{}", check.node, check.service));
                service.is_some_and(|service| service.name.eq_ignore_ascii_case(name))
            };
            read(ctx, Topic::Health, |state| checks(ctx, state, |check| of_service(state, check))).await
        }
        _ => Err(ctx.call.unknown_route()),
    }
}

fn checks(ctx: &Context<'_>, state: &State, counts: impl Fn(&Check) -> bool) -> Result<Reply> {
    let on = |check: &Row<Check>| state.nodes.get(&check.node).is_none_or(|node| ctx.matches_node_meta(&node.meta));
    let mut all: Vec<_> = state.checks.iter().map(|(_, check)| check).filter(|check| counts(check) && on(check)).collect();
    ctx.sort_by_near(&mut all, |check| &check.node);
    Reply::list(ctx.call, all.into_iter().map(|check| CheckView::from_state(check, state)).collect())
}

fn service(ctx: &Context<'_>, state: &State) -> Result<Reply> {
    let passing = ctx.call.has("passing");
    let counts = |one: &&Arc<Instance>| (!passing || one.status == Status::Passing) && ctx.matches_instance(one);
    let group = state.group(ctx.call.path_after(3));
    let mut all: Vec<_> = group.into_iter().flat_map(|group| group.instances()).filter(counts).collect();
    ctx.sort_by_near(&mut all, |one| &one.node.name);
    Reply::list(ctx.call, all.into_iter().map(|one| HealthView::new(one, &ctx.endpoint.options.datacenter)).collect())
}
