//! The remote command protocol of `exec` and `attach`, in versions 1 to 5.

use crate::{
    connection::{CHUNK_BYTES, Connection, INPUT_GRACE, QUEUED_CHUNKS, Reader, Writer, run_session},
    spdy::{self, Event},
};
use bytes::Bytes;
use serde::Deserialize;
use serde_json::json;
use std::time::Duration;
use tokio::{
    sync::{mpsc, oneshot},
    time::timeout,
};

/// The `streamtype` headers of SPDY, in the order of the WebSocket channels.
const STREAM_TYPES: [&str; 5] = ["stdin", "stdout", "stderr", "error", "resize"];
const STDIN: usize = 0;
const STDOUT: usize = 1;
const STDERR: usize = 2;
const ERROR: usize = 3;
const RESIZE: usize = 4;
/// How long a client has to open its streams, as in Kubernetes.
const OPEN_TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum length of the JSON of a terminal's size, in bytes. Clients send about 30.
const MAX_SIZE_BYTES: usize = 256;

/// The id of each open stream, in the order of [`STREAM_TYPES`].
type StreamIds = [Option<u32>; 5];

/// The streams that a request asks for.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    pub stdin: bool,
    pub stdout: bool,
    pub stderr: bool,
    /// Whether the command has a terminal. There is then no stream for standard error.
    pub tty: bool,
}

/// The size of a terminal, in characters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
pub struct Size {
    #[serde(alias = "Width")]
    pub width: u16,
    #[serde(alias = "Height")]
    pub height: u16,
}

/// What a client sends to its command.
#[derive(Debug, PartialEq, Eq)]
pub enum Input {
    /// From 1 byte to 32 KiB of standard input.
    Data(Bytes),
    /// The end of standard input.
    End,
    Resize(Size),
}

/// Sends a command's output. Output that the client did not ask for is discarded.
pub struct Output {
    writer: Writer,
    ids: StreamIds,
}

impl Output {
    pub async fn stdout(&self, bytes: &[u8]) {
        self.write(STDOUT, bytes).await;
    }

    pub async fn stderr(&self, bytes: &[u8]) {
        self.write(STDERR, bytes).await;
    }

    async fn write(&self, stream: usize, bytes: &[u8]) {
        if let Some(id) = self.ids[stream] {
            self.writer.write(id, bytes).await;
        }
    }

    async fn finish(&self, result: Result<i32, String>) {
        self.write(ERROR, status(result, self.writer.protocol.version).as_bytes()).await;
        for stream in [STDOUT, STDERR, ERROR] {
            if let Some(id) = self.ids[stream] {
                self.writer.finish(id).await;
            }
        }
        self.writer.close().await;
    }
}

/// Serves one command. `run` is called when the client has opened its streams, and returns an exit code or a message. If the
/// client disconnects, the input closes and the future of `run` is dropped soon afterwards.
pub async fn serve<F>(connection: Connection, options: Options, run: impl FnOnce(mpsc::Receiver<Input>, Output) -> F)
where
    F: Future<Output = Result<i32, String>>,
{
    let Connection { reader, sending } = connection;
    let writer = reader.writer.clone();
    let (input, inputs) = mpsc::channel(QUEUED_CHUNKS);
    let (ready, opened) = oneshot::channel::<StreamIds>();
    let work = async move {
        let Ok(Ok(ids)) = timeout(OPEN_TIMEOUT, opened).await else { return };
        if !writer.is_spdy() {
            // An empty message on the first output channel tells the client that the session has started.
            let first = ids[STDOUT].or(ids[STDERR]).unwrap_or(ERROR as u32);
            writer.enqueue(Bytes::from(vec![first as u8])).await;
        }
        let result = run(inputs, Output { writer: writer.clone(), ids }).await;
        let output = Output { writer, ids };
        output.finish(result).await;
    };
    let grace = if options.stdin && !options.tty { INPUT_GRACE } else { Duration::ZERO };
    run_session(receive(reader, options, ready, input), sending, work, grace).await;
}

/// Accepts the client's streams, sends their ids to `ready`, and passes on input until the client disconnects.
async fn receive(mut reader: Reader, options: Options, ready: oneshot::Sender<StreamIds>, input: mpsc::Sender<Input>) {
    let is_spdy = reader.writer.is_spdy();
    let resizes = options.tty && (!is_spdy || reader.writer.protocol.version >= 3);
    let wanted = [options.stdin, options.stdout, options.stderr && !options.tty, true, resizes];
    let mut ids: StreamIds = std::array::from_fn(|stream| (!is_spdy && wanted[stream]).then_some(stream as u32));
    let (mut ready, mut partial_size) = (Some(ready), Vec::new());
    loop {
        if ids.map(|id| id.is_some()) == wanted
            && let Some(ready) = ready.take()
        {
            let _ = ready.send(ids);
        }
        let Some(event) = reader.next_event().await else { return };
        match event {
            Event::Open(id, headers) => {
                let stream =
                    headers.get("streamtype").and_then(|name| STREAM_TYPES.iter().position(|known| *known == name.as_str()));
                let expected = stream.filter(|stream| wanted[*stream] && ids[*stream].is_none());
                if let Some(stream) = expected {
                    ids[stream] = Some(id);
                    reader.accept(id).await;
                } else {
                    reader.writer.enqueue(spdy::refuse(id)).await;
                }
            }
            Event::Data(id, bytes) if ids[STDIN] == Some(id) => {
                for chunk in bytes.chunks(CHUNK_BYTES) {
                    let _ = input.send(Input::Data(Bytes::copy_from_slice(chunk))).await;
                }
            }
            Event::Data(id, bytes) if ids[RESIZE] == Some(id) => {
                if let Some(size) = last_size(&mut partial_size, &bytes) {
                    let _ = input.send(Input::Resize(size)).await;
                }
            }
            Event::Finish(id) if ids[STDIN] == Some(id) => drop(input.send(Input::End).await),
            _ => {}
        }
    }
}

/// Returns the last size that `bytes` complete. Sizes are flat JSON objects, and `partial` keeps the start of the next one.
fn last_size(partial: &mut Vec<u8>, bytes: &[u8]) -> Option<Size> {
    let mut last = None;
    for piece in bytes.split_inclusive(|byte| *byte == b'}') {
        let room = MAX_SIZE_BYTES - partial.len();
        partial.extend(piece.iter().take(room));
        if piece.ends_with(b"}") {
            last = serde_json::from_slice::<Size>(partial).ok().or(last);
            partial.clear();
        }
    }
    last
}

/// Returns the content of the error stream: a `Status` object from version 4, and before that only a failure's message.
fn status(result: Result<i32, String>, version: usize) -> String {
    let status = match result {
        Ok(0) => json!({"metadata": {}, "status": "Success"}),
        Ok(code) => json!({
            "metadata": {}, "status": "Failure", "reason": "NonZeroExitCode",
            "message": format!("command terminated with non-zero exit code: {code}"),
            "details": {"causes": [{"reason": "ExitCode", "message": code.to_string()}]},
        }),
        Err(message) => json!({"metadata": {}, "status": "Failure", "reason": "InternalError", "code": 500, "message": message}),
    };
    if version >= 4 { status.to_string() } else { status["message"].as_str().unwrap_or_default().to_owned() }
}
