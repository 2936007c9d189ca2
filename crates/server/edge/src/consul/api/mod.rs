//! The server for Consul's HTTP API. It accepts connections, parses requests, and dispatches them to the handler for their path.

mod blocking_query;
mod handler;
mod reply;
mod request;
mod views;

use super::{Endpoint, cannot_listen};
use base::supervise::Scope;
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::{Request, Response, body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use model::{Error, Result};
use reply::Reply;
use request::call::ApiCall;
use std::{
    convert::Infallible,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::Semaphore,
    time::{sleep, timeout},
};

/// The maximum number of concurrent connections. Further ones wait in the kernel's accept queue.
const CONNECTIONS_MAX: usize = 4096;
/// The maximum size of a request body in bytes. It allows for a transaction with several large values.
const BODY_MAX: usize = 2 << 20;
/// The timeout for receiving a request's headers, and again for receiving its body.
const READ_TIMEOUT: Duration = Duration::from_secs(60);
/// The delay after a failed `accept`, which happens when file descriptors run out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Binds the HTTP port, and serves requests in a background task of `scope`.
pub fn serve(endpoint: &Arc<Endpoint>, scope: &Scope) -> Result<()> {
    let address = SocketAddr::new(endpoint.options.address, endpoint.options.http);
    let (_, listener, _) = crate::dns::bind_sockets(address).map_err(|error| cannot_listen(address, &error))?;
    let listener = TcpListener::from_std(listener).map_err(|error| cannot_listen(address, &error))?;
    scope.component("discovery over HTTP", accept(Arc::clone(endpoint), listener, scope.clone()));
    Ok(())
}

async fn accept(endpoint: Arc<Endpoint>, listener: TcpListener, scope: Scope) -> Result<(), String> {
    let places = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    loop {
        let place = Arc::clone(&places).acquire_owned().await.map_err(|error| error.to_string())?;
        match listener.accept().await {
            Ok((stream, from)) => {
                let endpoint = Arc::clone(&endpoint);
                scope.job(async move {
                    serve_connection(endpoint, stream, from.ip()).await;
                    drop(place);
                });
            }
            Err(error) => {
                tracing::debug!(%error, "accept a connection");
                sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

async fn serve_connection(endpoint: Arc<Endpoint>, stream: TcpStream, from: IpAddr) {
    let _ = stream.set_nodelay(true);
    let service = service_fn(|request| {
        let endpoint = Arc::clone(&endpoint);
        async move { Ok::<_, Infallible>(handle_request(&endpoint, request, from).await) }
    });
    let mut builder = http1::Builder::new();
    builder.timer(TokioTimer::new()).header_read_timeout(READ_TIMEOUT);
    if let Err(error) = builder.serve_connection(TokioIo::new(stream), service).await {
        tracing::debug!(%error, %from, "connection failed");
    }
}

async fn handle_request(endpoint: &Arc<Endpoint>, request: Request<Incoming>, from: IpAddr) -> Response<Full<Bytes>> {
    let reply = match receive(request, from).await {
        Ok(call) => dispatch(endpoint, &call).await.unwrap_or_else(|error| Reply::error(&error)),
        Err(error) => Reply::error(&error),
    };
    reply.into_response(endpoint.replica.last_contact_ms())
}

async fn receive(request: Request<Incoming>, from: IpAddr) -> Result<ApiCall> {
    let (head, body) = request.into_parts();
    let body = match hyper::body::Body::is_end_stream(&body) {
        true => Bytes::new(),
        false => {
            let body = timeout(READ_TIMEOUT, Limited::new(body, BODY_MAX).collect());
            let body = body.await.map_err(|_| Error::usage("the request's body did not arrive in time"))?;
            body.map_err(|error| Error::usage(format!("the request's body cannot be read: {error}")))?.to_bytes()
        }
    };
    Ok(ApiCall::new(&head, body, from))
}

/// The inputs of a request handler: the endpoint and the parsed request.
#[derive(Clone, Copy)]
struct Context<'a> {
    endpoint: &'a Arc<Endpoint>,
    call: &'a ApiCall,
}

/// The sections of Consul's API that Roost does not implement. Requests to them get status 501.
const UNSUPPORTED_APIS: [&str; 9] =
    ["acl", "connect", "query", "config", "coordinate", "operator", "snapshot", "peering", "namespace"];

/// Validates a request's datacenter and parameters, and passes it to the handler for its path.
async fn dispatch(endpoint: &Arc<Endpoint>, call: &ApiCall) -> Result<Reply> {
    let ctx = Context { endpoint, call };
    call.all("dc").chain(call.all("datacenter")).try_for_each(|datacenter| ctx.check_datacenter(datacenter))?;
    let path = call.segments();
    if let Some(refusal) = request::parameters::refusal(call, &path) {
        return Ok(refusal);
    }
    match path.as_slice() {
        [""] | ["ui", ..] => handler::ui::render(&ctx),
        ["v1", "agent", rest @ ..] => handler::agent::handle(&ctx, rest).await,
        ["v1", "catalog", rest @ ..] => handler::catalog::handle(&ctx, rest).await,
        ["v1", "health", rest @ ..] => handler::health::handle(&ctx, rest).await,
        ["v1", "kv", ..] => handler::kv::handle(&ctx).await,
        ["v1", "txn"] => handler::kv::transaction(&ctx).await,
        ["v1", "session", rest @ ..] => handler::session::handle(&ctx, rest).await,
        ["v1", "event", rest @ ..] => handler::event::handle(&ctx, rest).await,
        ["v1", "status", rest @ ..] => handler::status::handle(&ctx, rest),
        ["v1", part, ..] if UNSUPPORTED_APIS.contains(part) => {
            Ok(Reply::text(501, format!("this endpoint has no /v1/{part}: Roost does not support it")))
        }
        _ => Err(call.unknown_route()),
    }
}
