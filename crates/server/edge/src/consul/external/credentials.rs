//! The ACL token and TLS settings for an external Consul agent. The files are read for each synchronisation, so a changed secret
//! needs no restart.

use http::HeaderValue;
use rustls::{
    ClientConfig, RootCertStore,
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, pem::PemObject as _},
};
use std::{
    error::Error,
    path::{Path, PathBuf},
    sync::Arc,
};
use tokio_rustls::TlsConnector;

/// The paths of the credentials for an external Consul agent, and its TLS server name.
#[derive(Clone, Debug, Default)]
pub struct Access {
    /// A file with the ACL token.
    pub token: Option<PathBuf>,
    /// A file with the trusted CA certificates. Without it, the agent is contacted over plain HTTP.
    pub authority: Option<PathBuf>,
    /// The name in the agent's certificate, if it differs from the agent's host.
    pub server_name: Option<String>,
    /// A file with a client certificate and its key.
    pub client: Option<PathBuf>,
}

/// A TLS connector, and the server name that the agent's certificate must match.
pub type Tls = (TlsConnector, ServerName<'static>);

impl Access {
    /// Reads the ACL token, as the value for the `X-Consul-Token` header.
    pub(super) fn token(&self) -> Result<Option<HeaderValue>, String> {
        let Some(file) = &self.token else { return Ok(None) };
        let text = std::fs::read(file).map_err(|error| format!("the ACL token cannot be read: {error}"))?;
        // Reject an empty token. Without a token Consul returns empty lists, which would deregister all imported services.
        let token = HeaderValue::from_bytes(text.trim_ascii()).ok().filter(|token| !token.is_empty());
        token.map(Some).ok_or_else(|| "the secret of the ACL token has to be one line of text".to_owned())
    }

    /// Builds the TLS settings for the agent at this host and port. Returns `None` for plain HTTP.
    pub(super) fn tls(&self, agent: &str) -> Result<Option<Tls>, String> {
        let Some(authority) = &self.authority else { return Ok(None) };
        let host = agent.rsplit_once(':').map_or(agent, |(host, _)| host).trim_matches(['[', ']']);
        let name = self.server_name.as_deref().unwrap_or(host);
        let name =
            ServerName::try_from(name.to_owned()).map_err(|_| format!("{name:?} is neither a host name nor an address"))?;
        let config = self.config(authority).map_err(|error| format!("TLS cannot be set up: {error}"))?;
        Ok(Some((Arc::new(config).into(), name)))
    }

    fn config(&self, authority: &Path) -> Result<ClientConfig, Box<dyn Error>> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates(authority).ok_or("the authority's certificate is not in PEM form")?);
        let builder = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
        let builder = builder.with_safe_default_protocol_versions()?.with_root_certificates(roots);
        let Some(client) = &self.client else { return Ok(builder.with_no_client_auth()) };
        let pair = certificates(client).zip(PrivateKeyDer::from_pem_file(client).ok());
        let (chain, key) = pair.ok_or("the client's secret has to hold a certificate and its key in PEM form")?;
        Ok(builder.with_client_auth_cert(chain, key)?)
    }
}

fn certificates(file: &Path) -> Option<Vec<CertificateDer<'static>>> {
    CertificateDer::pem_file_iter(file).ok()?.collect::<Result<Vec<_>, _>>().ok().filter(|all| !all.is_empty())
}
