//! Removes restore points and repairs a repository on request.

use super::{BackupContext, Completion, damage, expire, locks, session::Session, work::MaintenancePlan};
use api::{
    Error, Result,
    backup::{BackupForget, Point, RepositoryDamage, RepositoryLock, ResticSnapshot, session::Task},
};
use cluster::clock;
use plan::backup::maintenance::{choose_points, note_removal};

/// Plans the removal of the restore points that have expired.
pub async fn plan_prune(job: &BackupContext) -> Result<MaintenancePlan> {
    let mut session = Session::open(job, &job.reader_server()).await?;
    let listed = expire::list_with_volume_tags(&mut session).await?;
    let snapshots = expire::apply_retention(job, &listed)?.expired;
    let mut points = Point::from_snapshots(&listed);
    points.retain(|point| point.parts.values().any(|part| snapshots.contains(part)));
    Ok(MaintenancePlan { points, snapshots, unlock: false })
}

/// Plans the removal of the restore points that the user has named.
pub async fn plan_forget(job: &BackupContext, asked: &BackupForget) -> Result<MaintenancePlan> {
    let all = job.points().await?;
    let points = choose_points(&job.series(), &job.status(), &all, asked)?;
    let snapshots = points.iter().flat_map(|point| point.parts.values().cloned()).collect();
    Ok(MaintenancePlan { points, snapshots, unlock: false })
}

/// Removes the planned snapshots and all unused data.
pub async fn remove(job: &BackupContext, plan: &MaintenancePlan) -> Result<Completion> {
    locks::remove_dead(job).await;
    let mut session = Session::open(job, &job.reader_server()).await?;
    let snapshots = remaining(plan, &session.list().await?);
    session.set_activity("removing restore points and unused data");
    let result = match expire::forget(&mut session, snapshots).await {
        Err(error) => make_room(&mut session, plan, error).await.map(|()| Vec::new()),
        removed => removed,
    };
    // The restore points may be gone even though their data is not.
    let left = match session.list().await {
        Ok(listed) => Point::from_snapshots(&listed),
        Err(error) => return Err(result.err().unwrap_or(error)),
    };
    let removed: Vec<_> = plan.points.iter().filter(|point| left.iter().all(|other| other.id != point.id)).cloned().collect();
    let series = job.series();
    job.update_status(|status| note_removal(status, &series, &removed, &left)).await?;
    let summary = match removed.as_slice() {
        [] => "removed unused data".to_owned(),
        [point] => format!("removed restore point {}", point.id),
        all => format!("removed {} restore points", all.len()),
    };
    result.map(|warnings| Completion { summary, warnings })
}

/// Returns the planned snapshots that the repository still has.
fn remaining(plan: &MaintenancePlan, listed: &[ResticSnapshot]) -> Vec<String> {
    listed.iter().map(|saved| saved.id.clone()).filter(|id| plan.snapshots.contains(id)).collect()
}

/// Deletes files without restic after it has failed with `refusal`, as it does in a full repository, and then lets restic finish.
/// restic's messages do not tell a full repository from other faults, but the deletion is correct in any unlocked one.
async fn make_room(session: &mut Session, plan: &MaintenancePlan, refusal: Error) -> Result<()> {
    let job = session.job.clone();
    let is_unlocked = session.quick_task::<Vec<RepositoryLock>>(Task::Locks).await.is_ok_and(|locks| locks.is_empty());
    if !is_unlocked {
        return Err(refusal);
    }
    let (snapshots, before) = (remaining(plan, &session.list().await?), job.damage());
    // If this is interrupted, the next run must rebuild the index before it saves anything.
    job.record_damage(RepositoryDamage { repair_due: before.repair_due.or(Some(clock::now())), ..before.clone() }).await?;
    session.set_activity("making room in the repository");
    session.task::<()>(Task::MakeRoom(snapshots)).await.map_err(|error| Error {
        details: [refusal.details, vec![error.message], error.details].concat(),
        hint: error.hint,
        ..Error::failed(refusal.message)
    })?;
    // Any failure counts here, even with damaged snapshots, because the index may still list the deleted data.
    session.task::<()>(Task::Forget(Vec::new())).await?;
    job.record_damage(before).await
}

/// Removes dead locks, or all of them, and repairs the repository.
pub async fn repair(job: &BackupContext, plan: &MaintenancePlan) -> Result<Completion> {
    if plan.unlock {
        locks::remove_all(job).await?;
    } else {
        locks::remove_dead(job).await;
    }
    damage::repair(job).await
}
