//! Takes, restores and expires volume snapshots. Pods are frozen while a snapshot is taken, and stopped while one is restored.
//! All functions block.

use super::{
    lifecycle,
    locks::{Quiesced, VolumeLock},
    store::{self, SNAPSHOTS, VolumeStore, volume_error},
};
use crate::engine::context::AgentContext;
use model::{
    Error, Result, Span, Timestamp,
    volume::{Schedule, VolumeSnapshot, agent_request::Snapshots},
};
use std::{io, sync::Arc};

/// Locks and opens the volumes that `order` names, then runs `work` on them.
fn with_volumes<T>(ctx: &AgentContext, order: &Snapshots, work: impl FnOnce(&[VolumeStore]) -> io::Result<T>) -> Result<T> {
    let done = (|| {
        store::validate_name(&order.name)?;
        let _claims = order.volumes.iter().map(|name| VolumeLock::volume(ctx, name)).collect::<io::Result<Vec<_>>>()?;
        work(&order.volumes.iter().map(|name| VolumeStore::open(ctx, name)).collect::<io::Result<Vec<_>>>()?)
    })();
    ctx.storage.wake();
    done.map_err(volume_error(ctx, &Vec::from_iter(order.volumes.clone()).join(", ")))
}

/// Takes a snapshot of several volumes at the same point in time.
pub fn create(ctx: &Arc<AgentContext>, order: &Snapshots) -> Result<()> {
    create_with(ctx, order, || Ok(()))
}

/// Like [`create`], but also runs `meanwhile` while the pods are frozen.
pub fn create_with<T>(ctx: &Arc<AgentContext>, order: &Snapshots, meanwhile: impl FnOnce() -> io::Result<T>) -> Result<T> {
    with_volumes(ctx, order, |disks| {
        if let Some(disk) = disks.iter().find(|disk| disk.snapshot(&order.name).is_ok()) {
            return Err(io::Error::other(Error::conflict(format!(
                "volume {} has a snapshot {} already",
                disk.location.name, order.name
            ))));
        }
        let info = |taken: Timestamp| VolumeSnapshot {
            name: order.name.clone(),
            taken,
            expires: order.expire.map(|kept| taken.after(kept)),
            scheduled: false,
        };
        capture(ctx, disks, info, meanwhile)
    })
}

fn capture<T>(
    ctx: &Arc<AgentContext>,
    disks: &[VolumeStore],
    info: impl FnOnce(Timestamp) -> VolumeSnapshot,
    meanwhile: impl FnOnce() -> io::Result<T>,
) -> io::Result<T> {
    let (mut works, mut copiers) = (Vec::new(), Vec::new());
    for disk in disks {
        let (live, work) = (disk.live()?, disk.scratch()?);
        let mut copier = disk.driver.copier(&live, &work.data)?;
        copier.mark_as_snapshot(disk.list(SNAPSHOTS).last().and_then(|newest| disk.snapshot(&newest.name).ok()).as_deref());
        copiers.push(copier);
        works.push(work);
    }
    copiers.iter_mut().try_for_each(|copier| copier.prepare())?;
    let quiet = Quiesced::freeze(ctx, disks.iter().map(|disk| disk.location.name.clone()).collect())?;
    let info = info(store::now());
    copiers.iter_mut().try_for_each(|copier| copier.capture())?;
    let result = meanwhile()?;
    drop(quiet);
    copiers.iter_mut().try_for_each(|copier| copier.flush())?;
    works.iter().try_for_each(|work| work.save_as_snapshot(SNAPSHOTS, &info))?;
    Ok(result)
}

/// Restores volumes from a snapshot. All are copied before any is replaced, so a full disk leaves them unchanged.
pub fn restore(ctx: &Arc<AgentContext>, order: &Snapshots) -> Result<()> {
    with_volumes(ctx, order, |disks| {
        let mut works = Vec::new();
        for disk in disks {
            let (snapshot, work) = (disk.snapshot(&order.name)?, disk.scratch()?);
            disk.copy(&snapshot, &work.data)?;
            works.push(work);
        }
        lifecycle::replace(ctx, &works)
    })
}

/// Deletes a snapshot from each of the volumes that has it.
pub fn delete(ctx: &Arc<AgentContext>, order: &Snapshots) -> Result<()> {
    with_volumes(ctx, order, |disks| {
        disks
            .iter()
            .filter(|disk| disk.snapshot(&order.name).is_ok())
            .try_for_each(|disk| disk.delete_snapshot(SNAPSHOTS, &order.name))
    })
}

/// Deletes a volume's expired snapshots and takes its scheduled snapshot, whichever is due. Deleting comes first, which frees
/// space for the new snapshot. Returns the time until either is due next.
pub(super) fn rotate(ctx: &Arc<AgentContext>, name: &str, schedule: Option<Schedule>) -> io::Result<Option<Span>> {
    let disk = VolumeStore::open(ctx, name)?;
    let next = |disk: &VolumeStore| next_task(&disk.list(SNAPSHOTS), schedule, store::now());
    if next(&disk).is_some_and(|(left, _)| left == Span(0)) {
        let _claim = VolumeLock::volume(ctx, name)?;
        match next(&disk) {
            Some((Span(0), SnapshotTask::Expire(snapshot))) => disk.delete_snapshot(SNAPSHOTS, &snapshot)?,
            Some((Span(0), SnapshotTask::Take(kept))) => {
                let info = |_| VolumeSnapshot { scheduled: true, ..disk.new_snapshot_info("auto", Some(kept)) };
                capture(ctx, std::slice::from_ref(&disk), info, || Ok(()))?;
            }
            _ => {}
        }
    }
    Ok(next(&disk).map(|(left, _)| left))
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum SnapshotTask {
    Expire(String),
    Take(Span),
}

/// Returns the next snapshot to take or delete, and the time until that is due. The newest scheduled snapshot does not expire
/// until there is a newer one.
fn next_task(all: &[VolumeSnapshot], schedule: Option<Schedule>, now: Timestamp) -> Option<(Span, SnapshotTask)> {
    // Ignore snapshots dated in the future. They were taken before the clock was set back, and must not delay the schedule.
    let newest = schedule.and(all.iter().rfind(|one| one.scheduled && one.taken <= now));
    let take =
        schedule.map(|plan| (newest.map_or(now, |one| one.taken.after(plan.every)).since(now), SnapshotTask::Take(plan.expire)));
    let others = all.iter().filter(|one| Some(*one) != newest);
    others.filter_map(|one| Some((one.expires?.since(now), SnapshotTask::Expire(one.name.clone())))).chain(take).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expiry_comes_first_and_spares_the_newest_of_a_schedule() {
        let at = |taken: u64| VolumeSnapshot {
            name: taken.to_string(),
            taken: Timestamp(taken),
            expires: Some(Timestamp(taken + 30)),
            scheduled: true,
        };
        let schedule = Some(Schedule { every: Span(10), expire: Span(30) });
        let (take, expire) =
            (|left| Some((Span(left), SnapshotTask::Take(Span(30)))), Some((Span(0), SnapshotTask::Expire("10".to_owned()))));
        assert_eq!(next_task(&[at(10), at(20)], schedule, Timestamp(23)), take(7));
        assert_eq!(next_task(&[at(10), at(20)], schedule, Timestamp(900)), expire);
        assert_eq!(next_task(&[at(10)], schedule, Timestamp(900)), take(0));
        assert_eq!(next_task(&[at(10)], None, Timestamp(900)), expire);
        assert_eq!(next_task(&[at(900)], schedule, Timestamp(10)), take(0));
    }
}
