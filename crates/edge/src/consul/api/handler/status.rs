//! `/v1/status`: who leads. To clients that is always the endpoint that they ask: it takes what they write.

use crate::consul::api::{Context, Reply};
use api::Result;

/// Port of Consul's own protocol, which is part of every answer about leaders and which nobody connects to.
const SERVER_PORT: u16 = 8300;

/// Answers what is below `/v1/status`.
pub fn handle(ctx: &Context<'_>, path: &[&str]) -> Result<Reply> {
    let own = format!("{}:{SERVER_PORT}", ctx.endpoint.options.address);
    match path {
        ["leader"] if ctx.endpoint.replica.last_contact_ms() > 0 => Reply::json(ctx.call, ""),
        ["leader"] => Reply::json(ctx.call, &own),
        ["peers"] => Reply::json(ctx.call, &[own]),
        _ => Err(ctx.call.unknown_route()),
    }
}
