//! The manager that the agent uses, and what it knows about the others.

use super::rules::{self, Position};
use crate::manager::outage::Contact;
use base::sync::IgnorePoison as _;
use model::{
    Error, Name, Result,
    assignment::Assignment,
    cluster::{
        generations::{Relation, StorePosition},
        managers::{Leadership, ManagerAddress},
    },
    collections::Order as _,
    path::AGENT_LEADER,
};
use std::{
    collections::BTreeSet,
    net::{Ipv4Addr, SocketAddr},
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;
use wire::{
    client::{Client, Route},
    identity::{Identity, LiveIdentity},
};

/// How long heartbeats may go unacknowledged before the agent looks for another leader. Acknowledgements are 500 ms apart.
pub(super) const ACK_TIMEOUT: Duration = Duration::from_millis(750);
/// The timeout for asking a manager of a small cluster whether it leads, including the handshake. No other question waits for it.
const QUESTION_TIMEOUT: Duration = Duration::from_millis(1500);

/// The way to one manager. Cheap to clone.
#[derive(Clone)]
pub struct ManagerLink {
    pub address: SocketAddr,
    pub client: Client,
    /// A client without the server's certificate, for the requests of containers.
    pub anonymous: Client,
    /// Cancelled when the agent has found a new leader. All requests and streams of `client` then fail.
    pub replaced: CancellationToken,
}

impl ManagerLink {
    fn new(address: SocketAddr, identity: &LiveIdentity) -> Result<Self> {
        let replaced = CancellationToken::new();
        let anonymous = Client::anonymous_until(address, identity, replaced.clone())?;
        Ok(Self { address, anonymous, client: Client::tls_until(address, identity, replaced.clone())?, replaced })
    }
}

/// When the agent asks the managers of its own accord.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    /// Never, because the cluster has one manager.
    Single,
    /// Not now, because the session works.
    Following,
    /// Every few seconds. This server is a manager, and may be part of an old majority that has returned after a recovery.
    Verifying,
    /// Often, because no session works.
    Searching,
}

/// The manager that all parts of the agent use.
pub struct ManagerLocation {
    pub(super) server: Name,
    /// The identity that all of the agent's clients and its API share.
    pub identity: LiveIdentity,
    /// The last manager with which a handshake has failed because of a certificate.
    pub handshake_failed: watch::Sender<SocketAddr>,
    /// Notified when contact with the leader resumes. The CA may have changed meanwhile.
    pub resumed: Notify,
    configured: SocketAddr,
    /// Measures the manager's silence from the opening of a session. An outage, in contrast, lasts until the first assignment.
    pub(super) acks: Contact,
    /// Wakes the search when the mode or the requested addresses may have changed.
    pub(super) changed: Notify,
    link: Mutex<ManagerLink>,
    known: Mutex<Known>,
}

#[derive(Default)]
struct Known {
    /// The managers in the latest assignment.
    managers: Arc<Vec<ManagerAddress>>,
    /// The fingerprints of the keys in that assignment, except those of workers.
    keys: Arc<BTreeSet<String>>,
    /// The number of servers in that assignment.
    servers: usize,
    /// The epoch of that assignment.
    assigned: u64,
    /// The epoch with which the current manager last claimed to lead.
    claimed: u64,
    /// Whether the current manager's latest answer was that it leads.
    is_confirmed: bool,
    is_connected: bool,
    /// The managers that have answered their latest question.
    answering: BTreeSet<SocketAddr>,
    /// The addresses to ask at once.
    requested: BTreeSet<SocketAddr>,
    /// The newest state of the store that this server has seen.
    seen: Option<StorePosition>,
}

impl Known {
    /// Compares a leader's store with what this server has seen. A leader of an older release counts as having all of it.
    fn relation(&self, answer: &Leadership) -> Relation {
        answer.history.as_ref().zip(self.seen.as_ref()).map_or(Relation::Contains, |(history, seen)| history.compare(seen))
    }
}

