//! The certificate that a server shows. curl and Prometheus compare it with the host in their URL, so a manager's follows its host names.

use crate::{
    connection::tls,
    identity::{Authority, Identity},
};
use api::Result;
use base::sync::IgnorePoison as _;
use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex},
};
use tokio_rustls::TlsAcceptor;

/// Gives the TLS settings for the next connection. Cheap to clone.
#[derive(Clone)]
pub struct Certificate(pub(super) Arc<dyn Fn() -> TlsAcceptor + Send + Sync>);

impl Certificate {
    /// The identity's own certificate.
    pub(super) fn fixed(identity: &Identity) -> Result<Self> {
        let acceptor = acceptor(identity)?;
        Ok(Self(Arc::new(move || acceptor.clone())))
    }

    /// A certificate for the identity's key that is signed again whenever `hosts` gives other names or addresses.
    pub fn for_hosts(
        identity: Identity,
        authority: Authority,
        hosts: impl Fn() -> BTreeSet<String> + Send + Sync + 'static,
    ) -> Result<Self> {
        let last = Mutex::new((BTreeSet::new(), acceptor(&identity)?));
        Ok(Self(Arc::new(move || {
            let wanted = hosts();
            let (named, current) = &mut *last.lock().ignore_poison();
            if *named != wanted {
                match authority.with_hosts(&identity, &wanted).and_then(|identity| acceptor(&identity)) {
                    Ok(fresh) => *current = fresh,
                    Err(error) => tracing::warn!(%error, "the certificate keeps its former host names"),
                }
                *named = wanted;
            }
            current.clone()
        })))
    }
}

fn acceptor(identity: &Identity) -> Result<TlsAcceptor> {
    tls::server_config(identity).map(TlsAcceptor::from)
}
