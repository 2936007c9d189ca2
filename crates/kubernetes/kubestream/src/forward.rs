//! Port forwarding. Each forwarded connection has a data stream and an error stream.
//!
//! Clients have no flow control for single streams. As in Kubernetes, a program that stops reading therefore delays the other
//! connections of the same session.

use crate::{
    connection::{CHUNK_BYTES, Connection, INPUT_GRACE, QUEUED_CHUNKS, Reader, Writer, run_session},
    spdy::{self, Event, Headers},
};
use bytes::Bytes;
use futures_util::{StreamExt as _, stream::FuturesUnordered};
use std::collections::BTreeMap;
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    sync::mpsc,
};
use tokio_util::sync::CancellationToken;

/// The maximum number of connections that a session forwards at once. Their channel numbers must fit into a byte.
pub const MAX_CONNECTIONS: usize = 120;

/// One forwarded connection.
struct Tunnel {
    port: u16,
    data: u32,
    error: u32,
    input: mpsc::Receiver<Bytes>,
    /// Cancelled when the client resets the data stream, or when the tunnel has ended.
    ended: CancellationToken,
}

/// The reader's handle on a tunnel.
struct Handle {
    /// Absent once the client has finished sending.
    input: Option<mpsc::Sender<Bytes>>,
    ended: CancellationToken,
}

#[derive(Default)]
struct Tunnels {
    /// The tunnels by their data streams.
    open: BTreeMap<u32, Handle>,
    /// The error streams that have no data stream yet, by request id. Clients open the error stream first.
    unpaired: BTreeMap<String, u32>,
}

/// The decision on a new SPDY stream.
enum Admission {
    Refused,
    Unpaired,
    Paired(Tunnel),
}

impl Tunnels {
    fn add(&mut self, port: u16, data: u32, error: u32) -> Tunnel {
        let ((sender, input), ended) = (mpsc::channel(QUEUED_CHUNKS), CancellationToken::new());
        self.open.insert(data, Handle { input: Some(sender), ended: ended.clone() });
        Tunnel { port, data, error, input, ended }
    }

    fn admit(&mut self, id: u32, headers: &Headers) -> Admission {
        self.open.retain(|_, handle| !handle.ended.is_cancelled());
        let header = |name: &str| headers.get(name).cloned().unwrap_or_default();
        let Ok(port @ 1..) = header("port").parse::<u16>() else { return Admission::Refused };
        match header("streamtype").as_str() {
            "error" if self.open.len() + self.unpaired.len() < MAX_CONNECTIONS => {
                self.unpaired.insert(header("requestid"), id);
                Admission::Unpaired
            }
            "data" => match self.unpaired.remove(&header("requestid")) {
                Some(error) => Admission::Paired(self.add(port, id, error)),
                None => Admission::Refused,
            },
            _ => Admission::Refused,
        }
    }

    async fn deliver(&mut self, event: Event) {
        match event {
            Event::Data(id, bytes) => {
                let Some(Handle { input: Some(input), .. }) = self.open.get(&id) else { return };
                // A slice would keep the client's whole message in memory.
                for chunk in bytes.chunks(CHUNK_BYTES) {
                    let _ = input.send(Bytes::copy_from_slice(chunk)).await;
                }
            }
            Event::Finish(id) => {
                if let Some(handle) = self.open.get_mut(&id) {
                    handle.input = None;
                }
            }
            Event::Reset(id) => {
                self.unpaired.retain(|_, error| *error != id);
                if let Some(handle) = self.open.remove(&id) {
                    handle.ended.cancel();
                }
            }
            Event::Open(..) | Event::Ping(_) => {}
        }
    }
}

