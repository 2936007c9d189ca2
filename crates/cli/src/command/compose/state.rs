//! `roost compose restart`, `stop` and `start`.

use super::{
    OWN_GRACE, Session,
    deployed::{self, Deployed},
    load, note_ignored,
};
use crate::{
    client::change::print_planned_action,
    command::job::{self, StateVerb},
    output::message,
};
use api::{Error, Name, Result, view::JobView};
use clap::Args;

#[derive(Args)]
pub struct StateArgs {
    /// The services (default: all)
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
    #[arg(short, long, hide = true)]
    timeout: Option<String>,
    #[arg(long, hide = true)]
    no_deps: bool,
}

pub async fn change(session: &Session, args: StateArgs, verb: StateVerb) -> Result<u8> {
    note_ignored(&[
        (args.timeout.is_some(), "--timeout", OWN_GRACE),
        (args.no_deps, "--no-deps", "only the named services are affected"),
    ]);
    let (name, project) = load::identify(&session.options)?;
    let stack = Deployed::fetch(&session.client, &name).await?;
    if !stack.exists {
        return Err(Error::not_found(format!("the project {name} has no services in this cluster"))
            .hint("create them: roost compose up -d"));
    }
    let is_disabled =
        |job: &JobView| project.as_ref().is_some_and(|own| own.disabled_services.contains_key(deployed::services(job)[0]));
    let (word, is_affected): (&str, &dyn Fn(&JobView) -> bool) = match verb {
        StateVerb::Stop => ("stop", &|job| !job.spec.stopped),
        StateVerb::Start => ("start", &|job| job.spec.stopped && (!args.services.is_empty() || !is_disabled(job))),
        StateVerb::Restart => ("restart", &|job| !args.services.is_empty() || !job.spec.is_idle()),
    };
    let jobs: Vec<Name> =
        stack.select(&args.services)?.into_iter().filter(|job| is_affected(job)).map(|job| job.spec.name.clone()).collect();
    if jobs.is_empty() {
        message::note(&format!("there is no service to {word}"));
        return Ok(0);
    }
    if session.dry_run {
        return print_planned_action(&jobs.iter().map(|job| format!("{word} job {job}")).collect::<Vec<_>>().join("\n"));
    }
    job::change_state(&session.client, &jobs, verb).await.map(|()| 0)
}
