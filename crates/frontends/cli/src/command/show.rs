//! `roost show`: finds an object of any kind by its name and prints it.

use super::{apps, job, object, server, stack, volume};
use crate::{
    client::named_stack,
    output::{self, Format, request_chain},
    resource::{self, shared_storage},
};
use api::{
    Error, Kind, Name, Result,
    image::ImageRecord,
    network::request_chain::Chain,
    object::{ObjectKind, WithMetadata},
    path,
    resource::{Kind as RecordKind, RecordView},
    spec::PodTemplate,
    view::{ContainerDetail, JobView, ServerView},
};
use clap::Args;
use std::sync::Arc;
use wire::client::Client;

/// The text that replaces a hidden value.
const HIDDEN: &str = "(see roost inspect)";

/// Show an application, job, container, server, image, volume or any other object
///
/// A load balancer, web server, database or floating IP is drawn as the chain from its address to its backends. If objects of
/// several kinds have the name, use the command of the kind that you mean, such as roost volume show.
///
/// The stack of an application follows its main job. JSON and YAML have a stack only if no other object has its name.
///
/// The values of environment variables are hidden, because they often hold passwords. To see those of a container, use roost
/// inspect.
///
/// Example: roost show web/3
#[derive(Args)]
pub struct ShowArgs {
    /// Name of the object
    pub name: String,
    /// Output format; table is human-readable text
    #[arg(short, long, value_parser = output::format_parser(output::TEXT_FORMATS), default_value = "table")]
    pub output: Format,
}

/// Runs `roost show`.
pub async fn show(client: &Client, ShowArgs { name, output: format }: ShowArgs) -> Result<()> {
    match Box::pin(show_object(client, name.clone(), format)).await {
        Err(error) if error.kind == Kind::NotFound => {
            stack::print_view(named_stack::find(client, &name).await?.ok_or(error)?, format)
        }
        Ok(()) if format == Format::Table => {
            let Ok(Some(view)) = named_stack::find(client, &name).await else { return Ok(()) };
            output::print("\nThe stack of the same name:\n")?;
            stack::print_view(view, format)
        }
        shown => shown,
    }
}

/// Prints any object but a stack. If objects of several kinds have the name, the first kind tried wins, so add new kinds at the end.
async fn show_object(client: &Client, name: String, format: Format) -> Result<()> {
    if let Some(chain) = request_chain::find(client, &name).await? {
        return show_chain(client, &name, chain, format).await;
    }
    let segment = path::segment(&name);
    let error = match client.get::<ContainerDetail>(&format!("{}/{segment}/detail", path::CONTAINERS)).await {
        Ok(mut container) => {
            hide_environment(&mut container.template);
            return show_container(container, format);
        }
        Err(error) if matches!(error.kind, Kind::NotFound | Kind::Usage) => error,
        Err(error) => return Err(error),
    };
    if let Ok(name) = name.parse()
        && let Ok(job) = job::whole_job(client, &name).await
    {
        return show_job(job, format);
    }
    if let Ok(server) = client.get::<ServerView>(&format!("{}/{segment}", path::SERVERS)).await {
        return server::print_details(server, format);
    }
    if let Ok(image) = client.get::<WithMetadata<ImageRecord>>(&format!("{}/{segment}", path::IMAGES)).await {
        return output::print_object(image, &[], format);
    }
    if let Some(app) = apps::find_view(&name) {
        return output::print_object(app, &[], format);
    }
    if show_record(client, &name, format).await? || volume::show_if_exists(client, &name, format).await? {
        return Ok(());
    }
    Err(if error.kind == Kind::NotFound { Error { message: format!("no object is named {name}"), ..error } } else { error })
}

/// Prints the request chain of a managed service with the service's metadata, which an older manager does not have.
async fn show_chain(client: &Client, name: &str, chain: Chain, format: Format) -> Result<()> {
    let services = object::fetch(client, &RecordKind::MANAGED.map(ObjectKind::from), "").await.ok();
    let metadata = services.and_then(|list| list.objects.into_iter().find(|metadata| metadata.name == name));
    if format != Format::Table {
        return output::print_object(WithMetadata { object: chain, metadata }, &[], format);
    }
    request_chain::print(&chain, format)?;
    output::metadata::print_below(metadata.as_ref(), format)
}

fn show_container(container: ContainerDetail, format: Format) -> Result<()> {
    match format {
        // Omit redundant fields: the image line includes the digest, and `state` summarises `phase` and `wanted`.
        Format::Table => output::print(&output::details::render(&container, &["digest", "phase", "wanted"])?),
        _ => output::print_object(container, &[], format),
    }
}

fn show_job(mut job: JobView, format: Format) -> Result<()> {
    hide_environment(&mut job.spec.template);
    if format != Format::Table {
        return output::print_object(job, &[], format);
    }
    output::print(&output::details::render(&job, &["instances", "waiting", "history"])?)?;
    output::print("\n")?;
    job::print_instances(job, format)
}

/// Prints the network, secret or other resource with this name. Returns false if there is none.
async fn show_record(client: &Client, name: &str, format: Format) -> Result<bool> {
    let Ok(name) = name.parse::<Name>() else { return Ok(false) };
    for kind in RecordKind::ALL.iter().copied() {
        let view = match client.get::<RecordView>(&resource::resource_path(kind, &name)).await {
            Ok(view) => view,
            Err(error) if error.kind == Kind::Unreachable => return Err(error),
            // A token's role may not allow it to read every kind.
            Err(_) => continue,
        };
        return match kind {
            RecordKind::Pool | RecordKind::Share => shared_storage::print(view, format),
            _ => output::print_object(view, &[], format),
        }
        .map(|()| true);
    }
    Ok(false)
}

/// Hides the values of environment variables, because users paste this output into tickets and chats.
fn hide_environment(template: &mut Arc<PodTemplate>) {
    let containers = &mut Arc::make_mut(template).containers;
    containers.iter_mut().flat_map(|one| one.env.values_mut()).for_each(|value| *value = HIDDEN.to_owned());
}
