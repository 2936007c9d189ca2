//! A client of a server's API socket. Unlike the command line, it never retries and it shows the response's headers.

use api::cluster::managers::STALE_HEADER;
use serde_json::{Value, json};
use std::{
    io::{Read as _, Write as _},
    os::unix::net::UnixStream,
    path::PathBuf,
    time::Duration,
};

/// A server's API socket. Its methods return `None` if no complete response arrives in time.
pub struct ApiSocket {
    pub path: PathBuf,
    pub timeout: Duration,
}

#[derive(Debug)]
pub struct Response {
    pub status: u16,
    /// Whether a manager without a quorum answered from its own copy.
    pub is_stale: bool,
    pub body: Value,
}

/// One version of a config that holds a number. A config that does not exist has zeros.
#[derive(Clone, Copy, Debug, Default)]
pub struct Versioned {
    pub generation: u64,
    pub value: u64,
}

impl ApiSocket {
    pub fn get(&self, path: &str) -> Option<Response> {
        self.request("GET", path, "")
    }

    /// Stores a number in a config. With `generation`, the config must have that generation.
    pub fn write(&self, config: &str, value: u64, generation: Option<u64>) -> Option<Response> {
        let query = generation.map(|generation| format!("?generation={generation}")).unwrap_or_default();
        self.request("PUT", &format!("/v1/configs/{config}{query}"), &json!({"text": value.to_string()}).to_string())
    }

    /// Reads the number in a config. Returns `None` for an error or a stale response.
    pub fn read(&self, config: &str) -> Option<Versioned> {
        let Response { status, body, .. } = self.get(&format!("/v1/configs/{config}")).filter(|response| !response.is_stale)?;
        match status {
            200 => Some(Versioned {
                generation: body["generation"].as_u64().unwrap(),
                value: body["spec"]["text"].as_str().unwrap().parse().unwrap(),
            }),
            404 => Some(Versioned::default()),
            _ => None,
        }
    }

    fn request(&self, method: &str, path: &str, body: &str) -> Option<Response> {
        let mut stream = UnixStream::connect(&self.path).ok()?;
        stream.set_read_timeout(Some(self.timeout)).ok()?;
        let headers = "Host: roost\r\nConnection: close\r\nContent-Type: application/json";
        let request = format!("{method} {path} HTTP/1.1\r\n{headers}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        stream.write_all(request.as_bytes()).ok()?;
        let mut text = String::new();
        stream.read_to_string(&mut text).ok()?;
        let (head, body) = text.split_once("\r\n\r\n")?;
        let has = |header: &str| head.lines().any(|line| line.starts_with(header));
        // JSON has no CRLF, so the lines of a chunked body are sizes and chunks in turn.
        let body: String =
            if has("transfer-encoding: chunked") { body.split("\r\n").skip(1).step_by(2).collect() } else { body.to_owned() };
        let status = head.split(' ').nth(1)?.parse().ok()?;
        Some(Response { status, is_stale: has(STALE_HEADER), body: serde_json::from_str(&body).ok()? })
    }
}
