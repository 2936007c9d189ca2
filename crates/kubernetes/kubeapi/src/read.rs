//! Gets and lists objects. All pages of a list show the version of the first.

use axum::{body::Body, http::StatusCode, response::Response};
use kubeobject::{Failure, Result};
use serde_json::{Value, json};

use crate::cache::{Cache, Found, Source, is_metrics};
use crate::present::Presenter;
use crate::selection::{Selection, number, visible_names};
use crate::{Call, reply};

/// The result of looking for one object.
pub struct Lookup {
    pub found: Result<Found>,
    /// The latest version of the kind.
    pub version: u64,
}

pub async fn look_up(cache: &Cache, call: &Call, name: &str) -> Result<Lookup> {
    let sources = Source::all(call);
    let collection = cache.current(call, &sources).await?;
    let source = sources.first().filter(|_| visible_names(call).is_none_or(|names| names.contains(name)));
    let found = source.and_then(|source| Some(Found::new(source, collection.get(source.project, name)?)));
    Ok(Lookup { found: found.ok_or_else(|| Failure::not_found(call.target.resource.kind, name)), version: collection.version })
}

pub async fn get(cache: &Cache, presenter: &Presenter, name: &str) -> Result<Response> {
    let (found, mut text) = (look_up(cache, &presenter.call, name).await?.found?, Vec::new());
    presenter.write_single(&found, found.entry.version, &mut text)?;
    Ok(reply::text(StatusCode::OK, text.into()))
}

/// The content of a `continue` token: the version of a list, and the last object that was sent.
#[derive(Clone, Copy)]
struct Position<'a> {
    version: u64,
    namespace: &'a str,
    name: &'a str,
}

impl<'a> Position<'a> {
    fn parse(token: &'a str) -> Option<Self> {
        let mut parts = token.splitn(3, '~');
        Some(Self { version: parts.next()?.parse().ok()?, namespace: parts.next()?, name: parts.next()? })
    }

    /// Returns where a list starts, unless it asks for the current objects.
    fn of(call: &'a Call) -> Result<Option<Self>> {
        if let Some(token) = call.parameter("continue") {
            return Self::parse(token).map(Some).ok_or_else(|| Failure::bad_request("the continue token is not valid"));
        }
        match (call.parameter("resourceVersionMatch"), number(call, "resourceVersion")?) {
            (Some("Exact"), Some(version)) => Ok(Some(Self { version, namespace: "", name: "" })),
            (None | Some("NotOlderThan"), _) => Ok(None),
            _ => Err(Failure::bad_request("resourceVersionMatch must be NotOlderThan, or Exact with a resourceVersion")),
        }
    }
}

pub struct Page {
    pub objects: Vec<Found>,
    metadata: Value,
}

impl Page {
    pub async fn select(cache: &Cache, call: &Call) -> Result<Self> {
        let (kind, selection, start) = (call.target.resource.kind, Selection::of(call)?, Position::of(call)?);
        let limit = number(call, "limit")?.filter(|_| !is_metrics(kind)).and_then(|limit| usize::try_from(limit).ok());
        let sources = Source::all(call);
        let collection = if start.is_some() { cache.lock(kind).await } else { cache.current(call, &sources).await? };
        let Position { version, namespace, name } =
            start.unwrap_or(Position { version: collection.version, namespace: "", name: "" });
        let visible = visible_names(call);
        let mut page = Self { objects: Vec::new(), metadata: json!({"resourceVersion": version.to_string()}) };
        for source in sources.iter().filter(|source| source.namespace.as_str() >= namespace) {
            collection.check_version(source.project, version)?;
            for entry in collection.entries_at(source.project, version, if source.namespace == namespace { name } else { "" }) {
                if !selection.matches(entry) || visible.as_ref().is_some_and(|names| !names.contains(&*entry.name)) {
                    continue;
                }
                if let Some(last) = page.objects.last().filter(|_| Some(page.objects.len()) == limit) {
                    page.metadata["continue"] = format!("{version}~{}~{}", last.source.namespace, last.entry.name).into();
                    return Ok(page);
                }
                page.objects.push(Found::new(source, entry));
            }
        }
        Ok(page)
    }

    /// Streams the list, and encodes each part only when the client is ready for it.
    pub fn respond(self, presenter: Presenter) -> Response {
        let mut next = Some(presenter.list_start(&self.metadata).into_bytes());
        let mut objects = self.objects.into_iter().enumerate();
        let chunks = std::iter::from_fn(move || {
            let mut chunk = next.take()?;
            for (index, found) in objects.by_ref() {
                if index > 0 {
                    chunk.push(b',');
                }
                if let Err(failure) = presenter.write_item(&found, &mut chunk) {
                    return Some(Err(failure.message));
                }
                if chunk.len() >= reply::CHUNK_BYTES {
                    next = Some(Vec::with_capacity(reply::CHUNK_BYTES * 5 / 4));
                    return Some(Ok(chunk));
                }
            }
            chunk.extend_from_slice(b"]}\n");
            Some(Ok(chunk))
        });
        reply::text(StatusCode::OK, Body::from_stream(futures_util::stream::iter(chunks)))
    }
}
