//! Several things asked for at once: each is tried, each "no" is said, and the first one gives the exit code.

use crate::output::message;
use api::{Kind, Result};

/// How it goes so far.
#[derive(Default)]
pub struct Batch {
    first_error_code: Option<u8>,
    code: u8,
}

impl Batch {
    /// What one of them came to; none when it was refused, which is said here. Only Ctrl-C ends the whole.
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

    /// The same for what has an exit code of its own, as dry runs have.
    pub fn record_code(&mut self, outcome: Result<u8>) -> Result<()> {
        self.code = self.record(outcome)?.unwrap_or_default().max(self.code);
        Ok(())
    }

    /// The exit code of all.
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
