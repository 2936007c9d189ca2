//! Sends HTTP requests for one registry, with its proxy, its timeouts, its redirects and its denied addresses.

use super::{
    Upload,
    failure::{Attempt, DeniedAddress, Failure},
    response::Reply,
};
use crate::error::{Error, Result};
use hyper_util::client::proxy::matcher::Matcher;
use model::image::registry::{egress::EgressLimits, external::RegistryConnection};
use reqwest::{
    Client, ClientBuilder, Method, Proxy, RequestBuilder, StatusCode, Url,
    dns::{Addrs, Name, Resolve, Resolving},
    header::{CONTENT_LENGTH, HeaderName, LOCATION},
    redirect::Policy,
};
use rustls::ClientConfig;
use std::{net::IpAddr, sync::Arc, time::Duration};
use tokio::{
    net::TcpStream,
    runtime::{Builder, Handle, Runtime},
    time::timeout,
};

/// The timeout for a DNS lookup. It allows for one unresponsive name server, which costs 5 s.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(8);
/// The timeout for DNS lookup, connection and TLS handshake together. It is just below [`PING_TIMEOUT`], to distinguish an
/// unreachable host from an unresponsive registry.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(14);
/// The timeout for the response to the version check, as in Docker.
pub const PING_TIMEOUT: Duration = Duration::from_secs(15);
/// The timeout for the response headers of all other requests, except uploads.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);
/// The timeout for a plain TCP connection that distinguishes a stalled TLS handshake from an unreachable host.
const PROBE_TIMEOUT: Duration = Duration::from_millis(800);
/// The maximum number of redirects for one request, as in Go's HTTP client.
const REDIRECTS_MAX: usize = 10;

/// A request body that can be sent repeatedly, for retries and redirects.
pub enum Body<'a> {
    Empty,
    Bytes(&'a [u8]),
    /// A body that contains a secret. It is not resent when a redirect points to another host.
    Secret(String),
    File(&'a Upload<'a>),
}

/// The content of an `Authorization` header.
#[derive(Clone, PartialEq, Eq)]
pub enum Credential {
    Basic { user: String, password: String },
    Bearer(String),
}

pub struct Request<'a> {
    pub method: Method,
    pub url: Url,
    pub headers: Vec<(HeaderName, String)>,
    pub body: Body<'a>,
    /// The timeout for the response headers. Uploads use a stall timeout instead.
    pub timeout: Duration,
}

impl Request<'_> {
    pub const fn new(method: Method, url: Url) -> Self {
        Self { method, url, headers: Vec::new(), body: Body::Empty, timeout: RESPONSE_TIMEOUT }
    }

    #[must_use]
    pub fn header(mut self, name: HeaderName, value: &str) -> Self {
        self.headers.push((name, value.to_owned()));
        self
    }
}

/// The registry or token service to which a request is addressed.
pub struct Service<'a> {
    /// The service's name for messages, such as `registry ghcr.io`.
    pub name: &'a str,
    /// A URL of the service. The credential is sent only to this scheme, host and port.
    pub url: &'a Url,
    pub credential: Option<&'a Credential>,
}

/// The HTTP clients and the thread that does their I/O. Callers block on it from their own threads.
pub struct Transport {
    direct: Client,
    /// Like `direct`, with a resolver that leaves out denied addresses.
    limited: Client,
    egress: Arc<EgressLimits>,
    proxied: Client,
    proxies: Matcher,
    /// Whether the proxy was set for this registry. A proxy from the environment is not used for loopback addresses.
    proxy_is_explicit: bool,
    handle: Handle,
    /// The Tokio runtime for the HTTP clients. It is `None` only while the transport is being dropped.
    runtime: Option<Runtime>,
}

impl Transport {
    /// Creates the HTTP clients. Without a proxy, the variables `HTTPS_PROXY`, `HTTP_PROXY`, `ALL_PROXY` and `NO_PROXY` apply.
    pub fn new(tls: &ClientConfig, connection: &RegistryConnection) -> Result<Self> {
        let (proxy, egress) = (connection.proxy.as_deref(), Arc::new(connection.egress.clone()));
        let unusable =
            |error: reqwest::Error| Error::request(format!("cannot set up a registry client: {}", error.without_url()));
        let (proxied, proxies) = match proxy {
            Some(url) => (builder(tls).proxy(Proxy::all(url).map_err(unusable)?), Matcher::builder().all(url).build()),
            None => (builder(tls), Matcher::from_env()),
        };
        let (direct, proxied) = (builder(tls).no_proxy().build().map_err(unusable)?, proxied.build().map_err(unusable)?);
        let limited = builder(tls).no_proxy().dns_resolver(BoundedResolver(Arc::clone(&egress))).build().map_err(unusable)?;
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let runtime = runtime.map_err(|source| Error::Io { what: "cannot start a runtime".to_owned(), source })?;
        Ok(Self {
            direct,
            limited,
            egress,
            proxied,
            proxies,
            proxy_is_explicit: proxy.is_some(),
            handle: runtime.handle().clone(),
            runtime: Some(runtime),
        })
    }

