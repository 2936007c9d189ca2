//! `roost inspect`: prints JSON in Docker's format, for scripts that expect it.

mod container;
mod image;

pub use container::{NETWORK, command_line, format_published_port};

use super::ls::DiskUsage;
use crate::{
    output::{self, go_template::Template},
    resource::batch::Batch,
};
use api::{
    Error, Kind, Result,
    image::ImageRecord,
    path,
    view::{ContainerDetail, ServerView},
};
use clap::{Args, ValueEnum};
use serde_json::Value;
use wire::client::Client;

/// Print containers and images as JSON, in the format of docker inspect
///
/// For all of Roost's own details, see: roost show.
///
/// Example: roost inspect -f '{{.NetworkSettings.IPAddress}}' web
///
/// Example: roost inspect -f '{{range .Mounts}}{{.Destination}} {{end}}' web
#[derive(Args)]
pub struct InspectArgs {
    /// Names of containers, instances or images
    #[arg(required = true)]
    pub names: Vec<String>,
    /// Format each object with a Go template, such as '{{.State.Status}}' or '{{json .Config}}'
    #[arg(short, long, value_name = "TEMPLATE")]
    pub format: Option<String>,
    /// Inspect only objects of this kind
    #[arg(long = "type", value_enum, value_name = "KIND")]
    pub kind: Option<ObjectKind>,
    /// Include a container's disk usage: SizeRw for its own files, and SizeRootFs for those plus its image
    #[arg(short, long)]
    pub size: bool,
}

/// The kinds of objects that `roost inspect` accepts.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum ObjectKind {
    /// A container, or an instance of a job
    Container,
    /// An image
    Image,
}

/// Runs `roost inspect`.
pub async fn inspect(client: &Client, args: InspectArgs) -> Result<u8> {
    let template = Template::from_flag(args.format.as_deref())?;
    let (mut all, mut found) = (Batch::default(), Vec::new());
    for name in &args.names {
        found.extend(all.record(inspect_one(client, name, &args).await)?);
    }
    match template {
        Some(template) => found.iter().try_for_each(|one| output::print(&template.render(one)?))?,
        None => output::print(&output::json(&found)?)?,
    }
    Ok(all.exit_code())
}

async fn inspect_one(client: &Client, name: &str, args: &InspectArgs) -> Result<Value> {
    let kind = args.kind;
    if kind != Some(ObjectKind::Image) {
        let path = format!("{}/{}/detail", path::CONTAINERS, path::segment(name));
        match client.get::<ContainerDetail>(&path).await {
            Ok(detail) => {
                let server = match &detail.view.server {
                    Some(server) => client.get::<ServerView>(&format!("{}/{server}", path::SERVERS)).await.ok(),
                    None => None,
                };
                let mut shape = container::to_docker_json(&detail, server.map(|server| server.spec).as_ref());
                if args.size {
                    let images: Vec<ImageRecord> = client.get(path::IMAGES).await?;
                    let size = DiskUsage::measure(client, &detail.view, &images).await?;
                    let own = size.map(|size| size.written.0).unwrap_or_default();
                    shape["SizeRw"] = own.into();
                    shape["SizeRootFs"] = (own + size.map(|size| size.image.0).unwrap_or_default()).into();
                }
                return Ok(shape);
            }
            Err(error) if kind.is_none() && matches!(error.kind, Kind::NotFound | Kind::Usage) => {}
            Err(error) => return Err(error),
        }
    }
    match client.get::<ImageRecord>(&format!("{}/{}", path::IMAGES, path::segment(name))).await {
        Ok(image) => Ok(image::to_docker_json(&image)),
        Err(error) if kind.is_none() && matches!(error.kind, Kind::NotFound | Kind::Usage) => {
            Err(Error::not_found(format!("no container and no image {name}")))
        }
        Err(error) => Err(error),
    }
}
