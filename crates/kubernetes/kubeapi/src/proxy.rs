//! The subresource `proxy` of pods and Services. Bodies are streamed, and the pod never learns the caller's credentials.

use std::{fmt::Display, time::Duration};

use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header, request::Parts};
use axum::{body::Body, extract::Request, response::IntoResponse as _, response::Response};
use futures_util::StreamExt as _;
use hyper_util::rt::TokioIo;
use kubeobject::{Failure, Kind, Reason, Result};
use service::kubernetes::manifests::Backend;

use crate::{Call, write::header_text};

/// How long the connection to a pod may take, including TLS.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
/// The headers that are about one connection, or carry a credential.
const DROPPED: [&str; 7] = ["authorization", "connection", "keep-alive", "te", "trailer", "transfer-encoding", "upgrade"];
/// The beginnings of the headers with which Roost and other proxies identify callers.
const DROPPED_PREFIXES: [&str; 4] = ["roost-", "x-roost-", "x-remote-", "proxy-"];
/// The beginnings of the items that are credentials: the web console's cookie, and a token in a WebSocket's protocols.
const CREDENTIALS: [&str; 3] = ["roost=", "__Host-roost=", "base64url.bearer.authorization.k8s.io."];

pub async fn serve(call: Call, request: Request) -> Result<Response> {
    let (mut parts, body) = request.into_parts();
    let (uri, rest) = (parts.uri.clone(), call.target.rest.as_str());
    let (backend, is_tls) = parse_name(call.target.resource.kind, call.target.name.as_deref().unwrap_or_default())?;
    let (prefix, query) = (uri.path().strip_suffix(rest).unwrap_or_default(), uri.query().map(|query| format!("?{query}")));
    let target = format!("/{}{}", rest.get(1..).unwrap_or_default(), query.unwrap_or_default());
    let client = parts.headers.contains_key(header::UPGRADE).then(|| wire::server::take_upgrade(&mut parts)).flatten();
    // Relative links work only below the slash.
    if rest.is_empty() && matches!(parts.method.as_str(), "GET" | "HEAD") && client.is_none() {
        return Ok((StatusCode::MOVED_PERMANENTLY, [(header::LOCATION, format!("{prefix}{target}"))]).into_response());
    }
    let onward = onward(&parts, &target, client.is_some(), body)?;
    let host = header_text(onward.headers(), header::HOST).to_owned();
    let stream = tokio::time::timeout(CONNECT_TIMEOUT, call.services.manifests.proxy(&call.actor, backend, is_tls)).await;
    let stream = TokioIo::new(stream.map_err(unreachable)??);
    let (mut sender, connection) = hyper::client::conn::http1::handshake(stream).await.map_err(unreachable)?;
    call.services.scope.job(async move { drop(connection.with_upgrades().await) });
    let mut answer = sender.send_request(onward).await.map_err(unreachable)?;
    let is_upgrade = answer.status() == StatusCode::SWITCHING_PROTOCOLS;
    if is_upgrade {
        let (client, pod) =
            (client.ok_or_else(|| unreachable("it switched protocols unasked"))?, hyper::upgrade::on(&mut answer));
        call.services.scope.job(async move {
            if let (Ok(client), Ok(pod)) = (client.await, pod.await) {
                client.splice(TokioIo::new(pod)).await;
            }
        });
    }
    let (status, mut headers) = (answer.status(), passed_on(answer.headers(), is_upgrade));
    if let Some(location) = headers.get(header::LOCATION) {
        match resolve(&String::from_utf8_lossy(location.as_bytes()), rest, [&host, backend.name]) {
            Some(path) => drop(headers.insert(header::LOCATION, format!("{prefix}{path}").parse().map_err(unreachable)?)),
            // Kubernetes clients follow a redirect with their token.
            None if status.is_redirection() => return Err(unreachable("it redirects to another host, which is not allowed")),
            None => {}
        }
    }
    Ok((status, headers, body_of(answer.map(Body::new))).into_response())
}

/// Returns the body of a pod's response. One without a length ends with the connection, even if TLS is not shut down first.
fn body_of(answer: Response) -> Body {
    if axum::body::HttpBody::size_hint(answer.body()).exact().is_some()
        || answer.headers().contains_key(header::TRANSFER_ENCODING)
    {
        return answer.into_body();
    }
    Body::from_stream(answer.into_body().into_data_stream().take_while(|chunk| std::future::ready(chunk.is_ok())))
}

fn unreachable(why: impl Display) -> Failure {
    Failure::new(Reason::ServiceUnavailable, format!("error trying to reach service: {why}"))
}

/// Parses `name`, `name:port` or `scheme:name:port`. Also returns whether the scheme is `https`.
fn parse_name(kind: Kind, text: &str) -> Result<(Backend<'_>, bool)> {
    let (scheme, name, port) = match text.split(':').collect::<Vec<_>>()[..] {
        [name] => ("", name, ""),
        [name, port] => ("", name, port),
        [scheme @ ("" | "http" | "https"), name, port] => (scheme, name, port),
        _ => ("", "", ""),
    };
    let parsed = (!name.is_empty()).then_some((Backend { kind, name, port }, scheme == "https"));
    parsed.ok_or_else(|| Failure::bad_request("a proxy's target must be name, name:port, http:name:port or https:name:port"))
}