    /// Sends a request once and follows its redirects. A response with any status is returned as `Ok`.
    pub fn send(&self, request: &Request<'_>, service: &Service<'_>) -> Attempt<Reply> {
        let mut url = request.url.clone();
        for _ in 0..=REDIRECTS_MAX {
            let reply = self.handle.block_on(self.exchange(request, &url, service))?;
            let keeps_method = matches!(reply.status(), StatusCode::TEMPORARY_REDIRECT | StatusCode::PERMANENT_REDIRECT);
            let follows = keeps_method || (reply.status().is_redirection() && request.method.is_safe());
            let Some(location) = reply.header(LOCATION).filter(|_| follows) else { return Ok(reply) };
            url = reply.resolve(location)?;
            if matches!(request.body, Body::Secret(_)) && url.origin() != service.url.origin() {
                return Ok(reply);
            }
        }
        Err(Error::content(format!("{} redirects more than {REDIRECTS_MAX} times", service.name)).into())
    }

    async fn exchange(&self, request: &Request<'_>, url: &Url, service: &Service<'_>) -> Attempt<Reply> {
        let (proxy, is_own) = (self.proxy_for(url), url.origin() == service.url.origin());
        let mut peer = service.name.to_owned();
        if !is_own {
            peer = format!("{} (for {peer})", url.host_str().unwrap_or_default());
        }
        if let Some(proxy) = &proxy {
            peer = format!("{peer} (through proxy {proxy})");
        }
        let is_limited = self.is_limited(url);
        // The client does not pass addresses to the resolver.
        if is_limited && literal_address(url).is_some_and(|address| self.egress.denies(address)) {
            return Err(Failure::denied(&peer));
        }
        let direct = if is_limited { &self.limited } else { &self.direct };
        let client = if proxy.is_some() { &self.proxied } else { direct };
        let builder = prepare(client, request, url, service.credential.filter(|_| is_own));
        let outcome = match &request.body {
            Body::File(upload) => upload.send(builder, &peer).await?,
            _ => timeout(request.timeout, builder.send())
                .await
                .map_err(|_| Failure::no_response(format!("{peer} does not answer")))?,
        };
        let error = match outcome {
            Ok(response) => return Ok(Reply::new(response, peer, self.handle.clone())),
            Err(error) => error,
        };
        // The probe resolves the name again, which could give a denied address.
        if error.is_timeout() && !error.is_dns() && proxy.is_none() && !is_limited && accepts_connections(url).await {
            return Err(Failure::no_response(format!("{peer} does not answer")));
        }
        Err(Failure::from_request_error(&peer, error))
    }

    /// Whether the denied ranges apply to a URL.
    fn is_limited(&self, url: &Url) -> bool {
        let is_same =
            |host: &String| Url::parse(&format!("{}://{host}", url.scheme())).is_ok_and(|own| own.origin() == url.origin());
        !self.egress.is_unlimited() && !self.egress.exempt.iter().any(is_same)
    }

    /// The host and port of the proxy for a URL, without its login.
    fn proxy_for(&self, url: &Url) -> Option<String> {
        if !self.proxy_is_explicit && is_loopback(url) {
            return None;
        }
        let proxy = self.proxies.intercept(&url.origin().ascii_serialization().parse().ok()?)?;
        proxy.uri().authority().map(ToString::to_string)
    }
}

