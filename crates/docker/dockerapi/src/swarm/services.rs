//! Services.

use super::{check_unowned, check_version, nodes, out_of_sequence};
use crate::{
    call::{Call, now},
    images, networks,
    reply::{self, Reply},
};
use api::{
    Error, Kind, Name, Reason, Result,
    image::ImageProgress,
    object::{self, ObjectList, ObjectMeta},
    path,
    spec::ImageRef,
    view::{ChangeSummary, JobView, PullRequest},
};
use axum::http::StatusCode;
use dockermap::{
    fields::Decoded,
    identifier,
    image::auth,
    swarm::{Change, References, Service, ServiceSpec, keys},
};
use serde_json::json;
use std::time::Duration;
use wire::client::Client;

/// How long a removal waits for the tasks to stop. It is below the timeout of common clients, and the removal continues after it.
const STOP_TIMEOUT: Duration = Duration::from_secs(45);

fn job_path(name: impl std::fmt::Display) -> String {
    format!("{}/{name}", path::JOBS)
}

async fn objects(client: &Client, kinds: &str) -> Result<Vec<ObjectMeta>> {
    Ok(client.get::<ObjectList>(&format!("{}?kind={kinds}", object::PATH)).await?.objects)
}

/// Returns all services. If `brief`, a large one lacks most of its tasks.
pub async fn all(client: &Client, brief: bool) -> Result<Vec<Service>> {
    let jobs: Vec<JobView> = client.get_list(&format!("{}?brief={brief}", path::JOBS)).await?;
    Ok(jobs.into_iter().filter_map(Service::new).collect())
}

pub async fn find(client: &Client, text: &str) -> Result<Service> {
    let missing = || Error::not_found(format!("service {text} not found"));
    let found = identifier::select(objects(client, "job").await?, text, keys)?.ok_or_else(missing)?;
    Service::new(client.get(&job_path(&found.name)).await?).ok_or_else(missing)
}

/// Returns what is needed to describe these services.
pub async fn references(client: &Client, services: &[Service]) -> Result<References> {
    let has_files = services.iter().any(|Service { job, .. }| {
        let templates = job.spec.history.iter().map(|past| &past.template).chain([&job.spec.template]);
        templates.flat_map(|template| &template.containers).any(|container| !container.files.is_empty())
    });
    let files = if has_files { files(client).await? } else { Vec::new() };
    Ok(References { networks: networks::directory(client).await?, files, servers: Vec::new() })
}

async fn files(client: &Client) -> Result<Vec<ObjectMeta>> {
    match objects(client, "secret,config").await {
        Err(error) if error.kind == Kind::NotAllowed => Ok(Vec::new()),
        listed => listed,
    }
}

async fn references_for_change(client: &Client) -> Result<References> {
    let servers = nodes::all(client).await?.into_iter().map(|one| one.spec.name).collect();
    Ok(References { networks: networks::directory(client).await?, files: files(client).await?, servers })
}

pub async fn list(call: Call) -> Reply {
    let (filters, mut services) = (call.filters("id label mode name runtime")?, all(call.client(), true).await?);
    services.retain(|service| {
        filters.matches(&service.labels(), |key, value| match key {
            "id" => service.id.starts_with(value),
            "mode" => service.mode() == value,
            "name" => service.name.starts_with(value),
            _ => value == "container",
        })
    });
    let references = references(call.client(), &services).await?;
    let rows = services.iter().map(|service| {
        let mut row = service.to_json(&references, false);
        if call.flag("status") {
            row["ServiceStatus"] = service.status();
        }
        row
    });
    reply::ok(&rows.collect())
}

pub async fn inspect(call: Call) -> Reply {
    let found = [find(call.client(), &call.target).await?];
    reply::ok(&found[0].to_json(&references(call.client(), &found).await?, call.flag("insertDefaults")))
}

pub async fn create(call: Call) -> Reply {
    let Decoded { value: mut spec, mut warnings } = call.decode::<ServiceSpec>().await?;
    if spec.name.is_empty() {
        spec.name = format!("service-{}", identifier::of_bytes(&base::env::random_bytes::<4>()));
    }
    let (client, name) = (call.client(), spec.name.clone());
    warnings.extend(store(&call, Change::create(spec, &references_for_change(client).await?)?, None).await?);
    reply::created(&json!({ "ID": find(client, &name).await?.id, "Warnings": warnings }))
}

pub async fn update(call: Call) -> Reply {
    let Decoded { value: spec, mut warnings } = call.decode::<ServiceSpec>().await?;
    let (service, references) = (find(call.client(), &call.target).await?, references_for_change(call.client()).await?);
    check_version(&call, &service.metadata)?;
    let change = match call.text("rollback") {
        None | Some("none") => service.update(spec, &references)?,
        Some("previous") => service.roll_back(&references)?,
        Some(_) => return Err(Error::usage("the parameter rollback must be previous or none")),
    };
    warnings.extend(store(&call, change, Some(&service)).await?);
    reply::ok(&json!({ "Warnings": warnings }))
}

/// Stores a change in one transaction, and returns its warnings.
async fn store(call: &Call, mut change: Change, before: Option<&Service>) -> Result<Vec<String>> {
    if let Some(image) = change.image_to_resolve() {
        resolve(call, image).await?;
    }
    let (client, path) = (call.client(), job_path(&change.name));
    let stored: ChangeSummary = match client.put(&path, &change.to_request(before, now())).await {
        Err(error) if error.reason == Some(Reason::Outdated) => return Err(out_of_sequence()),
        // An operator may scale a job, but not write its definition.
        Err(error) if error.kind == Kind::NotAllowed && change.only_scales => {
            client.post(&format!("{path}/scale"), &json!({ "count": change.definition.count })).await?
        }
        stored => stored?,
    };
    change.warnings.extend(stored.summary.into_iter().skip(1));
    Ok(change.warnings)
}

/// Pins an image to what its name stands for in the cluster. It is pulled if it is new to the service and the cluster lacks it.
async fn resolve(call: &Call, image: &mut ImageRef) -> Result<()> {
    let client = call.client();
    let record = match images::find(client, &image.name).await {
        Err(error) if error.kind == Kind::NotFound && image.digest.is_some() => return Ok(()),
        Err(error) if error.kind == Kind::NotFound => {
            let request = PullRequest { login: auth::login(call.header("x-registry-auth"))?, ..PullRequest::new(&image.name) };
            let mut lines = client.post_lines::<_, ImageProgress>(&format!("{}:pull", path::IMAGES), &request).await?;
            while let Some(line) = lines.next().await {
                if let ImageProgress::Failed { error } = line? {
                    return Err(error);
                }
            }
            images::find(client, &image.name).await?
        }
        found => found?,
    };
    image.digest = Some(record.digest);
    Ok(())
}

pub async fn remove(call: Call) -> Reply {
    let Service { job, metadata, .. } = find(call.client(), &call.target).await?;
    check_unowned(&metadata)?;
    call.client().delete::<_, ChangeSummary>(&job_path(&job.spec.name), &()).await?;
    tokio::time::timeout(STOP_TIMEOUT, wait_until_gone(call.client(), &job.spec.name)).await.unwrap_or(Ok(()))?;
    reply::empty(StatusCode::OK)
}

/// Waits until a deleted job's name, networks and secrets are free.
async fn wait_until_gone(client: &Client, job: &Name) -> Result<()> {
    let mut counts = client.get_lines::<usize>(&format!("{}?watch=true&count_of={job}", path::CONTAINERS)).await?;
    while counts.next().await.transpose()?.is_some_and(|left| left > 0) {}
    Ok(())
}
