//! Asks the manager to create a managed service, and waits while it builds the service's image.

use crate::{
    client::{
        operation::result_of,
        operation_progress::{self, Watch},
    },
    command::image,
    output::message,
    resource::put::PutOptions,
};
use api::{
    Error, Kind as ErrorKind, Name, Reason, Result,
    image::ImageRecord,
    path,
    resource::Kind,
    spec::ImageRef,
    view::{ChangeSummary, Provisioned},
};
use serde::Serialize;
use serde_json::Value;
use wire::client::Client;

/// Returns the image that `--image` names. Without the flag it is empty, which leaves the choice to the manager.
pub fn requested_image(name: Option<String>) -> ImageRef {
    ImageRef { name: name.unwrap_or_default(), digest: None }
}

/// Pulls an image with this machine's login for its registry, unless the cluster has it.
pub async fn ensure_image(client: &Client, name: &str) -> Result<()> {
    match client.get::<ImageRecord>(&format!("{}/{}", path::IMAGES, path::segment(name))).await {
        Err(missing) if missing.kind == ErrorKind::NotFound => image::fetch_missing(client, name, None, missing).await,
        other => other.map(drop),
    }
}

/// Encodes a spec without the fields that are marked as not given, so that the manager chooses them.
pub fn request_body(spec: &impl Serialize, given: &[(&str, bool)]) -> Result<Value> {
    let mut body = api::json::to_value(spec).map_err(|error| Error::failed(error.to_string()))?;
    if let Some(fields) = body.as_object_mut() {
        fields.retain(|key, _| !given.contains(&(key.as_str(), false)));
    }
    Ok(body)
}

/// The parameters of a request that creates a managed service.
pub struct Creation {
    pub kind: Kind,
    pub name: Option<Name>,
    pub engine_version: Option<String>,
    pub options: PutOptions,
}

impl Creation {
    pub fn new(kind: Kind, name: Option<Name>, options: impl Into<PutOptions>) -> Self {
        Self { kind, name, engine_version: None, options: options.into() }
    }

    /// Sends the request. Returns the service's name and the summary of the change, once that is stored.
    pub async fn send(&self, client: &Client, spec: &Value) -> Result<(Name, ChangeSummary)> {
        let PutOptions { dry_run, allow_missing } = self.options;
        let mut url = format!("{}?dry_run={dry_run}&allow_missing={allow_missing}", path::resources(self.kind));
        url.extend(self.name.iter().map(|name| format!("&name={name}")));
        url.extend(self.engine_version.iter().map(|version| format!("&engine_version={}", path::segment(version))));
        let Provisioned { name, building, mut changed, .. } = match client.post(&url, spec).await {
            Err(error) if error.reason == Some(Reason::NoImage) && !dry_run => {
                if let Some(image) = spec["image"]["name"].as_str().filter(|image| !image.is_empty()) {
                    ensure_image(client, image).await?;
                }
                client.post(&url, spec).await?
            }
            response => response?,
        };
        if building {
            self.options.confirm(client, &changed).await;
            changed = follow_build(client, &name, changed).await?;
        }
        self.options.confirm(client, &changed).await;
        Ok((name, changed))
    }
}

/// Follows the `provision` operation of a request, if it has started one. Returns the summary of the change that it has made.
pub async fn follow_build(client: &Client, name: &Name, started: ChangeSummary) -> Result<ChangeSummary> {
    let Some(id) = &started.operation else { return Ok(started) };
    message::note(&format!("building the image of {name}, which can take a few minutes"));
    let watch = Watch { id, name: name.as_str(), timeout: None, until_step: None };
    let result = result_of(&operation_progress::follow(client, watch).await?)?;
    result.warnings.iter().for_each(|line| message::note(line));
    let operation = result.value.and_then(|value| value["operation"].as_str().map(str::to_owned));
    Ok(ChangeSummary { summary: result.summary, warnings: Vec::new(), operation, ..started })
}
