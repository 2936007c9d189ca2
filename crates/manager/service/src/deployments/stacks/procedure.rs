//! The steps of the `stack_apply` operation.
//!
//! One commit stores all objects of the new revision, and the planner starts them in order. If they fail, one more commit stores
//! the objects from before. A manager that dies at any point therefore leaves one revision or the other.

use super::{
    Stacks,
    change::{Change, Effects, Owner, Purpose},
    compose::up,
    diff, health,
    history::{self, Content, stack_ref},
    item, power,
    progress::{Data, Progress, Revisions},
    quoted_output,
    removal::{Leftovers, Teardown},
    staying,
};
use api::{
    Error, Kind, Name, Result,
    cluster::event::EventReason,
    operation::{OperationKind, OperationProgress, OperationResult},
    stack::{DELETED_VOLUMES_FIELD, RESTARTED_FIELD, RevisionState, StackRequest, StackRevision},
};
use cluster::{CachedState, Transaction, clock};
use operation::{Context, Procedure};
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Step {
    /// Pulls the images, or builds them from packages.
    Fetch,
    /// Stores the new revision.
    Commit,
    /// Waits until the changed workloads are ready.
    Wait,
    /// Waits for the user's confirmation.
    Confirm,
    /// Removes the objects that have left the stack. Then it restarts the dependants of a `compose up`, or deletes the other
    /// volumes of a `compose down`.
    CleanUp,
    /// Deletes the stack.
    Delete,
}

impl Procedure for Stacks {
    const KIND: OperationKind = OperationKind::StackApply;
    type Step = Step;
    type Data = Data;

    async fn run(&self, step: Step, ctx: &Context<Data>) -> Result<()> {
        let data = ctx.data()?;
        // A run may need the services and volumes until it has stopped.
        if data.progress.applied.is_none() {
            self.wait_until_stopped(&data.teardown.runs).await;
            if data.teardown.remove_data {
                self.wait_until_unmounted(&data.teardown.runs).await?;
            }
        }
        let outcome = match step {
            Step::Fetch => Box::pin(self.fetch(ctx, &data)).await,
            Step::Commit if data.progress.applied.is_some() => Ok(()),
            Step::Commit => Box::pin(self.commit(ctx, &data)).await,
            Step::Wait => {
                let name = data.stack.clone();
                self.wait(ctx, data).await.map_err(|error| quoted_output::hide_credentials(&self.cluster, &name, error))
            }
            Step::Confirm => self.wait_for_confirmation(ctx, &data).await,
            Step::CleanUp => Box::pin(self.conclude(ctx, &data)).await,
            Step::Delete => Box::pin(self.delete_all(ctx, &data)).await,
        };
        match outcome {
            Err(error) if Self::is_irreversible(step) => Err(ctx.data()?.explain(error)),
            other => other,
        }
    }

    async fn undo(&self, step: Step, ctx: &Context<Data>) -> Result<()> {
        let data = ctx.data()?;
        let Some(Revisions { number, previous }) =
            data.progress.revisions.filter(|_| step == Step::Commit && data.progress.late.is_none())
        else {
            return Ok(());
        };
        let name = &data.stack;
        if data.progress.rolled_back.is_none()
            && let Err(error) = Box::pin(self.commit_rollback(ctx, &data, Revisions { number, previous })).await
        {
            ctx.transact(|txn, _| stage_failure(txn, ctx, name, Revisions { number, previous: number })).await?;
            return Err(error);
        }
        let effects = ctx.data()?.progress.rolled_back.unwrap_or_default();
        let show = |text| ctx.progress(OperationProgress::message(format!("rolling back: {text}")));
        let unhealthy = self.wait_until_ready(effects.awaited, show).await.err();
        let mut problems = Vec::from_iter(self.wait_for_sites(name).await.err().map(|error| error.message));
        problems.extend(self.clean_up(ctx.actor(), &stack_ref(name), &effects.leftovers).await);
        let mut lines = staying::describe(name, previous, &effects.stayed);
        lines.extend(unhealthy.map(|error| format!("that revision is not healthy either: {}", error.message)));
        lines.extend(effects.warnings.into_iter().chain(problems));
        ctx.amend_error(|error| {
            error.details.retain(|line| !lines.contains(line));
            error.details.extend(lines.iter().cloned());
            (error.kind, error.hint) = (Kind::RolledBack, Some(format!("see: roost stack history {name}")));
        })
        .await
    }

