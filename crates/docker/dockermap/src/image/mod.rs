//! Docker's view of images. Roost has one record for each name, and Docker has one image with all of its names.

pub mod archive;
pub mod auth;
pub mod build;
pub mod changes;
pub mod progress;
pub mod reference;
#[cfg(test)]
mod tests;

use crate::{filter::Filters, identifier, time};
use api::{
    Error, Result, Timestamp,
    collections::Order as _,
    image::{HistoryEntry, ImageRecord},
};
use reference::{familiar, is_untagged, matches_pattern, repository};
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// One name of an image.
#[derive(Clone, Debug)]
pub struct ImageName {
    /// The name that Docker's clients see.
    pub shown: String,
    pub record: ImageRecord,
}

/// The records that have one digest.
#[derive(Clone, Debug)]
pub struct Image {
    /// The oldest record.
    pub record: ImageRecord,
    pub names: Vec<ImageName>,
    /// The generated names that keep the image while it has no tag, oldest first.
    pub placeholders: Vec<String>,
}

/// A project's images, newest first. It leaves out snapshots and the images behind clones.
pub struct Images(pub Vec<Image>);

impl Images {
    pub fn new(mut records: Vec<ImageRecord>) -> Self {
        records.order_by_key(|record| record.created);
        let stored: BTreeSet<String> = records.iter().map(|record| record.name.clone()).collect();
        let mut images = BTreeMap::new();
        for record in records.into_iter().filter(|record| !record.is_internal()) {
            let image = images.entry(record.digest.clone()).or_insert_with(|| Image::unnamed(record.clone()));
            if is_untagged(&record.name) {
                image.placeholders.push(record.name);
            } else {
                // Roost may store both `nginx` and `docker.io/library/nginx`, which must then stay apart.
                let shown = Some(familiar(&record.name)).filter(|short| !stored.contains(*short)).unwrap_or(&record.name);
                image.names.push(ImageName { shown: shown.to_owned(), record });
            }
        }
        let mut images = Vec::from_iter(images.into_values());
        images.order_by(|one, other| other.record.created.cmp(&one.record.created));
        Self(images)
    }

    fn names(&self) -> impl Iterator<Item = (&Image, &ImageName)> {
        self.0.iter().flat_map(|image| image.names.iter().map(move |name| (image, name)))
    }

    /// Finds a name in any of its spellings.
    pub fn named(&self, text: &str) -> Option<(&Image, &ImageName)> {
        let full = api::image::normalise(text).ok()?;
        let exact = self.names().find(|(_, name)| name.record.name == full);
        exact.or_else(|| self.names().find(|(_, name)| name.shown == familiar(&full)))
    }

    /// Finds an image by a name, which is returned with it, by `repository@digest`, or by the start of its id.
    pub fn find(&self, text: &str) -> Result<(&Image, Option<&ImageName>)> {
        if let Some((image, name)) = self.named(text) {
            return Ok((image, Some(name)));
        }
        let digits = text.strip_prefix("sha256:").unwrap_or(text);
        let is_meant = |image: &&Image| match text.split_once('@') {
            Some((_, digest)) => image.names.iter().any(|ImageName { shown, record }| {
                repository(shown) == repository(familiar(text)) && [record.target(), &record.digest].contains(&digest)
            }),
            None if identifier::is_prefix(digits) => image.record.digest.trim_start_matches("sha256:").starts_with(digits),
            None => image.placeholders.iter().any(|name| name == text),
        };
        match Vec::from_iter(self.0.iter().filter(is_meant))[..] {
            [image] => Ok((image, None)),
            _ => Err(Error::not_found(format!("No such image: {}", api::image::normalise(text)?))),
        }
    }

    /// Returns the tags of a repository.
    pub fn tags_of(&self, text: &str) -> Vec<&ImageName> {
        self.names().map(|(_, name)| name).filter(|name| name.is_tag() && repository(&name.shown) == familiar(text)).collect()
    }

    /// Returns the images that pass the filters of a list, with only the names that match a `reference` filter.
    pub fn select(&self, filters: &Filters, now: Timestamp) -> Result<Vec<Image>> {
        let times = |key| filters.values(key).map(|text| Ok(self.find(text)?.0.record.created)).collect::<Result<Vec<_>>>();
        let before = times("before")?.into_iter().fold(filters.until(now)?, Timestamp::min);
        let (since, dangling) = (times("since")?.into_iter().max(), dangling(filters)?);
        let mut images = self.0.clone();
        images.retain(|Image { record, names, .. }| {
            record.created < before
                && since < Some(record.created)
                && dangling.is_none_or(|wanted| wanted == names.is_empty())
                && filters.matches(&record.config.labels, |_, _| true)
        });
        let patterns = Vec::from_iter(filters.values("reference").map(familiar));
        let matches = |text: &str| patterns.iter().any(|pattern| matches_pattern(pattern, text));
        if !patterns.is_empty() {
            images.retain_mut(|image| {
                image.names.retain(|name| matches(&name.shown) || matches(repository(&name.shown)) || matches(&name.pinned()));
                !image.names.is_empty()
            });
        }
        Ok(images)
    }
}

