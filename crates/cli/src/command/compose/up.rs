//! `roost compose up`: applies a project, or some of its services, as a stack.

use super::{
    OWN_GRACE, Session,
    deployed::{self, Deployed},
    disk::Disk,
    load::{self, Loaded},
    note_ignored,
    prepare::{self, BuildPolicy, Preparation},
    refuse,
};
use crate::{
    command::{
        job::{self, StateVerb},
        logs::{self, JobLogOptions},
    },
    output::message,
    stack_client,
};
use api::{
    Error, Name, Result, Span,
    object::{ObjectKind, ObjectRef},
    resource::Kind,
    view::{JobView, PullPolicy},
};
use clap::Args;
use compose::translate::{Job, Translation, references, services_of};
use std::collections::BTreeSet;

/// Create or update the services of a project, and wait until they are healthy
///
/// If a service fails, the whole project returns to its previous revision, and the exit code is 7. Without -d, the command then
/// follows the logs; Ctrl-C stops that, and leaves the services running.
///
/// Example: roost compose up -d --build
#[derive(Args)]
pub struct UpArgs {
    /// Apply only these services and their dependencies
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
    /// Return once the services are healthy, instead of following their logs
    #[arg(short, long)]
    detach: bool,
    /// Same as --detach, which always waits
    #[arg(long)]
    wait: bool,
    /// Maximum time to wait; the change continues after it
    #[arg(long, value_name = "DURATION")]
    wait_timeout: Option<Span>,
    #[command(flatten)]
    images: ImageArgs,
    /// Do not apply the dependencies of the named services
    #[arg(long)]
    no_deps: bool,
    /// Remove the services that the files no longer have
    #[arg(long)]
    remove_orphans: bool,
    /// Set the number of instances of a service; can be repeated
    #[arg(long, value_name = "SERVICE=COUNT", value_parser = parse_scale)]
    scale: Vec<(String, u32)>,
    /// Replace the instances even if their settings have not changed
    #[arg(long, conflicts_with_all = ["no_recreate", "no_start"])]
    force_recreate: bool,
    /// Leave the services that exist as they are
    #[arg(long, conflicts_with = "scale")]
    no_recreate: bool,
    /// Create the services without starting them
    #[arg(long)]
    no_start: bool,
    /// Do not follow the log of this service; can be repeated
    #[arg(long, value_name = "SERVICE")]
    no_attach: Vec<String>,
    /// Do not start each line of the logs with the service's name
    #[arg(long)]
    no_log_prefix: bool,
    /// Show the time of each line of the logs
    #[arg(long)]
    timestamps: bool,
    #[command(flatten)]
    other: OtherArgs,
}

// The flags that decide which images are built and pulled.
#[derive(Args)]
pub struct ImageArgs {
    /// Build the images even if the cluster has them
    #[arg(long, conflicts_with = "no_build")]
    build: bool,
    /// Build no image, even if it is missing
    #[arg(long)]
    no_build: bool,
    /// When to pull images
    #[arg(long, value_name = "WHEN", default_value = "policy", value_parser = ["policy", "always", "missing", "never"])]
    pull: String,
    /// Hide the progress of builds
    #[arg(long)]
    quiet_build: bool,
}

// Docker's flags that have no effect or are refused.
#[derive(Args)]
struct OtherArgs {
    #[arg(short, long, hide = true)]
    timeout: Option<String>,
    #[arg(long, hide = true)]
    quiet_pull: bool,
    #[arg(long, hide = true)]
    no_color: bool,
    #[arg(short, long, hide = true)]
    yes: bool,
    #[arg(long, hide = true, alias = "abort-on-container-failure")]
    abort_on_container_exit: bool,
    #[arg(long, hide = true)]
    exit_code_from: Option<String>,
    #[arg(short = 'V', long, hide = true)]
    renew_anon_volumes: bool,
    #[arg(short, long, hide = true)]
    watch: bool,
}

impl OtherArgs {
    fn check(&self) -> Result<()> {
        const USE_RUN: &str = "to run a service to its end and get its exit code, use: roost compose run <service>";
        refuse(&[
            (self.abort_on_container_exit, "--abort-on-container-exit", USE_RUN),
            (self.exit_code_from.is_some(), "--exit-code-from", USE_RUN),
            (self.renew_anon_volumes, "--renew-anon-volumes", "to delete all data, use: roost compose down --volumes"),
            (self.watch, "--watch", "Roost does not watch files"),
        ])?;
        note_ignored(&[
            (self.timeout.is_some(), "--timeout", OWN_GRACE),
            (self.quiet_pull, "--quiet-pull", "pulls are a step of the change, and are shown in its progress"),
            (self.no_color, "--no-color", "set NO_COLOR instead"),
            (self.yes, "--yes", "this command asks no questions"),
        ]);
        Ok(())
    }
}

