//! `roost compose top`, `port` and `images`.

use super::ServiceContainer;
use crate::{
    command::compose::Session,
    output::{self, Column, Format, ListArgs, column, or_dash},
    resource::batch::Batch,
};
use api::{
    Bytes, Error, Result,
    error::printable,
    image::{ImageRecord, normalise},
    path,
    spec::Protocol,
    stream::ContainerProcess,
};
use clap::Args;
use serde::Serialize;
use std::collections::BTreeSet;

/// List the processes of a project's services
///
/// The ids of processes and users are those on the server.
///
/// Example: roost compose top web
#[derive(Args)]
pub struct TopArgs {
    /// The services (default: all)
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
}

#[derive(Serialize)]
struct ProcessRow {
    service: String,
    name: String,
    process: ContainerProcess,
}

const PROCESS_COLUMNS: &[Column<ProcessRow>] = &[
    column("SERVICE", |row| row.service.clone()),
    column("NAME", |row| row.name.clone()),
    column("UID", |row| row.process.uid.to_string()),
    column("PID", |row| row.process.pid.to_string()),
    column("PPID", |row| row.process.parent.to_string()),
    column("TIME", |row| {
        let seconds = row.process.cpu_seconds;
        format!("{:02}:{:02}:{:02}", seconds / 3600, seconds / 60 % 60, seconds % 60)
    }),
    column("CMD", |row| printable(row.process.command.replace('\n', " "))),
];

pub async fn top(session: &Session, args: TopArgs) -> Result<u8> {
    let (mut rows, mut batch) = (Vec::new(), Batch::default());
    for one in super::list(session, &args.services).await?.into_iter().filter(|one| one.view.pid.is_some()) {
        let query = one.member.as_ref().map(|name| format!("?container={name}")).unwrap_or_default();
        let listed = session.client.get::<Vec<ContainerProcess>>(&format!("{}/processes{query}", one.path())).await;
        let row = |process| ProcessRow { service: one.service.clone(), name: one.view.name.clone(), process };
        rows.extend(batch.record(listed)?.into_iter().flatten().map(row));
    }
    output::list(rows, PROCESS_COLUMNS, &ListArgs::default()).map(|()| batch.exit_code())
}

/// Print the address at which a port of a service is published
///
/// Example: roost compose port web 80
#[derive(Args)]
pub struct PortArgs {
    /// The service
    service: String,
    /// The port in the container
    port: u16,
    /// Protocol of the port
    #[arg(long, default_value = "tcp", value_parser = ["tcp", "udp"])]
    protocol: String,
    /// Number of the instance; all instances share their published ports
    #[arg(long, value_name = "NUMBER")]
    index: Option<u32>,
}

pub async fn port(session: &Session, args: PortArgs) -> Result<()> {
    let protocol = if args.protocol == "udp" { Protocol::Udp } else { Protocol::Tcp };
    let running = super::select(session, &args.service, args.index, |one| one.view.pid.is_some()).await?;
    let found = running.iter().flat_map(|one| &one.view.publish).find_map(|own| own.for_container_port(args.port, protocol));
    let missing = || Error::not_found(format!("{} does not publish its port {}", args.service, protocol.format_port(args.port)));
    let found = found.ok_or_else(missing)?;
    output::print(&format!("{}:{}\n", found.listen_address(), found.host))
}

/// List the images that a project's containers use
///
/// Example: roost compose images
#[derive(Args)]
pub struct ImagesArgs {
    /// The services (default: all)
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
    /// Output format
    #[arg(long, default_value = "table", value_parser = output::format_parser(output::TEXT_FORMATS))]
    format: Format,
    /// Print only the digests
    #[arg(short, long)]
    quiet: bool,
}

#[derive(Serialize)]
struct ImageRow {
    container: String,
    repository: String,
    tag: Option<String>,
    digest: Option<String>,
    /// Absent if the image has lost its name to a newer one.
    size: Option<Bytes>,
}

const IMAGE_COLUMNS: &[Column<ImageRow>] = &[
    column("CONTAINER", |row| row.container.clone()),
    column("REPOSITORY", |row| row.repository.clone()),
    column("TAG", |row| or_dash(row.tag.as_ref())),
    column("DIGEST", |row| or_dash(row.digest.as_ref().and_then(|digest| digest.trim_start_matches("sha256:").get(..12)))),
    column("SIZE", |row| or_dash(row.size)),
];

fn image_row(ServiceContainer { view, .. }: ServiceContainer, known: &[ImageRecord]) -> ImageRow {
    let full = normalise(&view.image).unwrap_or(view.image);
    let name = full.split('@').next().unwrap_or_default();
    let tagged = name.rsplit_once(':').filter(|(_, tag)| !tag.contains('/'));
    ImageRow {
        container: view.name,
        repository: tagged.map_or(name, |(repository, _)| repository).to_owned(),
        tag: tagged.map(|(_, tag)| tag.to_owned()),
        size: known.iter().find(|record| view.digest.as_ref() == Some(&record.digest)).map(|record| record.size),
        digest: view.digest,
    }
}

pub async fn images(session: &Session, args: ImagesArgs) -> Result<()> {
    let all = super::list(session, &args.services).await?;
    if args.quiet {
        let lines: BTreeSet<String> = all.into_iter().filter_map(|one| Some(one.view.digest? + "\n")).collect();
        return output::print(&String::from_iter(lines));
    }
    let known: Vec<ImageRecord> = session.client.get(path::IMAGES).await?;
    let rows = all.into_iter().map(|one| image_row(one, &known)).collect();
    output::list(rows, IMAGE_COLUMNS, &ListArgs { output: args.format, ..ListArgs::default() })
}