    fn is_irreversible(step: Step) -> bool {
        matches!(step, Step::CleanUp | Step::Delete)
    }

    fn on_cancel(txn: &mut Transaction, _: Step, data: &Data) -> Result<()> {
        let Some(Revisions { number, .. }) = data.progress.revisions else { return Ok(()) };
        if state_of(&txn.cached(), &data.stack, number) == Some(RevisionState::Applied) {
            let error = Error::conflict(format!("revision {number} of stack {} has succeeded already", data.stack));
            return Err(error.hint("repeat the command"));
        }
        history::edit(txn, &data.stack, |stack| stack.confirm_by = None)
    }

    fn result(data: &Data) -> OperationResult {
        let Progress { summary, warnings, revisions, restarted, deleted_volumes, .. } = &data.progress;
        let mut value = revisions.map(|revisions| serde_json::json!({"revision": revisions.number}));
        if !restarted.is_empty() {
            value.get_or_insert_default()[RESTARTED_FIELD] = serde_json::json!(restarted);
        }
        if !deleted_volumes.is_empty() {
            value.get_or_insert_default()[DELETED_VOLUMES_FIELD] = serde_json::json!(deleted_volumes);
        }
        OperationResult { summary: summary.iter().cloned().collect(), warnings: warnings.clone(), value }
    }
}

fn state_of(cached: &CachedState, name: &Name, number: u32) -> Option<RevisionState> {
    cached.stacks.get(name)?.find_revision(number).map(|revision| revision.state)
}

pub(super) fn request_of(ctx: &Context<Data>) -> Result<StackRequest> {
    ctx.secret()?.ok_or_else(|| Error::failed("the operation has lost its request"))
}

/// Restarts the dependants that are due. The same commit records that, so a resumed step restarts none twice.
async fn restart_dependants(ctx: &Context<Data>, data: &Data) -> Result<()> {
    if data.progress.due.is_empty() {
        return Ok(());
    }
    let restarted = ctx.transact(|txn, data| {
        let due = std::mem::take(&mut data.progress.due);
        data.progress.restarted.extend(power::stage_restarts(txn, due)?);
        Ok(())
    });
    restarted.await
}

/// Records that a revision has failed, and that the stack is at the previous one. They are equal if the rollback has failed too.
fn stage_failure(txn: &mut Transaction, ctx: &Context<Data>, name: &Name, revisions: Revisions) -> Result<()> {
    let Revisions { number, previous: current } = revisions;
    let cause = ctx.error().map(|error| error.message.clone()).unwrap_or_default();
    let (state, reason) = match current == number {
        true => (RevisionState::Failed, EventReason::RolloutFailed),
        false => (RevisionState::RolledBack, EventReason::RolledBack),
    };
    txn.event(stack_ref(name), reason, format!("revision {number} {}: {cause}", state.as_str()));
    txn.delete(Content::BeforeChange.key(name))?;
    history::edit(txn, name, |stack| {
        (stack.revision, stack.confirm_by) = (current, None);
        stack
            .history
            .iter_mut()
            .filter(|one| one.number == number)
            .for_each(|one| (one.state, one.error) = (state, Some(cause.clone())));
    })
}

