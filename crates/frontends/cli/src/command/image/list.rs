//! `roost image list`, with the flags of `docker images`.

use crate::{
    output::{self, Column, ListArgs, column, go_template::Template, wide},
    parser::values::PairArg,
};
use api::{Bytes, Result, Timestamp, image::ImageRecord, object::WithMetadata, path};
use clap::Args;
use dockermap::{
    container::state,
    filter,
    image::reference::{matches_pattern, split_tag},
};
use serde::Serialize;
use wire::client::Client;

/// The arguments of `roost image list`.
#[derive(Args)]
pub struct ImagesArgs {
    /// List only images with this name, such as nginx or nginx:1.29
    #[arg(value_name = "NAME[:TAG]")]
    pub image: Option<String>,
    /// Also list internal images: snapshots, and the images behind clones and jobs created from containers
    #[arg(short, long)]
    pub all: bool,
    /// Show full digests
    #[arg(long)]
    pub digests: bool,
    /// Do not truncate digests
    #[arg(long)]
    pub no_trunc: bool,
    /// Show each image's platform below its name
    #[arg(long, conflicts_with_all = ["quiet", "format", "sort"])]
    pub tree: bool,
    /// Format each image with a Go template: '{{.Repository}}:{{.Tag}}', 'table {{.ID}}\t{{.Size}}', json
    #[arg(long, value_name = "TEMPLATE")]
    pub format: Option<String>,
    #[command(flatten)]
    pub list: ListArgs,
}

/// Returns the first 12 hex digits of the image's digest, which are enough to identify it.
pub fn short_digest(image: &ImageRecord) -> String {
    abbreviate_digest(&image.digest)
}

fn abbreviate_digest(digest: &str) -> String {
    digest.trim_start_matches("sha256:").chars().take(12).collect()
}

fn kind(image: &ImageRecord) -> String {
    match image.unusable {
        Some(_) => "other".to_owned(),
        None => format!("{:?}", image.config.kind).to_lowercase(),
    }
}

fn age(image: &ImageRecord) -> String {
    Timestamp(base::env::now_millis()).since(image.created).to_string()
}

const COLUMNS: &[Column<WithMetadata<ImageRecord>>] = &[
    column("NAME", |image| image.name.clone()),
    column("DIGEST", |image| short_digest(image)),
    column("KIND", |image| kind(image)),
    column("SIZE", |image| image.size.to_string()),
    column("AGE", |image| age(image)),
    wide("INDEX", |image| image.index.clone().unwrap_or_default()),
    wide("ARCH", |image| image.config.architecture.clone()),
    wide("COMMAND", |image| [image.config.entrypoint.as_slice(), &image.config.command].concat().join(" ")),
];

/// The table columns with full digests.
const FULL_DIGEST_COLUMNS: &[Column<WithMetadata<ImageRecord>>] = &[
    column("NAME", |image| image.name.clone()),
    column("DIGEST", |image| image.digest.clone()),
    column("KIND", |image| kind(image)),
    column("SIZE", |image| image.size.to_string()),
    column("AGE", |image| age(image)),
];

/// Runs `roost image list`.
pub async fn list(client: &Client, mut args: ImagesArgs) -> Result<()> {
    let template = Template::from_flag(args.format.as_deref())?;
    let filters = std::mem::take(&mut args.list.filter);
    let (dockers, columns): (Vec<_>, Vec<_>) = filters.into_iter().partition(|PairArg(key, _)| is_docker_filter(key));
    args.list.filter = columns;
    let mut images: Vec<WithMetadata<ImageRecord>> = client.get(path::IMAGES).await?;
    images.retain(|image| args.all || !image.is_internal());
    images.retain(|image| args.image.as_deref().is_none_or(|name| has_name(image, name)) && matches_filters(image, &dockers));
    if args.tree {
        return output::list(images.iter().flat_map(|image| TreeRow::from_image(image)).collect(), TREE_COLUMNS, &args.list);
    }
    let full = args.digests || args.no_trunc;
    let Some(template) = template.filter(|_| !args.list.quiet) else {
        return output::list(images, if full { FULL_DIGEST_COLUMNS } else { COLUMNS }, &args.list);
    };
    let all: Vec<_> = images.iter().map(|image| TemplateRow::from_image(image, full)).collect();
    output::print(&template.render_list(&all, HEADINGS)?)
}

