//! Error handling for commands that act on several objects: every object is tried, every error is printed, and the first error
//! determines the exit code.

use crate::output::message;
use api::{Kind, Result};

/// Accumulates the exit code of a command that acts on several objects.
#[derive(Default)]
pub struct Batch {
    first_error_code: Option<u8>,
    code: u8,
}

impl Batch {
    /// Returns the value of a successful result. Prints and records an error, and returns `None` for it. Only an interruption
    /// (Ctrl-C) is propagated, which aborts the batch.
    pub fn record<T>(&mut self, outcome: Result<T>) -> Result<Option<T>> {
        match outcome {
            Ok(value) => Ok(Some(value)),
            Err(error) if error.kind == Kind::Interrupted => Err(error),
            Err(error) => {
                message::error(&error);
                self.first_error_code.get_or_insert(error.kind.exit_code());
                Ok(None)
            }
        }
    }

    /// Like [`Self::record`], for an operation that returns its own exit code, such as a dry run. The highest code is kept.
    pub fn record_code(&mut self, outcome: Result<u8>) -> Result<()> {
        self.code = self.record(outcome)?.unwrap_or_default().max(self.code);
        Ok(())
    }

    /// Returns the exit code of the first error, or else the highest recorded code.
    pub fn exit_code(&self) -> u8 {
        self.first_error_code.unwrap_or(self.code)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::Error;

    #[test]
    fn the_first_error_sets_the_exit_code_and_the_batch_continues() {
        let mut all = Batch::default();
        all.record_code(Ok(2)).unwrap();
        assert_eq!(all.exit_code(), 2, "a dry run that would change something");
        all.record_code(Err(Error::not_found("no container a"))).unwrap();
        all.record_code(Err(Error::conflict("b runs"))).unwrap();
        assert_eq!(all.record(Ok("c")).unwrap(), Some("c"));
        assert_eq!(all.exit_code(), 3);
        assert!(all.record::<()>(Err(Error::new(Kind::Interrupted, "enough"))).is_err());
    }
}
