//! The `roost manager` process, which runs the control plane.

use crate::{
    config::{self, Config},
    member::{
        convert,
        files::{Files, store_error},
    },
    processes::daemon,
    providers::Local,
};
use api::{Error, Kind, Result, path};
use base::supervise::Scope;
use control::Replication;
use std::{
    fs,
    net::{Ipv4Addr, SocketAddr},
    path::PathBuf,
    sync::Arc,
};
use store::{Store, embedded::Embedded, etcd::DATABASE_FILE};
use wire::identity::Identity;

/// Runs the control plane until the process receives SIGTERM or SIGINT. It also exits with 0, to be restarted, when it has
/// converted the store or the control plane asks for that.
pub fn run() -> Result<()> {
    let (config, files) = (config::require()?, Files::default());
    if !config.manager {
        return Err(Error::conflict(format!("{} is not a manager", config.name)));
    }
    let options = control::Options {
        has_console: true,
        server: config.name.clone(),
        identity: Identity::load(&config::identity_path())?,
        authority: files.authority_keys()?,
        save_authority: Arc::new(|keys| Files::default().save_authority_keys(keys)),
        secrets: files.load_secret_keys()?,
        listen: SocketAddr::from((Ipv4Addr::UNSPECIFIED, path::MANAGER_PORT)),
        socket: PathBuf::from(path::SOCKET),
        store_file: config.member.as_ref().map_or_else(|| files.embedded(), |member| files.data(member).join(DATABASE_FILE)),
        events: config::state_path("events"),
        providers: Arc::new(Local),
        replication: None,
        conversion_error: None,
    };
    config::create_private_dir(&PathBuf::from(path::RUN_DIR))?;
    let _ = fs::remove_file(path::SOCKET);
    daemon::serve("manager", |scope: Scope| async move {
        manage(&files, &config, options, &scope).await?;
        scope.stop();
        // A component that returns counts as failed, so this one waits to be cancelled.
        std::future::pending::<Result<()>>().await
    })
}

/// Converts the store if that is due, and otherwise runs the control plane on it.
async fn manage(files: &Files, config: &Config, mut options: control::Options, scope: &Scope) -> Result<()> {
    let (store, replication) = open_store(files, config).await?;
    let converted = match &replication {
        Some(Replication { replica, .. }) if control::should_embed(&**replica, &config.name).await => {
            Some(convert::to_embedded(files, config, &*store).await)
        }
        None if control::membership(&*store).await?.needs_replication(&config.name) => {
            Some(convert::to_etcd(files, config, &*store, path::STORE_PORT).await)
        }
        _ => None,
    };
    match converted {
        Some(Ok(())) => {
            tracing::info!("the store is converted: the manager restarts to use it");
            return Ok(());
        }
        Some(Err(error)) => {
            let why = daemon::describe(&error);
            tracing::error!(%why, "the store cannot be converted");
            // The failure may have come after the point of no return.
            drop(convert::lock_unchanged(files, config)?);
            options.conversion_error = Some(why);
        }
        None => {}
    }
    options.replication = replication;
    let ended = control::run(options, store, scope.clone()).await;
    ended.map_err(|error| Error::from_chain(Kind::Failed, "the control plane ended", &error))
}

async fn open_store(files: &Files, config: &Config) -> Result<(Arc<dyn Store>, Option<Replication>)> {
    let Some(member) = &config.member else { return Ok((open_embedded(files)?, None)) };
    let replica = Arc::new(files.connect(member).await?);
    let store = Arc::clone(&replica) as Arc<dyn Store>;
    Ok((store, Some(Replication { replica, authority: files.store_authority(member)?, mirror: files.mirror(member) })))
}

/// Opens the embedded store, and never creates it. A manager with an empty store would refuse all agents, which would then remove
/// their pods.
fn open_embedded(files: &Files) -> Result<Arc<dyn Store>> {
    let file = files.embedded();
    if !file.exists() {
        return Err(Error::failed(format!(
            "the cluster's store {} is missing: put it back, or restore a backup",
            file.display()
        )));
    }
    Ok(Arc::new(Embedded::open(&file).map_err(store_error("opened"))?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_store_is_not_created() {
        let dir = tempfile::tempdir().unwrap();
        let files = Files { state: dir.path().into(), run: dir.path().into() };
        assert!(open_embedded(&files).is_err() && !files.embedded().exists());
    }
}
