//! Blob uploads. The agent on the manager's server receives the data; this module forwards the requests and sets the `Location`
//! URLs for clients.

use super::{Reply, blobs, forward_to_own, location_response, request};
use api::{
    image::registry::{Code, OciError},
    path::{UPLOADS, segment},
};
use axum::{
    extract::{Query, Request},
    http::{HeaderValue, Method, StatusCode, header},
};
use serde::Deserialize;
use service::images::registry::{Registry, RegistryCaller};

#[derive(Default, Deserialize)]
struct StartQuery {
    mount: Option<String>,
    digest: Option<String>,
}

#[derive(Default, Deserialize)]
struct FinishQuery {
    digest: Option<String>,
}

/// An upload of a blob to a repository.
#[derive(Clone, Copy)]
pub struct Upload<'a> {
    /// The repository's name.
    pub name: &'a str,
    /// The upload's id, assigned by the agent.
    pub id: &'a str,
}

impl Upload<'_> {
    /// Returns the URL at which the client continues the upload.
    fn location(self) -> String {
        format!("/v2/{}/blobs/uploads/{}", self.name, self.id)
    }
}

/// Handles `POST`, which starts an upload. With `digest`, the body is the whole blob. With `mount`, nothing is uploaded if the
/// blob is already on this server.
pub async fn start(registry: &Registry, caller: &RegistryCaller, name: &str, incoming: Request) -> Reply {
    let query = Query::<StartQuery>::try_from_uri(incoming.uri()).map(|Query(query)| query).unwrap_or_default();
    // A forbidden mount is ignored with the rest of its query. The request then starts an upload, as the OCI specification
    // requires when a mount fails.
    let is_allowed = match &query.mount {
        Some(digest) => blobs::may_use(registry, caller, digest).await,
        None => true,
    };
    let query = if is_allowed { query } else { StartQuery::default() };
    if let Some(mount) = query.mount {
        let digest = super::route::parse_digest(&mount)?;
        // A caller that may mount a blob may also read it, so it does not matter which repository has it.
        if blobs::has_local_blob(registry, &digest).await? {
            return Ok(location_response(StatusCode::CREATED, &format!("/v2/{name}/blobs/{digest}"), Some(&digest)));
        }
    }
    let begun = forward_to_own(registry, request(Method::POST, UPLOADS)?, UPLOADS).await?;
    let upload = begun.headers().get("docker-upload-uuid").and_then(|upload| upload.to_str().ok()).map(str::to_owned);
    let Some(id) = upload.filter(|_| begun.status().is_success()) else { return Ok(begun) };
    let upload = Upload { name, id: &id };
    if let Some(digest) = query.digest {
        let (mut parts, body) = incoming.into_parts();
        parts.method = Method::PUT;
        return finish(registry, upload, &digest, Request::from_parts(parts, body)).await;
    }
    Ok(with_location(begun, &upload.location()))
}

fn with_location(mut answer: axum::response::Response, location: &str) -> axum::response::Response {
    if let Ok(value) = HeaderValue::try_from(location) {
        answer.headers_mut().insert(header::LOCATION, value);
    }
    answer
}

/// Handles a request for an existing upload: the next chunk, the final chunk, its status, or its cancellation.
pub async fn continue_upload(registry: &Registry, upload: Upload<'_>, incoming: Request) -> Reply {
    if incoming.method() == Method::PUT {
        let query = Query::<FinishQuery>::try_from_uri(incoming.uri()).map(|Query(query)| query).unwrap_or_default();
        let missing = || OciError::new(Code::DigestInvalid, "an upload is finished with ?digest=sha256:…");
        return finish(registry, upload, &query.digest.ok_or_else(missing)?, incoming).await;
    }
    let gone = incoming.method() == Method::DELETE;
    let answer = forward_to_own(registry, incoming, &format!("{UPLOADS}/{}", segment(upload.id))).await?;
    Ok(if answer.status().is_success() && !gone { with_location(answer, &upload.location()) } else { answer })
}

async fn finish(registry: &Registry, upload: Upload<'_>, digest: &str, incoming: Request) -> Reply {
    let digest = super::route::parse_digest(digest)?;
    let path = format!("{UPLOADS}/{}?digest={}", segment(upload.id), segment(&digest));
    let answer = forward_to_own(registry, incoming, &path).await?;
    if !answer.status().is_success() {
        return Ok(answer);
    }
    Ok(location_response(StatusCode::CREATED, &format!("/v2/{}/blobs/{digest}", upload.name), Some(&digest)))
}