impl ManagerLocation {
    /// Starts with the manager at the configured address, and without a session.
    pub fn new(server: Name, identity: Identity, configured: SocketAddr) -> Result<Self> {
        let identity = LiveIdentity::from(identity);
        let link = Mutex::new(ManagerLink::new(configured, &identity)?);
        Ok(Self {
            server,
            identity,
            handshake_failed: watch::Sender::new(configured),
            resumed: Notify::new(),
            configured,
            acks: Contact::new(),
            changed: Notify::new(),
            link,
            known: Mutex::default(),
        })
    }

    /// Returns the way to the last known leader. Call this again for each request.
    pub fn link(&self) -> ManagerLink {
        self.link.lock().ignore_poison().clone()
    }

    /// Whether the cluster is known to have several managers.
    pub fn has_several(&self) -> bool {
        !self.known().managers.is_empty()
    }

    /// Takes the managers from an assignment. Returns false, and ignores it, if it comes from a former leader.
    pub fn learn(&self, assignment: &Assignment) -> bool {
        let mut known = self.known();
        if assignment.epoch() < known.assigned {
            return false;
        }
        (known.assigned, known.keys) = (assignment.epoch(), Arc::clone(&assignment.network.mesh.members));
        known.servers = known.keys.len() + assignment.network.mesh.workers.len();
        if std::mem::replace(&mut known.managers, Arc::clone(&assignment.managers)) != assignment.managers {
            self.changed.notify_one();
        }
        true
    }

    /// Records the newest state of the store that this server has seen.
    pub fn set_seen(&self, seen: Option<StorePosition>) {
        self.known().seen = seen;
    }

    /// Records whether a session with the leader is open.
    pub fn set_connected(&self, connected: bool) {
        if connected {
            self.acks.renew();
            self.resumed.notify_one();
        }
        self.known().is_connected = connected;
        self.changed.notify_one();
    }

    /// Records the acknowledgement of a heartbeat.
    pub fn acknowledged(&self) {
        if self.acks.silence() >= 2 * ACK_TIMEOUT {
            self.resumed.notify_one();
        }
        self.acks.acknowledged();
    }

    /// Asks all known managers at once, without the delay that a large cluster otherwise has.
    pub fn search_now(&self) {
        let candidates = self.candidates();
        self.known().requested.extend(candidates);
        self.changed.notify_one();
    }

    /// Handles a manager's announcement by asking it whether it leads. An unknown address is rejected while a session is open,
    /// because the announcement may come from a restored copy of the cluster.
    pub fn handle_announcement(&self, from: &ManagerAddress) -> Result<()> {
        let (address, current) = (self.address_of(from), self.link().address);
        if address == current && !self.has_several() {
            return Ok(());
        }
        let is_known = self.addresses().contains(&address);
        let mut known = self.known();
        if known.is_connected && !is_known {
            return Err(Error::conflict(format!("this server has a manager at {current}")));
        }
        known.requested.insert(address);
        self.changed.notify_one();
        Ok(())
    }

    /// Returns the managers for a new connection of root. Without a leader, those that answer come first.
    pub fn route(&self) -> Route {
        let (link, mut addresses) = (self.link(), self.addresses());
        if self.has_session() {
            return Route { replaced: (addresses.first() == Some(&link.address)).then_some(link.replaced), addresses };
        }
        let known = self.known();
        addresses.order_by_key(|address| !known.answering.contains(address));
        Route { addresses, replaced: None }
    }

    /// Whether one of several managers answers, even if none leads.
    pub fn has_fallback(&self) -> bool {
        let answers = self.addresses().iter().any(|address| self.known().answering.contains(address));
        self.has_several() && (answers || self.has_session())
    }

    /// Returns a random delay that keeps all agents from turning to a manager at the same moment.
    pub fn stagger(&self) -> Duration {
        rules::jitter(self.spread(), base::env::seed())
    }

    /// Returns the number of servers in the cluster.
    pub fn servers(&self) -> usize {
        self.known().servers
    }

