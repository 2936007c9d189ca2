//! Volume changes that continue after the request returns: moves, new copies and fail-overs.

pub use super::args::{MoveArgs, WaitFlags};

use super::{
    args::{FailoverArgs, SetArgs},
    fetch_details, send_change, send_long_request, volume_path,
};
use crate::{
    client::{
        change::{Route, send_dry_run},
        operation,
    },
    output::message,
    progress::{self, ProgressLine, WaitState},
};
use api::{
    Error, Kind, Name, Result, Span,
    operation::{OperationView, StepState},
    path,
    report::Phase,
    view::{ChangeSummary, ContainerView, VolumeView},
    volume::request::{FailOver, MoveVolume, VolumeDetails, VolumeSettings},
};
use std::{convert::Infallible, sync::OnceLock, time::Duration};
use tokio::time::{sleep, timeout};
use wire::client::Client;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The maximum time to wait for containers to run again.
const RESTART_TIMEOUT: Span = Span::seconds(300);

/// Polls a volume and shows its progress until `pending` returns `None`. Keeps waiting while the manager is unreachable.
async fn poll_volume(
    client: &Client,
    name: &str,
    limit: Span,
    pending: impl Fn(&VolumeDetails) -> Option<String>,
) -> Result<VolumeDetails> {
    let (line, mut said) = (ProgressLine::new(name), Vec::new());
    let looks = async {
        loop {
            match fetch_details(client, name, None).await {
                Err(error) if error.kind == Kind::Unreachable => line.set(0, 1, "waiting for the manager"),
                Err(error) => return Err(error),
                Ok(now) => {
                    let Some(word) = pending(&now) else { return Ok(now) };
                    let progress = now.progress.unwrap_or_default();
                    line.set(progress.done.0, progress.total.0, &word);
                    // A problem's text includes an age that changes at every poll, so print problems only when their number
                    // grows.
                    if now.problems.len() > said.len() {
                        now.problems.iter().filter(|problem| !said.contains(*problem)).for_each(|problem| line.note(problem));
                    }
                    said = now.problems;
                }
            }
            sleep(POLL_INTERVAL).await;
        }
    };
    let outcome = timeout(limit.duration(), looks).await;
    line.finish();
    let late = Error::not_placed(format!("volume {name} is not ready after {limit}; the operation continues in the background"));
    outcome.map_err(|_| Error { details: said, ..late }.hint(format!("see: roost volume show {name}")))?
}

/// The containers and instances that were running on a volume before a change.
pub struct RunningContainers(Vec<ContainerView>);

impl RunningContainers {
    pub async fn fetch(client: &Client, VolumeDetails { view, instances, .. }: &VolumeDetails) -> Result<Self> {
        let mut all: Vec<ContainerView> = client.get(&crate::container_list::of(&view.used_by)).await?;
        let mounts =
            |one: &ContainerView| view.used_by.iter().any(|user| one.job.as_ref() == Some(user) || one.name == user.as_str());
        all.retain(|one| mounts(one) && one.server == view.server && one.phase == Some(Phase::Running));
        all.retain(|one| instances.as_ref().is_none_or(|ids| one.id.is_some_and(|id| ids.contains(&id))));
        Ok(Self(all))
    }

    /// Waits until each container has been started again. Skips those that were stopped or removed in the meantime.
    pub async fn wait_for_restart(mut self, client: &Client) -> Result<u8> {
        let began = base::env::timer();
        while let Some(before) = self.0.last() {
            let all: Vec<ContainerView> = match client.get(&crate::container_list::of([&before.name])).await {
                Err(error) if error.kind == Kind::Unreachable && began.elapsed() < RESTART_TIMEOUT.duration() => {
                    sleep(POLL_INTERVAL).await;
                    continue;
                }
                all => all?,
            };
            let standing = match all.iter().rfind(|now| now.name == before.name) {
                Some(now) if now.started == before.started && now.phase != Some(Phase::Exited) => None,
                Some(now) => Some(progress::running_state(now)),
                None => before.job.is_none().then_some(WaitState::Reached),
            };
            match standing {
                Some(WaitState::Reached) => drop(self.0.pop()),
                Some(WaitState::Failed(error)) => return Err(error),
                _ if began.elapsed() > RESTART_TIMEOUT.duration() => {
                    return Err(Error::not_placed(format!("{} does not run again after {RESTART_TIMEOUT}", before.name))
                        .hint(format!("see: roost why {}", before.name)));
                }
                _ => sleep(POLL_INTERVAL).await,
            }
        }
        progress::wait_for_routes(client).await;
        Ok(0)
    }
}

