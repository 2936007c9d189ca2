//! The `roost manager` process, which runs the control plane.

use crate::{config, processes::daemon, providers::Local};
use api::{Error, Kind, Result, path};
use base::supervise::Scope;
use std::{
    fs,
    net::{Ipv4Addr, SocketAddr},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};
use store::embedded::Embedded;
use wire::{
    encryption::Keys,
    identity::{Authority, Identity},
};

/// Returns the path of the store that holds the cluster state.
pub fn store_file() -> PathBuf {
    config::state_path("store.redb")
}

/// Returns the directory of the certificate authority's certificate and key. It exists only on managers.
pub fn authority_dir() -> PathBuf {
    config::state_path("authority")
}

/// Saves the certificate authority, with its key readable only by root.
pub fn save_authority(authority: &Authority) -> Result<()> {
    let certificate = authority.certificate_pem().to_owned();
    let identity = Identity { certificate: certificate.clone(), key: authority.key_pem(), authority: certificate };
    identity.save(&authority_dir())
}

fn load_authority() -> Result<Authority> {
    let identity = Identity::load(&authority_dir())?;
    Authority::from_pem(&identity.certificate, &identity.key)
}

/// How often the manager checks whether the local agent has renewed this server's certificate.
const CERTIFICATE_POLL_INTERVAL: Duration = Duration::from_secs(30);

/// Waits until this server's certificate differs from `own`. It then returns an error, so that the manager restarts with the new
/// one.
async fn wait_for_new_certificate(own: String) -> std::result::Result<(), String> {
    while Identity::load(&config::identity_path()).is_ok_and(|identity| identity.certificate == own) {
        tokio::time::sleep(CERTIFICATE_POLL_INTERVAL).await;
    }
    Err("this server has a new certificate, and the manager restarts to use it".to_owned())
}

/// Loads the key ring for secrets. If the manager has no keys of its own, it imports the agent's copy.
fn load_keys() -> Result<Keys> {
    let keys = Keys::load(&config::state_path("secrets.key"))
        .map_err(|error| error.hint("move the file away, and see: roost secret key show"))?;
    if keys.newest().is_none() {
        let copy = Keys::load(&config::state_path("agent/secrets.key"))?;
        keys.add(&copy.export(&copy.ids()))?;
    }
    Ok(keys)
}

/// Runs the control plane until the process receives SIGTERM or SIGINT.
pub fn run() -> Result<()> {
    let config = config::require()?;
    let options = control::Options {
        server: config.name.clone(),
        identity: Identity::load(&config::identity_path())?,
        authority: load_authority()?,
        secrets: load_keys()?,
        listen: SocketAddr::from((Ipv4Addr::UNSPECIFIED, path::MANAGER_PORT)),
        socket: PathBuf::from(path::SOCKET),
        store_file: store_file(),
        events: config::state_path("events"),
        providers: Arc::new(Local),
    };
    config::create_private_dir(&PathBuf::from(path::RUN_DIR))?;
    let _ = fs::remove_file(path::SOCKET);
    let opened = Embedded::open(&store_file());
    let store = opened.map_err(|error| Error::from_chain(Kind::Failed, "the cluster's store cannot be opened", &error))?;
    let own = options.identity.certificate.clone();
    daemon::serve("manager", |scope: Scope| async move {
        scope.component("certificate", wait_for_new_certificate(own));
        let ended = control::run(options, Arc::new(store), scope.clone()).await;
        ended.map_err(|error| Error::from_chain(Kind::Failed, "the control plane ended", &error))
    })
}
