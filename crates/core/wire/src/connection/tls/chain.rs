//! Finds the CA that has issued a server's certificate, among the trusted CAs and the successors that they have endorsed.

use crate::identity::{
    authority::{MANAGER_MARK, MARKS_MANAGERS, SUCCESSOR_PREFIX},
    manager_mark, parse,
};
use rustls::{
    CertificateError, Error, RootCertStore, client::verify_server_cert_signed_by_trust_anchor, crypto::ring,
    server::ParsedCertificate,
};
use rustls_pki_types::{CertificateDer, UnixTime};
use sha2::{Digest as _, Sha256};

pub(super) fn fingerprint(der: &[u8]) -> String {
    hex::encode(Sha256::digest(der))
}

pub(super) fn find(chain: &[CertificateDer<'_>], wanted: &str) -> Option<CertificateDer<'static>> {
    chain.iter().find(|der| fingerprint(der) == wanted).map(|der| der.clone().into_owned())
}

/// Verifies `leaf` and returns its CA. The endorsements in `chain` are read once, oldest first.
pub(super) fn issuer(
    leaf: &CertificateDer<'_>,
    chain: &[CertificateDer<'_>],
    mut trusted: Vec<CertificateDer<'static>>,
    now: UnixTime,
) -> Result<CertificateDer<'static>, Error> {
    let direct = verify(leaf, &trusted, now);
    if direct.is_ok() {
        return direct;
    }
    for endorsement in chain {
        if let Some(next) = successor(endorsement, chain).filter(|_| verify(endorsement, &trusted, now).is_ok()) {
            trusted = vec![next];
            if let Ok(found) = verify(leaf, &trusted, now) {
                return Ok(found);
            }
        }
    }
    direct
}

fn successor(endorsement: &[u8], chain: &[CertificateDer<'_>]) -> Option<CertificateDer<'static>> {
    let parsed = parse(endorsement).ok()?;
    let name = parsed.subject().iter_common_name().next()?.as_str().ok()?;
    find(chain, name.strip_prefix(SUCCESSOR_PREFIX)?)
}

fn verify(
    leaf: &CertificateDer<'_>,
    trusted: &[CertificateDer<'static>],
    now: UnixTime,
) -> Result<CertificateDer<'static>, Error> {
    let (leaf, algorithms) = (ParsedCertificate::try_from(leaf)?, ring::default_provider().signature_verification_algorithms);
    let mut failure = Error::from(CertificateError::UnknownIssuer);
    for authority in trusted {
        let mut roots = RootCertStore::empty();
        roots.add(authority.clone())?;
        match verify_server_cert_signed_by_trust_anchor(&leaf, &roots, &[], now, algorithms.all) {
            Ok(()) => return Ok(authority.clone()),
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

/// Whether a verified certificate may be a manager's. The CA decides whether the mark is needed, so no server can opt out.
pub(super) fn may_be_manager(leaf: &[u8], issuer: &[u8]) -> bool {
    has_unit(leaf, MANAGER_MARK) || !has_unit(issuer, MARKS_MANAGERS)
}

fn has_unit(der: &[u8], unit: &str) -> bool {
    parse(der).is_ok_and(|parsed| manager_mark::has_unit(parsed.subject(), unit))
}
