//! Translates `service update` to `job upgrade`, `job restart`, `job rollback` and `job scale`.

use super::{
    flag_table::TableFlags,
    line::{Line, WaitArgs, flag},
    unsupported::{ServiceFlagSet, UpdateFlagSet},
    values,
};
use crate::{docker::ignored_flags::IgnoredFlags, parser::values::PortsArg};
use api::{
    Error, Name, Result,
    spec::{PlacementRules, PublishedPort},
};
use clap::Args;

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

impl UpdateArgs {
    /// Returns the command lines for a job with this placement and these published ports. The count changes last, so that a failed
    /// upgrade changes nothing.
    pub fn translate(&self, placement: &PlacementRules, ports: &[PublishedPort]) -> Result<Vec<Line>> {
        self.unsupported_here.report()?;
        self.unsupported.report()?;
        let changes =
            [self.flags.translate()?, self.constraints(placement)?, self.removed_ports(ports)?, self.new_command()?].concat();
        let line = |verb: &str| self.wait.line(&["job", verb, self.job.as_str()]);
        let mut lines = match (changes.is_empty(), self.rollback) {
            (false, true) => return Err(Error::usage("--rollback cannot be combined with other changes: make them afterwards")),
            (false, false) => vec![[line("upgrade"), changes].concat()],
            (true, true) => vec![line("rollback")],
            (true, false) => Vec::from_iter(self.force.then(|| line("restart"))),
        };
        lines.extend(self.replicas.map(|count| self.wait.line(&["job", "scale", self.job.as_str(), &count.to_string()])));
        Ok(lines)
    }

    /// Returns the flags for the constraints. To remove one, all are reset and the others are given again.
    fn constraints(&self, placement: &PlacementRules) -> Result<Vec<String>> {
        let mut flags = Vec::new();
        if !self.constraint_rm.is_empty() {
            flags.push(flag("reset", "require,on"));
            flags.extend(placement.require.iter().map(|(key, value)| format!("--require={key}={value}")));
            flags.extend(placement.servers.iter().map(|server| flag("on", server)));
        }
        for text in &self.constraint_rm {
            let Some(removed) = values::constraint(text)? else { continue };
            let index = flags.iter().position(|own| *own == removed);
            flags.remove(index.ok_or_else(|| Error::not_found(format!("job {} has no constraint {text}", self.job)))?);
        }
        for text in &self.constraint_add {
            flags.extend(values::constraint(text)?);
        }
        Ok(flags)
    }

    /// Returns the flags that remove ports. Swarm names the container's port, and `job upgrade` names the server's.
    fn removed_ports(&self, ports: &[PublishedPort]) -> Result<Vec<String>> {
        let mut flags = Vec::new();
        for text in &self.publish_rm {
            let PortsArg(removed) = values::short_port(text)?.parse::<PortsArg>()?;
            let before = flags.len();
            for target in (0..removed.count).map(|offset| removed.container + offset) {
                let found = ports.iter().filter_map(|port| port.for_container_port(target, removed.protocol));
                flags.extend(found.map(|port| format!("--publish-rm={}/{}", port.host, port.protocol.as_str())));
            }
            if flags.len() == before {
                return Err(Error::not_found(format!("job {} does not publish the container port {text}", self.job)));
            }
        }
        Ok(flags)
    }

    fn new_command(&self) -> Result<Vec<String>> {
        let Some(text) = &self.args else { return Ok(Vec::new()) };
        let mut words = shlex::split(text).ok_or_else(|| Error::usage("--args has a quote that is not closed"))?;
        let first = if words.is_empty() { flag("reset", "command") } else { "--".to_owned() };
        words.insert(0, first);
        Ok(words)
    }
}
