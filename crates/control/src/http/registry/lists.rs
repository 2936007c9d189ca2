//! Lists the registry's repositories, tags and referrers.

use super::{Reply, route::Reference};
use crate::state_cache::CachedState;
use api::image::{
    ImageRecord,
    registry::{Code, HeldManifest, ManifestRecord, OciError, is_repository, is_tag},
};
use axum::{
    Json,
    extract::Query,
    http::{HeaderName, HeaderValue, Uri, header},
    response::{IntoResponse, Response},
};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::json;
use std::{collections::BTreeSet, sync::Arc};

/// The maximum number of entries in one response. The client may ask for fewer.
const PAGE_MAX: usize = 1000;
const FILTERS: HeaderName = HeaderName::from_static("oci-filters-applied");
const INDEX: HeaderValue = HeaderValue::from_static("application/vnd.oci.image.index.v1+json");

#[derive(Default, Deserialize)]
struct Page {
    n: Option<String>,
    last: Option<String>,
}

#[derive(Default, Deserialize)]
struct Filter {
    #[serde(rename = "artifactType")]
    artifact_type: Option<String>,
}

fn query<T: DeserializeOwned + Default>(uri: &Uri) -> T {
    Query::<T>::try_from_uri(uri).map(|Query(query)| query).unwrap_or_default()
}

/// Splits an image name into repository and tag. Returns `None` for a name that is invalid in this registry, such as one with
/// another registry's port.
pub fn split_name(name: &str) -> Option<(&str, &str)> {
    name.rsplit_once(':').filter(|(repository, tag)| is_repository(repository) && is_tag(tag))
}

/// Returns the names of all non-empty repositories.
pub fn repositories(cached: &CachedState) -> BTreeSet<&str> {
    let tagged = cached.state.images.keys().filter_map(|name| Some(split_name(name)?.0));
    tagged.chain(cached.manifests.keys().filter_map(|key| Some(key.split_once('@')?.0))).collect()
}

/// Returns the images of one repository, each with its tag.
pub fn tagged_images<'a>(cached: &'a CachedState, name: &str) -> impl Iterator<Item = (&'a str, &'a ImageRecord)> + use<'a> {
    let prefix = format!("{name}:");
    let own = cached.state.images.range(prefix.clone()..).take_while(move |(key, _)| key.starts_with(&prefix));
    own.filter_map(|(key, record)| Some((split_name(key)?.1, record.as_ref())))
}

/// Returns the manifests that were pushed to one repository.
pub fn pushed_manifests<'a>(cached: &'a CachedState, name: &str) -> impl Iterator<Item = &'a Arc<ManifestRecord>> + use<'a> {
    let prefix = format!("{name}@");
    cached.manifests.range(prefix.clone()..).take_while(move |(key, _)| key.starts_with(&prefix)).map(|(_, record)| record)
}

/// Resolves a tag or digest to the digest of a manifest in a repository.
pub fn find(cached: &CachedState, name: &str, reference: &Reference) -> Result<String, OciError> {
    let (found, shown) = match reference {
        Reference::Tag(tag) => {
            let record = cached.state.images.get(&format!("{name}:{tag}"));
            (record.map(|record| record.target().to_owned()), tag)
        }
        Reference::Digest(digest) => {
            let is = cached.manifests.contains_key(&format!("{name}@{digest}"))
                || tagged_images(cached, name).any(|(_, record)| record.digest == *digest || record.target() == digest);
            (is.then(|| digest.clone()), digest)
        }
    };
    let why = if repositories(cached).contains(name) { "has nothing under" } else { "is not there, nor" };
    found.ok_or_else(|| OciError::new(Code::ManifestUnknown, format!("repository {name} {why} {shown}")))
}