/// Returns the request for the pod.
fn onward(parts: &Parts, target: &str, is_upgrade: bool, body: Body) -> Result<Request> {
    let mut request = Request::builder().method(&parts.method).uri(target).body(body).map_err(unreachable)?;
    let mut headers = passed_on(&parts.headers, is_upgrade);
    let host = parts.uri.authority().map_or("localhost", |authority| authority.as_str());
    headers.entry(header::HOST).or_insert(host.parse().map_err(unreachable)?);
    headers.insert("x-forwarded-uri", parts.uri.path().parse().map_err(unreachable)?);
    for (name, separator) in [(header::COOKIE, ';'), (header::SEC_WEBSOCKET_PROTOCOL, ',')] {
        let kept = list(&parts.headers, &name, separator).filter(|item| !is_credential(item.as_bytes())).collect::<Vec<_>>();
        headers.remove(&name);
        if !kept.is_empty() {
            headers.insert(name, kept.join(&format!("{separator} ")).parse().map_err(unreachable)?);
        }
    }
    *request.headers_mut() = headers;
    Ok(request)
}

fn is_credential(item: &[u8]) -> bool {
    CREDENTIALS.iter().any(|start| item.starts_with(start.as_bytes()))
}

fn list<'a>(headers: &'a HeaderMap, name: &HeaderName, separator: char) -> impl Iterator<Item = &'a str> + use<'a> {
    let values = headers.get_all(name).into_iter().filter_map(|value| str::from_utf8(value.as_bytes()).ok());
    values.flat_map(move |value| value.split(separator)).map(str::trim)
}

/// Returns the headers that cross the proxy, in either direction.
fn passed_on(headers: &HeaderMap, is_upgrade: bool) -> HeaderMap {
    let is_dropped = |name: &str| {
        DROPPED.into_iter().chain(list(headers, &header::CONNECTION, ',')).any(|dropped| dropped.eq_ignore_ascii_case(name))
            || DROPPED_PREFIXES.iter().any(|start| name.starts_with(start))
    };
    let mut kept = HeaderMap::new();
    for (name, value) in headers.iter().filter(|(name, value)| !is_dropped(name.as_str()) && !is_credential(value.as_bytes())) {
        kept.append(name, value.clone());
    }
    if let Some(protocol) = headers.get(header::UPGRADE).filter(|_| is_upgrade) {
        kept.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
        kept.insert(header::UPGRADE, protocol.clone());
    }
    kept
}

/// Resolves a `Location` against the pod's path `base`, unless it leads to another host. The result has no dot segments, so that
/// it cannot lead a client out of the proxy to the rest of the API.
fn resolve(location: &str, base: &str, hosts: [&str; 2]) -> Option<String> {
    let (reference, suffix) = location.split_at(location.find(['?', '#']).unwrap_or(location.len()));
    let path = match ["http://", "https://", "//"].iter().find_map(|start| reference.strip_prefix(start)) {
        Some(rest) => {
            let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
            hosts.iter().any(|own| own.split(':').next() == authority.split(':').next()).then(|| format!("/{path}"))?
        }
        None if reference.split('/').next()?.contains(':') => return None,
        None if reference.is_empty() => base.to_owned(),
        None if reference.starts_with('/') => reference.to_owned(),
        None => format!("{}/{reference}", base.rsplit_once('/').unwrap_or_default().0),
    };
    // Browsers read a backslash as a slash, and skip tabs.
    let path = path.replace('\\', "%5C").replace('\t', "%09").replace("%2e", ".").replace("%2E", ".");
    let mut segments = Vec::new();
    for segment in path.split('/').skip(1).chain((path.ends_with("/.") || path.ends_with("/..")).then_some("")) {
        match segment {
            "." => {}
            ".." => segments.truncate(segments.len().saturating_sub(1)),
            _ => segments.push(segment),
        }
    }
    Some(format!("/{}{suffix}", segments.join("/")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_may_have_a_scheme_and_a_port() {
        let parse = |text| parse_name(Kind::Pod, text).ok().map(|(backend, is_tls)| (backend.name, backend.port, is_tls));
        assert_eq!(parse("https:web:"), Some(("web", "", true)));
        assert_eq!(parse("https:80"), Some(("https", "80", false)));
        assert!([":80", "ftp:web:21", "http:web:80:1"].into_iter().all(|text| parse(text).is_none()));
    }

    #[test]
    fn no_credential_reaches_the_pod() {
        let request = Request::builder()
            .header("Authorization", "Bearer hunter2")
            .header("Roost-Caller", "hunter2")
            .header("Cookie", "roost=hunter2; theme=dark")
            .header("Cookie", "a=b; __Host-roost=hunter2")
            .header("Sec-WebSocket-Protocol", "chat, base64url.bearer.authorization.k8s.io.hunter2");
        let sent = onward(&request.body(()).unwrap().into_parts().0, "/", false, Body::empty()).unwrap();
        assert!(!format!("{sent:?}").contains("hunter2"), "{sent:?}");
        assert_eq!(sent.headers()["cookie"], "theme=dark; a=b");
        assert_eq!(sent.headers()["sec-websocket-protocol"], "chat");
    }

    #[test]
    fn a_redirect_stays_inside_the_proxy() {
        for (location, expected) in [
            ("/login?next=/../a", Some("/login?next=/../a")),
            ("c/", Some("/a/c/")),
            ("?page=2", Some("/a/b?page=2")),
            ("http://web:9411/zipkin/", Some("/zipkin/")),
            ("https://api:7443", Some("/")),
            ("../../%2E%2e/secrets", Some("/secrets")),
            ("//example.com/", None),
            ("HTTPS://example.com/", None),
        ] {
            assert_eq!(resolve(location, "/a/b", ["api:7443", "web"]).as_deref(), expected, "{location}");
        }
    }
}
