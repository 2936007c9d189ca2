//! Authorises registry requests that use API tokens.
//!
//! All repositories share one content store, so a digest alone would give access to any blob. A token that is limited to some
//! repositories therefore sees only the blobs that it has uploaded, and those that manifests in these repositories refer to.

use super::{DIGEST, Reply, blobs, manifests, registry_error, route::RegistryRoute, serve_one};
use crate::{
    Control,
    access::{Actor, Verb},
    tokens::usage::Bearer,
};
use api::{
    ClusterState,
    image::registry::{Access, Code, OciError},
};
use axum::{
    extract::{Query, Request},
    http::{Method, StatusCode, Uri},
};
use wire::server::Breaker;

/// Answers a request that came with an API token.
pub async fn serve(control: &Control, secret: &str, request: Request) -> Reply {
    let (asked, cached) = (RegistryRoute::parse(request.uri().path())?, control.cache.current());
    let bearer = control.token_usage.authenticate(&cached, secret, &control.wake_planner);
    let bearer = bearer.map_err(|error| OciError::new(Code::Unauthorized, error.message))?;
    let actor = Actor::from(&bearer.record.grant);
    authorise(&cached.state, &actor, &asked, request.method()).map_err(|error| match &asked {
        // A push starts with this `HEAD`, whose response has no body for an error message. Answer "unknown blob", so that the
        // client gets the reason for the refusal on the upload that follows.
        RegistryRoute::Blob { digest, .. } if request.method() == Method::HEAD => blobs::unknown(digest),
        _ => registry_error(error),
    })?;
    if let Some(breaker) = request.extensions().get::<Breaker>() {
        breaker.arm(&bearer.ended);
    }
    if actor.may(Verb::Pull).is_ok() {
        return serve_one(control, asked, Some(Access::Push), request).await;
    }
    LimitedCaller { control, actor, bearer }.serve(asked, request).await
}

fn authorise(state: &ClusterState, actor: &Actor, asked: &RegistryRoute, method: &Method) -> api::Result<()> {
    match (asked, method.as_str()) {
        (RegistryRoute::Base, _) => actor.may(Verb::Identify),
        (RegistryRoute::Catalog, _) => actor.may(Verb::List),
        (RegistryRoute::Uploads { name } | RegistryRoute::Upload { name, .. }, _)
        | (RegistryRoute::Manifest { name, .. }, "PUT") => actor.may_push(state, name),
        (
            RegistryRoute::Tags { name }
            | RegistryRoute::Referrers { name, .. }
            | RegistryRoute::Manifest { name, .. }
            | RegistryRoute::Blob { name, .. },
            "GET" | "HEAD",
        ) => actor.may_in(Verb::Pull, name),
        _ => actor.may(Verb::Administer),
    }
}

/// A caller that may not read every repository.
struct LimitedCaller<'a> {
    control: &'a Control,
    actor: Actor,
    bearer: Bearer,
}

impl LimitedCaller<'_> {
    async fn serve(&self, asked: RegistryRoute, mut request: Request) -> Reply {
        match &asked {
            RegistryRoute::Blob { digest, .. } if !self.can_access_blob(digest) => return Err(blobs::unknown(digest).into()),
            // Drop the query of a forbidden blob mount. The request then starts an upload, as the OCI specification requires when
            // a mount fails.
            RegistryRoute::Uploads { .. } if !self.may_mount(request.uri()) => *request.uri_mut() = Uri::default(),
            RegistryRoute::Manifest { .. } if request.method() == Method::PUT => request = self.check_manifest(request).await?,
            _ => {}
        }
        let response = serve_one(self.control, asked, Some(Access::Push), request).await?;
        let created = response.headers().get(DIGEST).filter(|_| response.status() == StatusCode::CREATED);
        if let Some(digest) = created.and_then(|digest| digest.to_str().ok()) {
            self.control.token_usage.record_upload(&self.bearer.hash, digest);
        }
        Ok(response)
    }

    fn can_access_blob(&self, digest: &str) -> bool {
        let cached = self.control.cache.current();
        let mut own =
            cached.manifests.iter().filter(|(key, _)| key.split_once('@').is_some_and(|(name, _)| self.actor.owns(name)));
        self.control.token_usage.has_uploaded(&self.bearer.hash, digest)
            || own.any(|(_, record)| record.held.digest == digest || record.content.iter().any(|named| named == digest))
    }

    fn may_mount(&self, uri: &Uri) -> bool {
        let query = Query::<Vec<(String, String)>>::try_from_uri(uri);
        query.is_ok_and(|pairs| pairs.iter().all(|(key, digest)| key != "mount" || self.can_access_blob(digest)))
    }

    async fn check_manifest(&self, request: Request) -> Result<Request, OciError> {
        let (parts, body) = request.into_parts();
        let bytes = manifests::read(body).await?;
        let invalid = || OciError::new(Code::ManifestInvalid, "the manifest is no JSON object with descriptors");
        match manifests::referenced_digests(&bytes).ok_or_else(invalid)?.iter().find(|digest| !self.can_access_blob(digest)) {
            Some(digest) => {
                Err(OciError::new(Code::ManifestBlobUnknown, format!("the manifest names {digest}: upload it first")))
            }
            None => Ok(Request::from_parts(parts, bytes.into())),
        }
    }
}
