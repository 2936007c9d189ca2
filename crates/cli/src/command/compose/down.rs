//! `roost compose down`: removes a project's stack, or some of its services.

use super::{
    OWN_GRACE, Session,
    deployed::{self, Deployed},
    disk::Disk,
    load, note_ignored, refuse,
};
use crate::{client::change::print_planned_action, output::message, stack_client};
use api::{
    Name, Result,
    object::{ObjectKind, ObjectRef},
    path,
    stack::StackRequest,
    view::{ChangeSummary, VolumeView},
    volume::anonymous::Slot,
};
use clap::Args;
use compose::translate::{self, PROJECT_LABEL};

/// Remove the services and networks of a project
///
/// Volumes and managed databases stay unless --volumes is given, and the next up finds their data.
///
/// Example: roost compose down
#[derive(Args)]
pub struct DownArgs {
    /// Remove only these services
    #[arg(value_name = "SERVICE", conflicts_with = "volumes")]
    services: Vec<String>,
    /// Also delete the project's volumes and managed databases, with their data
    #[arg(short, long)]
    volumes: bool,
    /// Accepted for Docker compatibility; services that the files no longer have are always removed with the project
    #[arg(long)]
    remove_orphans: bool,
    #[arg(short, long, hide = true)]
    timeout: Option<String>,
    #[arg(long, hide = true)]
    rmi: Option<String>,
}

pub async fn run(session: &Session, args: DownArgs) -> Result<u8> {
    refuse(&[(args.rmi.is_some(), "--rmi", "to delete the images that nothing uses, use: roost image prune")])?;
    note_ignored(&[
        (args.timeout.is_some(), "--timeout", OWN_GRACE),
        (args.remove_orphans && !args.services.is_empty(), "--remove-orphans", "only the named services are removed"),
    ]);
    let (client, (name, project)) = (&session.client, load::identify(&session.options)?);
    let stack = Deployed::fetch(client, &name).await?;
    let options = stack_client::Options { dry_run: session.dry_run, yes: true, remove_data: args.volumes, ..Default::default() };
    if !args.services.is_empty() {
        let removed: Vec<ObjectRef> = stack.select(&args.services)?.into_iter().map(deployed::reference).collect();
        let keep = stack.objects.iter().filter(|object| !removed.contains(object)).cloned().collect();
        return stack_client::submit(client, &name, StackRequest { keep, ..StackRequest::default() }, &options).await;
    }
    let declared = project.iter().flat_map(|project| project.model.volumes.values());
    let external: Vec<ObjectRef> =
        declared.filter(|volume| volume.external).map(|volume| ObjectRef::new(ObjectKind::Volume, &volume.name)).collect();
    let code = if stack.exists {
        delete_stack(session, &stack, &external, options).await?
    } else {
        message::note(&format!("the project {name} has no services in this cluster"));
        0
    };
    if !args.volumes || code != 0 && !session.dry_run {
        return Ok(code);
    }
    let translated = project.and_then(|project| translate::translate(&project, &Disk::default()).ok());
    let in_files = translated.into_iter().flat_map(|translation| translation.jobs).map(|job| job.name);
    let jobs: Vec<Name> = stack.jobs.iter().map(|job| job.spec.name.clone()).chain(in_files).collect();
    Ok(code.max(delete_remaining_volumes(session, &stack, &jobs, &external).await?))
}

/// Deletes the stack, but no external volume. The stack owns such a volume if it was not always external.
async fn delete_stack(session: &Session, stack: &Deployed, external: &[ObjectRef], options: stack_client::Options) -> Result<u8> {
    let (client, name) = (&session.client, &stack.name);
    let keep: Vec<ObjectRef> = external.iter().filter(|volume| stack.objects.contains(volume)).cloned().collect();
    if keep.is_empty() || !options.remove_data {
        return stack_client::delete(client, name, &options).await;
    }
    // A deletion removes all data or none, so a change removes the other data first.
    let code = stack_client::submit(client, name, StackRequest { keep, ..StackRequest::default() }, &options).await?;
    if code != 0 || options.dry_run {
        return Ok(code);
    }
    stack_client::delete(client, name, &stack_client::Options { remove_data: false, ..options }).await
}

/// Deletes the volumes that the stack does not own: the anonymous ones of its jobs, and those that an earlier `down` has kept.
async fn delete_remaining_volumes(session: &Session, stack: &Deployed, jobs: &[Name], external: &[ObjectRef]) -> Result<u8> {
    let is_of_project = |volume: &&VolumeView| {
        let label = volume.record.as_ref().and_then(|record| record.labels.get(PROJECT_LABEL));
        let is_anonymous =
            Slot::from_volume_name(&volume.name).is_some_and(|slot| jobs.iter().any(|job| job.as_str() == slot.job));
        let object = ObjectRef::new(ObjectKind::Volume, &volume.name);
        let is_left = stack.objects.contains(&object) || external.contains(&object);
        (is_anonymous || label.is_some_and(|label| label == stack.name.as_str())) && !is_left
    };
    let (volumes, mut code) = (session.client.get::<Vec<VolumeView>>(path::VOLUMES).await?, 0);
    for VolumeView { name, server, .. } in volumes.iter().filter(is_of_project) {
        if session.dry_run {
            code = print_planned_action(&format!("delete volume {name}"))?;
            continue;
        }
        let query = server.as_ref().map(|server| format!("?server={server}")).unwrap_or_default();
        session.client.delete::<_, ChangeSummary>(&format!("{}/{}{query}", path::VOLUMES, path::segment(name)), &()).await?;
        message::done(&format!("deleted volume {name}"));
    }
    Ok(code)
}
