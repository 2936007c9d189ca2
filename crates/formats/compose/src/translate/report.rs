//! Collects the notes and refusals of a translation, so that the user sees all of them at once.

use crate::{Position, Warning};
use api::{Error, Result, collections::Order as _};
use std::collections::BTreeSet;

/// The maximum number of refusals that an error lists.
const LISTED_MAX: usize = 50;

#[derive(Default)]
pub struct Report {
    notes: Vec<Warning>,
    refusals: Vec<Error>,
    seen: BTreeSet<String>,
}

impl Report {
    /// Records a note, unless the same message was already given for another place.
    pub fn note(&mut self, at: &Position, message: impl Into<String>) {
        let message = message.into();
        if self.seen.insert(message.clone()) {
            self.notes.push(Warning { at: at.clone(), message, is_unset_variable: false });
        }
    }

    pub fn refuse(&mut self, at: &Position, message: impl std::fmt::Display) {
        self.check::<()>(Err(at.error(message)));
    }

    /// Returns the value, or records the error.
    pub fn check<T>(&mut self, result: Result<T>) -> Option<T> {
        match result {
            Ok(value) => return Some(value),
            Err(error) if self.seen.insert(error.message.clone()) => self.refusals.push(error),
            Err(_) => {}
        }
        None
    }

    /// Returns the notes in the order of the files, or an error with every refusal.
    pub fn finish(mut self) -> Result<Vec<Warning>> {
        let count = self.refusals.len();
        if count > 1 {
            let line =
                |error: Error| error.hint.map_or_else(|| error.message.clone(), |hint| format!("{} ({hint})", error.message));
            let lines = self.refusals.into_iter().take(LISTED_MAX).map(line);
            let details = lines.chain((count > LISTED_MAX).then(|| format!("and {} more", count - LISTED_MAX))).collect();
            return Err(Error { details, ..Error::failed(format!("{count} settings of the project are refused")) });
        }
        self.notes.order_by_key(|note| (note.at.file.clone(), note.at.line, note.at.column));
        self.refusals.pop().map_or(Ok(self.notes), Err)
    }
}
