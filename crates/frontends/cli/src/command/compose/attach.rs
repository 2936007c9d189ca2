//! Waits for services to exit: `roost compose wait`, and `up` without `-d`.

use super::{
    Session,
    deployed::{self, Deployed},
    down, load, state,
};
use crate::{
    client::{change::print_planned_action, operation::Outage},
    command::{
        job::brief_path,
        logs::{self, JobLogOptions},
    },
    launch::signal_exit_code,
    output::{self, message},
    terminal::interrupt::Interrupt,
};
use api::{
    Error, Kind, Name, Result, Span, Timestamp,
    plan::Wanted,
    view::{ContainerView, InstanceState, JobView},
};
use clap::Args;
use compose::translate::Job;
use nix::libc::{SIGHUP, SIGINT};
use std::{collections::BTreeSet, time::Duration};
use wire::client::Client;

/// The shortest and the longest pause between two questions to the manager.
const PAUSE: (Duration, Duration) = (Duration::from_millis(20), Duration::from_millis(500));

// The flags of an `up` that follows the logs.
#[derive(Args)]
pub struct AttachArgs {
    /// Stop the services as soon as one exits, and return its exit code
    #[arg(long, conflicts_with_all = ["detach", "wait", "no_start", "abort_on_container_failure"])]
    abort_on_container_exit: bool,
    /// Stop the services as soon as one exits with an error, and return its exit code
    #[arg(long, conflicts_with_all = ["detach", "wait", "no_start"])]
    abort_on_container_failure: bool,
    /// Return the exit code of this service; by default this implies --abort-on-container-exit
    #[arg(long, value_name = "SERVICE", conflicts_with_all = ["detach", "wait", "no_start"])]
    exit_code_from: Option<String>,
    /// Follow only the log of this service; can be repeated
    #[arg(long, value_name = "SERVICE")]
    attach: Vec<String>,
    /// Also follow the logs of the named services' dependencies
    #[arg(long, conflicts_with = "attach")]
    attach_dependencies: bool,
    /// Do not follow the log of this service; can be repeated
    #[arg(long, value_name = "SERVICE")]
    no_attach: Vec<String>,
    /// Do not start each line of the logs with the service's name
    #[arg(long)]
    no_log_prefix: bool,
    /// Show the time of each line of the logs
    #[arg(long)]
    timestamps: bool,
    /// Time between the stop signal and the kill after Ctrl-C or an abort (default: each service's stop_grace_period)
    #[arg(short, long, value_name = "DURATION")]
    timeout: Option<Span>,
}

/// Returns the exit code of a job whose program has exited since it was as in `before`. Among replicas, an error counts first.
fn exit_code(job: &JobView, before: Option<&JobView>) -> Option<u8> {
    let has_restarted = |one: &ContainerView| {
        before
            .iter()
            .flat_map(|old| &old.instances)
            .any(|old| old.id == one.id && old.pid.is_some() && old.restarts < one.restarts)
    };
    let of_instance = |one: &ContainerView| match one.state {
        InstanceState::Exited | InstanceState::BackOff | InstanceState::Failed => Some(one.exit_code.unwrap_or(1)),
        _ => one.exit_code.filter(|_| has_restarted(one)),
    };
    let code = if job.spec.is_task() {
        let task = job.task_status.as_ref().filter(|task| task.ended.is_some())?;
        task.exit_code.unwrap_or(task.failure.is_some().into())
    } else {
        let codes = job.instances.iter().filter(|one| one.wanted == Some(Wanted::Run)).filter_map(of_instance);
        codes.chain((job.completed > 0).then_some(0)).max()?
    };
    Some(u8::try_from(code).unwrap_or(1))
}

/// Whether nothing of a job runs, or will run by itself.
fn is_over(job: &JobView) -> bool {
    state::has_ended(job) || job.instances.is_empty() && (job.stuck || job.spec.count == 0 && !job.asleep)
}

