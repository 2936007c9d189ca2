//! The manager's side of volume leases, and the fail-over that follows when a lease expires. The rules are in
//! [`api::volume::lease`].
//!
//! A renewal writes the renewal key of the server that holds the volume, with a guard on the volume's record. A fail-over writes
//! that record with a guard on the renewal key. Both are also guarded by the leader key. The store therefore commits only one of
//! the two, however many managers there are.

use super::{
    Volumes, carried,
    records::{stage_state, volume_key},
    volume_ref,
};
use admit::{Actor, access::Caller};
use api::{
    ClusterState, Error, Kind, Name, Result, Span, Timestamp,
    cluster::{event::EventReason, generations::ConflictSubject, server::Liveness, store_key},
    problem::{Problem, ProblemCode},
    view::ChangeSummary,
    volume::{
        Departure, Volume,
        agent_request::Epochs,
        lease::{Grant, Grants, TakeoverTimer, with_margin},
        request::FailOver,
    },
};
use cluster::{Write, clock, codec::encode};
use plan::storage::{
    conflicts,
    volume::{Candidate, Group},
};

/// The maximum number of attempts at a renewal when volume records change concurrently.
const MAX_ATTEMPTS: usize = 3;

/// The outcome of a fail-over attempt.
pub enum Outcome {
    Done(ChangeSummary),
    /// The attempt came too early: the server that holds the volume may still be writing for this long.
    Early(Span),
}

impl Volumes {
    /// Returns the time until which the server that holds a volume may be writing to it. If `renews` is set, extends the lease
    /// first.
    pub fn lease(&self, volume: &Volume, renews: bool) -> TakeoverTimer {
        self.update_lease(volume, renews.then_some(Grant::Normal(volume.epoch)))
    }

    fn update_lease(&self, volume: &Volume, grant: Option<Grant>) -> TakeoverTimer {
        let (now, length) = (clock::now().0, volume.replication.map(|replication| replication.lease).unwrap_or_default());
        let inherited = self.agents.extensions.inherited_wait(length).map_or(0, |left| now + left.0);
        self.tracker.with_entry(&volume.name, |tracked| {
            tracked.lease.take_if(|(epoch, _)| *epoch < volume.epoch);
            let (_, wait) = tracked.lease.get_or_insert((volume.epoch, TakeoverTimer::new(now, length)));
            if let Some(grant) = grant {
                wait.extend(now, grant.length(length));
            }
            TakeoverTimer { until: wait.until.max(inherited) }
        })
    }

    /// Renews the requested leases of the volumes that the calling server still holds at the given epoch, and returns those that
    /// were renewed. A lease gets as much of the `extension` as leaves the volume able to fail over.
    pub async fn renew(&self, actor: &Actor, mut requested: Epochs, extension: Span) -> Result<Grants> {
        let Caller::Server(server) = &actor.caller else { return Err(Error::not_allowed("only an agent may make this request")) };
        for _ in 0..MAX_ATTEMPTS {
            let (cached, mut granted) = (self.cluster.cached(), Grants::new());
            let extension = self.agents.extensions.allow(&cached, extension);
            requested.retain(|name, epoch| {
                let held = cached
                    .state
                    .volumes
                    .get(name)
                    .filter(|volume| volume.holder.as_ref() == Some(server) && volume.epoch == *epoch);
                let is_disputed = conflicts::find(&cached.state, ConflictSubject::Volume, name).is_some();
                let Some(volume) = held.filter(|volume| volume.replication.is_some() && !is_disputed) else { return false };
                let grant = Grant::new(*epoch, extension.min(max_extension(volume)));
                self.update_lease(volume, Some(grant));
                granted.insert(name.clone(), grant);
                true
            });
            let records = requested.keys().map(|name| volume_key(name)).collect();
            let renewal = Write::Put { key: store_key::for_name(store_key::RENEWALS, server), value: encode(&clock::now())? };
            match self.cluster.write_bookkeeping(vec![renewal], Some((&cached, records))).await {
                Err(error) if error.kind == Kind::Conflict => {
                    self.cluster.cache().wait_for_revision(cached.state.revision + 1).await
                }
                outcome => return outcome.map(|()| granted),
            }
        }
        Err(Error::conflict("the volumes kept changing while their leases were renewed"))
    }