fn parse_scale(text: &str) -> std::result::Result<(String, u32), &'static str> {
    let (service, count) = text.split_once('=').ok_or("write it as web=3")?;
    Ok((service.to_owned(), count.parse().map_err(|_| "the count must be a whole number, as in web=3")?))
}

/// What a command needs of a project.
#[derive(Clone, Copy)]
pub struct Selection<'a> {
    /// The named services, or none for all.
    pub services: &'a [String],
    pub with_dependencies: bool,
    /// Whether the command depends on the present state of the jobs that it applies.
    pub reads_jobs: bool,
}

/// The part of a project that is applied, and what the cluster has of it.
pub struct Change {
    pub loaded: Loaded,
    pub deployed: Deployed,
    /// Whether only some services are applied.
    is_partial: bool,
}

impl Change {
    /// Loads a project, and reduces it to the named services if there are any.
    pub async fn load(session: &Session, Selection { services, with_dependencies, reads_jobs }: Selection<'_>) -> Result<Self> {
        let options = compose::Options { services: services.to_vec(), ..session.options.clone() };
        let mut loaded = load::translated(options, &Disk::default())?;
        if loaded.translation.jobs.is_empty() {
            return Err(
                Error::usage("the project has no enabled service").hint("name a service, or activate a profile with --profile")
            );
        }
        let listed: BTreeSet<&str> = loaded.translation.jobs.iter().map(|job| job.name.as_str()).collect();
        let is_needed = |job: &str| reads_jobs || !services.is_empty() || !listed.contains(job);
        let deployed = Deployed::fetch_if(&session.client, loaded.name(), is_needed).await?;
        if !services.is_empty() {
            let selected = loaded.translation.jobs_of(services, with_dependencies);
            loaded.translation.retain(&selected);
            let is_there = |name: &Name| selected.contains(name) || deployed.job(name).is_some_and(|job| !job.spec.stopped);
            for job in &mut loaded.translation.jobs {
                job.definition.template.after.retain(|after| is_there(&after.name));
            }
        }
        Ok(Self { loaded, deployed, is_partial: !services.is_empty() })
    }

    /// Leaves the jobs for which `is_left` holds as they are in the cluster.
    pub fn leave(&mut self, is_left: impl Fn(&JobView) -> bool) {
        let names = self.loaded.translation.jobs.iter().map(|job| job.name.clone());
        let rest: BTreeSet<Name> = names.filter(|name| self.deployed.job(name).is_none_or(|job| !is_left(job))).collect();
        self.loaded.translation.retain(&rest);
        self.is_partial = true;
    }

    /// Returns the objects of the stack that are not applied but stay: the jobs of other services, and what those use.
    fn kept(&self, remove_orphans: bool) -> Vec<ObjectRef> {
        let Loaded { project, translation } = &self.loaded;
        let applied: BTreeSet<&str> = translation.jobs.iter().flat_map(|job| services_of(&job.definition.template)).collect();
        let mut kept = BTreeSet::new();
        for job in self.deployed.jobs.iter().filter(|job| translation.jobs.iter().all(|own| own.name != job.spec.name)) {
            let service = deployed::services(job)[0];
            let is_orphan = !project.model.services.contains_key(service) && !project.disabled_services.contains_key(service);
            if applied.contains(service) || is_orphan && remove_orphans {
                continue;
            }
            if is_orphan {
                message::note(&format!(
                    "warning: the files no longer have the service {service}; remove it with --remove-orphans"
                ));
            }
            let own = [deployed::reference(job), ObjectRef::new(Kind::Autoscaler, &job.spec.name)];
            kept.extend(references(&job.spec.template).chain(own));
        }
        let is_managed =
            |object: &&ObjectRef| matches!(object.kind, ObjectKind::Site | ObjectKind::Other(Kind::Webserver | Kind::Backup));
        kept.extend(self.deployed.objects.iter().filter(|_| self.is_partial).filter(is_managed).cloned());
        translation.resources.iter().for_each(|object| _ = kept.remove(&object.reference()));
        kept.into_iter().filter(|object| self.deployed.objects.contains(object)).collect()
    }