impl Stacks {
    async fn commit(&self, ctx: &Context<Data>, data: &Data) -> Result<()> {
        let (mut request, name) = (request_of(ctx)?, &data.stack);
        request.remove_data |= data.teardown.remove_data;
        // A request that release 0.2.0 has stored omits its default images.
        crate::images::existing_data::keep_images(&self.cluster.state(), &mut request.objects)?;
        // A change that only removes objects has nothing that could fail, and so never needs these jobs again.
        if request.objects.is_empty() && data.confirm_within.is_none() {
            self.stop_in_order(ctx.actor(), name, &request.keep, data.teardown.grace).await?;
        }
        let mut change =
            Change::new(Owner::Stack(name), &request, if data.restores.is_some() { Purpose::Undo } else { Purpose::Apply });
        change.spared = &data.teardown.spared;
        self.prepare(ctx.actor(), &mut change, item::parse_all(&request.objects)?, false).await?;
        let _blocker = self.images.block_pruning().await;
        let committed = self.resources.manifests.with_webhooks(|| {
            ctx.transact(|txn, data| {
                if data.progress.applied.is_some() {
                    return Ok(());
                }
                let previous = txn.cached().stacks.get(name).map(|stack| stack.revision);
                let (before, staged) = (txn.state(), self.stage(txn, &change)?);
                data.progress.due = up::dependants(&data.restart_after, &before, &txn.state());
                let summary = diff::summary(&staged.changes);
                if let (Some(previous), true) = (previous.filter(|previous| *previous > 0), staged.is_empty()) {
                    // Pulling the images again has brought nothing new, or jobs are only started again.
                    data.progress.summary = Some(format!("stack {name} is unchanged at revision {previous}"));
                    data.progress.applied = Some(Effects { awaited: staged.effects.awaited, ..Effects::default() });
                    return self.stage_source(txn, name, previous, &request);
                }
                let revision = history::new_revision(txn, RevisionState::Applying, summary.clone());
                let stack = txn.cached().stacks.get(name).cloned();
                let build = super::builds::of_revision(stack.as_deref(), &request, data.restores);
                let commit_subject = super::builds::commit_subject(stack.as_deref(), &request, build.as_ref());
                let revision = StackRevision { restores: data.restores, build, commit_subject, ..revision };
                let number = self.stage_revision(txn, name, revision, &staged.content)?;
                self.stage_content(txn, name, Content::BeforeChange, &staged.before)?;
                self.stage_source(txn, name, number, &request)?;
                let reason = if previous.is_some() { EventReason::Changed } else { EventReason::Created };
                txn.event(stack_ref(name), reason, format!("revision {number}: {summary}"));
                data.progress.revisions = Some(Revisions { number, previous: previous.unwrap_or(0) });
                data.progress.applied = Some(staged.effects);
                Ok(())
            })
        });
        committed.await
    }

    async fn wait(&self, ctx: &Context<Data>, data: Data) -> Result<()> {
        let (name, awaited) = (&data.stack, data.progress.applied.unwrap_or_default().awaited);
        let show = |text| ctx.progress(OperationProgress::message(text));
        let Some(Revisions { number, .. }) = data.progress.revisions else { return self.wait_until_ready(awaited, show).await };
        if state_of(&self.cluster.cached(), name, number) != Some(RevisionState::Applying) {
            return data.progress.late.map_or(Ok(()), Err);
        }
        let late = match (self.wait_for_starts(awaited.clone(), show).await, data.confirm_within) {
            (Ok(None), None) => self.wait_for_sites(name).await.err(),
            (Ok(None), Some(_)) => self.wait_for_sites(name).await.map(|()| None)?,
            (Ok(Some(error)), None) => Some(error.detail("nothing is rolled back, because it may still be starting")),
            (Err(error), None) if health::has_only_started(&self.cluster.state(), &awaited) => {
                Some(error.detail("nothing is rolled back, so the other services keep running"))
            }
            (Ok(Some(error)) | Err(error), _) => return Err(error),
        };
        let recorded = ctx.transact(|txn, data| {
            let state = txn.state();
            data.progress.warn(&awaited.iter().filter_map(|one| health::standby_warning(&state, one)).collect::<Vec<_>>());
            if late.is_some() {
                data.progress.late.clone_from(&late);
                txn.delete(Content::BeforeChange.key(name))?;
            }
            let deadline = data.confirm_within.map(|within| txn.now().after(within));
            history::edit(txn, name, |stack| {
                stack.confirm_by = deadline;
                history::set_state(stack, number, deadline.map_or(RevisionState::Applied, |_| RevisionState::Unconfirmed));
            })
        });
        recorded.await?;
        late.map_or(Ok(()), Err)
    }

