//! The manager's side of the leases of primaries. The rules are in [`api::volume::lease`].

use crate::{managed::databases::Databases, state::records::stored_db};
use admit::{Actor, access::Caller};
use api::{
    ClusterState, Error, Name, Result, Span,
    cluster::{server::Liveness, store_key},
    primitives::name::database_volume,
    resource::{self, Db},
    volume::{
        agent_request::Epochs,
        lease::{self, Grant, Grants, TakeoverTimer},
    },
};
use base::sync::IgnorePoison as _;
use cluster::{Write, clock, codec::encode};
use plan::db_failover::{self, LEASE};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

/// The maximum number of attempts at a renewal when records change concurrently.
const MAX_ATTEMPTS: usize = 3;

/// The time until which each primary may have a lease, with its epoch. A new leader starts with a full wait. Cheap to clone.
#[derive(Clone, Default)]
pub struct Leases(Arc<Mutex<BTreeMap<Name, (u64, TakeoverTimer)>>>);

impl Leases {
    fn with_timer<T>(&self, name: &Name, db: &Db, work: impl FnOnce(&mut TakeoverTimer, u64) -> T) -> T {
        let (now, epoch, mut all) = (base::env::boot_millis(), db_failover::epoch(db), self.0.lock().ignore_poison());
        let (known, timer) = all.entry(name.clone()).or_insert((epoch, TakeoverTimer::new(now, LEASE)));
        if std::mem::replace(known, epoch) != epoch {
            timer.extend(now, LEASE);
        }
        work(timer, now)
    }

    pub(super) fn extend(&self, name: &Name, db: &Db, length: Span) {
        self.with_timer(name, db, |timer, now| timer.extend(now, length));
    }
}

impl Databases {
    /// Returns how long the primary may still run under a lease from this manager or an earlier leader.
    pub(super) fn remaining_lease(&self, name: &Name, db: &Db) -> Option<Span> {
        self.leases.with_timer(name, db, |timer, now| timer.remaining(now)).max(self.agents.extensions.inherited_wait(LEASE))
    }

    /// Forgets the lease of an instance that no longer has automatic fail-over.
    pub fn forget_lease(&self, name: &Name) {
        self.leases.0.lock().ignore_poison().remove(name);
    }

    /// Refuses to replace a primary on a lost server that may still run under its lease.
    pub(in crate::managed::databases) fn require_lease_ended(&self, state: &ClusterState, name: &Name) -> Result<()> {
        let db = stored_db(state, name).filter(|db| db.failover.is_automatic() && state.liveness(&db.server) == Liveness::Lost);
        let Some(left) = db.and_then(|db| self.remaining_lease(name, db)) else { return Ok(()) };
        Err(Error::conflict(format!("the primary of {name} may still be writing: its lease runs for {left} more"))
            .hint("repeat the command"))
    }

    /// Renews those of the requested leases that belong to primaries on the calling server, and returns them.
    pub async fn renew_leases(&self, actor: &Actor, requested: &Epochs, extension: Span) -> Result<Grants> {
        let Caller::Server(server) = &actor.caller else { return Err(Error::not_allowed("only an agent may make this request")) };
        for _ in 0..MAX_ATTEMPTS {
            let (cached, mut granted, mut guards) = (self.cluster.cached(), Grants::new(), Vec::new());
            let extension = lease::limit_extension(LEASE, self.agents.extensions.allow(&cached, extension));
            for (record, db) in db_failover::automatic(&cached.state) {
                let volume = database_volume(&record.name);
                if let Some(epoch) = requested.get(&volume).filter(|epoch| db_failover::may_renew(db, server, **epoch)) {
                    let grant = Grant::new(*epoch, extension);
                    self.leases.extend(&record.name, db, grant.length(LEASE));
                    guards.push(store_key::for_resource(resource::Kind::Db, &record.name));
                    granted.insert(volume, grant);
                }
            }
            if granted.is_empty() {
                return Ok(granted);
            }
            let renewal = Write::Put { key: store_key::for_name(store_key::RENEWALS, server), value: encode(&clock::now())? };
            match self.cluster.write_bookkeeping(vec![renewal], Some((&cached, guards))).await {
                Err(error) if error.kind == api::Kind::Conflict => {
                    self.cluster.cache().wait_for_revision(cached.state.revision + 1).await;
                }
                outcome => return outcome.map(|()| granted),
            }
        }
        Err(Error::conflict("the databases kept changing while their leases were renewed"))
    }
}
