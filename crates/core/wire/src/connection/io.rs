//! Byte streams: connecting with timeouts, closing without a reset, and the stream that follows an HTTP upgrade.

use crate::{
    connection::tls::{Remote, explain_io},
    transport,
};
use hyper_util::rt::TokioIo;
use model::{Error, Result};
use std::{
    any::Any,
    io,
    net::SocketAddr,
    path::Path,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, ReadBuf},
    time::timeout,
};

pub(crate) use crate::transport::{Connection, Stream};

/// Longest wait for a connection to be accepted.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// The delay between attempts to connect to a socket that refuses connections. A restarting manager is back in less than a
/// second.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);
/// The timeout for a TLS handshake, on both the client and the server.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long the peer's remaining data is read and discarded after the last write, up to [`LINGER_BYTES`]. Closing a socket with
/// unread bytes resets it, and the peer could then lose the response that explains the error.
const LINGER_TIME: Duration = Duration::from_secs(2);
const LINGER_BYTES: usize = 512 * 1024 * 1024;
/// The buffer size for each direction when copying between two streams.
pub(crate) const COPY_BUFFER: usize = 64 * 1024;

/// The stream after an HTTP upgrade, on either side. Ends when the peer shuts its half down.
pub struct Upgraded {
    io: TokioIo<hyper::upgrade::Upgraded>,
    /// A guard that must live as long as the stream. On the server, it is the connection's permit.
    _guard: Option<Arc<dyn Any + Send + Sync>>,
}

impl Upgraded {
    pub(crate) fn new(io: hyper::upgrade::Upgraded, guard: Option<Arc<dyn Any + Send + Sync>>) -> Self {
        Self { io: TokioIo::new(io), _guard: guard }
    }

    /// Copies bytes in both directions between this stream and another, until both have ended.
    pub async fn splice(self, other: impl AsyncRead + AsyncWrite + Send + Unpin) {
        copy_duplex(self, other).await;
    }
}

impl AsyncRead for Upgraded {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_read(cx, buf)
    }
}

impl AsyncWrite for Upgraded {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, buf)
    }
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }
    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}

/// Copies bytes in both directions until both streams have ended. The end of one stream closes only that direction.
pub(crate) async fn copy_duplex(mut a: impl Stream, mut b: impl Stream) {
    if let Err(error) = tokio::io::copy_bidirectional_with_sizes(&mut a, &mut b, COPY_BUFFER, COPY_BUFFER).await {
        tracing::debug!(%error, "relayed stream broke off");
    }
}

/// Connects to a local Unix socket, within [`CONNECT_TIMEOUT`].
pub(crate) async fn connect_unix(path: &Path) -> Result<Connection> {
    let shown = path.display();
    match timeout(CONNECT_TIMEOUT, connect_unix_with_retries(path)).await {
        Ok(Ok(stream)) => Ok(stream),
        Ok(Err(e)) if e.kind() == io::ErrorKind::PermissionDenied => {
            Err(Error::not_allowed(format!("only root may use {shown}")).hint("run it as root"))
        }
        Ok(Err(e)) if matches!(e.kind(), io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused) => {
            Err(Error::unreachable(format!("roost is not running here: nothing listens on {shown}"))
                .hint("start it: roost up -d"))
        }
        Ok(Err(e)) => Err(Error::unreachable(format!("cannot connect to {shown}: {e}"))),
        Err(_) => Err(Error::unreachable(format!("{shown} accepted no connection within {} s", CONNECT_TIMEOUT.as_secs()))),
    }
}

/// Connects to a Unix socket, and retries while it refuses connections, because its process may be restarting.
async fn connect_unix_with_retries(path: &Path) -> io::Result<Connection> {
    let began = base::env::timer();
    let mut was_there = false;
    loop {
        match transport::connect_unix(path).await {
            Err(e) if e.kind() == io::ErrorKind::ConnectionRefused => was_there = true,
            // A restarting process removes the socket and creates it again.
            Err(e) if was_there && e.kind() == io::ErrorKind::NotFound => {}
            other => return other,
        }
        if began.elapsed() + 2 * RETRY_INTERVAL > CONNECT_TIMEOUT {
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Opens a TCP connection, and retries refused connections for `retry_for`.
async fn dial(address: SocketAddr, retry_for: Duration) -> io::Result<Connection> {
    let began = base::env::timer();
    loop {
        match transport::connect_monitored(address).await {
            Err(e) if e.kind() == io::ErrorKind::ConnectionRefused && began.elapsed() < retry_for => {
                tokio::time::sleep(RETRY_INTERVAL).await
            }
            other => return other,
        }
    }
}

async fn connect_tcp(address: SocketAddr, retry_for: Duration) -> Result<Connection> {
    match timeout(CONNECT_TIMEOUT, dial(address, retry_for)).await {
        Ok(Ok(stream)) => Ok(stream),
        Ok(Err(e)) if e.kind() == io::ErrorKind::ConnectionRefused => {
            Err(Error::unreachable(format!("server at {address} refuses connections")).hint("is roost running there?"))
        }
        Ok(Err(e)) => Err(Error::unreachable(format!("cannot connect to the server at {address}: {e}"))),
        Err(_) => Err(Error::unreachable(format!("server at {address} does not answer within {} s", CONNECT_TIMEOUT.as_secs()))
            .hint("is it up, and does a firewall let this port through?")),
    }
}

/// Opens a TLS connection, and verifies that the peer is a server of the cluster.
pub(crate) async fn connect_tls(remote: &Remote) -> Result<tokio_rustls::client::TlsStream<Connection>> {
    remote.check_not_expired()?;
    handshake(remote, connect_tcp(remote.address, remote.retry_for).await?).await
}

/// Performs the client's TLS handshake on a stream that is connected to the server.
pub(crate) async fn handshake<S: Stream>(remote: &Remote, stream: S) -> Result<tokio_rustls::client::TlsStream<S>> {
    let address = remote.address;
    let name = rustls_pki_types::ServerName::from(address.ip());
    let connector = tokio_rustls::TlsConnector::from(Arc::clone(&remote.config));
    match timeout(HANDSHAKE_TIMEOUT, connector.connect(name, stream)).await {
        Ok(Ok(stream)) => Ok(stream),
        Ok(Err(e)) => Err(explain_io(&e, remote)
            .unwrap_or_else(|| Error::unreachable(format!("server at {address} broke off the TLS handshake: {e}")))),
        Err(_) => Err(Error::unreachable(format!(
            "server at {address} did not finish the TLS handshake within {} s",
            HANDSHAKE_TIMEOUT.as_secs()
        ))),
    }
}

/// Shuts down the write half, then discards input until the peer closes its own, for at most [`LINGER_TIME`].
pub(crate) async fn linger(mut stream: impl Stream) {
    let drain = async {
        stream.shutdown().await?;
        let mut buffer = vec![0; COPY_BUFFER];
        let mut left = LINGER_BYTES;
        loop {
            match stream.read(&mut buffer).await? {
                0 => return io::Result::Ok(()),
                n => left = left.checked_sub(n).ok_or(io::ErrorKind::FileTooLarge)?,
            }
        }
    };
    if let Ok(Err(error)) = timeout(LINGER_TIME, drain).await {
        tracing::debug!(%error, "connection did not end well");
    }
}
