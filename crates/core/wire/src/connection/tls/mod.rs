//! TLS 1.3 within the cluster: the trust configuration, and readable errors for failed handshakes.

mod chain;
mod clients;

use crate::identity::{Identity, LiveIdentity, Principal, ToLiveIdentity, certificates, docker_client};
use base::env;
use model::{Error, Name, Result, Timestamp};
use rustls::{
    AlertDescription, CertificateError, ClientConfig, DigitallySignedStruct, OtherError, RootCertStore, ServerConfig,
    SignatureScheme,
    client::{
        ResolvesClientCert, Resumption,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    },
    crypto::{CryptoProvider, ring},
    server::{NoServerSessionStorage, WebPkiClientVerifier},
    sign::CertifiedKey,
    time_provider::TimeProvider,
    version::TLS13,
};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use std::{
    collections::BTreeSet,
    error::Error as StdError,
    io,
    net::SocketAddr,
    sync::{Arc, OnceLock},
    time::Duration,
};

/// The address and TLS settings of a server to connect to.
pub(crate) struct Remote {
    pub address: SocketAddr,
    pub config: Arc<ClientConfig>,
    own: Option<Arc<ClientCertificate>>,
    /// The fingerprint of the CA of the first server that was verified.
    pub issuer: Arc<OnceLock<String>>,
    /// How long refused connections are retried.
    pub retry_for: Duration,
}

/// The client's own certificate.
#[derive(Debug)]
struct ClientCertificate(LiveIdentity);

impl Remote {
    /// Connects with a client certificate and accepts any server of the cluster, or only the server `expect` if it is set.
    pub fn new(address: SocketAddr, identity: &impl ToLiveIdentity, expect: Option<Name>) -> Result<Self> {
        let own = identity.to_live();
        let verifier = Verifier { expect, needs_manager: false, ..Verifier::of_managers(Trust::Authority(own.clone())) };
        Self::with(address, verifier, Some(own))
    }

    /// Like [`Self::new`] for a manager. The fingerprint of its key must be among `keys`, unless that set is empty.
    pub fn manager(
        address: SocketAddr,
        identity: &impl ToLiveIdentity,
        expect: Option<Name>,
        keys: Arc<BTreeSet<String>>,
    ) -> Result<Self> {
        let own = identity.to_live();
        Self::with(address, Verifier { expect, keys, ..Verifier::of_managers(Trust::Authority(own.clone())) }, Some(own))
    }

    /// Connects without a client certificate, and accepts a manager of the identity's cluster.
    pub fn anonymous(address: SocketAddr, identity: &impl ToLiveIdentity) -> Result<Self> {
        Self::with(address, Verifier::of_managers(Trust::Authority(identity.to_live())), None)
    }

    /// Connects without a client certificate, and accepts a manager whose CA has this fingerprint or succeeds that CA.
    pub fn pinned(address: SocketAddr, fingerprint: &str) -> Result<Self> {
        Self::with(address, Verifier::of_managers(Trust::Fingerprint(fingerprint.to_owned())), None)
    }

    fn with(address: SocketAddr, verifier: Verifier, own: Option<LiveIdentity>) -> Result<Self> {
        let (issuer, own) = (Arc::clone(&verifier.issuer), own.map(|own| Arc::new(ClientCertificate(own))));
        let config = match own.clone() {
            Some(own) => {
                own.key()?;
                client(verifier)?.with_client_cert_resolver(own)
            }
            None => client(verifier)?.with_no_client_auth(),
        };
        Ok(Self { address, config: without_resumption(config), own, issuer, retry_for: Duration::ZERO })
    }

    /// Fails if the client's own certificate has expired. Every server would reject it, so the error is reported before
    /// connecting.
    pub fn check_not_expired(&self) -> Result<()> {
        match &self.own {
            Some(own) if own.0.current().expires()?.0 <= env::now_millis() => Err(own.expired()),
            _ => Ok(()),
        }
    }
}

impl ClientCertificate {
    fn key(&self) -> Result<CertifiedKey> {
        let identity = self.0.current();
        CertifiedKey::from_der(vec![identity.certificate_der()?], identity.key_der()?, &provider())
            .map_err(|e| Error::failed(format!("the certificate does not match the key: {e}")))
    }

    fn expired(&self) -> Error {
        let identity = self.0.current();
        let on = identity.expires().map(format_time).unwrap_or_default();
        Error::not_allowed(match identity.principal() {
            Ok(Principal::User(name)) => {
                format!("the certificate of user {name} expired on {on}: ask an administrator for a new one")
            }
            _ => format!("the certificate of this server expired on {on}: the agent renews it when it reaches a manager"),
        })
    }
}

