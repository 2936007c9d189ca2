//! Secrets and configs.

use super::{check_unowned, check_version, metadata_path};
use crate::{
    call::Call,
    reply::{self, Reply},
};
use api::{
    Error, Result,
    object::{self, ObjectList, ObjectMeta},
    path,
    resource::{Kind, RecordView},
    stack::{self, StackPlan},
    view::ChangeSummary,
};
use axum::http::{Method, StatusCode};
use dockermap::{
    identifier,
    swarm::{FileSpec, files, keys},
};
use serde_json::json;

fn kind_of(call: &Call) -> Kind {
    let collection = call.parts.uri.path().split('/').find(|part| matches!(*part, "secrets" | "configs"));
    if collection == Some("secrets") { Kind::Secret } else { Kind::Config }
}

/// Returns the metadata of the request's target, and its path in Roost's API.
async fn find(call: &Call) -> Result<(ObjectMeta, String)> {
    let (kind, word) = (kind_of(call), kind_of(call).as_str());
    let all: ObjectList = call.client().get(&format!("{}?kind={word}", object::PATH)).await?;
    let found = identifier::select(all.objects, &call.target, keys)?;
    let found = found.ok_or_else(|| Error::not_found(format!("{word} {} not found", call.target)))?;
    let path = format!("{}/{}", path::resources(kind), found.name);
    Ok((found, path))
}

pub async fn list(call: Call) -> Reply {
    let filters = call.filters("id label name names")?;
    let all: Vec<RecordView> = call.client().get_list(&path::resources(kind_of(&call))).await?;
    let rows = all.iter().filter_map(|view| {
        let metadata = view.metadata.as_ref()?;
        let (id, name) = keys(metadata);
        let passes = filters.matches(&files::labels_of(metadata), |key, value| match key {
            "id" => id.starts_with(value),
            "name" => name.starts_with(value),
            _ => name == value,
        });
        passes.then(|| files::to_json(&view.record, metadata))
    });
    reply::ok(&rows.collect())
}

pub async fn inspect(call: Call) -> Reply {
    let (metadata, path) = find(&call).await?;
    reply::ok(&files::to_json(&call.client().get::<RecordView>(&path).await?.record, &metadata))
}

pub async fn create(call: Call) -> Reply {
    let (client, kind, spec) = (call.client(), kind_of(&call), call.decode::<FileSpec>().await?.strict()?);
    let name = identifier::to_name(kind.as_str(), &spec.name)?;
    let (path, object) = (format!("{}/{name}", path::resources(kind)), format!("{}/{}/{name}", object::PATH, kind.as_str()));
    if let Ok(other) = client.get::<ObjectMeta>(&object).await {
        return Err(Error::conflict(format!(
            "{} {} already exists, and has the name {name} in Roost",
            other.kind,
            keys(&other).1
        )));
    }
    client.put::<_, ChangeSummary>(&format!("{path}?generation=0"), &spec.to_resource(kind)?).await?;
    if let Err(error) = client.send::<_, ChangeSummary>(Method::PATCH, &object, &spec.to_metadata(None)).await {
        client.delete::<_, ChangeSummary>(&path, &()).await?;
        return Err(error);
    }
    reply::created(&json!({ "ID": keys(&client.get(&object).await?).0 }))
}

/// Changes the labels. `docker stack deploy` also sends the data, which must be the same as before.
pub async fn update(call: Call) -> Reply {
    let (client, spec) = (call.client(), call.decode::<FileSpec>().await?.strict()?);
    let (metadata, _) = find(&call).await?;
    check_unowned(&metadata)?;
    check_version(&call, &metadata)?;
    let keeps_data = spec.data.is_empty() || has_data(&call, &metadata, &spec).await?;
    if !keeps_data || spec.name != keys(&metadata).1 {
        return Err(Error::usage("only updates to Labels are allowed").hint("give the new data another name"));
    }
    client.send::<_, ChangeSummary>(Method::PATCH, &metadata_path(&metadata), &spec.to_metadata(Some(&metadata))).await?;
    reply::empty(StatusCode::OK)
}

/// Whether an object has a spec's data. No route returns a secret's value, but the dry run of a stack compares it.
async fn has_data(call: &Call, metadata: &ObjectMeta, spec: &FileSpec) -> Result<bool> {
    let object = json!({ "kind": metadata.kind, "name": metadata.name, "spec": spec.to_resource(kind_of(call))? });
    let trial = format!("{}/compare-{:.12}?dry_run=true", stack::PATH, keys(metadata).0);
    let plan: StackPlan = call.client().put(&trial, &json!({ "objects": [object] })).await?;
    let mut changed = plan.changes.iter().flat_map(|change| &change.fields);
    Ok(changed.all(|field| field.path.starts_with("labels.") || field.path.starts_with("annotations.")))
}

pub async fn remove(call: Call) -> Reply {
    let (metadata, path) = find(&call).await?;
    check_unowned(&metadata)?;
    call.client().delete::<_, ChangeSummary>(&path, &()).await?;
    reply::empty(StatusCode::NO_CONTENT)
}
