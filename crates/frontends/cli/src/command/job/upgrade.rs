//! `roost job upgrade`: gives a job a new revision with changed settings.
//!
//! The image, the command, variables, secrets and a few limits have fields of their own in the request, which the manager merges.
//! For any other setting, the command sends the definition that it read together with the one that it wants, and starts again if
//! the job has changed in between.

use super::{
    args::UpgradeArgs,
    brief_path, edit, job_path,
    wait::{Awaited, WaitTarget, wait_and_report},
};
use crate::{
    client::change::print_dry_run,
    launch::Launcher,
    output::{Format, message},
    parser::flags::ChangeArgs,
};
use api::{
    Kind, Name, Reason, Result,
    spec::{JobDefinition, Limits, PodTemplate},
    view::{ChangeSummary, JobEdit, JobView, LaunchRequest, LaunchWorkload, UpgradeRequest},
};
use wire::client::Client;

/// The maximum number of attempts at an upgrade while others change the same job.
const ATTEMPTS_MAX: usize = 20;

/// A job to upgrade, and how to wait for it.
pub struct Upgrade<'a> {
    pub name: &'a Name,
    /// Whether the pod comes from a file, whose images may have to be pulled.
    pub has_file: bool,
    pub format: Format,
    pub change: &'a ChangeArgs,
}

pub async fn upgrade(client: &Client, args: UpgradeArgs) -> Result<u8> {
    let (flags, pod) = (args.settings.definition("", Vec::new())?, args.settings.read_pod()?);
    let target = Upgrade { name: &args.name, has_file: pod.is_some(), format: args.places.output, change: &args.change };
    upgrade_with(client, target, |current: &JobDefinition| request(&args, &flags, pod.as_ref(), current)).await
}

/// Upgrades a job with the request that `build` returns for its current definition, and waits for the rollout.
pub async fn upgrade_with(
    client: &Client,
    args: Upgrade<'_>,
    build: impl Fn(&JobDefinition) -> Result<UpgradeRequest>,
) -> Result<u8> {
    let launcher = Launcher::new(client);
    let upgraded = async {
        let (mut current, mut attempt) = (read_definition(client, args.name).await?, 1);
        let changed = loop {
            let request = build(&current)?;
            match send(&launcher, &args, &request).await {
                Err(error) if error.kind == Kind::Conflict && request.edit.is_some() && attempt < ATTEMPTS_MAX => {
                    let newer = read_definition(client, args.name).await?;
                    if newer == current {
                        return Err(error);
                    }
                    (current, attempt) = (newer, attempt + 1);
                }
                sent => break sent?,
            }
        };
        if args.change.dry_run {
            return print_dry_run(&changed);
        }
        message::warnings(&changed);
        let change = Awaited::Rollout(changed.operation.as_deref());
        wait_and_report(client, WaitTarget { name: args.name, change, format: args.format }, args.change).await
    };
    launcher.cancel_on_signal(upgraded).await
}

async fn read_definition(client: &Client, name: &Name) -> Result<JobDefinition> {
    let path = job_path(name);
    match client.get::<JobView>(&brief_path(name)).await {
        Ok(job) => Ok(job.spec.definition_in_force(job.active_revision())),
        // The user has asked for an upgrade, so the manager's refusal of that is the clearer error.
        Err(error) if error.kind == Kind::NotAllowed => {
            let trial = UpgradeRequest { dry_run: true, ..UpgradeRequest::default() };
            let refusal = client.post::<_, ChangeSummary>(&format!("{path}/upgrade"), &trial).await.err();
            Err(refusal.filter(|refusal| refusal.kind == Kind::NotAllowed).unwrap_or(error))
        }
        Err(error) => Err(error),
    }
}

async fn send(launcher: &Launcher<'_>, args: &Upgrade<'_>, request: &UpgradeRequest) -> Result<ChangeSummary> {
    // Use the longer timeout, because the manager may first have to save the container that the job copies as an image.
    let patient = launcher.client.clone().with_timeout(args.change.timeout.duration());
    match patient.post::<_, ChangeSummary>(&format!("{}/upgrade", job_path(args.name)), request).await {
        Err(error) if error.reason == Some(Reason::NoImage) && (request.image.is_some() || args.has_file) => {
            let workload = LaunchWorkload::Upgrade { job: args.name.clone(), request: Box::new(request.clone()) };
            Ok(launcher.launch(LaunchRequest::new(workload), None).await?.changed)
        }
        other => other,
    }
}

/// Builds the request for a job that has the definition `current`. `flags` is the definition of a new job with the same flags.
pub fn request(
    args: &UpgradeArgs,
    flags: &JobDefinition,
    pod: Option<&PodTemplate>,
    current: &JobDefinition,
) -> Result<UpgradeRequest> {
    let main = &flags.template.containers[0];
    let (memory, cpu) = (main.limits.memory, args.settings.template.limits.cpu);
    let mut named = args.settings.named.0.clone();
    let own_fields = ["env", "env-file", "command", "config", "secret", "interval", "parallel", "cpu"];
    named.retain(|flag| !own_fields.contains(&flag.as_str()) && (flag != "memory" || memory.is_none()));
    let mut wanted = current.clone();
    if let Some(pod) = pod {
        wanted.template = replace_pod(&current.template, pod);
    }
    args.removals.apply(&mut wanted, args.name.as_str())?;
    edit::apply(&mut wanted, flags, &named);
    args.settings.check(&wanted)?;
    Ok(UpgradeRequest {
        image: args.image.clone(),
        interval: args.settings.interval,
        parallel: args.settings.parallel,
        monitor: args.monitor,
        env: main.env.clone(),
        command: Some(args.command.clone()).filter(|command| !command.is_empty()),
        limits: (memory.is_some() || cpu.is_some()).then(|| Limits { memory, cpu, ..Limits::default() }),
        files: [main.files.clone(), args.given.added()].concat(),
        remove_files: args.given.removed(),
        edit: (wanted != *current).then(|| Box::new(JobEdit { from: current.clone(), to: wanted })),
        rollback: None,
        dry_run: args.change.dry_run,
    })
}

/// Returns the pod of a file, with the job's place in its stack and its anonymous volumes.
fn replace_pod(current: &PodTemplate, pod: &PodTemplate) -> PodTemplate {
    let mut template = PodTemplate { stack: current.stack.clone(), ..pod.clone() };
    for container in &mut template.containers {
        let before = current.containers.iter().filter(|old| old.name == container.name).flat_map(|old| &old.volumes);
        let missing: Vec<String> = before.filter(|path| !container.volumes.contains(path)).cloned().collect();
        container.volumes.extend(missing);
    }
    template
}
