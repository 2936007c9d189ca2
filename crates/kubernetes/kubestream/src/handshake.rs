//! Chooses a protocol from the headers of an HTTP upgrade request.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};

const SPDY: &str = "SPDY/3.1";
const WEBSOCKET: &str = "websocket";
/// The text that is hashed with the client's key (RFC 6455, section 1.3).
const ACCEPT_SUFFIX: &str = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
/// The channel protocols from version 1. Version 3 adds resizing, 4 exit codes, and 5 the end of input over WebSocket.
const CHANNEL_PROTOCOLS: [&str; 5] =
    ["channel.k8s.io", "v2.channel.k8s.io", "v3.channel.k8s.io", "v4.channel.k8s.io", "v5.channel.k8s.io"];

/// What a connection is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// `exec` or `attach`.
    Command,
    PortForward,
}

/// How several streams share a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Framing {
    Spdy,
    /// SPDY inside WebSocket messages.
    TunnelledSpdy,
    /// WebSocket messages that start with a channel number.
    Channels,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Protocol {
    pub framing: Framing,
    pub version: usize,
}

/// The result of a successful negotiation.
#[derive(Debug)]
pub struct Accepted {
    pub protocol: Protocol,
    /// The headers of the response with status 101.
    pub headers: Vec<(&'static str, String)>,
}

/// Chooses the first supported protocol that the client offers. `header` returns a header's values, joined by commas.
pub fn negotiate(purpose: Purpose, header: impl Fn(&str) -> String) -> Result<Accepted, String> {
    let upgrade = header("upgrade");
    let is_websocket = upgrade.eq_ignore_ascii_case(WEBSOCKET);
    if !is_websocket && !upgrade.eq_ignore_ascii_case(SPDY) {
        return Err(format!("this is a stream: ask for an upgrade to {WEBSOCKET} or {SPDY}"));
    }
    let mut headers = vec![("connection", "Upgrade".to_owned()), ("upgrade", upgrade)];
    if is_websocket {
        headers.push(("sec-websocket-accept", accept_key(&header("sec-websocket-key"), &header("sec-websocket-version"))?));
    }
    let field = if is_websocket { "sec-websocket-protocol" } else { "x-stream-protocol-version" };
    let offered = header(field);
    let chosen = offered.split(',').map(str::trim).find_map(|name| Some((name, find_protocol(purpose, is_websocket, name)?)));
    let (name, protocol) = chosen.ok_or_else(|| format!("the header {field} names no supported protocol"))?;
    if !name.is_empty() {
        headers.push((field, name.to_owned()));
    }
    Ok(Accepted { protocol, headers })
}

/// Returns the value of `Sec-WebSocket-Accept` for a request's key and version.
pub fn accept_key(key: &str, version: &str) -> Result<String, String> {
    if key.is_empty() || version != "13" {
        return Err("a WebSocket request needs a key and version 13".to_owned());
    }
    Ok(STANDARD.encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, format!("{key}{ACCEPT_SUFFIX}").as_bytes())))
}

fn find_protocol(purpose: Purpose, is_websocket: bool, name: &str) -> Option<Protocol> {
    let framing = if is_websocket { Framing::Channels } else { Framing::Spdy };
    match (purpose, is_websocket, name) {
        (_, _, "") | (Purpose::PortForward, false, "portforward.k8s.io") => Some(Protocol { framing, version: 1 }),
        (Purpose::PortForward, true, "SPDY/3.1+portforward.k8s.io") => {
            Some(Protocol { framing: Framing::TunnelledSpdy, version: 1 })
        }
        (Purpose::PortForward, false, _) => None,
        _ => CHANNEL_PROTOCOLS.iter().position(|known| *known == name).map(|index| Protocol { framing, version: index + 1 }),
    }
}
