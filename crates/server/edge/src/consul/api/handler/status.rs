//! Handles `/v1/status`. An endpoint always reports itself as the leader while the manager is reachable, because it accepts the
//! clients' writes.

use crate::consul::api::{Context, Reply};
use model::Result;

/// The port of Consul's server RPC. It appears in the leader and peer addresses, but Roost does not listen on it.
const SERVER_PORT: u16 = 8300;

/// Handles a request below `/v1/status`.
pub fn handle(ctx: &Context<'_>, path: &[&str]) -> Result<Reply> {
    let own = format!("{}:{SERVER_PORT}", ctx.endpoint.options.address);
    match path {
        ["leader"] if ctx.endpoint.replica.last_contact_ms() > 0 => Reply::json(ctx.call, ""),
        ["leader"] => Reply::json(ctx.call, &own),
        ["peers"] => Reply::json(ctx.call, &[own]),
        _ => Err(ctx.call.unknown_route()),
    }
}
