//! Extractors that turn the names in a request into the stored names of the request's project.

use admit::Actor;
use api::{
    Error, Target,
    project::{ObjectNames, ProjectScope},
};
use axum::{
    extract::{FromRequest, FromRequestParts, Path, Query, Request},
    http::{Extensions, request::Parts},
    response::{IntoResponse, Response},
};
use serde::de::DeserializeOwned;
use wire::server::{ApiError, Body};

/// The projects that the request is about.
pub struct InScope(pub ProjectScope);

/// Like [`Path`], with stored names.
pub struct Named<T>(pub T);

/// Like `Named<Target>`, but a malformed target is refused with the parser's own message.
pub struct NamedTarget(pub Target);

/// Like [`Query`], with stored names.
pub struct NamedQuery<T>(pub T);

/// Like [`Body`], with stored names.
pub struct NamedBody<T>(pub T);

fn scope_of(extensions: &Extensions) -> api::Result<ProjectScope> {
    extensions.get::<Actor>().map(|actor| actor.scope).ok_or_else(|| Error::not_allowed("the caller is not known"))
}

fn refusal(error: Error) -> Response {
    ApiError(error).into_response()
}

impl<S: Send + Sync> FromRequestParts<S> for InScope {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ApiError> {
        Ok(Self(scope_of(&parts.extensions)?))
    }
}

impl<S: Send + Sync, T: ObjectNames + DeserializeOwned + Send> FromRequestParts<S> for Named<T> {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Response> {
        let Path(value) = Path::<T>::from_request_parts(parts, state).await.map_err(IntoResponse::into_response)?;
        scope_of(&parts.extensions).and_then(|scope| value.qualified(scope)).map(Self).map_err(refusal)
    }
}

impl<S: Send + Sync> FromRequestParts<S> for NamedTarget {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Response> {
        let Path(text) = Path::<String>::from_request_parts(parts, state).await.map_err(IntoResponse::into_response)?;
        scope_of(&parts.extensions).and_then(|scope| text.parse::<Target>()?.qualified(scope)).map(Self).map_err(refusal)
    }
}

impl<S: Send + Sync, T: ObjectNames + DeserializeOwned + Send> FromRequestParts<S> for NamedQuery<T> {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Response> {
        let Query(value) = Query::<T>::try_from_uri(&parts.uri).map_err(IntoResponse::into_response)?;
        scope_of(&parts.extensions).and_then(|scope| value.qualified(scope)).map(Self).map_err(refusal)
    }
}

impl<S: Send + Sync, T: ObjectNames + DeserializeOwned + Send> FromRequest<S> for NamedBody<T> {
    type Rejection = Response;

    async fn from_request(request: Request, state: &S) -> Result<Self, Response> {
        let scope = scope_of(request.extensions()).map_err(refusal)?;
        let Body(value) = Body::<T>::from_request(request, state).await.map_err(IntoResponse::into_response)?;
        value.qualified(scope).map(Self).map_err(refusal)
    }
}
