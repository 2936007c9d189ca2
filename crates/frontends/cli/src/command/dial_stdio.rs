//! `roost dial-stdio`: the server's end of `DOCKER_HOST=ssh://`.

use api::{Error, Result, docker};
use clap::Args;
use std::ffi::OsString;
use tokio::{io, io::AsyncWriteExt as _, net::UnixStream};

/// Connect standard input and output to this server's socket of the Docker API
///
/// Example: roost dial-stdio
#[derive(Args)]
pub struct DialStdioArgs {
    /// Path of the socket, with or without unix://
    #[arg(long, value_name = "SOCKET", default_value = docker::SOCKET)]
    host: String,
}

/// Rewrites `docker [--host SOCKET] system dial-stdio`, which Docker's clients run over SSH, to this command.
pub fn rewrite(args: Vec<OsString>) -> Vec<OsString> {
    let [program, flags @ .., group, verb] = &args[..] else { return args };
    let is_host = flags.len() <= 2 && flags.first().is_none_or(|flag| flag.to_string_lossy().starts_with("--host"));
    if is_host && group == "system" && verb == "dial-stdio" {
        return [program, verb].into_iter().chain(flags).cloned().collect();
    }
    args
}

/// Copies bytes in both directions until the server has closed the connection. The end of the input closes only that direction.
pub async fn run(args: &DialStdioArgs) -> Result<()> {
    let path = args.host.strip_prefix("unix://").unwrap_or(&args.host);
    let failed =
        |error| Error::unreachable(format!("cannot use {path}: {error}")).hint("log in as root, on a server that runs Roost");
    let (mut from, mut to) = UnixStream::connect(path).await.map_err(failed)?.into_split();
    let send = async {
        io::copy(&mut io::stdin(), &mut to).await.ok();
        to.shutdown().await.ok();
        std::future::pending().await
    };
    let mut output = io::stdout();
    tokio::select! {
        received = io::copy(&mut from, &mut output) => received.map(drop).map_err(failed),
        never = send => never,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_dockers_own_line_is_rewritten() {
        let words = |line: &str| Vec::from_iter(line.split(' ').map(OsString::from));
        assert_eq!(rewrite(words("docker system dial-stdio")), words("docker dial-stdio"));
        assert_eq!(rewrite(words("docker --host unix:///a system dial-stdio")), words("docker dial-stdio --host unix:///a"));
        assert_eq!(rewrite(words("roost run docker system dial-stdio")), words("roost run docker system dial-stdio"));
    }
}
