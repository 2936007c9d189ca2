//! Uploads a file as a request body, with a stall timeout instead of a total timeout.

use super::failure::{Attempt, Failure};
use crate::error::{Error, io_error};
use bytes::Bytes;
use futures_util::{Stream, stream};
use reqwest::{RequestBuilder, Response, header::CONTENT_LENGTH};
use std::{
    fs::File,
    io::{self, Read as _},
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

/// The number of bytes read from the file at a time.
const CHUNK_BYTES: usize = 64 << 10;
/// How often progress is checked and reported.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// The number of bytes that socket buffers are assumed to hold, at most, after the last chunk was read.
const BUFFERED_MAX: u64 = 8 << 20;
/// The lowest rate at which socket buffers are expected to drain, in bytes per second.
const DRAIN_RATE: u64 = 32 << 10;
/// The lowest rate at which a registry is expected to verify and store a blob, in bytes per second.
const STORE_RATE: u64 = 10 << 20;

/// A file to be uploaded.
pub struct Upload<'a> {
    pub path: &'a Path,
    /// The file's size in bytes.
    pub size: u64,
    /// How long the upload may go without progress.
    pub stall: Duration,
    /// Called regularly with the number of bytes sent. It cancels the upload by returning false.
    pub report: &'a dyn Fn(u64) -> bool,
}

impl Upload<'_> {
    /// Sends the request with the whole file as its body. The outer error means that the upload stalled or was cancelled.
    pub(super) async fn send(&self, request: RequestBuilder, peer: &str) -> Attempt<reqwest::Result<Response>> {
        let sent = Arc::new(AtomicU64::new(0));
        let file = File::open(self.path).map_err(io_error("open", self.path))?;
        let response =
            request.header(CONTENT_LENGTH, self.size).body(reqwest::Body::wrap_stream(chunks(file, Arc::clone(&sent)))).send();
        tokio::pin!(response);
        let (mut known, mut since) = (0, base::env::instant());
        loop {
            let outcome = tokio::time::timeout(CHECK_INTERVAL, &mut response).await;
            let now = sent.load(Ordering::Relaxed);
            let goes_on = (self.report)(now);
            if let Ok(response) = outcome {
                return Ok(response);
            }
            if !goes_on {
                return Err(Error::Remote("an upload was given up because another one failed".to_owned()).into());
            }
            if now != known {
                (known, since) = (now, base::env::instant());
            }
            let limit = self.idle_limit(now);
            if since.elapsed() > limit {
                return Err(Failure::no_response(format!("an upload to {peer} made no progress for {} s", limit.as_secs())));
            }
        }
    }

    /// Returns how long the upload may go without progress. After the last byte the limit grows, because draining buffers and the
    /// registry's processing cannot be observed.
    fn idle_limit(&self, sent: u64) -> Duration {
        match sent < self.size {
            true => self.stall,
            false => self.stall + Duration::from_secs(self.size.min(BUFFERED_MAX) / DRAIN_RATE + self.size / STORE_RATE),
        }
    }
}

/// Streams the file in chunks. `sent` counts the bytes handed to the connection.
fn chunks(mut file: File, sent: Arc<AtomicU64>) -> impl Stream<Item = io::Result<Bytes>> + Send + 'static {
    stream::iter(std::iter::from_fn(move || {
        let mut piece = vec![0; CHUNK_BYTES];
        let read = file.read(&mut piece).map(|length| {
            piece.truncate(length);
            sent.fetch_add(length as u64, Ordering::Relaxed);
            Some(Bytes::from(piece)).filter(|piece| !piece.is_empty())
        });
        read.transpose()
    }))
}
