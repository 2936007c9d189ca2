//! Single requests to web servers that are not Roost: the last step of `roost why <url>`.

use crate::connection::tls;
use api::Timestamp;
use rustls::CertificateError;
use std::net::SocketAddr;

/// One HTTP request, which is a GET by default. Redirects are not followed, and no proxy is used. The caller must apply a
/// timeout.
pub struct Get<'a> {
    /// The URL to request. Its host is used in the `Host` header and in the TLS handshake.
    pub url: &'a str,
    /// The address to connect to, instead of resolving the URL's host.
    pub address: SocketAddr,
    /// Verify the certificate against the CAs of this machine.
    pub verify: bool,
}

/// A web server's response.
pub struct WebResponse {
    pub status: u16,
}

impl Get<'_> {
    /// Sends the request. On failure, returns a message with the root cause.
    pub async fn send(&self) -> Result<WebResponse, String> {
        let mut url = reqwest::Url::parse(self.url).map_err(|error| error.to_string())?;
        let mut client = builder().no_proxy().redirect(reqwest::redirect::Policy::none());
        match url.domain() {
            Some(host) => client = client.resolve(host, self.address),
            None => url.set_ip_host(self.address.ip()).map_err(|()| format!("{} has no host", self.url))?,
        }
        let client = client.danger_accept_invalid_certs(!self.verify).build().map_err(|error| root_cause(&error))?;
        let response = client.get(url).send().await.map_err(|error| root_cause(&error))?;
        Ok(WebResponse { status: response.status().as_u16() })
    }
}

/// Returns a client builder with Roost's user agent, and installs the TLS crypto provider.
pub(crate) fn builder() -> reqwest::ClientBuilder {
    // Fails only when a provider is installed already.
    let _ = rustls::crypto::ring::default_provider().install_default();
    reqwest::Client::builder().user_agent("roost")
}

/// Returns a message with the root cause of an error. The outer errors only report that a request failed.
pub(crate) fn root_cause(error: &(dyn std::error::Error + 'static)) -> String {
    tls::find_tls(error)
        .and_then(describe_tls_error)
        .unwrap_or_else(|| error.source().map_or_else(|| error.to_string(), root_cause))
}

/// Returns a readable message for the TLS errors that rustls reports only by name.
fn describe_tls_error(error: &rustls::Error) -> Option<String> {
    use rustls::Error::{AlertReceived, InvalidCertificate, InvalidMessage};
    Some(match error {
        InvalidCertificate(CertificateError::UnknownIssuer) => {
            "the certificate is self-signed, lacks its chain, or is from a CA that this machine does not trust".to_owned()
        }
        // The verifier reports a self-signed certificate that is marked as a CA in this way.
        InvalidCertificate(CertificateError::Other(why)) => {
            format!("the certificate is self-signed or not made for a web server ({why})")
        }
        InvalidCertificate(CertificateError::ExpiredContext { not_after, .. }) => {
            format!("the certificate expired on {}", tls::format_time(Timestamp(not_after.as_secs().saturating_mul(1000))))
        }
        InvalidCertificate(CertificateError::NotValidForNameContext { expected, .. }) => {
            format!("the certificate is not for {}", expected.to_str())
        }
        AlertReceived(rustls::AlertDescription::UnrecognisedName) => "the server has no certificate for this name".to_owned(),
        InvalidMessage(_) => "what listens at this port does not speak TLS".to_owned(),
        _ => return None,
    })
}
