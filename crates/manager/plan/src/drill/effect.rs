//! What the loss of a server means for one object.

use api::{Name, drill::DrillEffect};
use std::{collections::BTreeSet, fmt::Display};

/// An effect that is not yet attributed to a server.
pub(super) struct Effect {
    kind: &'static str,
    name: String,
    outage: bool,
    reason: String,
    fix: Option<String>,
}

impl Effect {
    /// Describes an object that is out of service until the server returns or an operator acts.
    pub fn outage(kind: &'static str, name: impl Display, reason: impl Into<String>) -> Self {
        Self { kind, name: name.to_string(), outage: true, reason: reason.into(), fix: None }
    }

    /// Describes an object that recovers by itself, or continues with less capacity or redundancy.
    pub fn degraded(kind: &'static str, name: impl Display, reason: impl Into<String>) -> Self {
        Self { outage: false, ..Self::outage(kind, name, reason) }
    }

    pub fn fix(self, fix: impl Into<String>) -> Self {
        self.maybe_fix(Some(fix.into()))
    }

    pub fn maybe_fix(self, fix: Option<String>) -> Self {
        Self { fix, ..self }
    }
}

/// Returns the effects with the outages first, and only the first effect on each object.
pub(super) fn publish(server: &Name, mut effects: Vec<Effect>) -> Vec<DrillEffect> {
    effects.sort_by_key(|effect| !effect.outage);
    let mut seen = BTreeSet::new();
    effects.retain(|effect| seen.insert((effect.kind, effect.name.clone())));
    let attribute = |Effect { kind, name, outage, reason, fix }| DrillEffect {
        server: server.clone(),
        kind: kind.to_owned(),
        name,
        outage,
        reason,
        fix,
    };
    effects.into_iter().map(attribute).collect()
}
