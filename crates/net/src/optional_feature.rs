//! Programs beside the kernel that some networks need: made as they should be at each look, for nobody else would notice that one has ended.

use crate::error::Result;

/// What is known of one from one look to the next.
#[derive(Default)]
pub struct OptionalFeature {
    /// There is none, and none was made since.
    is_gone: bool,
    /// Why it is not as it should be.
    pub problem: Option<String>,
}

/// What can be done about one. Both say how many changes that took.
pub struct FeatureActions<M, E> {
    /// Makes it as it should be.
    pub ensure: M,
    /// Ends it.
    pub remove: E,
}

impl OptionalFeature {
    /// Makes it if it is wanted, and ends it if not. One that cannot be made keeps nothing else from being made, and is told with the
    /// problems, as of `what`.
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
