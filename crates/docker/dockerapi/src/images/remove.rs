//! Deletes and prunes images. Roost's API decides whether an image is in use.

use super::{all, names};
use crate::{
    call::{Call, now},
    reply::{self, Reply},
};
use api::{Error, Kind, Result, path, view::Pruned};
use dockermap::image::{
    Image, ImageName, dangling,
    reference::{familiar, repository},
};
use serde_json::{Value, json};
use wire::client::Client;

async fn untag(client: &Client, tags: &[&ImageName], if_unused: bool) -> Result<Vec<Value>> {
    if let Some(shared) = tags.iter().find(|name| name.record.shared) {
        return Err(Error::conflict(format!("image {} is shared between projects", shared.shown)));
    }
    for name in tags {
        names::delete(client, &name.record.name, if_unused).await?;
    }
    Ok(tags.iter().map(|name| json!({"Untagged": name.shown})).collect())
}

/// Deletes an image with all of its names, unless it is in use.
async fn delete_unused(client: &Client, image: &Image) -> Result<Vec<Value>> {
    let mut report = untag(client, &Vec::from_iter(&image.names), true).await?;
    for name in &image.placeholders {
        names::delete(client, name, true).await?;
    }
    report.push(json!({"Deleted": image.record.digest}));
    Ok(report)
}

pub async fn delete(call: Call) -> Reply {
    let (client, target, force) = (call.client(), call.target.as_str(), call.flag("force"));
    let images = all(client).await?;
    let (image, name) = images.find(target)?;
    let conflict = |why: &str| Error::conflict(format!("conflict: unable to delete {target} - {why}"));
    let tags = name.map_or_else(|| Vec::from_iter(&image.names), |name| vec![name]);
    if name.is_none() && target.contains('@') {
        return Err(conflict(&format!("the digest belongs to a tag of {}, so delete that", repository(familiar(target)))));
    }
    if tags.len() < image.names.len() {
        return reply::ok(&untag(client, &tags, false).await?.into());
    }
    if !force && tags.iter().filter(|name| name.is_tag()).count() > 1 {
        return Err(conflict("image is referenced in multiple repositories (must be forced)"));
    }
    let report = match delete_unused(client, image).await {
        Err(error) if error.kind == Kind::Conflict => {
            if !force
                || tags.is_empty()
                || tags.iter().any(|name| name.record.shared)
                || name.is_none() && is_running(client, image).await?
            {
                return Err(conflict(&error.message));
            }
            names::add(client, &image.record.name, &names::placeholder()).await?;
            untag(client, &tags, false).await?
        }
        report => report?,
    };
    reply::ok(&report.into())
}

/// Whether a running container uses the image. Docker then keeps the tags even if the deletion of its id is forced.
async fn is_running(client: &Client, image: &Image) -> Result<bool> {
    let containers = crate::lookup::all(client).await?;
    Ok(containers.iter().any(|one| one.view.pid.is_some() && one.view.digest.as_ref() == Some(&image.record.digest)))
}

pub async fn prune(call: Call) -> Reply {
    let mut filters = call.filters("dangling label label! until")?;
    let includes_tagged = dangling(&filters)? == Some(false);
    filters.0.retain(|filter| filter.0 != "dangling");
    let mut images = all(call.client()).await?.select(&filters, now())?;
    images.retain(|image| includes_tagged || image.names.is_empty());
    let (mut deleted, mut freed) = (Vec::new(), 0);
    for image in images {
        match delete_unused(call.client(), &image).await {
            Err(error) if matches!(error.kind, Kind::Conflict | Kind::NotFound) => continue,
            report => deleted.extend(report?),
        }
        freed += image.record.size.0;
    }
    reply::ok(&json!({"ImagesDeleted": deleted, "SpaceReclaimed": freed}))
}

/// Clears the build cache if that removes no more than was asked for. It succeeds otherwise too, because `docker system prune` calls it.
pub async fn prune_cache(call: Call) -> Reply {
    let is_partial =
        ["filters", "keep-storage", "reserved-space", "max-used-space", "min-free-space"].iter().any(|name| call.flag(name));
    let (client, path) = (call.client(), format!("{}:prune", path::IMAGES));
    let is_exact = !is_partial
        && match client.post::<_, Pruned>(&format!("{path}?dry_run=true"), &()).await {
            Err(error) if error.kind == Kind::NotAllowed => false,
            expected => expected?.names == 0,
        };
    let pruned = if is_exact { client.post(&path, &()).await? } else { Pruned::default() };
    reply::ok(&json!({"CachesDeleted": [], "SpaceReclaimed": pruned.freed.0}))
}
