//! The set of DNS names that a server asks the manager for, in a cluster that is too large to send every name to every server.
//!
//! A key is a name without the cluster's domain, or a dotted IPv4 address for a reverse lookup. The DNS server records the keys
//! that it needs, and the agent reports them and lets them expire.

use base::{supervise::Signal, sync::IgnorePoison as _};
use model::assignment::NameTable;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::Ipv4Addr,
    sync::{Mutex, MutexGuard, OnceLock},
    time::Duration,
};

/// The maximum number of DNS names and addresses that a server asks for. It bounds its report and its partial name table.
const KEYS_MAX: usize = 4096;
/// The part of [`KEYS_MAX`] for keys that are not known to exist. Queries for such keys never evict one that does exist.
pub const UNKNOWN_MAX: usize = 1024;
/// The interval between calls of [`NameDemand::expire`].
pub const EXPIRY_PERIOD: Duration = Duration::from_secs(60);
/// The number of periods for which an unused key that exists is kept. Only kept keys resolve during a manager outage.
const EXISTING_PERIODS: u32 = 60;
/// The number of periods for which any other unused key is kept.
const UNKNOWN_PERIODS: u32 = 5;

/// The keys that one server asks for, shared between its DNS server and its agent.
#[derive(Default)]
pub struct NameDemand {
    /// Signalled when a key has been added or removed.
    pub changed: Signal,
    keys: Mutex<Keys>,
    outage_check: OnceLock<Box<dyn Fn() -> bool + Send + Sync>>,
}

#[derive(Default)]
struct Keys {
    existing: BTreeMap<String, LastUse>,
    unknown: BTreeMap<String, LastUse>,
    uses: u64,
}

#[derive(Clone, Copy)]
struct LastUse {
    /// The value of [`Keys::uses`] at that use.
    sequence: u64,
    periods_ago: u32,
}

impl Keys {
    fn len(&self) -> usize {
        self.existing.len() + self.unknown.len()
    }

    /// Puts a key into its class, and evicts the least recently used key of a full class. Returns whether a key was added or
    /// evicted.
    fn put(&mut self, key: &str, exists: bool, last: LastUse) -> bool {
        let (own, other, max) = match exists {
            true => (&mut self.existing, &mut self.unknown, KEYS_MAX - UNKNOWN_MAX),
            false => (&mut self.unknown, &mut self.existing, UNKNOWN_MAX),
        };
        if let Some(known) = own.get_mut(key) {
            *known = last;
            return false;
        }
        let is_new = other.remove(key).is_none();
        own.insert(key.to_owned(), last);
        if own.len() <= max {
            return is_new;
        }
        let oldest = own.iter().min_by_key(|(_, last)| last.sequence).map(|(key, _)| key.clone());
        oldest.is_some_and(|oldest| own.remove(&oldest).is_some())
    }
}

impl NameDemand {
    /// Records a query for a key, and adds the key if it is new. `exists` says whether the name table has an entry for it.
    pub fn record_use(&self, key: &str, exists: bool) {
        let mut keys = self.lock();
        keys.uses += 1;
        let last = LastUse { sequence: keys.uses, periods_ago: 0 };
        if keys.put(key, exists, last) {
            self.changed.wake();
        }
    }

    /// Records that the name table has gained an entry for a key. That neither adds the key nor counts as a use.
    pub fn confirm(&self, key: &str) {
        let mut keys = self.lock();
        if keys.unknown.get(key).copied().is_some_and(|last| keys.put(key, true, last)) {
            self.changed.wake();
        }
    }

    /// Adds the keys that a stored table covers, so that a restarted agent keeps asking for them.
    pub fn restore(&self, table: &NameTable) {
        let Some(covered) = &table.covered else { return };
        let mut unnamed: BTreeSet<Ipv4Addr> = covered.iter().filter_map(|key| key.parse().ok()).collect();
        for address in table.names.values().flatten() {
            unnamed.remove(address);
        }
        for key in covered {
            let is_named = key.parse::<Ipv4Addr>().is_ok_and(|address| !unnamed.contains(&address));
            self.record_use(key, is_named || table.names.contains_key(key));
        }
    }

