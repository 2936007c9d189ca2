//! Runs a non-interactive command over an `exec` stream: sends its input, and collects its output and exit code.

use crate::{
    Upgraded,
    framing::frames::{read_frame, write_frame},
};
use model::{
    Error, Result,
    stream::{FRAME_MAX, FrameKind},
};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

/// Bytes of standard error that are kept.
const MAX_STDERR_BYTES: usize = 4_096;

/// The exit code and error output of a command.
pub struct CommandExit {
    pub code: i32,
    /// The first [`MAX_STDERR_BYTES`] of the command's standard error.
    pub stderr: String,
}

impl CommandExit {
    /// Returns `Ok` if the command exited with 0. Otherwise returns `error`, with the lines of standard error as details.
    pub fn success_or(self, error: Error) -> Result<()> {
        let lines = self.stderr.lines().filter(|line| !line.trim().is_empty());
        if self.code == 0 { Ok(()) } else { Err(lines.fold(error, |error, line| error.detail(line))) }
    }
}

/// Sends `input` to the command on this stream, and copies its standard output to `output` until it exits.
pub async fn run(stream: Upgraded, input: impl AsyncRead + Unpin, output: impl AsyncWrite + Unpin) -> Result<CommandExit> {
    let (reader, writer) = tokio::io::split(stream);
    tokio::select! {
        ended = receive_output(reader, output) => ended,
        error = send_input(input, writer) => Err(error),
    }
}

/// Sends the input to the command, and returns only if the input cannot be read. Write errors are ignored, because the command's
/// exit reports the outcome.
async fn send_input(mut input: impl AsyncRead + Unpin, mut writer: impl AsyncWrite + Unpin) -> Error {
    let mut buffer = vec![0; FRAME_MAX];
    loop {
        let length = match input.read(&mut buffer).await {
            Ok(length) => length,
            Err(error) => return Error::failed(format!("cannot read the input: {error}")),
        };
        if write_frame(&mut writer, FrameKind::Stdin, &buffer[..length]).await.is_err() || length == 0 {
            return std::future::pending().await;
        }
    }
}

async fn receive_output(mut reader: impl AsyncRead + Unpin, mut output: impl AsyncWrite + Unpin) -> Result<CommandExit> {
    let unwritable = |error| Error::failed(format!("cannot write the output: {error}"));
    let mut stderr = Vec::new();
    while let Some((kind, bytes)) = read_frame(&mut reader).await? {
        match kind {
            FrameKind::Stdout => output.write_all(&bytes).await.map_err(unwritable)?,
            FrameKind::Stderr => stderr.extend(bytes.iter().take(MAX_STDERR_BYTES - stderr.len())),
            FrameKind::Exit => {
                output.flush().await.map_err(unwritable)?;
                let code = bytes.first_chunk().map_or(1, |code| i32::from_be_bytes(*code));
                return Ok(CommandExit { code, stderr: String::from_utf8_lossy(&stderr).into_owned() });
            }
            FrameKind::Error => {
                return Err(serde_json::from_slice(&bytes).unwrap_or_else(|_| Error::failed("the command could not be run")));
            }
            _ => {}
        }
    }
    Err(Error::unreachable("the connection to the container's server broke off"))
}
