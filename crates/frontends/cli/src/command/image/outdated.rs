//! `roost image outdated`: lists the jobs and containers whose tag now points to a different image.

use crate::{
    client::registry_credentials,
    output::{self, Column, ListArgs, column, message, or_dash},
};
use api::{
    Error, Result,
    collections::CollectMap as _,
    image::{
        ImageRecord,
        registry::external,
        updates::{Freshness, ImageUse, OutdatedRequest},
    },
    path,
};
use clap::Args;
use http::Method;
use std::collections::{BTreeMap, BTreeSet};
use wire::client::Client;

/// List the jobs and containers whose tag now points to a different image
///
/// Pulled images are compared with their registry. Nothing is pulled. The exit code is 1 if a registry could not be queried.
///
/// Example: roost image outdated
#[derive(Args)]
#[command(mut_arg("watch", |arg| arg.hide(true)))]
pub struct OutdatedArgs {
    /// Also list jobs and containers whose image is up to date or has no tag
    #[arg(short, long)]
    all: bool,
    #[command(flatten)]
    list: ListArgs,
}

const COLUMNS: &[Column<ImageUse>] = &[
    column("NAME", |row| row.name.to_string()),
    column("KIND", |row| if row.job { "job" } else { "container" }.to_owned()),
    column("IMAGE", |row| row.image.clone()),
    column("RUNNING", |row| abbreviate_digest(&row.running)),
    column("LATEST", |row| or_dash(row.latest.as_deref().map(abbreviate_digest))),
    column("STATE", |row| format!("{:?}", row.state).to_lowercase()),
    column("FOLLOWS", |row| if row.follows { "yes" } else { "no" }.to_owned()),
];

fn abbreviate_digest(digest: &str) -> String {
    digest.trim_start_matches("sha256:").chars().take(12).collect()
}

pub async fn outdated(client: &Client, args: OutdatedArgs) -> Result<u8> {
    if args.list.watch {
        return Err(Error::usage("registries cannot be watched: leave out --watch"));
    }
    let images: Vec<ImageRecord> = client.get(path::IMAGES).await?;
    let pulled = images.iter().filter(|image| image.upstream().is_some());
    let registries: BTreeMap<_, _> = pulled.map(|image| (external::registry_of_image(&image.name), &image.name)).collect_map();
    let logins = registries
        .into_iter()
        .filter_map(|(registry, image)| Some((registry.to_owned(), registry_credentials::login_for_image(image)?)));
    let request = OutdatedRequest { logins: logins.collect() };
    let mut rows: Vec<ImageUse> = client.send(Method::POST, &format!("{}:outdated", path::IMAGES), &request).await?;
    let problems: BTreeSet<String> = rows.iter().filter_map(|row| row.message.clone()).collect();
    rows.retain(|row| args.all || !matches!(row.state, Freshness::Current | Freshness::Pinned));
    output::list(rows, COLUMNS, &args.list)?;
    problems.iter().for_each(|problem| message::error(&Error::failed(problem)));
    Ok(u8::from(!problems.is_empty()))
}
