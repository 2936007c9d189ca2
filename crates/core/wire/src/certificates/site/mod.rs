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
pub use host::{ascii_host, ascii_url, split_url};

use crate::authority::{ValidityPeriod, params};
use chain::Certificate;
use model::{Error, Result, Timestamp};
use rcgen::{KeyPair, SanType};
use rustls_pki_types::{CertificateDer, pem::PemObject as _};
use std::time::Duration;

/// The validity of a self-signed certificate. It is Apple's limit for certificates that no public CA has signed.
const SELF_SIGNED_VALIDITY: Duration = Duration::from_secs(825 * 86_400);

/// Creates a self-signed certificate for this host name or IP address, and returns it with its key, both in PEM.
pub fn self_signed(host: &str) -> Result<(String, String)> {
    let failed = |error: rcgen::Error| Error::failed(format!("cannot make a certificate for {host}: {error}"));
    let key = KeyPair::generate().map_err(failed)?;
    let mut params = params(host, &ValidityPeriod::from_now(SELF_SIGNED_VALIDITY));
    params.subject_alt_names = vec![match host.parse() {
        Ok(address) => SanType::IpAddress(address),
        Err(_) => SanType::DnsName(host.try_into().map_err(failed)?),
    }];
    let certificate = params.self_signed(&key).map_err(failed)?;
    Ok((certificate.pem(), key.serialize_pem()))
}

fn first_certificate(chain: &str) -> Option<CertificateDer<'static>> {
    CertificateDer::from_pem_slice(chain.as_bytes()).ok()
}

/// Returns the expiry time of the first certificate in a PEM chain, or `None` if it cannot be parsed.
pub fn expiry(chain: &str) -> Option<Timestamp> {
    Some(Certificate::parse(&first_certificate(chain)?)?.expires())
}

/// Whether the first certificate in a PEM chain is valid for a host name, which may be a wildcard. Only the names are checked.
pub fn covers(chain: &str, host: &str) -> bool {
    first_certificate(chain).is_some_and(|first| Certificate::parse(&first).is_some_and(|certificate| certificate.covers(host)))
}

/// Extracts only the certificates from a text, as PEM. Users keep the key in the same file, and the key is secret while the
/// certificates are not.
pub fn certificates(text: &str) -> String {
    CertificateFile::read(text.as_bytes(), "the certificate").and_then(|contents| contents.certificates()).unwrap_or_default()
}

/// Returns an error if a server cannot use this PEM chain and key unchanged. [`chain_for`] also accepts a chain in another order.
pub fn check_pair(certificate: &str, key: &str) -> Result<()> {
    if first_certificate(&chain_for(certificate, key)?) != first_certificate(certificate) {
        return Err(Error::usage("the certificates are in the wrong order: the one that the key belongs to must be first"));
    }
    Ok(())
}
