//! Evaluates a job's server preferences, affinity and spread while its instances are placed.
//!
//! Each rule counts the instances that it selects in each domain, which is the set of servers with one value of a label. The
//! instances of the slot that is being placed are not counted, because the new one replaces them.

use super::{fleet::Fleet, labels};
use api::{
    object::LabelSelector,
    plan::Exclusion,
    spec::{JobSpec, PodTemplate, TaintEffect},
};
use std::collections::{BTreeMap, HashMap};

/// The penalty for each instance in a domain under a spread without a limit. It equals the highest weight of a preference.
const SPREAD_PENALTY: i64 = 100;
/// The penalty for a server without the label of such a spread. It exceeds that of any domain.
const UNLABELLED_PENALTY: i64 = 1 << 40;
/// The penalty for a taint that only discourages. It exceeds the weights of ordinary preferences.
const TAINT_PENALTY: i64 = 1 << 20;

/// What a rule does with the number of selected instances in a server's domain.
#[derive(Clone, Copy)]
enum Effect {
    Together,
    Apart,
    /// Adds this penalty for each instance.
    Penalty(i64),
    /// Limits the difference from the emptiest domain, or prefers emptier domains.
    Spread(Option<u32>),
}

struct Rule {
    effect: Effect,
    exclusion: Exclusion,
    /// The domain of each server, as a position in `counts`.
    domains: Vec<Option<usize>>,
    counts: Vec<u32>,
    /// The lowest and the highest of `counts`.
    range: (u32, u32),
    /// The domains of the job's own selected instances, by slot.
    own: HashMap<u32, Vec<usize>>,
    /// Whether the rule selects the instances that are being placed.
    selects_new: bool,
}

impl Rule {
    /// Creates a rule that has counted nothing. A spread ignores the servers that are lost, draining, tainted or not allowed for the job.
    fn new(fleet: &Fleet<'_>, spec: &JobSpec, key: &str, effect: Effect) -> Self {
        let (mut numbers, mut domains) = (HashMap::new(), Vec::new());
        for host in &fleet.hosts {
            let is_open = || {
                let taint = spec.placement.worst_taint(&host.spec.taints).filter(|taint| taint.effect >= TaintEffect::NoSchedule);
                let is_reserved = host.spec.is_reserved_for_builds() && !labels::asks_for_build_servers(&spec.placement);
                host.unschedulable.is_none() && taint.is_none() && !is_reserved && labels::is_allowed(&spec.placement, host.spec)
            };
            let value = labels::label(host.spec, key).filter(|_| !matches!(effect, Effect::Spread(_)) || is_open());
            let next = numbers.len();
            domains.push(value.map(|value| *numbers.entry(value).or_insert(next)));
        }
        let topology = key.to_owned();
        let exclusion = match effect {
            Effect::Together | Effect::Penalty(_) => Exclusion::Affinity { topology },
            Effect::Apart => Exclusion::AntiAffinity { topology },
            Effect::Spread(_) => Exclusion::Skew { topology },
        };
        Self {
            effect,
            exclusion,
            domains,
            counts: vec![0; numbers.len()],
            range: (0, 0),
            own: HashMap::new(),
            selects_new: false,
        }
    }

    fn count(&mut self, instances: &[(u32, usize)], is_own: bool) {
        for &(slot, server) in instances {
            let Some(domain) = self.domains[server] else { continue };
            self.counts[domain] += 1;
            if is_own {
                self.own.entry(slot).or_default().push(domain);
            }
        }
    }

    fn allows(&self, server: usize) -> bool {
        let (lowest, highest) = self.range;
        match (self.effect, self.domains[server].map(|domain| self.counts[domain])) {
            // The first of a set of instances that must run together may go to any domain.
            (Effect::Together, Some(count)) => count > 0 || (highest == 0 && self.selects_new),
            (Effect::Apart, Some(count)) => count == 0,
            (Effect::Spread(Some(skew)), Some(count)) => count + u32::from(self.selects_new) - lowest <= skew,
            (Effect::Together | Effect::Spread(Some(_)), None) => false,
            _ => true,
        }
    }

    fn penalty(&self, server: usize) -> i64 {
        match (self.effect, self.domains[server].map(|domain| i64::from(self.counts[domain]))) {
            (Effect::Penalty(each), Some(count)) => each * count,
            (Effect::Spread(None), count) => count.map_or(UNLABELLED_PENALTY, |count| count * SPREAD_PENALTY),
            _ => 0,
        }
    }
}

/// The state of one job's rules. It is empty for a job that none applies to.
#[derive(Default)]
pub(crate) struct Topology {
    rules: Vec<Rule>,
    /// The sum of the weights of the preferences that each server meets.
    weights: Vec<i64>,
    /// The servers that a taint excludes.
    tainted: HashMap<usize, Exclusion>,
    /// The slot that is being placed, or 0.
    slot: u32,
}