fn pending_until_ready(now: &VolumeDetails) -> Option<String> {
    (!now.ready).then(|| "starting".to_owned())
}

/// A move that the manager has accepted.
struct StartedMove<'a> {
    volume: &'a str,
    to: &'a Name,
    /// The id of the move's operation. There is none if nothing has to be copied, or if the manager is of an earlier version.
    operation: Option<String>,
}

impl StartedMove<'_> {
    /// Waits for the operation's verdict, and then until the target has the volume ready. The volume is polled meanwhile, because
    /// its details have the problems to print.
    async fn wait(&self, client: &Client, limit: Span) -> Result<()> {
        let verdict = OnceLock::new();
        let pending = |now: &VolumeDetails| match verdict.get() {
            Some(Err(_)) => None,
            None if self.operation.is_some() => self.activity(now).or_else(|| Some("starting".to_owned())),
            _ => self.activity(now),
        };
        let VolumeView { server, record, .. } = tokio::select! {
            biased;
            polled = poll_volume(client, self.volume, limit, pending) => polled?.view,
            never = self.follow(client, &verdict) => match never {},
        };
        verdict.into_inner().unwrap_or_else(|| {
            if server.as_ref() == Some(self.to) {
                return Ok(());
            }
            let why = record.and_then(|record| record.move_error);
            Err(self.not_moved(why.unwrap_or_else(|| Error::failed("it has failed over meanwhile"))))
        })
    }

    /// Sets `verdict` as soon as the operation has one. Keeps trying while the manager is unreachable, and never returns.
    async fn follow(&self, client: &Client, verdict: &OnceLock<Result<()>>) -> Infallible {
        while let Some(id) = self.operation.as_deref().filter(|_| verdict.get().is_none()) {
            let judge = |view: &OperationView| {
                if let Some(outcome) = copy_outcome(view) {
                    verdict.get_or_init(|| outcome.map_err(|why| self.not_moved(why)));
                }
            };
            match operation::follow(client, id, judge).await {
                Err(error) if error.kind == Kind::Unreachable => sleep(POLL_INTERVAL).await,
                ended => _ = verdict.set(ended.map(drop)),
            }
        }
        std::future::pending().await
    }

    /// Describes what is happening to the volume, or returns `None` if it is at rest.
    fn activity(&self, now: &VolumeDetails) -> Option<String> {
        match (&now.view.record.as_ref()?.moving, now.progress) {
            (None, _) => pending_until_ready(now).filter(|_| now.view.server.as_ref() == Some(self.to)),
            (Some(moving), _) if moving.pause.is_some() => Some("stopped for the last changes".to_owned()),
            (_, Some(progress)) => Some(format!("round {}, {} of {}", progress.round, progress.done, progress.total)),
            _ => Some(format!("preparing {}", self.to)),
        }
    }

    fn not_moved(&self, why: Error) -> Error {
        Error { kind: Kind::RolledBack, message: format!("volume {} was not moved to {}: {why}", self.volume, self.to), ..why }
    }
}

/// Returns the outcome of a move's first step, which reassigns the volumes. The rest of the operation, and its undo, only clean
/// up and may wait a long time for a lost server.
fn copy_outcome(view: &OperationView) -> Option<Result<()>> {
    match (view.steps.first()?.state, &view.error) {
        (StepState::Done, _) => Some(Ok(())),
        (StepState::Failed, Some(error)) => Some(Err(error.clone())),
        (_, Some(_)) => Some(Err(Error::conflict("the move was cancelled"))),
        (_, None) => None,
    }
}

pub async fn run(client: &Client, MoveArgs { volume, server, bwlimit, skip_binds, adopt, waiting, .. }: MoveArgs) -> Result<u8> {
    let (path, began) = (volume_path(&volume, "/move", None), base::env::timer());
    let Some(to) = server else {
        return Ok(send_change(client, Route::delete(&path), &(), &waiting.change).await?.unwrap_or_default());
    };
    let before = fetch_details(client, &volume, None).await;
    let running = match &before {
        Ok(before) if before.view.server.as_ref() != Some(&to) => RunningContainers::fetch(client, before).await?,
        _ => RunningContainers(Vec::new()),
    };
    let asked = MoveVolume { to: to.clone(), bandwidth: bwlimit, skip_binds, adopt };
    if waiting.change.dry_run {
        return send_dry_run(client, Route::post(&path), &asked).await;
    }
    let started: ChangeSummary = send_long_request(client, Route::post(&path), &asked).await?;
    message::warnings(&started);
    if waiting.detach {
        return Ok(0);
    }
    StartedMove { volume: &volume, to: &to, operation: started.operation }.wait(client, waiting.timeout).await?;
    message::done(&format!("volume {volume} is on {to}   {:.1} s", began.elapsed().as_secs_f32()));
    running.wait_for_restart(client).await
}

