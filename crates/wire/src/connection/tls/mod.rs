//! TLS 1.3 within the cluster: the trust configuration, and readable errors for failed handshakes.

use crate::identity::{Identity, Principal};
use api::{Error, Name, Result, Timestamp};
use base::env;
use rustls::{
    AlertDescription, CertificateError, ClientConfig, DigitallySignedStruct, OtherError, RootCertStore, ServerConfig,
    SignatureScheme,
    client::{
        Resumption,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor,
    },
    crypto::{CryptoProvider, ring},
    server::{NoServerSessionStorage, ParsedCertificate, WebPkiClientVerifier},
    time_provider::TimeProvider,
    version::TLS13,
};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use sha2::{Digest as _, Sha256};
use std::{collections::BTreeSet, error::Error as StdError, io, net::SocketAddr, sync::Arc, time::Duration};

/// The address and TLS settings of a server to connect to.
pub(crate) struct Remote {
    pub address: SocketAddr,
    pub config: Arc<ClientConfig>,
    own: Option<ClientCertificate>,
    /// How long refused connections are retried.
    pub retry_for: Duration,
}

/// The subject and expiry of the client's own certificate.
struct ClientCertificate {
    principal: Principal,
    expires: Timestamp,
}

impl Remote {
    /// Connects with a client certificate and accepts any server of the cluster, or only the server `expect` if it is set.
    pub fn new(address: SocketAddr, identity: &Identity, expect: Option<Name>) -> Result<Self> {
        Self::with_keys(address, identity, expect, Arc::default())
    }

    /// Like [`Self::new`], and the fingerprint of the server's key must be among `keys`, unless that set is empty.
    pub fn with_keys(
        address: SocketAddr,
        identity: &Identity,
        expect: Option<Name>,
        keys: Arc<BTreeSet<String>>,
    ) -> Result<Self> {
        let trust = Trust::Authority(roots(identity.authority_der()?)?);
        let config = client(Verifier { trust, expect, keys })?
            .with_client_auth_cert(vec![identity.certificate_der()?], identity.key_der()?)
            .map_err(|e| Error::failed(format!("certificate and key do not fit: {e}")))?;
        let own = ClientCertificate { principal: identity.principal()?, expires: identity.expires()? };
        Ok(Self { address, config: without_resumption(config), own: Some(own), retry_for: Duration::ZERO })
    }

    /// Connects without a client certificate, and accepts a server whose CA has this fingerprint.
    pub fn pinned(address: SocketAddr, fingerprint: &str) -> Result<Self> {
        let trust = Trust::Fingerprint(fingerprint.to_owned());
        let config = client(Verifier { trust, expect: None, keys: Arc::default() })?.with_no_client_auth();
        Ok(Self { address, config: without_resumption(config), own: None, retry_for: Duration::ZERO })
    }

    /// Fails if the client's own certificate has expired. Every server would reject it, so the error is reported before
    /// connecting.
    pub fn check_not_expired(&self) -> Result<()> {
        match &self.own {
            Some(own) if own.expires.0 <= env::now_millis() => Err(own.expired()),
            _ => Ok(()),
        }
    }
}

impl ClientCertificate {
    fn expired(&self) -> Error {
        let on = format_time(self.expires);
        Error::not_allowed(match &self.principal {
            Principal::User(name) => {
                format!("the certificate of user {name} expired on {on}: ask an administrator for a new one")
            }
            _ => format!("the certificate of this server expired on {on}: run `roost join` again"),
        })
    }
}

/// Returns the TLS configuration for the servers of [`crate::server`]. They send the CA's certificate after their own, because a
/// joining server knows only the CA's fingerprint. A client certificate is optional, but an invalid one is rejected.
pub(crate) fn server_config(identity: &Identity) -> Result<Arc<ServerConfig>> {
    let authority = identity.authority_der()?;
    let verifier = WebPkiClientVerifier::builder_with_provider(roots(authority.clone())?, provider())
        .allow_unauthenticated()
        .build()
        .map_err(|e| Error::failed(format!("cannot use the authority's certificate: {e}")))?;
    let mut config = ServerConfig::builder_with_details(provider(), Arc::new(Clock))
        .with_protocol_versions(&[&TLS13])
        .map_err(|e| Error::failed(format!("cannot speak TLS 1.3: {e}")))?
        .with_client_cert_verifier(verifier)
        .with_single_cert(vec![identity.certificate_der()?, authority], identity.key_der()?)
        .map_err(|e| Error::failed(format!("certificate and key do not fit: {e}")))?;
    // A resumed session would skip verifying the client's certificate, which may have expired since.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config))
}

