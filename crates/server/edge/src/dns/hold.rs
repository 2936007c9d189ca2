//! Holds queries for keys that a partial name table does not cover, until the manager has sent them.

use super::question::Uncovered;
use base::{supervise::Signal, sync::IgnorePoison as _};
use driver::name_demand::{NameDemand, UNKNOWN_MAX};
use std::{
    collections::HashMap,
    net::IpAddr,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::{
    sync::watch,
    time::{Instant, timeout_at},
};

/// The maximum number of held queries. The demand has room for the keys of all of them.
const HELD_MAX: usize = UNKNOWN_MAX;
/// The maximum number of held queries from one client, so that one container cannot use them all.
const HELD_PER_CLIENT: usize = 256;
/// The longest wait for a key. It is less than the two seconds after which Roost's containers retry.
const HOLD_TIMEOUT: Duration = Duration::from_millis(1500);
/// The longest wait for a name that may be external, which leaves time to forward the query afterwards.
const EXTERNAL_HOLD_TIMEOUT: Duration = Duration::from_millis(500);

/// The held queries of one DNS server.
#[derive(Default)]
pub struct HeldQueries {
    /// Signalled after the name table has been replaced.
    pub new_table: Signal,
    /// Each hold has a clone of its client's `Arc`, so the reference count tracks the client's held queries.
    clients: Mutex<HashMap<IpAddr, Arc<()>>>,
}

/// The permit for one query to wait for new name tables.
pub struct Hold {
    tables: watch::Receiver<u64>,
    deadline: Instant,
    _client: Arc<()>,
}

impl HeldQueries {
    /// Asks for a query's key, and returns its permit to wait. Returns `None` if too many queries wait or the manager is away.
    pub fn hold(&self, demand: &NameDemand, uncovered: &Uncovered, from: IpAddr) -> Option<Hold> {
        let client = self.admit(from)?;
        demand.record_use(&uncovered.key, false);
        let tables = self.new_table.listen();
        let deadline = base::env::timer() + if uncovered.may_be_external { EXTERNAL_HOLD_TIMEOUT } else { HOLD_TIMEOUT };
        (!demand.is_manager_away()).then_some(Hold { tables, deadline, _client: client })
    }

    fn admit(&self, from: IpAddr) -> Option<Arc<()>> {
        let held = |client: &Arc<()>| Arc::strong_count(client) - 1;
        let mut clients = self.clients.lock().ignore_poison();
        clients.retain(|_, client| held(client) > 0);
        let total: usize = clients.values().map(held).sum();
        let client = clients.entry(from).or_default();
        (total < HELD_MAX && held(client) < HELD_PER_CLIENT).then(|| Arc::clone(client))
    }
}

impl Hold {
    /// Waits until the name table is replaced. Returns `false` once the query has waited long enough.
    pub async fn next_table(&mut self) -> bool {
        base::env::timer() < self.deadline && matches!(timeout_at(self.deadline, self.tables.changed()).await, Ok(Ok(())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn held_queries_are_limited_for_each_client_and_in_total() {
        let (queries, demand) = (HeldQueries::default(), NameDemand::default());
        let flood = |host: u8| -> Vec<Hold> {
            let uncovered = Uncovered { key: format!("c{host}"), may_be_external: false };
            (0..300).filter_map(|_| queries.hold(&demand, &uncovered, [10, 0, 1, host].into())).collect()
        };
        let held = [1, 2, 3, 4, 5].map(flood);
        assert_eq!(held.each_ref().map(Vec::len), [256, 256, 256, 256, 0]);
        assert_eq!(demand.keys(), ["c1", "c2", "c3", "c4"]);
        drop(held);
        assert_eq!(flood(5).len(), 256);
    }
}
