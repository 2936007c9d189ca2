//! Certificates of sites: made for tests and closed networks, or brought along by people.

use crate::authority::{Period, params};
use api::{Error, Result, Timestamp};
use rcgen::{KeyPair, SanType};
use rustls::{client::verify_server_name, crypto::ring::sign::any_supported_type, server::ParsedCertificate, sign::CertifiedKey};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName, pem::PemObject as _};
use std::time::Duration;

/// Browsers take no certificate for longer (Apple's limit for those that no public authority has signed).
const VALID: Duration = Duration::from_secs(825 * 86_400);

/// A certificate for this host name that proves nothing, and its key: both PEM.
pub fn self_signed(host: &str) -> Result<(String, String)> {
    let failed = |error: rcgen::Error| Error::failed(format!("cannot make a certificate for {host}: {error}"));
    let key = KeyPair::generate().map_err(failed)?;
    let mut params = params(host, &Period::lasting(VALID));
    params.subject_alt_names = vec![SanType::DnsName(host.try_into().map_err(failed)?)];
    let certificate = params.self_signed(&key).map_err(failed)?;
    Ok((certificate.pem(), key.serialize_pem()))
}

/// When the first certificate of a chain in PEM expires. None: it is no certificate.
pub fn expiry(chain: &str) -> Option<Timestamp> {
    let first = CertificateDer::from_pem_slice(chain.as_bytes()).ok()?;
    let (_, certificate) = x509_parser::parse_x509_certificate(&first).ok()?;
    Some(Timestamp(u64::try_from(certificate.validity().not_after.timestamp()).ok()? * 1_000))
}

/// Whether clients accept the first certificate of a chain in PEM for a host name, which may be a wildcard. Only names are looked at.
pub fn covers(chain: &str, host: &str) -> bool {
    let (first, name) = (CertificateDer::from_pem_slice(chain.as_bytes()), ServerName::try_from(host.replace('*', "any-label")));
    first.ok().zip(name.ok()).is_some_and(|(first, name)| {
        ParsedCertificate::try_from(&first).is_ok_and(|parsed| verify_server_name(&parsed, &name).is_ok())
    })
}

/// Only the certificates of a text in PEM. People keep the key in the same file, and certificates are shown to everybody.
pub fn certificates(text: &str) -> String {
    const BEGIN: &str = "-----BEGIN CERTIFICATE-----";
    const END: &str = "-----END CERTIFICATE-----";
    text.split(BEGIN).skip(1).filter_map(|rest| Some(format!("{BEGIN}{}{END}\n", rest.split_once(END)?.0))).collect()
}

/// Refuses a certificate and a key, both PEM, that cannot be read or do not belong together, and says which it is.
pub fn check_pair(certificate: &str, key: &str) -> Result<()> {
    let chain: std::result::Result<Vec<_>, _> = CertificateDer::pem_slice_iter(certificate.as_bytes()).collect();
    let chain = chain.ok().filter(|chain| !chain.is_empty()).ok_or_else(|| Error::usage("the certificate is not in PEM form"))?;
    let key = PrivateKeyDer::from_pem_slice(key.as_bytes())
        .map_err(|_| Error::usage("the key is not in PEM form, or has a password"))?;
    let key = any_supported_type(&key)
        .map_err(|_| Error::usage("the key is of no kind that is known here: use RSA, ECDSA or Ed25519"))?;
    match CertifiedKey::new(chain, key).keys_match() {
        Err(rustls::Error::InconsistentKeys(rustls::InconsistentKeys::KeyMismatch)) => {
            Err(Error::usage("the key belongs to another certificate"))
        }
        Err(rustls::Error::InvalidCertificate(_)) => Err(Error::usage("the certificate is damaged")),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_covers_its_own_names() {
        for (made_for, host, expected) in [
            ("blog.example", "blog.example", true),
            ("blog.example", "shop.example", false),
            ("*.a.example", "b.a.example", true),
            ("*.a.example", "*.a.example", true),
            ("*.a.example", "a.example", false),
            ("b.a.example", "*.a.example", false),
        ] {
            assert_eq!(covers(&self_signed(made_for).unwrap().0, host), expected, "{made_for} for {host}");
        }
    }

    #[test]
    fn a_pair_belongs_together_and_what_does_not_is_said() {
        let (certificate, key) = self_signed("blog.example").unwrap();
        let (other, _) = self_signed("blog.example").unwrap();
        check_pair(&certificate, &key).unwrap();
        check_pair(&format!("{certificate}{other}"), &key).unwrap();
        assert_eq!(certificates(&format!("{key}{certificate}{key}{other}")), format!("{certificate}{other}"));
        assert!(expiry(&certificate).is_some() && expiry(&key).is_none());
        let why = |certificate: &str, key: &str| check_pair(certificate, key).unwrap_err().message;
        assert_eq!(why(&other, &key), "the key belongs to another certificate");
        assert_eq!(why("x", &key), "the certificate is not in PEM form");
        assert!(why(&certificate, &certificate).starts_with("the key is not in PEM form"));
    }
}
