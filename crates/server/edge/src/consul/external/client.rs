//! A minimal HTTP client for an external Consul agent.

use super::credentials::Tls;
use http::HeaderValue;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::{Request, body::Bytes, client::conn::http1::handshake};
use hyper_util::rt::TokioIo;
use serde::{Serialize, de::DeserializeOwned};
use std::time::Duration;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
    time::timeout,
};

/// The timeout for one request, including the connection.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum size of a response body in bytes.
const MAX_RESPONSE_BYTES: usize = 64 << 20;

/// The HTTP status and body of a response, or the error that prevented it.
type ResponseResult = Result<(u16, Bytes), Box<dyn std::error::Error + Send + Sync>>;

/// A client for one external Consul agent.
pub struct ConsulClient<'a> {
    /// The agent's host and port.
    pub address: &'a str,
    /// The ACL token to send with each request.
    pub token: Option<HeaderValue>,
    /// The TLS settings, or `None` for plain HTTP.
    pub tls: Option<Tls>,
}

impl ConsulClient<'_> {
    /// Sends a `GET` request and parses the JSON response.
    pub async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, String> {
        let answer = self.request("GET", path, Bytes::new()).await?;
        serde_json::from_slice(&answer)
            .map_err(|error| format!("{} does not answer /{path} as Consul does: {error}", self.address))
    }

    /// Sends a `PUT` request with a JSON body, and discards the response.
    pub async fn put(&self, path: &str, body: &impl Serialize) -> Result<(), String> {
        let body = serde_json::to_vec(body).map_err(|error| error.to_string())?;
        self.request("PUT", path, body.into()).await.map(drop)
    }

    async fn request(&self, method: &str, path: &str, body: Bytes) -> Result<Bytes, String> {
        let failed = |error: &dyn std::fmt::Display| format!("{} does not answer: {error}", self.address);
        match timeout(REQUEST_TIMEOUT, self.exchange(method, path, body)).await {
            Ok(Ok((200..300, answer))) => Ok(answer),
            Ok(Ok((status, answer))) => {
                Err(format!("{} refuses /{path} with {status}: {}", self.address, String::from_utf8_lossy(&answer).trim()))
            }
            Ok(Err(error)) => Err(failed(&error)),
            Err(late) => Err(failed(&late)),
        }
    }

    async fn exchange(&self, method: &str, path: &str, body: Bytes) -> ResponseResult {
        let mut request =
            Request::builder().method(method).uri(format!("/{path}")).header("Host", self.address).body(Full::new(body))?;
        if let Some(token) = &self.token {
            request.headers_mut().insert("x-consul-token", token.clone());
        }
        let stream = TcpStream::connect(self.address).await?;
        stream.set_nodelay(true)?;
        match &self.tls {
            Some((connector, name)) => Self::send(connector.connect(name.clone(), stream).await?, request).await,
            None => Self::send(stream, request).await,
        }
    }

    async fn send(stream: impl AsyncRead + AsyncWrite + Send + Unpin, request: Request<Full<Bytes>>) -> ResponseResult {
        let (mut sender, connection) = handshake(TokioIo::new(stream)).await?;
        let answer = async move {
            let response = sender.send_request(request).await?;
            let status = response.status().as_u16();
            Ok((status, Limited::new(response.into_body(), MAX_RESPONSE_BYTES).collect().await?.to_bytes()))
        };
        // The connection closes once the response has been read, because the only sender is dropped.
        futures_util::future::join(answer, connection).await.0
    }
}
