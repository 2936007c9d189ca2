//! Traces a packet through one table, as `nft list table` prints it. This module does no I/O.
//!
//! The text is read and not nft's JSON, which omits the arguments of the matches that iptables has written.

use super::{
    packets::{Hook, Packet},
    rule::{Rule, Verdict},
};
use std::collections::BTreeMap;

/// The kernel's limit on nested jumps.
const MAX_DEPTH: usize = 16;

#[derive(Default)]
struct Chain<'a> {
    hook: Option<Hook>,
    has_drop_policy: bool,
    rules: Vec<Rule<'a>>,
}

/// The chains of a table by name.
#[derive(Default)]
pub struct Listing<'a>(BTreeMap<&'a str, Chain<'a>>);

/// What can happen to a packet in a chain. If neither is possible, the chain drops it.
#[derive(Clone, Copy, Default)]
struct Outcomes {
    may_accept: bool,
    may_return: bool,
}

impl<'a> Listing<'a> {
    pub fn parse(text: &'a str) -> Self {
        let (mut listing, mut current) = (Self::default(), None);
        for line in text.lines().map(str::trim) {
            let Some(chain) = current.and_then(|name| listing.0.get_mut(name)) else {
                if line.starts_with("flags ") && line.contains("dormant") {
                    return Self::default();
                }
                current = line.strip_prefix("chain ").and_then(|rest| rest.split(' ').next());
                listing.0.extend(current.map(|name| (name, Chain::default())));
                continue;
            };
            if line == "}" {
                current = None;
            } else if let Some(header) = line.strip_prefix("type filter hook ") {
                let hooks = [("input ", Hook::Input), ("forward ", Hook::Forward)];
                chain.hook = hooks.into_iter().find(|(name, _)| header.starts_with(name)).map(|(_, hook)| hook);
                chain.has_drop_policy = header.contains("policy drop");
            } else {
                chain.rules.push(Rule::parse(line));
            }
        }
        listing
    }

    /// Returns the chains that filter input or forwarding.
    pub fn base_chains(&self) -> impl Iterator<Item = (&'a str, Hook)> {
        self.0.iter().filter_map(|(name, chain)| Some((*name, chain.hook?)))
    }

    /// Whether a chain whose name has this prefix has any rule.
    pub fn has_rules_in(&self, prefix: &str) -> bool {
        self.0.iter().any(|(name, chain)| name.starts_with(prefix) && !chain.rules.is_empty())
    }

    /// Whether a base chain is certain to drop or reject the packet. A rule that is not understood counts in the packet's favour.
    pub fn blocks(&self, chain: &'a str, packet: &Packet) -> bool {
        let Outcomes { may_accept, may_return } = self.trace(chain, packet, 0, &mut BTreeMap::new());
        !may_accept && (!may_return || self.0.get(chain).is_some_and(|chain| chain.has_drop_policy))
    }

    /// Follows all possible paths through a chain. `seen` has the results so far, so that each chain is read once.
    fn trace(&self, name: &'a str, packet: &Packet, depth: usize, seen: &mut BTreeMap<&'a str, Outcomes>) -> Outcomes {
        if let Some(known) = seen.get(name) {
            return *known;
        }
        let Some(chain) = self.0.get(name).filter(|_| depth <= MAX_DEPTH) else {
            return Outcomes { may_accept: true, may_return: true };
        };
        let (mut outcomes, mut reaches_end) = (Outcomes::default(), true);
        for rule in &chain.rules {
            reaches_end = false;
            for verdict in rule.verdicts(packet) {
                match verdict {
                    Verdict::Accept => outcomes.may_accept = true,
                    Verdict::Drop => {}
                    Verdict::Continue => reaches_end = true,
                    Verdict::Return => outcomes.may_return = true,
                    Verdict::Jump(target) | Verdict::Goto(target) => {
                        let inner = self.trace(target, packet, depth + 1, seen);
                        outcomes.may_accept |= inner.may_accept;
                        let after = if matches!(verdict, Verdict::Jump(_)) { &mut reaches_end } else { &mut outcomes.may_return };
                        *after |= inner.may_return;
                    }
                }
            }
            if !reaches_end {
                break;
            }
        }
        outcomes.may_return |= reaches_end;
        seen.insert(name, outcomes);
        outcomes
    }
}
