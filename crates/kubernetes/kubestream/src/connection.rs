//! Presents SPDY streams and WebSocket channels alike, as numbered streams on one connection.

use crate::{
    handshake::{Framing, Protocol},
    spdy::{self, Decoder, Event},
};
use bytes::Bytes;
use futures_util::{SinkExt as _, StreamExt as _, future::BoxFuture, stream::BoxStream};
use std::time::Duration;
use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt as _},
    sync::mpsc,
    time::timeout,
};
use tokio_tungstenite::{
    WebSocketStream,
    tungstenite::{
        Message,
        protocol::{CloseFrame, Role, WebSocketConfig, frame::coding::CloseCode},
    },
};
use tokio_util::io::ReaderStream;

/// The size in which data is read, queued and sent, in bytes.
pub(crate) const CHUNK_BYTES: usize = 32 * 1024;
/// The number of chunks in a queue. A full queue stops its sender.
pub(crate) const QUEUED_CHUNKS: usize = 4;
/// The maximum size of a WebSocket message, in bytes. The Python client sends each write as one message.
const MAX_MESSAGE_BYTES: usize = 8 << 20;
/// The maximum size of unsent WebSocket frames, in bytes. Only a client that pings without reading reaches it.
const MAX_UNSENT_BYTES: usize = 1 << 20;
/// The longest time without a write. While input is blocked, only a write reveals that the connection has ended.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(2);
/// How long a slow client has to read the last output. Closing first could reset the connection and lose that output.
const LINGER: Duration = Duration::from_secs(600);
/// The channel whose messages name a channel that the client has finished, from version 5.
const CLOSE_CHANNEL: u8 = 255;
/// How long the input of a client that has disconnected may take to have its effect.
pub(crate) const INPUT_GRACE: Duration = Duration::from_secs(2);

/// A client's connection after the HTTP upgrade.
pub struct Connection {
    pub(crate) reader: Reader,
    /// Sends what the writers have queued, and ends when the connection fails.
    pub(crate) sending: BoxFuture<'static, ()>,
}

impl Connection {
    pub async fn new(io: impl AsyncRead + AsyncWrite + Send + Unpin + 'static, protocol: Protocol) -> Self {
        let (queue, mut queued) = mpsc::channel(QUEUED_CHUNKS);
        let writer = Writer { queue, protocol };
        if protocol.framing == Framing::Spdy {
            let (from, mut to) = tokio::io::split(io);
            let sending = async move {
                while let Some(message) = next_message(&mut queued, protocol).await {
                    if to.write_all(&message.into_data()).await.is_err() || to.flush().await.is_err() {
                        return;
                    }
                }
            };
            let source = ReaderStream::with_capacity(from, CHUNK_BYTES).map(Result::ok).boxed();
            return Self { reader: Reader::new(source, writer), sending: Box::pin(sending) };
        }
        let config = WebSocketConfig::default()
            .read_buffer_size(CHUNK_BYTES)
            .max_write_buffer_size(MAX_UNSENT_BYTES)
            .max_message_size(Some(MAX_MESSAGE_BYTES))
            .max_frame_size(Some(MAX_MESSAGE_BYTES));
        let (mut to, from) = WebSocketStream::from_raw_socket(io, Role::Server, Some(config)).await.split::<Message>();
        let sending = async move {
            while let Some(message) = next_message(&mut queued, protocol).await {
                let is_last = message.is_close();
                if to.send(message).await.is_err() {
                    return;
                }
                if is_last {
                    return tokio::time::sleep(LINGER).await;
                }
            }
        };
        Self { reader: Reader::new(from.map(|message| message.ok().map(payload)).boxed(), writer), sending: Box::pin(sending) }
    }
}

/// Returns the data of a message. The Python client sends text messages.
fn payload(message: Message) -> Bytes {
    if message.is_binary() || message.is_text() { message.into_data() } else { Bytes::new() }
}

