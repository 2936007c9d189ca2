//! Streams to an instance that is known by its id, for APIs that translate an agent's answers instead of forwarding them.

use super::{Destination, Instances, check_reachable};
use admit::{Actor, Verb};
use api::{
    Error, InstanceId, Result, Target, Timestamp, path,
    plan::{Owner, Placement, WorkloadId},
    report::Phase,
    spec::PodTemplate,
    stream::{AttachRequest, CALLER_HEADER, ExecRequest, LogLine, LogQuery},
};
use serde::Serialize;
use wire::{Upgraded, client::Lines};

/// Checks that the caller may run this command in an instance that it may enter.
pub fn authorise_command(actor: &Actor, command: &ExecRequest) -> Result<()> {
    if command.privileged { actor.may(Verb::Root).map_err(|error| error.hint("leave out --privileged")) } else { Ok(()) }
}

/// One instance of a container or job.
#[derive(Clone)]
pub struct Instance {
    instances: Instances,
    target: Target,
    placement: Placement,
    /// The instance's place on its agent. Its path ends with a slash, to which an action is appended.
    destination: Destination,
    /// The name under which the agent counts the caller's streams.
    caller: String,
}

impl Instances {
    /// Finds a workload's instance by its id, because an old and a new one share a slot during an upgrade.
    pub fn instance(&self, workload: &WorkloadId, id: InstanceId, caller: String) -> Result<Instance> {
        let (state, name) = (self.cluster.state(), workload.name());
        let found = state.placements_named(name).find(|(_, placement)| placement.id == id);
        let (owner, placement) = found.ok_or_else(|| Error::not_found(format!("{name} has no instance with the id {id}")))?;
        let target = Target { server: None, name: name.clone(), slot: matches!(owner, Owner::Job(_)).then_some(placement.slot) };
        let server = check_reachable(&state, &target, &placement.server)?;
        let destination =
            Destination { template: super::running_template(&state, owner, placement), ..Destination::new(server, id, "") };
        Ok(Instance { instances: self.clone(), target, placement: placement.clone(), destination, caller })
    }
}

/// When the last two runs of a container began.
#[derive(Clone, Copy)]
struct Runs {
    latest: Option<api::Timestamp>,
    previous: Option<api::Timestamp>,
    /// Whether the latest run has ended, and the next one has not begun.
    is_down: bool,
}

impl Runs {
    /// Returns `None` if the container has not been restarted, and is not about to be.
    fn after_restart(report: &api::report::InstanceReport, container: Option<&api::Name>) -> Option<Self> {
        let whole = Self { latest: report.started, previous: report.previous_start, is_down: report.phase == Phase::BackOff };
        let Some(own) = container.and_then(|name| report.containers.get(name)).filter(|own| own.restarts.is_some()) else {
            return (report.restarts > 0 || whole.is_down).then_some(whole);
        };
        let previous = own.last_exit.as_ref().map(|exit| exit.started).filter(|at| *at < own.started).max(whole.previous);
        let runs = Self { latest: Some(own.started), previous, is_down: own.restarting || whole.is_down };
        (own.restarts > Some(0) || runs.is_down).then_some(runs)
    }
}

impl Instance {
    /// Returns the template that the instance runs, if it is known.
    pub fn template(&self) -> Option<&PodTemplate> {
        self.destination.template.as_deref()
    }

    /// Checks that the caller may enter the instance, and that it is neither stopped nor frozen.
    pub fn enter(&self, actor: &Actor) -> Result<Entry> {
        actor.may(Verb::Exec)?;
        self.instances.authorise_entry(actor, &self.target, &self.destination)?;
        self.instances.locate_running(&self.target, "")?;
        Ok(Entry { instance: self.clone(), actor: actor.clone() })
    }

