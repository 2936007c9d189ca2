//! A proxy between a client and etcd that delays, drops and holds messages, and cuts connections.

use crate::etcd::server::{PEER_PORT, Server, TIMEOUT};
use base::supervise::Scope;
use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst},
    },
    time::Duration,
};
use store::etcd::Etcd;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{
        UnixListener, UnixStream,
        unix::{ReadHalf, WriteHalf},
    },
    sync::mpsc,
    time::{sleep, timeout},
};

/// The value that marks a message for a fault.
pub const MARKED: &str = "marked for a fault";
/// The type of the HTTP/2 frames that start and end an answer.
const HEADERS: u8 = 1;

#[derive(Default)]
pub struct Faults {
    /// The remaining number of times that an answer is delayed and then lost with its connection.
    pub cuts: AtomicUsize,
    /// Whether the next marked answer is dropped.
    pub drop_answer: AtomicBool,
    /// Whether the next marked request is passed to [`Proxy::held`].
    pub hold_request: AtomicBool,
    /// The number of connections that are being relayed.
    pub connections: AtomicUsize,
    headers: AtomicUsize,
}

/// A request that etcd has not received, with both sides of its connection.
pub struct Held {
    pub request: Vec<u8>,
    pub client: UnixStream,
    pub server: UnixStream,
}

pub struct Proxy {
    pub faults: Arc<Faults>,
    held: mpsc::UnboundedReceiver<Held>,
}

impl Proxy {
    /// Starts a proxy that runs until the test ends, and returns it with a client that uses it.
    pub async fn start(server: &Server) -> (Self, Etcd) {
        let (path, target) = (server.settings.socket_dir.join("proxy"), server.settings.socket());
        let listener = UnixListener::bind(&path).unwrap();
        let (sender, held) = mpsc::unbounded_channel();
        let proxy = Self { faults: Arc::default(), held };
        let faults = Arc::clone(&proxy.faults);
        Scope::new().job(async move {
            while let Ok((client, _)) = listener.accept().await {
                if let Ok(server) = UnixStream::connect(&target).await {
                    Scope::new().job(relay(client, server, Arc::clone(&faults), sender.clone()));
                }
            }
        });
        (proxy, Etcd::connect(&path, PEER_PORT).await.unwrap())
    }

    pub async fn held(&mut self) -> Held {
        timeout(TIMEOUT, self.held.recv()).await.unwrap().unwrap()
    }
}

fn take_if_marked(fault: &AtomicBool, bytes: &[u8]) -> bool {
    fault.load(SeqCst) && bytes.windows(MARKED.len()).any(|part| part == MARKED.as_bytes()) && fault.swap(false, SeqCst)
}

async fn relay(mut client: UnixStream, mut server: UnixStream, faults: Arc<Faults>, held: mpsc::UnboundedSender<Held>) {
    let (from_client, to_client) = client.split();
    let (from_server, to_server) = server.split();
    faults.connections.fetch_add(1, SeqCst);
    let request = tokio::select! {
        request = relay_requests(from_client, to_server, &faults) => request.ok(),
        _ = relay_answers(from_server, to_client, &faults) => None,
    };
    faults.connections.fetch_sub(1, SeqCst);
    if let Some(request) = request {
        let _ = held.send(Held { request, client, server });
    }
}

/// Relays requests until there is one to hold, and returns that one.
async fn relay_requests(mut from: ReadHalf<'_>, mut to: WriteHalf<'_>, faults: &Faults) -> io::Result<Vec<u8>> {
    let mut buffer: Vec<u8> = Vec::with_capacity(64 << 10);
    while from.read_buf(&mut buffer).await? > 0 {
        if take_if_marked(&faults.hold_request, &buffer) {
            // The frame that ends the request may arrive separately.
            let _ = timeout(Duration::from_millis(20), from.read_buf(&mut buffer)).await;
            return Ok(buffer);
        }
        to.write_all(&buffer).await?;
        buffer.clear();
    }
    Err(io::ErrorKind::UnexpectedEof.into())
}

async fn relay_answers(mut from: ReadHalf<'_>, mut to: WriteHalf<'_>, faults: &Faults) -> io::Result<()> {
    loop {
        let mut frame = vec![0u8; 9];
        from.read_exact(&mut frame).await?;
        let length = u32::from_be_bytes([0, frame[0], frame[1], frame[2]]) as usize;
        frame.resize(9 + length, 0);
        from.read_exact(&mut frame[9..]).await?;
        if frame[3] == HEADERS && faults.cuts.load(SeqCst) > 0 {
            sleep(Duration::from_millis(1)).await;
            if faults.headers.fetch_add(1, SeqCst) % 11 == 8 {
                faults.cuts.store(faults.cuts.load(SeqCst).saturating_sub(1), SeqCst);
                return Ok(());
            }
        }
        if !take_if_marked(&faults.drop_answer, &frame) {
            to.write_all(&frame).await?;
        }
    }
}