impl ResolvesClientCert for ClientCertificate {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.key().ok().map(Arc::new)
    }

    fn has_certs(&self) -> bool {
        true
    }
}

/// Returns the TLS configuration for the servers of [`crate::server`]. They send the CA's certificate after their own, because a
/// joining server knows only the CA's fingerprint. A client certificate is optional, but an invalid one is rejected.
/// `lineage` is sent too, for clients that know a former CA, and is not trusted.
pub(crate) fn server_config(identity: &Identity, lineage: &str) -> Result<Arc<ServerConfig>> {
    let trusted = certificates(&identity.authority)?;
    let mut former = certificates(lineage)?;
    former.retain(|one| !trusted.contains(one));
    let sent = [vec![identity.certificate_der()?], trusted.clone(), former].concat();
    let verifier = WebPkiClientVerifier::builder_with_provider(roots(trusted)?, provider())
        // Go sends a certificate only if the server names its issuer.
        .add_root_hint_subjects([docker_client::ISSUER.to_vec().into()])
        .allow_unauthenticated()
        .build()
        .map_err(|e| Error::failed(format!("cannot use the authority's certificate: {e}")))?;
    let mut config = ServerConfig::builder_with_details(provider(), Arc::new(Clock))
        .with_protocol_versions(&[&TLS13])
        .map_err(|e| Error::failed(format!("cannot speak TLS 1.3: {e}")))?
        .with_client_cert_verifier(Arc::new(clients::WithDockerClients(verifier)))
        .with_single_cert(sent, identity.key_der()?)
        .map_err(|e| Error::failed(format!("the certificate does not match the key: {e}")))?;
    // A resumed session would skip verifying the client's certificate, which may have expired since.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config))
}

/// Returns a configuration with the same certificate that offers HTTP/2, and does not ask for a client certificate.
pub(crate) fn browser_config(mutual: &ServerConfig) -> Result<Arc<ServerConfig>> {
    let mut config = ServerConfig::builder_with_details(provider(), Arc::new(Clock))
        .with_protocol_versions(&[&TLS13])
        .map_err(|e| Error::failed(format!("cannot speak TLS 1.3: {e}")))?
        .with_no_client_auth()
        .with_cert_resolver(Arc::clone(&mutual.cert_resolver));
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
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

fn roots(trusted: Vec<CertificateDer<'static>>) -> Result<Arc<RootCertStore>> {
    let mut roots = RootCertStore::empty();
    for authority in trusted {
        roots.add(authority).map_err(|e| Error::failed(format!("cannot use the authority's certificate: {e}")))?;
    }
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
    needs_manager: bool,
    issuer: Arc<OnceLock<String>>,
}

#[derive(Debug)]
enum Trust {
    Authority(LiveIdentity),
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

/// The server belongs or belonged to the cluster, but has no manager's certificate.
#[derive(Debug, thiserror::Error)]
#[error("it is not a manager")]
struct NotManager;

impl Verifier {
    fn of_managers(trust: Trust) -> Self {
        Self { trust, expect: None, keys: Arc::default(), needs_manager: true, issuer: Arc::default() }
    }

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
        let trusted = match &self.trust {
            Trust::Authority(own) => certificates(&own.current().authority).map_err(|_| CertificateError::BadEncoding)?,
            Trust::Fingerprint(pinned) => Vec::from_iter(chain::find(chain, pinned)),
        };
        let issuer = chain::issuer(leaf, chain, trusted, now)?;
        self.check_name(leaf)?;
        if self.needs_manager && !chain::may_be_manager(leaf, &issuer) {
            return Err(CertificateError::Other(OtherError(Arc::new(NotManager))).into());
        }
        self.issuer.get_or_init(|| chain::fingerprint(&issuer));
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
                .hint("compare the clocks of both servers; its agent renews it when it reaches a manager")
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
        CertificateError::Other(OtherError(other)) if other.is::<WrongServer>() || other.is::<NotManager>() => {
            Error::unreachable(format!("server at {address} has an unexpected identity: {other}"))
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
        (AlertDescription::CertificateExpired, Some(own)) => own.expired().hint("compare the clocks of both servers"),
        (AlertDescription::UnknownCA | AlertDescription::DecryptError | AlertDescription::BadCertificate, Some(_)) => {
            Error::not_allowed(format!("server at {address} refuses our certificate: it comes from another cluster"))
                .hint("after a rotation of the CA, the agent renews it; otherwise run `roost join` with a token of that cluster")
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
