//! Tracks the optional parts of the network (WireGuard, BIRD, IPv6 and its relay). They are reconciled on every check, because
//! nothing else would notice that a helper daemon has exited.

use crate::error::Result;

/// The state of one optional feature between two checks.
#[derive(Default)]
pub struct OptionalFeature {
    /// Whether the feature has been removed and has not been set up since.
    is_gone: bool,
    /// The error of the last attempt to set up or remove the feature.
    pub problem: Option<String>,
}

/// The two operations on an optional feature. Both return the number of changes that they made.
pub struct FeatureActions<M, E> {
    /// Sets up or repairs the feature.
    pub ensure: M,
    /// Removes the feature.
    pub remove: E,
}

impl OptionalFeature {
    /// Sets up the feature if it is wanted, and removes it otherwise. Returns the number of changes. A failure does not block the
    /// rest of the network: it is recorded as a problem, prefixed with `what`.
    pub fn reconcile(
        &mut self,
        what: &str,
        is_wanted: bool,
        actions: FeatureActions<impl FnOnce() -> Result<usize>, impl FnOnce() -> Result<usize>>,
    ) -> usize {
        let done = match is_wanted {
            true => (actions.ensure)(),
            false if self.is_gone => Ok(0),
            false => (actions.remove)(),
        };
        let problem = done.as_ref().err().map(|error| format!("{what}: {error}"));
        if let Some(problem) = problem.as_ref().filter(|problem| self.problem.as_ref() != Some(problem)) {
            tracing::warn!(problem, "network");
        }
        *self = Self { is_gone: !is_wanted && problem.is_none(), problem };
        done.unwrap_or_default()
    }
}
