//! An undo stack for operations with several steps. Each step pushes its undo action, and the actions run in reverse order unless
//! the whole operation succeeds.

/// The undo actions for the steps completed so far. Dropping it without calling [`Undo::commit`] runs them, newest first.
#[derive(Default)]
pub struct Undo<'a> {
    steps: Vec<(String, Box<dyn FnOnce() + Send + 'a>)>,
}

impl<'a> Undo<'a> {
    pub const fn new() -> Self {
        Self { steps: Vec::new() }
    }

    /// Registers `step` as the action that undoes a completed step. `what` describes that step for the debug log.
    pub fn push(&mut self, what: impl Into<String>, step: impl FnOnce() + Send + 'a) {
        self.steps.push((what.into(), Box::new(step)));
    }

    /// Marks the operation as successful, and discards the undo actions without running them.
    pub fn commit(mut self) {
        self.steps.clear();
    }
}

impl Drop for Undo<'_> {
    fn drop(&mut self) {
        while let Some((what, step)) = self.steps.pop() {
            tracing::debug!(what, "undo");
            step();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Mutex;

    #[test]
    fn runs_in_reverse_unless_committed() {
        let seen = Mutex::new(Vec::new());
        {
            let mut undo = Undo::new();
            undo.push("a", || seen.lock().unwrap().push(1));
            undo.push("b", || seen.lock().unwrap().push(2));
        }
        assert_eq!(*seen.lock().unwrap(), [2, 1]);
        let mut undo = Undo::new();
        undo.push("c", || seen.lock().unwrap().push(3));
        undo.commit();
        assert_eq!(seen.lock().unwrap().len(), 2);
    }
}
