//! The cluster's certificate authority. It creates and signs certificates for a subject that the caller chooses.

use super::{Identity, Principal};
use base::env;
use model::{Error, Name, Result};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose,
    IsCa, Issuer, KeyPair, KeyUsagePurpose, PublicKeyData, SanType, SerialNumber,
};
use rustls_pki_types::{CertificateDer, CertificateSigningRequestDer, pem::PemObject as _};
use sha2::{Digest as _, Sha256};
use std::{collections::BTreeSet, fmt, net::IpAddr, sync::Arc, time::Duration};
use x509_parser::{certification_request::X509CertificationRequest, prelude::FromDer as _};

/// The validity of the CA's certificate. It outlasts most clusters.
pub const AUTHORITY_VALIDITY: Duration = Duration::from_secs(3650 * 86_400);
/// The cluster's own certificates are backdated by this much, which covers a clock that is set to any local time.
const BACKDATING: Duration = Duration::from_secs(86_400);
/// The organisational unit in the certificate that a manager issues to itself.
pub(crate) const MANAGER_MARK: &str = "manager";
/// The organisational unit of a CA whose managers all have [`MANAGER_MARK`]. The CAs of earlier releases lack it.
pub(crate) const MARKS_MANAGERS: &str = "marks managers";
/// The start of an endorsement's common name. The fingerprint of the next CA follows.
pub(crate) const SUCCESSOR_PREFIX: &str = "successor:";
/// The certificates of sites and databases are backdated by this much, because clocks differ.
pub const CLOCK_SKEW: Duration = Duration::from_secs(60);
/// The validity of the certificate that a manager issues to itself.
const MANAGER_VALIDITY: Duration = Duration::from_secs(365 * 86_400);
/// The upper limit on any certificate's validity. It also keeps the expiry date within the range of X.509.
const MAX_VALIDITY: Duration = Duration::from_secs(100 * 365 * 86_400);

/// The subject of a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Subject {
    /// A server of the cluster. Its certificate is valid for both TLS clients and TLS servers.
    Server(Name),
    /// A user or program. Its certificate is valid only for TLS clients.
    User(Name),
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Server(name) => write!(f, "server:{name}"),
            Self::User(name) => write!(f, "user:{name}"),
        }
    }
}

/// The cluster's authority: its certificate and its key (ECDSA P-256). Cheap to clone.
#[derive(Clone)]
pub struct Authority {
    certificate: Arc<str>,
    der: CertificateDer<'static>,
    issuer: Arc<Issuer<'static, KeyPair>>,
}

/// A certificate's validity period, in milliseconds since the Unix epoch.
pub(crate) struct ValidityPeriod {
    pub from: u64,
    pub until: u64,
}

impl ValidityPeriod {
    fn backdated(valid: Duration) -> Self {
        Self { from: env::now_millis().saturating_sub(millis(BACKDATING)), ..Self::from_now(valid) }
    }

    /// Returns a period that starts [`CLOCK_SKEW`] ago and ends `valid` from now.
    pub fn from_now(valid: Duration) -> Self {
        let now = env::now_millis();
        Self { from: now.saturating_sub(millis(CLOCK_SKEW)), until: now.saturating_add(millis(valid.min(MAX_VALIDITY))) }
    }
}

impl Authority {
    /// Creates a CA for the cluster of this name, valid for [`AUTHORITY_VALIDITY`].
    pub fn create(cluster: &str) -> Result<Self> {
        Self::self_signed(params(&format!("roost authority of {cluster}"), &ValidityPeriod::backdated(AUTHORITY_VALIDITY)))
    }

    /// Creates a CA under which only a holder of its key passes as a manager. `number` gives each CA of a cluster its own name.
    pub fn for_cluster(cluster: &str, number: u32) -> Result<Self> {
        let name = format!("roost authority {number} of {cluster}");
        let mut params = params(&name, &ValidityPeriod::backdated(AUTHORITY_VALIDITY));
        params.distinguished_name.push(DnType::OrganizationalUnitName, MARKS_MANAGERS);
        Self::self_signed(params)
    }

    /// Returns this CA's certificate, and one in which it names its successor. That one identifies no principal.
    pub fn endorse(&self, successor: &Self) -> Result<String> {
        let period = ValidityPeriod { from: 0, ..ValidityPeriod::from_now(MAX_VALIDITY) };
        let mut params = params(&format!("{SUCCESSOR_PREFIX}{}", successor.fingerprint()), &period);
        params.is_ca = IsCa::ExplicitNoCa;
        params.use_authority_key_identifier_extension = true;
        Ok(format!("{}{}", self.certificate, self.certify(successor.issuer.key(), &params)?))
    }