    /// Asks a manager that has refused this server whether it is in a position to do so.
    pub async fn is_refusal_binding(&self, address: SocketAddr) -> bool {
        let Ok(client) = self.question_client(address, false) else { return false };
        let answer = self.ask(address, &client).await;
        let known = self.known();
        let has_lost_changes = answer.as_ref().is_ok_and(|answer| known.relation(answer) != Relation::Contains);
        let epoch = answer.map(|answer| answer.epoch);
        // A recovered store also lacks the servers that joined in the lost changes. The manager's error says what to do.
        if has_lost_changes || matches!(epoch, Ok(Some(epoch)) if rules::is_after_recovery(epoch, known.assigned)) {
            return false;
        }
        rules::is_refusal_binding(&epoch, known.assigned, !known.managers.is_empty())
    }

    /// Asks a manager whether it leads. A failed handshake is no answer, and so never shows that this server was deleted.
    pub(super) async fn ask(&self, address: SocketAddr, client: &Client) -> Result<Leadership> {
        client.get_answer(AGENT_LEADER).await.unwrap_or_else(|error| {
            if error.kind == model::Kind::NotAllowed {
                self.handshake_failed.send_replace(address);
            }
            Err(Error::unreachable(error.message))
        })
    }

    pub(super) fn mode(&self) -> Mode {
        let managers = Arc::clone(&self.known().managers);
        if managers.is_empty() {
            Mode::Single
        } else if !self.has_session() {
            Mode::Searching
        } else if managers.iter().any(|manager| manager.server == self.server) {
            Mode::Verifying
        } else {
            Mode::Following
        }
    }

    pub(super) fn spread(&self) -> Duration {
        rules::spread(self.known().servers)
    }

    /// Returns the addresses that a round of the search asks.
    pub fn candidates(&self) -> BTreeSet<SocketAddr> {
        self.addresses().into_iter().chain([self.configured]).collect()
    }

    pub(super) fn take_requested(&self) -> BTreeSet<SocketAddr> {
        std::mem::take(&mut self.known().requested)
    }

    pub(super) fn forget_answers(&self) {
        self.known().answering.clear();
    }

    /// Creates a client that asks a manager whether it leads. Without `any_key`, the assignment must list the manager's key.
    pub(super) fn question_client(&self, address: SocketAddr, any_key: bool) -> Result<Client> {
        let keys = if any_key { Arc::default() } else { Arc::clone(&self.known().keys) };
        Ok(Client::tls_to_member(address, &self.identity, keys)?.with_timeout(QUESTION_TIMEOUT + self.spread()))
    }

    /// Records a manager's answer, or the lack of one, and moves to that manager if it is the leader to follow. Returns whether
    /// the address in use has changed.
    pub(super) fn record_answer(&self, address: SocketAddr, answer: Option<&Leadership>) -> Result<bool> {
        let (is_current, has_session) = (address == self.link().address, self.has_session());
        let mut known = self.known();
        known.answering.remove(&address);
        known.answering.extend(answer.map(|_| address));
        // A single manager at another address whose store is older than what this server has seen is a clone.
        let is_clone = |answer: &Leadership| known.managers.is_empty() && matches!(known.relation(answer), Relation::WentBack(_));
        let answer = answer.filter(|answer| is_current || !is_clone(answer));
        let Some(epoch) = answer.and_then(|answer| answer.epoch).filter(|epoch| *epoch >= known.assigned) else {
            known.is_confirmed &= !is_current;
            return Ok(false);
        };
        // A single manager is not asked repeatedly, so its latest answer may be old.
        let is_confirmed = known.is_confirmed && !known.managers.is_empty();
        let position = Position { assigned: known.assigned, claimed: known.claimed, has_session, is_confirmed };
        let connects = position.should_connect(epoch, is_current);
        if connects || is_current {
            (known.claimed, known.is_confirmed) = (epoch, true);
        }
        if connects {
            let link = ManagerLink::new(address, &self.identity)?;
            known.is_connected = false;
            let former = std::mem::replace(&mut *self.link.lock().ignore_poison(), link);
            former.replaced.cancel();
        }
        Ok(connects && !is_current)
    }

