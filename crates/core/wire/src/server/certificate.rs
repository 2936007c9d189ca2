//! The certificate that a TLS server presents. curl and Prometheus compare it with the host in their URL, so a manager's
//! certificate is reissued when its host names change.

use crate::{
    connection::tls,
    identity::{ClusterAuthority, Identity, LiveIdentity},
};
use base::sync::IgnorePoison as _;
use model::Result;
use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex},
};
use tokio_rustls::TlsAcceptor;

/// A provider of the TLS settings for each new connection. Cheap to clone.
#[derive(Clone)]
pub struct Certificate(pub(super) Arc<dyn Fn() -> TlsAcceptor + Send + Sync>);

impl Certificate {
    /// Presents the identity's current certificate.
    pub(super) fn of(identity: LiveIdentity) -> Result<Self> {
        Self::cached(move || Ok(identity.current()), |current: &Arc<Identity>| acceptor(current, ""))
    }

    /// Presents a manager's certificate, and reissues it whenever `hosts` returns different names or the CA changes.
    pub fn for_hosts(
        authority: Arc<ClusterAuthority>,
        hosts: impl Fn() -> BTreeSet<String> + Send + Sync + 'static,
    ) -> Result<Self> {
        let own = Arc::clone(&authority);
        Self::cached(
            move || Ok((own.refresh()?, hosts())),
            move |input: &(Arc<Identity>, BTreeSet<String>)| {
                // A name that no certificate can hold must not keep the others, or a new CA, out of it.
                let names = input.1.iter().filter(|name| name.is_ascii()).cloned().collect();
                let (identity, lineage) = authority.for_hosts(&names)?;
                acceptor(&identity, &lineage)
            },
        )
    }

    /// Calls `build` whenever `input` returns a different value.
    fn cached<T: PartialEq + Send + 'static>(
        input: impl Fn() -> Result<T> + Send + Sync + 'static,
        build: impl Fn(&T) -> Result<TlsAcceptor> + Send + Sync + 'static,
    ) -> Result<Self> {
        let first = input()?;
        let last = Mutex::new((build(&first)?, first));
        Ok(Self(Arc::new(move || {
            let wanted = input();
            let (current, used) = &mut *last.lock().ignore_poison();
            let updated = wanted.and_then(|wanted| {
                if *used != wanted {
                    *used = wanted;
                    *current = build(&*used)?;
                }
                Ok(())
            });
            if let Err(error) = updated {
                tracing::warn!(%error, "the former certificate stays in use");
            }
            current.clone()
        })))
    }
}

fn acceptor(identity: &Identity, lineage: &str) -> Result<TlsAcceptor> {
    tls::server_config(identity, lineage).map(TlsAcceptor::from)
}
