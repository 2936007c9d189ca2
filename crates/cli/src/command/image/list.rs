//! The list of images, with docker's flags.

use crate::{
    docker::{filter, state},
    output::{self, Column, ListArgs, column, go_template::Template, wide},
    parser::values::PairArg,
};
use api::{Bytes, Result, Timestamp, image::ImageRecord, path};
use clap::Args;
use serde::Serialize;
use wire::client::Client;

/// Flags of the list.
#[derive(Args)]
pub struct ImagesArgs {
    /// Only images of this name: nginx, nginx:1.29
    #[arg(value_name = "NAME[:TAG]")]
    pub image: Option<String>,
    /// Snapshots as well, and what clones and jobs of containers were made of
    #[arg(short, long)]
    pub all: bool,
    /// With their digests, in full
    #[arg(long)]
    pub digests: bool,
    /// Leave nothing of their digests out
    #[arg(long)]
    pub no_trunc: bool,
    /// Below each the kind of machine it is for
    #[arg(long, conflicts_with_all = ["quiet", "format", "sort"])]
    pub tree: bool,
    /// A Go template for each: '{{.Repository}}:{{.Tag}}', 'table {{.ID}}\t{{.Size}}', json
    #[arg(long, value_name = "TEMPLATE")]
    pub format: Option<String>,
    #[command(flatten)]
    pub list: ListArgs,
}

/// The beginning of its digest, enough to tell it from others.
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

const COLUMNS: &[Column<ImageRecord>] = &[
    column("NAME", |image| image.name.clone()),
    column("DIGEST", short_digest),
    column("KIND", kind),
    column("SIZE", |image| image.size.to_string()),
    column("AGE", age),
    wide("INDEX", |image| image.index.clone().unwrap_or_default()),
    wide("ARCH", |image| image.config.architecture.clone()),
    wide("COMMAND", |image| [image.config.entrypoint.as_slice(), &image.config.command].concat().join(" ")),
];

/// The same with whole digests.
const FULL_DIGEST_COLUMNS: &[Column<ImageRecord>] = &[
    column("NAME", |image| image.name.clone()),
    column("DIGEST", |image| image.digest.clone()),
    column("KIND", kind),
    column("SIZE", |image| image.size.to_string()),
    column("AGE", age),
];

/// `roost image list`.
pub async fn list(client: &Client, mut args: ImagesArgs) -> Result<()> {
    let template = Template::from_flag(args.format.as_deref())?;
    let filters = std::mem::take(&mut args.list.filter);
    let (dockers, columns): (Vec<_>, Vec<_>) = filters.into_iter().partition(|PairArg(key, _)| is_docker_filter(key));
    args.list.filter = columns;
    let mut images: Vec<ImageRecord> = client.get(path::IMAGES).await?;
    images.retain(|image| args.all || !image.is_internal());
    images.retain(|image| args.image.as_deref().is_none_or(|name| has_name(image, name)) && matches_filters(image, &dockers));
    if args.tree {
        return output::list(images.iter().flat_map(TreeRow::from_image).collect(), TREE_COLUMNS, &args.list);
    }
    let full = args.digests || args.no_trunc;
    let Some(template) = template.filter(|_| !args.list.quiet) else {
        return output::list(images, if full { FULL_DIGEST_COLUMNS } else { COLUMNS }, &args.list);
    };
    let all: Vec<_> = images.iter().map(|image| TemplateRow::from_image(image, full)).collect();
    output::print(&template.render_list(&all, HEADINGS)?)
}

/// A line of the tree: a name, or below it the kind of machine that its image is for.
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
    /// The name leads to an index where the image came in one.
    fn from_image(image: &ImageRecord) -> [Self; 2] {
        let architecture = if image.config.architecture.is_empty() { "any machine" } else { &image.config.architecture };
        let own = |name: String, digest: &str| Self { name, digest: digest.to_owned(), size: image.size };
        [own(image.name.clone(), image.target()), own(format!("└─ linux/{architecture}"), &image.digest)]
    }
}

/// Docker's filters that are no column here.
fn is_docker_filter(key: &str) -> bool {
    matches!(key, "reference" | "label" | "dangling")
}

/// Does an image pass the filters?
fn matches_filters(image: &ImageRecord, filters: &[PairArg]) -> bool {
    let holds = |PairArg(key, value): &PairArg| match key.as_str() {
        "reference" => matches_pattern(value, &image.name) || matches_pattern(value, repository_and_tag(image).0),
        "label" => filter::has_label(&image.config.labels, value),
        // Every image here has a name.
        _ => matches!(value.as_str(), "false" | "0"),
    };
    filter::matches_all(filters, holds)
}

/// `*` stands for anything within a part of the name.
fn matches_pattern(pattern: &str, name: &str) -> bool {
    let Some((before, behind)) = pattern.split_once('*') else { return pattern == name };
    let Some(rest) = name.strip_prefix(before) else { return false };
    let ends = rest.char_indices().map(|(at, _)| at).chain([rest.len()]);
    ends.take_while(|end| !rest.get(..*end).unwrap_or_default().contains('/'))
        .any(|end| matches_pattern(behind, rest.get(end..).unwrap_or_default()))
}

fn has_name(image: &ImageRecord, name: &str) -> bool {
    image.name == name || repository_and_tag(image).0 == name
}

/// Name and tag.
fn repository_and_tag(image: &ImageRecord) -> (&str, &str) {
    split_tag(&image.name)
}

/// A name without its tag, and the tag.
pub fn split_tag(name: &str) -> (&str, &str) {
    let last = name.rfind('/').map_or(0, |at| at + 1);
    let colon = name.get(last..).and_then(|part| part.find(':')).map(|at| last + at);
    colon.map_or((name, ""), |at| (&name[..at], &name[at + 1..]))
}

/// An image as templates know it.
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

/// What stands above columns that are not called like their field.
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
        let image: ImageRecord = serde_json::from_value(serde_json::json!({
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
