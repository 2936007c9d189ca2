//! The ACL token and TLS for an agent of Consul. The files are read for each exchange, so a changed secret needs no restart.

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

/// Where the credentials are.
#[derive(Clone, Debug, Default)]
pub struct Access {
    /// A file with the ACL token.
    pub token: Option<PathBuf>,
    /// A file with the certificates that are trusted. Without it, the agent is asked by plain HTTP.
    pub authority: Option<PathBuf>,
    /// The name in the agent's certificate, if that is not its host.
    pub server_name: Option<String>,
    /// A file with a client certificate and its key.
    pub client: Option<PathBuf>,
}

/// How to connect, and the name that the agent has to prove.
pub type Tls = (TlsConnector, ServerName<'static>);

impl Access {
    /// The value of `X-Consul-Token`.
    pub(super) fn token(&self) -> Result<Option<HeaderValue>, String> {
        let Some(file) = &self.token else { return Ok(None) };
        let text = std::fs::read(file).map_err(|error| format!("the ACL token cannot be read: {error}"))?;
        // Without a token Consul answers with empty lists, which would withdraw all its services here.
        let token = HeaderValue::from_bytes(text.trim_ascii()).ok().filter(|token| !token.is_empty());
        token.map(Some).ok_or_else(|| "the secret of the ACL token has to be one line of text".to_owned())
    }

    /// TLS to the agent at this host and port.
    pub(super) fn tls(&self, agent: &str) -> Result<Option<Tls>, String> {
        let Some(authority) = &self.authority else { return Ok(None) };
        let host = agent.rsplit_once(':').map_or(agent, |(host, _)| host).trim_matches(['[', ']']);
        let name = self.server_name.as_deref().unwrap_or(host);
        let name = ServerName::try_from(name.to_owned()).map_err(|_| format!("{name:?} is no host name and no address"))?;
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
