//! Lists the registry's repositories, tags and referrers.

use super::Reply;
use api::{
    image::registry::{Code, HeldManifest, OciError},
    reader::content::UserText,
};
use axum::{
    extract::Query,
    http::{HeaderName, HeaderValue, Uri, header},
    response::{IntoResponse, Response},
};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::json;
use service::images::registry::{Registry, RegistryCaller};
use wire::server::Json;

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
    let mut response = Json(UserText(body)).into_response();
    if let Some(value) = link.and_then(|link| HeaderValue::try_from(link).ok()) {
        response.headers_mut().insert(header::LINK, value);
    }
    response
}

/// `GET /v2/_catalog`
pub fn catalog(registry: &Registry, caller: &RegistryCaller, uri: &Uri) -> Reply {
    let all = registry.catalogue(caller);
    let (repositories, link) = page(all.iter().map(String::as_str), &query(uri), uri.path())?;
    Ok(page_response(json!({"repositories": repositories}), link))
}

/// `GET /v2/<name>/tags/list`
pub fn tags(registry: &Registry, caller: &RegistryCaller, name: &str, uri: &Uri) -> Reply {
    let all = registry.tags(&caller.repository)?;
    let (tags, link) = page(all.iter().map(String::as_str), &query(uri), uri.path())?;
    Ok(page_response(json!({"name": name, "tags": tags}), link))
}

/// `GET /v2/<name>/referrers/<digest>`
pub fn referrers(registry: &Registry, name: &str, digest: &str, uri: &Uri) -> Response {
    let filter = query::<Filter>(uri).artifact_type;
    let manifests: Vec<_> = registry.referrers(name, digest, filter.as_deref()).iter().map(descriptor).collect();
    let index = json!({"schemaVersion": 2, "mediaType": "application/vnd.oci.image.index.v1+json", "manifests": manifests});
    let mut response = Json(UserText(index)).into_response();
    response.headers_mut().insert(header::CONTENT_TYPE, INDEX);
    if filter.is_some() {
        response.headers_mut().insert(FILTERS, HeaderValue::from_static("artifactType"));
    }
    response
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
}