/// Reads jobs until `judge` returns a value. Deleted jobs are left out, and a restart of the manager is waited for.
async fn watch<T>(client: &Client, names: &[Name], mut judge: impl FnMut(&[JobView]) -> Option<T>) -> Result<T> {
    let (began, mut outage) = (base::env::timer(), Outage::default());
    'round: loop {
        let mut jobs = Vec::new();
        for name in names {
            match client.get::<JobView>(&brief_path(name)).await {
                Ok(job) => jobs.push(job),
                Err(error) if error.kind == Kind::NotFound => {}
                Err(error) => {
                    outage.pause_or_fail(error).await?;
                    continue 'round;
                }
            }
        }
        outage.end();
        if let Some(result) = judge(&jobs) {
            return Ok(result);
        }
        tokio::time::sleep((began.elapsed() / 16).clamp(PAUSE.0, PAUSE.1)).await;
    }
}

/// An `up` that stays with its services.
pub struct Attachment<'a> {
    session: &'a Session,
    args: &'a AttachArgs,
    began: Timestamp,
    /// The jobs whose exits count, and that are stopped at the end. As in Docker, dependencies of named services are not among them.
    watched: Vec<Name>,
    shown: Vec<Name>,
    /// The job of `--exit-code-from`.
    deciding: Option<Name>,
}

impl<'a> Attachment<'a> {
    /// Checks the flags against the jobs that are about to be applied.
    pub fn new(session: &'a Session, args: &'a AttachArgs, jobs: &[Job], named: &[String]) -> Result<Self> {
        let mut mentioned = args.exit_code_from.iter().chain(&args.attach);
        if let Some(service) = mentioned.find(|service| jobs.iter().all(|job| !job.runs(service))) {
            return Err(Error::not_found(format!("{service} is not among the services to apply")));
        }
        let is_among = |job: &Job, services: &[String]| services.iter().any(|service| job.runs(service));
        let is_deciding = |job: &Job| is_among(job, args.exit_code_from.as_slice());
        let is_watched = |job: &Job| named.is_empty() || is_among(job, named) || is_deciding(job);
        let is_shown = |job: &Job| {
            let is_asked =
                if args.attach.is_empty() { args.attach_dependencies || is_watched(job) } else { is_among(job, &args.attach) };
            is_asked && !is_among(job, &args.no_attach)
        };
        let select =
            |test: &dyn Fn(&Job) -> bool| jobs.iter().filter(|job| test(job)).map(|job| job.name.clone()).collect::<Vec<_>>();
        let (watched, shown, deciding) = (select(&is_watched), select(&is_shown), select(&is_deciding).pop());
        Ok(Self { session, args, began: Timestamp(base::env::now_millis()), watched, shown, deciding })
    }

    fn aborts(&self) -> bool {
        self.args.abort_on_container_exit || self.args.abort_on_container_failure || self.deciding.is_some()
    }

    /// Whether an exit ends the command. The success of a task does not, because other services start only then.
    fn is_ended_by(&self, job: &JobView, code: u8) -> bool {
        let is_expected = job.spec.is_task() && self.deciding.as_ref() != Some(&job.spec.name);
        self.aborts() && (code != 0 || !self.args.abort_on_container_failure && !is_expected)
    }

    /// Follows the services after a change with this outcome, and returns the exit code. `before` is the stack before the change.
    pub async fn follow(&self, before: &Deployed, applied: Result<u8>) -> Result<u8> {
        let failure = match applied {
            Ok(0) => None,
            Err(error) if error.kind == Kind::Failed && self.aborts() => Some(error),
            other => return other,
        };
        let (client, mut interrupt) = (&self.session.client, Interrupt::listen()?);
        let stack = Deployed::fetch(client, &before.name).await?;
        let starts = |stack: &Deployed| -> BTreeSet<Timestamp> {
            let jobs = self.watched.iter().filter_map(|name| stack.job(name));
            jobs.flat_map(|job| &job.instances).filter_map(|one| one.started).collect()
        };
        let first_start = starts(&stack).difference(&starts(before)).next().copied();
        if let Some(error) = failure.as_ref().filter(|_| first_start.is_none()) {
            return Err(error.clone());
        }
        // This machine's clock may be ahead of the servers'.
        let since = Some(first_start.map_or(self.began, |start| start.min(self.began)));
        let options =
            JobLogOptions { since, timestamps: self.args.timestamps, prefix: !self.args.no_log_prefix, ..Default::default() };
        let labelled = |name: &Name| Some((deployed::services(stack.job(name)?)[0].to_owned(), name.clone()));
        let shown: Vec<_> = self.shown.iter().filter_map(labelled).collect();
        let work = async {
            match failure {
                Some(error) => self.stop(&stack.name, &mut interrupt).await.and(Err(error)),
                None => self.until_end(&stack, &mut interrupt).await,
            }
        };
        logs::print_during(client, &shown, options, work).await
    }

