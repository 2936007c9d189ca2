//! A client for gRPC's health checking protocol (`grpc.health.v1`). It sends one request over HTTP/2.

use crate::Stream;
use bytes::{BufMut as _, Bytes, BytesMut};
use h2::{RecvStream, client::SendRequest};
use http::{HeaderMap, Request, header::CONTENT_TYPE};

const PATH: &str = "/grpc.health.v1.Health/Check";
/// The value of `SERVING` in the `ServingStatus` enum of `grpc.health.v1`.
const SERVING: u8 = 1;
/// The maximum size of a response in bytes. A valid one holds only a status number.
const MAX_RESPONSE_BYTES: usize = 1024;

/// Checks that a gRPC service reports `SERVING`. An empty `service` means the whole server. `origin` is a URL without a path.
pub async fn check(stream: impl Stream, origin: &str, service: &str) -> Result<(), String> {
    let (sender, connection) = h2::client::handshake(stream).await.map_err(|error| error.to_string())?;
    tokio::select! {
        answer = send_check(sender, origin, service) => answer,
        ended = connection => Err(ended.err().map_or_else(|| "hung up without an answer".to_owned(), |error| error.to_string())),
    }
}

async fn send_check(sender: SendRequest<Bytes>, origin: &str, service: &str) -> Result<(), String> {
    let failed = |error: h2::Error| error.to_string();
    let request = Request::post(format!("{origin}{PATH}")).header(CONTENT_TYPE, "application/grpc").header("te", "trailers");
    let request = request.body(()).map_err(|error| error.to_string())?;
    let (answer, mut body) = sender.ready().await.map_err(failed)?.send_request(request, false).map_err(failed)?;
    body.send_data(encode_request(service), true).map_err(failed)?;
    let (head, mut body) = answer.await.map_err(failed)?.into_parts();
    if !head.status.is_success() {
        return Err(format!("status {}", head.status.as_u16()));
    }
    check_grpc_status(&head.headers, service)?;
    let text = read_body(&mut body).await?;
    let trailers = body.trailers().await.map_err(failed)?.unwrap_or_default();
    check_grpc_status(&trailers, service)?;
    parse_response(&text)
}

async fn read_body(body: &mut RecvStream) -> Result<Vec<u8>, String> {
    let mut text = Vec::new();
    while let Some(chunk) = body.data().await {
        let chunk = chunk.map_err(|error| error.to_string())?;
        text.extend_from_slice(&chunk);
        if text.len() > MAX_RESPONSE_BYTES {
            return Err("sent a response that is too long for a health status".to_owned());
        }
        body.flow_control().release_capacity(chunk.len()).map_err(|error| error.to_string())?;
    }
    Ok(text)
}

/// Encodes a `HealthCheckRequest` for the service, preceded by gRPC's five-byte message header.
fn encode_request(service: &str) -> Bytes {
    let mut field = BytesMut::new();
    if !service.is_empty() {
        field.put_u8(1 << 3 | 2);
        let mut length = service.len();
        while length > 0x7f {
            field.put_u8(length as u8 | 0x80);
            length >>= 7;
        }
        field.put_u8(length as u8);
        field.put_slice(service.as_bytes());
    }
    let mut message = BytesMut::new();
    message.put_u8(0);
    message.put_u32(u32::try_from(field.len()).unwrap_or(u32::MAX));
    message.put(field);
    message.freeze()
}

/// Returns an error if the headers or trailers have a `grpc-status` other than OK. Status 5 is `NOT_FOUND`, and 12 is
/// `UNIMPLEMENTED`.
fn check_grpc_status(headers: &HeaderMap, service: &str) -> Result<(), String> {
    let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    match text("grpc-status") {
        None | Some("0") => Ok(()),
        Some("5") => Err(format!("it knows no service {service:?}")),
        Some("12") => Err("it does not speak grpc.health.v1".to_owned()),
        Some(code) => Err(format!("grpc status {code}: {}", text("grpc-message").unwrap_or("no reason given"))),
    }
}

/// Parses a `HealthCheckResponse`, and returns an error unless its status is `SERVING`. The status field is absent when it is 0,
/// which means `UNKNOWN`.
fn parse_response(message: &[u8]) -> Result<(), String> {
    match message {
        [0, _, _, _, _, 0x08, SERVING] => Ok(()),
        [0, _, _, _, _, 0x08, other] => Err(format!("says that it does not serve (status {other})")),
        [0, 0, 0, 0, 0] => Err("reported the health status UNKNOWN".to_owned()),
        _ => Err("sent a response that is not a health status".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::Response;
    use tokio::net::{TcpListener, TcpStream};

    /// Accepts one health check for `service`, and responds with the serving status `number` and the `grpc-status` in `trailer`.
    async fn serve(listener: &TcpListener, service: &str, number: u8, trailer: &'static str) {
        let (stream, _) = listener.accept().await.unwrap();
        let mut connection = h2::server::handshake(stream).await.unwrap();
        let (request, mut answer) = connection.accept().await.unwrap().unwrap();
        assert_eq!((request.uri().path(), &request.headers()["content-type"]), (PATH, &"application/grpc".parse().unwrap()));
        let mut body = request.into_body();
        let respond = async {
            let asked = read_body(&mut body).await.unwrap();
            assert_eq!(asked, encode_request(service));
            let mut sender = answer.send_response(Response::new(()), false).unwrap();
            sender.send_data(Bytes::copy_from_slice(&[0, 0, 0, 0, 2, 8, number]), false).unwrap();
            sender.send_trailers(HeaderMap::from_iter([("grpc-status".parse().unwrap(), trailer.parse().unwrap())])).unwrap();
        };
        // The HTTP/2 connection makes progress only while `accept` is being polled.
        tokio::join!(respond, async { while connection.accept().await.is_some() {} });
    }

    #[tokio::test]
    async fn serving_statuses_and_grpc_errors_are_interpreted() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let long = "a".repeat(300);
        for (service, number, trailer, want) in [
            ("", 1, "0", Ok(())),
            ("shop.Cart", 1, "0", Ok(())),
            (long.as_str(), 1, "0", Ok(())),
            ("shop.Cart", 2, "0", Err("says that it does not serve (status 2)".to_owned())),
            ("shop.Cart", 1, "5", Err("it knows no service \"shop.Cart\"".to_owned())),
        ] {
            let stream = TcpStream::connect(address).await.unwrap();
            let (got, ()) = tokio::join!(check(stream, "http://web", service), serve(&listener, service, number, trailer));
            assert_eq!(got, want, "{service} {number}");
        }
    }

    #[tokio::test]
    async fn a_server_without_grpc_yields_an_error_message() {
        use tokio::io::AsyncWriteExt as _;
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let other = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            stream.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").await.unwrap();
        };
        let (got, ()) = tokio::join!(async { check(TcpStream::connect(address).await.unwrap(), "http://web", "").await }, other);
        assert!(!got.unwrap_err().is_empty());
    }

    #[test]
    fn requests_are_encoded_as_protobuf() {
        assert_eq!(encode_request("")[..], [0, 0, 0, 0, 0]);
        assert_eq!(encode_request("ab")[..], [0, 0, 0, 0, 4, 0x0a, 2, b'a', b'b']);
        assert_eq!(encode_request(&"a".repeat(300))[..8], [0, 0, 0, 1, 47, 0x0a, 0xac, 0x02]);
    }
}
