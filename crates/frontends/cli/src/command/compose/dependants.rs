//! Restarts the services that have `depends_on.restart`, after `up` has replaced their dependency.

use super::{Session, deployed::Deployed, load::Loaded, state};
use api::{
    Name, Result,
    stack::{PowerAction, StackPowerRequest},
};

/// The services of a change that ask for a restart, and their stack before that change.
pub struct Dependants {
    /// Each dependant's job, with the job of its dependency.
    pairs: Vec<(Name, Name)>,
    before: Deployed,
}

impl Dependants {
    /// Returns the dependants among the jobs that are about to be applied, or `None` if there are none.
    pub async fn find(session: &Session, loaded: &Loaded) -> Result<Option<Self>> {
        let job_of = |service: &str| loaded.translation.jobs.iter().find(|job| job.runs(service)).map(|job| job.name.clone());
        let mut pairs = Vec::new();
        for (name, service) in &loaded.project.model.services {
            let dependencies = service.depends_on.iter().filter(|(_, own)| own.restart);
            pairs.extend(dependencies.filter_map(|(dependency, _)| job_of(name).zip(job_of(dependency))));
        }
        if pairs.is_empty() || session.dry_run {
            return Ok(None);
        }
        Ok(Some(Self { pairs, before: Deployed::fetch(&session.client, loaded.name()).await? }))
    }

    /// Restarts the dependants that have kept running while a dependency was replaced.
    pub async fn restart(self, session: &Session) -> Result<()> {
        let Self { pairs, before } = self;
        let after = Deployed::fetch(&session.client, &before.name).await?;
        let is_replaced =
            |name: &Name| before.job(name).zip(after.job(name)).is_some_and(|(old, new)| old.spec.revision != new.spec.revision);
        let was_running = |name: &Name| before.job(name).is_some_and(|job| !job.spec.is_idle() && !state::has_ended(job));
        let due = pairs.into_iter().filter(|(own, dependency)| is_replaced(dependency) && !is_replaced(own) && was_running(own));
        let jobs = Vec::from_iter(due.map(|(own, _)| own).collect::<std::collections::BTreeSet<_>>());
        if !jobs.is_empty() {
            state::perform(session, &before.name, StackPowerRequest { action: PowerAction::Restart, jobs, grace: None }).await?;
        }
        Ok(())
    }
}
