//! A Unix socket for the programs of one pod. Any user may connect, because only that pod has the socket's directory mounted.

use super::{Caller, accept_up_to};
use crate::{
    identity::Principal,
    transport::{
        Connection,
        simulation::{self, Acceptor, Address},
    },
};
use axum::Router;
use base::supervise::Scope;
use std::{
    fs,
    future::poll_fn,
    io,
    net::{Ipv4Addr, SocketAddr},
    os::unix::fs::PermissionsExt as _,
    path::Path,
    task::{Context, Poll, ready},
};
use tokio::net::UnixListener;

/// The connections that one pod may have open, so that it cannot use up the agent's file descriptors. Further ones wait.
const CONNECTIONS_MAX: u32 = 64;

/// A listening socket whose clients are anonymous.
pub struct PodSocket {
    acceptor: Box<dyn Acceptor>,
    connections_max: u32,
}

struct AnyUser(UnixListener);

impl Acceptor for AnyUser {
    fn poll_accept(&self, cx: &mut Context<'_>) -> Poll<io::Result<(Connection, SocketAddr)>> {
        let (stream, _) = ready!(self.0.poll_accept(cx))?;
        Poll::Ready(Ok((Box::new(stream), (Ipv4Addr::UNSPECIFIED, 0).into())))
    }
}

impl PodSocket {
    /// Creates the directory if necessary, and replaces the socket in it.
    pub fn bind(directory: &Path, name: &str) -> io::Result<Self> {
        fs::create_dir_all(directory)?;
        fs::set_permissions(directory, fs::Permissions::from_mode(0o755))?;
        if let Some(simulated) = simulation::with(|network| network.listen(Address::Unix(directory.join(name)))) {
            return simulated.map(|acceptor| Self { acceptor, connections_max: CONNECTIONS_MAX });
        }
        // The mode is set outside the directory, where no container can replace the file with a link.
        let new = directory.with_extension("new");
        fs::remove_file(&new).ok();
        let listener = UnixListener::bind(&new)?;
        fs::set_permissions(&new, fs::Permissions::from_mode(0o666))?;
        fs::rename(&new, directory.join(name))?;
        Ok(Self { acceptor: Box::new(AnyUser(listener)), connections_max: CONNECTIONS_MAX })
    }

    /// Takes a socket that another process has bound.
    pub fn adopt(listener: std::os::unix::net::UnixListener, connections_max: u32) -> io::Result<Self> {
        listener.set_nonblocking(true)?;
        Ok(Self { acceptor: Box::new(AnyUser(UnixListener::from_std(listener)?)), connections_max })
    }

    /// Serves the router until the scope stops.
    pub async fn serve(self, router: Router, scope: Scope) -> model::Result<()> {
        let handle = |stream: Connection, permit| {
            Caller { principal: Principal::Anonymous, mark: None, address: None, permit }.serve(
                stream,
                router.clone(),
                scope.clone(),
            )
        };
        accept_up_to(self.connections_max, || self.accept(), &scope, handle).await
    }

    async fn accept(&self) -> io::Result<Connection> {
        Ok(poll_fn(|cx| self.acceptor.poll_accept(cx)).await?.0)
    }
}