    /// Fails a volume over on a user's request. Fails while the lease of the server that holds the volume runs.
    pub async fn fail_over(&self, actor: &Actor, name: &str, asked: &FailOver, dry_run: bool) -> Result<ChangeSummary> {
        let volume = admit::volume::find(&self.state_with_reports().await, name, None)?.record.filter(|volume| !volume.deleting);
        let volume = volume.ok_or_else(|| Error::conflict(format!("volume {name} has no copies")))?;
        match self.try_fail_over(actor, &volume, Some(asked.accept_loss), dry_run).await? {
            Outcome::Done(changed) => Ok(changed),
            Outcome::Early(left) => {
                let error =
                    Error::conflict(format!("the holder of volume {name} may still be writing: its lease runs for {left} more"));
                Err(error.hint(format!("if that server is up, move the volume without loss: roost volume move {name} <server>")))
            }
        }
    }

    /// Makes a server that has a copy of a volume its holder (only writer), once the previous holder is certain to have stopped.
    /// `accepted` is the data loss that the user accepts even if it exceeds the volume's RPO, or `None` for an automatic fail-over.
    pub async fn try_fail_over(&self, actor: &Actor, volume: &Volume, accepted: Option<Span>, dry_run: bool) -> Result<Outcome> {
        let (state, name) = (self.cluster.state(), &volume.name);
        let group = plan::storage::volume::group(&state, name);
        let (holder, members) = members(&state, volume, &group)?;
        // Read the server's renewal key before the in-memory leases. A renewal that those leases do not show yet then fails the
        // guard on that key.
        let renewal_key = store_key::for_name(store_key::RENEWALS, holder);
        let last_renewal = self.cluster.get(&renewal_key).await?.map_or(0, |entry| entry.revision);
        let mut stopped = Timestamp(members.iter().map(|member| self.lease(member, false).until).max().unwrap_or(u64::MAX));
        let mut ready = Vec::new();
        for server in volume.copies.keys() {
            if let Some(promised) = self.promise_expiry(&members, server).await {
                stopped = stopped.max(promised);
                ready.push(server);
            }
        }
        if stopped > clock::now() {
            return Ok(Outcome::Early(stopped.since(clock::now())));
        }
        let candidates: Vec<_> = ready.into_iter().filter_map(|server| candidate(&state, &group, server, stopped)).collect();
        let chosen = plan::storage::volume::choose_failover(volume, &candidates, accepted.unwrap_or_default())?;
        let Candidate { server, loss, .. } = chosen;
        if accepted.is_none() {
            check_automatic(&state, volume, &group, chosen)?;
        }
        let changed = self.cluster.transact(actor, dry_run, |txn| {
            let now = txn.state();
            let is_same = group.iter().all(|name| now.volumes.get(name) == state.volumes.get(name));
            if !is_same || plan::storage::volume::group(&now, name) != group {
                return Err(Error::conflict(format!("volume {name} has changed meanwhile")));
            }
            txn.require_revision(renewal_key.clone(), last_renewal);
            txn.note(format!("fail volume {name} over from {holder} to {server}, losing up to {loss} of writes"));
            for member in &group {
                let message = format!("failed over from {holder} to {server}; up to {loss} of writes stay on {holder}");
                txn.event(volume_ref(member), EventReason::FailedOver, message);
            }
            carried::stage_left_behind(txn, &now, &group, holder);
            stage_state(txn, &plan::storage::volume::relocated(&now, &group, server, Departure::Lost))
        });
        changed.await.map(Outcome::Done)
    }

    /// Returns when `server` may first take over these volumes: a server with a copy can extend the writer's lease by promising
    /// not to take over. Returns `None` if the server does not respond or lacks one of the copies.
    async fn promise_expiry(&self, members: &[&Volume], server: &Name) -> Option<Timestamp> {
        let mut end = Timestamp(0);
        for member in members {
            let seen = self.inspect(server, &member.name).await.ok().filter(|seen| seen.has_copy)?;
            end = end.max(Timestamp(clock::now().0.saturating_add_signed(seen.promised)));
        }
        Some(end)
    }
}

/// Returns the longest extension of a volume's lease after which its newest copy could still take over.
fn max_extension(volume: &Volume) -> Span {
    let newest = volume.copies.values().flatten().max().map_or(Span(0), |taken| clock::now().since(*taken));
    volume.replication.map(|replication| replication.max_extension(newest)).unwrap_or_default()
}

/// Returns the server that holds a group of volumes, and their records. Fails unless all are replicated, because a pod must never
/// start with only part of its data.
fn members<'a>(state: &'a ClusterState, volume: &'a Volume, group: &Group) -> Result<(&'a Name, Vec<&'a Volume>)> {
    let name = &volume.name;
    let holder =
        volume.replication.and(volume.holder.as_ref()).ok_or_else(|| Error::conflict(format!("volume {name} has no copies")))?;
    let member = |other: &String| {
        let found = state.volumes.get(other).filter(|other| other.replication.is_some() && other.holder == volume.holder);
        found
            .map(AsRef::as_ref)
            .ok_or_else(|| Error::conflict(format!("volume {name} cannot fail over without volume {other}, which has no copies")))
    };
    Ok((holder, group.iter().map(member).collect::<Result<_>>()?))
}