/// One row of `--tree`: an image name, or the image's platform below it.
#[derive(Serialize)]
struct TreeRow {
    name: String,
    digest: String,
    size: Bytes,
}

const TREE_COLUMNS: &[Column<TreeRow>] = &[
    column("NAME", |branch| branch.name.clone()),
    column("DIGEST", |branch| abbreviate_digest(&branch.digest)),
    column("SIZE", |branch| branch.size.to_string()),
];

impl TreeRow {
    /// Returns the two rows of an image: its name and its platform. If the image came from a multi-platform index, the name's row
    /// shows the index's digest.
    fn from_image(image: &ImageRecord) -> [Self; 2] {
        let architecture = if image.config.architecture.is_empty() { "any machine" } else { &image.config.architecture };
        let own = |name: String, digest: &str| Self { name, digest: digest.to_owned(), size: image.size };
        [own(image.name.clone(), image.target()), own(format!("└─ linux/{architecture}"), &image.digest)]
    }
}

/// Whether `key` is a Docker filter with its own logic (`reference`, `label` or `dangling`), and not a filter on a table column.
fn is_docker_filter(key: &str) -> bool {
    matches!(key, "reference" | "label" | "dangling")
}

/// Whether an image passes Docker's filters.
fn matches_filters(image: &ImageRecord, filters: &[PairArg]) -> bool {
    let holds = |PairArg(key, value): &PairArg| match key.as_str() {
        "reference" => matches_pattern(value, &image.name) || matches_pattern(value, repository_and_tag(image).0),
        "label" => filter::has_label(&image.config.labels, value),
        // The `dangling` filter. Every image in Roost has a name, so none is dangling.
        _ => matches!(value.as_str(), "false" | "0"),
    };
    filter::matches_all(filters, holds)
}

fn has_name(image: &ImageRecord, name: &str) -> bool {
    image.name == name || repository_and_tag(image).0 == name
}

/// Returns the image's repository and tag.
fn repository_and_tag(image: &ImageRecord) -> (&str, &str) {
    split_tag(&image.name)
}

/// An image with the fields that `--format` templates use.
#[derive(Default, Serialize)]
#[serde(rename_all = "PascalCase")]
struct TemplateRow {
    repository: String,
    tag: String,
    #[serde(rename = "ID")]
    id: String,
    digest: String,
    created_since: String,
    created_at: String,
    size: String,
}

/// The table headings that differ from their field names.
const HEADINGS: &[(&str, &str)] = &[("ID", "IMAGE ID"), ("CreatedSince", "CREATED"), ("CreatedAt", "CREATED AT")];

impl TemplateRow {
    fn from_image(image: &ImageRecord, full: bool) -> Self {
        let (repository, tag) = repository_and_tag(image);
        let age = Timestamp(base::env::now_millis()).since(image.created);
        Self {
            repository: repository.to_owned(),
            tag: tag.to_owned(),
            id: if full { image.digest.clone() } else { short_digest(image) },
            digest: image.target().to_owned(),
            created_since: format!("{} ago", state::human_duration(age)),
            created_at: image.created.to_string(),
            size: image.size.to_string(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn images_are_found_by_patterns_and_labels() {
        let image: ImageRecord = api::json::from_value(serde_json::json!({
            "name": "127.0.0.1:5000/team/web:1.2", "digest": "sha256:0a", "size": 1, "created": 1, "config": { "labels": { "a": "b" } },
        }))
        .unwrap();
        assert_eq!(repository_and_tag(&image), ("127.0.0.1:5000/team/web", "1.2"));
        let kept = |filter: &str| matches_filters(&image, &[filter.parse().unwrap()]);
        for yes in
            ["reference=127.0.0.1:5000/team/web", "reference=*/team/*:1.*", "reference=*/*/web", "label=a", "dangling=false"]
        {
            assert!(kept(yes), "{yes}");
        }
        for no in ["reference=web", "reference=*", "reference=*/web", "label=a=c", "dangling=true"] {
            assert!(!kept(no), "{no}");
        }
        assert!(has_name(&image, "127.0.0.1:5000/team/web") && !has_name(&image, "web"));
    }
}
