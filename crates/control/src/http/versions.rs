//! The routes that list the earlier versions of configs and secrets, and restore one as a new version.

use super::{
    JsonResult,
    resources::find,
    write::{Decision, change},
};
use crate::{Control, admit, resource_records::next_version};
use api::{
    Error, Name, Result,
    cluster::{event::ObjectKind, store_key},
    path,
    resource::{Kind, Record},
    view::ChangeSummary,
};
use axum::{
    Json, Router,
    extract::{Path, Query, State},
    routing::{get, post},
};
use schemars::JsonSchema;
use serde::Deserialize;

pub fn routes() -> Router<Control> {
    Kind::VERSIONED.into_iter().fold(Router::new(), |router, kind| {
        let at = |verb: &str| format!("{}/{{name}}/{verb}", path::resources(kind));
        router
            .route(&at("versions"), get(move |control, name| versions(kind, control, name)))
            .route(&at("rollback"), post(move |control, name, query| rollback(kind, control, name, query)))
    })
}

/// The query parameters for rolling back a config or secret.
#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "RollingBack")]
pub struct RollbackQuery {
    /// The version to restore. Default: the one before the current one.
    #[serde(default)]
    version: Option<u64>,
    /// Report what would be done, without changing anything.
    #[serde(default)]
    dry_run: bool,
}

async fn versions(kind: Kind, State(control): State<Control>, Path(name): Path<Name>) -> JsonResult<Vec<Record>> {
    let record = find(&control.cache.current().state, kind, &name)?;
    Ok(Json(record.history.iter().chain([&*record]).map(Record::redacted).collect()))
}

async fn rollback(
    kind: Kind,
    State(control): State<Control>,
    Path(name): Path<Name>,
    Query(query): Query<RollbackQuery>,
) -> JsonResult<ChangeSummary> {
    let changed = change(&control, query.dry_run, |cached| {
        let now = find(&cached.state, kind, &name)?;
        if query.version == Some(now.generation) {
            return Ok(Decision::unchanged(format!("{} {name} is at version {} already", kind.as_str(), now.generation)));
        }
        let mut earlier = find_earlier_version(&now, query.version)?.clone();
        earlier.sealed_values().iter().try_for_each(|value| control.secrets.open(value).map(drop))?;
        let next = next_version(Some(&now), &name, earlier.spec, None)?;
        admit::resource::check_total_size(&cached.state, &next)?;
        let said = format!("restore version {} of {} {name} as version {}", earlier.generation, kind.as_str(), next.generation);
        Decision::with_summary(said).put(cached, store_key::for_resource(kind, &name), &next)
    });
    let changed = changed.await?;
    if changed.revision > 0 {
        control.events.record(ObjectKind::Other(kind), name.as_str(), "rolled back");
    }
    Ok(Json(changed))
}

fn find_earlier_version(record: &Record, version: Option<u64>) -> Result<&Record> {
    record.history.iter().rfind(|old| version.is_none_or(|version| old.generation == version)).ok_or_else(|| {
        let (kind, name) = (record.spec.kind(), &record.name);
        let which = version.map_or_else(|| "earlier version".to_owned(), |version| format!("version {version}"));
        Error::not_found(format!("{} {name} has no {which}", kind.as_str()))
            .hint(format!("see: {}", kind.command("history", name)))
    })
}