impl Drop for Transport {
    /// Shuts the runtime down in the background. A DNS lookup cannot be cancelled, and a normal drop would block until it ends.
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

fn builder(tls: &ClientConfig) -> ClientBuilder {
    Client::builder()
        .tls_backend_preconfigured(tls.clone())
        .user_agent(concat!("roost/", env!("CARGO_PKG_VERSION")))
        .redirect(Policy::none())
        .dns_resolver(BoundedResolver(Arc::default()))
        .connect_timeout(CONNECT_TIMEOUT)
        // Disable the default timeout, which would abort an upload whose receiver pauses for 30 s.
        .tcp_user_timeout(None::<Duration>)
}

fn prepare(client: &Client, request: &Request<'_>, url: &Url, credential: Option<&Credential>) -> RequestBuilder {
    let builder = client.request(request.method.clone(), url.clone());
    let builder = request.headers.iter().fold(builder, |builder, (name, value)| builder.header(name, value));
    let builder = match credential {
        Some(Credential::Basic { user, password }) => builder.basic_auth(user, Some(password)),
        Some(Credential::Bearer(token)) => builder.bearer_auth(token),
        None => builder,
    };
    match &request.body {
        Body::Empty if !request.method.is_safe() => builder.header(CONTENT_LENGTH, 0),
        Body::Empty | Body::File(_) => builder,
        Body::Bytes(bytes) => builder.body(bytes.to_vec()),
        Body::Secret(text) => builder.body(text.clone()),
    }
}

async fn accepts_connections(url: &Url) -> bool {
    let address = format!("{}:{}", url.host_str().unwrap_or_default(), url.port_or_known_default().unwrap_or_default());
    timeout(PROBE_TIMEOUT, TcpStream::connect(address)).await.is_ok_and(|connected| connected.is_ok())
}

/// Whether a URL's host is `localhost` or a loopback address, where plain HTTP cannot be intercepted.
pub fn is_loopback(url: &Url) -> bool {
    url.host_str() == Some("localhost") || literal_address(url).is_some_and(|address| address.is_loopback())
}

fn literal_address(url: &Url) -> Option<IpAddr> {
    url.host_str()?.trim_matches(['[', ']']).parse().ok()
}

/// The system's resolver, limited to [`LOOKUP_TIMEOUT`] and to the addresses that are not denied.
struct BoundedResolver(Arc<EgressLimits>);

impl Resolve for BoundedResolver {
    fn resolve(&self, name: Name) -> Resolving {
        let (host, egress) = (name.as_str().to_owned(), Arc::clone(&self.0));
        Box::pin(async move {
            let found = timeout(LOOKUP_TIMEOUT, tokio::net::lookup_host((host, 0))).await;
            let found = found.map_err(|_| "no name server answers")??;
            let (denied, addresses): (Vec<_>, Vec<_>) = found.partition(|address| egress.denies(address.ip()));
            if addresses.is_empty() && !denied.is_empty() {
                return Err(DeniedAddress.into());
            }
            Ok(Box::new(addresses.into_iter()) as Addrs)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn url(host: &str) -> Url {
        Url::parse(&format!("https://{host}/v2/")).unwrap()
    }

    fn transport() -> Transport {
        Transport::new(&crate::registry::tls::client_config(&[], None, false).unwrap(), &RegistryConnection::default()).unwrap()
    }

    #[test]
    fn only_this_machine_is_loopback() {
        for here in ["localhost", "localhost:5000", "127.0.0.1:5000", "127.3.2.1", "[::1]:5000", "[::1]"] {
            assert!(is_loopback(&url(here)), "{here}");
        }
        for there in ["registry.example", "127.0.0.1.example:5000", "localhost.example", "10.0.0.1:5000", "[fe80::1]:5000"] {
            assert!(!is_loopback(&url(there)), "{there}");
        }
    }

    #[test]
    fn a_proxy_from_the_environment_skips_loopback_and_is_named_without_its_login() {
        let mut transport = transport();
        transport.proxies = Matcher::builder().https("http://me:hunter2@proxy.example:3128").no(".internal.example").build();
        assert_eq!(transport.proxy_for(&url("registry.example")).as_deref(), Some("proxy.example:3128"));
        for direct in ["127.0.0.1:7445", "localhost", "registry.internal.example"] {
            assert_eq!(transport.proxy_for(&url(direct)), None, "{direct}");
        }
    }

    #[test]
    fn dropping_it_does_not_wait_for_a_name_lookup() {
        let (transport, began) = (transport(), base::env::instant());
        let (started, starts) = std::sync::mpsc::channel();
        transport.handle.spawn_blocking(move || {
            started.send(()).unwrap();
            std::thread::sleep(Duration::from_secs(60));
        });
        starts.recv().unwrap();
        drop(transport);
        assert!(began.elapsed() < Duration::from_secs(30), "{:?}", began.elapsed());
    }
}
