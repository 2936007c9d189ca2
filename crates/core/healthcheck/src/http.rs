//! The HTTP/1.1 client of health checks: one request on one connection.

use crate::Stream;
use bytes::Bytes;
use http::{
    HeaderMap, StatusCode,
    header::{CONTENT_LENGTH, CONTENT_TYPE},
};
use http_body_util::{BodyExt as _, Full};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use std::{
    collections::BTreeMap,
    io,
    pin::Pin,
    task::{Context, Poll, Waker, ready},
};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The number of bytes after which [`status_line`] stops waiting for the end of the line.
const MAX_STATUS_LINE_BYTES: usize = 1024;
/// The ASCII characters that a request target cannot contain.
const ESCAPED_IN_TARGET: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'<').add(b'>').add(b'`');

/// A request that is ready to be sent.
pub type Request = http::Request<Full<Bytes>>;

/// The response to a check.
pub struct Response {
    pub status: StatusCode,
    pub headers: HeaderMap,
    /// The start of the body, up to the limit that the caller set.
    pub body: String,
}

/// The method and target of an HTTP request.
#[derive(Clone, Copy)]
pub struct Line<'a> {
    /// The HTTP method, such as `GET`.
    pub method: &'a str,
    /// The path and the query.
    pub target: &'a str,
}

/// Whether the text has the syntax of a URL that a check can request.
pub fn is_valid_url(text: &str) -> bool {
    text.parse::<http::Uri>().is_ok()
}

/// Builds a request. A header in `headers` replaces the default of the same name.
pub fn request(
    Line { method, target }: Line<'_>,
    defaults: &[(&str, &str)],
    headers: &BTreeMap<String, String>,
    body: &str,
) -> Result<Request, String> {
    let defaults = defaults.iter().copied().chain([("Accept", "*/*"), ("Connection", "close")]);
    let defaults = defaults.filter(|(name, _)| !headers.keys().any(|own| own.eq_ignore_ascii_case(name)));
    let headers = defaults.chain(headers.iter().map(|(name, value)| (name.as_str(), value.as_str())));
    let builder = http::Request::builder().method(method).uri(utf8_percent_encode(target, ESCAPED_IN_TARGET).to_string());
    let builder = headers.fold(builder, |builder, (name, value)| builder.header(name, value));
    builder.body(Full::new(Bytes::from(body.to_owned()))).map_err(|error| error.to_string())
}

/// Sends the request, and reads the response head and up to `max_body` bytes of the body.
pub async fn send(stream: Box<dyn Stream>, request: Request, max_body: usize) -> Result<Response, String> {
    let mut stream = Recorder { stream, has_written: false, reader: None, first_line: None };
    exchange(&mut stream, request, &|_| max_body).await.map_err(|error| error.to_string())
}

/// Like [`send`], but reads the body only if it is HTML or has a known length. Any other may be a stream that never ends.
pub async fn page(stream: Box<dyn Stream>, request: Request, max_body: usize) -> Result<Response, String> {
    let mut stream = Recorder { stream, has_written: false, reader: None, first_line: None };
    let limit = |headers: &HeaderMap| {
        let is_html = headers.get(CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().starts_with(b"text/html"));
        if is_html || headers.contains_key(CONTENT_LENGTH) { max_body } else { 0 }
    };
    exchange(&mut stream, request, &limit).await.map_err(|error| error.to_string())
}

/// Sends the request, and returns the start of the response as soon as its first line is complete.
///
/// The rest may be malformed or never arrive, as with `echo 'HTTP/1.1 200 OK' | nc -l`.
pub async fn status_line(stream: Box<dyn Stream>, request: Request) -> Result<Vec<u8>, String> {
    let mut stream = Recorder { stream, has_written: false, reader: None, first_line: Some(Vec::new()) };
    let response = exchange(&mut stream, request, &|_| 0).await;
    match (stream.first_line.unwrap_or_default(), response) {
        (line, Err(error)) if line.is_empty() => Err(error.to_string()),
        (line, _) => Ok(line),
    }
}