type WantsClientCertificate = rustls::ConfigBuilder<ClientConfig, rustls::client::WantsClientCert>;

fn client(verifier: Verifier) -> Result<WantsClientCertificate> {
    Ok(ClientConfig::builder_with_details(provider(), Arc::new(Clock))
        .with_protocol_versions(&[&TLS13])
        .map_err(|e| Error::failed(format!("cannot speak TLS 1.3: {e}")))?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier)))
}

fn without_resumption(mut config: ClientConfig) -> Arc<ClientConfig> {
    config.resumption = Resumption::disabled();
    // SNI is not needed, because servers are identified by the names in their certificates.
    config.enable_sni = false;
    Arc::new(config)
}

fn roots(authority: CertificateDer<'static>) -> Result<Arc<RootCertStore>> {
    let mut roots = RootCertStore::empty();
    roots.add(authority).map_err(|e| Error::failed(format!("cannot use the authority's certificate: {e}")))?;
    Ok(Arc::new(roots))
}

fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

/// Gives rustls the time from `base::env`.
#[derive(Debug)]
struct Clock;

impl TimeProvider for Clock {
    fn current_time(&self) -> Option<UnixTime> {
        Some(UnixTime::since_unix_epoch(Duration::from_millis(env::now_millis())))
    }
}

/// Verifies a server by its CA and by the name in its certificate's subject, regardless of its address.
#[derive(Debug)]
struct Verifier {
    trust: Trust,
    expect: Option<Name>,
    /// The fingerprints of the accepted keys. If there are none, any key is accepted.
    keys: Arc<BTreeSet<String>>,
}

#[derive(Debug)]
enum Trust {
    Authority(Arc<RootCertStore>),
    /// SHA-256 of the authority's certificate, hex; the server sends the certificate itself.
    Fingerprint(String),
}

/// The server belongs to the cluster, but is not the expected one.
#[derive(Debug, thiserror::Error)]
#[error("it is {is}, not server {expected}")]
struct WrongServer {
    is: Principal,
    expected: Name,
}

