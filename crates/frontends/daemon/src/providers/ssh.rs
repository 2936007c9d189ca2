//! Reaches the machines of a fleet over SSH, with the keys and the SSH configuration of root on the manager.

use super::process::{self, Ended};
use api::{Kind, Name, Span, error::JSON_ERROR_VARIABLE, path};
use control::provider::Failure;
use tokio::process::Command;

/// The exit code of ssh when it cannot connect or log in.
pub const UNREACHABLE: i32 = 255;
/// The pause before a machine that does not answer is tried again.
pub const RETRY: Span = Span::seconds(3);
/// The options of ssh. The manager has no terminal for prompts, and a connection to a dead machine must time out.
const OPTIONS: [&str; 7] = [
    "BatchMode=yes",
    "ConnectTimeout=15",
    "ServerAliveInterval=5",
    "ForwardAgent=no",
    "ClearAllForwardings=yes",
    "RemoteCommand=none",
    "LogLevel=ERROR",
];

/// Runs a shell script on a machine. Like `roost server add`, it accepts a host key that is new, unless the SSH configuration
/// is strict.
pub async fn run_script(destination: &str, script: &str) -> Result<Ended, Failure> {
    let mut settings = Command::new("ssh");
    settings.args(["-G", "-T", "--", destination]);
    let settings = process::run(settings, b"").await?;
    let is_strict = String::from_utf8_lossy(&settings.stdout).lines().any(|line| line == "stricthostkeychecking true");
    let checking = if is_strict { "StrictHostKeyChecking=yes" } else { "StrictHostKeyChecking=accept-new" };
    let mut ssh = Command::new("ssh");
    ssh.args(OPTIONS.into_iter().chain([checking]).flat_map(|option| ["-o", option])).args(["-T", "--", destination, "/bin/sh"]);
    process::run(ssh, script.as_bytes()).await
}

/// Runs `roost server add` for a machine. That command makes its own join token, and sends it on standard input.
pub async fn install(name: &Name, destination: &str, worker: bool) -> Result<(), Failure> {
    // The running binary, even after an upgrade has replaced its file.
    let mut command = Command::new("/proc/self/exe");
    command.arg0("roost").args(["server", "add", "--socket", path::SOCKET, "-y"]).args(worker.then_some("--worker"));
    command.args(["--", name.as_str(), destination]).env(JSON_ERROR_VARIABLE, "1");
    let ended = process::run(command, b"").await?;
    let failure = ended.reported_failure().unwrap_or_else(|| ended.failure());
    match ended.code {
        Some(0) => Ok(()),
        Some(code) if code == i32::from(Kind::Unreachable.exit_code()) => Err(Failure { retry_after: Some(RETRY), ..failure }),
        _ => Err(failure),
    }
}
