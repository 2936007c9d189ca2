//! Certificates and host names of sites. Certificates are self-signed here, or read from the files that users have.

mod chain;
mod der;
mod file;
mod host;
mod key;
#[cfg(test)]
mod tests;

pub use chain::{chain_for, check_certificates, has_certificate_for, warnings};
pub use file::{CertificateFile, split_certificates_and_key};
pub use host::{ascii_host, ascii_url};

use crate::authority::{ValidityPeriod, params};
use api::{Error, Result, Timestamp};
use chain::Certificate;
use rcgen::{KeyPair, SanType};
use rustls_pki_types::{CertificateDer, pem::PemObject as _};
use std::time::Duration;

/// Browsers take no certificate for longer (Apple's limit for those that no public authority has signed).
const SELF_SIGNED_VALIDITY: Duration = Duration::from_secs(825 * 86_400);

/// A certificate for this host name that proves nothing, and its key: both PEM.
pub fn self_signed(host: &str) -> Result<(String, String)> {
    let failed = |error: rcgen::Error| Error::failed(format!("cannot make a certificate for {host}: {error}"));
    let key = KeyPair::generate().map_err(failed)?;
    let mut params = params(host, &ValidityPeriod::from_now(SELF_SIGNED_VALIDITY));
    params.subject_alt_names = vec![SanType::DnsName(host.try_into().map_err(failed)?)];
    let certificate = params.self_signed(&key).map_err(failed)?;
    Ok((certificate.pem(), key.serialize_pem()))
}

fn first_certificate(chain: &str) -> Option<CertificateDer<'static>> {
    CertificateDer::from_pem_slice(chain.as_bytes()).ok()
}

/// When the first certificate of a chain in PEM expires. None: it is no certificate.
pub fn expiry(chain: &str) -> Option<Timestamp> {
    Some(Certificate::parse(&first_certificate(chain)?)?.expires())
}

/// Whether clients accept the first certificate of a chain in PEM for a host name, which may be a wildcard. Only names are looked at.
pub fn covers(chain: &str, host: &str) -> bool {
    first_certificate(chain).is_some_and(|first| Certificate::parse(&first).is_some_and(|certificate| certificate.covers(host)))
}

/// Only the certificates of a text, as PEM. Users keep the key in the same file, and certificates are not secret.
pub fn certificates(text: &str) -> String {
    CertificateFile::read(text.as_bytes(), "the certificate").and_then(|contents| contents.certificates()).unwrap_or_default()
}

/// Refuses a chain and a key, both PEM, that a server cannot use as they are. [`chain_for`] also accepts a chain in another order.
pub fn check_pair(certificate: &str, key: &str) -> Result<()> {
    if first_certificate(&chain_for(certificate, key)?) != first_certificate(certificate) {
        return Err(Error::usage("the certificates are in the wrong order: the one that the key belongs to must be first"));
    }
    Ok(())
}
