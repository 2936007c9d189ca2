//! `roost ui`: prints a link that signs in to the web console.

use crate::output::{self, message};
use api::{
    Error, Result,
    cluster::console::{CODES_PATH, ConsoleCode, ConsoleCodeRequest, ConsolePatch, LOOPBACK_HOST, PATH, PORT, SOCKET_NAME},
    view::ChangeSummary,
};
use base::supervise::Scope;
use clap::Args;
use http::Method;
use std::{
    io::{self, IsTerminal as _},
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    path::Path,
};
use tokio::net::{TcpListener, UnixStream};
use wire::client::Client;

/// Print a link that signs in to the web console
///
/// The link works once, within 60 seconds, and gives the browser your rights.
///
/// Example: roost ui --read-only
#[derive(Args)]
pub struct UiArgs {
    /// Limit the session to reading
    #[arg(long)]
    read_only: bool,
    /// From now on, also serve the console with TLS at each manager's address
    #[arg(long)]
    expose: bool,
    /// From now on, serve the console only on loopback
    #[arg(long, conflicts_with = "expose")]
    no_expose: bool,
    /// From now on, also answer under this name, such as a reverse proxy's; an empty name removes it
    #[arg(long, value_name = "NAME")]
    host: Option<String>,
    /// Forward a local port to a sandbox's console until interrupted; the default for a sandbox in a terminal
    #[arg(long)]
    forward: bool,
}

/// Runs `roost ui`.
pub async fn run(client: &Client, args: UiArgs) -> Result<u8> {
    let socket = client.socket().map(|path| path.with_file_name(SOCKET_NAME)).filter(|path| path.exists());
    if args.forward && socket.is_none() {
        return Err(Error::usage("--forward needs the socket of a manager on this machine"));
    }
    let patch = ConsolePatch { exposed: (args.expose || args.no_expose).then_some(args.expose), host: args.host };
    if patch.exposed.is_some() || patch.host.is_some() {
        let _: ChangeSummary = client.send(Method::PATCH, PATH, &patch).await?;
    }
    let ConsoleCode { code, settings, address, fingerprint } =
        client.post(CODES_PATH, &ConsoleCodeRequest { read_only: args.read_only }).await?;
    let is_sandbox = socket.as_ref().is_some_and(|path| path.starts_with(api::path::SANDBOX_DIR));
    if let Some(socket) = socket.filter(|_| args.forward || (is_sandbox && io::stdout().is_terminal())) {
        return forward(&socket, &code).await;
    }
    if let Some(origin) = patch.host.as_deref().and_then(origin_with_port) {
        print_link(&origin, &code)?;
        message::note("only the name is stored, so pass --host again for another link with this port");
    } else if settings.exposed {
        print_link(&format!("https://{}", SocketAddr::new(address, PORT)), &code)?;
        message::note(&format!("the cluster's CA signs the certificate, and has the SHA-256 fingerprint {fingerprint}"));
    } else if let Some(host) = settings.host {
        print_link(&format!("https://{host}"), &code)?;
    } else {
        print_link(&format!("http://{LOOPBACK_HOST}:{PORT}"), &code)?;
        message::note(&match is_sandbox {
            true => "a sandbox has its own network; reach it with: roost ui --forward".to_owned(),
            false => format!("if your browser is not on a manager, first run: ssh -L {PORT}:127.0.0.1:{PORT} {address}"),
        });
    }
    Ok(0)
}

/// Returns the origin for a value of `--host` that has a port.
fn origin_with_port(host: &str) -> Option<String> {
    let has_port = host.contains(':') && host.parse::<Ipv6Addr>().is_err();
    has_port.then(|| format!("https://{host}"))
}

fn print_link(origin: &str, code: &str) -> Result<()> {
    output::print(&format!("{origin}/sign-in#{code}\n"))?;
    message::note("the link works once, within 60 seconds");
    Ok(())
}

async fn forward(socket: &Path, code: &str) -> Result<u8> {
    let failed = |error: io::Error| Error::failed(format!("cannot forward a port to the console: {error}"));
    let choices = [PORT, 0].map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
    let listener = TcpListener::bind(&choices[..]).await.map_err(failed)?;
    print_link(&format!("http://{LOOPBACK_HOST}:{}", listener.local_addr().map_err(failed)?.port()), code)?;
    message::note("forwarding to the console; press Ctrl-C to stop");
    let connections = Scope::new();
    loop {
        let ((mut browser, _), socket) = (listener.accept().await.map_err(failed)?, socket.to_owned());
        connections.job(async move {
            // The browser reports a failure, and connects again.
            if let Ok(mut console) = UnixStream::connect(socket).await {
                let _ = browser.set_nodelay(true);
                let _ = tokio::io::copy_bidirectional(&mut browser, &mut console).await;
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_keeps_the_port_of_its_host() {
        for host in ["console.example.org:8443", "192.0.2.1:8443", "[2001:db8::1]:8443"] {
            assert_eq!(origin_with_port(host), Some(format!("https://{host}")));
        }
        for host in ["", "console.example.org", "2001:db8::1"] {
            assert_eq!(origin_with_port(host), None);
        }
    }
}