    /// Opens the log of a container's latest run, or with `previous` of the last run that ended. If the instance never restarted,
    /// that is the log of the instance that it replaced.
    pub async fn log(&self, actor: &Actor, query: LogQuery) -> Result<Log> {
        self.instances.authorise_logs(actor, &self.target)?;
        let own = Destination::new(&self.placement.server, self.placement.id, "logs");
        let state = self.instances.cluster.state();
        let report = state.report_of(&self.placement);
        let restarted = report.and_then(|report| Runs::after_restart(report, query.container.as_ref()));
        if !query.previous {
            let since = query.since.max(restarted.and_then(|runs| runs.latest));
            return self.open_log(&own, &LogQuery { since, ..query }).await;
        }
        let query = LogQuery { follow: false, ..query };
        let (start, until) = match restarted {
            Some(runs) if runs.is_down => (runs.latest, None),
            Some(runs) => (runs.previous, runs.latest),
            None if self.target.slot.is_none() => return Err(Error::not_found(format!("{} has not restarted", self.target))),
            None => return self.open_log(&self.instances.locate_logs(&self.target, &query).await?, &query).await,
        };
        let (whole, mut skip) = (LogQuery { tail: None, since: query.since.max(start), ..query.clone() }, 0_usize);
        // The agent would count the tail from the end of the current run.
        if let Some(tail) = query.tail {
            let mut log = Log { until, ..self.open_log(&own, &whole).await? };
            while log.next_line().await.transpose()?.is_some() {
                skip += 1;
            }
            skip = skip.saturating_sub(tail);
        }
        Ok(Log { until, skip, ..self.open_log(&own, &whole).await? })
    }

    async fn open_log(&self, destination: &Destination, query: &LogQuery) -> Result<Log> {
        let (agent, path) = (self.instances.agent(destination)?, log_path(destination, query));
        let lines = agent.get_lines_with::<LogLine>(&path, &[(CALLER_HEADER, self.caller.clone())]).await;
        Ok(Log {
            lines: lines.map_err(|error| self.instances.explain_failure(&destination.server, error))?,
            until: None,
            skip: 0,
        })
    }
}

fn log_path(destination: &Destination, query: &LogQuery) -> String {
    let mut parameters = vec![format!("follow={}", query.follow)];
    parameters.extend(query.since.map(|since| format!("since={}", since.0)));
    parameters.extend(query.tail.map(|tail| format!("tail={tail}")));
    parameters.extend(query.container.as_ref().map(|name| format!("container={name}")));
    parameters.extend(query.grep.as_ref().map(|text| format!("grep={}", path::segment(text))));
    format!("{}?{}", destination.path, parameters.join("&"))
}

/// The lines of a container's log.
pub struct Log {
    lines: Lines<LogLine>,
    /// The time from which lines are left out.
    until: Option<Timestamp>,
    /// The number of lines that remain to be skipped.
    skip: usize,
}

impl Log {
    /// Returns the next line, or `None` at the end. Cancel safe.
    pub async fn next_line(&mut self) -> Option<Result<LogLine>> {
        loop {
            match self.lines.next().await? {
                Ok(line) if self.until.is_some_and(|until| line.at >= until) => return None,
                Ok(_) if self.skip > 0 => self.skip -= 1,
                other => return Some(other),
            }
        }
    }
}

/// An instance that the caller may enter.
#[derive(Clone)]
pub struct Entry {
    instance: Instance,
    actor: Actor,
}

impl Entry {
    /// Starts a command, and returns its stream of frames.
    pub async fn exec(&self, request: &ExecRequest) -> Result<Upgraded> {
        authorise_command(&self.actor, request)?;
        self.open("exec", request).await
    }

    /// Returns the stream of frames of a container's console.
    pub async fn attach(&self, request: &AttachRequest) -> Result<Upgraded> {
        self.open("attach", request).await
    }

    /// Opens a TCP connection to a port on the instance's loopback address.
    pub async fn connect(&self, port: u16) -> Result<Upgraded> {
        self.open(&format!("connect?port={port}"), &()).await
    }

    /// Opens a TCP connection to a port on the address at which other instances reach this one.
    pub async fn connect_to_address(&self, port: u16) -> Result<Upgraded> {
        self.open(&format!("connect?port={port}&own_address=true"), &()).await
    }

    async fn open<B: Serialize + Sync>(&self, action: &str, body: &B) -> Result<Upgraded> {
        let Instance { instances, destination, caller, .. } = &self.instance;
        let (agent, path) = (instances.agent(destination)?, format!("{}{action}", destination.path));
        agent
            .upgrade_for(Some(caller.as_str()), &path, body)
            .await
            .map_err(|error| instances.explain_failure(&destination.server, error))
    }
}
