//! Runs HTTP, HTTPS and gRPC checks, with Consul's rules for redirects and status codes.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use discovery::{Request, Status};
use healthcheck::{
    Stream, grpc,
    http::{self as client, Line, Response},
    tls::Trust,
};
use http::{Uri, header::LOCATION};
use percent_encoding::percent_decode_str;

/// The maximum number of requests in one check. It limits redirects in the same way as Go's HTTP client.
const REQUESTS_MAX: usize = 10;
/// The number of bytes of a response body that are included in the check's output.
const MAX_BODY_OUTPUT: usize = 200;
/// Headers that are not sent after a redirect to another host.
const HOST_HEADERS: [&str; 3] = ["authorization", "cookie", "host"];

/// Runs an HTTP or gRPC check once, and returns its status and output. `Err` means that the check is critical, and holds its
/// output.
pub async fn run(request: &Request) -> Result<(Status, String), String> {
    let Some(service) = &request.grpc else { return check_http(request).await };
    let url = parse(&request.url)?;
    let authority = host_header(&url);
    let answer = async { grpc::check(open(&url, request, "h2").await?, &origin(&url), service).await };
    answer.await.map_err(|why| format!("gRPC check {authority}: {why}"))?;
    Ok((Status::Passing, format!("gRPC check {authority}: success")))
}

/// Runs an HTTP check. Any 2xx status passes, 429 is a warning, and everything else is critical.
async fn check_http(request: &Request) -> Result<(Status, String), String> {
    let label = format!("HTTP {} {}", method(request), request.url);
    let response = follow_redirects(request.clone()).await.map_err(|why| format!("{label}: {why}"))?;
    let output = format!("{label}: {} Output: {}", response.status, response.body);
    match response.status.as_u16() {
        200..=299 => Ok((Status::Passing, output)),
        429 => Ok((Status::Warning, output)),
        _ => Err(output),
    }
}

async fn follow_redirects(mut request: Request) -> Result<Response, String> {
    for _ in 0..REQUESTS_MAX {
        let url = parse(&request.url)?;
        let response = send(&url, &request).await?;
        let follows = !request.no_redirects && matches!(response.status.as_u16(), 301..=303 | 307 | 308);
        let location = response.headers.get(LOCATION).and_then(|value| value.to_str().ok());
        let Some(location) = location.filter(|_| follows) else { return Ok(response) };
        request.url = resolve(&url, location);
        if parse(&request.url)?.host() != url.host() {
            request.headers.retain(|name, _| !HOST_HEADERS.contains(&name.to_ascii_lowercase().as_str()));
        }
        if response.status.as_u16() <= 303 && request.method != "HEAD" {
            (request.method, request.body) = Default::default();
        }
    }
    Err(format!("stopped after {REQUESTS_MAX} redirects"))
}

/// Resolves the value of a `Location` header against the URL of the request.
fn resolve(base: &Uri, location: &str) -> String {
    let scheme = base.scheme_str().unwrap_or("http");
    let root = format!("{scheme}://{}", base.authority().map_or("", |authority| authority.as_str()));
    match location {
        _ if location.starts_with("http://") || location.starts_with("https://") => location.to_owned(),
        _ if location.starts_with("//") => format!("{scheme}:{location}"),
        _ if location.starts_with('/') => format!("{root}{location}"),
        _ if location.starts_with('?') => format!("{root}{}{location}", base.path()),
        _ => format!("{root}{}/{location}", base.path().rsplit_once('/').map_or("", |(folder, _)| folder)),
    }
}

/// Parses the URL of a check. A URL without a scheme means HTTP.
pub fn parse(url: &str) -> Result<Uri, String> {
    let whole = if url.starts_with('/') || url.contains("://") { url.to_owned() } else { format!("http://{url}") };
    let parsed = whole.replace(' ', "%20").parse::<Uri>().ok();
    let is_web =
        |url: &Uri| matches!(url.scheme_str(), Some("http" | "https")) && url.host().is_some_and(|host| !host.is_empty());
    parsed.filter(is_web).ok_or_else(|| "the URL is not a valid http:// or https:// URL".to_owned())
}

fn host_header(url: &Uri) -> &str {
    url.authority().and_then(|authority| authority.as_str().rsplit('@').next()).unwrap_or_default()
}

fn origin(url: &Uri) -> String {
    format!("{}://{}", url.scheme_str().unwrap_or("http"), host_header(url))
}

fn method(request: &Request) -> &str {
    if request.method.is_empty() { "GET" } else { &request.method }
}

async fn open(url: &Uri, request: &Request, protocol: &str) -> Result<Box<dyn Stream>, String> {
    let (host, secure) = (url.host().unwrap_or_default(), url.scheme_str() == Some("https"));
    let stream = super::connect(&format!("{host}:{}", url.port_u16().unwrap_or(if secure { 443 } else { 80 }))).await?;
    if !secure {
        return Ok(Box::new(stream));
    }
    let tls = &request.tls;
    let trust = match tls.authority.as_str() {
        _ if tls.skip_verify => Trust::Any,
        "" => Trust::System,
        pem => Trust::Pem(pem),
    };
    healthcheck::tls::connect(stream, if tls.server_name.is_empty() { host } else { &tls.server_name }, trust, protocol).await
}

/// Builds the request. The check's own headers replace the defaults.
fn build(url: &Uri, request: &Request) -> Result<client::Request, String> {
    let login = url.authority().and_then(|authority| authority.as_str().rsplit_once('@'));
    let login = login.map(|(login, _)| format!("Basic {}", STANDARD.encode(percent_decode_str(login).collect::<Vec<u8>>())));
    let mut defaults = vec![("Host", host_header(url)), ("User-Agent", "Roost")];
    defaults.extend(login.as_deref().map(|login| ("Authorization", login)));
    let target = url.query().map_or_else(|| url.path().to_owned(), |query| format!("{}?{query}", url.path()));
    client::request(Line { method: method(request), target: &target }, &defaults, &request.headers, &request.body)
}

/// Checks that the request's URL, method and headers are valid, and returns the reason if not.
pub fn validate(request: &Request) -> Result<(), String> {
    build(&parse(&request.url)?, request).map(drop)
}

async fn send(url: &Uri, request: &Request) -> Result<Response, String> {
    let message = build(url, request)?;
    let stream = open(url, request, "http/1.1").await?;
    client::send(stream, message, MAX_BODY_OUTPUT).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_login_of_a_url_is_decoded_to_bytes() {
        let url = parse("http://me:p%40s+%FF@a.example/").unwrap();
        let built = build(&url, &Request::default()).unwrap();
        assert_eq!(built.headers()["authorization"], format!("Basic {}", STANDARD.encode(b"me:p@s+\xff")));
    }

    #[test]
    fn redirect_targets_are_resolved_against_the_url() {
        let base = parse("https://a.example:8443/app/health?x=1").unwrap();
        for (location, expected) in [
            ("http://b.example/", "http://b.example/"),
            ("//b.example/up", "https://b.example/up"),
            ("/up", "https://a.example:8443/up"),
            ("up", "https://a.example:8443/app/up"),
            ("?y=2", "https://a.example:8443/app/health?y=2"),
        ] {
            assert_eq!(resolve(&base, location), expected);
        }
    }
}