    async fn until_end(&self, stack: &Deployed, interrupt: &mut Interrupt) -> Result<u8> {
        message::note("following the logs; Ctrl-C stops the services");
        let mut announced = BTreeSet::new();
        // The result lists the exits that end the command. It is empty if everything has ended without one.
        let judge = |jobs: &[JobView]| {
            let mut causes = Vec::new();
            for (job, code) in jobs.iter().filter_map(|job| Some((job, exit_code(job, stack.job(&job.spec.name))?))) {
                if announced.insert((job.spec.name.clone(), code)) {
                    message::note(&format!("{} exited with code {code}", deployed::services(job)[0]));
                }
                causes.extend(self.is_ended_by(job, code).then(|| (job.spec.name.clone(), code)));
            }
            (!causes.is_empty() || jobs.iter().all(is_over)).then_some(causes)
        };
        let causes = tokio::select! {
            causes = watch(&self.session.client, &self.watched, judge) => causes?,
            signal = interrupt.next() => return match signal {
                // A lost terminal must not stop the services.
                SIGHUP => Ok(signal_exit_code(signal)),
                _ => self.stop(&stack.name, interrupt).await.map(|()| signal_exit_code(SIGINT)),
            },
        };
        if !causes.is_empty() {
            self.stop(&stack.name, interrupt).await?;
        }
        let counted = causes.iter().filter(|(name, _)| self.deciding.as_ref().is_none_or(|deciding| deciding == name));
        match (counted.map(|(_, code)| *code).max(), &self.deciding) {
            (None, Some(name)) => exit_code(&self.session.client.get::<JobView>(&brief_path(name)).await?, None)
                .ok_or_else(|| Error::failed(format!("{name} has no exit code, because it has not run"))),
            (code, _) => Ok(code.unwrap_or(0)),
        }
    }

    /// Stops the services. A further signal kills them, and the next one ends the wait.
    async fn stop(&self, stack: &Name, interrupt: &mut Interrupt) -> Result<()> {
        let existing = Deployed::fetch_if(&self.session.client, stack, false).await?.job_names();
        let jobs: Vec<Name> = existing.into_iter().filter(|name| self.watched.contains(name)).collect();
        for grace in [self.args.timeout, Some(Span(0))] {
            tokio::select! {
                stopped = state::stop_jobs(self.session, stack, jobs.clone(), grace) => return stopped.map(drop),
                () = interrupt.wait() => {}
            }
        }
        Err(Error::new(Kind::Interrupted, "no longer waiting for the services to stop"))
    }
}

/// Wait until services have exited, and return the highest of their exit codes
///
/// Example: roost compose wait tests
#[derive(Args)]
pub struct WaitArgs {
    /// The services
    #[arg(value_name = "SERVICE", required = true)]
    services: Vec<String>,
    /// Then take the project down
    #[arg(long)]
    down_project: bool,
}

pub async fn wait(session: &Session, args: WaitArgs) -> Result<u8> {
    let stack = Deployed::fetch(&session.client, &load::identify(session).await?.0).await?;
    let (jobs, mut highest) = (stack.select(&args.services)?, 0);
    if session.dry_run {
        return if args.down_project { print_planned_action(&format!("take {} down", stack.name)) } else { Ok(0) };
    }
    for before in jobs {
        let is_unchanged = |one: &ContainerView| {
            one.pid.is_some() && before.instances.iter().any(|old| old.id == one.id && old.restarts == one.restarts)
        };
        let judge = |found: &[JobView]| {
            let Some(job) = found.first() else { return Some(None) };
            let code = exit_code(job, Some(before));
            (is_over(job) || code.is_some() && !job.instances.iter().any(is_unchanged)).then_some(code)
        };
        let (service, code) =
            (deployed::services(before)[0], watch(&session.client, std::slice::from_ref(&before.spec.name), judge).await?);
        let code = code.ok_or_else(|| Error::not_found(format!("{service} has no exit code: it has not run, or was removed")))?;
        output::print(&format!("{service} exited with code {code}\n"))?;
        highest = highest.max(code);
    }
    if args.down_project {
        down::run(session, down::DownArgs::default()).await?;
    }
    Ok(highest)
}
