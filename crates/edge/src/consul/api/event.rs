//! `/v1/event`: things that are called out, for whoever listens.

use super::{
    Ask, Reply,
    read::{Topic, read},
    shown::EventView,
};
use api::{Error, Result};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use discovery::{Command, Fired, State};

/// Most bytes that an event carries.
const PAYLOAD_MAX: usize = 64 * 1024;

/// Answers what is below `/v1/event`.
pub async fn answer(ask: &Ask<'_>, path: &[&str]) -> Result<Reply> {
    match path {
        ["fire", ..] if ask.call.is_put() => fire(ask).await,
        ["list"] => read(ask, Topic::Events, |state| list(ask, state)).await,
        _ => Err(ask.call.unknown()),
    }
}

/// A new name that nobody has.
pub fn uuid() -> String {
    let mut bytes: [u8; 16] = base::env::random_bytes();
    // Version 4, variant 1 (RFC 9562, 5.4).
    bytes[6] = (bytes[6] & 0x0f) | 0x40;
    bytes[8] = (bytes[8] & 0x3f) | 0x80;
    let hex = format!("{:032x}", u128::from_be_bytes(bytes));
    [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-")
}

async fn fire(ask: &Ask<'_>) -> Result<Reply> {
    let call = ask.call;
    if call.body.len() > PAYLOAD_MAX {
        return Err(Error::usage(format!("the event carries {} bytes, and at most {PAYLOAD_MAX} are possible", call.body.len())));
    }
    let text = |name: &str| call.get(name).unwrap_or_default().to_owned();
    let fired = Fired {
        id: uuid(),
        name: call.rest(3).to_owned(),
        payload: STANDARD.encode(&call.body),
        nodes: text("node"),
        services: text("service"),
        tags: text("tag"),
    };
    ask.endpoint.writer.submit(Command::Fire(fired.clone())).await?;
    Reply::json(call, &EventView::of(&fired, 0))
}

fn list(ask: &Ask<'_>, state: &State) -> Result<Reply> {
    let name = ask.call.get("name").filter(|name| !name.is_empty());
    let all = state.events.iter().filter(|(_, fired)| name.is_none_or(|name| fired.name == name));
    Reply::list(ask.call, all.map(|(_, fired)| EventView::of(fired, fired.stamp.created)).collect())
}
