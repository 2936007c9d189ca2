//! A bidirectional message channel over a byte stream, with one line of JSON per message.

use futures_util::StreamExt as _;
use model::{Error, Result};
use serde::{Serialize, de::DeserializeOwned};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio_util::codec::{FramedRead, LinesCodec};

/// The maximum length of a line in bytes. One message may hold a cluster's whole store.
const LINE_MAX: usize = 1 << 30;

/// The receiving half.
pub struct Incoming(FramedRead<Box<dyn AsyncRead + Send + Unpin>, LinesCodec>);

/// The sending half.
pub struct Outgoing(Box<dyn AsyncWrite + Send + Unpin>);

/// Splits a byte stream into the receiving and sending halves of a channel.
pub fn split(stream: impl AsyncRead + AsyncWrite + Send + 'static) -> (Incoming, Outgoing) {
    let (from, to) = tokio::io::split(stream);
    (Incoming(FramedRead::new(Box::new(from), LinesCodec::new_with_max_length(LINE_MAX))), Outgoing(Box::new(to)))
}

fn broken<E>(_: E) -> Error {
    Error::unreachable("the connection broke off")
}

impl Incoming {
    /// Receives the next message. The end of the stream is an error. Cancel safe.
    pub async fn receive<T: DeserializeOwned>(&mut self) -> Result<T> {
        let line = self.0.next().await.ok_or_else(|| broken(()))?.map_err(broken)?;
        model::json::from_str(&line)
            .map_err(|_| Error::failed("a message is not understood: do all servers run the same version?"))
    }
}

impl Outgoing {
    pub async fn send(&mut self, value: &(impl Serialize + Sync)) -> Result<()> {
        let line = serde_json::to_string(value).map_err(|error| Error::failed(error.to_string()))? + "\n";
        self.0.write_all(line.as_bytes()).await.map_err(broken)?;
        self.0.flush().await.map_err(broken)
    }

    /// Shuts down the sending half, so that the peer sees the end of the stream.
    pub async fn close(&mut self) {
        let _ = self.0.shutdown().await;
    }
}
