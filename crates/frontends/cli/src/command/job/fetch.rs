//! Reads jobs of any size. A manager of an older release ignores the parameters used here, and sends whole views.

use super::job_path;
use api::{Kind, Name, Result, path, view::JobView};
use wire::client::Client;

/// The number of slots that are read in one request, which keeps a response far below the client's limit.
const PAGE_SLOTS: u32 = 2500;

/// Returns the path of a job's brief view, which has counts and examples in place of many instances.
pub fn brief_path(name: &Name) -> String {
    format!("{}?brief=true", job_path(name))
}

/// Returns a job with all its instances.
pub async fn whole_job(client: &Client, name: &Name) -> Result<JobView> {
    let (mut instances, mut waiting, mut first) = (Vec::new(), Vec::new(), 1);
    loop {
        let last = first + PAGE_SLOTS - 1;
        let mut page: JobView = client.get(&format!("{}?first_slot={first}&last_slot={last}", job_path(name))).await?;
        let Some(totals) = page.totals.take() else { return Ok(page) };
        instances.append(&mut page.instances);
        waiting.append(&mut page.waiting);
        if totals.last_slot <= last {
            return Ok(JobView { instances, waiting, ..page });
        }
        first = last + 1;
    }
}

/// Returns all jobs with all their instances.
pub async fn whole_jobs(client: &Client) -> Result<Vec<JobView>> {
    let mut all = Vec::new();
    let jobs: Vec<JobView> = client.get(&format!("{}?brief=true", path::JOBS)).await?;
    for job in jobs {
        let whole = if job.totals.is_some() { whole_job(client, &job.spec.name).await } else { Ok(job) };
        match whole {
            Err(error) if error.kind == Kind::NotFound => {}
            whole => all.push(whole?),
        }
    }
    Ok(all)
}