    fn self_signed(mut params: CertificateParams) -> Result<Self> {
        let key = KeyPair::generate().map_err(|e| failed("cannot make the authority's key", &e))?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let certificate = params.self_signed(&key).map_err(|e| failed("cannot make the authority's certificate", &e))?;
        Self::from_pem(&certificate.pem(), &key.serialize_pem())
    }

    /// Loads a CA from PEM. Fails if either text is damaged or the key belongs to another certificate.
    pub fn from_pem(certificate: &str, key: &str) -> Result<Self> {
        let key = KeyPair::from_pem(key).map_err(|e| failed("cannot read the authority's key", &e))?;
        let der = CertificateDer::from_pem_slice(certificate.as_bytes())
            .map_err(|e| failed("cannot read the authority's certificate", &e))?;
        if super::public_key(&der)? != key.subject_public_key_info() {
            return Err(Error::failed("the authority's key does not belong to its certificate"));
        }
        let issuer = Issuer::from_ca_cert_der(&der, key).map_err(|e| failed("cannot read the authority's certificate", &e))?;
        Ok(Self { certificate: certificate.into(), der, issuer: Arc::new(issuer) })
    }

    /// The authority's certificate, PEM.
    pub fn certificate_pem(&self) -> &str {
        &self.certificate
    }

    /// Returns the CA's private key in PEM. This key can issue a certificate for any identity in the cluster.
    pub fn key_pem(&self) -> String {
        self.issuer.key().serialize_pem()
    }

    /// Returns the SHA-256 of the certificate's DER in hex, which is the value that a join token pins.
    pub fn fingerprint(&self) -> String {
        hex::encode(Sha256::digest(&self.der))
    }

    /// Generates a key and issues a certificate for it. This is used for the first server and for users.
    pub fn issue(&self, subject: &Subject, valid: Duration, addresses: &[IpAddr]) -> Result<Identity> {
        self.issue_for(subject, &ValidityPeriod::backdated(valid), addresses)
    }

    pub(crate) fn issue_for(&self, subject: &Subject, period: &ValidityPeriod, addresses: &[IpAddr]) -> Result<Identity> {
        let key = KeyPair::generate().map_err(|e| failed("cannot make a key", &e))?;
        let certificate = self.certify(&key, &leaf(subject, period, addresses))?;
        Ok(Identity { certificate, key: key.serialize_pem(), authority: self.certificate.to_string() })
    }

    /// Issues a certificate for the public key in a PEM signing request. The certificate is for `subject`, and all other content
    /// of the request is ignored.
    pub fn sign(&self, csr_pem: &str, subject: &Subject, valid: Duration, addresses: &[IpAddr]) -> Result<String> {
        let request = CertificateSigningRequestParams::from_pem(csr_pem)
            .map_err(|e| Error::usage(format!("the certificate signing request for {subject} cannot be used: {e}")))?;
        self.certify(&request.public_key, &leaf(subject, &ValidityPeriod::backdated(valid), addresses))
    }

    /// Issues a manager's certificate for a server's key and name, and for these host names and IP addresses.
    pub(crate) fn for_manager(&self, identity: &Identity, hosts: &BTreeSet<String>) -> Result<Identity> {
        let Principal::Server { name, .. } = identity.principal()? else {
            return Err(Error::failed("only servers have host names"));
        };
        let key = KeyPair::from_pem(&identity.key).map_err(|e| failed("cannot read this server's key", &e))?;
        let period = ValidityPeriod::backdated(MANAGER_VALIDITY);
        let named = CertificateParams::new(Vec::from_iter(hosts.clone())).map_err(|e| failed("cannot name a host", &e))?;
        let mut params = leaf(&Subject::Server(name), &period, &[]);
        params.distinguished_name.push(DnType::OrganizationalUnitName, MANAGER_MARK);
        params.subject_alt_names = named.subject_alt_names;
        Ok(Identity { certificate: self.certify(&key, &params)?, ..identity.clone() })
    }

    fn certify(&self, key: &impl PublicKeyData, params: &CertificateParams) -> Result<String> {
        let certificate = params.signed_by(key, &self.issuer).map_err(|e| failed("cannot sign a certificate", &e))?;
        Ok(certificate.pem())
    }
}

/// Creates a certificate signing request for an existing key. Both are in PEM.
pub fn signing_request_for(key: &str) -> Result<String> {
    let key = KeyPair::from_pem(key).map_err(|e| failed("cannot read this server's key", &e))?;
    serialize_request(&key)
}

/// Returns the fingerprint of the key in a signing request. It does not verify the signature, which [`Authority::sign`] does.
pub fn requested_key(csr_pem: &str) -> Option<String> {
    let der = CertificateSigningRequestDer::from_pem_slice(csr_pem.as_bytes()).ok()?;
    let (_, request) = X509CertificationRequest::from_der(&der).ok()?;
    Some(hex::encode(Sha256::digest(request.certification_request_info.subject_pki.raw)))
}