/// Forwards connections to the streams that `connect` opens for a port.
///
/// A SPDY client opens connections at any time. A client that uses channels has one connection to each of `ports`.
pub async fn serve<F, S>(connection: Connection, ports: Vec<u16>, connect: impl Fn(u16) -> F)
where
    F: Future<Output = Result<S, String>>,
    S: AsyncRead + AsyncWrite,
{
    let Connection { reader, sending } = connection;
    let writer = reader.writer.clone();
    let (start, mut started) = mpsc::channel::<Tunnel>(1);
    let work = async move {
        let mut running = FuturesUnordered::new();
        loop {
            tokio::select! {
                Some(tunnel) = started.recv(), if running.len() < MAX_CONNECTIONS => {
                    let connecting = connect(tunnel.port);
                    running.push(run_tunnel(tunnel, connecting, writer.clone()));
                }
                Some(()) = running.next() => {}
                else => break,
            }
        }
        writer.close().await;
    };
    let receiving = async move {
        if reader.writer.is_spdy() { receive_streams(reader, start).await } else { receive_channels(reader, ports, start).await }
    };
    run_session(receiving, sending, work, INPUT_GRACE).await;
}

async fn receive_streams(mut reader: Reader, start: mpsc::Sender<Tunnel>) {
    let mut tunnels = Tunnels::default();
    while let Some(event) = reader.next_event().await {
        match event {
            Event::Open(id, headers) => match tunnels.admit(id, &headers) {
                Admission::Refused => reader.writer.enqueue(spdy::refuse(id)).await,
                Admission::Unpaired => reader.accept(id).await,
                Admission::Paired(tunnel) => {
                    reader.accept(id).await;
                    let _ = start.send(tunnel).await;
                }
            },
            other => tunnels.deliver(other).await,
        }
    }
}

async fn receive_channels(mut reader: Reader, ports: Vec<u16>, start: mpsc::Sender<Tunnel>) {
    let mut tunnels = Tunnels::default();
    for (index, port) in (0..MAX_CONNECTIONS as u32).zip(ports) {
        let tunnel = tunnels.add(port, 2 * index, 2 * index + 1);
        // Both channels start with their port.
        reader.writer.write(tunnel.data, &port.to_le_bytes()).await;
        reader.writer.write(tunnel.error, &port.to_le_bytes()).await;
        let _ = start.send(tunnel).await;
    }
    drop(start);
    while let Some(event) = reader.next_event().await {
        tunnels.deliver(event).await;
    }
}

/// Connects and copies in both directions. Only a failure to connect is reported, because kubectl exits after any error.
async fn run_tunnel<S: AsyncRead + AsyncWrite>(
    tunnel: Tunnel,
    connecting: impl Future<Output = Result<S, String>>,
    writer: Writer,
) {
    let Tunnel { port, data, error, input, ended } = tunnel;
    let connected = connecting.await;
    match connected {
        Ok(stream) => {
            let (from, to) = tokio::io::split(stream);
            let output = async {
                if ended.run_until_cancelled(download(from, &writer, data)).await.is_some() {
                    writer.finish(data).await;
                }
                // kubectl closes its local connection only after the error stream has finished.
                writer.finish(error).await;
                if !writer.is_spdy() {
                    ended.cancel();
                }
            };
            tokio::join!(output, ended.run_until_cancelled(upload(input, to)));
        }
        Err(message) => {
            writer.write(error, format!("error forwarding port {port}: {message}").as_bytes()).await;
            writer.finish(data).await;
            writer.finish(error).await;
        }
    }
    ended.cancel();
}

async fn download(mut from: impl AsyncRead + Unpin, writer: &Writer, id: u32) {
    let mut buffer = vec![0; CHUNK_BYTES];
    while let Ok(length @ 1..) = from.read(&mut buffer).await {
        writer.write(id, &buffer[..length]).await;
    }
}

async fn upload(mut input: mpsc::Receiver<Bytes>, mut to: impl AsyncWrite + Unpin) {
    while let Some(bytes) = input.recv().await {
        if to.write_all(&bytes).await.is_err() || to.flush().await.is_err() {
            return;
        }
    }
    let _ = to.shutdown().await;
}
