//! Single requests to web servers that are not Roost: health checks, and `roost why <url>`.

use std::{collections::BTreeMap, net::SocketAddr};

/// Bytes of a body that are read.
const BODY_MAX: usize = 64 * 1024;

/// A GET. Redirects are not followed, and no proxy is used. The caller limits the time.
pub struct Get<'a> {
    /// What is asked for. Its host goes into the Host header and into the TLS handshake.
    pub url: &'a str,
    /// Where the connection goes, whatever DNS says about the host.
    pub at: SocketAddr,
    /// Further headers.
    pub headers: &'a BTreeMap<String, String>,
    /// Verify the certificate against the CAs of this machine.
    pub verify: bool,
    /// Read the beginning of the body.
    pub body: bool,
}

/// What a web server answered.
pub struct Answer {
    /// The status code.
    pub status: u16,
    /// The first 64 KiB of the body, if they were asked for.
    pub body: String,
}

impl Get<'_> {
    /// Sends the request. The error is its innermost cause, in words.
    pub async fn send(&self) -> Result<Answer, String> {
        let mut url = reqwest::Url::parse(self.url).map_err(|error| error.to_string())?;
        let mut client = builder().no_proxy().redirect(reqwest::redirect::Policy::none());
        match url.domain() {
            Some(host) => client = client.resolve(host, self.at),
            None => url.set_ip_host(self.at.ip()).map_err(|()| format!("{} has no host", self.url))?,
        }
        let client = client.danger_accept_invalid_certs(!self.verify).build().map_err(|error| cause(&error))?;
        let request = self.headers.iter().fold(client.get(url), |request, (name, value)| request.header(name, value));
        let mut response = request.send().await.map_err(|error| cause(&error))?;
        let mut body = Vec::new();
        while self.body
            && body.len() < BODY_MAX
            && let Some(chunk) = response.chunk().await.map_err(|error| cause(&error))?
        {
            body.extend_from_slice(&chunk);
        }
        Ok(Answer { status: response.status().as_u16(), body: String::from_utf8_lossy(&body).into_owned() })
    }
}

/// A client that says who it is.
pub(crate) fn builder() -> reqwest::ClientBuilder {
    // Fails only when a provider is installed already.
    let _ = rustls::crypto::ring::default_provider().install_default();
    reqwest::Client::builder().user_agent("roost")
}

/// The innermost cause of an error: the outer ones only say that a request failed.
pub(crate) fn cause(error: &dyn std::error::Error) -> String {
    error.source().map_or_else(|| error.to_string(), cause)
}
