//! One multiplexed SSH connection, opened with the user's own `ssh` so that their configuration, jump hosts, agent and security
//! keys apply.

use super::{destination::SshLogin, host_key::HostKey};
use crate::{input::read_error, terminal};
use api::{Error, Result, error::sanitise_message};
use std::{
    fs, io,
    os::unix::fs::PermissionsExt as _,
    path::Path,
    process::{Output, Stdio},
};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, BufReader},
    process::{Child, Command},
};

/// The ssh options that override settings meant for interactive logins. The SSH agent is never forwarded.
const OPTIONS: &[&str] = &[
    "ControlMaster=yes",
    "ControlPersist=no",
    "ConnectTimeout=15",
    "ServerAliveInterval=5",
    "ServerAliveCountMax=6",
    "ForwardAgent=no",
    "ForwardX11=no",
    "ClearAllForwardings=yes",
    "RemoteCommand=none",
    "RequestTTY=no",
    "FingerprintHash=sha256",
    "LogLevel=ERROR",
];
/// The command that keeps the master connection open. It exits when its input closes, so the connection ends even if this process
/// is killed.
const MASTER_COMMAND: &str = "exec /bin/sh -c 'echo; echo roost-uid $(id -u); read line'";
/// The host key types to try in turn. A server offers one key per connection, and a pinned fingerprint may belong to another
/// type.
const KEY_TYPES: [&str; 3] = ["ssh-ed25519", "ecdsa-sha2-nistp256,ecdsa-sha2-nistp384,ecdsa-sha2-nistp521", "rsa-sha2-512"];
/// The maximum number of bytes that a login may print before the command runs.
const MAX_BANNER_BYTES: u64 = 1 << 20;
/// The maximum number of lines of another program's output to include in an error.
const MAX_QUOTED_LINES: usize = 10;

/// An open SSH master connection, which is closed on drop.
pub struct Connection {
    _master: Child,
    folder: tempfile::TempDir,
    /// Whether the logged-in user is root.
    pub is_root: bool,
}

impl Connection {
    /// Logs in and starts the master connection.
    pub async fn open(login: &SshLogin) -> Result<Self> {
        // Use /tmp instead of TMPDIR, because a socket's path is limited to 104 bytes.
        let private = fs::Permissions::from_mode(0o700);
        let folder = tempfile::Builder::new().prefix("roost-ssh-").permissions(private).tempdir_in("/tmp").map_err(ssh_error)?;
        let key = HostKey::new(folder.path(), login.options.host_key.clone(), settings(login).await?).map_err(ssh_error)?;
        let types = if login.options.host_key.is_some() { KEY_TYPES.map(Some).to_vec() } else { vec![None] };
        let mut refusal = None;
        for types in types {
            let mut options = key.options();
            options.extend(types.map(|types| format!("HostKeyAlgorithms=^{types}")));
            let mut master = spawn_master(login, folder.path(), options).map_err(ssh_error)?;
            let banner = match read_greeting(&mut master).await {
                Ok(is_root) => return Ok(Self { _master: master, folder, is_root }),
                Err(banner) => banner,
            };
            refusal = key.mismatch_error().await;
            if refusal.is_none() {
                let said = banner + &fs::read_to_string(folder.path().join("log")).unwrap_or_default();
                return Err(with_output(login_error(login), &said));
            }
        }
        Err(refusal.unwrap_or_else(|| login_error(login)))
    }

    /// Runs a command in the login shell, with `input` as its standard input.
    pub async fn run(&self, command: &str, mut input: impl AsyncRead + Unpin) -> Result<Output> {
        let mut ssh = Command::new("ssh");
        // If the master connection is gone, ssh would open a new one. `ProxyCommand=false` makes it fail instead.
        ssh.args(["-F", "/dev/null", "-T", "-o", "ProxyCommand=false", "-S"]).arg(self.folder.path().join("socket"));
        ssh.args(["server", command]).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = ssh.kill_on_drop(true).spawn().map_err(ssh_error)?;
        let mut stdin = child.stdin.take().ok_or_else(|| Error::failed("ssh has no standard input"))?;
        let feed = async move { tokio::io::copy(&mut input, &mut stdin).await };
        match tokio::join!(feed, child.wait_with_output()) {
            (Err(error), _) if error.kind() != io::ErrorKind::BrokenPipe => {
                Err(Error::failed(format!("the transfer failed: {error}")))
            }
            (_, output) => output.map_err(ssh_error),
        }
    }
}

fn ssh(login: &SshLogin) -> Command {
    let mut ssh = Command::new("ssh");
    if let Some(file) = &login.options.ssh_config {
        ssh.arg("-F").arg(file);
    }
    if let Some(file) = &login.options.identity {
        // Use only this key: an agent with many keys would exhaust the server's login attempts before this one is tried.
        ssh.arg("-oIdentitiesOnly=yes").arg("-i").arg(file);
    }
    ssh.args(login.options.port.map(|port| format!("-p{port}"))).kill_on_drop(true);
    ssh
}

/// Returns the user's SSH settings for this host, as `ssh -G` prints them.
async fn settings(login: &SshLogin) -> Result<String> {
    for file in login.options.identity.iter().chain(&login.options.ssh_config) {
        fs::metadata(file).map_err(|error| read_error(&file.display().to_string(), &error))?;
    }
    let output =
        ssh(login).args(["-G", "-T", &login.destination.to_string()]).stdin(Stdio::null()).output().await.map_err(ssh_error)?;
    if !output.status.success() {
        return Err(with_output(Error::failed("ssh rejects its configuration"), &String::from_utf8_lossy(&output.stderr)));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

fn spawn_master(login: &SshLogin, folder: &Path, options: Vec<String>) -> io::Result<Child> {
    let batch = (!terminal::is_interactive()).then_some("BatchMode=yes");
    let options = OPTIONS.iter().copied().chain(batch).chain(options.iter().map(String::as_str));
    let mut ssh = ssh(login);
    ssh.args(options.flat_map(|option| ["-o", option])).arg("-S").arg(folder.join("socket"));
    ssh.args([&login.destination.to_string(), MASTER_COMMAND]);
    ssh.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(fs::File::create(folder.join("log"))?).spawn()
}

/// Reads the first output of the master connection, and returns whether the logged-in user is root. If [`MASTER_COMMAND`] never
/// ran, `Err` holds what the machine printed instead.
async fn read_greeting(master: &mut Child) -> Result<bool, String> {
    let mut lines = BufReader::new(master.stdout.as_mut().ok_or_else(String::new)?.take(MAX_BANNER_BYTES)).split(b'\n');
    let mut banner = String::new();
    while let Ok(Some(line)) = lines.next_segment().await {
        if let Some(uid) = line.strip_prefix(b"roost-uid ") {
            return Ok(uid == b"0");
        }
        banner = banner + &String::from_utf8_lossy(&line) + "\n";
    }
    Err(banner)
}

fn login_error(login: &SshLogin) -> Error {
    Error::unreachable(format!("cannot log in to {} with ssh", login.destination))
}

fn ssh_error(error: io::Error) -> Error {
    Error::failed(format!("cannot run ssh: {error}")).hint("this needs the client of OpenSSH 8.5 or later")
}

/// Adds the last lines of another program's output to an error.
pub fn with_output(mut error: Error, output: &str) -> Error {
    let lines: Vec<&str> = output.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
    error.details.extend(lines.iter().skip(lines.len().saturating_sub(MAX_QUOTED_LINES)).map(|line| sanitise_message(*line)));
    error
}
