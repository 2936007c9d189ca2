//! A simulation of three servers and two managers: partitions, clocks that are off by 5 %, pauses, restarts, lost and late messages.

use super::*;

const LEASE: Span = Span::seconds(15);
const TICK: u64 = 250;
const SERVERS: usize = 3;
const NODES: usize = SERVERS + 2;
const PARTITIONS: usize = 10;

/// A protocol rule that is deliberately broken, to show that the simulation detects the violation.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Flaw {
    CountsFromAnswer,
    NoMargin,
    ForgetsAtRestart,
    BreaksPromise,
    OnePromiseIsEnough,
    DeposedLeaderGrants,
}

#[derive(Clone, Copy)]
enum Message {
    Assign { holder: usize },
    Renew { sent: u64 },
    Granted { sent: u64 },
}

struct Packet {
    due: u64,
    from: usize,
    to: usize,
    epoch: u64,
    message: Message,
}

struct Node {
    /// The speed of the node's clock, as a percentage of real time.
    rate: u64,
    paused_until: u64,
    next: u64,
    assigned: AssignedVolume,
    tenure: HolderLease,
    wait: TakeoverTimer,
    promises: (u64, BTreeSet<Name>),
    /// The timer that kills the node's writer. It outlives the agent, and also fires during a pause.
    timer: u64,
}

struct Simulation {
    rng: u64,
    flaw: Option<Flaw>,
    now: u64,
    nodes: Vec<Node>,
    packets: Vec<Packet>,
    /// The links that are down, with one bit for each direction of each link.
    cut: u64,
    injects_faults: bool,
    leader: usize,
    holder: usize,
    epoch: u64,
}

fn name(node: usize) -> Name {
    Name::parse("server", &format!("s{node}")).unwrap()
}

impl Simulation {
    fn new(rng: u64, flaw: Option<Flaw>) -> Self {
        let node = |at: usize| Node {
            rate: if rng >> at & 1 == 1 { 95 } else { 105 },
            paused_until: 0,
            next: 0,
            assigned: AssignedVolume {
                copies: (0..SERVERS).filter(|other| *other != at).map(name).collect(),
                ..Default::default()
            },
            tenure: HolderLease::default(),
            wait: TakeoverTimer::new(0, LEASE),
            promises: Default::default(),
            timer: 0,
        };
        let nodes = (0..NODES).map(node).collect();
        Self {
            rng,
            flaw,
            now: 0,
            nodes,
            packets: Vec::new(),
            cut: 0,
            injects_faults: false,
            leader: SERVERS,
            holder: 0,
            epoch: 1,
        }
    }