    async fn wait_for_confirmation(&self, ctx: &Context<Data>, data: &Data) -> Result<()> {
        let (Some(Revisions { number, .. }), name) = (data.progress.revisions, &data.stack) else { return Ok(()) };
        let is_confirmed = |cached: &CachedState| state_of(cached, name, number) == Some(RevisionState::Applied);
        if let Some(deadline) = history::find(&self.cluster.cached(), name)?.confirm_by {
            ctx.progress(OperationProgress::message(format!("waiting for: roost stack confirm {name}")));
            let confirmed = self.cluster.wait_for(|cached| is_confirmed(cached).then_some(()));
            let _ = tokio::time::timeout(deadline.since(clock::now()).duration(), confirmed).await;
        }
        // A confirmation needs the deadline, so none can succeed after this commit.
        let verdict = ctx.transact(|txn, _| match is_confirmed(&txn.cached()) {
            true => Ok(true),
            false => history::edit(txn, name, |stack| stack.confirm_by = None).map(|()| false),
        });
        let within = data.confirm_within.unwrap_or_default();
        let expired = || Error::failed(format!("revision {number} of stack {name} was not confirmed within {within}"));
        verdict.await?.then_some(()).ok_or_else(expired)
    }

    /// Does the work that follows a successful change.
    async fn conclude(&self, ctx: &Context<Data>, data: &Data) -> Result<()> {
        Box::pin(self.finish(ctx, data)).await?;
        Box::pin(restart_dependants(ctx, data)).await?;
        Box::pin(self.delete_volumes(ctx, &data.teardown)).await
    }

