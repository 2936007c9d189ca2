//! The certificates of Docker's clients, which cannot send a token.
//!
//! *Invariant:* no CA signs such a certificate, and its holder is [`super::Principal::Anonymous`] on every port. It proves only the
//! possession of a key, for which the manager may have stored a token.

use super::{
    authority::{ValidityPeriod, params},
    key_fingerprint, parse,
};
use model::{Error, Name, Result};
use rcgen::{ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair};
use std::time::Duration;

const ISSUER_NAME: &str = "roost docker client";
/// The distinguished name with the common name [`ISSUER_NAME`], in DER.
pub(crate) const ISSUER: &[u8] = b"\x30\x1e\x31\x1c\x30\x1a\x06\x03\x55\x04\x03\x0c\x13roost docker client";

/// A request has this extension if its client has presented such a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DockerClient {
    /// The project that the client asks for.
    pub project: Name,
    /// The SHA-256 of the client's public key, in hex.
    pub fingerprint: String,
}

impl DockerClient {
    /// Generates a key, and returns a certificate and the key in PEM. Only the token expires.
    pub fn generate(project: &str) -> Result<(String, String)> {
        let failed = |error: rcgen::Error| Error::failed(format!("cannot make a certificate: {error}"));
        let (key, period) = (KeyPair::generate().map_err(failed)?, ValidityPeriod::from_now(Duration::MAX));
        let mut own = params(project, &period);
        own.is_ca = IsCa::ExplicitNoCa;
        own.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        let issuer = Issuer::new(params(ISSUER_NAME, &period), key);
        Ok((own.signed_by(issuer.key(), &issuer).map_err(failed)?.pem(), issuer.key().serialize_pem()))
    }

    pub(crate) fn of(der: &[u8]) -> Option<Self> {
        let certificate = parse(der).ok().filter(|certificate| certificate.issuer().as_raw() == ISSUER)?;
        let project = certificate.subject().iter_common_name().next()?.as_str().ok()?.parse().ok()?;
        Some(Self { project, fingerprint: key_fingerprint(der).ok()? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::{Authority, Principal, Subject, certificate_der, fingerprint};

    #[test]
    fn a_certificate_names_a_project_and_a_key_but_no_principal() {
        let (certificate, _) = DockerClient::generate("shop").unwrap();
        let der = certificate_der(&certificate).unwrap();
        let expected = DockerClient { project: "shop".parse().unwrap(), fingerprint: fingerprint(&certificate).unwrap() };
        assert_eq!(DockerClient::of(&der), Some(expected));
        assert!(Principal::from_certificate(&der).is_err());

        let (posing, _) = DockerClient::generate("server:s1").unwrap();
        let server = Authority::create("c").unwrap().issue(&Subject::Server("s1".parse().unwrap()), Duration::MAX, &[]).unwrap();
        for other in [posing, server.certificate] {
            assert_eq!(DockerClient::of(&certificate_der(&other).unwrap()), None);
        }
    }
}