impl Topology {
    /// Evaluates the rules for new instances of a job that have this template.
    pub fn new(fleet: &Fleet<'_>, spec: &JobSpec, template: &PodTemplate) -> Self {
        let counted = |selector: &LabelSelector, key: &str, effect: Effect| {
            let mut rule = Rule { selects_new: selector.matches(&template.labels), ..Rule::new(fleet, spec, key, effect) };
            for other in fleet.neighbours.in_project(spec.name.project()).filter(|other| selector.matches(&other.template.labels))
            {
                rule.count(&other.instances, other.spec.name == spec.name);
            }
            rule
        };
        let (own, mut rules) = (&spec.placement, rules_of_others(fleet, spec, template));
        for rule in &own.affinity {
            let (required, sign) = if rule.apart { (Effect::Apart, 1) } else { (Effect::Together, -1) };
            let effect = rule.weight.map_or(required, |weight| Effect::Penalty(sign * i64::from(weight)));
            rules.push(counted(&rule.selector, &rule.topology, effect));
        }
        rules.extend(own.spread.iter().map(|rule| counted(&rule.selector, &rule.topology, Effect::Spread(rule.max_skew))));
        let mut weights = vec![0; if own.prefer.is_empty() { 0 } else { fleet.hosts.len() }];
        for (sum, host) in weights.iter_mut().zip(&fleet.hosts) {
            let met = own.prefer.iter().filter(|rule| labels::matches(&rule.selector, host.spec));
            *sum = met.map(|rule| i64::from(rule.weight)).sum::<i64>();
        }
        let (hosts, mut tainted) = (fleet.hosts.iter().take_while(|_| own.tolerations.is_some()), HashMap::new());
        for (server, taint) in hosts.enumerate().filter_map(|(at, host)| Some((at, own.worst_taint(&host.spec.taints)?))) {
            if taint.effect == TaintEffect::PreferNoSchedule {
                weights.resize(fleet.hosts.len(), 0);
                weights[server] -= TAINT_PENALTY;
            } else {
                tainted.insert(server, Exclusion::Taint(taint.clone()));
            }
        }
        let mut topology = Self { rules, weights, tainted, slot: 0 };
        topology.select_slot(0);
        topology
    }

    pub fn is_empty(&self) -> bool {
        self.rules.is_empty() && self.weights.is_empty() && self.tainted.is_empty()
    }

    /// Counts the instances of the slot that was selected before, and stops counting those of `slot`.
    pub fn select_slot(&mut self, slot: u32) {
        let before = std::mem::replace(&mut self.slot, slot);
        for Rule { own, counts, range, .. } in &mut self.rules {
            own.get(&before).into_iter().flatten().for_each(|domain| counts[*domain] += 1);
            own.get(&slot).into_iter().flatten().for_each(|domain| counts[*domain] -= 1);
            *range = (counts.iter().copied().min().unwrap_or(0), counts.iter().copied().max().unwrap_or(0));
        }
    }

    /// Records a new instance of the selected slot.
    pub fn record_placement(&mut self, server: usize) {
        for rule in self.rules.iter_mut().filter(|rule| rule.selects_new) {
            rule.own.entry(self.slot).or_default().extend(rule.domains[server]);
        }
    }

    /// Returns why a required rule excludes this server.
    pub fn exclusion(&self, server: usize) -> Option<&Exclusion> {
        self.tainted.get(&server).or_else(|| self.rules.iter().find(|rule| !rule.allows(server)).map(|rule| &rule.exclusion))
    }

    /// Returns how much the preferences count against this server. Smaller is better.
    pub fn penalty(&self, server: usize) -> i64 {
        self.rules.iter().map(|rule| rule.penalty(server)).sum::<i64>() - self.weights.get(server).copied().unwrap_or(0)
    }
}

/// Returns the rules by which other jobs require instances of this template to stay apart from theirs.
fn rules_of_others(fleet: &Fleet<'_>, spec: &JobSpec, template: &PodTemplate) -> Vec<Rule> {
    let mut by_label: BTreeMap<&str, Rule> = BTreeMap::new();
    for other in fleet.neighbours.in_project(spec.name.project()).filter(|other| other.spec.name != spec.name) {
        let required = other.spec.placement.affinity.iter().filter(|rule| rule.apart && rule.weight.is_none());
        for key in required.filter(|rule| rule.selector.matches(&template.labels)).map(|rule| rule.topology.as_str()) {
            by_label.entry(key).or_insert_with(|| Rule::new(fleet, spec, key, Effect::Apart)).count(&other.instances, false);
        }
    }
    by_label.into_values().collect()
}