    /// Returns the address at which this server reaches a manager. Loopback works whatever happens to the network.
    pub(super) fn address_of(&self, manager: &ManagerAddress) -> SocketAddr {
        if manager.server == self.server { (Ipv4Addr::LOCALHOST, manager.address.port()).into() } else { manager.address }
    }

    pub(super) fn has_session(&self) -> bool {
        self.known().is_connected && self.acks.silence() < ACK_TIMEOUT
    }

    /// Returns the address in use, followed by those of the other listed managers.
    fn addresses(&self) -> Vec<SocketAddr> {
        let (current, managers) = (self.link().address, Arc::clone(&self.known().managers));
        let listed = managers.iter().map(|manager| self.address_of(manager));
        std::iter::once(current).chain(listed.filter(|address| *address != current)).collect()
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock().ignore_poison()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{self, name};
    use wire::identity::{Authority, Subject};

    fn manager(number: u8) -> ManagerAddress {
        ManagerAddress { server: name(&format!("s{number}")), address: ([192, 0, 2, number], 7443).into() }
    }

    /// Returns the location of server `s1`, in a session with `s2` at epoch 5. It opens no connection.
    fn connected(listed: &[u8]) -> ManagerLocation {
        let authority = Authority::create("test").unwrap();
        let identity = authority.issue(&Subject::Server(name("s1")), Duration::from_secs(60), &[]).unwrap();
        let location = ManagerLocation::new(name("s1"), identity, manager(2).address).unwrap();
        let managers = Arc::new(listed.iter().copied().map(manager).collect::<Vec<_>>());
        assert!(location.learn(&Assignment { managers, ..testing::assignment(5 << 40) }));
        location.set_connected(true);
        location
    }

    fn answer(location: &ManagerLocation, number: u8, epoch: Option<u64>) -> bool {
        let ManagerAddress { server, address } = manager(number);
        location.record_answer(address, Some(&Leadership { server, incarnation: 0, epoch, leader: None, history: None })).unwrap()
    }

    #[test]
    fn an_unknown_manager_address_is_accepted_only_when_disconnected() {
        for location in [connected(&[]), connected(&[2, 3])] {
            assert_eq!(location.handle_announcement(&manager(9)).unwrap_err().kind, model::Kind::Conflict);
            assert!(location.take_requested().is_empty());
            location.set_connected(false);
            location.handle_announcement(&manager(9)).unwrap();
            assert!(location.take_requested().contains(&manager(9).address));
        }
    }

    #[test]
    fn a_single_manager_can_change_its_address_twice_in_one_epoch() {
        let location = connected(&[]);
        location.set_connected(false);
        assert!(answer(&location, 8, Some(5)) && answer(&location, 9, Some(5)));
    }

    #[test]
    fn a_manager_keeps_verifying_its_leader_and_reaches_itself_over_loopback() {
        let location = connected(&[1, 2]);
        assert!(!location.learn(&testing::assignment(4 << 40)));
        assert_eq!(location.mode(), Mode::Verifying);
        assert_eq!(location.route().addresses, [manager(2).address, SocketAddr::from((Ipv4Addr::LOCALHOST, 7443))]);
    }

    #[tokio::test(start_paused = true)]
    async fn root_uses_a_follower_from_the_leaders_silence_until_the_takeover() {
        let location = connected(&[2, 3, 4]);
        let former = location.route().replaced.unwrap();
        location.acknowledged();
        assert_eq!(location.mode(), Mode::Following);
        tokio::time::sleep(ACK_TIMEOUT).await;
        assert_eq!((location.mode(), location.has_fallback()), (Mode::Searching, false));
        assert!(!answer(&location, 4, None) && location.has_fallback() && !former.is_cancelled());
        assert_eq!(location.route().addresses, [4, 2, 3].map(|number| manager(number).address));
        assert!(answer(&location, 3, Some(6)) && former.is_cancelled());
        assert!(!answer(&location, 2, Some(5)));
        assert_eq!(location.link().address, manager(3).address);
    }
}
