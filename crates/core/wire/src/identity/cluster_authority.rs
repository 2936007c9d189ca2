//! The CA as a running manager holds it: the keys, the applied step of a rotation, and the manager's own certificate.

use super::{Identity, authority::Authority, live::LiveIdentity};
use base::{env, sync::IgnorePoison as _};
use model::{
    Error, Result,
    cluster::managers::rotation::{Rotation, RotationStep},
};
use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex, MutexGuard},
};

/// A manager reissues its certificate when its clock has moved by this much, in either direction.
const REISSUE_AFTER_MILLIS: u64 = 6 * 3_600_000;

/// The keys that a manager keeps on its disk.
#[derive(Clone)]
pub struct AuthorityKeys {
    pub issuer: Authority,
    /// The new CA of the latest rotation. It is the issuer from the second phase on.
    pub next: Option<Authority>,
}

/// A callback that stores the keys for the next manager process. It may block.
pub type SaveAuthorities = Arc<dyn Fn(&AuthorityKeys) -> Result<()> + Send + Sync>;

/// The cluster's CA on one manager.
pub struct ClusterAuthority {
    identity: LiveIdentity,
    /// Its lock is held for the whole of a change, so that handshakes need not wait for the disk.
    save: Mutex<SaveAuthorities>,
    held: Mutex<Held>,
}

struct Held {
    keys: AuthorityKeys,
    rotation: Option<Rotation>,
    issued_at: u64,
}

impl ClusterAuthority {
    /// Issues the manager's certificate. Only the name and key of `server` are used, so its certificate may have expired.
    pub fn new(server: &Identity, keys: AuthorityKeys, save: SaveAuthorities) -> Result<Self> {
        let held = Mutex::new(Held { keys, rotation: None, issued_at: 0 });
        let own = Self { identity: server.clone().into(), save: Mutex::new(save), held };
        own.reissue(&mut own.held())?;
        Ok(own)
    }

    /// Like [`Self::new`], for a manager that stores no keys.
    pub fn in_memory(server: &Identity, issuer: Authority) -> Result<Self> {
        Self::new(server, AuthorityKeys { issuer, next: None }, Arc::new(|_| Ok(())))
    }

    /// Returns the manager's identity.
    pub const fn identity(&self) -> &LiveIdentity {
        &self.identity
    }

    /// Returns the CA that signs now.
    pub fn issuer(&self) -> Authority {
        self.held().keys.issuer.clone()
    }

    /// Returns the CAs whose keys this manager has.
    pub fn keys(&self) -> Vec<Authority> {
        let AuthorityKeys { issuer, next } = self.held().keys.clone();
        std::iter::once(issuer).chain(next).collect()
    }

    /// Whether this manager has the key for a CA's certificate.
    pub fn has_key(&self, certificate: &str) -> bool {
        self.keys().iter().any(|one| one.certificate_pem() == certificate)
    }

    /// Returns the certificates of the trusted CAs in PEM, the issuer's first.
    pub fn trusted(&self) -> String {
        self.identity.current().authority.clone()
    }

    /// Returns the issuer and the trusted CAs of one and the same phase.
    pub fn issuer_and_trusted(&self) -> (Authority, String) {
        let held = self.held();
        (held.keys.issuer.clone(), self.trusted())
    }

    /// Returns the fingerprint of the cluster's first CA, which no rotation changes.
    pub fn first_fingerprint(&self) -> String {
        let held = self.held();
        held.rotation.as_ref().map_or_else(|| held.keys.issuer.fingerprint(), |rotation| rotation.first_fingerprint.clone())
    }

    /// Returns the step that this manager has applied, if it also has the new key.
    pub fn applied(&self) -> Option<RotationStep> {
        let held = self.held();
        held.rotation.as_ref().filter(|_| held.keys.next.is_some()).map(|rotation| rotation.step)
    }

    /// Applies a stored rotation, with the keys that this manager has and those `received`. Fails without the issuer's key. Blocks.
    pub fn apply(&self, rotation: &Rotation, mut received: Vec<Authority>) -> Result<()> {
        let save = self.save.lock().ignore_poison();
        if self.applied() >= Some(rotation.step) {
            return Ok(());
        }
        let before = self.keys();
        received.extend(before.iter().cloned());
        let find = |certificate: &str| received.iter().find(|one| one.certificate_pem() == certificate).cloned();
        let issuer = find(rotation.issuer()).ok_or_else(|| Error::conflict("this manager lacks the key of the cluster's CA"))?;
        let keys = AuthorityKeys { issuer, next: find(&rotation.new) };
        let after = std::iter::once(&keys.issuer).chain(&keys.next);
        if after.map(Authority::certificate_pem).ne(before.iter().map(Authority::certificate_pem)) {
            (*save)(&keys)?;
        }
        let mut held = self.held();
        (held.keys, held.rotation) = (keys, Some(rotation.clone()));
        self.reissue(&mut held)
    }

    /// Returns the manager's identity, after reissuing it if that is due.
    pub(crate) fn refresh(&self) -> Result<Arc<Identity>> {
        let mut held = self.held();
        if env::now_millis().abs_diff(held.issued_at) >= REISSUE_AFTER_MILLIS {
            self.reissue(&mut held)?;
        }
        Ok(self.identity.current())
    }

    /// Returns the manager's identity for these hosts, and the lineage of its CA.
    pub(crate) fn for_hosts(&self, hosts: &BTreeSet<String>) -> Result<(Identity, String)> {
        let held = self.held();
        let lineage = held.rotation.as_ref().map(|rotation| rotation.lineage.concat()).unwrap_or_default();
        Ok((held.keys.issuer.for_manager(&self.identity.current(), hosts)?, lineage))
    }

    fn reissue(&self, held: &mut Held) -> Result<()> {
        let issuer = &held.keys.issuer;
        let authority = held.rotation.as_ref().map_or_else(|| issuer.certificate_pem().to_owned(), Rotation::trusted);
        self.identity.replace(Identity { authority, ..issuer.for_manager(&self.identity.current(), &BTreeSet::new())? });
        held.issued_at = env::now_millis();
        Ok(())
    }

    fn held(&self) -> MutexGuard<'_, Held> {
        self.held.lock().ignore_poison()
    }
}
