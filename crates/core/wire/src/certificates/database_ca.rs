//! The certificate authority of one database instance.
//!
//! It is separate from the cluster's CA, so a database's key cannot authenticate as a cluster server, and a client trusts only
//! that instance.

use crate::authority::{ValidityPeriod, params};
use model::{Error, Result};
use rcgen::{BasicConstraints, CertificateParams, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose};
use std::time::Duration;

/// The validity of the CA's certificate. It outlasts the database instance, because clients keep a copy of it.
const AUTHORITY_VALIDITY: Duration = Duration::from_secs(50 * 365 * 86_400);
/// How long an issued certificate is valid.
const CERTIFICATE_VALIDITY: Duration = Duration::from_secs(365 * 86_400);
/// The longest common name, in bytes (RFC 5280).
const COMMON_NAME_MAX: usize = 64;

/// A certificate and its key, both in PEM form.
pub struct CertifiedKey {
    pub certificate: String,
    pub key: String,
}

/// Creates an authority. Its name has a random part, because clients that trust several instances find authorities by name.
pub fn create() -> Result<CertifiedKey> {
    let key = KeyPair::generate().map_err(|error| failed(&error))?;
    let name = format!("Roost database CA {}", hex::encode(base::env::random_bytes::<8>()));
    let mut params = params(&name, &ValidityPeriod::from_now(AUTHORITY_VALIDITY));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    let certificate = params.self_signed(&key).map_err(|error| failed(&error))?;
    Ok(CertifiedKey { certificate: certificate.pem(), key: key.serialize_pem() })
}

/// Issues a server certificate with a new key for these host names and IP addresses.
pub fn issue(authority: &CertifiedKey, hosts: &[String]) -> Result<CertifiedKey> {
    let sign = || -> std::result::Result<CertifiedKey, rcgen::Error> {
        let issuer = Issuer::from_ca_cert_pem(&authority.certificate, KeyPair::from_pem(&authority.key)?)?;
        // Older clients compare the host with the common name only.
        let name = hosts.iter().find(|host| host.len() <= COMMON_NAME_MAX).map_or("database", String::as_str);
        let mut params = params(name, &ValidityPeriod::from_now(CERTIFICATE_VALIDITY));
        params.subject_alt_names = CertificateParams::new(hosts.to_vec())?.subject_alt_names;
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        params.use_authority_key_identifier_extension = true;
        let key = KeyPair::generate()?;
        Ok(CertifiedKey { certificate: params.signed_by(&key, &issuer)?.pem(), key: key.serialize_pem() })
    };
    sign().map_err(|error| failed(&error))
}

fn failed(error: &rcgen::Error) -> Error {
    Error::failed(format!("cannot make a certificate for the database: {error}"))
}
