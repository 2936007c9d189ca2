//! `roost service update`: edits a job's spec with the flags, and requests the difference.

use super::{
    flag_table::TableFlags,
    line::WaitArgs,
    unsupported::{ServiceFlagSet, UpdateFlagSet},
    values,
};
use crate::{docker::ignored_flags::IgnoredFlags, output::message};
use api::{
    Error, Name, Result,
    spec::{JobDefinition, Limits, ProjectedFile},
    view::{JobEdit, UpgradeRequest},
};
use clap::Args;
use dockermap::swarm::{self, ServiceSpec};
use std::mem::replace;

/// Change a job, as Docker Swarm updates a service
///
/// Every change except --replicas replaces the instances in batches, and is rolled back if the new ones are not healthy.
///
/// Example: roost service update --image nginx:1.29 --env-add LEVEL=debug web
#[derive(Args)]
pub struct UpdateArgs {
    /// Name of the job
    pub job: Name,
    /// Number of instances
    #[arg(long, value_name = "COUNT")]
    replicas: Option<u32>,
    /// Replace the instances even if nothing changes
    #[arg(long)]
    force: bool,
    /// Return to the previous revision
    #[arg(long, conflicts_with_all = ["replicas", "force"])]
    rollback: bool,
    /// Program and arguments, in quotes
    #[arg(long, value_name = "COMMAND", allow_hyphen_values = true)]
    args: Option<String>,
    /// Add a constraint: node.hostname==NAME or node.labels.KEY==VALUE
    #[arg(long, value_name = "CONSTRAINT")]
    constraint_add: Vec<String>,
    /// Remove a constraint
    #[arg(long, value_name = "CONSTRAINT")]
    constraint_rm: Vec<String>,
    /// Stop publishing a port of the container: 80, 53/udp
    #[arg(long, value_name = "PORT")]
    publish_rm: Vec<String>,
    #[command(flatten)]
    flags: TableFlags<true>,
    #[command(flatten)]
    unsupported: IgnoredFlags<ServiceFlagSet>,
    #[command(flatten)]
    unsupported_here: IgnoredFlags<UpdateFlagSet>,
    #[command(flatten)]
    pub wait: WaitArgs,
}

/// One change of a job that the command makes and waits for.
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    Upgrade,
    Rollback,
    Restart,
    Scale(u32),
}

impl UpdateArgs {
    /// Returns the changes to make. The count changes last, so that a failed upgrade changes nothing.
    pub fn steps(&self) -> Result<Vec<Step>> {
        self.unsupported_here.report()?;
        self.unsupported.report()?;
        self.flags.check()?;
        let has_constraints = !self.constraint_rm.is_empty() || !values::constraints(&self.constraint_add)?.is_empty();
        let has_changes = self.flags.has_changes() || has_constraints || !self.publish_rm.is_empty() || self.args.is_some();
        let first = match (has_changes, self.rollback) {
            (true, true) => return Err(Error::usage("--rollback cannot be combined with other changes: make them afterwards")),
            (true, false) => Some(Step::Upgrade),
            (false, true) => Some(Step::Rollback),
            (false, false) => self.force.then_some(Step::Restart),
        };
        Ok(first.into_iter().chain(self.replicas.map(Step::Scale)).collect())
    }

    /// Returns the upgrade of a job that has the definition `current`.
    pub fn request(&self, current: &JobDefinition) -> Result<UpgradeRequest> {
        let edit = |spec: &mut ServiceSpec| self.edit(spec);
        let (wanted, warnings) = swarm::update_from_flags(current.clone(), self.job.as_str(), &edit)?;
        warnings.iter().for_each(|warning| message::note(warning));
        let (image, monitor) = (self.flags.value("image")?, self.flags.value("update-monitor")?);
        Ok(UpgradeRequest { image, monitor, dry_run: self.wait.change.dry_run, ..difference(current, wanted) })
    }

    fn edit(&self, spec: &mut ServiceSpec) -> Result<()> {
        values::edit_constraints(spec, &self.constraint_rm, &self.constraint_add)?;
        values::remove_ports(spec, &self.publish_rm)?;
        if let Some(text) = &self.args {
            spec.task.container.args = shlex::split(text).ok_or_else(|| Error::usage("--args has a quote that is not closed"))?;
        }
        self.flags.edit(spec)
    }
}

/// Returns the request that turns one definition into another. What the request has a field for stays out of its `edit`,
/// because a token for CI may change the command and the variables, but may not send an edit.
fn difference(current: &JobDefinition, mut wanted: JobDefinition) -> UpgradeRequest {
    let (old, main) = (&current.template.containers[0], &mut wanted.template.containers[0]);
    let mut env = main.env.clone();
    env.retain(|name, value| old.env.get(name) != Some(&*value));
    main.env.retain(|name, _| old.env.contains_key(name));
    main.env.iter_mut().for_each(|(name, value)| value.clone_from(&old.env[name]));
    let command = take_new(&mut main.command, &old.command);
    let (memory, cpu) = (take_new(&mut main.limits.memory, &old.limits.memory), take_new(&mut main.limits.cpu, &old.limits.cpu));
    let mut files: Vec<ProjectedFile> = replace(&mut main.files, old.files.clone());
    let remove_files = Vec::from_iter(old.files.iter().filter(|file| !files.contains(file)).map(|file| file.from.clone()));
    files.retain(|file| !old.files.contains(file) || remove_files.contains(&file.from));
    let interval = replace(&mut wanted.update.interval, current.update.interval);
    let parallel = take_new(&mut wanted.update.parallel, &current.update.parallel);
    UpgradeRequest {
        interval: (interval != current.update.interval).then_some(interval),
        parallel,
        env,
        command,
        limits: (memory.is_some() || cpu.is_some()).then(|| Limits { memory, cpu, ..Limits::default() }),
        files,
        remove_files,
        edit: (wanted != *current).then(|| Box::new(JobEdit { from: current.clone(), to: wanted })),
        ..UpgradeRequest::default()
    }
}

/// Takes a setting that has a new value, and leaves the old one in its place.
fn take_new<T: Clone + PartialEq>(setting: &mut Option<T>, old: &Option<T>) -> Option<T> {
    if setting.is_some() && *setting != *old { replace(setting, old.clone()) } else { None }
}