    /// Counts one [`EXPIRY_PERIOD`], and removes the keys that have been unused for too long. A period that ends during a manager
    /// outage is not counted.
    pub fn expire(&self) {
        if self.is_manager_away() {
            return;
        }
        let keys = &mut *self.lock();
        let before = keys.len();
        for (class, periods) in [(&mut keys.existing, EXISTING_PERIODS), (&mut keys.unknown, UNKNOWN_PERIODS)] {
            class.values_mut().for_each(|last| last.periods_ago += 1);
            class.retain(|_, last| last.periods_ago <= periods);
        }
        if keys.len() != before {
            self.changed.wake();
        }
    }

    /// Removes all keys.
    pub fn clear(&self) {
        if std::mem::take(&mut *self.lock()).len() > 0 {
            self.changed.wake();
        }
    }

    /// Returns the keys in sorted order.
    pub fn keys(&self) -> Vec<String> {
        let keys = self.lock();
        let mut all: Vec<String> = keys.existing.keys().chain(keys.unknown.keys()).cloned().collect();
        drop(keys);
        all.sort();
        all
    }

    /// Sets the function behind [`NameDemand::is_manager_away`]. Only the first call has an effect.
    pub fn set_outage_check(&self, is_away: impl Fn() -> bool + Send + Sync + 'static) {
        self.outage_check.get_or_init(|| Box::new(is_away));
    }

    /// Whether the manager is unreachable, so that waiting for a new key is pointless.
    pub fn is_manager_away(&self) -> bool {
        self.outage_check.get().is_some_and(|is_away| is_away())
    }

    fn lock(&self) -> MutexGuard<'_, Keys> {
        self.keys.lock().ignore_poison()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn has<const N: usize>(demand: &NameDemand, keys: [&str; N]) -> [bool; N] {
        keys.map(|key| demand.keys().iter().any(|own| own == key))
    }

    #[test]
    fn only_a_name_that_exists_evicts_another_that_does() {
        let demand = NameDemand::default();
        (0..KEYS_MAX - UNKNOWN_MAX).for_each(|n| demand.record_use(&format!("c{n}"), true));
        (0..=UNKNOWN_MAX).for_each(|n| demand.record_use(&format!("junk{n}"), false));
        assert_eq!((demand.keys().len(), has(&demand, ["c0", "junk0", "junk1"])), (KEYS_MAX, [true, false, true]));
        demand.record_use("c0", true);
        demand.record_use("web", false);
        assert_eq!(has(&demand, ["c1", "junk1"]), [true, false]);
        demand.confirm("web");
        demand.confirm("unasked");
        assert_eq!(has(&demand, ["c0", "c1", "c2", "web", "unasked"]), [true, false, true, true, false]);
        assert!(demand.keys().is_sorted());
    }

    #[test]
    fn unused_keys_expire_unless_the_manager_is_away() {
        let demand = NameDemand::default();
        let covered = Some(["10.0.1.2", "10.0.1.3", "junk", "web"].map(str::to_owned).into());
        let mut table = NameTable { covered, ..NameTable::default() };
        table.names.insert("web".to_owned(), vec![Ipv4Addr::new(10, 0, 1, 2)]);
        demand.restore(&table);
        assert_eq!(demand.keys().len(), 4);
        (0..=UNKNOWN_PERIODS).for_each(|_| demand.expire());
        assert_eq!(demand.keys(), ["10.0.1.2", "web"]);
        let changes = demand.changed.listen();
        demand.record_use("web", true);
        assert!(!changes.has_changed().unwrap(), "a repeated query sends no report");
        (0..EXISTING_PERIODS).for_each(|_| demand.expire());
        assert!(changes.has_changed().unwrap());
        demand.set_outage_check(|| true);
        (0..=EXISTING_PERIODS).for_each(|_| demand.expire());
        assert_eq!(demand.keys(), ["web"]);
    }
}
