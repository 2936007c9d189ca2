//! Serves blobs from the manager's content store, or from the first other server that has them.

use super::{DIGEST, Reply, forward, own_agent, registry_error, request};
use crate::{Control, proxy};
use api::{
    Name,
    image::registry::{Access, Code, OciError},
    path::{BLOBS, segment},
};
use axum::{
    body::{Body, to_bytes},
    extract::Request,
    http::{HeaderValue, Method, StatusCode, header},
    response::Response,
};
use sha2::{Digest as _, Sha256};

/// The maximum number of servers that are asked for one blob.
const SERVERS_MAX: usize = 16;

/// Returns the servers that may have a blob: the manager's server first, then those that have images.
fn candidate_servers(control: &Control) -> Vec<Name> {
    let state = control.cache.current().state;
    let others = state.reports.iter().filter(|(name, report)| **name != control.server && !report.images.is_empty());
    std::iter::once(control.server.clone()).chain(others.map(|(name, _)| name.clone())).take(SERVERS_MAX).collect()
}

/// Returns the error for an unknown blob.
pub fn unknown(digest: &str) -> OciError {
    OciError::new(Code::BlobUnknown, format!("there is no blob {digest}"))
}

/// Handles `GET` and `HEAD` of a blob, including range requests.
///
/// For `HEAD` by a client that may push, only the manager's server counts. That client skips the upload if the blob exists, and a
/// pushed manifest needs its content on this server.
pub async fn get(control: &Control, digest: &str, access: Option<Access>, incoming: Request) -> Reply {
    let path = format!("{BLOBS}/{}", segment(digest));
    let here_only = *incoming.method() == Method::HEAD && access == Some(Access::Push);
    let state = control.cache.current().state;
    for server in candidate_servers(control).into_iter().take(if here_only { 1 } else { SERVERS_MAX }) {
        let Ok(agent) = proxy::agent(control, &state, &server) else { continue };
        let mut again = request(incoming.method().clone(), &path)?;
        *again.headers_mut() = incoming.headers().clone();
        let mut answer = match forward(&agent, again, &path).await {
            Ok(answer) => answer,
            Err(refusal) if server == control.server => return Err(refusal.into()),
            Err(_) => continue,
        };
        if answer.status() != StatusCode::NOT_FOUND {
            if let (Ok(value), Ok(tag)) = (HeaderValue::try_from(digest), HeaderValue::try_from(format!("\"{digest}\""))) {
                answer.headers_mut().insert(DIGEST, value);
                answer.headers_mut().insert(header::ETAG, tag);
            }
            return Ok(answer);
        }
    }
    Err(unknown(digest).into())
}

/// Handles `DELETE` of a blob.
pub async fn delete(control: &Control, digest: &str, incoming: Request) -> Reply {
    Ok(forward(&own_agent(control)?, incoming, &format!("{BLOBS}/{}", segment(digest))).await?)
}

/// Whether the manager's server has the blob. Asking also protects the blob from pruning for a while.
pub async fn has_local_blob(control: &Control, digest: &str) -> Result<bool, OciError> {
    let path = format!("{BLOBS}/{}", segment(digest));
    let answer = forward(&own_agent(control)?, request(Method::HEAD, &path)?, &path).await?;
    Ok(answer.status().is_success())
}

/// Reads a blob of at most `limit` bytes and verifies its digest. Returns `None` if no server has it.
pub async fn read_small(control: &Control, digest: &str, limit: usize) -> Result<Option<Vec<u8>>, OciError> {
    let path = format!("{BLOBS}/{}", segment(digest));
    let state = control.cache.current().state;
    let mut last = None;
    for server in candidate_servers(control) {
        let Ok(agent) = proxy::agent(control, &state, &server) else { continue };
        let answer: Response<Body> = match forward(&agent, request(Method::GET, &path)?, &path).await {
            Ok(answer) if answer.status().is_success() => answer,
            Ok(_) => continue,
            Err(refusal) => {
                last.get_or_insert(refusal);
                continue;
            }
        };
        let broken = |error: axum::Error| registry_error(api::Error::failed(format!("{digest} cannot be read: {error}")));
        let bytes = to_bytes(answer.into_body(), limit).await.map_err(broken)?;
        if format!("sha256:{}", hex::encode(Sha256::digest(&bytes))) == digest {
            return Ok(Some(bytes.to_vec()));
        }
    }
    last.map_or(Ok(None), Err)
}
