//! Drives a [`treesync`] session between two agents. The manager relays the frames, so the servers need not reach each other.

use api::{Bytes, Error, Name, Result, cluster::transfer::TransferProgress};
use std::{io, time::Duration};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader, BufWriter, ReadHalf, WriteHalf};
use treesync::frame::{self, HEADER_BYTES, Signal};
use wire::client::Upgraded;

/// The size of the read and write buffers, in bytes.
const BUFFER: usize = 64 << 10;
/// A sync round (one incremental copy) shorter than this ends the pre-copy phase, because little is left for the last round.
const SHORT_ROUND: Duration = Duration::from_millis(300);
/// The maximum number of sync rounds (incremental copies) before the final one.
const ROUNDS_MAX: u32 = 8;
/// After a pause, a bandwidth-limited stream may send at most this much time's worth of data in one burst.
const BURST: Duration = Duration::from_millis(100);

/// The connection to one agent.
pub struct Side {
    from: Incoming,
    to: Outgoing,
}

impl Side {
    pub fn new(server: &Name, stream: Upgraded) -> Self {
        let (from, to) = tokio::io::split(stream);
        Self {
            from: Incoming { server: server.clone(), stream: BufReader::with_capacity(BUFFER, from) },
            to: Outgoing { server: server.clone(), stream: BufWriter::with_capacity(BUFFER, to) },
        }
    }
}

/// A relayed sync session. A broken connection gives an error of the kind `Unreachable`, after which a new session can resume.
pub struct Relay<F> {
    source: Side,
    target: Side,
    progress: TransferProgress,
    report: F,
}

impl<F: FnMut(TransferProgress)> Relay<F> {
    /// Opens a sync session by forwarding the target's list of existing files to the source.
    pub async fn open(mut source: Side, mut target: Side, report: F) -> Result<Self> {
        forward_frames(&mut target.from, &mut source.to, None, |_, _| {}).await?;
        Ok(Self { source, target, progress: TransferProgress::default(), report })
    }

    /// Runs incremental copies (rounds) while the files are still in use, for as long as the rounds get shorter.
    pub async fn converge(&mut self, bandwidth: Option<Bytes>) -> Result<()> {
        let mut before = Duration::MAX;
        for _ in 0..ROUNDS_MAX {
            let began = base::env::timer();
            self.round(false, bandwidth).await?;
            let took = began.elapsed();
            if took < SHORT_ROUND || took > before / 4 * 3 {
                break;
            }
            before = took;
        }
        Ok(())
    }

    /// Runs the final incremental copy, and waits until the target has written it to disk.
    pub async fn finish(mut self) -> Result<()> {
        self.round(true, None).await
    }

    /// Runs one incremental copy, and waits until the target has written it to disk.
    pub async fn round(&mut self, last: bool, bandwidth: Option<Bytes>) -> Result<()> {
        let Self { source, target, progress, report } = self;
        (progress.round, progress.done) = (progress.round + 1, Bytes(0));
        let mut order = Vec::new();
        Signal::Round { last }.write(&mut order).map_err(|error| Error::failed(error.to_string()))?;
        source.to.write(&order, true).await?;
        let sent = forward_frames(&mut source.from, &mut target.to, bandwidth, |length, signal| {
            progress.sent.0 += length;
            if let Some(Signal::Progress { done, total }) = signal {
                (progress.done, progress.total) = (Bytes(*done), Bytes(*total));
            }
            report(*progress);
        });
        // Read from the target concurrently, because it responds early when it fails.
        match tokio::try_join!(target.from.next(), sent)? {
            ((_, signal), ()) if signal == Some(Signal::End { last }) => Ok(()),
            _ => Err(Error::failed(format!("server {} did not acknowledge the files", target.from.server))),
        }
    }
}

/// Forwards frames up to the end of the receiver's file list or of one incremental copy, at no more than `limit` bytes per
/// second.
async fn forward_frames(
    from: &mut Incoming,
    to: &mut Outgoing,
    limit: Option<Bytes>,
    mut on_frame: impl FnMut(u64, Option<&Signal>),
) -> Result<()> {
    let mut due = base::env::timer();
    loop {
        let (frame, signal) = from.next().await?;
        to.write(&frame, signal.is_some()).await?;
        on_frame(frame.len() as u64, signal.as_ref());
        if matches!(signal, Some(Signal::End { .. })) {
            return Ok(());
        }
        if let Some(Bytes(limit)) = limit {
            due = due.max(base::env::timer() - BURST) + Duration::from_nanos(frame.len() as u64 * 1_000_000_000 / limit.max(1));
            tokio::time::sleep_until(due).await;
        }
    }
}

struct Incoming {
    server: Name,
    stream: BufReader<ReadHalf<Upgraded>>,
}

impl Incoming {
    /// Reads the next frame, and decodes it if it is a control message ([`Signal`]).
    async fn next(&mut self) -> Result<(Vec<u8>, Option<Signal>)> {
        match self.read().await.map_err(|error| connection_error(&self.server, &error))? {
            (_, Some(Signal::Failed(why))) => {
                Err(Error::failed(api::error::sanitise_message(format!("on {}: {why}", self.server))))
            }
            frame => Ok(frame),
        }
    }

    async fn read(&mut self) -> io::Result<(Vec<u8>, Option<Signal>)> {
        let mut head = [0; HEADER_BYTES];
        self.stream.read_exact(&mut head).await?;
        let mut frame = vec![0; HEADER_BYTES + frame::payload_length(head)?];
        frame[..HEADER_BYTES].copy_from_slice(&head);
        self.stream.read_exact(&mut frame[HEADER_BYTES..]).await?;
        let signal = Signal::from_frame(head, &frame[HEADER_BYTES..])?;
        Ok((frame, signal))
    }
}

struct Outgoing {
    server: Name,
    stream: BufWriter<WriteHalf<Upgraded>>,
}

impl Outgoing {
    async fn write(&mut self, frame: &[u8], flush: bool) -> Result<()> {
        let broken = |error| connection_error(&self.server, &error);
        self.stream.write_all(frame).await.map_err(broken)?;
        if flush { self.stream.flush().await.map_err(broken) } else { Ok(()) }
    }
}

fn connection_error(server: &Name, error: &io::Error) -> Error {
    Error::unreachable(format!("the connection to server {server} broke")).detail(error.to_string())
}
