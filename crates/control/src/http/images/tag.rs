//! Adds another name to an existing image.

use super::{Body, ChangeSummary, Decision, DryRun, ImageRecord, JsonResult, Path, State, change, normalise};
use crate::{Control, admit};
use api::{Error, Timestamp, cluster::store_key};
use axum::{Json, extract::Query};
use schemars::JsonSchema;
use serde::Deserialize;
use std::sync::Arc;

/// A request to give an image another name.
#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "Tagging")]
pub struct TagImageRequest {
    /// The new name, such as `web:2`. If it refers to another image, it is moved to this one.
    to: String,
}

/// `POST /v1/images/{name}/tag`
pub async fn tag(
    State(control): State<Control>,
    Path(name): Path<String>,
    Query(query): Query<DryRun>,
    Body(request): Body<TagImageRequest>,
) -> JsonResult<ChangeSummary> {
    let to = normalise(&request.to)?;
    if to.contains('@') {
        let hint = "give it a name and a tag, as in web:2";
        return Err(Error::usage(format!("{to} names content by its digest, which is no other name of it")).hint(hint).into());
    }
    // Prevent the content from being pruned between the lookup and the write of the new name.
    let _coming = super::block_pruning(&control).await;
    let changed = change(&control, query.dry_run, |cached| {
        let image = admit::image::find(&cached.state, &name)?;
        let there = cached.state.images.get(&to).map(Arc::as_ref);
        let same = |other: &ImageRecord| other.digest == image.digest && other.index == image.index;
        if there.is_some_and(same) {
            return Ok(Decision::unchanged(format!("{to} leads to {name} already")));
        }
        let record = ImageRecord { name: to.clone(), created: Timestamp(base::env::now_millis()), ..image.clone() };
        Decision::with_summary(format!("give image {} the name {to}", image.name)).put(
            cached,
            format!("{}{to}", store_key::IMAGES),
            &record,
        )
    });
    Ok(Json(changed.await?))
}
