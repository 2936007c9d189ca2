//! Snapshots of volumes: taken while their pods are frozen, restored while they are stopped. Everything here blocks.

use super::{
    disk::{self, Disk, SNAPSHOTS, failed},
    life,
    quiet::{Claim, Quiet},
};
use crate::inner::Inner;
use api::{
    Error, Result, Span, Timestamp,
    volume::{Schedule, VolumeSnapshot, order::Snapshots},
};
use std::{io, sync::Arc};

/// Claims and opens the volumes of an order for some work.
fn with_disks<T>(inner: &Inner, order: &Snapshots, work: impl FnOnce(&[Disk]) -> io::Result<T>) -> Result<T> {
    let done = (|| {
        disk::check(&order.name)?;
        let _claims = order.volumes.iter().map(|name| Claim::volume(inner, name)).collect::<io::Result<Vec<_>>>()?;
        work(&order.volumes.iter().map(|name| Disk::open(inner, name)).collect::<io::Result<Vec<_>>>()?)
    })();
    inner.storage.wake();
    done.map_err(failed(inner, &Vec::from_iter(order.volumes.clone()).join(", ")))
}

/// Takes a snapshot of several volumes at one moment.
pub fn take(inner: &Arc<Inner>, order: &Snapshots) -> Result<()> {
    take_with(inner, order, || Ok(()))
}

/// The same, and does something else while the pods are frozen.
pub fn take_with<T>(inner: &Arc<Inner>, order: &Snapshots, meanwhile: impl FnOnce() -> io::Result<T>) -> Result<T> {
    with_disks(inner, order, |disks| {
        if let Some(disk) = disks.iter().find(|disk| disk.snapshot(&order.name).is_ok()) {
            return Err(io::Error::other(Error::conflict(format!(
                "volume {} has a snapshot {} already",
                disk.site.name, order.name
            ))));
        }
        let info = |taken: Timestamp| VolumeSnapshot {
            name: order.name.clone(),
            taken,
            expires: order.expire.map(|kept| taken.after(kept)),
            scheduled: false,
        };
        capture(inner, disks, info, meanwhile)
    })
}

fn capture<T>(
    inner: &Arc<Inner>,
    disks: &[Disk],
    info: impl FnOnce(Timestamp) -> VolumeSnapshot,
    meanwhile: impl FnOnce() -> io::Result<T>,
) -> io::Result<T> {
    let (mut works, mut copiers) = (Vec::new(), Vec::new());
    for disk in disks {
        let (live, work) = (disk.live()?, disk.work()?);
        copiers.push(disk.driver.copier(&live, &work.data)?);
        works.push(work);
    }
    copiers.iter_mut().try_for_each(|copier| copier.prepare())?;
    let quiet = Quiet::freeze(inner, disks.iter().map(|disk| disk.site.name.clone()).collect())?;
    let info = info(disk::now());
    copiers.iter_mut().try_for_each(|copier| copier.capture())?;
    let result = meanwhile()?;
    drop(quiet);
    copiers.iter_mut().try_for_each(|copier| copier.flush())?;
    works.iter().try_for_each(|work| work.keep(SNAPSHOTS, &info))?;
    Ok(result)
}

/// Puts volumes back as they were. All are copied before any is replaced, so a full disk changes nothing.
pub fn restore(inner: &Arc<Inner>, order: &Snapshots) -> Result<()> {
    with_disks(inner, order, |disks| {
        let mut works = Vec::new();
        for disk in disks {
            let (snapshot, work) = (disk.snapshot(&order.name)?, disk.work()?);
            disk.copy(&snapshot, &work.data)?;
            works.push(work);
        }
        life::replace(inner, &works)
    })
}

/// Deletes a snapshot in the volumes that have it.
pub fn forget(inner: &Arc<Inner>, order: &Snapshots) -> Result<()> {
    with_disks(inner, order, |disks| {
        disks.iter().filter(|disk| disk.snapshot(&order.name).is_ok()).try_for_each(|disk| disk.forget(SNAPSHOTS, &order.name))
    })
}

/// Deletes what has expired, which makes room, and then takes the snapshot that is due. Returns the time until there is more to do.
pub(super) fn rotate(inner: &Arc<Inner>, name: &str, schedule: Option<Schedule>) -> io::Result<Option<Span>> {
    let disk = Disk::open(inner, name)?;
    let next = |disk: &Disk| agenda(&disk.list(SNAPSHOTS), schedule, disk::now());
    if next(&disk).is_some_and(|(left, _)| left == Span(0)) {
        let _claim = Claim::volume(inner, name)?;
        match next(&disk) {
            Some((Span(0), Chore::Expire(snapshot))) => disk.forget(SNAPSHOTS, &snapshot)?,
            Some((Span(0), Chore::Take(kept))) => {
                let info = |_| VolumeSnapshot { scheduled: true, ..disk.dated("auto", Some(kept)) };
                capture(inner, std::slice::from_ref(&disk), info, || Ok(()))?;
            }
            _ => {}
        }
    }
    Ok(next(&disk).map(|(left, _)| left))
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Chore {
    Expire(String),
    Take(Span),
}

/// The next chore, and the time until it. A schedule's newest snapshot stays until there is a newer one.
fn agenda(all: &[VolumeSnapshot], schedule: Option<Schedule>, now: Timestamp) -> Option<(Span, Chore)> {
    // One from the future was taken before the clock was set back, and must not hold up the schedule.
    let newest = schedule.and(all.iter().rfind(|one| one.scheduled && one.taken <= now));
    let take = schedule.map(|plan| (newest.map_or(now, |one| one.taken.after(plan.every)).since(now), Chore::Take(plan.expire)));
    let others = all.iter().filter(|one| Some(*one) != newest);
    others.filter_map(|one| Some((one.expires?.since(now), Chore::Expire(one.name.clone())))).chain(take).min()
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
        let (take, expire) = (|left| Some((Span(left), Chore::Take(Span(30)))), Some((Span(0), Chore::Expire("10".to_owned()))));
        assert_eq!(agenda(&[at(10), at(20)], schedule, Timestamp(23)), take(7));
        assert_eq!(agenda(&[at(10), at(20)], schedule, Timestamp(900)), expire);
        assert_eq!(agenda(&[at(10)], schedule, Timestamp(900)), take(0));
        assert_eq!(agenda(&[at(10)], None, Timestamp(900)), expire);
        assert_eq!(agenda(&[at(900)], schedule, Timestamp(10)), take(0));
    }
}
