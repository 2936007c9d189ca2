//! Handles `/v1/event`: firing and listing user events.

use crate::consul::api::{
    Context, Reply,
    blocking_query::{Topic, read},
    views::EventView,
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use discovery::{Command, State, UserEvent};
use model::{Error, Result};

/// The maximum size of an event's payload in bytes.
const PAYLOAD_MAX: usize = 64 * 1024;

/// Handles a request below `/v1/event`.
pub async fn handle(ctx: &Context<'_>, path: &[&str]) -> Result<Reply> {
    match path {
        ["fire", ..] if ctx.call.is_put() => fire(ctx).await,
        ["list"] => read(ctx, Topic::Events, |state| list(ctx, state)).await,
        _ => Err(ctx.call.unknown_route()),
    }
}

/// Generates a random UUID.
pub fn uuid() -> String {
    let mut bytes: [u8; 16] = base::env::random_bytes();
    // Set the bits for UUID version 4, variant 1 (RFC 9562, 5.4).
    bytes[6] = (bytes[6] & 0x0f) | 0x40;
    bytes[8] = (bytes[8] & 0x3f) | 0x80;
    let hex = format!("{:032x}", u128::from_be_bytes(bytes));
    [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-")
}

async fn fire(ctx: &Context<'_>) -> Result<Reply> {
    let call = ctx.call;
    if call.body.len() > PAYLOAD_MAX {
        return Err(Error::usage(format!("the event carries {} bytes, and at most {PAYLOAD_MAX} are possible", call.body.len())));
    }
    let text = |name: &str| call.get(name).unwrap_or_default().to_owned();
    let fired = UserEvent {
        id: uuid(),
        name: call.path_after(3).to_owned(),
        payload: STANDARD.encode(&call.body),
        nodes: text("node"),
        services: text("service"),
        tags: text("tag"),
    };
    ctx.endpoint.writer.submit(Command::Fire(fired.clone())).await?;
    Reply::json(call, &EventView::new(&fired, 0))
}

fn list(ctx: &Context<'_>, state: &State) -> Result<Reply> {
    let name = ctx.call.get("name").filter(|name| !name.is_empty());
    let all = state.events.iter().filter(|(_, fired)| name.is_none_or(|name| fired.name == name));
    Reply::list(ctx.call, all.map(|(_, fired)| EventView::new(fired, fired.stamp.created)).collect())
}
