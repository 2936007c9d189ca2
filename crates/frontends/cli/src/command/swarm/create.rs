//! Translates `service create` to `job add`.

use super::{
    flag_table::TableFlags,
    line::{Line, WaitArgs, flag},
    unsupported::{CreateFlagSet, ServiceFlagSet},
    values,
};
use crate::{command::job, docker::ignored_flags::IgnoredFlags};
use api::{Error, Result};
use clap::Args;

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
    pub fn translate(&self) -> Result<Line> {
        self.unsupported_here.report()?;
        self.unsupported.report()?;
        let words = self.words.split_first().filter(|(image, _)| !image.is_empty());
        let (image, command) = words.ok_or_else(|| Error::usage("IMAGE is empty"))?;
        let count = match (self.mode.starts_with("global"), self.replicas) {
            (true, Some(_)) => return Err(Error::usage("a global service runs on every server: leave out --replicas")),
            (true, None) => "--global".to_owned(),
            (false, count) => count.unwrap_or(1).to_string(),
        };
        let mut line = self.wait.line(&["job", "add", &job::with_tag(image), &count]);
        line.extend(self.flags.translate()?);
        for constraint in &self.constraint {
            line.extend(values::constraint(constraint)?);
        }
        if self.mode.ends_with("-job") {
            let is_retried = !line.contains(&flag("restart", "no"));
            line.extend(is_retried.then(|| flag("retries", self.restart_max_attempts.unwrap_or(DEFAULT_RETRIES))));
            line.extend(self.max_concurrent.map(|count| flag("parallelism", count)));
        } else if self.max_concurrent.or(self.restart_max_attempts).is_some() {
            let error =
                Error::usage("--max-concurrent and --restart-max-attempts are not possible for a service that keeps running");
            return Err(error.hint("leave them out, or add --mode replicated-job"));
        }
        line.extend((!command.is_empty()).then(|| "--".to_owned()));
        line.extend_from_slice(command);
        Ok(line)
    }
}
