//! `roost job add`: creates a job from an image, a container or a file.

use super::{
    args::AddArgs,
    edit, from_container,
    wait::{Awaited, WaitTarget, wait_and_report},
};
use crate::{
    client::change::print_dry_run,
    launch::Launcher,
    output::{Format, message},
    parser::flags::ChangeArgs,
    pod_flags::TemplateArgs,
};
use api::{
    Error, Reason, Result, path,
    spec::{JobDefinition, PodTemplate, Restart},
    view::{ContainerDetail, ContainerView, JobCreated, JobRequest, LaunchRequest, LaunchWorkload},
};
use wire::client::Client;

pub async fn add(client: &Client, args: AddArgs) -> Result<u8> {
    let request = request(client, &args).await?;
    create(client, request, args.places.output, &args.change).await
}

/// Creates a job, waits for it and lists its instances.
pub async fn create(client: &Client, request: JobRequest, format: Format, change: &ChangeArgs) -> Result<u8> {
    // Use the longer timeout, because the manager may first have to save the container that the job copies as an image.
    let patient = client.clone().with_timeout(change.timeout.duration());
    let launcher = Launcher::new(client);
    let added = async {
        let JobCreated { name, changed } = match patient.post(path::JOBS, &request).await {
            Err(error) if error.reason == Some(Reason::NoImage) => {
                let made = launcher.launch(LaunchRequest::new(LaunchWorkload::Job(Box::new(request.clone()))), None).await?;
                JobCreated { name: made.name, changed: made.changed }
            }
            other => other?,
        };
        if request.dry_run {
            return print_dry_run(&changed);
        }
        message::warnings(&changed);
        wait_and_report(client, WaitTarget { name: &name, change: Awaited::Count, format }, change).await
    };
    launcher.cancel_on_signal(added).await
}

async fn request(client: &Client, args: &AddArgs) -> Result<JobRequest> {
    let first = args.base.clone().unwrap_or_default();
    let flags = args.settings.definition(&first, args.command.clone())?;
    args.settings.check(&flags)?;
    let (base, count, template) = match args.settings.read_pod()? {
        Some(pod) => {
            let mut definition = JobDefinition::new(pod);
            let mut named = args.settings.named.0.clone();
            named.extend((!args.command.is_empty()).then(|| "command".to_owned()));
            edit::apply(&mut definition, &flags, &named);
            (with_tag(&definition.template.containers[0].image.name), count_for_file(args)?, Some(definition.template))
        }
        None => {
            let bases: Vec<ContainerView> =
                client.get(&format!("{}&standalone=true", crate::container_list::of([&first]))).await?;
            let is_container = bases.iter().any(|container| container.job.is_none() && container.name == first);
            let own = flags.template.clone();
            let template = if is_container { container_template(client, args, own).await? } else { Some(own) };
            (first, args.count.unwrap_or(1), template)
        }
    };
    let JobDefinition { placement, update, vip, task, schedule, .. } = flags;
    Ok(JobRequest {
        base,
        name: args.name.clone(),
        count,
        template,
        placement,
        update,
        vip,
        task,
        schedule,
        dry_run: args.change.dry_run,
    })
}

/// Returns the number of instances of a job from a file. It takes the place of the image on the command line.
fn count_for_file(args: &AddArgs) -> Result<i64> {
    match &args.base {
        None => Ok(1),
        Some(_) if args.settings.global => Err(Error::usage("a global job from a file takes neither an image nor a number")),
        Some(text) => {
            text.parse().map_err(|_| Error::usage(format!("{text:?} is not a number of instances: --file names the images")))
        }
    }
}

/// Adds the default tag to a bare name, so that the manager does not take it for a container of that name.
pub fn with_tag(image: &str) -> String {
    if image.contains([':', '/', '@']) { image.to_owned() } else { format!("{image}:latest") }
}

/// Returns the pod template of the container that the job copies, with the flags applied. Returns `None` if there are no flags,
/// and the manager then uses the template unchanged.
async fn container_template(client: &Client, args: &AddArgs, mut given: PodTemplate) -> Result<Option<PodTemplate>> {
    let base = args.base.as_deref().unwrap_or_default();
    if args.settings.template.restart.is_none() {
        given.containers.iter_mut().for_each(|container| container.restart = Restart::No);
    }
    let plain = TemplateArgs::default().template(base, Vec::new())?;
    if given == plain {
        return Ok(None);
    }
    let detail: ContainerDetail = client.get(&format!("{}/{}/detail", path::CONTAINERS, path::segment(base))).await?;
    from_container::apply_flags(detail.template.as_ref().clone(), given, &plain).map(Some)
}
