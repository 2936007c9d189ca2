//! Admission of a volume's settings: size, copies and snapshot schedule.

use crate::{container, mounts, references};
use api::{
    Bytes, ClusterState, Error, Name, Result, Span,
    collections::Order as _,
    volume::{Departure, Driver, Replication, Schedule, Volume, request::VolumeSettings},
};

/// The kernel refuses to resize a btrfs file system to less than this.
pub const RESIZE_MIN: Bytes = Bytes(256 << 20);
const COPIES_MAX: u8 = 3;
const DEFAULT_RPO: Span = Span::seconds(60);
const DEFAULT_LEASE: Span = Span::seconds(15);
/// The shortest lease under which a server may write to a replicated volume. A shorter one would run out whenever the server is
/// busy.
const LEASE_MIN: Span = Span::seconds(3);
const LEASE_MAX: Span = Span::seconds(600);
/// The shortest interval between scheduled snapshots, whose names have a resolution of one second.
const INTERVAL_MIN: Span = Span::seconds(1);
/// The maximum number of snapshots that a schedule retains.
const SNAPSHOTS_MAX: u64 = 1_000;

/// Validates the settings and returns the volume with them applied.
pub fn apply(state: &ClusterState, mut volume: Volume, settings: &VolumeSettings) -> Result<Volume> {
    if let Some(size) = settings.size {
        volume.storage.size = Some(check_new_size(&volume, size)?);
    }
    volume.schedule = schedule(volume.schedule, settings.snapshot_every, settings.snapshot_expire)?;
    if volume.schedule.is_some() {
        super::check_supports_snapshots(&volume)?;
    }
    volume.replication = replication(&volume, settings)?;
    if settings.copies.is_some() || !settings.copy_on.is_empty() {
        place_copies(state, &mut volume, &settings.copy_on)?;
    }
    for (owner, template) in plan::storage::volume::mounting(state, &volume.name).filter(|_| volume.replication.is_some()) {
        references::check_not_owned(state, owner.name().as_str())?;
        mounts::check_volume_mountable(&volume, template)?;
        mounts::check_survives_failover(&volume, owner, template)?;
    }
    Ok(volume)
}

fn check_new_size(Volume { name, storage, .. }: &Volume, size: Bytes) -> Result<Bytes> {
    match storage.size {
        None => Err(Error::usage(format!("volume {name} has no size limit, so it cannot grow"))),
        Some(now) if size < now => Err(Error::usage(format!("volume {name} has {now}, and cannot shrink to {size}"))),
        Some(_) if size < RESIZE_MIN && storage.driver == Driver::Btrfs => {
            Err(Error::usage(format!("a volume cannot grow to less than {RESIZE_MIN}")))
        }
        Some(_) => Ok(size),
    }
}

/// Applies a change to a snapshot schedule. An interval of 0 removes the schedule.
pub fn schedule(before: Option<Schedule>, every: Option<Span>, expire: Option<Span>) -> Result<Option<Schedule>> {
    let Some(every) = every.or(before.map(|before| before.every)).filter(|every| *every != Span(0)) else {
        return expire.map_or(Ok(None), |_| Err(Error::usage("an expiry needs a schedule: say how often snapshots are taken")));
    };
    let expire = Schedule::new(every, expire.or(before.map(|before| before.expire))).expire;
    match expire.0 / every.0 {
        _ if every < INTERVAL_MIN => Err(Error::usage(format!("snapshots cannot be taken more often than every {INTERVAL_MIN}"))),
        0 => Err(Error::usage(format!("snapshots would expire after {expire}, before the next one: keep them at least {every}"))),
        1..=SNAPSHOTS_MAX => Ok(Some(Schedule { every, expire })),
        kept => Err(Error::usage(format!(
            "this would keep {kept} snapshots, and the limit is {SNAPSHOTS_MAX}: let them expire sooner"
        ))),
    }
}

fn replication(volume: &Volume, settings: &VolumeSettings) -> Result<Option<Replication>> {
    let (name, before) = (&volume.name, volume.replication);
    let named = (!settings.copy_on.is_empty()).then(|| u8::try_from(settings.copy_on.len() + 1).unwrap_or(u8::MAX));
    let copies = settings.copies.or(named).or(before.map(|before| before.copies)).unwrap_or(1);
    let rpo = settings.rpo.or(before.map(|before| before.rpo)).unwrap_or(DEFAULT_RPO);
    let lease = settings.lease.or(before.map(|before| before.lease)).unwrap_or(Span(rpo.0 / 3).clamp(LEASE_MIN, DEFAULT_LEASE));
    let complaints = [
        (!(1..=COPIES_MAX).contains(&copies), format!("a volume has 1 to {COPIES_MAX} copies, including the holder's")),
        (named > Some(copies), format!("--copy-on names too many servers for {copies} copies, which include the holder's")),
        (copies == 1 && settings.rpo.or(settings.lease).is_some(), "--rpo and --lease need copies: add --copies 2".to_owned()),
        (
            copies > 1 && volume.capabilities().shared,
            format!("volume {name} is shared, so its copies are up to its share or pool"),
        ),
        (!(LEASE_MIN..=LEASE_MAX).contains(&lease), format!("a lease lasts from {LEASE_MIN} to {LEASE_MAX}")),
        (rpo.0 / 2 < lease.0, format!("a loss of {rpo} cannot be promised: use at least twice the lease of {lease}")),
        // The lease length cannot change, because a new manager could not know that an earlier, longer lease is still valid.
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

fn place_copies(state: &ClusterState, volume: &mut Volume, named: &[Name]) -> Result<()> {
    for server in named.iter().filter(|server| !volume.copies.contains_key(*server)) {
        container::check_server_alive(state, server)?;
        if !plan::storage::volume::copy_servers(state, volume).contains(&server) {
            return Err(Error::conflict(format!(
                "server {server} cannot keep a copy: it has a volume {} itself, or is drained",
                volume.name
            )));
        }
    }
    if volume.holder.is_none() && volume.replication.is_some() {
        return Err(Error::conflict(format!("volume {} has no data to copy until a container mounts it", volume.name)));
    }
    assign_copies(state, volume, named);
    match volume.replication.filter(|wanted| volume.copies.len() + 1 < wanted.copies.into()) {
        Some(wanted) => {
            Err(Error::not_placed(format!("{0} copies need {0} servers that are up", wanted.copies))
                .hint("see: roost server list"))
        }
        None => Ok(()),
    }
}

/// Chooses servers for a replicated volume's copies until it has the configured number: first those in `named`, then those with
/// the newest copies, then the best of the others.
pub fn assign_copies(state: &ClusterState, volume: &mut Volume, named: &[Name]) {
    let wanted = volume.replication.map_or(0, |replication| usize::from(replication.copies) - 1);
    let (others, before) = (plan::storage::volume::copy_servers(state, volume), std::mem::take(&mut volume.copies));
    let mut kept: Vec<&Name> = before.keys().filter(|server| state.servers.contains_key(*server)).collect();
    kept.order_by_key(|server| std::cmp::Reverse(before.get(*server)));
    for server in named.iter().chain(kept).chain(others) {
        if volume.copies.len() < wanted {
            volume.copies.insert(server.clone(), before.get(server).copied().flatten());
        }
    }
    for server in before.into_keys().filter(|server| !volume.copies.contains_key(server)) {
        volume.former.entry(server).or_insert(Departure::Dropped);
    }
}
