//! `roost service create`: fills in a service's spec from the flags, and requests its job.

use super::{
    flag_table::TableFlags,
    line::WaitArgs,
    unsupported::{CreateFlagSet, ServiceFlagSet},
    values,
};
use crate::{command::job, docker::ignored_flags::IgnoredFlags, output::message};
use api::{Error, Result, spec::JobDefinition, view::JobRequest};
use clap::Args;
use dockermap::swarm::{
    self,
    spec::{Labels, Mode, Replicated, ReplicatedJob, ServiceSpec},
};

/// How often a failed instance runs again in the job modes, without `--restart-max-attempts`.
const DEFAULT_RETRIES: u32 = 3;

/// Create a job, as Docker Swarm creates a service
///
/// Example: roost service create --name web -p 8080:80 --replicas 3 nginx
#[derive(Args)]
pub struct CreateArgs {
    /// The image, and then the program and its arguments
    #[arg(required = true, trailing_var_arg = true, value_name = "IMAGE")]
    words: Vec<String>,
    /// Number of instances (default: 1)
    #[arg(long, value_name = "COUNT")]
    replicas: Option<u32>,
    /// With global, one instance runs on every server; the job modes run to completion
    #[arg(long, default_value = "replicated", value_parser = ["replicated", "global", "replicated-job", "global-job"])]
    mode: String,
    /// Use only some servers: node.hostname==NAME or node.labels.KEY==VALUE
    #[arg(long)]
    constraint: Vec<String>,
    /// In a job mode: the most instances that run at once
    #[arg(long, value_name = "COUNT")]
    max_concurrent: Option<u32>,
    /// In a job mode: how often a failed instance runs again (default: 3)
    #[arg(long, value_name = "COUNT")]
    restart_max_attempts: Option<u32>,
    #[command(flatten)]
    flags: TableFlags<false>,
    #[command(flatten)]
    unsupported: IgnoredFlags<ServiceFlagSet>,
    #[command(flatten)]
    unsupported_here: IgnoredFlags<CreateFlagSet>,
    #[command(flatten)]
    pub wait: WaitArgs,
}

impl CreateArgs {
    /// Returns the job that the flags describe, and prints a note for each flag without an effect.
    pub fn definition(&self) -> Result<JobDefinition> {
        self.unsupported_here.report()?;
        self.unsupported.report()?;
        self.flags.check()?;
        let (job, warnings) = swarm::create_from_flags(&|spec: &mut ServiceSpec| self.fill_in(spec))?;
        warnings.iter().for_each(|warning| message::note(warning));
        Ok(job)
    }

    pub fn request(&self) -> Result<JobRequest> {
        let JobDefinition { count, template, placement, update, vip, task, schedule, .. } = self.definition()?;
        let (base, count) = (template.containers[0].image.name.clone(), count.map_or(1, i64::from));
        let (name, dry_run) = (self.flags.value("name")?, self.wait.change.dry_run);
        Ok(JobRequest { base, name, count, template: Some(template), placement, update, vip, task, schedule, dry_run })
    }

    fn fill_in(&self, spec: &mut ServiceSpec) -> Result<()> {
        let words = self.words.split_first().filter(|(image, _)| !image.is_empty());
        let (image, command) = words.ok_or_else(|| Error::usage("IMAGE is empty"))?;
        (spec.task.container.image, spec.task.container.args) = (job::with_tag(image), command.to_vec());
        spec.mode = Mode { concurrent: self.max_concurrent, ..Mode::default() };
        match (self.mode.as_str(), self.replicas) {
            ("replicated", replicas) => spec.mode.replicated = Some(Replicated { replicas }),
            ("replicated-job", completions) => spec.mode.replicated_job = Some(ReplicatedJob { concurrent: None, completions }),
            (_, Some(_)) => return Err(Error::usage("a global service runs on every server: leave out --replicas")),
            ("global", None) => spec.mode.global = Some(Labels::new()),
            (_, None) => spec.mode.global_job = Some(Labels::new()),
        }
        if self.mode.ends_with("-job") {
            spec.task.restart.max_attempts = Some(self.restart_max_attempts.unwrap_or(DEFAULT_RETRIES));
        } else if self.max_concurrent.or(self.restart_max_attempts).is_some() {
            let error =
                Error::usage("--max-concurrent and --restart-max-attempts are not possible for a service that keeps running");
            return Err(error.hint("leave them out, or add --mode replicated-job"));
        }
        values::edit_constraints(spec, &[], &self.constraint)?;
        self.flags.edit(spec)
    }
}
