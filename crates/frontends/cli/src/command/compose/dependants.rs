//! The services that have `depends_on.restart`. The manager restarts them after `up` has replaced their dependency.

use super::{load::Loaded, settle};
use crate::{client::operation, output::message};
use api::{
    Name, Result,
    stack::{PowerAction, RESTARTED_FIELD},
};
use std::collections::BTreeMap;
use wire::client::Client;

/// Returns each job that asks for a restart, with the jobs of those dependencies. Only the jobs to apply count.
pub fn rules(loaded: &Loaded) -> BTreeMap<Name, Vec<Name>> {
    let job_of = |service: &str| loaded.translation.jobs.iter().find(|job| job.runs(service)).map(|job| job.name.clone());
    let mut all = BTreeMap::<Name, Vec<Name>>::new();
    for (name, service) in &loaded.project.model.services {
        let dependencies = service.depends_on.iter().filter(|(_, own)| own.restart);
        for (job, dependency) in dependencies.filter_map(|(dependency, _)| job_of(name).zip(job_of(dependency))) {
            all.entry(job).or_default().push(dependency);
        }
    }
    all
}

/// Waits for the dependants that a successful operation has restarted, and reports them.
pub async fn wait(client: &Client, id: &str) -> Result<()> {
    let value = operation::outcome(client, id).await?.value.unwrap_or_default();
    let jobs: Vec<Name> = api::json::from_value(&value[RESTARTED_FIELD]).unwrap_or_default();
    if !jobs.is_empty() {
        settle::after(client, &jobs, PowerAction::Restart, None).await?;
    }
    jobs.iter().for_each(|job| message::done(&format!("{job}   restarted")));
    Ok(())
}