/// Returns the error for an automatic fail-over that would lose writes, and leave the volume's users waiting even if the holder
/// returned.
fn nothing_can_run(volume: &str, server: &Name, refusal: &Error) -> Error {
    let reasons = refusal.details.join("; ");
    Error::conflict(format!("volume {volume} does not fail over, because nothing that mounts it can run on {server} ({reasons})"))
        .hint(format!("make room on {server}, or fail over anyway: roost volume failover {volume}"))
}

fn candidate(state: &ClusterState, group: &Group, server: &Name, stopped: Timestamp) -> Option<Candidate> {
    let (mut loss, mut is_fresh) = (Span(0), true);
    for name in group {
        let volume = state.volumes.get(name)?;
        let own = stopped.since((*volume.copies.get(server)?)?);
        (loss, is_fresh) = (loss.max(own), is_fresh && own <= volume.replication?.rpo);
    }
    let fits = admit::volume::moves::state_after_move(state, group, server, clock::now()).is_ok();
    let is_schedulable =
        state.servers.get(server).is_some_and(|spec| spec.is_schedulable()) && state.disk_problem(server).is_none();
    Some(Candidate { server: server.clone(), loss, is_fresh, fits, is_schedulable })
}

/// Returns the copy that would take over by itself if the holder of a volume were lost now. `state` shows the holder as lost.
pub fn predict_failover(state: &ClusterState, volume: &Volume) -> Result<Candidate> {
    let group = plan::storage::volume::group(state, &volume.name);
    let leases = members(state, volume, &group)?.1.into_iter().filter_map(|member| member.replication);
    let stopped = clock::now().after(leases.map(|replication| with_margin(replication.lease)).max().unwrap_or_default());
    let ready = volume.copies.keys().filter(|server| state.liveness(server) == Liveness::Alive);
    let candidates: Vec<_> = ready.filter_map(|server| candidate(state, &group, server, stopped)).collect();
    let chosen = plan::storage::volume::choose_failover(volume, &candidates, Span::default())?;
    check_automatic(state, volume, &group, chosen)?;
    Ok(chosen.clone())
}

/// Refuses an automatic fail-over that leaves anonymous volumes behind, or after which nothing that mounts the volumes could run.
fn check_automatic(state: &ClusterState, volume: &Volume, group: &Group, chosen: &Candidate) -> Result<()> {
    carried::check_none_left_behind(state, &volume.name, group)?;
    if chosen.fits {
        return Ok(());
    }
    admit::volume::moves::check_some_user_fits(state, group, &chosen.server, clock::now())
        .map_err(|refusal| nothing_can_run(&volume.name, &chosen.server, &refusal))
}

/// Returns the reasons why a volume could not fail over automatically now.
pub fn failover_problems(state: &ClusterState, volume: &Volume) -> Vec<Problem> {
    let Some(wanted) = volume.replication else { return Vec::new() };
    let of_copy =
        |code: ProblemCode, server: &Name| Problem::new(code).with_fact("server", server).with_cause(state.outage(server));
    let late = volume.copies.iter().filter_map(|(server, taken)| match taken.map(|taken| clock::now().since(taken)) {
        None => Some(of_copy(ProblemCode::CopyIncomplete, server)),
        Some(age) if age > wanted.max_copy_age() => {
            Some(of_copy(ProblemCode::CopyTooOld, server).with_fact("age", age).with_fact("rpo", wanted.rpo))
        }
        Some(_) => None,
    });
    let few = (volume.copies.len() + 1 < wanted.copies.into())
        .then(|| Problem::new(ProblemCode::TooFewCopies).with_fact("copies", wanted.copies));
    let group = plan::storage::volume::group(state, &volume.name);
    let apart = match members(state, volume, &group) {
        Err(error) => Some(error.message),
        Ok((_, all))
            if all.len() > 1 && !volume.copies.keys().any(|server| all.iter().all(|one| one.copies.contains_key(server))) =>
        {
            Some("no server has copies of all the volumes that are mounted with it".to_owned())
        }
        Ok(_) => carried::check_none_left_behind(state, &volume.name, &group).err().map(|error| error.message),
    };
    late.chain(few).chain(apart.map(|why| Problem::new(ProblemCode::FailoverImpossible).with_detail(why))).collect()
}