async fn next_message(queued: &mut mpsc::Receiver<Message>, protocol: Protocol) -> Option<Message> {
    match timeout(KEEPALIVE_INTERVAL, queued.recv()).await {
        Ok(message) => message,
        // kubectl gives up after a minute without a pong, and its pings are not read while its input is blocked.
        Err(_) if protocol.framing == Framing::Channels => Some(Message::Pong(Bytes::new())),
        Err(_) => Some(Message::Binary(spdy::keepalive())),
    }
}

/// The receiving half of a connection.
pub(crate) struct Reader {
    /// The client's messages or bytes, with `None` for an error.
    source: BoxStream<'static, Option<Bytes>>,
    decoder: Decoder,
    has_replied: bool,
    pub writer: Writer,
}

impl Reader {
    fn new(source: BoxStream<'static, Option<Bytes>>, writer: Writer) -> Self {
        Self { source, decoder: Decoder::default(), has_replied: false, writer }
    }

    /// Returns the next event and answers pings. Returns `None` if the connection has ended or the client broke the protocol.
    pub async fn next_event(&mut self) -> Option<Event> {
        loop {
            let event = self.decoder.next_event().ok()?;
            match event {
                // Waiting for space would make input depend on output.
                Some(Event::Ping(id)) => drop(self.writer.queue.try_send(Message::Binary(spdy::ping(id)))),
                Some(event) => return Some(event),
                None => {
                    let bytes = self.source.next().await??;
                    match bytes[..] {
                        _ if self.writer.is_spdy() => self.decoder.push(&bytes),
                        [CLOSE_CHANNEL, channel] if self.writer.protocol.version >= 5 => {
                            return Some(Event::Finish(channel.into()));
                        }
                        [channel, _, ..] => return Some(Event::Data(channel.into(), bytes.slice(1..))),
                        _ => {}
                    }
                }
            }
        }
    }

    /// Accepts a SPDY stream. The client discards data that arrives before this.
    pub async fn accept(&mut self, id: u32) {
        let is_first = !std::mem::replace(&mut self.has_replied, true);
        self.writer.enqueue(spdy::reply(id, is_first)).await;
    }
}

/// The sending half of a connection. Writes wait for a slow client, and are discarded once the connection has ended.
#[derive(Clone)]
pub(crate) struct Writer {
    queue: mpsc::Sender<Message>,
    pub protocol: Protocol,
}

impl Writer {
    pub fn is_spdy(&self) -> bool {
        self.protocol.framing != Framing::Channels
    }

    pub async fn write(&self, id: u32, bytes: &[u8]) {
        for chunk in bytes.chunks(CHUNK_BYTES) {
            let frame = if self.is_spdy() { spdy::data(id, chunk) } else { Bytes::from([&[id as u8][..], chunk].concat()) };
            self.enqueue(frame).await;
        }
    }

    /// Ends the server's half of a SPDY stream. A channel ends only with its connection.
    pub async fn finish(&self, id: u32) {
        if self.is_spdy() {
            self.enqueue(spdy::finish(id)).await;
        }
    }

    /// Ends the session, and waits until the client has disconnected. A SPDY client does so when its streams have finished.
    pub async fn close(&self) {
        if !self.is_spdy() {
            let _ = self.queue.send(Message::Close(Some(CloseFrame { code: CloseCode::Normal, reason: "".into() }))).await;
        }
        let _ = timeout(LINGER, self.queue.closed()).await;
    }

    pub async fn enqueue(&self, frame: Bytes) {
        let _ = self.queue.send(Message::Binary(frame)).await;
    }
}

/// Runs a session's `work` until it ends, but for at most `grace` after the connection has ended in either direction.
pub(crate) async fn run_session(
    receiving: impl Future<Output = ()>,
    sending: impl Future<Output = ()>,
    work: impl Future<Output = ()>,
    grace: Duration,
) {
    let disconnected = async move {
        tokio::select! {
            () = receiving => {}
            () = sending => {}
        }
        tokio::time::sleep(grace).await;
    };
    tokio::select! {
        () = disconnected => {}
        () = work => {}
    }
}