/// `body_limit` returns how many bytes to read of a response with these headers.
async fn exchange(
    stream: &mut Recorder,
    request: Request,
    body_limit: &(dyn Fn(&HeaderMap) -> usize + Sync),
) -> hyper::Result<Response> {
    let (mut sender, connection) = http1::Builder::new().title_case_headers(true).handshake(TokioIo::new(stream)).await?;
    let response = async move {
        let (head, mut body) = sender.send_request(request).await?.into_parts();
        let (mut start, max_body) = (Vec::new(), body_limit(&head.headers));
        while start.len() < max_body
            && let Some(Ok(frame)) = body.frame().await
        {
            start.extend(frame.into_data().unwrap_or_default());
        }
        start.truncate(max_body);
        Ok(Response { status: head.status, headers: head.headers, body: String::from_utf8_lossy(&start).into_owned() })
    };
    // Errors of the connection also appear as errors of the response, so the check ends when the response does, regardless of the
    // connection task.
    let drive = async {
        let _ = connection.await;
        std::future::pending().await
    };
    tokio::select! {
        response = response => response,
        never = drive => never,
    }
}

/// A stream that records the start of the response, and delays reads until the request is written.
///
/// A server such as `nc -l` responds as soon as it accepts, and hyper rejects a response that arrives before the request.
struct Recorder {
    stream: Box<dyn Stream>,
    has_written: bool,
    reader: Option<Waker>,
    /// If set, this collects the start of the response, and the stream ends after the first line.
    first_line: Option<Vec<u8>>,
}

impl AsyncRead for Recorder {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if !self.has_written {
            self.reader = Some(context.waker().clone());
            return Poll::Pending;
        }
        if self.first_line.as_ref().is_some_and(|line| line.contains(&b'\n') || line.len() >= MAX_STATUS_LINE_BYTES) {
            return Poll::Ready(Ok(()));
        }
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
        if let Some(line) = &mut self.first_line {
            line.extend_from_slice(&buffer.filled()[before..]);
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Recorder {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.stream).poll_write(context, bytes));
        self.has_written = true;
        if let Some(reader) = self.reader.take() {
            reader.wake();
        }
        Poll::Ready(written)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    /// Sends a request to a server that has already written `response`. Returns the result and the request as the server read it.
    async fn probe(target: &str, response: &str) -> (Result<Response, String>, String) {
        let (client, mut server) = tokio::io::duplex(4096);
        server.write_all(response.as_bytes()).await.unwrap();
        server.shutdown().await.unwrap();
        let headers = BTreeMap::from([("accept".to_owned(), "text/plain".to_owned())]);
        let request = request(Line { method: "GET", target }, &[("Host", "web")], &headers, "").unwrap();
        let result = send(Box::new(client), request, 4).await;
        let mut sent = String::new();
        server.read_to_string(&mut sent).await.unwrap();
        (result, sent)
    }

    #[test]
    fn only_what_a_target_cannot_contain_is_escaped() {
        let line = Line { method: "GET", target: "/\t\x7f \"<>`%2F:@+?a=[b]&c" };
        let built = request(line, &[], &BTreeMap::new(), "").unwrap();
        assert_eq!(built.uri().to_string(), "/%09%7F%20%22%3C%3E%60%2F:@+?a=[b]&c");
    }

    #[tokio::test]
    async fn a_response_may_arrive_before_the_request() {
        let (result, sent) = probe("/a b?q=é", "HTTP/1.0 200 OK\n\nhealthy").await;
        let response = result.unwrap();
        assert_eq!((response.status.as_u16(), response.body.as_str()), (200, "heal"));
        assert_eq!(sent, "GET /a%20b?q=%C3%A9 HTTP/1.1\r\nHost: web\r\nConnection: close\r\nAccept: text/plain\r\n\r\n");
    }

    #[tokio::test]
    async fn the_status_line_is_returned_while_the_connection_stays_open() {
        for response in ["HTTP/1.1 200 OK\r\n", "HTTP/1.1 200 OK\r\n\r\n", "SSH-2.0-OpenSSH\r\n", ""] {
            let (client, mut server) = tokio::io::duplex(4096);
            server.write_all(response.as_bytes()).await.unwrap();
            if response.is_empty() {
                server.shutdown().await.unwrap();
            }
            let request = request(Line { method: "GET", target: "/" }, &[], &BTreeMap::new(), "").unwrap();
            let line = tokio::time::timeout(std::time::Duration::from_secs(10), status_line(Box::new(client), request)).await;
            assert_eq!(line.unwrap().ok(), (!response.is_empty()).then(|| response.as_bytes().to_vec()));
        }
    }
}
