//! Offers the manager's own binary, so that a new server runs the same build whichever client installs it.

use super::Servers;
use crate::access::tokens;
use api::{
    Bytes, Error, Result, Timestamp,
    cluster::install::{Executable, Installer},
};
use base::supervise::Scope;
use std::io;
use tokio::{fs::File, sync::OnceCell};
use wire::identity::Principal;

/// The running binary, even after an upgrade has replaced its file.
const OWN_BINARY: &str = "/proc/self/exe";

impl Servers {
    /// Returns what a client needs to install Roost on a new server.
    pub async fn installer(&self) -> Result<Installer> {
        static MEASURED: OnceCell<Executable> = OnceCell::const_new();
        let first = || async { Scope::blocking(hash_binary).await.map_err(Error::failed)?.map_err(unreadable) };
        let binary = MEASURED.get_or_try_init(first).await?.clone();
        let state = self.cluster.state();
        let cluster = state.cluster.as_ref().ok_or_else(|| Error::failed("there is no cluster in this store"))?;
        Ok(Installer {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            binary,
            manager: self.advertised_address()?,
            authority: self.authority.trusted(),
            range: cluster.range,
            network: cluster.network,
            now: Timestamp(base::env::now_millis()),
        })
    }

    /// Opens the binary and returns it with its size. A caller without a certificate needs a join token, which is not used up,
    /// because the server still has to join with it.
    pub async fn open_binary(&self, caller: &Principal, join_secret: &str) -> Result<(File, u64)> {
        if *caller == Principal::Anonymous {
            tokens::join::check(&self.cluster.cached(), join_secret)?;
        }
        let file = File::open(OWN_BINARY).await.map_err(unreadable)?;
        let size = file.metadata().await.map_err(unreadable)?.len();
        Ok((file, size))
    }
}

fn hash_binary() -> io::Result<Executable> {
    let file = std::fs::File::open(OWN_BINARY)?;
    let size = Bytes(file.metadata()?.len());
    Ok(Executable { arch: std::env::consts::ARCH.to_owned(), sha256: wire::digest::sha256(file)?, size })
}

fn unreadable(error: io::Error) -> Error {
    Error::failed(format!("the manager cannot read its own binary: {error}"))
}