    /// Applies the change and waits for it. Returns the exit code.
    pub async fn apply(&self, session: &Session, images: &ImageArgs, remove_orphans: bool, timeout: Option<Span>) -> Result<u8> {
        let build = match (images.build, images.no_build) {
            (true, _) => BuildPolicy::Always,
            (_, true) => BuildPolicy::Never,
            _ => BuildPolicy::Missing,
        };
        let pull = match images.pull.as_str() {
            "always" => PullPolicy::Always,
            "never" => PullPolicy::Never,
            _ => PullPolicy::Missing,
        };
        let options = stack_client::Options { dry_run: session.dry_run, yes: true, timeout, pull, ..Default::default() };
        let how = Preparation { build, quiet: images.quiet_build, keep: self.kept(remove_orphans) };
        prepare::apply(&session.client, &self.loaded, how, &options).await
    }
}

pub async fn run(session: &Session, args: UpArgs) -> Result<u8> {
    args.other.check()?;
    let reads_jobs = args.no_start || args.no_recreate || args.force_recreate;
    let selection = Selection { services: &args.services, with_dependencies: !args.no_deps, reads_jobs };
    let mut change = Change::load(session, selection).await?;
    for (service, count) in &args.scale {
        scale(&mut change.loaded.translation, service, *count)?;
    }
    let jobs = &mut change.loaded.translation.jobs;
    for job in jobs.iter_mut().filter(|_| args.no_start) {
        job.definition.stopped = change.deployed.job(&job.name).is_none_or(|own| own.spec.stopped);
    }
    let selected = jobs.clone();
    if args.no_recreate {
        change.leave(|job| !job.spec.stopped);
    }
    let code = change.apply(session, &args.images, args.remove_orphans, args.wait_timeout).await?;
    if args.force_recreate && (code == 0 || session.dry_run) {
        let restarted = recreate(session, &change.deployed, &selected, &args.services).await?;
        if session.dry_run && restarted {
            return Ok(stack_client::WOULD_CHANGE);
        }
    }
    if code != 0 || session.dry_run || args.detach || args.wait || args.no_start {
        return Ok(code);
    }
    follow(session, &selected, &args).await.map(|()| 0)
}

/// Sets the number of instances of a service, unless its scaling rule does.
fn scale(translation: &mut Translation, service: &str, count: u32) -> Result<()> {
    let missing = || Error::not_found(format!("--scale names {service}, which is not among the services to apply"));
    let job = translation.jobs.iter_mut().find(|job| job.runs(service)).ok_or_else(missing)?;
    let rule = ObjectRef::new(Kind::Autoscaler, &job.name);
    if translation.resources.iter().any(|object| object.reference() == rule) {
        return Err(Error::conflict(format!("--scale names {service}, whose scaling rule sets its number of instances"))
            .hint("change min and max under x-roost.scale"));
    }
    job.definition.count = Some(count);
    Ok(())
}

/// Restarts the jobs that the change has left as they were. Named services are restarted without their dependencies. Returns
/// whether there were any.
async fn recreate(session: &Session, before: &Deployed, selected: &[Job], named: &[String]) -> Result<bool> {
    let after = Deployed::fetch(&session.client, &before.name).await?;
    let is_same = |name: &Name| {
        let both = before.job(name).zip(after.job(name));
        both.is_some_and(|(old, new)| old.spec.revision == new.spec.revision && !old.spec.is_idle())
    };
    let wanted = selected.iter().filter(|job| named.is_empty() || named.iter().any(|service| job.runs(service)));
    let names: Vec<Name> = wanted.map(|job| job.name.clone()).filter(is_same).collect();
    if session.dry_run {
        crate::output::print(&names.iter().map(|name| format!("restart job {name}\n")).collect::<Vec<_>>().concat())?;
    } else if !names.is_empty() {
        job::change_state(&session.client, &names, StateVerb::Restart).await?;
    }
    Ok(!names.is_empty())
}

async fn follow(session: &Session, selected: &[Job], args: &UpArgs) -> Result<()> {
    let is_named = |job: &&Job| args.services.is_empty() || args.services.iter().any(|service| job.runs(service));
    let shown = selected.iter().filter(is_named).filter(|job| args.no_attach.iter().all(|service| !job.runs(service)));
    let labelled = |job: &Job| Some((services_of(&job.definition.template).next()?.to_owned(), job.name.clone()));
    let jobs: Vec<(String, Name)> = shown.filter_map(labelled).collect();
    if jobs.is_empty() {
        return Ok(());
    }
    message::note("following the logs; Ctrl-C leaves the services running");
    let options = JobLogOptions { follow: true, timestamps: args.timestamps, prefix: !args.no_log_prefix, ..Default::default() };
    logs::print_jobs(&session.client, &jobs, &options).await
}