/// Returns one page of a sorted list, and the `Link` header for the next page.
fn page<'a>(all: impl Iterator<Item = &'a str>, asked: &Page, path: &str) -> Result<(Vec<&'a str>, Option<String>), OciError> {
    let bad = |text: &String| OciError::new(Code::PaginationNumberInvalid, format!("n={text:?} is not a number of entries"));
    let wanted = asked.n.as_ref().map(|text| text.parse::<usize>().map_err(|_| bad(text))).transpose()?;
    let count = wanted.unwrap_or(PAGE_MAX).min(PAGE_MAX);
    let mut rest = all.filter(|entry| asked.last.as_deref().is_none_or(|last| *entry > last));
    let entries: Vec<&str> = rest.by_ref().take(count).collect();
    let more = entries.last().filter(|_| rest.next().is_some());
    let link = more.map(|last| format!("<{path}?n={count}&last={}>; rel=\"next\"", api::path::segment(last)));
    Ok((entries, link))
}

fn page_response(body: serde_json::Value, link: Option<String>) -> Response {
    let mut response = Json(body).into_response();
    if let Some(value) = link.and_then(|link| HeaderValue::try_from(link).ok()) {
        response.headers_mut().insert(header::LINK, value);
    }
    response
}

/// `GET /v2/_catalog`
pub fn catalog(control: &crate::Control, uri: &Uri) -> Reply {
    let cached = control.cache.current();
    let (repositories, link) = page(repositories(&cached).into_iter(), &query(uri), uri.path())?;
    Ok(page_response(json!({"repositories": repositories}), link))
}

/// `GET /v2/<name>/tags/list`
pub fn tags(control: &crate::Control, name: &str, uri: &Uri) -> Reply {
    let cached = control.cache.current();
    if !repositories(&cached).contains(name) {
        return Err(OciError::new(Code::NameUnknown, format!("there is no repository {name}")).into());
    }
    let (tags, link) = page(tagged_images(&cached, name).map(|(tag, _)| tag), &query(uri), uri.path())?;
    Ok(page_response(json!({"name": name, "tags": tags}), link))
}

/// `GET /v2/<name>/referrers/<digest>`
pub fn referrers(control: &crate::Control, name: &str, digest: &str, uri: &Uri) -> Reply {
    let cached = control.cache.current();
    let filter = query::<Filter>(uri).artifact_type;
    let wanted = |held: &HeldManifest| {
        held.subject.as_deref() == Some(digest) && filter.as_ref().is_none_or(|kind| held.artifact_type.as_ref() == Some(kind))
    };
    let manifests: Vec<_> =
        pushed_manifests(&cached, name).filter(|record| wanted(&record.held)).map(|record| descriptor(&record.held)).collect();
    let index = json!({"schemaVersion": 2, "mediaType": "application/vnd.oci.image.index.v1+json", "manifests": manifests});
    let mut response = Json(index).into_response();
    response.headers_mut().insert(header::CONTENT_TYPE, INDEX);
    if filter.is_some() {
        response.headers_mut().insert(FILTERS, HeaderValue::from_static("artifactType"));
    }
    Ok(response)
}

fn descriptor(held: &HeldManifest) -> serde_json::Value {
    let mut value = json!({"mediaType": held.media_type, "digest": held.digest, "size": held.size});
    if let Some(kind) = &held.artifact_type {
        value["artifactType"] = json!(kind);
    }
    if !held.annotations.is_empty() {
        value["annotations"] = json!(held.annotations);
    }
    value
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_follow_one_another() {
        let all = ["a", "b", "c", "d"];
        let page = |n: &str, last: &str| {
            let asked = Page { n: Some(n.to_owned()), last: (!last.is_empty()).then(|| last.to_owned()) };
            page(all.into_iter(), &asked, "/v2/_catalog")
        };
        let next = "</v2/_catalog?n=2&last=b>; rel=\"next\"".to_owned();
        assert_eq!(page("2", ""), Ok((vec!["a", "b"], Some(next))));
        assert_eq!(page("2", "b"), Ok((vec!["c", "d"], None)));
        assert_eq!(page("9", "bb"), Ok((vec!["c", "d"], None)));
        assert_eq!(page("0", ""), Ok((vec![], None)));
        assert_eq!(page("x", "").unwrap_err().code, Code::PaginationNumberInvalid);
    }

    #[test]
    fn names_of_other_registries_are_no_repositories() {
        assert_eq!(split_name("team/web:1.0"), Some(("team/web", "1.0")));
        assert_eq!(split_name("127.0.0.1:5000/web:1"), None);
        assert_eq!(split_name("web@sha256:00"), None);
    }
}
