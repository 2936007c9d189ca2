//! Opens the logs of jobs, which the manager merges from all present and past instances.

use super::source::{Item, Source};
use api::{
    Name, Result,
    stream::job_logs::{JobLogEntry, JobLogLine, JobLogQuery},
};
use futures_util::StreamExt as _;
use std::{
    collections::{BTreeMap, BTreeSet},
    future::ready,
    sync::Arc,
};
use wire::client::Client;

/// Chooses the name under which an instance's lines are printed.
struct Naming {
    /// The label of each job that has one. The instances of other jobs keep their own names.
    labels: BTreeMap<Name, String>,
    /// The jobs that had several instances at the start.
    numbered: BTreeSet<Name>,
}

impl Naming {
    fn name(&self, job: &Name, instance: &str) -> Arc<str> {
        match (self.labels.get(job), number(instance)) {
            (None, _) => instance.into(),
            (Some(label), "1") if !self.numbered.contains(job) => label.as_str().into(),
            (Some(label), number) => format!("{label}/{number}").into(),
        }
    }
}

/// Returns the number in an instance's name, such as `3` in `web/3`.
fn number(instance: &str) -> &str {
    instance.rsplit('/').next().unwrap_or_default()
}

/// Opens the merged log of jobs. The lines of a job in `labels` are printed under its label.
pub async fn open(client: &Client, jobs: &[Name], query: &JobLogQuery, labels: BTreeMap<Name, String>) -> Result<Source> {
    let mut entries = client.get_lines::<JobLogEntry>(&query.path(jobs)).await?;
    let Some(JobLogEntry::Start(start)) = entries.next().await.transpose()? else {
        return Err(api::Error::failed("the manager's answer does not begin with a list of logs"));
    };
    let numbered = start.instances.iter().filter(|(name, _)| number(name) != "1").map(|(_, job)| job.clone()).collect();
    let naming = Naming { labels, numbered };
    let labelled = naming.labels.values().map(|label| Arc::from(label.as_str()));
    let names = start.instances.iter().map(|(name, job)| naming.name(job, name)).chain(labelled).collect();
    let title: Arc<str> = jobs.iter().map(Name::as_str).collect::<Vec<_>>().join(", ").into();
    let item = move |entry| match entry {
        Ok(JobLogEntry::Output(JobLogLine { job, name, instance, server, line })) => {
            Some(Item::Line { name: naming.name(&job, &name), origin: Some((instance, server)), line })
        }
        Ok(JobLogEntry::Missing(missing)) => Some(Item::Warning(missing.message)),
        Ok(JobLogEntry::Start(_) | JobLogEntry::CaughtUp(_) | JobLogEntry::Searching(_)) => None,
        Err(error) => Some(Item::Failed(Arc::clone(&title), error)),
    };
    Ok(Source { names, items: entries.filter_map(move |entry| ready(item(entry))).boxed() })
}
