//! TLS for health checks, with or without verification of the server's certificate.

use crate::Stream;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
    client::{
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor, verify_server_name,
    },
    crypto::{WebPkiSupportedAlgorithms, ring, verify_tls12_signature, verify_tls13_signature},
    pki_types::{CertificateDer, ServerName, UnixTime, pem::PemObject as _},
    server::ParsedCertificate,
};
use std::sync::{Arc, LazyLock};
use tokio_rustls::TlsConnector;

/// The CA certificates that this machine trusts. They are loaded once, because checks repeat every few seconds.
static SYSTEM_CAS: LazyLock<Arc<Authorities>> =
    LazyLock::new(|| Arc::new(Authorities::new(rustls_native_certs::load_native_certs().certs)));

/// The policy for which server certificates a check accepts.
#[derive(Clone, Copy, Debug)]
pub enum Trust<'a> {
    /// Accept any certificate without verification.
    Any,
    /// Accept certificates from the CAs that this machine trusts.
    System,
    /// Accept certificates from the CAs in this PEM text.
    Pem(&'a str),
}

/// Performs the TLS handshake on a connection. `name` is sent as the server name and checked against the certificate. `protocol`
/// is offered through ALPN.
pub async fn connect(
    stream: impl Stream + 'static,
    name: &str,
    trust: Trust<'_>,
    protocol: &str,
) -> Result<Box<dyn Stream>, String> {
    let server = ServerName::try_from(name.trim_matches(['[', ']']).to_owned());
    let server = server.map_err(|_| format!("{name:?} is not a host name or an IP address"))?;
    let authorities = match trust {
        Trust::Any => None,
        Trust::System => Some(Arc::clone(&SYSTEM_CAS)),
        Trust::Pem(text) => Some(Arc::new(Authorities::new(certificates(text)?))),
    };
    let provider = Arc::new(ring::default_provider());
    let verifier = Arc::new(Verifier { authorities, algorithms: provider.signature_verification_algorithms });
    let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let builder = builder.map_err(|error| error.to_string())?;
    let mut config = builder.dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth();
    config.alpn_protocols = vec![protocol.into()];
    match TlsConnector::from(Arc::new(config)).connect(server, stream).await {
        Ok(stream) => Ok(Box::new(stream)),
        Err(error) => Err(describe(&error)),
    }
}

/// Extracts the certificates from a PEM text, and returns them as PEM. Private keys and any other text are left out.
pub fn certificates_only(text: &str) -> Result<String, String> {
    const MARKERS: (&str, &str) = ("-----BEGIN CERTIFICATE-----", "-----END CERTIFICATE-----");
    let bodies = text.split(MARKERS.0).skip(1).filter_map(|rest| Some(rest.split_once(MARKERS.1)?.0));
    let lines = |body: &str| body.split_whitespace().collect::<Vec<_>>().join("\n");
    let clean: String = bodies.map(|body| [MARKERS.0, &lines(body), MARKERS.1, ""].join("\n")).collect();
    let usable = !Authorities::new(certificates(&clean)?).roots.is_empty();
    if usable { Ok(clean) } else { Err("the certificate in the CA file is damaged".to_owned()) }
}

fn certificates(text: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    let all = CertificateDer::pem_slice_iter(text.as_bytes()).collect::<Result<Vec<_>, _>>();
    all.ok().filter(|all| !all.is_empty()).ok_or_else(|| "the CA file has no certificate in PEM form".to_owned())
}

fn describe(error: &std::io::Error) -> String {
    match error.get_ref().and_then(|inner| inner.downcast_ref::<Error>()) {
        Some(Error::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::Other(_))) => {
            "the certificate is self-signed, lacks its chain, or is from a CA that is not trusted".to_owned()
        }
        Some(Error::InvalidMessage(_)) => "the server does not speak TLS on this port".to_owned(),
        _ => format!("TLS failed: {error}"),
    }
}

#[derive(Debug)]
struct Authorities {
    certificates: Vec<CertificateDer<'static>>,
    roots: RootCertStore,
}

impl Authorities {
    fn new(certificates: Vec<CertificateDer<'static>>) -> Self {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates.iter().cloned());
        Self { certificates, roots }
    }
}

/// A certificate verifier that checks the server against `authorities`, or accepts every server if that is `None`.
#[derive(Debug)]
struct Verifier {
    authorities: Option<Arc<Authorities>>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Some(authorities) = &self.authorities else { return Ok(ServerCertVerified::assertion()) };
        let parsed = ParsedCertificate::try_from(leaf)?;
        match verify_server_cert_signed_by_trust_anchor(&parsed, &authorities.roots, chain, now, self.algorithms.all) {
            // Accept a server certificate that is itself listed as trusted. `openssl req -x509` marks its certificates as CAs,
            // and webpki rejects a CA certificate from a server. It does so only after checking the validity dates, so those are
            // still enforced.
            Err(Error::InvalidCertificate(CertificateError::Other(_)))
                if authorities.certificates.iter().any(|trusted| trusted.as_ref() == leaf.as_ref()) => {}
            result => result?,
        }
        verify_server_name(&parsed, name).map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match self.authorities {
            Some(_) => verify_tls12_signature(message, leaf, signed, &self.algorithms),
            None => Ok(HandshakeSignatureValid::assertion()),
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match self.authorities {
            Some(_) => verify_tls13_signature(message, leaf, signed, &self.algorithms),
            None => Ok(HandshakeSignatureValid::assertion()),
        }
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