    /// Deletes the volumes outside the stack that a `compose down` has chosen, and records each one.
    async fn delete_volumes(&self, ctx: &Context<Data>, teardown: &Teardown) -> Result<()> {
        for volume in &teardown.volumes {
            let (name, server) = volume;
            let is_deleted = match self.volumes.delete_volume(ctx.actor(), name, server.as_ref(), false).await {
                Ok(_) => true,
                // The previous manager may have died between the deletion and its record.
                Err(error) if error.kind == Kind::NotFound => ctx.is_resumed(),
                Err(error) => return Err(error),
            };
            let recorded = ctx.update(|data| {
                if is_deleted && data.teardown.volumes.contains(volume) {
                    data.progress.deleted_volumes.push(name.clone());
                }
                data.teardown.volumes.retain(|other| other != volume);
            });
            recorded.await?;
        }
        // A run that has just ended deletes its own volumes at the same time.
        for (name, server) in &teardown.run_volumes {
            match self.volumes.delete_volume(ctx.actor(), name, server.as_ref(), false).await {
                Err(error) if !matches!(error.kind, Kind::NotFound | Kind::Conflict) => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }

    async fn finish(&self, ctx: &Context<Data>, data: &Data) -> Result<()> {
        let (Some(Revisions { number, .. }), name) = (data.progress.revisions, &data.stack) else { return Ok(()) };
        let leftovers = data.progress.applied.clone().unwrap_or_default().leftovers;
        let problems = self.remove_leftovers(ctx, name, &leftovers).await;
        self.remove_old_images(name).await;
        let finished = ctx.transact(|txn, data| {
            let summary = history::find_revision(&history::find(&txn.cached(), name)?, number)?.summary.clone();
            data.progress.summary = Some(format!("stack {name} is at revision {number}: {summary}"));
            data.progress.warn(&problems);
            txn.delete(Content::BeforeChange.key(name))
        });
        finished.await
    }

    async fn remove_leftovers(&self, ctx: &Context<Data>, name: &Name, leftovers: &Leftovers) -> Vec<String> {
        if !leftovers.pending.is_empty() || !leftovers.removed.is_empty() || !leftovers.spared.is_empty() {
            ctx.progress(OperationProgress::message("waiting for old instances to stop, and removing what they used"));
        }
        self.clean_up(ctx.actor(), &stack_ref(name), leftovers).await
    }

    /// Stores the objects from before the change again, in one commit. Healthy workloads with data stay, unless the change was
    /// cancelled or not confirmed. Its user then wants the earlier state, however healthy the new one is.
    async fn commit_rollback(&self, ctx: &Context<Data>, data: &Data, revisions: Revisions) -> Result<()> {
        let name = &data.stack;
        ctx.progress(OperationProgress::message("rolling back"));
        let mut objects = self.read_content(name, Content::BeforeChange).await?;
        let has_failed =
            !ctx.is_cancelled() && state_of(&self.cluster.cached(), name, revisions.number) == Some(RevisionState::Applying);
        let stayed = match &data.progress.applied {
            Some(applied) if has_failed => self.healthy_with_data(&objects, &applied.awaited).await,
            _ => Vec::new(),
        };
        let keep = staying::with_needs(&self.cluster.state(), name, &objects, &stayed);
        objects.retain(|object| !keep.contains(&object.reference()));
        let items = item::parse_all(&objects)?;
        // The servers' reports list the volumes that have no record.
        self.cluster.wait_for_reports().await;
        let external = super::requirements::external_volumes(&self.cluster.state(), &items);
        let request = StackRequest { objects, keep, external, ..StackRequest::default() };
        let mut change = Change::new(Owner::Stack(name), &request, Purpose::Rollback);
        self.prepare(ctx.actor(), &mut change, items, false).await?;
        let _blocker = self.images.block_pruning().await;
        let committed = self.resources.manifests.with_webhooks(|| {
            ctx.transact(|txn, data| {
                if data.progress.rolled_back.is_some() {
                    return Ok(());
                }
                let (failed, mut staged) = (txn.state(), self.stage(txn, &change)?);
                // A program without a restart policy may have exited because of the secret that is now restored.
                for one in data.progress.applied.iter().flat_map(|applied| &applied.awaited).filter(|one| one.restarts_in_place) {
                    staged.effects.awaited.extend(power::stage_start_of_ended(txn, &failed, &one.object)?.then(|| one.clone()));
                }
                for object in data.progress.applied.iter().flat_map(|applied| &applied.adopted) {
                    txn.edit_metadata(object, |metadata| metadata.owner = None)?;
                }
                data.progress.rolled_back = Some(Effects { stayed: stayed.clone(), ..staged.effects });
                stage_failure(txn, ctx, name, revisions)
            })
        });
        committed.await
    }

    /// Removes a stack's objects, and then its record. The objects that stay lose their owner.
    async fn delete_all(&self, ctx: &Context<Data>, data: &Data) -> Result<()> {
        // Only a `compose down` has a request, which lists the data that stays.
        let (mut request, name) = (ctx.secret::<StackRequest>()?.unwrap_or_default(), &data.stack);
        request.remove_data = data.remove_data || data.teardown.remove_data;
        let change = Change { spared: &data.teardown.spared, ..Change::new(Owner::Stack(name), &request, Purpose::Apply) };
        self.stop_in_order(ctx.actor(), name, &request.keep, data.teardown.grace).await?;
        let removed = self.resources.manifests.with_webhooks(|| {
            ctx.transact(|txn, data| {
                if data.progress.applied.is_none() {
                    data.progress.applied = Some(self.stage(txn, &change)?.effects);
                }
                Ok(data.progress.applied.clone().unwrap_or_default().leftovers)
            })
        });
        let problems = self.remove_leftovers(ctx, name, &removed.await?).await;
        if !problems.is_empty() {
            // The other objects are gone, so this must not have the exit code of a refusal.
            let error = Error::failed(format!("stack {name} still has objects that could not be removed"));
            return Err(Error { details: problems, ..error }.hint("repeat the command once that is resolved"));
        }
        let deleted = ctx.transact(|txn, data| {
            if !txn.cached().stacks.contains_key(name) {
                return Ok(());
            }
            super::names::stage_release(txn, name)?;
            let kept = super::export::members(&txn.state(), name);
            kept.iter().try_for_each(|object| txn.edit_metadata(object, |metadata| metadata.owner = None))?;
            data.progress.summary = Some(format!("stack {name} is deleted"));
            data.progress.warnings = kept.iter().map(|object| format!("{object} is kept")).collect();
            txn.event(stack_ref(name), EventReason::Deleted, "deleted");
            super::protection::stage_deletion(txn, name, &kept)?;
            history::stage_delete(txn, name)
        });
        deleted.await
    }
}