/// Returns the value of the `dangling` filter.
pub fn dangling(filters: &Filters) -> Result<Option<bool>> {
    match Vec::from_iter(filters.values("dangling"))[..] {
        [] => Ok(None),
        ["true" | "1"] => Ok(Some(true)),
        ["false" | "0"] => Ok(Some(false)),
        _ => Err(Error::usage("invalid filter 'dangling': use either true or false")),
    }
}

impl ImageName {
    pub fn is_tag(&self) -> bool {
        !self.shown.contains('@')
    }

    /// Returns the name as `repository@digest`.
    fn pinned(&self) -> String {
        format!("{}@{}", repository(&self.shown), self.record.target())
    }
}

impl Image {
    pub const fn unnamed(record: ImageRecord) -> Self {
        Self { record, names: Vec::new(), placeholders: Vec::new() }
    }

    fn tags(&self) -> BTreeSet<String> {
        self.names.iter().filter(|name| name.is_tag()).map(|name| name.shown.clone()).collect()
    }

    fn digests(&self) -> BTreeSet<String> {
        self.names.iter().map(ImageName::pinned).collect()
    }

    /// Returns a row of `GET /images/json`. `containers` is the number of containers that use the image.
    pub fn summary(&self, containers: usize) -> Value {
        let record = &self.record;
        json!({
            "Id": record.digest, "ParentId": "", "RepoTags": self.tags(), "RepoDigests": self.digests(),
            "Created": record.created.0 / 1000, "Size": record.size.0, "VirtualSize": record.size.0, "SharedSize": 0,
            "Labels": record.config.labels, "Containers": containers,
        })
    }

    /// Returns the answer to `GET /images/{name}/json`. The history is newest first, and empty if it cannot be read.
    pub fn inspect(&self, history: &[HistoryEntry]) -> Value {
        let (record, mut shape) = (&self.record, to_docker_json(&self.record));
        let label = |key| record.config.labels.get(key).map_or("", String::as_str);
        // Derived images inherit the label, so it counts only if the last step has set it.
        let has_parent = history.first().is_some_and(|step| step.line.created_by.contains(changes::BASE_LABEL));
        let layers = Vec::from_iter(history.iter().rev().filter_map(|step| step.layer.as_deref()));
        let comment = history.iter().find(|step| !has_parent || step.line.created_by == "roost commit");
        let tagged = self.names.iter().map(|name| name.record.created).max();
        for (key, value) in [
            ("RepoTags", json!(self.tags())),
            ("RepoDigests", json!(self.digests())),
            ("Parent", json!(if has_parent { label(changes::BASE_LABEL) } else { "" })),
            ("Author", json!(label(changes::AUTHOR_LABEL))),
            ("Comment", json!(comment.map_or("", |step| &step.line.comment))),
            ("DockerVersion", json!("")),
            ("VirtualSize", json!(record.size.0)),
            ("GraphDriver", json!({"Name": "overlayfs", "Data": null})),
            ("RootFS", json!({"Type": "layers", "Layers": layers})),
            ("Metadata", json!({"LastTagTime": tagged.map_or(time::ZERO.to_owned(), time::format)})),
        ] {
            shape[key] = value;
        }
        shape
    }

    /// Returns the answer to `GET /images/{name}/history`.
    pub fn history(&self, history: &[HistoryEntry]) -> Value {
        let row = |(index, HistoryEntry { line, size, .. }): (usize, &HistoryEntry)| {
            json!({
                "Id": if index == 0 { &self.record.digest } else { "<missing>" }, "Tags": (index == 0).then(|| self.tags()),
                "Created": line.created.unwrap_or(self.record.created).0 / 1000,
                "CreatedBy": line.created_by, "Comment": line.comment, "Size": size.0,
            })
        };
        history.iter().enumerate().map(row).collect()
    }
}

/// Returns the fields of `docker inspect` that one record determines, which `roost inspect` prints.
pub fn to_docker_json(image: &ImageRecord) -> Value {
    let config = &image.config;
    let set = |names: &[String]| names.iter().map(|name| (name.clone(), json!({}))).collect::<Map<_, _>>();
    let repository = image.name.rsplit_once(':').map_or(image.name.as_str(), |(repository, _)| repository);
    json!({
        "Id": image.digest,
        "RepoTags": [image.name],
        "RepoDigests": [format!("{repository}@{}", image.target())],
        "Created": image.created.to_string(),
        "Architecture": config.architecture,
        "Os": "linux",
        "Size": image.size.0,
        "Config": {
            "User": config.user,
            "ExposedPorts": set(&config.exposed),
            "Env": config.env,
            "Entrypoint": config.entrypoint,
            "Cmd": config.command,
            "Volumes": set(&config.volumes),
            "WorkingDir": config.workdir,
            "Labels": config.labels,
            "StopSignal": config.stop_signal,
        },
    })
}