/// Returns the name of a volume that can be moved in order to move this container. It must be a cluster resource (not created
/// implicitly by a mount), and no other container may use any of this container's volumes.
pub async fn find_exclusive_volume(client: &Client, container: &Name) -> Result<Option<String>> {
    let mut all: Vec<VolumeView> = client.get(path::VOLUMES).await?;
    all.retain(|view| view.server.is_some() && view.used_by.contains(container));
    let is_alone = all.iter().all(|view| view.used_by.len() == 1);
    Ok(all.into_iter().find(|view| is_alone && view.record.is_some()).map(|view| view.name))
}

pub async fn set(client: &Client, SetArgs { volume, settings, waiting }: SetArgs) -> Result<u8> {
    let settings = VolumeSettings::from(settings);
    if settings == VolumeSettings::default() {
        return Err(Error::usage("nothing to set: give a flag, as in --copies 2 or --snapshot-every 1h"));
    }
    let has_copies = |details: &VolumeDetails| details.view.record.as_ref().is_some_and(|record| record.replication.is_some());
    let before = fetch_details(client, &volume, None).await.ok();
    let running =
        if let Some(before) = &before { RunningContainers::fetch(client, before).await? } else { RunningContainers(Vec::new()) };
    let dry = send_change(client, Route::patch(&volume_path(&volume, "", None)), &settings, &waiting.change).await?;
    if dry.is_some() || waiting.detach {
        return Ok(dry.unwrap_or_default());
    }
    let adds = settings.copies.is_some() || !settings.copy_on.is_empty();
    let copying = |now: &VolumeDetails| {
        now.view
            .record
            .as_ref()?
            .copies
            .iter()
            .find(|(_, taken)| adds && taken.is_none())
            .map(|(server, _)| format!("copying to {server}"))
    };
    let after = poll_volume(client, &volume, waiting.timeout, copying).await?;
    after.problems.iter().for_each(|problem| message::note(problem));
    message::done(&format!("volume {volume} is changed"));
    if before.as_ref().is_some_and(has_copies) == has_copies(&after) { Ok(0) } else { running.wait_for_restart(client).await }
}

pub async fn fail_over(client: &Client, FailoverArgs { volume, accept_loss, waiting }: FailoverArgs) -> Result<u8> {
    let asked = FailOver { accept_loss: accept_loss.unwrap_or_default() };
    let dry = send_change(client, Route::post(&volume_path(&volume, "/failover", None)), &asked, &waiting.change).await?;
    if dry.is_none() && !waiting.detach {
        let holder = poll_volume(client, &volume, waiting.timeout, pending_until_ready).await?.view.server;
        message::done(&format!("volume {volume} is on {}", crate::output::or_dash(holder)));
    }
    Ok(dry.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn outcome(step: &str, error: Option<&str>) -> Option<Result<(), String>> {
        let view = json!({
            "id": "0a", "kind": "volume_move", "target": {"kind": "volume", "name": "data"}, "description": "", "actor": "root",
            "state": if error.is_some() { "undoing" } else { "running" }, "started": 1, "error": error.map(Error::failed),
            "steps": [{"name": "copy", "state": step}, {"name": "finish", "state": "pending"}],
        });
        copy_outcome(&api::json::from_value(view).unwrap()).map(|outcome| outcome.map_err(|error| error.message))
    }

    #[test]
    fn a_move_has_its_verdict_before_it_has_cleaned_up() {
        assert_eq!(outcome("running", None), None);
        assert_eq!(outcome("done", None), Some(Ok(())));
        assert_eq!(outcome("failed", Some("the disk is full")), Some(Err("the disk is full".to_owned())));
        for step in ["running", "undone"] {
            assert_eq!(outcome(step, Some("cancelled by root")), Some(Err("the move was cancelled".to_owned())));
        }
    }
}