    fn random_below(&mut self, most: u64) -> u64 {
        self.rng = self.rng.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.rng >> 33) % most
    }

    fn clock(&self, node: usize) -> u64 {
        self.now * self.nodes[node].rate / 100
    }

    fn send(&mut self, from: usize, to: usize, epoch: u64, message: Message) {
        let fate = if self.injects_faults { self.random_below(10) } else { 9 };
        let due = self.now + if fate == 1 { self.random_below(20_000) } else { 0 };
        if fate != 0 && self.cut >> (from * NODES + to) & 1 == 0 {
            self.packets.push(Packet { due, from, to, epoch, message });
        }
    }

    fn deliver(&mut self, Packet { from, to, epoch, message, .. }: Packet) {
        let (now, flaw) = (self.clock(to), self.flaw);
        let leads = to == self.leader || to >= SERVERS && flaw == Some(Flaw::DeposedLeaderGrants);
        let node = &mut self.nodes[to];
        match message {
            Message::Assign { holder } if epoch > node.assigned.epoch => {
                (node.assigned.epoch, node.assigned.role) = (epoch, if holder == to { Role::Holder } else { Role::Copy });
                (node.tenure, node.next) = (HolderLease::default(), 0);
            }
            Message::Renew { sent } if leads && epoch == self.epoch || node.assigned.may_promise(epoch) => {
                let margin = if flaw == Some(Flaw::NoMargin) { with_margin(LEASE).0 - LEASE.0 } else { 0 };
                node.wait.extend(now.saturating_sub(margin), LEASE);
                self.send(to, from, epoch, Message::Granted { sent });
            }
            Message::Granted { sent } if epoch == node.assigned.epoch => {
                let is_latest = sent == node.promises.0;
                node.promises.1.extend(is_latest.then(|| name(from)));
                if from >= SERVERS
                    || is_latest && node.assigned.is_promised(&node.promises.1)
                    || flaw == Some(Flaw::OnePromiseIsEnough)
                {
                    node.tenure.renew(if flaw == Some(Flaw::CountsFromAnswer) { now } else { sent }, LEASE);
                }
            }
            _ => {}
        }
    }

    fn act(&mut self, at: usize) {
        let now = self.clock(at);
        if at == self.leader && self.nodes[at].wait.remaining(now).is_none() {
            (self.holder, self.epoch) = ((self.holder + 1 + self.random_below(2) as usize) % SERVERS, self.epoch + 1);
            (self.nodes[at].wait, self.nodes[at].next) = (TakeoverTimer::new(now, LEASE), 0);
        }
        let node = &mut self.nodes[at];
        let (holds, epoch) = (node.assigned.role == Role::Holder, node.assigned.epoch);
        if holds && (node.wait.remaining(now).is_none() || self.flaw == Some(Flaw::BreaksPromise)) {
            node.timer = node.timer.max(node.tenure.deadline);
        }
        if now < node.next {
            return;
        }
        (node.next, node.promises) = (now + renewal_interval(LEASE).0, (now, BTreeSet::new()));
        if holds {
            (0..NODES).for_each(|to| self.send(at, to, epoch, Message::Renew { sent: now }));
        } else if at == self.leader {
            (0..SERVERS).for_each(|to| self.send(at, to, self.epoch, Message::Assign { holder: self.holder }));
        }
    }

    /// Randomly pauses or restarts a node. A manager that restarts becomes the leader.
    fn inject_fault(&mut self) {
        let at = self.random_below(NODES as u64) as usize;
        match self.random_below(200) {
            0 => self.nodes[at].paused_until = self.now + self.random_below(30_000),
            1 => {
                let forgets = self.flaw == Some(Flaw::ForgetsAtRestart);
                self.nodes[at].wait =
                    if forgets { TakeoverTimer { until: 0 } } else { TakeoverTimer::new(self.clock(at), LEASE) };
                self.nodes[at].tenure = HolderLease::default();
                self.leader = if at >= SERVERS { at } else { self.leader };
            }
            _ => {}
        }
    }

    fn writers(&self) -> usize {
        (0..SERVERS).filter(|at| self.clock(*at) < self.nodes[*at].timer).count()
    }

    /// Advances the simulation by one tick, and returns the number of writers.
    fn tick(&mut self) -> usize {
        self.now += TICK;
        if self.injects_faults {
            self.inject_fault();
        }
        while let Some(at) = self.packets.iter().position(|one| one.due.max(self.nodes[one.to].paused_until) <= self.now) {
            let packet = self.packets.swap_remove(at);
            self.deliver(packet);
        }
        for at in 0..NODES {
            if self.nodes[at].paused_until <= self.now {
                self.act(at);
            }
        }
        self.writers()
    }

    fn is_safe_for(&mut self, millis: u64) -> bool {
        (0..millis / TICK).all(|_| self.tick() <= 1)
    }

    fn survives_partitions(&mut self) -> bool {
        (0..PARTITIONS).all(|_| {
            let random = self.random_below(1 << 25) & self.random_below(1 << 25);
            self.cut = [random, isolated(self.holder), isolated(self.leader), 0][self.random_below(4) as usize];
            // Every partition cuts the volume's writer off from the leading manager.
            self.cut |= 1 << (self.holder * NODES + self.leader);
            self.injects_faults = true;
            let (apart, healed) = (self.random_below(60_000), self.random_below(30_000));
            let is_safe = self.is_safe_for(apart);
            self.cut = 0;
            is_safe && self.is_safe_for(healed)
        })
    }
}

fn isolated(node: usize) -> u64 {
    (0..NODES).fold(0, |bits, other| bits | 1 << (node * NODES + other) | 1 << (other * NODES + node))
}

#[test]
fn two_thousand_partitions_never_have_two_writers_and_end_with_one() {
    let mut failovers = 0;
    for seed in 0..200 {
        let mut simulation = Simulation::new(seed, None);
        assert!(simulation.survives_partitions(), "seed {seed}");
        simulation.injects_faults = false;
        assert!(simulation.is_safe_for(90_000) && simulation.writers() == 1, "seed {seed}");
        failovers += simulation.epoch - 1;
    }
    assert!(failovers > 1_000, "{failovers}");
}

#[test]
fn every_rule_is_needed() {
    use Flaw::*;
    for flaw in [CountsFromAnswer, NoMargin, ForgetsAtRestart, BreaksPromise, OnePromiseIsEnough, DeposedLeaderGrants] {
        assert!((0..200).any(|seed| !Simulation::new(seed, Some(flaw)).survives_partitions()), "{flaw:?}");
    }
}

#[test]
fn a_lost_holder_is_replaced_within_the_lease_and_ten_seconds() {
    for seed in 0..32 {
        let mut simulation = Simulation::new(seed, None);
        assert!(simulation.is_safe_for(30_000));
        simulation.cut = isolated(0);
        assert!(simulation.is_safe_for(LEASE.0 + 10_000) && simulation.writers() == 1 && simulation.holder != 0, "seed {seed}");
    }
}

#[test]
fn the_holder_goes_on_without_any_manager() {
    let mut simulation = Simulation::new(0, None);
    assert!(simulation.is_safe_for(30_000));
    simulation.nodes[SERVERS..].iter_mut().for_each(|manager| manager.paused_until = u64::MAX);
    assert!((0..1_000).all(|_| simulation.tick() == 1));
}

#[test]
fn an_extension_is_limited_by_the_lease_and_by_the_age_of_the_copy() {
    let longest = |seconds| limit_extension(Span::seconds(seconds), Span::seconds(600));
    assert_eq!([5, 15, 60].map(longest), [10, 5, 0].map(Span::seconds));
    assert_eq!([300, 1_000].map(|millis| wanted_extension(Span::millis(millis))), [0, 3].map(Span::seconds));
    let replication = Replication { copies: 2, rpo: Span::seconds(20), lease: Span::seconds(5) };
    assert_eq!([2, 10, 60].map(|age| replication.max_extension(Span::seconds(age))), [6, 2, 0].map(Span::seconds));
}
