//! The requests that run a command in a container.

use super::{create::Words, given};
use crate::{
    fields::{Table, Verdict::Works},
    output::LogFormat,
};
use api::{Error, Result, stream::ExecRequest};
use serde::Deserialize;

/// The fields of the requests that create and start a command.
pub const FIELDS: Table =
    &[("Cmd Env User WorkingDir Privileged Tty ConsoleSize AttachStdin AttachStdout AttachStderr Detach DetachKeys", Works)];
/// The rows and columns of a terminal until the client sets them.
const DEFAULT_SIZE: [u16; 2] = [24, 80];
/// The maximum size of a command with its variables. Commands are kept in memory until they start.
const COMMAND_MAX_BYTES: usize = 256 << 10;

#[derive(Clone, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ExecConfig {
    cmd: Option<Words>,
    env: Vec<String>,
    user: String,
    working_dir: String,
    privileged: bool,
    pub tty: bool,
    console_size: [u16; 2],
    attach_stdin: bool,
    attach_stdout: bool,
    attach_stderr: bool,
    pub detach: bool,
    pub detach_keys: String,
}

impl ExecConfig {
    pub fn to_request(&self) -> Result<ExecRequest> {
        let [rows, columns] = given(&self.console_size).unwrap_or(DEFAULT_SIZE);
        let request = ExecRequest {
            container: None,
            command: self.cmd.as_ref().map(Words::to_vec).unwrap_or_default(),
            env: self.env.iter().filter(|variable| variable.contains('=')).cloned().collect(),
            user: given(&self.user),
            workdir: given(&self.working_dir),
            terminal: self.tty.then_some((columns, rows)),
            stdin: self.attach_stdin,
            detached: false,
            privileged: self.privileged,
            outlives_client: true,
            urgent: false,
        };
        if request.command.is_empty() || size(&request) > COMMAND_MAX_BYTES {
            return Err(Error::usage(format!("give a command, of at most {} KiB with its variables", COMMAND_MAX_BYTES >> 10)));
        }
        Ok(request)
    }

    pub fn format(&self) -> LogFormat {
        LogFormat { stdout: self.attach_stdout, stderr: self.attach_stderr, terminal: self.tty, ..LogFormat::default() }
    }
}

/// Returns about how many bytes of memory a request takes.
pub fn size(request: &ExecRequest) -> usize {
    let texts = request.command.iter().chain(&request.env).chain(&request.user).chain(&request.workdir);
    texts.map(|text| text.len() + size_of::<String>()).sum()
}
