//! Decides which certificates are trusted for a registry, and which client certificate is presented to it.

use crate::error::{Error, Result, io_error};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme,
    client::{
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor, verify_server_name,
    },
    crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature},
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime, pem::PemObject as _},
    server::ParsedCertificate,
};
use std::{
    fs::{self, File},
    io::ErrorKind,
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
};

type Certificates = Vec<CertificateDer<'static>>;

/// Builds the TLS configuration for one registry.
///
/// In each of `dirs`, `*.crt` files hold trusted certificates, and a `*.cert` file with its `*.key` is a client certificate. `ca` holds
/// further trusted certificates in PEM. The files are read for every connection, so a change needs no restart.
pub fn client_config(dirs: &[PathBuf], ca: Option<&str>, verifies: bool) -> Result<ClientConfig> {
    let files = list(dirs)?;
    let with_extension =
        |wanted: &'static str| files.iter().filter(move |file| file.extension().is_some_and(|own| own == wanted));
    let mut private = Vec::new();
    if verifies {
        private.extend(
            ca.map(|pem| trust_anchors(pem.as_bytes(), "the CA of roost registry add")).transpose()?.into_iter().flatten(),
        );
        for file in with_extension("crt") {
            private.extend(trust_anchors(&read(file)?, &file.display().to_string())?);
        }
    }
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let algorithms = provider.signature_verification_algorithms;
    let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let builder = builder.map_err(|error| Error::request(format!("cannot set up TLS: {error}")))?;
    let verifier = Verifier { verifies, private, trusted: OnceLock::new(), algorithms };
    let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier));
    let Some(certificate) = with_extension("cert").next() else { return Ok(builder.with_no_client_auth()) };
    let (chain, key) = client_identity(certificate)?;
    let mismatch = |error| Error::request(format!("the client certificate {} cannot be used: {error}", certificate.display()));
    builder.with_client_auth_cert(chain, key).map_err(mismatch)
}

/// Lists the files in `dirs`, sorted by name within each directory. Missing directories are skipped.
fn list(dirs: &[PathBuf]) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for dir in dirs {
        let entries = match fs::read_dir(dir) {
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => continue,
            entries => entries.map_err(io_error("list", dir))?,
        };
        let mut own: Vec<PathBuf> = entries.flatten().map(|entry| entry.path()).filter(|path| path.is_file()).collect();
        own.sort();
        files.append(&mut own);
    }
    Ok(files)
}

fn read(path: &Path) -> Result<Vec<u8>> {
    let text = model::primitives::text::read(File::open(path).map_err(io_error("read", path))?, &path.display().to_string());
    text.map(String::into_bytes).map_err(|error| Error::request(error.message))
}

fn certificates(pem: &[u8], source: &str) -> Result<Certificates> {
    match CertificateDer::pem_slice_iter(pem).collect::<Result<Certificates, _>>() {
        Ok(all) if !all.is_empty() => Ok(all),
        _ => Err(Error::request(format!("{source} is not a certificate in PEM format"))),
    }
}

fn trust_anchors(pem: &[u8], source: &str) -> Result<Certificates> {
    let all = certificates(pem, source)?;
    match RootCertStore::empty().add_parsable_certificates(all.iter().cloned()) {
        (0, _) => Err(Error::request(format!("{source} holds a damaged certificate"))),
        _ => Ok(all),
    }
}

fn client_identity(certificate: &Path) -> Result<(Certificates, PrivateKeyDer<'static>)> {
    let (key, shown) = (certificate.with_extension("key"), certificate.display().to_string());
    if !key.is_file() {
        return Err(Error::request(format!(
            "the client certificate {shown} has no {}: a CA's file must end in .crt",
            key.display()
        )));
    }
    let invalid = |_| Error::request(format!("{} is not an unencrypted private key in PEM format", key.display()));
    Ok((certificates(&read(certificate)?, &shown)?, PrivateKeyDer::from_pem_slice(&read(&key)?).map_err(invalid)?))
}

/// Verifies a server's certificate against the system's CAs and the registry's private CAs. Unlike rustls's verifier, it accepts
/// a trusted self-signed certificate that is marked as a CA, such as those from `openssl req -x509`.
#[derive(Debug)]
struct Verifier {
    /// Whether certificates are verified. If false, every certificate is accepted.
    verifies: bool,
    private: Certificates,
    /// All trusted certificates. The machine's CAs are loaded at the first handshake, which avoids that cost for plain HTTP.
    trusted: OnceLock<(Certificates, RootCertStore)>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier {
    fn trusted(&self) -> &(Certificates, RootCertStore) {
        self.trusted.get_or_init(|| {
            let mut all = rustls_native_certs::load_native_certs().certs;
            all.extend(self.private.iter().cloned());
            let mut roots = RootCertStore::empty();
            roots.add_parsable_certificates(all.iter().cloned());
            (all, roots)
        })
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if !self.verifies {
            return Ok(ServerCertVerified::assertion());
        }
        let (certificate, (all, roots)) = (ParsedCertificate::try_from(end_entity)?, self.trusted());
        match verify_server_cert_signed_by_trust_anchor(&certificate, roots, intermediates, now, self.algorithms.all) {
            // Accept a certificate that is itself in the trusted list. Validity dates are checked before the CA flag and the
            // issuer, so these errors imply that it has not expired.
            Err(rustls::Error::InvalidCertificate(CertificateError::Other(_) | CertificateError::UnknownIssuer))
                if all.iter().any(|trusted| trusted.as_ref() == end_entity.as_ref()) => {}
            outcome => outcome?,
        }
        verify_server_name(&certificate, server_name).map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        match self.verifies {
            true => verify_tls12_signature(message, certificate, signature, &self.algorithms),
            // Verification is off, so skip the signature check too: rustls cannot parse the X.509 version 1 certificates that old
            // scripts still create.
            false => Ok(HandshakeSignatureValid::assertion()),
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        match self.verifies {
            true => verify_tls13_signature(message, certificate, signature, &self.algorithms),
            false => Ok(HandshakeSignatureValid::assertion()),
        }
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
