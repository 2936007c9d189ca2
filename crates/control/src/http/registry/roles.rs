//! API tokens at the registry.
//!
//! All repositories share one content store, so a digest would open any blob. A token that is limited to some repositories therefore
//! sees only the blobs that it has uploaded, and those that manifests in these repositories name.

use super::{DIGEST, Reply, asked::Asked, blobs, failed, manifests, serve_one};
use crate::{
    Control,
    access::{Actor, Verb},
    tokens::uses::Bearer,
};
use api::{
    Snapshot,
    registry::{Access, Code, Refusal},
};
use axum::{
    extract::{Query, Request},
    http::{Method, StatusCode, Uri},
};
use wire::server::Breaker;

/// Answers a request that came with an API token.
pub async fn serve(control: &Control, secret: &str, request: Request) -> Reply {
    let (asked, world) = (Asked::parse(request.uri().path())?, control.world.now());
    let bearer = control.uses.authenticate(&world, secret, &control.look);
    let bearer = bearer.map_err(|error| Refusal::new(Code::Unauthorized, error.message))?;
    let actor = Actor::from(&bearer.record.grant);
    authorise(&world.snapshot, &actor, &asked, request.method()).map_err(|error| match &asked {
        // A push begins with this. An answer to HEAD has no body, so the reason is given to the upload that follows.
        Asked::Blob { digest, .. } if request.method() == Method::HEAD => blobs::unknown(digest),
        _ => failed(error),
    })?;
    if let Some(breaker) = request.extensions().get::<Breaker>() {
        breaker.arm(&bearer.ended);
    }
    if actor.may(Verb::Pull).is_ok() {
        return serve_one(control, asked, Some(Access::Push), request).await;
    }
    Limited { control, actor, bearer }.serve(asked, request).await
}

fn authorise(snapshot: &Snapshot, actor: &Actor, asked: &Asked, method: &Method) -> api::Result<()> {
    match (asked, method.as_str()) {
        (Asked::Base, _) => actor.may(Verb::Identify),
        (Asked::Catalog, _) => actor.may(Verb::List),
        (Asked::Uploads { name } | Asked::Upload { name, .. }, _) | (Asked::Manifest { name, .. }, "PUT") => {
            actor.may_push(snapshot, name)
        }
        (
            Asked::Tags { name } | Asked::Referrers { name, .. } | Asked::Manifest { name, .. } | Asked::Blob { name, .. },
            "GET" | "HEAD",
        ) => actor.may_in(Verb::Pull, name),
        _ => actor.may(Verb::Administer),
    }
}

/// A caller that may not read every repository.
struct Limited<'a> {
    control: &'a Control,
    actor: Actor,
    bearer: Bearer,
}

impl Limited<'_> {
    async fn serve(&self, asked: Asked, mut request: Request) -> Reply {
        match &asked {
            Asked::Blob { digest, .. } if !self.sees(digest) => return Err(blobs::unknown(digest).into()),
            // Without the query this begins an upload, which is the specification's answer to a mount that fails.
            Asked::Uploads { .. } if !self.may_mount(request.uri()) => *request.uri_mut() = Uri::default(),
            Asked::Manifest { .. } if request.method() == Method::PUT => request = self.check_manifest(request).await?,
            _ => {}
        }
        let response = serve_one(self.control, asked, Some(Access::Push), request).await?;
        let created = response.headers().get(DIGEST).filter(|_| response.status() == StatusCode::CREATED);
        if let Some(digest) = created.and_then(|digest| digest.to_str().ok()) {
            self.control.uses.note_upload(&self.bearer.hash, digest);
        }
        Ok(response)
    }

    fn sees(&self, digest: &str) -> bool {
        let world = self.control.world.now();
        let mut own =
            world.manifests.iter().filter(|(key, _)| key.split_once('@').is_some_and(|(name, _)| self.actor.owns(name)));
        self.control.uses.has_uploaded(&self.bearer.hash, digest)
            || own.any(|(_, record)| record.held.digest == digest || record.content.iter().any(|named| named == digest))
    }

    fn may_mount(&self, uri: &Uri) -> bool {
        let query = Query::<Vec<(String, String)>>::try_from_uri(uri);
        query.is_ok_and(|pairs| pairs.iter().all(|(key, digest)| key != "mount" || self.sees(digest)))
    }

    async fn check_manifest(&self, request: Request) -> Result<Request, Refusal> {
        let (parts, body) = request.into_parts();
        let bytes = manifests::read(body).await?;
        let invalid = || Refusal::new(Code::ManifestInvalid, "the manifest is no JSON object with descriptors");
        match manifests::content(&bytes).ok_or_else(invalid)?.iter().find(|digest| !self.sees(digest)) {
            Some(digest) => Err(Refusal::new(Code::ManifestBlobUnknown, format!("the manifest names {digest}: upload it first"))),
            None => Ok(Request::from_parts(parts, bytes.into())),
        }
    }
}