impl Trust {
    fn roots(&self, chain: &[CertificateDer<'_>]) -> Result<Arc<RootCertStore>, rustls::Error> {
        let fingerprint = match self {
            Self::Authority(roots) => return Ok(Arc::clone(roots)),
            Self::Fingerprint(fingerprint) => fingerprint,
        };
        let pinned = chain.iter().find(|der| hex::encode(Sha256::digest(der)) == *fingerprint);
        let authority = pinned.ok_or(CertificateError::UnknownIssuer)?.clone().into_owned();
        roots(authority).map_err(|_| CertificateError::BadEncoding.into())
    }
}

impl Verifier {
    fn check_name(&self, leaf: &CertificateDer<'_>) -> Result<(), rustls::Error> {
        let principal = Principal::from_certificate(leaf).map_err(|_| CertificateError::ApplicationVerificationFailure)?;
        match (&principal, &self.expect) {
            (Principal::Server { fingerprint, .. }, _) if !self.keys.is_empty() && !self.keys.contains(fingerprint) => {
                Err(CertificateError::Revoked.into())
            }
            (Principal::Server { .. }, None) => Ok(()),
            (Principal::Server { name, .. }, Some(expected)) if name == expected => Ok(()),
            (_, Some(expected)) => {
                let wrong = WrongServer { expected: expected.clone(), is: principal };
                Err(CertificateError::Other(OtherError(Arc::new(wrong))).into())
            }
            _ => Err(CertificateError::ApplicationVerificationFailure.into()),
        }
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let roots = self.trust.roots(chain)?;
        let algorithms = ring::default_provider().signature_verification_algorithms;
        verify_server_cert_signed_by_trust_anchor(&ParsedCertificate::try_from(leaf)?, &roots, &[], now, algorithms.all)?;
        self.check_name(leaf)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Err(rustls::Error::General("TLS 1.2 is not supported".to_owned()))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = ring::default_provider().signature_verification_algorithms;
        rustls::crypto::verify_tls13_signature(message, leaf, signature, &algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        ring::default_provider().signature_verification_algorithms.supported_schemes()
    }
}

/// Returns a user-facing error for a failed read, write or handshake, if TLS was the cause.
pub(crate) fn explain_io(error: &(dyn StdError + 'static), remote: &Remote) -> Option<Error> {
    let address = remote.address;
    Some(match find_tls(error)? {
        rustls::Error::InvalidCertificate(why) => explain_certificate(why, remote),
        rustls::Error::AlertReceived(alert) => explain_alert(*alert, remote),
        rustls::Error::InvalidMessage(_) => Error::unreachable(format!("what listens at {address} does not speak TLS"))
            .hint("is another program using roost's port there?"),
        other => Error::unreachable(format!("TLS with the server at {address} failed: {other}")),
    })
}

fn explain_certificate(why: &CertificateError, remote: &Remote) -> Error {
    let address = remote.address;
    match why {
        CertificateError::ExpiredContext { not_after, .. } => {
            let on = format_time(Timestamp(not_after.as_secs().saturating_mul(1000)));
            Error::not_allowed(format!("the certificate of the server at {address} expired on {on}"))
                .hint("run `roost join` again on it")
        }
        CertificateError::NotValidYetContext { .. } => {
            Error::not_allowed(format!("the certificate of the server at {address} is not valid yet"))
                .hint("compare the clocks of both servers")
        }
        CertificateError::UnknownIssuer | CertificateError::BadSignature if remote.own.is_none() => {
            Error::not_allowed(format!("server at {address} does not belong to the cluster that the token is for"))
                .hint("make a new token on the cluster's manager: roost token create")
        }
        CertificateError::Revoked => Error::unreachable(format!("server at {address} is not a known member of this cluster")),
        CertificateError::Other(OtherError(other)) if other.is::<WrongServer>() => {
            Error::unreachable(format!("server at {address} is another one: {other}"))
        }
        CertificateError::ApplicationVerificationFailure | CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            Error::not_allowed(format!("server at {address} does not belong to this cluster"))
        }
        other => Error::not_allowed(format!("the certificate of the server at {address} is not accepted: {other}")),
    }
}

fn explain_alert(alert: AlertDescription, remote: &Remote) -> Error {
    let address = remote.address;
    match (alert, &remote.own) {
        (AlertDescription::CertificateExpired, Some(own)) => own.expired(),
        (AlertDescription::UnknownCA | AlertDescription::DecryptError | AlertDescription::BadCertificate, Some(_)) => {
            Error::not_allowed(format!("server at {address} refuses our certificate: it comes from another cluster"))
                .hint("run `roost join` with a token of that cluster")
        }
        _ => Error::not_allowed(format!("server at {address} refused the connection: {alert:?}")),
    }
}

/// Finds the TLS error in a chain of causes. An `io::Error` hides its own cause from `source`.
pub(crate) fn find_tls<'a>(error: &'a (dyn StdError + 'static)) -> Option<&'a rustls::Error> {
    let mut next = Some(error);
    while let Some(cause) = next {
        if let Some(found) = cause.downcast_ref::<rustls::Error>() {
            return Some(found);
        }
        let inner = cause.downcast_ref::<io::Error>().and_then(io::Error::get_ref);
        next = inner.map(|inner| inner as &(dyn StdError + 'static)).or_else(|| cause.source());
    }
    None
}

/// Formats a time for error messages, in UTC and to the minute.
pub(crate) fn format_time(at: Timestamp) -> String {
    let millis = i64::try_from(at.0).unwrap_or(i64::MAX);
    jiff::Timestamp::from_millisecond(millis).map_or_else(|_| "?".to_owned(), |at| at.strftime("%Y-%m-%d %H:%M UTC").to_string())
}

#[cfg(test)]
mod tests;
