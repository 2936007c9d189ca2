//! What each stack and app has declared, and the rule for replicas, copies and backups.

use super::{Change, Rule, Violation};
use crate::user_histories::{
    step::{Intent, Outcome},
    world::matches,
};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
struct Owner {
    /// The data that it certainly has now.
    data: BTreeSet<String>,
    /// All data that it may have had.
    past_data: BTreeSet<String>,
    /// The protection that its files may have set up. Files that no longer have it ask for its removal.
    protection: BTreeSet<String>,
    /// All protection that it has ever declared. A rollback may have adopted any of it.
    past_protection: BTreeSet<String>,
}

#[derive(Default)]
pub struct Owners {
    all: BTreeMap<String, Owner>,
    /// The protection that a failed command has asked to reduce. Its change may go on until the cluster is at rest.
    given_up: BTreeSet<String>,
}

impl Owners {
    /// Returns the stack or app that has data now.
    pub fn of(&self, data: &str) -> Option<&String> {
        self.all.iter().find(|(_, owner)| owner.data.contains(data)).map(|(name, _)| name)
    }

    pub fn has_had(&self, owner: &str, data: &str) -> bool {
        self.all.get(owner).is_some_and(|owner| owner.past_data.iter().any(|pattern| matches(pattern, data)))
    }

    pub fn forget(&mut self, data: &str) {
        self.all.values_mut().for_each(|owner| owner.data.retain(|name| name != data));
    }

    pub fn follow(&mut self, change: &Change) {
        if change.after.is_at_rest {
            self.given_up.clear();
        } else if change.outcome == Outcome::Failed {
            let all = change.before.listed.protection.keys();
            let asked = Vec::from_iter(all.filter(|name| change.intents.iter().any(|one| self.reduces(one, name))).cloned());
            self.given_up.extend(asked);
        }
        for intent in change.intents {
            match intent {
                Intent::Deploys { owner, data, protection } => {
                    let owner = self.all.entry(owner.clone()).or_default();
                    owner.data = data.iter().filter(|_| change.outcome == Outcome::Done).cloned().collect();
                    owner.past_data.extend(data.iter().cloned());
                    owner.protection.extend(protection.iter().cloned());
                    owner.past_protection.extend(protection.iter().cloned());
                }
                Intent::RollsBack(owner) | Intent::Undeploys(owner) => self.all.entry(owner.clone()).or_default().data.clear(),
                Intent::Disowns(data) => self.forget(data),
                Intent::DeletesVolume(name) => self.forget(&format!("volume/{name}")),
                // What a user has added by hand no longer depends on the files.
                Intent::Protects(name)
                    if change.outcome == Outcome::Done && !change.before.listed.protection.contains_key(name) =>
                {
                    self.all.values_mut().for_each(|owner| owner.protection.retain(|declared| declared != name));
                }
                _ => {}
            }
        }
    }

    /// Checks that the protection from before a change, and the one that it asks for, exist afterwards.
    pub fn check_protection(&self, change: &Change) -> Vec<Violation> {
        let (before, after) = (&change.before.listed, &change.after.listed);
        let is_subject_left = |name: &str| match name.split('/').collect::<Vec<_>>()[..] {
            ["replica", database] => after.databases.contains_key(database),
            ["copy", volume, _] => after.volumes.iter().any(|name| name == volume),
            ["backup", backup] => before.backups.get(backup).is_none_or(|subject| match subject.split_once('/') {
                Some(("db", database)) => after.databases.contains_key(database),
                Some(("volume", volume)) => after.volumes.iter().any(|name| name == volume),
                Some(("job", job)) => after.jobs.iter().any(|name| name == job),
                _ => false,
            }),
            _ => true,
        };
        let rule = if change.outcome == Outcome::Refused { Rule::RefusalChangesNothing } else { Rule::ProtectionStays };
        let reduced = before.protection.iter().filter(|(name, value)| after.protection.get(*name) != Some(value));
        let reduced = reduced.filter(|(name, _)| !self.given_up.contains(*name));
        let unasked =
            reduced.filter(|(name, _)| is_subject_left(name) && !change.intents.iter().any(|one| self.reduces(one, name)));
        let mut violations = Vec::from_iter(unasked.map(|(name, old)| {
            let now = after.protection.get(name).map_or("is gone".to_owned(), |new| format!("goes to {new} instead of {old}"));
            Violation::new(rule, name, format!("{name} {now}"))
        }));
        for intent in change.intents.iter().filter(|_| change.outcome == Outcome::Done) {
            if let Intent::Protects(name) = intent
                && !after.protection.contains_key(name)
            {
                violations.push(Violation::new(rule, name, format!("{name} was asked for, and does not exist")));
            }
        }
        violations
    }

    fn reduces(&self, intent: &Intent, name: &str) -> bool {
        let has = |pattern: &String| matches(pattern, name);
        let has_declared = |owner: &String| self.all.get(owner).is_some_and(|owner| owner.protection.iter().any(has));
        match intent {
            Intent::Reduces(pattern) => has(pattern),
            Intent::Deploys { owner, protection, .. } => has_declared(owner) && !protection.iter().any(has),
            Intent::Undeploys(owner) => {
                name.starts_with("backup/") && self.all.get(owner).is_some_and(|owner| owner.past_protection.iter().any(has))
            }
            _ => false,
        }
    }
}
