//! Runs scripts as root on another machine.
//!
//! The login shell sees only constant text that sh, csh and fish interpret alike. The password, script, arguments and data go
//! through standard input.

use super::{
    destination::SshLogin,
    ssh::{Connection, with_output},
};
use crate::{command::login::prompt, terminal};
use api::{Error, Result};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, BufReader};

/// The line that marks the start of Roost's own input and output. Anything before it is skipped: a password that sudo did not
/// read, or output of the login shell.
const MARK: &str = "roost-script";
/// The command that runs on the remote machine. From standard input it reads the [`MARK`] line, the script in base64, and one
/// argument per line up to an empty line. The script gets the rest of the input.
const LOADER: &str = concat!(
    r#"/bin/sh -c 'until [ "$mark" = roost-script ]; do read -r mark || exit; done; echo $mark >&2; read -r script; "#,
    r#"while IFS= read -r word || exit; [ -n "$word" ]; do set -- "$@" "$word"; done; "#,
    r#"script=$(echo "$script" | base64 -d) && eval "$script"'"#,
);
const SUDO: &str = "sudo -n";
/// The sudo command that reads a password. It uses `-k`, because cached credentials would hide a wrong password until they
/// expire.
const SUDO_WITH_PASSWORD: &str = "sudo -k -S -p ''";
/// The exit code of ssh when the connection fails.
const SSH_CONNECTION_FAILED: i32 = 255;

/// An SSH connection that runs scripts as root, directly or through sudo.
pub struct Remote {
    connection: Connection,
    name: String,
    sudo: &'static str,
    password: String,
}

impl Remote {
    /// Logs in and determines how to become root. Prompts for a sudo password at most once.
    pub async fn open(login: &SshLogin) -> Result<Self> {
        let (connection, name) = (Connection::open(login).await?, login.destination.to_string());
        let mut remote = Self { sudo: if connection.is_root { "" } else { SUDO }, connection, name, password: String::new() };
        if remote.connection.is_root || remote.test_sudo().await?.is_none() {
            return Ok(remote);
        }
        if !remote.connection.run("/bin/sh -c 'command -v sudo'", tokio::io::empty()).await?.status.success() {
            return Err(Error::not_allowed(format!("{} is not root and has no sudo", remote.name)).hint("log in as root"));
        }
        (remote.sudo, remote.password) = (SUDO_WITH_PASSWORD, read_sudo_password(login).await? + "\n");
        match remote.test_sudo().await? {
            Some(said) => Err(with_output(Error::not_allowed(format!("sudo refuses {}", remote.name)), &said)),
            None => Ok(remote),
        }
    }

    /// Tests sudo, and returns its error output if it refuses. Only the password is sent, because sudo would treat further lines
    /// as further attempts.
    async fn test_sudo(&self) -> Result<Option<String>> {
        let output = self.connection.run(&format!("{} /bin/sh -c :", self.sudo), self.password.as_bytes()).await?;
        if output.status.code() == Some(SSH_CONNECTION_FAILED) {
            return Err(self.connection_lost_error());
        }
        Ok((!output.status.success()).then(|| String::from_utf8_lossy(&output.stderr).into_owned()))
    }

    fn connection_lost_error(&self) -> Error {
        Error::unreachable(format!("the connection to {} was lost", self.name))
    }

    /// Runs a script and returns its output.
    pub async fn run(&self, script: &str, args: &[&str], data: impl AsyncRead + Unpin) -> Result<String> {
        if let Some(odd) = args.iter().find(|arg| arg.is_empty() || arg.contains('\n')) {
            return Err(Error::usage(format!("{odd:?} cannot be sent to the server: it must be one line")));
        }
        let args: String = args.iter().flat_map(|arg| [arg, "\n"]).collect();
        let head = format!("{}{MARK}\n{}\n{args}\n", self.password, STANDARD.encode(script));
        let output = self.connection.run(&format!("exec {} {LOADER}", self.sudo), head.as_bytes().chain(data)).await?;
        let said = String::from_utf8_lossy(&output.stderr);
        let said = said.split_once(MARK).map_or(&*said, |(_, ours)| ours);
        match output.status.code() {
            Some(0) => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
            Some(SSH_CONNECTION_FAILED) | None => Err(self.connection_lost_error()),
            Some(code) => {
                Err(with_output(Error::failed(format!("the script on {} ended with exit code {code}", self.name)), said))
            }
        }
    }
}

async fn read_sudo_password(login: &SshLogin) -> Result<String> {
    if login.options.sudo_password_stdin {
        let line = BufReader::new(tokio::io::stdin()).lines().next_line().await;
        return line.ok().flatten().ok_or_else(|| Error::usage("standard input holds no password for sudo"));
    }
    if !terminal::is_interactive() {
        let error = Error::not_allowed(format!("sudo does not let {} in without a password", login.destination));
        return Err(error.hint("run this at a terminal, or add --sudo-password-stdin"));
    }
    prompt(&format!("sudo password of {}: ", login.destination), true).await
}