/// Generates a key, and returns a certificate signing request for it and the key, both in PEM. The key never leaves the server.
pub fn signing_request() -> Result<(String, String)> {
    let key = KeyPair::generate().map_err(|e| failed("cannot make a key", &e))?;
    Ok((serialize_request(&key)?, key.serialize_pem()))
}

fn serialize_request(key: &KeyPair) -> Result<String> {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    let csr = params.serialize_request(key).and_then(|csr| csr.pem());
    csr.map_err(|e| failed("cannot make a certificate signing request", &e))
}

fn leaf(subject: &Subject, period: &ValidityPeriod, addresses: &[IpAddr]) -> CertificateParams {
    let mut params = params(&subject.to_string(), period);
    params.is_ca = IsCa::ExplicitNoCa;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = match subject {
        Subject::Server(_) => vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth],
        Subject::User(_) => vec![ExtendedKeyUsagePurpose::ClientAuth],
    };
    params.subject_alt_names = addresses.iter().copied().map(SanType::IpAddress).collect();
    params.use_authority_key_identifier_extension = true;
    params
}

pub(crate) fn params(common_name: &str, period: &ValidityPeriod) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, common_name);
    let epoch = rcgen::date_time_ymd(1970, 1, 1);
    params.not_before = epoch + Duration::from_millis(period.from);
    params.not_after = epoch + Duration::from_millis(period.until);
    // A serial number must be positive and at most 20 octets long (RFC 5280, section 4.1.2.2).
    let mut serial: [u8; 16] = env::random_bytes();
    serial[0] = serial[0] & 0x7f | 0x40;
    params.serial_number = Some(SerialNumber::from_slice(&serial));
    params
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

fn failed(what: &str, error: &dyn std::error::Error) -> Error {
    Error::failed(format!("{what}: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::Principal;
    use model::Kind;

    const DAY: Duration = Duration::from_secs(86_400);

    fn alice() -> Subject {
        Subject::User("alice".parse().unwrap())
    }

    #[test]
    fn an_authority_round_trips_through_pem() {
        let authority = Authority::create("test").unwrap();
        let again = Authority::from_pem(authority.certificate_pem(), &authority.key_pem()).unwrap();
        assert_eq!(again.fingerprint(), authority.fingerprint());
        assert_eq!(again.fingerprint().len(), 64);
        let other = Authority::create("test").unwrap();
        let error = Authority::from_pem(authority.certificate_pem(), &other.key_pem()).err().unwrap();
        assert_eq!(error.message, "the authority's key does not belong to its certificate");
    }

    #[test]
    fn the_subject_decides_not_the_request() {
        let authority = Authority::create("test").unwrap();
        let key = KeyPair::generate().unwrap();
        let mut requested = CertificateParams::new(vec!["manager.example".to_owned()]).unwrap();
        requested.distinguished_name.push(DnType::CommonName, "server:manager");
        requested.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let csr = requested.serialize_request(&key).unwrap().pem().unwrap();
        let certificate = authority.sign(&csr, &alice(), DAY, &[]).unwrap();
        let der = CertificateDer::from_pem_slice(certificate.as_bytes()).unwrap();
        assert_eq!(Principal::from_certificate(&der).unwrap(), Principal::User("alice".parse().unwrap()));
        let (_, parsed) = x509_parser::parse_x509_certificate(&der).unwrap();
        assert!(!parsed.is_ca());
        assert!(parsed.subject_alternative_name().unwrap().is_none());
    }

    #[test]
    fn an_invalid_signing_request_is_rejected() {
        let authority = Authority::create("test").unwrap();
        let (csr, _) = signing_request().unwrap();
        let middle = csr.len() / 2;
        let forged = format!("{}{}", &csr[..middle], csr[middle..].replacen('A', "B", 1));
        for text in ["", "hello", authority.certificate_pem(), &forged] {
            assert_eq!(authority.sign(text, &alice(), DAY, &[]).unwrap_err().kind, Kind::Usage, "{text}");
        }
    }

    #[test]
    fn certificates_begin_a_little_early_and_end_when_asked() {
        let authority = Authority::create("test").unwrap();
        let before = env::now_millis();
        let identity = authority.issue(&alice(), 90 * DAY, &[[10, 0, 0, 1].into()]).unwrap();
        let expires = identity.expires().unwrap().0;
        let wanted = before + millis(90 * DAY);
        assert!((wanted - 1000..wanted + 60_000).contains(&expires));
        let der = identity.certificate_der().unwrap();
        let (_, parsed) = x509_parser::parse_x509_certificate(&der).unwrap();
        let begins = u64::try_from(parsed.validity().not_before.timestamp()).unwrap();
        assert!(begins <= before / 1000 - 7200);
        assert!(authority.issue(&alice(), Duration::MAX, &[]).is_ok());
    }
}
