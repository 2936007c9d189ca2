//! Waits for a backup operation to finish, and prints its progress and outcome.

use crate::{output::message, terminal::interrupt::Interrupt};
use api::{
    Error, Kind, Name, Result,
    backup::{BackupView, Outcome, STATUS, Status},
};
use std::{collections::BTreeSet, time::Duration};
use wire::client::Client;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The minimum time between two progress lines.
const MIN_PROGRESS_INTERVAL: Duration = Duration::from_secs(3);

pub async fn fetch_view(client: &Client, name: &Name) -> Result<BackupView> {
    let found = client.get::<Vec<BackupView>>(STATUS).await?.into_iter().find(|view| view.name == *name);
    found.ok_or_else(|| Error::not_found(format!("no backup {name}")).hint("see: roost backup list"))
}

/// Waits until a backup run, test restore or restore has finished, and prints the outcomes that are new since the status
/// `before`. Set `is_scheduled` if the operation may not have started yet.
pub async fn wait_and_report(client: &Client, name: &Name, before: &Status, is_scheduled: bool) -> Result<u8> {
    let (mut interrupt, goes_on) =
        (Interrupt::listen()?, Error::new(Kind::Interrupted, format!("backup {name} continues in the background")));
    let news = tokio::select! {
        news = poll_until_finished(client, name, before, is_scheduled) => news?,
        () = interrupt.wait() => return Err(goes_on.hint(format!("to stop it: roost backup cancel {name}"))),
    };
    if news.is_empty() {
        return Err(Error::failed(format!("backup {name} was interrupted by a restart of the manager: repeat the command")));
    }
    // A run and its test restore report the same warnings, so print each only once.
    let mut shown = BTreeSet::new();
    for Outcome { summary, error, took, warnings, .. } in news {
        summary.iter().for_each(|summary| message::done(&format!("{summary}   {took}")));
        for warning in warnings.into_iter().filter(|warning| shown.insert(warning.clone())) {
            message::note(&format!("warning: {warning}"));
        }
        error.map_or(Ok(()), Err)?;
    }
    Ok(0)
}

async fn poll_until_finished(client: &Client, name: &Name, before: &Status, is_scheduled: bool) -> Result<Vec<Outcome>> {
    let (mut said, mut when) = (String::new(), base::env::instant());
    loop {
        let BackupView { activity, status, every, .. } = fetch_view(client, name).await?;
        // If the backup's interval is short, its next run may start before a poll has seen the current run finish.
        let is_due = status.run.as_ref().is_some_and(|run| run.at.after(every).0 <= base::env::now_millis());
        let is_over = status.expiry != before.expiry || status.restore != before.restore;
        let news = new_outcomes(status, before);
        let has_failed = news.iter().any(|outcome| outcome.error.is_some());
        match activity {
            None if !is_scheduled || !news.is_empty() => return Ok(news),
            Some(_) if is_due && (is_over || has_failed) => return Ok(news),
            Some(activity) if activity != said && when.elapsed() > MIN_PROGRESS_INTERVAL => {
                message::note(&activity);
                (said, when) = (activity, base::env::instant());
            }
            _ => {}
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn new_outcomes(now: Status, before: &Status) -> Vec<Outcome> {
    let pairs =
        [(now.run, &before.run), (now.proof, &before.proof), (now.expiry, &before.expiry), (now.restore, &before.restore)];
    pairs.into_iter().filter(|(now, before)| now != *before).filter_map(|(now, _)| now).collect()
}
