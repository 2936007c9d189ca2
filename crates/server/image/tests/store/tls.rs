//! Tests registries with private CAs, self-signed certificates and client certificates. The certificates are created with
//! `openssl`.

use crate::{fixtures::*, mock_registry::*};
use driver::{Images as _, Registries as _};
use model::{image::registry::external::RegistryConnection, view::PullRequest};
use rustls::{
    RootCertStore, ServerConfig,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
    server::WebPkiClientVerifier,
};
use std::{fs, path::PathBuf, sync::Arc};
use tempfile::TempDir;

const LOOPBACK: &str = "-addext subjectAltName=IP:127.0.0.1";
const ISSUED: &str = "-CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE";

/// A directory of certificates and keys, with a CA named `ca`.
struct Pki(TempDir);

impl Pki {
    fn new() -> Self {
        let pki = Self(tempfile::tempdir().unwrap());
        pki.create_certificate("ca", "");
        pki
    }

    fn run(&self, script: &str) {
        run_tool("sh", &["-ec", &format!("cd \"$0\"; {script}"), &self.0.path().display().to_string()]);
    }

    /// Creates `<name>.crt` and `<name>.key`. Without options, the certificate is self-signed and marked as a CA.
    fn create_certificate(&self, name: &str, options: &str) {
        self.run(&format!(
            "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN={name} -keyout {name}.key -out {name}.crt {options}"
        ));
    }

    fn file(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Starts a mock registry with the certificate `name`. It optionally requires a client certificate from the CA.
    fn registry(&self, name: &str, requires_client: bool) -> Mock {
        let _installed_already = rustls::crypto::ring::default_provider().install_default();
        let certificate = |name: &str| CertificateDer::from_pem_file(self.file(&format!("{name}.crt"))).unwrap();
        let mut roots = RootCertStore::empty();
        roots.add(certificate("ca")).unwrap();
        let clients = match requires_client {
            true => WebPkiClientVerifier::builder(Arc::new(roots)).build().unwrap(),
            false => WebPkiClientVerifier::no_client_auth(),
        };
        let key = PrivateKeyDer::from_pem_file(self.file(&format!("{name}.key"))).unwrap();
        Mock::tls(
            ServerConfig::builder().with_client_cert_verifier(clients).with_single_cert(vec![certificate(name)], key).unwrap(),
        )
    }

    /// Copies a file into the store's `certs.d` directory of a registry.
    fn install(&self, file: &str, store: &TestStore, mock: &Mock, name: &str) {
        let dir = store.dir.path().join("certs.d").join(&mock.address);
        fs::create_dir_all(&dir).unwrap();
        fs::copy(self.file(file), dir.join(name)).unwrap();
    }
}

fn refusal(store: &TestStore, mock: &Mock) -> String {
    let error = store.store.pull(&mock.pull(), &no_progress).unwrap_err();
    assert!(!error.retryable && mock.requests("").is_empty(), "{error}");
    error.message
}

#[test]
fn a_private_ca_is_trusted_only_for_the_registry_that_it_is_given_for() {
    let (pki, store) = (Pki::new(), fast_retry_store());
    pki.create_certificate("server", &format!("{ISSUED} {LOOPBACK}"));
    let (mock, other) = (pki.registry("server", false), pki.registry("server", false));
    assert!(refusal(&store, &mock).contains("self-signed or from an unknown CA"));
    pki.install("ca.crt", &store, &mock, "company.crt");
    let digest = store.store.pull(&mock.pull(), &no_progress).unwrap().digest;
    store.store.push(&mock.push(&digest), &no_progress).unwrap();
    assert!(refusal(&store, &other).contains("unknown CA"));
    let connection =
        RegistryConnection { ca: Some(fs::read_to_string(pki.file("ca.crt")).unwrap()), ..RegistryConnection::default() };
    store.store.pull(&PullRequest { connection, ..other.pull() }, &no_progress).unwrap();
}

#[test]
fn a_self_signed_certificate_is_trusted_while_its_name_and_dates_are_right() {
    let (pki, store) = (Pki::new(), fast_retry_store());
    pki.create_certificate("as-ca", LOOPBACK);
    pki.create_certificate("as-leaf", &format!("{LOOPBACK} -addext basicConstraints=CA:FALSE"));
    pki.create_certificate("misnamed", "-addext subjectAltName=DNS:registry.example");
    pki.create_certificate("expired", LOOPBACK);
    pki.run("openssl x509 -in expired.crt -key expired.key -days 0 -out old.crt; sleep 1; mv old.crt expired.crt");
    for (name, says) in
        [("as-ca", None), ("as-leaf", None), ("misnamed", Some("not valid for name")), ("expired", Some("expired"))]
    {
        let mock = pki.registry(name, false);
        pki.install(&format!("{name}.crt"), &store, &mock, "ca.crt");
        match says {
            None => drop(store.store.pull(&mock.pull(), &no_progress).unwrap()),
            Some(says) => {
                let message = refusal(&store, &mock);
                assert!(message.contains(says), "{message}");
            }
        }
    }
    let impostor = pki.registry("as-ca", false);
    pki.install("as-leaf.crt", &store, &impostor, "ca.crt");
    assert!(refusal(&store, &impostor).contains("self-signed"));
}

#[test]
fn insecure_takes_any_certificate_and_falls_back_to_plain_http() {
    let (pki, store) = (Pki::new(), fast_retry_store());
    for mock in [pki.registry("ca", false), Mock::start(|_, _| None)] {
        let digest = store.store.pull(&PullRequest { insecure: true, ..mock.pull() }, &no_progress).unwrap().digest;
        store.store.push(&model::view::PushRequest { insecure: true, ..mock.push(&digest) }, &no_progress).unwrap();
        assert_eq!(mock.requests("/manifests/").len(), 2);
    }
}

#[test]
fn a_client_certificate_is_presented_and_unusable_files_are_named() {
    let (pki, store) = (Pki::new(), fast_retry_store());
    pki.create_certificate("server", &format!("{ISSUED} {LOOPBACK}"));
    pki.create_certificate("client", ISSUED);
    let mock = pki.registry("server", true);
    pki.install("ca.key", &store, &mock, "ca.crt");
    assert!(refusal(&store, &mock).ends_with("/ca.crt is not a certificate in PEM format"));
    pki.install("ca.crt", &store, &mock, "ca.crt");
    store.store.pull(&mock.pull(), &no_progress).unwrap_err();
    pki.install("client.crt", &store, &mock, "client.cert");
    assert!(refusal(&store, &mock).contains("/client.key"));
    pki.install("client.key", &store, &mock, "client.key");
    store.store.pull(&mock.pull(), &no_progress).unwrap();
}
