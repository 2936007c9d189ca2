//! Single requests to web servers that are not Roost: the last step of `roost why <url>`, and calls to an identity provider.

use crate::connection::tls;
use http::{Request, Response};
use http_body_util::{BodyExt as _, Limited};
use model::Timestamp;
use rustls::CertificateError;
use std::{net::SocketAddr, time::Duration};

/// The longest time for a request of a [`BoundedClient`], including the body of its response.
const BOUNDED_TIMEOUT: Duration = Duration::from_secs(10);
/// The largest response that a [`BoundedClient`] reads, in bytes.
const BOUNDED_BODY_MAX: usize = 512 << 10;

/// A client for small responses that follows no redirects. Errors are messages with the root cause.
pub struct BoundedClient(reqwest::Client);

impl BoundedClient {
    /// Creates a client that trusts only the CAs in the PEM text `ca`, or else those of this machine.
    pub fn new(ca: Option<&str>, may_use_proxy: bool) -> Result<Self, String> {
        let mut client = builder().redirect(reqwest::redirect::Policy::none()).timeout(BOUNDED_TIMEOUT);
        if let Some(ca) = ca {
            client =
                client.tls_certs_only(reqwest::Certificate::from_pem_bundle(ca.as_bytes()).map_err(|error| root_cause(&error))?);
        }
        if !may_use_proxy {
            client = client.no_proxy();
        }
        client.build().map(Self).map_err(|error| root_cause(&error))
    }

    pub async fn send(&self, request: Request<Vec<u8>>) -> Result<Response<Vec<u8>>, String> {
        let (head, body) = request.into_parts();
        let request = self.0.request(head.method, head.uri.to_string()).headers(head.headers).body(body);
        let response = request.send().await.map_err(|error| root_cause(&error))?;
        let (head, body) = Response::<reqwest::Body>::from(response).into_parts();
        let body = Limited::new(body, BOUNDED_BODY_MAX).collect().await.map_err(|error| root_cause(&*error))?;
        Ok(Response::from_parts(head, body.to_bytes().to_vec()))
    }
}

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
