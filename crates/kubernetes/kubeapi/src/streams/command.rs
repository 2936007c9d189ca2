//! `exec` and `attach`: translates between the remote command protocol and the frames of [`api::stream`].

use super::upgrade;
use crate::Call;
use api::{
    Error, Name,
    stream::{AttachRequest, ExecRequest, FrameKind},
};
use axum::{http::request::Parts, response::Response};
use kubeobject::failure::{Failure, Result};
use kubestream::{
    command::{self, Input, Options, Output},
    handshake::Purpose,
};
use service::{kubernetes::manifests::failure, workloads::instances::Entry};
use std::time::Duration;
use tokio::{
    io::{ReadHalf, WriteHalf},
    sync::mpsc::Receiver,
};
use wire::{
    Upgraded,
    framing::frames::{FrameReader, write_frame},
};

/// How long the start waits for the terminal's size, which some programs read only once.
const SIZE_TIMEOUT: Duration = Duration::from_millis(250);
/// The columns and rows of a terminal whose client has sent no size.
const DEFAULT_SIZE: (u16, u16) = (80, 24);

struct Session {
    entry: Entry,
    container: Name,
    /// The program and its arguments, or `None` to attach.
    command: Option<Vec<String>>,
    options: Options,
}

pub(super) fn serve(call: &Call, parts: Parts, entry: Entry, container: Name) -> Result<Response> {
    let options =
        Options { stdin: call.flag("stdin"), stdout: call.flag("stdout"), stderr: call.flag("stderr"), tty: call.flag("tty") };
    if !(options.stdin || options.stdout || options.stderr) {
        return Err(Failure::bad_request("you must specify at least one of stdin, stdout and stderr"));
    }
    let words: Vec<String> = call.query.iter().filter(|(key, _)| key == "command").map(|(_, word)| word.clone()).collect();
    let is_exec = call.target.subresource.as_deref() == Some("exec");
    if is_exec && words.is_empty() {
        return Err(Failure::bad_request("you must specify a command"));
    }
    let accepted = upgrade::negotiate(&parts, Purpose::Command)?;
    let session = Session { entry, container, command: is_exec.then_some(words), options };
    let run = move |inputs: Receiver<Input>, output: Output| async move {
        Box::pin(session.run(inputs, output)).await.map_err(|error| failure(error).message)
    };
    upgrade::start(call, parts, accepted, move |connection| command::serve(connection, options, run))
}

impl Session {
    /// Relays between the client and the agent, and returns the exit code.
    async fn run(self, mut inputs: Receiver<Input>, output: Output) -> api::Result<i32> {
        let Self { entry, container, command, options } = self;
        let first = if options.tty { tokio::time::timeout(SIZE_TIMEOUT, inputs.recv()).await.ok().flatten() } else { None };
        let size = if let Some(Input::Resize(size)) = &first { (size.width, size.height) } else { DEFAULT_SIZE };
        let is_exec = command.is_some();
        let stream = match command {
            Some(words) => {
                let terminal = options.tty.then_some(size);
                entry.exec(&ExecRequest { terminal, stdin: options.stdin, ..ExecRequest::new(container, words) }).await?
            }
            None => entry.attach(&AttachRequest { container: Some(container), whole: false }).await?,
        };
        let (from, mut to) = tokio::io::split(stream);
        let relay_input = async move {
            if let Some(input) = first {
                send(&mut to, input).await;
            }
            while let Some(input) = inputs.recv().await {
                send(&mut to, input).await;
            }
            // Before version 5, a WebSocket client can end its input only by disconnecting.
            if is_exec {
                send(&mut to, Input::End).await;
            }
            std::future::pending::<api::Result<i32>>().await
        };
        let code = tokio::select! {
            code = relay_output(from, output) => code?,
            code = relay_input => code?,
        };
        // kubectl treats any failure of `attach` as a failure to attach, and reads the exit code from the pod.
        Ok(if is_exec { code } else { 0 })
    }
}

/// Sends input to the agent. A failure is ignored, because the exit code may still be readable.
async fn send(to: &mut WriteHalf<Upgraded>, input: Input) {
    let _ = match input {
        Input::Data(bytes) => write_frame(to, FrameKind::Stdin, &bytes).await,
        Input::End => write_frame(to, FrameKind::Stdin, &[]).await,
        Input::Resize(size) => {
            write_frame(to, FrameKind::Resize, &[size.width.to_be_bytes(), size.height.to_be_bytes()].concat()).await
        }
    };
}

async fn relay_output(from: ReadHalf<Upgraded>, output: Output) -> api::Result<i32> {
    let broken = || Error::unreachable("the server's stream ended without an exit code");
    let mut frames = FrameReader::new(from);
    while let Some((kind, bytes)) = frames.next().await? {
        match kind {
            FrameKind::Stdout => output.stdout(&bytes).await,
            FrameKind::Stderr => output.stderr(&bytes).await,
            FrameKind::Exit => return bytes.first_chunk::<4>().copied().map(i32::from_be_bytes).ok_or_else(broken),
            FrameKind::Error => return Err(serde_json::from_slice::<Error>(&bytes).unwrap_or_else(|_| broken())),
            _ => {}
        }
    }
    Err(broken())
}
