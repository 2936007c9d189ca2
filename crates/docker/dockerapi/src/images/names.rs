//! Gives and moves names. An image without a tag has a generated name, a placeholder, which Docker's clients do not see.

use super::{all, find, image_path};
use crate::{
    call::Call,
    reply::{self, Reply},
};
use api::{Error, Result, image::ImageRecord};
use axum::http::StatusCode;
use dockermap::image::reference::{self, UNTAGGED_PREFIX};
use futures_util::future::BoxFuture;
use serde_json::{Value, json};
use wire::client::Client;

pub fn placeholder() -> String {
    format!("{UNTAGGED_PREFIX}{:016x}", u64::from_be_bytes(base::env::random_bytes()))
}

pub async fn add(client: &Client, image: &str, name: &str) -> Result<()> {
    client.post::<_, Value>(&format!("{}/tag", image_path(image)), &json!({ "to": name })).await.map(drop)
}

/// Deletes a name. With `if_unused`, an image that is in use keeps it even if it has others.
pub async fn delete(client: &Client, name: &str, if_unused: bool) -> Result<()> {
    client.delete::<_, Value>(&format!("{}?if_unused={if_unused}", image_path(name)), &()).await.map(drop)
}

/// Deletes those of the placeholders whose images have a name or an older placeholder. One that remains does no harm.
pub async fn release(client: &Client, placeholders: &[String]) {
    if placeholders.is_empty() {
        return;
    }
    for image in all(client).await.map(|images| images.0).unwrap_or_default() {
        for name in image.placeholders.iter().skip(image.names.is_empty().into()) {
            if placeholders.contains(name) {
                delete(client, name, false).await.ok();
            }
        }
    }
}

/// Work that stores an image under the name that it is given.
type Store<'a> = Box<dyn FnOnce(String) -> BoxFuture<'a, Result<ImageRecord>> + Send + 'a>;

/// Stores an image under all `tags`, or else under a placeholder. As in Docker, an image that loses its last tag stays.
pub async fn assign(client: &Client, tags: &[String], store: Store<'_>) -> Result<ImageRecord> {
    let images = all(client).await?;
    let names = Vec::from_iter(tags.iter().map(|tag| images.named(tag).map_or(tag, |(_, name)| &name.record.name).clone()));
    let first = names.first().cloned().unwrap_or_else(placeholder);
    let mut placeholders = Vec::from_iter(names.is_empty().then(|| first.clone()));
    let stored = async {
        for old in &images.0 {
            if old.placeholders.is_empty()
                && old.names.iter().all(|name| names.contains(&name.record.name) && !name.record.shared)
            {
                let kept = placeholder();
                add(client, &old.record.name, &kept).await?;
                placeholders.push(kept);
            }
        }
        let image = store(first).await?;
        for name in names.iter().skip(1) {
            add(client, &image.digest, name).await?;
        }
        placeholders.extend(images.find(&image.digest).map(|(same, _)| same.placeholders.clone()).unwrap_or_default());
        Ok(image)
    };
    let stored = stored.await;
    release(client, &placeholders).await;
    stored
}

pub async fn tag(call: Call) -> Reply {
    let repository = call.text("repo").ok_or_else(|| Error::usage("the parameter repo must give the new name"))?;
    let (client, tags) = (call.client(), [reference::new_tag(repository, call.text("tag"))?]);
    let image = find(client, &call.target).await?;
    assign(client, &tags, Box::new(|name| Box::pin(async move { add(client, &image.name, &name).await.map(|()| image) })))
        .await?;
    reply::empty(StatusCode::CREATED)
}
