//! The certificate that a TLS server presents. curl and Prometheus compare it with the host in their URL, so a manager's
//! certificate is reissued when its host names change.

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

/// A provider of the TLS settings for each new connection. Cheap to clone.
#[derive(Clone)]
pub struct Certificate(pub(super) Arc<dyn Fn() -> TlsAcceptor + Send + Sync>);

impl Certificate {
    /// Always presents the identity's own certificate.
    pub(super) fn fixed(identity: &Identity) -> Result<Self> {
        let acceptor = acceptor(identity)?;
        Ok(Self(Arc::new(move || acceptor.clone())))
    }

    /// Presents a certificate for the identity's key, and reissues it whenever `hosts` returns different names or addresses.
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
