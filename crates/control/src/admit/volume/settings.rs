//! Size, copies and schedule of a volume.

use crate::admit::{container, mounts, references};
use api::{
    Bytes, Error, Name, Result, Snapshot, Span,
    volume::{Departure, Driver, Replication, Schedule, Volume, request::VolumeSettings},
};

/// The kernel refuses to resize a btrfs to less.
const GROWN_MIN: Bytes = Bytes(256 << 20);
const COPIES_MAX: u8 = 3;
const RPO: Span = Span::seconds(60);
const LEASE: Span = Span::seconds(15);
/// A shorter lease would run out whenever a server is busy.
const LEASE_MIN: Span = Span::seconds(3);
const LEASE_MAX: Span = Span::seconds(600);
/// Scheduled snapshots are named by the second.
const EVERY_MIN: Span = Span::seconds(1);
/// A schedule keeps at most so many snapshots.
const KEPT_MAX: u64 = 1_000;

/// The volume with these settings.
pub fn apply(snapshot: &Snapshot, mut volume: Volume, asked: &VolumeSettings) -> Result<Volume> {
    if let Some(size) = asked.size {
        volume.storage.size = Some(grown(&volume, size)?);
    }
    volume.schedule = schedule(volume.schedule, asked.snapshot_every, asked.snapshot_expire)?;
    if volume.schedule.is_some() {
        super::has_snapshots(&volume)?;
    }
    volume.replication = replication(&volume, asked)?;
    if asked.copies.is_some() || !asked.copy_on.is_empty() {
        place_copies(snapshot, &mut volume, &asked.copy_on)?;
    }
    for (owner, template) in plan::volume::mounting(snapshot, &volume.name).filter(|_| volume.replication.is_some()) {
        references::unowned(snapshot, owner.name().as_str())?;
        mounts::suits(&volume, template)?;
        mounts::survives(&volume, owner, template)?;
    }
    Ok(volume)
}

fn grown(Volume { name, storage, .. }: &Volume, size: Bytes) -> Result<Bytes> {
    match storage.size {
        None => Err(Error::usage(format!("volume {name} has no size limit, so it cannot grow"))),
        Some(now) if size < now => Err(Error::usage(format!("volume {name} has {now}, and cannot shrink to {size}"))),
        Some(_) if size < GROWN_MIN && storage.driver == Driver::Btrfs => {
            Err(Error::usage(format!("a volume cannot grow to less than {GROWN_MIN}")))
        }
        Some(_) => Ok(size),
    }
}

/// A schedule after a change. An interval of 0 ends it.
pub fn schedule(before: Option<Schedule>, every: Option<Span>, expire: Option<Span>) -> Result<Option<Schedule>> {
    let Some(every) = every.or(before.map(|before| before.every)).filter(|every| *every != Span(0)) else {
        return expire.map_or(Ok(None), |_| Err(Error::usage("an expiry needs a schedule: say how often snapshots are taken")));
    };
    let expire = Schedule::new(every, expire.or(before.map(|before| before.expire))).expire;
    match expire.0 / every.0 {
        _ if every < EVERY_MIN => Err(Error::usage(format!("snapshots cannot be taken more often than every {EVERY_MIN}"))),
        0 => Err(Error::usage(format!("snapshots would expire after {expire}, before the next one: keep them at least {every}"))),
        1..=KEPT_MAX => Ok(Some(Schedule { every, expire })),
        kept => {
            Err(Error::usage(format!("this would keep {kept} snapshots, and {KEPT_MAX} is the most: let them expire sooner")))
        }
    }
}

fn replication(volume: &Volume, asked: &VolumeSettings) -> Result<Option<Replication>> {
    let (name, before) = (&volume.name, volume.replication);
    let named = (!asked.copy_on.is_empty()).then(|| u8::try_from(asked.copy_on.len() + 1).unwrap_or(u8::MAX));
    let copies = asked.copies.or(named).or(before.map(|before| before.copies)).unwrap_or(1);
    let rpo = asked.rpo.or(before.map(|before| before.rpo)).unwrap_or(RPO);
    let lease = asked.lease.or(before.map(|before| before.lease)).unwrap_or(Span(rpo.0 / 3).clamp(LEASE_MIN, LEASE));
    let complaints = [
        (!(1..=COPIES_MAX).contains(&copies), format!("a volume has 1 to {COPIES_MAX} copies, including the holder's")),
        (named > Some(copies), format!("--copy-on names too many servers for {copies} copies, which include the holder's")),
        (copies == 1 && asked.rpo.or(asked.lease).is_some(), "--rpo and --lease need copies: add --copies 2".to_owned()),
        (
            copies > 1 && volume.capabilities().shared,
            format!("volume {name} is shared, so its copies are up to its share or pool"),
        ),
        (!(LEASE_MIN..=LEASE_MAX).contains(&lease), format!("a lease lasts from {LEASE_MIN} to {LEASE_MAX}")),
        (rpo.0 / 2 < lease.0, format!("a loss of {rpo} cannot be promised: use at least twice the lease of {lease}")),
        // A new manager could not know that a longer lease is still running.
        (
            before.is_some_and(|before| before.lease != lease),
            format!("the lease of volume {name} cannot change while it has copies: set --copies 1 first"),
        ),
    ];
    match complaints.into_iter().find(|(is_wrong, _)| *is_wrong) {
        Some((_, why)) => Err(Error::usage(why)),
        None => Ok((copies > 1).then_some(Replication { copies, rpo, lease })),
    }
}

fn place_copies(snapshot: &Snapshot, volume: &mut Volume, named: &[Name]) -> Result<()> {
    for server in named.iter().filter(|server| !volume.copies.contains_key(*server)) {
        container::present(snapshot, server)?;
        if !plan::volume::copy_servers(snapshot, volume).contains(&server) {
            return Err(Error::conflict(format!(
                "server {server} cannot keep a copy: it has a volume {} itself, or is drained",
                volume.name
            )));
        }
    }
    if volume.holder.is_none() && volume.replication.is_some() {
        return Err(Error::conflict(format!("volume {} has no data to copy until a container mounts it", volume.name)));
    }
    fill(snapshot, volume, named);
    match volume.replication.filter(|wanted| volume.copies.len() + 1 < wanted.copies.into()) {
        Some(wanted) => {
            Err(Error::not_placed(format!("{0} copies need {0} servers that are up", wanted.copies))
                .hint("see: roost server list"))
        }
        None => Ok(()),
    }
}

/// Gives a volume as many copies as it should have: on the named servers, then where the newest ones are, then on the best others.
pub fn fill(snapshot: &Snapshot, volume: &mut Volume, named: &[Name]) {
    let wanted = volume.replication.map_or(0, |replication| usize::from(replication.copies) - 1);
    let (others, before) = (plan::volume::copy_servers(snapshot, volume), std::mem::take(&mut volume.copies));
    let mut kept: Vec<&Name> = before.keys().filter(|server| snapshot.servers.contains_key(*server)).collect();
    kept.sort_by_key(|server| std::cmp::Reverse(before.get(*server)));
    for server in named.iter().chain(kept).chain(others) {
        if volume.copies.len() < wanted {
            volume.copies.insert(server.clone(), before.get(server).copied().flatten());
        }
    }
    for server in before.into_keys().filter(|server| !volume.copies.contains_key(server)) {
        volume.former.entry(server).or_insert(Departure::Dropped);
    }
}
