//! The manager's process, which converts the store if the requested members need that, and then runs the control plane.

use super::{Member, RoleHost, Settings, Storage, failed, resolve};
use crate::{
    cluster::{daemon::Main, etcd::Etcd, handle::Handle, layout::Layout},
    os,
};
use api::{Error, Kind, Result, path};
use base::supervise::Scope;
use std::{
    net::Ipv4Addr,
    rc::{Rc, Weak},
    sync::Arc,
    time::Duration,
};
use store::Store;
use wire::identity::{Authority, AuthorityKeys, Identity};

/// The time that copying the store takes. A manager that dies meanwhile keeps the old store.
const CONVERSION_TIME: Duration = Duration::from_millis(500);

/// The arguments of the control plane.
struct Opened {
    options: control::Options,
    store: Arc<dyn Store>,
}

pub fn main(host: Weak<RoleHost>) -> Main {
    Box::new(move |scope| {
        let host = Handle::new(Weak::clone(&host));
        let opened = open(&host);
        Box::pin(async move { run(host, opened.map_err(|error| error.message)?, scope).await })
    })
}

async fn run(host: Handle<RoleHost>, mut opened: Opened, scope: Scope) -> Result<(), String> {
    let own = opened.options.server.clone();
    let converts = match opened.options.replication.as_ref().map(|replication| Arc::clone(&replication.replica)) {
        Some(replica) => control::should_embed(&*replica, &own).await,
        None => control::membership(&*opened.store).await.map_err(|error| error.message)?.needs_replication(&own),
    };
    if converts {
        tokio::time::sleep(CONVERSION_TIME).await;
        match convert(&host) {
            Ok(()) => opened = open(&host).map_err(|error| error.message)?,
            Err(error) => opened.options.conversion_error = Some(error.message),
        }
    }
    let ended = control::run(opened.options, opened.store, scope).await;
    ended.map_err(|error| Error::from_chain(Kind::Failed, "the control plane ended", &error).details.join(": "))
}

fn not_a_manager() -> Error {
    Error::failed("the server is not a manager")
}

fn open(host: &Handle<RoleHost>) -> Result<Opened> {
    let host = resolve(host)?;
    let (layout, storage) = (Layout::of(&host.settings.name), host.storage.borrow().clone());
    std::fs::create_dir_all(layout.state()).map_err(failed)?;
    let (store, replication) = match storage {
        Some(Storage::Embedded(store)) => (store.open(), None),
        Some(Storage::Replicated(Member { etcd, node, authority: Some(authority), .. })) => {
            let replica = etcd.connect(&node);
            let store: Arc<dyn Store> = replica.clone();
            (store, Some(control::Replication { replica, authority, mirror: layout.mirror() }))
        }
        _ => return Err(not_a_manager()),
    };
    let (own, next) = (Handle::new(Rc::downgrade(&host)), host.next_authority.borrow().clone());
    let options = control::Options {
        has_console: host.has_console.get(),
        server: host.settings.name.clone(),
        identity: Identity::clone(&host.settings.identity.current()),
        authority: AuthorityKeys { issuer: host.authority().ok_or_else(not_a_manager)?, next },
        save_authority: Arc::new(move |keys| {
            let host = own.get().filter(|host| host.runs_manager()).ok_or_else(not_a_manager)?;
            host.authority.replace(Some(keys.issuer.clone()));
            host.next_authority.replace(keys.next.clone());
            Ok(())
        }),
        listen: (Ipv4Addr::UNSPECIFIED, path::MANAGER_PORT).into(),
        socket: layout.socket(),
        secrets: host.keys()?,
        events: layout.state().join("events"),
        store_file: layout.state().join("store"),
        providers: Arc::clone(&host.settings.providers),
        replication,
        conversion_error: None,
    };
    Ok(Opened { options, store })
}

/// Changes from the embedded store to etcd, or back. The log stays the same, so its revisions and observers continue.
fn convert(host: &Handle<RoleHost>) -> Result<()> {
    let host = resolve(host)?;
    let (Settings { name, machine, .. }, storage) = (&host.settings, host.storage.borrow().clone());
    if host.fails_conversion.get() || machine.is_disk_full() {
        return Err(Error::failed("the new store cannot be written"));
    }
    let converted = match storage.ok_or_else(not_a_manager)? {
        Storage::Embedded(store) => {
            os::note("converts the embedded store to etcd");
            let authority = Authority::create("store")?;
            let (etcd, node) = Etcd::found(store, authority.certificate_pem(), name, machine);
            Storage::Replicated(Member { etcd, node, authority: Some(authority), has_data: true })
        }
        Storage::Replicated(Member { etcd, node, .. }) => {
            os::note("converts etcd to an embedded store");
            if etcd.members().len() > 1 {
                os::fail(format!("the store is converted while it has other members: {:?}", etcd.members()));
            }
            node.stop();
            Storage::Embedded(etcd.store())
        }
    };
    host.storage.replace(Some(converted));
    Ok(())
}
